"""Remove machines from a running cluster, and remove terminated instances from Omni."""

from dataclasses import dataclass, replace
from functools import partial

from meshlab.live.omni import clusters
from meshlab.live.omni import resources as types
from meshlab.provision.plan.declaration import Declaration
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.systems.aws.instances import get_recorded_ids
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import Operation
from meshlab.provision.systems.omni.calls import connect_to_omni, find_offline_machines, has_address
from meshlab.provision.systems.omni.ownership import may_delete


@dataclass(kw_only=True)
class OmniClusterMember(Operation):
    """A machine's cluster membership, for removal only. Omni removes the machine from etcd and wipes it."""

    name = "omni.member"
    systems = ("omni",)
    destroys = Destroys.NOTHING
    destroys_when_undone = Destroys.MACHINE

    address: str
    lost: bool
    """Whether the machine is permanently down, so that Omni does not wait to wipe it."""

    def list_machines(self) -> tuple[str, ...]:
        return self.step.affected_components

    def declare(self) -> Declaration:
        declaration = replace(super().declare(), address=self.address)
        # No disk of a lost machine is wiped. The data guard lists what leaves the cluster with it.
        return replace(declaration, erases=()) if self.lost else declaration

    def probe(self, context: OperationContext) -> Probe:
        uuids = self._find_uuids(context)
        return Found.with_details(machines=uuids) if uuids else Absent()

    def _find_uuids(self, context: OperationContext) -> list[str]:
        with connect_to_omni(context, self.step.title) as omni:
            machines = omni.machines()
        return [
            machine.id
            for machine in machines
            if machine.spec.cluster == context.cluster and has_address(machine, self.address)
        ]

    def perform(self, context: OperationContext) -> Result:
        raise StepFailed(f"{self.step.title}: only a bring-up plan can add machines")

    def undo(self, context: OperationContext) -> Result:
        ids = self._find_uuids(context)
        is_deletable = partial(may_delete, context.ownership)

        def try_release() -> Probe:
            with connect_to_omni(context, self.step.title, mutating=True) as omni:
                if self.lost:
                    for uuid in ids:
                        omni.remove(types.LINK, uuid)
                remaining = [
                    resource
                    for uuid in ids
                    for resource in clusters.release(omni, context.cluster, uuid, is_deletable)
                ]
                # The status is the last resource that Omni deletes for an unlinked machine.
                has_status = any(omni.find(types.CLUSTER_MACHINE_STATUS, uuid) for uuid in ids)
            if remaining:
                return Absent(f"Omni is still removing {', '.join(remaining)}")
            return (
                Absent("Omni is wiping the node")
                if has_status or self._find_uuids(context)
                else Found.with_details(machines=ids)
            )

        return context.wait_until(try_release, context.target.timeouts.deletion, self.step.title)


@dataclass(kw_only=True)
class StaleOmniMachines(Operation):
    """Omni's records of terminated instances, for removal only.

    On-premises machines stay registered for reuse, except the stale ones that `uuids` names.
    """

    name = "omni.forgotten"
    changed_systems = ()
    repeatable = True
    systems = ("omni",)
    destroys = Destroys.NOTHING
    destroys_when_undone = Destroys.NOTHING

    addresses: list[str]
    uuids: list[str] | None = None

    def name_resource(self) -> str:
        return f"the stale machine at {', '.join(self.addresses)} in Omni" if self.uuids else ""

    def probe(self, context: OperationContext) -> Probe:
        stale = self._find_stale_uuids(context)
        return Found.with_details(machines=stale) if stale else Absent()

    def _find_stale_uuids(self, context: OperationContext) -> list[str]:
        """Return our terminated or disconnected instances that are in no cluster. Other VPCs reuse the addresses."""
        recorded_ids = get_recorded_ids(context)
        with connect_to_omni(context, self.step.title) as omni:
            machines = omni.machines()
        instances = (
            machine
            for machine in machines
            if (
                machine.spec.platform_metadata.instance_id in recorded_ids or machine.id in (self.uuids or ())
            )
            and not machine.spec.cluster
            and any(has_address(machine, address) for address in self.addresses)
        )
        return [machine.id for machine in find_offline_machines(context, instances)]

    def perform(self, context: OperationContext) -> Result:
        return Result()

    def undo(self, context: OperationContext) -> Result:

        def try_unlink() -> Probe:
            remaining = self._find_stale_uuids(context)
            with connect_to_omni(context, self.step.title, mutating=True) as omni:
                remaining = [uuid for uuid in remaining if not omni.remove(types.LINK, uuid)]
            return Absent(f"Omni still lists {', '.join(remaining)}") if remaining else Found()

        return context.wait_until(try_unlink, context.target.timeouts.deletion, self.step.title)
