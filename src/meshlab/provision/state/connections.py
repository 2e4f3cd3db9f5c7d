"""The API clients of one cluster, created on first use and closed together.

Credentials come from the cluster's secret store or the target file. "Bound" clients are those that the user
passed to `bind()`.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from typing import TYPE_CHECKING, Any

from meshlab.base.errors import InputError, LiveError
from meshlab.base.parsing import read_bytes
from meshlab.base.single_flight import SingleFlightCache
from meshlab.live.access.router import AccessRouter
from meshlab.live.circuit_breaker import CircuitBreaker, get_shared_breaker
from meshlab.live.clients import BOUND_VAULT_TOKEN, SYSTEMS, Clients, describe_unbound
from meshlab.live.errors import NoRouteError
from meshlab.live.secret import Secret
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.state.secret_store import SecretStore, SecretStoreError
from meshlab.provision.state.workspace import Workspace

if TYPE_CHECKING:
    import ssl

    from meshlab.live.aws.session import AwsCallRecord, AwsSession
    from meshlab.live.kubernetes import KubernetesApi, Timeouts
    from meshlab.live.omni.client import OmniClient
    from meshlab.live.talos.client import TalosClient
    from meshlab.live.talos.secrets_bundle import SecretsBundle
    from meshlab.live.talos.talosconfig import Talosconfig
    from meshlab.live.vault import VaultClient

TALOS_SECRETS = "talos secrets"
TALOSCONFIG = "talosconfig"
KUBECONFIG = "kubeconfig"
JOIN_TOKEN = "omni join token"
JOIN_CONFIG = "omni join configuration"
VAULT_AUTHORITY = "vault authority"
"""Entry names in the secret store."""
_READ_ONLY_PREFIXES = ("describe", "get", "list", "simulate")
_MAX_KUBERNETES_FAILURES = 4
"""More than one probe and its retry, so that one unreadable object does not stop the other probes."""
_OMNI = "Omni"
"""Omni's name in a circuit breaker. A machine has its address there, and a Vault server the name of its pod."""
_MAX_REQUEST_IDS = 20


def _read_kubeconfig_file(kubeconfig: str) -> Secret[bytes]:
    from meshlab.live.kubernetes import KubernetesError

    hint = "check `kubeconfig` in the target file; `meshlab plan --policy` lists the required permissions"
    try:
        return Secret(read_bytes(kubeconfig, hint=hint), name="kubeconfig")
    except InputError as error:
        raise KubernetesError(str(error), 403, "Forbidden") from None


class Connections:
    """The AWS, Omni, Talos, Kubernetes and Vault clients for one cluster on one target."""

    def __init__(self, target: Target, cluster: str, secret_store: SecretStore) -> None:
        self.target = target
        self.cluster = cluster
        self.secret_store = secret_store
        self.reach = AccessRouter(target, cluster)
        """Routes connections to machine addresses according to the target's `reach` rules."""
        self._bound_clients = target.clients or Clients()
        self._lock = threading.RLock()
        self._exit_stack = ExitStack()
        self._probe_exit_stack = ExitStack()
        """Closes the clients and caches of a `probe_session` when it ends."""
        self._aws: AwsSession | None = None
        self._kubernetes: KubernetesApi | None = None
        self._active_kubeconfig: Secret[bytes] | None = None
        self._aws_requests = threading.local()
        self._breaker: CircuitBreaker | None = None
        """None outside a `probe_session`."""
        self._shared_breaker = get_shared_breaker()
        self._talos_clients = SingleFlightCache()
        self._parsed: dict[str, tuple[Secret[bytes], Any]] = {}
        """By entry name, a stored secret and its parsed form, which is valid until the secret changes."""

    @classmethod
    def read_only(cls, target: Target, cluster: str) -> Connections:
        """Return connections that use the stored credentials, if there are any, without creating any file."""
        workspace = Workspace(target.cluster_directory(cluster))
        return cls(target, cluster, SecretStore(workspace.secret_store, workspace.secret_store_key))

    @property
    def systems(self) -> tuple[str, ...]:
        """The systems that there are credentials for: from the user, the target, or this cluster's secret store."""
        target = self.target
        stored = self.secret_store.names()
        available = {
            "aws": target.clients is None and (target.real or bool(target.aws_endpoint)),
            "omni": target.clients is None and bool(target.omni_endpoint),
            "talos": TALOSCONFIG in stored,
            "kubernetes": KUBECONFIG in stored,
            "vault": VAULT_AUTHORITY in stored,
        }
        return tuple(name for name in SYSTEMS if available[name] or name in self._bound_clients.systems)

    @property
    def is_foreign_cluster(self) -> bool:
        """Whether the user's clients belong to a running cluster whose secrets are not in the secret store."""
        bound = self._bound_clients
        if bound.talos is not None:
            stored = self.talosconfig
            if stored is None or stored is bound.talos or stored.cluster != bound.talos.cluster:
                return True
            # During a CA rotation, one of the two trusts both CAs.
            if stored.ca not in bound.talos.ca and bound.talos.ca not in stored.ca:
                return True
        has_cluster_client = bound.kubernetes is not None or bound.vault is not None
        return has_cluster_client and KUBECONFIG not in self.secret_store

    def __enter__(self) -> Connections:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self._exit_stack.close()
        self.reach.close()

    @contextmanager
    def probe_session(self) -> Iterator[None]:
        """Share responses and connections among the read-only probes in a `with` block.

        A host that fails to respond twice is not contacted again. Neither is the Kubernetes API after four
        consecutive failed reads. AWS responses are cached, and each Talos connection is reused until it fails.
        """
        outer_breaker = self._breaker
        self._breaker = CircuitBreaker()
        try:
            with self._probe_exit_stack:
                if self._aws is not None:
                    self._probe_exit_stack.enter_context(self._aws.cache_reads())
                yield
        finally:
            self._breaker = outer_breaker
            self._talos_clients = SingleFlightCache()

    @contextmanager
    def _with_breaker(self, host: str, is_unresponsive: Callable[[LiveError], bool]) -> Iterator[None]:
        """Count the block's failures to reach a host. Once there are too many, raise the last one instead."""
        breaker = self._shared_breaker or self._breaker
        if breaker is None:
            yield
            return
        breaker.raise_if_open(host)
        try:
            yield
        except LiveError as error:
            if is_unresponsive(error):
                breaker.record_failure(host, error)
            raise
        breaker.record_success(host)

    # -- AWS

    @property
    def aws(self) -> AwsSession:
        """The shared AWS session."""
        from meshlab.live.aws.session import AwsSession

        with self._lock:
            if self._aws is None:
                self._aws = AwsSession.for_target(self.target, self._record_request_id)
                if self._breaker is not None:
                    self._probe_exit_stack.enter_context(self._aws.cache_reads())
            return self._aws

    def _record_request_id(self, exchange: AwsCallRecord) -> None:
        _, _, action = exchange.operation.partition(".")
        if exchange.request_id and not action.startswith(_READ_ONLY_PREFIXES):
            previous_ids = getattr(self._aws_requests, "ids", [])
            self._aws_requests.ids = [*previous_ids, exchange.request_id][-_MAX_REQUEST_IDS:]

    def pop_request_ids(self) -> str:
        """Return and clear the ids of this thread's mutating AWS requests, which identify them in CloudTrail."""
        ids = getattr(self._aws_requests, "ids", [])
        self._aws_requests.ids = []
        return " ".join(ids)

    # -- Omni

    @contextmanager
    def omni(self, *, timeout_s: float | None = None) -> Iterator[OmniClient]:
        """Yield an Omni client. Raises `NoRouteError` if the endpoint or key is missing."""
        from meshlab.live.omni.client import OmniError

        with (
            self._with_breaker(_OMNI, lambda error: isinstance(error, OmniError) and error.unresponsive),
            self._open_omni(timeout_s) as client,
        ):
            yield client

    @contextmanager
    def _open_omni(self, timeout_s: float | None) -> Iterator[OmniClient]:
        from meshlab.live.omni.accounts import require_account
        from meshlab.live.omni.client import OmniClient

        if isinstance(self._bound_clients.omni, OmniClient):
            yield self._bound_clients.omni
            return
        if self.target.clients is not None and self._bound_clients.omni is None:
            raise NoRouteError(describe_unbound("omni"))
        if not self.target.omni_endpoint:
            raise NoRouteError("the target has no Omni URL: set omni_endpoint")
        account = require_account(self.target)
        timeout = self.target.timeouts.call if timeout_s is None else timeout_s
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
        """The stored Talos credentials, else the user's, else None."""
        from meshlab.live.talos.talosconfig import Talosconfig

        stored = self.secret_store.get(TALOSCONFIG)
        if stored is None:
            bound: Talosconfig | None = self._bound_clients.talos
            return bound
        return self._parse(TALOSCONFIG, stored, Talosconfig.from_yaml)

    @property
    def talos_secrets(self) -> SecretsBundle:
        """The cluster's Talos secrets. They are cached because parsing validates every key."""
        from meshlab.live.talos.secrets_bundle import SecretsBundle

        if self.is_foreign_cluster:
            raise SecretStoreError(
                f"the Talos secrets of the bound cluster are not in {self.target.directory}: import the cluster with"
                " `meshlab import --live TALOSCONFIG` and bind its target file"
            )
        return self._parse(TALOS_SECRETS, self.secret_store.require(TALOS_SECRETS), SecretsBundle.from_yaml)

    def _parse[T](self, name: str, stored: Secret[bytes], parse: Callable[[Secret[str]], T]) -> T:
        with self._lock:
            if name not in self._parsed or self._parsed[name][0] != stored:
                self._parsed[name] = stored, parse(Secret(stored.reveal_text(), name=name))
            value: T = self._parsed[name][1]
            return value

    @contextmanager
    def talos(
        self,
        address: str,
        *,
        maintenance: bool = False,
        timeout_s: float | None = None,
        fingerprint: str = "",
    ) -> Iterator[TalosClient]:
        """Yield a Talos client for one machine.

        Parameters
        ----------
        address
            The machine's cluster address, which the target maps to an address to dial.
        maintenance
            Connect without credentials, to a machine in maintenance mode.
        fingerprint
            The fingerprint that the server certificate must have. If empty, it is not pinned.

        Raises
        ------
        TalosError
            The machine was already unreachable in this `probe_session`.
        """
        from meshlab.live.talos.errors import TalosError

        config = None if maintenance else self._bound_clients.talos or self.talosconfig
        if config is None and not maintenance and self.is_foreign_cluster:
            raise NoRouteError(describe_unbound("talos"))
        timeout = self.target.timeouts.call if timeout_s is None else timeout_s
        breaker = self._shared_breaker or self._breaker
        through_omni = config is not None and config.through_omni
        if through_omni and breaker is not None and breaker.is_open(_OMNI):
            raise NoRouteError(f"Omni does not answer, so the state of {address} is unknown")
        cache_key = address, maintenance, timeout, fingerprint

        def is_unresponsive(error: LiveError) -> bool:
            is_omni_unresponsive = through_omni and isinstance(error, NoRouteError)
            return is_omni_unresponsive or (isinstance(error, TalosError) and error.unresponsive)

        def open_client(owner: ExitStack) -> TalosClient:
            return owner.enter_context(
                self.reach.talos(address, config, timeout_s=timeout, fingerprint=fingerprint)
            )

        try:
            with self._with_breaker(address, is_unresponsive), ExitStack() as stack:
                if self._breaker is None:
                    yield open_client(stack)
                else:  # A `probe_session` keeps its clients open, to reuse them.
                    yield self._talos_clients.get_or_compute(
                        cache_key, lambda: open_client(self._probe_exit_stack)
                    )
        except TalosError:
            self._talos_clients.invalidate(cache_key)
            raise

    # -- Kubernetes, and Vault through it

    @property
    def kubernetes(self) -> KubernetesApi:
        """The Kubernetes client, with failover across control-plane nodes.

        Raises
        ------
        SecretStoreError
            There is no kubeconfig yet.
        KubernetesError
            The target's kubeconfig file cannot be read (reported as 403).
        """
        if self._bound_clients.kubernetes is not None:
            from meshlab.live.kubernetes_bound import BoundKubernetesApi

            with self._lock:
                self._kubernetes = self._kubernetes or BoundKubernetesApi(
                    self._bound_clients.kubernetes, self._timeouts
                )
                return self._attach_breaker(self._kubernetes)
        if self.target.clients is not None and KUBECONFIG not in self.secret_store:
            raise SecretStoreError(describe_unbound("kubernetes"))
        # Without a stored kubeconfig, the cluster does not exist yet.
        stored = self.secret_store.require(KUBECONFIG)
        if self.target.kubeconfig:
            stored = _read_kubeconfig_file(self.target.kubeconfig)
        with self._lock:
            if self._kubernetes is None or self._active_kubeconfig != stored:
                self._active_kubeconfig = stored
                self._kubernetes = self._exit_stack.enter_context(self._connect(stored))
            return self._attach_breaker(self._kubernetes)

    def _attach_breaker(self, api: KubernetesApi) -> KubernetesApi:
        """Give the client a circuit breaker until the current `probe_session`, if any, ends."""
        if self._breaker is not None and api.breaker is None:
            api.breaker = CircuitBreaker(_MAX_KUBERNETES_FAILURES)
            self._probe_exit_stack.callback(setattr, api, "breaker", None)
        return api

    def connect_with_stored_kubeconfig(self) -> KubernetesApi:
        """Return a new client with the stored kubeconfig, even if the user supplied other credentials."""
        return self._connect(self.secret_store.require(KUBECONFIG))

    @property
    def target_kubeconfig_has_cluster_ca(self) -> bool:
        """Whether the target's kubeconfig trusts only this cluster's CAs. Omni's CA is shared by all clusters."""
        from meshlab.live.kubeconfig import Kubeconfig
        from meshlab.live.kubernetes import KubernetesError
        from meshlab.live.talos.pki import compute_fingerprints

        try:
            stored_kubeconfig = Kubeconfig.read(self.secret_store.require(KUBECONFIG))
            target_fingerprints = set(
                compute_fingerprints(Kubeconfig.read(_read_kubeconfig_file(self.target.kubeconfig)).authority)
            )
        except KubernetesError, ValueError:  # connecting reports an unusable file
            return False
        return (
            not stored_kubeconfig.token
            and bool(target_fingerprints)
            and target_fingerprints <= set(compute_fingerprints(stored_kubeconfig.authority))
        )

    @property
    def _timeouts(self) -> Timeouts:
        from meshlab.live.kubernetes import Timeouts

        timeout_s = self.target.timeouts.call
        return Timeouts(connect_s=min(3.0, timeout_s), answer_s=timeout_s)

    def _connect(self, kubeconfig: Secret[bytes]) -> KubernetesApi:
        from meshlab.live.kubernetes import connect

        config = self.talosconfig
        control_plane = config.endpoints if config and not config.through_omni else ()
        endpoints = self.reach.api_servers(control_plane)
        return connect(kubeconfig, dial=self.reach.dial, timeouts=self._timeouts, endpoints=endpoints)

    def is_api_ready(self, address: str) -> bool:
        """Return whether a control-plane node's API server is ready. Through Omni, any ready server counts."""
        api = self.kubernetes
        if self._bound_clients.kubernetes is not None:  # the user's client has one URL
            return api.ready()
        # Among stored kubeconfigs, only Omni's have a token.
        through_omni = self.through_omni if self.target.kubeconfig else bool(api.auth_headers)
        if through_omni or self.target.get_reach_rule(address).by == "endpoint":
            return api.ready()
        if address not in api.hosts:
            with self._lock:
                self._kubernetes = None  # a control-plane node may have joined since the client was created
            api = self.kubernetes
        return address in api.hosts and api.ready(address)

    @contextmanager
    def pod_streams(self, pod: str) -> Iterator[KubernetesApi]:
        """Yield the Kubernetes client for an exec or a port-forward, which goes through the kubelet of a Vault pod.

        Raises
        ------
        KubernetesError
            That kubelet was already unreachable in this `probe_session`.
        """
        from meshlab.live.kubernetes_streams import is_kubelet_unresponsive

        with self._with_breaker(f"kubelet of {pod}", is_kubelet_unresponsive):
            yield self.kubernetes

    @contextmanager
    def vault(self, pod: str, token: Secret[str] | None = None) -> Iterator[VaultClient]:
        """Yield a client for one Vault pod.

        The client uses Vault's own TLS over a Kubernetes port-forward, so the API server, kubelet and Omni
        cannot read tokens or keys. These are sent only to a server with that pod's certificate from the Vault
        CA. With `BOUND_VAULT_TOKEN` the user's client is used instead, once it is known to reach the same Vault
        cluster.

        Raises
        ------
        VaultError
            The pod was already unreachable in this `probe_session`.
        """
        from meshlab.live.kubernetes_streams import open_pod_tls
        from meshlab.live.vault import VaultClient, VaultError
        from meshlab.live.vault.transport import UntrustedServerError
        from meshlab.provision.manifests.vault import NAMESPACE, PORT, get_pod_hostname

        if token is BOUND_VAULT_TOKEN:
            from meshlab.live.vault.bound import BoundVaultClient

            timeout = self.target.timeouts.call
            with (
                self.vault(pod) as pod_client,
                BoundVaultClient(self._bound_clients.vault, timeout_s=timeout) as bound_client,
            ):
                cluster_ids = {pod_client.health().cluster, bound_client.health().cluster}
                if "" in cluster_ids:
                    raise VaultError(
                        "sealed",
                        f"Vault identity check failed: this server or {pod} is sealed",
                        bound_client.name,
                    )
                if len(cluster_ids) > 1:
                    raise VaultError("invalid", f"this is not the Vault cluster of {pod}", bound_client.name)
                yield bound_client
            return

        def dial(verify_certificate: bool) -> ssl.SSLSocket:
            trusted = None
            if verify_certificate:
                stored_ca = self.secret_store.get(VAULT_AUTHORITY)
                if stored_ca is None:
                    raise UntrustedServerError(
                        "the Vault CA certificate is not in the secret store, so Vault's TLS cannot be verified"
                    )
                # The stored entry holds the CA certificate and its key, separated by a NUL.
                certificate = stored_ca.reveal_text().partition("\0")[0]
                trusted = certificate, get_pod_hostname(pod)
            with self.pod_streams(pod) as api:
                return open_pod_tls(api, NAMESPACE, pod, PORT, trusted)

        def is_unresponsive(error: LiveError) -> bool:
            return isinstance(error, VaultError) and error.kind == "unreachable"

        url = f"https://{get_pod_hostname(pod)}:{PORT}"
        timeout_s = self.target.timeouts.call
        with self._with_breaker(pod, is_unresponsive):
            # Fail over to a responsive API server before forwarding the port.
            self.kubernetes.text("GET", "/version")
            with VaultClient(url, name=pod, token=token, timeout_s=timeout_s, dial=dial) as client:
                yield client

    def find_unreachable_machines(self, topology: Topology) -> Iterable[str]:
        """Return the machines that do not respond on the Talos API.

        Where meshlab deployed only Vault and has no Talos credentials, return those without a Ready Node.
        """
        from meshlab.live.talos.errors import TalosError

        if self.talosconfig is None and VAULT_AUTHORITY in self.secret_store and self.is_foreign_cluster:
            ready = {
                node["metadata"]["name"]
                for node in self.kubernetes.list("v1", "Node")
                for condition in node["status"].get("conditions", ())
                if (condition["type"], condition["status"]) == ("Ready", "True")
            }
            return [machine.name for machine in topology.machines if machine.name not in ready]

        def responds(address: str) -> bool:
            """Try until there are five failures or two timeouts."""
            timeouts = 0
            for _ in range(5):
                try:
                    with self.talos(address, timeout_s=3.0) as client:
                        client.version()
                    return True
                except TalosError as error:
                    timeouts += error.code == "DEADLINE_EXCEEDED"
                if timeouts == 2:
                    break
            return False

        machines = topology.machines
        with ThreadPoolExecutor(len(machines) or 1) as pool:
            answers = pool.map(responds, [machine.address for machine in machines])
            return [machine.name for machine, is_up in zip(machines, answers, strict=True) if not is_up]
