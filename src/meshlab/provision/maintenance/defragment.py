"""Plan defragmenting etcd and clearing its NOSPACE alarm."""

from collections.abc import Mapping

from meshlab.live.target import Target
from meshlab.model import Machine, State, Topology
from meshlab.provision.observed_state import ObservedState
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.durations import StepDuration
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Effect
from meshlab.provision.planner import build_plan
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.objects import VerifyApiWrites
from meshlab.provision.systems.retries import query_each
from meshlab.provision.systems.talos.cluster_operations import (
    WaitForEtcdVoters,
)
from meshlab.provision.systems.talos.maintenance.etcd_space import (
    DEFRAGMENT_THRESHOLD,
    DefragmentEtcd,
    DisarmEtcdAlarm,
    EtcdDatabaseUsage,
    read_etcd_usage,
)
from meshlab.provision.systems.talos.rebooting import (
    ForfeitEtcdLeadership,
)
from meshlab.provision.systems.talos.steps import ETCD_VOTERS_DURATION

DEFAULT_QUOTA_BYTES = 2.0 * 2**30
CALL_DURATION = StepDuration(3.0, 0.6, 0.3)
DEFRAGMENT_DURATION = StepDuration(10.0, 0.8, 0.5)


def plan_defragmentation(topology: Topology, target: Target) -> Plan:
    """Plan defragmenting one member at a time, each as a follower, or return the unfinished plan for this.

    Raises
    ------
    CannotPlan
        A member is unreachable, or there is no space to reclaim.
    """
    stated_quota = next((group.quota for group in topology.raft_groups if group.engine == "etcd"), 0.0)
    quota_bytes = stated_quota or DEFAULT_QUOTA_BYTES

    def add_steps(builder: PlanBuilder, observed: ObservedState) -> None:
        usages = _read_usages(observed.context, topology.control_plane)
        _add_defragmentation_steps(builder, _require_reclaimable_space(usages, quota_bytes))

    name = f"Defragment etcd in {topology.name}"
    return build_plan(topology, target, name, add_steps, matches=is_defragmentation_plan)


def is_defragmentation_plan(plan: Plan) -> bool:
    return any(step.runs(DefragmentEtcd, DisarmEtcdAlarm) for step in plan)


def _read_usages(
    context: OperationContext, control_plane: tuple[Machine, ...]
) -> dict[str, EtcdDatabaseUsage | None]:
    usages = query_each(lambda machine: read_etcd_usage(context, machine.address), control_plane)
    return dict(zip((machine.name for machine in control_plane), usages, strict=True))


def _require_reclaimable_space(
    usages: Mapping[str, EtcdDatabaseUsage | None], quota_bytes: float
) -> dict[str, EtcdDatabaseUsage]:
    """Return every member's usage if space can be reclaimed or the alarm is stale. Raise `CannotPlan` otherwise."""
    unreachable = [name for name, usage in usages.items() if usage is None]
    if unreachable:
        raise CannotPlan(
            f"etcd is unreachable on {', '.join(unreachable)}. Run `meshlab apply` first: defragmentation blocks each"
            " member in turn, so the others must keep quorum"
        )
    known_usages = {name: usage for name, usage in usages.items() if usage is not None}
    if any(usage.is_fragmented for usage in known_usages.values()):
        return known_usages
    largest = max(known_usages.values(), key=lambda usage: usage.file_bytes)
    if any(usage.nospace_alarm for usage in known_usages.values()):
        # The alarm is stale if the quota was raised, or etcd was defragmented manually.
        if largest.file_bytes < DEFRAGMENT_THRESHOLD * quota_bytes:
            return known_usages
        raise CannotPlan(
            f"etcd is full of live data ({largest}), so defragmenting will not help. Delete objects (count them with"
            " `kubectl get --raw /metrics | grep '^apiserver_.*_objects'`) or raise `quota` in the spec. Compacted"
            " space counts as in use until the next write: if etcd was compacted after filling up, try `talosctl -n"
            " NODE etcd defrag` on a follower"
        )
    raise CannotPlan(f"nothing to defragment: the largest etcd database is {largest}")


def _add_defragmentation_steps(builder: PlanBuilder, usages: Mapping[str, EtcdDatabaseUsage]) -> None:
    last_steps: list[str] = []
    to_defragment = usages if any(usage.is_fragmented for usage in usages.values()) else {}
    for name, usage in to_defragment.items():
        address = builder.topology.machine(name).address
        if len(usages) > 1:
            last_steps = [
                builder.add(
                    f"talos/forfeit-{name}",
                    ForfeitEtcdLeadership(address=address),
                    title=f"Move etcd leadership off {name}",
                    why="Defragmenting the leader would stall all of etcd. Skipped on a follower.",
                    duration=CALL_DURATION,
                    needs=last_steps,
                )
            ]
        defragment_step = builder.add(
            f"etcd/defragment-{name}",
            DefragmentEtcd(address=address),
            title=f"Defragment etcd on {name}",
            why=f"The database is {usage}. The member blocks requests for a few seconds per GB.",
            duration=DEFRAGMENT_DURATION,
            needs=last_steps,
            system="talos",
            # With fewer than three members a stall is unavoidable, so the quorum guard must not block it.
            effects=(Effect(name, during=State.UNREACHABLE),) if len(usages) > 2 else (),
            only="etcd",
        )
        last_steps = [
            builder.add(
                f"etcd/voters-after-{name}",
                WaitForEtcdVoters(control_plane=builder.control_plane),
                title=f"Wait for {len(usages)} etcd voter{'s' if len(usages) > 1 else ''}",
                why="This etcd member must be healthy before the next one is defragmented.",
                duration=ETCD_VOTERS_DURATION,
                needs=[defragment_step],
                system="talos",
            )
        ]
    if any(usage.nospace_alarm for usage in usages.values()):
        last_steps = [
            builder.add(
                "etcd/disarm",
                DisarmEtcdAlarm(address=builder.control_plane[0]),
                title="Clear etcd's NOSPACE alarm",
                why="etcd rejects writes until the alarm is cleared, even after space is freed.",
                duration=CALL_DURATION,
                needs=last_steps,
                system="talos",
            )
        ]
    builder.add(
        "kubernetes/writes",
        VerifyApiWrites(),
        title="Verify that the Kubernetes API accepts writes",
        why="A test write fails if etcd is still full.",
        duration=CALL_DURATION,
        needs=last_steps,
        intent="check",
    )
