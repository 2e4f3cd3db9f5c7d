"""CA rotation by Omni: three phases, each starting with the control-plane nodes.

Based on v1.10.4 ``omni/controllers/omni/secrets/rotation_status.go``. The emulator also updates workers one at
a time. Rotation ignores pods and pauses while any machine is down.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from meshlab.live._generated import omni_specs_pb2
from meshlab.live.omni import resources as types
from meshlab.live.talos.secrets_bundle import TURNS, turned

if TYPE_CHECKING:
    from meshlab.emulate.cosi.store import ResourceStore
    from meshlab.emulate.talos.environment import Host
    from meshlab.live.talos.secrets_bundle import Authority, SecretsBundle

pb: Any = omni_specs_pb2
_OF: Mapping[str, tuple[Authority, int]] = {"talos": ("os", 1), "kubernetes": ("kubernetes", 2)}
"""For each component, its CA in the secrets bundle and its enum value in Omni."""


class Authorities:
    """Holds a cluster's secrets and rolls out rotated CAs one machine at a time."""

    def __init__(self, name: str, store: ResourceStore, bundle: SecretsBundle) -> None:
        self._name = name
        self._store = store
        self.bundle = self._before = bundle
        self._taken: dict[str, str] = {}
        self._of = ""
        self._phase = 0
        self._behind: list[str] = []

    def of(self, uuid: str) -> SecretsBundle:
        """Return the secrets to use in a machine's configuration."""
        return self._before if uuid in self._behind else self.bundle

    def reconcile(self, machines: Mapping[str, Host], masters: frozenset[str]) -> None:
        """Advance the rotation and publish its status. Assumes that all machines have applied their configuration."""
        if not self._phase:
            self._of = self._asked()
        stable = all(machine.stage == "running" and not machine.restarting for machine in machines.values())
        if self._of and (stable or not self._phase):
            self._go_on(sorted(machines, key=lambda uuid: (uuid not in masters, uuid)))
        spec = pb.ClusterSecretsRotationStatusSpec()
        if self._phase:
            spec.phase, spec.component = self._phase, _OF[self._of][1]
            progress = f"{len(machines) - len(self._behind)}/{len(machines)}"
            spec.status = f"rotation phase {pb.SecretRotationSpec.Phase.Name(self._phase)} {progress}"
        self._store.put(types.ROTATION_STATUS, self._name, spec, annotations=dict(self._taken))

    def _asked(self) -> str:
        """Accept a new rotation request and return its component, or an empty string if there is none."""
        for component, kind in types.ROTATE.items():
            request = self._store.get(kind, self._name)
            if request is not None and self._taken.get(types.ROTATED[component]) != request.metadata.version:
                self._taken[types.ROTATED[component]] = request.metadata.version
                return component
        return ""

    def _go_on(self, order: list[str]) -> None:
        if self._behind:
            self._behind.pop(0)
        elif self._phase == len(TURNS):
            self._phase = 0
        else:
            self._before = self.bundle
            self._behind = order
            self.bundle = turned(self.bundle, _OF[self._of][0], TURNS[self._phase])
            self._phase += 1
