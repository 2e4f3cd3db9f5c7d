"""One certificate authority of a cluster follows another: first in the strongbox, then on each machine.

The strongbox leads: what it holds is what machines are to have, at every moment. So an interrupted succession goes on
from there, and a bring-up that comes between gives machines nothing else. Source: siderolabs/talos v1.13.9,
``pkg/rotate/pki``.
"""

from __future__ import annotations

from collections.abc import Mapping
from datetime import timedelta
from typing import TYPE_CHECKING, Any

from meshlab.live import yaml_text
from meshlab.live.secret import Secret
from meshlab.live.talos.config_text import with_entries
from meshlab.live.talos.secrets_bundle import newest, turn_of, turned
from meshlab.provision.state.connections import KUBECONFIG, TALOS_SECRETS, TALOSCONFIG
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Operation
from meshlab.provision.systems.kubernetes.calls import is_true, kubernetes_errors
from meshlab.provision.systems.kubernetes.upgrading import own_containers
from meshlab.provision.systems.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.systems.permissions import Right, on_kubernetes
from meshlab.provision.systems.talos.calls import LOOK_S, talos_errors
from meshlab.provision.systems.talos.cluster_operations import patiently

if TYPE_CHECKING:
    from meshlab.live.talos.secrets_bundle import Authority, SecretsBundle

PARTS: Mapping[str, str] = {"os": "machine", "kubernetes": "cluster"}
"""The part of a machine's configuration that an authority is in."""
_TRIAL = timedelta(hours=1)


class Turned(Operation):
    """Makes one turn of a succession in the strongbox, with the credentials that are good from then on.

    Settings: `authority` (``os`` or ``kubernetes``), `turn` (``accepted``, ``issuing``, ``alone``).
    """

    name = "strongbox.authority"

    def probe(self, context: Context) -> Probe:
        now = turn_of(context.connections.talos_secrets, self.settings["authority"])
        return Found({"turn": now}) if now == self.settings["turn"] else Absent(f"CA rotation stage: {now}")

    def perform(self, context: Context) -> Result:
        which = self.settings["authority"]
        turn = self.settings["turn"]
        try:
            bundle = turned(context.connections.talos_secrets, which, turn)
        except ValueError as error:
            raise StepFailed(f"{self.step.title}: {error}") from None
        credentials = _talosconfig(context, bundle) if which == "os" else _kubeconfig(context, bundle)
        context.strongbox.change({TALOS_SECRETS: bundle.to_yaml(), **credentials})
        return {"turn": turn}


def _talosconfig(context: Context, bundle: SecretsBundle) -> dict[str, Secret[str]]:
    from meshlab.live.talos.talosconfig import Talosconfig

    kept = context.connections.talosconfig
    assert kept is not None  # the secrets come first, these second
    own = Talosconfig.issue(bundle, kept.context, endpoints=kept.endpoints, nodes=kept.nodes)
    return {TALOSCONFIG: own.to_yaml()}


def _kubeconfig(context: Context, bundle: SecretsBundle) -> dict[str, Secret[str]]:
    from meshlab.live.talos import pki

    return {
        KUBECONFIG: _admin(
            context, bundle, bundle.kubernetes, bundle.trusted("kubernetes"), pki.ADMIN_LIFETIME
        )
    }


def _admin(
    context: Context, bundle: SecretsBundle, issuer: Any, trusted: str, lifetime: timedelta
) -> Secret[str]:
    """Gives a kubeconfig as Talos makes it for an administrator, of an authority of our choice."""
    from meshlab.live.kubeconfig import reissued
    from meshlab.live.talos import pki

    own = pki.issue(
        issuer, usage="client", organizations=["system:masters"], common_name="admin", lifetime=lifetime
    )
    return reissued(context.strongbox.need(KUBECONFIG), trusted, own.certificate, own.key)


class Followed(Operation):
    """One machine has the authorities that the strongbox names, and speaks with those who have the newest one's word.

    Settings: `authority`; `address` and `node`, the machine's; `master`, whether it is one.
    """

    name = "strongbox.followed"
    repeatable = True

    def rights(self) -> set[Right]:
        return set() if self._which == "os" else on_kubernetes("get", "nodes", "", self.settings["node"])

    @property
    def _which(self) -> Authority:
        which: Authority = self.settings["authority"]
        return which

    def probe(self, context: Context) -> Probe:
        if self._wanted(context, self._configuration(context)) is not None:
            return Absent("the CAs in the machine config are not updated yet")
        return self._speaks(context, {})

    def perform(self, context: Context) -> Result:
        before: dict[str, str] = {}
        wanted = self._wanted(context, self._configuration(context))
        if wanted is not None:
            before = self._processes(context) if self._which == "kubernetes" else {}
            with talos_errors(self.step.title, changing=True), self._talos(context) as client:
                client.apply_configuration(wanted, mode="no-reboot")
        patience = context.target.patience.kubernetes_api
        return context.wait_until(
            lambda: patiently(lambda: self._speaks(context, before)), patience, self.step.title
        )

    def _talos(self, context: Context, **how: Any) -> Any:
        return context.connections.talos(str(self.settings["address"]), **how)

    def _configuration(self, context: Context) -> Secret[str]:
        with talos_errors(self.step.title), self._talos(context, timeout_s=LOOK_S) as client:
            found: Secret[str] = client.machine_configuration()
            return found

    def _wanted(self, context: Context, config: Secret[str]) -> Secret[str] | None:
        """Gives the configuration with the strongbox' authorities in place of its own; None where it has them."""
        documents = [document for document in yaml_text.load_all(config.reveal()) if document]
        part = next(document for document in documents if "machine" in document)[PARTS[self._which]]
        wanted = authorities(
            context.connections.talos_secrets, self._which, with_key=bool(self.settings["master"])
        )
        if authorities_in(part) == authorities_in(wanted):
            return None
        return with_entries(config, PARTS[self._which], {"acceptedCAs": None, **wanted})

    def _speaks(self, context: Context, before: Mapping[str, str]) -> Probe:
        """Whether it does what its configuration says; `before`: the processes that did not know of it."""
        if self._which == "os":
            return self._talos_speaks(context)
        now = self._processes(context)
        programs = ("kubelet", "kube-apiserver") if self.settings["master"] else ("kubelet",)
        late = [program for program in programs if now.get(program, "") in ("", before.get(program))]
        if late:
            return Absent(f"waiting for {' and '.join(late)} to restart")
        with kubernetes_errors(self.step.title):
            node = context.connections.kubernetes.get("v1", "Node", str(self.settings["node"]))
        if not is_true(node, "Ready"):
            return Absent("the node is not Ready yet")
        return self._api_speaks(context) if self.settings["master"] else Found()

    def _talos_speaks(self, context: Context) -> Probe:
        from dataclasses import replace

        from meshlab.live.talos import pki
        from meshlab.live.talos.errors import TalosError
        from meshlab.live.talos.talosconfig import ADMIN_ROLE

        bundle = context.connections.talos_secrets
        kept = context.connections.talosconfig
        assert kept is not None
        address = str(self.settings["address"])
        own = pki.issue(newest(bundle, "os"), usage="client", organizations=[ADMIN_ROLE], lifetime=_TRIAL)
        # Who passes calls on shows a certificate of his own, and his turn may not have come.
        direct = context.target.way_to(address).by != "endpoint"
        trusted = bundle.os.certificate if direct else bundle.trusted("os")
        config = replace(kept, ca=trusted, certificate=own.certificate, key=own.key)
        try:
            with context.connections.reach.talos(address, config, timeout_s=LOOK_S) as client:
                return Found({"version": client.talos_version()})
        except TalosError as error:
            if error.distrust:
                return Absent("the Talos API is not using the new certificates yet")
            return Absent(str(error))

    def _processes(self, context: Context) -> dict[str, str]:
        """Gives what the processes that are well can be told by from those that come after them, by program."""
        with talos_errors(self.step.title), self._talos(context, timeout_s=LOOK_S) as client:
            kubelet = client.service_list().get("kubelet")
            found = {name: str(own.get("containerID", "")) for name, own in own_containers(client).items()}
        if kubelet is not None and kubelet.state == "Running" and kubelet.health.healthy:
            starts = [event.ts.ToNanoseconds() for event in kubelet.events.events if event.state == "Running"]
            found["kubelet"] = str(max(starts, default=0))
        return found

    def _api_speaks(self, context: Context) -> Probe:
        from meshlab.live.kubernetes import KubernetesError, Timeouts, connect

        address = str(self.settings["address"])
        bundle = context.connections.talos_secrets
        reach = context.connections.reach
        servers = reach.api_servers([address])
        if not servers:  # only where their kubeconfig says: nobody can choose a server there
            return (
                Found()
                if context.connections.api_ready(address)
                else Absent("the API server is not ready yet")
            )
        own = _admin(context, bundle, newest(bundle, "kubernetes"), bundle.kubernetes.certificate, _TRIAL)
        try:
            with connect(own, dial=reach.dial, timeouts=Timeouts(3.0, LOOK_S), endpoints=servers) as api:
                api.get("v1", "Namespace", "kube-system")  # what anybody may ask proves nothing
        except KubernetesError as error:
            return Absent(f"the API server is not using the new certificates yet: {error}")
        return Found()


def authorities(bundle: SecretsBundle, which: Authority, *, with_key: bool) -> dict[str, Any]:
    """Gives what a machine's configuration says of an authority: on masters with its key."""
    from meshlab.live.talos.machine_config import accepted
    from meshlab.live.talos.secrets_bundle import pair

    issuing = pair(bundle.issuing(which))
    return {"ca": issuing if with_key else {"crt": issuing["crt"]}} | accepted(bundle, which)


def authorities_in(part: Mapping[str, Any]) -> tuple[str, str, tuple[str, ...]]:
    """Gives the certificate and the key that issue, and the certificates that are accepted beside them."""
    own = part.get("ca") or {}
    return (
        own.get("crt") or "",
        own.get("key") or "",
        tuple(one["crt"] for one in part.get("acceptedCAs") or ()),
    )


OPERATIONS = (Turned, Followed)
