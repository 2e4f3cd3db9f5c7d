"""CA rotation by Omni: three phases, each starting with the control-plane nodes.

Based on v1.10.4 ``omni/controllers/omni/secrets/rotation_status.go``. The emulator also updates workers one at
a time. Rotation ignores pods and pauses while any machine is down.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from meshlab.live._generated import omni_specs_pb2
from meshlab.live.omni import resources as types
from meshlab.live.talos.secrets_bundle import ROTATION_STAGES, advance_rotation

if TYPE_CHECKING:
    from meshlab.emulate.cosi.store import ResourceStore
    from meshlab.emulate.talos.environment import MachineProtocol
    from meshlab.live.talos.secrets_bundle import RotatableCA, SecretsBundle

pb: Any = omni_specs_pb2
_COMPONENTS: Mapping[str, tuple[RotatableCA, int]] = {"talos": ("os", 1), "kubernetes": ("kubernetes", 2)}
"""For each component, its CA in the secrets bundle and its enum value in Omni."""


class CaRotationController:
    """Holds a cluster's secrets and rolls out rotated CAs one machine at a time."""

    def __init__(self, name: str, store: ResourceStore, bundle: SecretsBundle) -> None:
        self._name = name
        self._store = store
        self.bundle = self._previous_bundle = bundle
        self._accepted_versions: dict[str, str] = {}
        """The resource version of each CA's last accepted rotation request, by status annotation."""
        self._component = ""
        self._phase = 0
        """The current stage of `ROTATION_STAGES`, counted from 1. 0 means that no rotation is running."""
        self._pending_machines: list[str] = []
        """UUIDs of the machines that still use the previous bundle, in update order."""

    def get_bundle(self, uuid: str) -> SecretsBundle:
        """Return the secrets to use in a machine's configuration."""
        return self._previous_bundle if uuid in self._pending_machines else self.bundle

    def reconcile(self, machines: Mapping[str, MachineProtocol], control_planes: frozenset[str]) -> None:
        """Advance the rotation and publish its status. Assumes that all machines have applied their configuration."""
        if not self._phase:
            self._component = self._accept_request()
        all_running = all(
            machine.stage == "running" and not machine.restarting for machine in machines.values()
        )
        if self._component and (all_running or not self._phase):
            self._advance(sorted(machines, key=lambda uuid: (uuid not in control_planes, uuid)))
        spec = pb.ClusterSecretsRotationStatusSpec()
        if self._phase:
            spec.phase, spec.component = self._phase, _COMPONENTS[self._component][1]
            progress = f"{len(machines) - len(self._pending_machines)}/{len(machines)}"
            spec.status = f"rotation phase {pb.SecretRotationSpec.Phase.Name(self._phase)} {progress}"
        self._store.put(types.ROTATION_STATUS, self._name, spec, annotations=dict(self._accepted_versions))

    def _accept_request(self) -> str:
        """Accept a new rotation request and return its component, or an empty string if there is none."""
        for component, kind in types.CA_ROTATION_TYPES.items():
            request = self._store.get(kind, self._name)
            if (
                request is not None
                and self._accepted_versions.get(types.ROTATION_VERSION_ANNOTATIONS[component])
                != request.metadata.version
            ):
                self._accepted_versions[types.ROTATION_VERSION_ANNOTATIONS[component]] = (
                    request.metadata.version
                )
                return component
        return ""

    def _advance(self, order: list[str]) -> None:
        if self._pending_machines:
            self._pending_machines.pop(0)
        elif self._phase == len(ROTATION_STAGES):
            self._phase = 0
        else:
            self._previous_bundle = self.bundle
            self._pending_machines = order
            self.bundle = advance_rotation(
                self.bundle, _COMPONENTS[self._component][0], ROTATION_STAGES[self._phase]
            )
            self._phase += 1
