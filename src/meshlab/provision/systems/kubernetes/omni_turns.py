"""Let Omni upgrade one worker, as its turn in an upgrade.

Omni goes from one machine to the next as soon as the Node is Ready, long before a chain replica has caught up. It skips
a locked machine (v1.15.2, ``machineconfig/status.go`` and ``kubernetes_upgrade_status.go``). `SetOmniVersion` therefore
locks the workers, and each turn lifts one lock. If the run stops, the other workers stay locked and keep serving.
"""

from dataclasses import dataclass, replace

from meshlab.provision.plan.declaration import Declaration, Disruption
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.outcome import Absent, Probe, Result
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.upgrading import check_kubelet_version
from meshlab.provision.systems.omni import locks
from meshlab.provision.systems.omni.calls import connect_to_omni
from meshlab.provision.systems.omni.upgrading import FollowsUpgrade, list_nodes
from meshlab.provision.systems.permissions import Permission, allow_kubernetes


@dataclass(kw_only=True)
class UpgradeWorker(FollowsUpgrade):
    """Unlock the goal's one machine, and wait until Omni has upgraded its Talos or its kubelet."""

    name = "omni.worker"
    repeatable = True
    systems = ("omni",)
    destroys = Destroys.POD_SCRATCH

    @property
    def _is_talos(self) -> bool:
        return self.goal.software == "talos"

    def declare(self) -> Declaration:
        (address,) = self.goal.addresses.values()
        return replace(
            super().declare(),
            systems=self.systems if self._is_talos else (*self.systems, "kubernetes"),
            address=address,
            restarts=self.list_machines() if self._is_talos else (),
            disruption=Disruption(upgrades=self.goal.software),
        )

    def permissions(self) -> set[Permission]:
        return (
            set() if self._is_talos else allow_kubernetes("get", "nodes", "", self.step.declaration.machine)
        )

    def probe(self, context: OperationContext) -> Probe:
        machine = self.step.declaration.machine
        with connect_to_omni(context, self.step.title) as omni:
            nodes = list_nodes(omni, context.cluster, self.goal.addresses.values())
        if any(map(locks.has_own_lock, nodes)):
            return Absent(f"{machine} is locked in Omni until its turn")
        if self._is_talos:
            return self.poll_upgrade(context)
        return check_kubelet_version(context, machine, self.goal.version, self.step.title)

    def perform(self, context: OperationContext) -> Result:
        with connect_to_omni(context, self.step.title, mutating=True) as omni:
            for node in list_nodes(omni, context.cluster, self.goal.addresses.values()):
                locks.unlock(omni, node)
        if self._is_talos:
            return self.wait_for_upgrade(context)
        return self.wait_for_probe(context, context.target.timeouts.machine_running)
