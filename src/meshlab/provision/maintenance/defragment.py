"""Plan defragmenting etcd and clearing its NOSPACE alarm."""

from __future__ import annotations

from collections.abc import Mapping

from meshlab.live.target import Target
from meshlab.model import Machine, State, Topology
from meshlab.provision.observed_state import Situation, of_each
from meshlab.provision.plan.draft import CannotPlan, Draft
from meshlab.provision.plan.durations import Takes
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Effect
from meshlab.provision.planner import planned
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.talos.maintenance.space import FULL, Room, room
from meshlab.provision.systems.talos.steps import VOTERS

DEFAULT_QUOTA = 2.0 * 2**30
CALL = Takes(3.0, 0.6, 0.3)
STANDS = Takes(10.0, 0.8, 0.5)


def plan_defragmentation(topology: Topology, target: Target) -> Plan:
    """Plan defragmenting one member at a time, each as a follower, or return the unfinished plan for this.

    Raises
    ------
    CannotPlan
        A member is unreachable, or there is no space to reclaim.
    """
    quota_bytes = (
        next((group.quota for group in topology.raft_groups if group.engine == "etcd"), 0.0) or DEFAULT_QUOTA
    )

    def add_steps(draft: Draft, situation: Situation) -> None:
        _steps(draft, _worth_it(_asked(situation.context, topology.control_plane), quota_bytes))

    name = f"Defragment etcd in {topology.name}"
    return planned(topology, target, name, add_steps, same=defragments)


def defragments(plan: Plan) -> bool:
    return any(step.operation in ("talos.defragment", "talos.disarm") for step in plan)


def _asked(context: Context, masters: tuple[Machine, ...]) -> dict[str, Room | None]:
    usages = of_each(lambda machine: room(context, machine.address), masters)
    return dict(zip((machine.name for machine in masters), usages, strict=True))


def _worth_it(rooms: Mapping[str, Room | None], quota: float) -> dict[str, Room]:
    """Return every member's usage if space can be reclaimed or the alarm is stale. Raise `CannotPlan` otherwise."""
    unreachable = [name for name, usage in rooms.items() if usage is None]
    if unreachable:
        raise CannotPlan(
            f"etcd is unreachable on {', '.join(unreachable)}. Run `meshlab apply` first: defragmentation blocks each"
            " member in turn, so the others must keep quorum"
        )
    reachable = {name: usage for name, usage in rooms.items() if usage is not None}
    if any(usage.worth_it for usage in reachable.values()):
        return reachable
    largest = max(reachable.values(), key=lambda usage: usage.file)
    if any(usage.full for usage in reachable.values()):
        if largest.file < FULL * quota:  # the quota was raised, or etcd was defragmented manually
            return reachable
        raise CannotPlan(
            f"etcd is full of live data ({largest}), so defragmenting will not help. Delete objects (count them with"
            " `kubectl get --raw /metrics | grep '^apiserver_.*_objects'`) or raise `quota` in the spec. Compacted"
            " space counts as in use until the next write: if etcd was compacted after filling up, try `talosctl -n"
            " NODE etcd defrag` on a follower"
        )
    raise CannotPlan(f"nothing to defragment: the largest etcd database is {largest}")


def _steps(draft: Draft, rooms: Mapping[str, Room]) -> None:
    last: list[str] = []
    to_defragment = rooms if any(usage.worth_it for usage in rooms.values()) else {}
    for name, usage in to_defragment.items():
        address = draft.topology.machine(name).address
        if len(rooms) > 1:
            last = [
                draft.add(
                    f"talos/forfeit-{name}",
                    "talos.forfeit",
                    f"Move etcd leadership off {name}",
                    "Defragmenting the leader would stall all of etcd. Skipped on a follower.",
                    CALL,
                    *last,
                    settings={"address": address},
                )
            ]
        defragmented = draft.add(
            f"etcd/defragment-{name}",
            "talos.defragment",
            f"Defragment etcd on {name}",
            f"The database is {usage}. The member blocks requests for a few seconds per GB.",
            STANDS,
            *last,
            system="talos",
            settings={"address": address},
            # With fewer than three members a stall is unavoidable, so the quorum guard must not block it.
            effects=(Effect(name, during=State.UNREACHABLE),) if len(rooms) > 2 else (),
            only="etcd",
        )
        last = [
            draft.add(
                f"etcd/voters-after-{name}",
                "talos.etcd-voters",
                f"Wait for {len(rooms)} etcd voter{'s' if len(rooms) > 1 else ''}",
                "This etcd member must be healthy before the next one is defragmented.",
                VOTERS,
                defragmented,
                system="talos",
                settings={"control_plane": draft.control_plane},
            )
        ]
    if any(usage.full for usage in rooms.values()):
        last = [
            draft.add(
                "etcd/disarm",
                "talos.disarm",
                "Clear etcd's NOSPACE alarm",
                "etcd rejects writes until the alarm is cleared, even after space is freed.",
                CALL,
                *last,
                system="talos",
                settings={"address": draft.control_plane[0]},
            )
        ]
    draft.add(
        "kubernetes/writes",
        "kubernetes.writes",
        "Verify that the Kubernetes API accepts writes",
        "A test write fails if etcd is still full.",
        CALL,
        *last,
        intent="check",
    )
