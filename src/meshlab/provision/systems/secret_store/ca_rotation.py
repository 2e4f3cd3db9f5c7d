"""Rotate a cluster CA: first in the secret store, then on each machine.

The secret store is always the source of truth. An interrupted rotation resumes from it, and a bring-up in
between gives machines the same CAs. Source: siderolabs/talos v1.13.9, ``pkg/rotate/pki``.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from datetime import timedelta
from typing import Any

from meshlab.live import yaml_text
from meshlab.live.kubeconfig import replace_credentials
from meshlab.live.kubernetes import KubernetesError, Timeouts, connect
from meshlab.live.secret import Secret
from meshlab.live.talos import pki
from meshlab.live.talos.config_schema.documents import split_kubernetes_cas
from meshlab.live.talos.config_text import with_entries
from meshlab.live.talos.config_view import ConfigView
from meshlab.live.talos.errors import TalosError
from meshlab.live.talos.machine_config import build_accepted_cas
from meshlab.live.talos.secrets_bundle import (
    RotatableCA,
    RotationStage,
    SecretsBundle,
    advance_rotation,
    encode_pair,
    get_newest_ca,
    get_rotation_stage,
)
from meshlab.live.talos.talosconfig import ADMIN_ROLE, Talosconfig
from meshlab.provision.plan.declaration import Declaration
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.plan.settings import setting
from meshlab.provision.state.connections import KUBECONFIG, TALOS_SECRETS, TALOSCONFIG
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.effects import KUBERNETES_CA_RESTARTS
from meshlab.provision.systems.interface import Operation
from meshlab.provision.systems.kubernetes.calls import is_condition_true, translate_kubernetes_errors
from meshlab.provision.systems.kubernetes.upgrading import read_static_containers
from meshlab.provision.systems.permissions import Permission, allow_kubernetes
from meshlab.provision.systems.talos.calls import PROBE_TIMEOUT_S, translate_talos_errors
from meshlab.provision.systems.talos.configuration import require_known_cas

CONFIG_SECTION_BY_CA: Mapping[str, str] = {"os": "machine", "kubernetes": "cluster"}
"""The section of the machine configuration that contains each CA."""
_CA_DOCUMENT_KIND = "KubeAPIServerCAConfig"
_TEST_CERTIFICATE_LIFETIME = timedelta(hours=1)


@dataclass(kw_only=True)
class AdvanceCaRotation(Operation):
    """Advance a CA rotation by one stage in the secret store, and reissue the admin credentials.

    Attributes
    ----------
    ca_name
        ``os`` for Talos, or ``kubernetes``.
    stage
        ``accepted`` (the new CA is trusted), ``issuing`` (it signs certificates) or ``alone`` (the old CA is removed).
    """

    name = "strongbox.authority"
    destroys = Destroys.KEYS

    ca_name: RotatableCA = setting(key="authority")
    stage: RotationStage = setting(key="turn")

    def probe(self, context: OperationContext) -> Probe:
        stage = get_rotation_stage(context.connections.talos_secrets, self.ca_name)
        return (
            Found.with_details(turn=stage) if stage == self.stage else Absent(f"CA rotation stage: {stage}")
        )

    def perform(self, context: OperationContext) -> Result:
        try:
            bundle = advance_rotation(context.connections.talos_secrets, self.ca_name, self.stage)
        except ValueError as error:
            raise StepFailed(f"{self.step.title}: {error}") from None
        credentials = (
            _reissue_talosconfig(context, bundle)
            if self.ca_name == "os"
            else _reissue_kubeconfig(context, bundle)
        )
        context.secret_store.update({TALOS_SECRETS: bundle.to_yaml(), **credentials})
        return Result(details={"turn": self.stage})


def _reissue_talosconfig(context: OperationContext, bundle: SecretsBundle) -> dict[str, Secret[str]]:
    stored = context.connections.talosconfig
    assert stored is not None  # bring-up issues it right after the CAs
    reissued = Talosconfig.issue(bundle, stored.context, endpoints=stored.endpoints, nodes=stored.nodes)
    return {TALOSCONFIG: reissued.to_yaml()}


def _reissue_kubeconfig(context: OperationContext, bundle: SecretsBundle) -> dict[str, Secret[str]]:
    return {
        KUBECONFIG: _issue_admin_kubeconfig(
            context, bundle, bundle.kubernetes, bundle.get_trusted_cas("kubernetes"), pki.ADMIN_LIFETIME
        )
    }


def _issue_admin_kubeconfig(
    context: OperationContext, bundle: SecretsBundle, issuer: Any, trusted: str, lifetime: timedelta
) -> Secret[str]:
    """Return an admin kubeconfig like the one Talos generates, signed by `issuer`."""
    key_pair = pki.issue(
        issuer, usage="client", organizations=["system:masters"], common_name="admin", lifetime=lifetime
    )
    return replace_credentials(
        context.secret_store.require(KUBECONFIG), trusted, key_pair.certificate, key_pair.key
    )


@dataclass(kw_only=True)
class UpdateMachineCas(Operation):
    """Apply the stored CAs to one machine, and wait until it accepts clients signed by the newest CA."""

    name = "strongbox.followed"
    changed_systems = ("talos",)
    repeatable = True
    systems = ("talos",)
    destroys = Destroys.NOTHING

    ca_name: RotatableCA = setting(key="authority")
    address: str
    machine: str = setting(key="node")
    is_control_plane: bool = setting(key="master")

    def list_machines(self) -> tuple[str, ...]:
        return (self.machine,)

    def declare(self) -> Declaration:
        restarts = KUBERNETES_CA_RESTARTS if self.ca_name == "kubernetes" else ()
        return replace(super().declare(), address=self.address, restarts=restarts)

    def permissions(self) -> set[Permission]:
        return set() if self.ca_name == "os" else allow_kubernetes("get", "nodes", "", self.machine)

    def probe(self, context: OperationContext) -> Probe:
        if self._build_updated_config(context, self._read_config(context)) is not None:
            return Absent("the CAs in the machine config are not updated yet")
        return self._check_in_effect(context, {})

    def perform(self, context: OperationContext) -> Result:
        old_process_ids: dict[str, str] = {}
        desired = self._build_updated_config(context, self._read_config(context))
        if desired is not None:
            old_process_ids = self._identify_processes(context) if self.ca_name == "kubernetes" else {}
            with (
                translate_talos_errors(self.step.title, mutating=True),
                self._connect_talos(context) as client,
            ):
                client.apply_configuration(desired, mode="no-reboot")
        timeout_s = context.target.timeouts.kubernetes_api
        return self.poll(context, lambda: self._check_in_effect(context, old_process_ids), timeout_s)

    def _connect_talos(self, context: OperationContext, **options: Any) -> Any:
        return context.connections.talos(self.address, **options)

    def _read_config(self, context: OperationContext) -> Secret[str]:
        with (
            translate_talos_errors(self.step.title),
            self._connect_talos(context, timeout_s=PROBE_TIMEOUT_S) as client,
        ):
            config: Secret[str] = client.machine_configuration()
            return config

    def _build_updated_config(self, context: OperationContext, config: Secret[str]) -> Secret[str] | None:
        """Return the configuration with the stored CAs; None if it already has them."""
        view = ConfigView([document for document in yaml_text.load_all(config.reveal()) if document])
        section = view.main[CONFIG_SECTION_BY_CA[self.ca_name]]
        desired = build_ca_config(
            context.connections.talos_secrets, self.ca_name, with_key=self.is_control_plane
        )
        if extract_cas(section) == extract_cas(desired):
            return None
        require_known_cas(context, self.address, config)
        if self.ca_name == "kubernetes" and view.document(_CA_DOCUMENT_KIND):
            entries = {"acceptedCAs": None, **split_kubernetes_cas(desired)}
            return with_entries(config, "", entries, kind=_CA_DOCUMENT_KIND)
        return with_entries(config, CONFIG_SECTION_BY_CA[self.ca_name], {"acceptedCAs": None, **desired})

    def _check_in_effect(self, context: OperationContext, old_process_ids: Mapping[str, str]) -> Probe:
        """Check that the machine uses its configured CAs.

        `old_process_ids` identifies the processes that must restart.
        """
        if self.ca_name == "os":
            return self._check_talos_api(context)
        process_ids = self._identify_processes(context)
        programs = ("kubelet", "kube-apiserver") if self.is_control_plane else ("kubelet",)
        pending = [
            program
            for program in programs
            if process_ids.get(program, "") in ("", old_process_ids.get(program))
        ]
        if pending:
            return Absent(f"waiting for {' and '.join(pending)} to restart")
        with translate_kubernetes_errors(self.step.title):
            node = context.connections.kubernetes.get("v1", "Node", self.machine)
        if not is_condition_true(node, "Ready"):
            return Absent("the node is not Ready yet")
        return self._check_api_server(context) if self.is_control_plane else Found()

    def _check_talos_api(self, context: OperationContext) -> Probe:
        bundle = context.connections.talos_secrets
        stored = context.connections.talosconfig
        assert stored is not None
        key_pair = pki.issue(
            get_newest_ca(bundle, "os"),
            usage="client",
            organizations=[ADMIN_ROLE],
            lifetime=_TEST_CERTIFICATE_LIFETIME,
        )
        # A proxying endpoint presents its own certificate, which may not be rotated yet.
        direct = context.target.get_reach_rule(self.address).by != "endpoint"
        trusted = bundle.os.certificate if direct else bundle.get_trusted_cas("os")
        config = replace(stored, ca=trusted, certificate=key_pair.certificate, key=key_pair.key)
        try:
            with context.connections.reach.talos(self.address, config, timeout_s=PROBE_TIMEOUT_S) as client:
                return Found.with_details(version=client.talos_version())
        except TalosError as error:
            if error.certificate_rejected:
                return Absent("the Talos API is not using the new certificates yet")
            return Absent(str(error))

    def _identify_processes(self, context: OperationContext) -> dict[str, str]:
        """Return, for each healthy program, an identifier that changes when it restarts."""
        with (
            translate_talos_errors(self.step.title),
            self._connect_talos(context, timeout_s=PROBE_TIMEOUT_S) as client,
        ):
            kubelet = client.service_list().get("kubelet")
            identities = {
                name: str(container.get("containerID", ""))
                for name, container in read_static_containers(client).items()
            }
        if kubelet is not None and kubelet.state == "Running" and kubelet.health.healthy:
            starts = [event.ts.ToNanoseconds() for event in kubelet.events.events if event.state == "Running"]
            identities["kubelet"] = str(max(starts, default=0))
        return identities

    def _check_api_server(self, context: OperationContext) -> Probe:
        bundle = context.connections.talos_secrets
        reach = context.connections.reach
        servers = reach.api_servers([self.address])
        if not servers:  # only the kubeconfig's endpoint is reachable, so no server can be selected
            return (
                Found()
                if context.connections.is_api_ready(self.address)
                else Absent("the API server is not ready yet")
            )
        kubeconfig = _issue_admin_kubeconfig(
            context,
            bundle,
            get_newest_ca(bundle, "kubernetes"),
            bundle.kubernetes.certificate,
            _TEST_CERTIFICATE_LIFETIME,
        )
        try:
            with connect(
                kubeconfig, dial=reach.dial, timeouts=Timeouts(3.0, PROBE_TIMEOUT_S), endpoints=servers
            ) as api:
                api.get("v1", "Namespace", "kube-system")  # a request that requires authentication
        except KubernetesError as error:
            return Absent(f"the API server is not using the new certificates yet: {error}")
        return Found()


def build_ca_config(bundle: SecretsBundle, ca_name: RotatableCA, *, with_key: bool) -> dict[str, Any]:
    """Return the machine configuration entries for a CA. Only control-plane nodes get its key."""
    issuing = encode_pair(bundle.get_issuing_ca(ca_name))
    return {"ca": issuing if with_key else {"crt": issuing["crt"]}} | build_accepted_cas(bundle, ca_name)


@dataclass(frozen=True)
class ConfiguredCas:
    """The CAs in a machine configuration, in Base64: the one that issues, and the others that are accepted."""

    certificate: str
    key: str = field(repr=False)
    accepted: tuple[str, ...]


def extract_cas(section: Mapping[str, Any]) -> ConfiguredCas:
    """Return the CAs of a configuration section."""
    issuing = section.get("ca") or {}
    return ConfiguredCas(
        certificate=issuing.get("crt") or "",
        key=issuing.get("key") or "",
        accepted=tuple(accepted["crt"] for accepted in section.get("acceptedCAs") or ()),
    )
