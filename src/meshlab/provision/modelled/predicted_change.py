"""The plans of a change to the spec, and their combined effects."""

from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property

from meshlab.base.units import humanize_duration
from meshlab.model.chains.replicas import ChainReplica
from meshlab.provision.guard.data import UNLISTED
from meshlab.provision.maintenance.retire import get_retired_machines
from meshlab.provision.plan.changes import Change
from meshlab.provision.plan.data_loss import LAST_COPY, DataLoss
from meshlab.provision.plan.plan import Plan
from meshlab.provision.run.applied_spec import SpecEdits
from meshlab.provision.run.change_summary import list_plan_changes, list_writes
from meshlab.provision.systems.omni.interruptions import needs_turn

_RESOURCE_ACTIONS = ("create", "update", "delete")
_LAST_COPY_SUFFIX = f":{LAST_COPY}"


@dataclass(frozen=True, kw_only=True)
class PredictedChange:
    """The plans that take a cluster from one spec to another.

    Attributes
    ----------
    plans
        The plans in the order in which they run. If there are `refusals`, only those that could be made.
    operations
        The options of `meshlab apply` that the change needs in addition to a plain apply, in the same order.
    refusals
        Why the change cannot be applied, although the earlier spec can.
    old_refusal
        Why `plan` refuses the spec, if it refuses the earlier one too. Only the workloads are then compared.
    base_refusal
        Why `plan` refuses the earlier spec.
    unaccepted_loss
        The refusal to remove the last copy of some data, unless the change accepts that risk.
    empty_replicas
        The replicas that start without their chain's data.
    data_notes
        Whose data a resync erases and keeps, and what a restart prunes or abandons.
    """

    plans: tuple[Plan, ...] = ()
    operations: tuple[str, ...] = ()
    refusals: tuple[str, ...] = ()
    old_refusal: str = ""
    base_refusal: str = ""
    unaccepted_loss: str = ""
    empty_replicas: tuple[ChainReplica, ...] = ()
    data_notes: tuple[str, ...] = ()

    @property
    def problems(self) -> tuple[str, ...]:
        """Every reason why `check` and `export` refuse the change."""
        return tuple(dict.fromkeys(filter(None, (*self.refusals, self.unaccepted_loss))))

    @property
    def is_empty(self) -> bool:
        """Whether applying the change would write nothing."""
        return not self.refusals and not any(map(list_writes, self.plans))

    @cached_property
    def effects(self) -> list[Change]:
        """The interruptions and the erased data, as the plans show them."""
        changes = (change for plan in self.plans for change in list_plan_changes(plan, SpecEdits()))
        return [change for change in dict.fromkeys(changes) if change.action not in _RESOURCE_ACTIONS]

    @property
    def restarts(self) -> list[str]:
        """The replicas, Vault pods and Kubernetes components that restart."""
        return [item.component for item in self.effects if item.action == "restart" and not item.field]

    @property
    def reboots(self) -> list[str]:
        return [item.component for item in self.effects if item.action == "reboot"]

    @property
    def retired(self) -> list[str]:
        """The machines that are wiped and leave the cluster."""
        return [machine for plan in self.plans for machine in get_retired_machines(plan)]

    @cached_property
    def reconfigured(self) -> list[str]:
        """The machines that do not reboot, but whose new config restarts a component or can interrupt them."""
        reboots = set(self.reboots)
        return [name for name in dict.fromkeys(self._iter_machines_with_turns()) if name not in reboots]

    def _iter_machines_with_turns(self) -> Iterator[str]:
        for plan in self.plans:
            for step_id, edits in plan.edits.items():
                machine = plan[step_id].declaration.machine
                if machine and needs_turn(edit for edit in edits if edit.effect):
                    yield machine

    @property
    def losses(self) -> list[DataLoss]:
        """The volumes that are erased."""
        return [loss for loss in self._iter_losses() if not loss.name.endswith(_LAST_COPY_SUFFIX)]

    @property
    def erased(self) -> list[dict[str, str]]:
        """The erased volumes, and a placeholder for each retired machine without one.

        The model knows only the volumes of Vault and the chains, so such a machine may hold other data.
        """
        erased = [{"name": loss.name, "machine": loss.machine} for loss in self.losses]
        listed = {loss.machine for loss in self.losses}
        others = [machine for machine in self.retired if machine not in listed]
        return erased + [{"name": f"{machine}:{UNLISTED}", "machine": machine} for machine in others]

    @property
    def last_copies(self) -> list[str]:
        """The workloads of which no copy of the data remains in service."""
        names = dict.fromkeys(loss.name for loss in self._iter_losses())
        return [name.removesuffix(_LAST_COPY_SUFFIX) for name in names if name.endswith(_LAST_COPY_SUFFIX)]

    def _iter_losses(self) -> Iterator[DataLoss]:
        """Yield each loss once. The plan after a retirement can list the retired machine's volumes again."""
        seen = set()
        for loss in (loss for plan in self.plans for loss in plan.losses):
            if loss.label not in seen:
                seen.add(loss.label)
                yield loss

    @property
    def outages(self) -> list[str]:
        """How long each Service without a spare replica is down."""
        lasting = []
        seconds: dict[str, float] = {}
        for step in (step for plan in self.plans for step in plan.changes):
            outage = step.declaration.replica.outage
            if outage and outage.lasting:
                lasting.append(f"{outage.workload} from then on")
            elif outage and outage.seconds:
                seconds[outage.workload] = seconds.get(outage.workload, 0.0) + outage.seconds
        return [*lasting, *(f"{name} for about {humanize_duration(seconds[name])}" for name in seconds)]

    @property
    def monthly_cost(self) -> float:
        """The change of the AWS bill, in USD per month."""
        return sum(plan.monthly_cost for plan in self.plans)

    @property
    def unpriced(self) -> list[str]:
        """The changed resources that have no price."""
        return list(dict.fromkeys(note for plan in self.plans for note in plan.unpriced))
