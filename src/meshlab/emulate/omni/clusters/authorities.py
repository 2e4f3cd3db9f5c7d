"""Another certificate authority for a cluster, as Omni rolls it out: three turns, in each the masters first.

After v1.10.4 ``omni/controllers/omni/secrets/rotation_status.go``. Workers go one at a time here, too. It looks at no
pod, and pauses while a machine is away.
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
"""The authority in the secrets, and Omni's number of it."""


class Authorities:
    """The secrets of one cluster: the newest, and those that a machine has until its turn comes."""

    def __init__(self, name: str, store: ResourceStore, bundle: SecretsBundle) -> None:
        self._name = name
        self._store = store
        self.bundle = self._before = bundle
        self._taken: dict[str, str] = {}
        self._of = ""
        self._phase = 0
        self._behind: list[str] = []

    def of(self, uuid: str) -> SecretsBundle:
        """Give the secrets of a machine's configuration."""
        return self._before if uuid in self._behind else self.bundle

    def reconcile(self, machines: Mapping[str, Host], masters: frozenset[str]) -> None:
        """Take the next step, and say how far it is; each machine has the configuration that it was given."""
        if not self._phase:
            self._of = self._asked()
        calm = all(one.stage == "running" and not one.restarting for one in machines.values())
        if self._of and (calm or not self._phase):
            self._go_on(sorted(machines, key=lambda uuid: (uuid not in masters, uuid)))
        spec = pb.ClusterSecretsRotationStatusSpec()
        if self._phase:
            spec.phase, spec.component = self._phase, _OF[self._of][1]
            done = f"{len(machines) - len(self._behind)}/{len(machines)}"
            spec.status = f"rotation phase {pb.SecretRotationSpec.Phase.Name(self._phase)} {done}"
        self._store.put(types.ROTATION_STATUS, self._name, spec, annotations=dict(self._taken))

    def _asked(self) -> str:
        """Take up a request that was not yet; gives whose authority it is of."""
        for of, kind in types.ROTATE.items():
            request = self._store.get(kind, self._name)
            if request is not None and self._taken.get(types.ROTATED[of]) != request.metadata.version:
                self._taken[types.ROTATED[of]] = request.metadata.version
                return of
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
