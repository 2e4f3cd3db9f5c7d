"""Rotate a cluster CA: first in the secret store, then on each machine.

The secret store is always the source of truth. An interrupted rotation resumes from it, and a bring-up in
between gives machines the same CAs. Source: siderolabs/talos v1.13.9, ``pkg/rotate/pki``.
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
"""The section of the machine configuration that contains each CA."""
_TRIAL = timedelta(hours=1)


class Turned(Operation):
    """Advance a CA rotation by one stage in the secret store, and reissue the admin credentials.

    Settings: `authority` (``os`` or ``kubernetes``) and `turn`, the stage (``accepted``, ``issuing`` or ``alone``).
    """

    name = "strongbox.authority"

    def probe(self, context: Context) -> Probe:
        stage = turn_of(context.connections.talos_secrets, self.settings["authority"])
        return (
            Found({"turn": stage})
            if stage == self.settings["turn"]
            else Absent(f"CA rotation stage: {stage}")
        )

    def perform(self, context: Context) -> Result:
        ca_name = self.settings["authority"]
        stage = self.settings["turn"]
        try:
            bundle = turned(context.connections.talos_secrets, ca_name, stage)
        except ValueError as error:
            raise StepFailed(f"{self.step.title}: {error}") from None
        credentials = _talosconfig(context, bundle) if ca_name == "os" else _kubeconfig(context, bundle)
        context.strongbox.change({TALOS_SECRETS: bundle.to_yaml(), **credentials})
        return {"turn": stage}


def _talosconfig(context: Context, bundle: SecretsBundle) -> dict[str, Secret[str]]:
    from meshlab.live.talos.talosconfig import Talosconfig

    stored = context.connections.talosconfig
    assert stored is not None  # bring-up issues it right after the CAs
    reissued = Talosconfig.issue(bundle, stored.context, endpoints=stored.endpoints, nodes=stored.nodes)
    return {TALOSCONFIG: reissued.to_yaml()}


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
    """Return an admin kubeconfig like the one Talos generates, signed by `issuer`."""
    from meshlab.live.kubeconfig import reissued
    from meshlab.live.talos import pki

    key_pair = pki.issue(
        issuer, usage="client", organizations=["system:masters"], common_name="admin", lifetime=lifetime
    )
    return reissued(context.strongbox.need(KUBECONFIG), trusted, key_pair.certificate, key_pair.key)


class Followed(Operation):
    """Apply the stored CAs to one machine, and wait until it accepts clients signed by the newest CA.

    Settings: `authority`; the machine's `address` and `node` name; `master`, whether it is a control-plane node.
    """

    name = "strongbox.followed"
    repeatable = True

    def rights(self) -> set[Right]:
        return set() if self._which == "os" else on_kubernetes("get", "nodes", "", self.settings["node"])

    @property
    def _which(self) -> Authority:
        ca_name: Authority = self.settings["authority"]
        return ca_name

    def probe(self, context: Context) -> Probe:
        if self._wanted(context, self._configuration(context)) is not None:
            return Absent("the CAs in the machine config are not updated yet")
        return self._speaks(context, {})

    def perform(self, context: Context) -> Result:
        before: dict[str, str] = {}
        desired = self._wanted(context, self._configuration(context))
        if desired is not None:
            before = self._processes(context) if self._which == "kubernetes" else {}
            with talos_errors(self.step.title, changing=True), self._talos(context) as client:
                client.apply_configuration(desired, mode="no-reboot")
        timeout_s = context.target.patience.kubernetes_api
        return context.wait_until(
            lambda: patiently(lambda: self._speaks(context, before)), timeout_s, self.step.title
        )

    def _talos(self, context: Context, **how: Any) -> Any:
        return context.connections.talos(str(self.settings["address"]), **how)

    def _configuration(self, context: Context) -> Secret[str]:
        with talos_errors(self.step.title), self._talos(context, timeout_s=LOOK_S) as client:
            config: Secret[str] = client.machine_configuration()
            return config

    def _wanted(self, context: Context, config: Secret[str]) -> Secret[str] | None:
        """Return the configuration with the stored CAs; None if it already has them."""
        documents = [document for document in yaml_text.load_all(config.reveal()) if document]
        section = next(document for document in documents if "machine" in document)[PARTS[self._which]]
        desired = authorities(
            context.connections.talos_secrets, self._which, with_key=bool(self.settings["master"])
        )
        if authorities_in(section) == authorities_in(desired):
            return None
        return with_entries(config, PARTS[self._which], {"acceptedCAs": None, **desired})

    def _speaks(self, context: Context, before: Mapping[str, str]) -> Probe:
        """Check that the machine uses its configured CAs. `before` identifies the processes that must restart."""
        if self._which == "os":
            return self._talos_speaks(context)
        current = self._processes(context)
        programs = ("kubelet", "kube-apiserver") if self.settings["master"] else ("kubelet",)
        pending = [program for program in programs if current.get(program, "") in ("", before.get(program))]
        if pending:
            return Absent(f"waiting for {' and '.join(pending)} to restart")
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
        stored = context.connections.talosconfig
        assert stored is not None
        address = str(self.settings["address"])
        key_pair = pki.issue(
            newest(bundle, "os"), usage="client", organizations=[ADMIN_ROLE], lifetime=_TRIAL
        )
        # A proxying endpoint presents its own certificate, which may not be rotated yet.
        direct = context.target.way_to(address).by != "endpoint"
        trusted = bundle.os.certificate if direct else bundle.trusted("os")
        config = replace(stored, ca=trusted, certificate=key_pair.certificate, key=key_pair.key)
        try:
            with context.connections.reach.talos(address, config, timeout_s=LOOK_S) as client:
                return Found({"version": client.talos_version()})
        except TalosError as error:
            if error.distrust:
                return Absent("the Talos API is not using the new certificates yet")
            return Absent(str(error))

    def _processes(self, context: Context) -> dict[str, str]:
        """Return, for each healthy program, an identifier that changes when it restarts."""
        with talos_errors(self.step.title), self._talos(context, timeout_s=LOOK_S) as client:
            kubelet = client.service_list().get("kubelet")
            identities = {
                name: str(container.get("containerID", ""))
                for name, container in own_containers(client).items()
            }
        if kubelet is not None and kubelet.state == "Running" and kubelet.health.healthy:
            starts = [event.ts.ToNanoseconds() for event in kubelet.events.events if event.state == "Running"]
            identities["kubelet"] = str(max(starts, default=0))
        return identities

    def _api_speaks(self, context: Context) -> Probe:
        from meshlab.live.kubernetes import KubernetesError, Timeouts, connect

        address = str(self.settings["address"])
        bundle = context.connections.talos_secrets
        reach = context.connections.reach
        servers = reach.api_servers([address])
        if not servers:  # only the kubeconfig's endpoint is reachable, so no server can be selected
            return (
                Found()
                if context.connections.api_ready(address)
                else Absent("the API server is not ready yet")
            )
        kubeconfig = _admin(
            context, bundle, newest(bundle, "kubernetes"), bundle.kubernetes.certificate, _TRIAL
        )
        try:
            with connect(
                kubeconfig, dial=reach.dial, timeouts=Timeouts(3.0, LOOK_S), endpoints=servers
            ) as api:
                api.get("v1", "Namespace", "kube-system")  # a request that requires authentication
        except KubernetesError as error:
            return Absent(f"the API server is not using the new certificates yet: {error}")
        return Found()


def authorities(bundle: SecretsBundle, which: Authority, *, with_key: bool) -> dict[str, Any]:
    """Return the machine configuration entries for a CA. Only control-plane nodes get its key."""
    from meshlab.live.talos.machine_config import accepted
    from meshlab.live.talos.secrets_bundle import pair

    issuing = pair(bundle.issuing(which))
    return {"ca": issuing if with_key else {"crt": issuing["crt"]}} | accepted(bundle, which)


def authorities_in(part: Mapping[str, Any]) -> tuple[str, str, tuple[str, ...]]:
    """Return the issuing certificate, its key and the other accepted certificates of a configuration section."""
    issuing = part.get("ca") or {}
    return (
        issuing.get("crt") or "",
        issuing.get("key") or "",
        tuple(accepted["crt"] for accepted in part.get("acceptedCAs") or ()),
    )


OPERATIONS = (Turned, Followed)
