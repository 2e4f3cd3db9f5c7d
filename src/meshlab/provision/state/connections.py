"""The live clients of one cluster, made when first asked for and closed together."""

from __future__ import annotations

import threading
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from types import TracebackType
from typing import TYPE_CHECKING

from meshlab.live.access.ways import Ways
from meshlab.live.clients import BOUND_VAULT_TOKEN, SYSTEMS, Clients, not_bound
from meshlab.live.errors import NoWay
from meshlab.live.target import Target
from meshlab.once import Once
from meshlab.provision.state.secret_store import Strongbox, StrongboxError
from meshlab.provision.state.silence import Silence
from meshlab.provision.state.workspace import Workspace

if TYPE_CHECKING:
    import ssl

    from meshlab.live.aws.session import AwsSession, Exchange
    from meshlab.live.kubernetes import KubernetesApi, Timeouts
    from meshlab.live.omni.client import OmniClient
    from meshlab.live.secret import Secret
    from meshlab.live.talos.client import TalosClient
    from meshlab.live.talos.secrets_bundle import SecretsBundle
    from meshlab.live.talos.talosconfig import Talosconfig
    from meshlab.live.vault import VaultClient
    from meshlab.model import Topology

TALOS_SECRETS = "talos secrets"
TALOSCONFIG = "talosconfig"
KUBECONFIG = "kubeconfig"
JOIN_TOKEN = "omni join token"
JOIN_CONFIG = "omni join configuration"
VAULT_AUTHORITY = "vault authority"
"""Names in the strongbox."""
_ASKING = ("describe", "get", "list", "simulate")


def _named(kubeconfig: str) -> Secret[bytes]:
    from meshlab.live.kubernetes import KubernetesError
    from meshlab.live.secret import Secret
    from meshlab.model.errors import InputError
    from meshlab.model.parsing import read_bytes

    hint = "check `kubeconfig` in the target file; `meshlab plan --policy` lists the required permissions"
    try:
        return Secret(read_bytes(kubeconfig, hint=hint), name="kubeconfig")
    except InputError as error:
        raise KubernetesError(str(error), 403, "Forbidden") from None


class Connections:
    """Gives the clients of AWS, Talos, Kubernetes and Vault for one cluster on one target."""

    def __init__(self, target: Target, cluster: str, strongbox: Strongbox) -> None:
        self.target = target
        self.cluster = cluster
        self.strongbox = strongbox
        self.reach = Ways(target, cluster)
        self._bound = target.clients or Clients()
        self._lock = threading.RLock()
        self._open = ExitStack()
        self._looking = ExitStack()
        self._aws: AwsSession | None = None
        self._kubernetes: KubernetesApi | None = None
        self._asked_with: Secret[bytes] | None = None
        self._heard = threading.local()
        self._silence: Silence | None = None
        self._kept = Once()
        self._bundle: tuple[Secret[bytes], SecretsBundle] | None = None
        self._access: tuple[Secret[bytes], Talosconfig] | None = None

    @classmethod
    def read_only(cls, target: Target, cluster: str) -> Connections:
        """Return connections that use the stored credentials, if there are any, without creating any file."""
        workspace = Workspace(target.cluster_directory(cluster))
        return cls(target, cluster, Strongbox(workspace.strongbox, workspace.strongbox_key))

    @property
    def systems(self) -> tuple[str, ...]:
        """The systems that there are credentials for: from the user, the target, or this cluster's secret store."""
        target = self.target
        stored = self.strongbox.names()
        available = {
            "aws": target.clients is None and (target.real or bool(target.aws_endpoint)),
            "omni": target.clients is None and bool(target.omni_endpoint),
            "talos": TALOSCONFIG in stored,
            "kubernetes": KUBECONFIG in stored,
            "vault": VAULT_AUTHORITY in stored,
        }
        return tuple(name for name in SYSTEMS if available[name] or name in self._bound.systems)

    @property
    def foreign(self) -> bool:
        """Whether the user's clients belong to a running cluster whose secrets are not in the secret store."""
        bound = self._bound
        if bound.talos is not None:
            stored = self.talosconfig
            if stored is None or stored is bound.talos or stored.cluster != bound.talos.cluster:
                return True
            # During a CA rotation one of the two trusts both authorities.
            if stored.ca not in bound.talos.ca and bound.talos.ca not in stored.ca:
                return True
        return (bound.kubernetes is not None or bound.vault is not None) and KUBECONFIG not in self.strongbox

    def __enter__(self) -> Connections:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def close(self) -> None:
        """Closes what was opened."""
        self._open.close()
        self.reach.close()

    @contextmanager
    def one_look(self) -> Iterator[None]:
        """Takes all questions in the block as one look: who is silent twice is not asked, and waited for, again.

        AWS is not asked the same twice, and one connection to a machine serves as long as it answers.
        """
        before, self._silence = self._silence, Silence()
        try:
            with self._looking:
                if self._aws is not None:
                    self._looking.enter_context(self._aws.one_look())
                yield
        finally:
            self._silence, self._kept = before, Once()

    # -- AWS

    @property
    def aws(self) -> AwsSession:
        """The one session to AWS."""
        from meshlab.live.aws.session import AwsSession

        with self._lock:
            if self._aws is None:
                self._aws = AwsSession.to(self.target, self._hear)
                if self._silence is not None:
                    self._looking.enter_context(self._aws.one_look())
            return self._aws

    def _hear(self, exchange: Exchange) -> None:
        if exchange.request_id and not exchange.operation.partition(".")[2].startswith(_ASKING):
            heard = getattr(self._heard, "ids", [])
            self._heard.ids = [*heard, exchange.request_id][-20:]

    def request_ids(self) -> str:
        """Gives the ids of this thread's changing requests since it last asked; CloudTrail finds them by these."""
        ids = getattr(self._heard, "ids", [])
        self._heard.ids = []
        return " ".join(ids)

    # -- Omni

    @contextmanager
    def omni(self, *, timeout_s: float | None = None) -> Iterator[OmniClient]:
        """Gives a client of Omni for a `with` block.

        Raises
        ------
        NoWay
            There is no endpoint of it, or no key.
        """
        from meshlab.live.omni.client import OmniClient
        from meshlab.live.omni.reach import account_for

        if isinstance(self._bound.omni, OmniClient):
            yield self._bound.omni
            return
        if self.target.clients is not None and self._bound.omni is None:
            raise NoWay(not_bound("omni"))
        if not self.target.omni_endpoint:
            raise NoWay("the target has no Omni URL: set omni_endpoint")
        account = account_for(self.target)
        timeout = self.target.patience.call if timeout_s is None else timeout_s
        with OmniClient(self.target.omni_endpoint, account, timeout_s=timeout) as client:
            yield client

    # -- Talos

    @property
    def through_omni(self) -> bool:
        """Whether the machines are reached through Omni."""
        config = self.talosconfig
        return config is not None and config.through_omni

    @property
    def talosconfig(self) -> Talosconfig | None:
        """The stored credentials for the machines, else the user's; None before they were made."""
        from meshlab.live.secret import Secret
        from meshlab.live.talos.talosconfig import Talosconfig

        kept = self.strongbox.get(TALOSCONFIG)
        if kept is None:
            bound: Talosconfig | None = self._bound.talos
            return bound
        with self._lock:
            if self._access is None or self._access[0] != kept:
                self._access = kept, Talosconfig.from_yaml(Secret(kept.reveal_text(), name="talosconfig"))
            return self._access[1]

    @property
    def talos_secrets(self) -> SecretsBundle:
        """The cluster's Talos secrets. Reading them checks every key, and is done once."""
        from meshlab.live.secret import Secret
        from meshlab.live.talos.secrets_bundle import SecretsBundle

        if self.foreign:
            raise StrongboxError(
                f"the Talos secrets of the bound cluster are not in {self.target.directory}: import the cluster with"
                " `meshlab import --live TALOSCONFIG` and bind its target file"
            )
        kept = self.strongbox.need(TALOS_SECRETS)
        with self._lock:
            if self._bundle is None or self._bundle[0] != kept:
                text = Secret(kept.reveal_text(), name=TALOS_SECRETS)
                self._bundle = kept, SecretsBundle.from_yaml(text)
            return self._bundle[1]

    @contextmanager
    def talos(
        self,
        address: str,
        *,
        maintenance: bool = False,
        timeout_s: float | None = None,
        fingerprint: str = "",
    ) -> Iterator[TalosClient]:
        """Gives a client of one machine for a `with` block.

        Parameters
        ----------
        address
            The machine's cluster address; the target says where that is dialled.
        maintenance
            Without credentials, as a machine without a configuration is spoken to.
        fingerprint
            Of the one certificate that it may show; empty: any.

        Raises
        ------
        TalosError
            The machine was silent before in this look (`one_look`).
        """
        from meshlab.live.talos.errors import TalosError

        config = None if maintenance else self._bound.talos or self.talosconfig
        if config is None and not maintenance and self.foreign:
            raise NoWay(not_bound("talos"))
        timeout = self.target.patience.call if timeout_s is None else timeout_s
        silence = self._silence
        if silence is not None:
            silence.broken_by(address)
        way = address, maintenance, timeout, fingerprint

        def connected(until: ExitStack) -> TalosClient:
            return until.enter_context(
                self.reach.talos(address, config, timeout_s=timeout, fingerprint=fingerprint)
            )

        try:
            with ExitStack() as block:
                yield (
                    connected(block)
                    if silence is None
                    else self._kept.asked(way, lambda: connected(self._looking))
                )
        except TalosError as error:
            self._kept.forget(way)
            if silence is not None and error.silent:
                silence.heard_nothing(address, error)
            raise

    # -- Kubernetes, and Vault through it

    @property
    def kubernetes(self) -> KubernetesApi:
        """The Kubernetes API over all control planes.

        Raises
        ------
        StrongboxError
            There is no kubeconfig yet.
        KubernetesError
            403: the one that the target names cannot be read.
        """
        if self._bound.kubernetes is not None:
            from meshlab.live.kubernetes_bound import BoundKubernetesApi

            with self._lock:
                self._kubernetes = self._kubernetes or BoundKubernetesApi(
                    self._bound.kubernetes, self._timeouts
                )
                return self._kubernetes
        if self.target.clients is not None and KUBECONFIG not in self.strongbox:
            raise StrongboxError(not_bound("kubernetes"))
        kept = self.strongbox.need(KUBECONFIG)  # before there is that one, there is no cluster to ask
        if self.target.kubeconfig:
            kept = _named(self.target.kubeconfig)
        with self._lock:
            if self._kubernetes is None or self._asked_with != kept:
                self._asked_with = kept
                self._kubernetes = self._open.enter_context(self._connect(kept))
            return self._kubernetes

    def stored_kubernetes(self) -> KubernetesApi:
        """Return a new client with the stored kubeconfig, even if the user supplied other credentials."""
        return self._connect(self.strongbox.need(KUBECONFIG))

    @property
    def named_kubeconfig_has_our_ca(self) -> bool:
        """Whether the target's kubeconfig trusts only this cluster's CAs. Omni's CA is shared by all clusters."""
        from meshlab.live.kubeconfig import Kubeconfig
        from meshlab.live.kubernetes import KubernetesError
        from meshlab.live.talos.pki import prints

        try:
            stored = Kubeconfig.read(self.strongbox.need(KUBECONFIG))
            named = set(prints(Kubeconfig.read(_named(self.target.kubeconfig)).authority))
        except (KubernetesError, ValueError):  # connecting reports an unusable file
            return False
        return not stored.token and bool(named) and named <= set(prints(stored.authority))

    @property
    def _timeouts(self) -> Timeouts:
        from meshlab.live.kubernetes import Timeouts

        answer = self.target.patience.call
        return Timeouts(connect_s=min(3.0, answer), answer_s=answer)

    def _connect(self, kubeconfig: Secret[bytes]) -> KubernetesApi:
        from meshlab.live.kubernetes import connect

        config = self.talosconfig
        masters = config.endpoints if config and not config.through_omni else ()
        endpoints = self.reach.api_servers(masters)
        return connect(kubeconfig, dial=self.reach.dial, timeouts=self._timeouts, endpoints=endpoints)

    def api_ready(self, master: str) -> bool:
        """Tells whether the API server of a control plane says that it is ready; through Omni, whether any does."""
        api = self.kubernetes
        if self._bound.kubernetes is not None:  # the user's client has one URL
            return api.ready()
        # Of the kubeconfigs in a strongbox, only Omni's have a token.
        through_omni = self.through_omni if self.target.kubeconfig else bool(api.proof)
        if through_omni or self.target.way_to(master).by == "endpoint":
            return api.ready()
        if master not in api.hosts:
            with self._lock:
                self._kubernetes = None  # the cluster may have another master since this was opened
            api = self.kubernetes
        return master in api.hosts and api.ready(master)

    @contextmanager
    def vault(self, pod: str, token: Secret[str] | None = None) -> Iterator[VaultClient]:
        """Gives a client of one Vault pod for a `with` block.

        It speaks Vault's own TLS, over a port that the Kubernetes API forwards: no API server, kubelet or Omni reads a
        token or a key, and none is sent to who has no certificate of Vault's authority for that pod. With
        `BOUND_VAULT_TOKEN` the user's client is used instead, once it is known to reach the same Vault cluster.

        Raises
        ------
        VaultError
            The pod was silent before in this look (`one_look`).
        """
        from meshlab.live.kubernetes_streams import secured
        from meshlab.live.vault import VaultClient, VaultError
        from meshlab.live.vault.transport import NotTrusted
        from meshlab.provision.manifests.vault import NAMESPACE, PORT, host

        if token is BOUND_VAULT_TOKEN:
            from meshlab.live.vault.bound import BoundVaultClient

            timeout = self.target.patience.call
            with self.vault(pod) as direct, BoundVaultClient(self._bound.vault, timeout_s=timeout) as bound:
                ids = {direct.health().cluster, bound.health().cluster}
                if "" in ids:
                    raise VaultError(
                        "sealed", f"Vault identity check failed: this server or {pod} is sealed", bound.name
                    )
                if len(ids) > 1:
                    raise VaultError("invalid", f"this is not the Vault cluster of {pod}", bound.name)
                yield bound
            return
        silence = self._silence
        if silence is not None:
            silence.broken_by(pod)
        api = self.kubernetes
        # The API server in use answers now, or this moves on to one that does.
        api.text("GET", "/version")

        def dial(proven: bool) -> ssl.SSLSocket:
            if not proven:
                return secured(api, NAMESPACE, pod, PORT, None)
            kept = self.strongbox.get(VAULT_AUTHORITY)
            if kept is None:
                raise NotTrusted(
                    "the Vault CA certificate is not in the secret store, so Vault's TLS cannot be verified"
                )
            return secured(api, NAMESPACE, pod, PORT, (kept.reveal_text().partition("\0")[0], host(pod)))

        url = f"https://{host(pod)}:{PORT}"
        patience = self.target.patience.call
        try:
            with VaultClient(url, name=pod, token=token, timeout_s=patience, dial=dial) as client:
                yield client
        except VaultError as error:
            if silence is not None and error.kind == "unreachable":
                silence.heard_nothing(pod, error)
            raise

    def machines_down(self, topology: Topology) -> Iterable[str]:
        """Gives the machines that do not answer on the Talos API now."""
        from concurrent.futures import ThreadPoolExecutor

        from meshlab.live.talos.errors import TalosError

        def down(name: str, address: str) -> str:
            """A question may get lost on the way, and so may the next; nobody waits more than twice for an answer."""
            waited = 0
            for _ in range(5):
                try:
                    with self.talos(address, timeout_s=3.0) as client:
                        client.version()
                    return ""
                except TalosError as error:
                    waited += error.code == "DEADLINE_EXCEEDED"
                if waited == 2:
                    break
            return name

        machines = [(m.name, m.address) for m in topology.machines]
        with ThreadPoolExecutor(len(machines) or 1) as pool:
            return [name for name in pool.map(lambda m: down(*m), machines) if name]
