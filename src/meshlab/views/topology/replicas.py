"""The states of single chain replicas. Among a diagram's states, each has the name ``WORKLOAD@MACHINE``."""

from collections.abc import Iterable, Mapping

from meshlab.model import State, Topology
from meshlab.model.components import Workload
from meshlab.model.resolved_design import resolve
from meshlab.simulate.verdict.outcome import Outcome, settle_outcome


def mark_replicas(outcome: Outcome) -> dict[str, State]:
    """Return ``up`` or ``down`` for each chain replica in a steady state."""
    states = {}
    for result in outcome.workloads.values():
        workload = outcome.topology.workload(result.name)
        if workload.is_blockchain:
            serving = set(result.nodes).difference(outcome.stopped.get(workload.name, ()))
            for machine in workload.machines[: workload.replicas]:
                states[f"{workload.name}@{machine}"] = State.UP if machine in serving else State.DOWN
    return states


def describe_replicas(
    topology: Topology, workload: Workload, machines: Iterable[str], states: Mapping[str, State]
) -> tuple[str, State] | None:
    """Return the label and the state of a chain's replicas on one card; None if there is nothing to report."""
    hosts = [name for name in machines if name in workload.machines[: workload.replicas]]
    own_states = [_find_state(workload, name, states) for name in hosts]
    if lost := [state for state in own_states if state and not state.serving]:
        worst = max(lost, key=lambda state: state.severity)
        return (str(worst) if len(lost) == len(hosts) else f"{lost.count(worst)} {worst}"), worst
    return _describe_survivors(topology, workload, states) if hosts else None


def _describe_survivors(
    topology: Topology, workload: Workload, states: Mapping[str, State]
) -> tuple[str, State] | None:
    """Return the load of the replicas that serve, and the state that the users of their chain see."""
    service_state = states.get(workload.name, State.UP)
    design = resolve(topology).upgraded
    has_started = workload.name in design.topology
    members = design.topology.platform.get_group(workload.name).members if has_started else ()
    replicas = [
        (machine, _find_state(member, machine, states))
        for member in members
        for machine in member.machines[: member.replicas]
    ]
    lost = [machine for machine, state in replicas if state is not State.UP]
    is_unknown = any(state is None for _, state in replicas)
    if is_unknown or not lost:
        return None if service_state is State.UP else (str(service_state), service_state)
    row = settle_outcome(design, lost).find_row(workload.name)
    # A chain can also be down for another reason than its load, such as a dependency.
    explains_state = row and (service_state.serving or not row.state.serving)
    if row and explains_state and row.is_available and row.load is not None:
        return f"load {100 * row.load:,.0f} %", row.state
    return ("serving", State.UP) if service_state.serving else (str(service_state), service_state)


def _find_state(workload: Workload, machine: str, states: Mapping[str, State]) -> State | None:
    """Return a replica's state, or None if it is unknown. It may still serve on an unreachable machine."""
    if State.NOT_BUILT in (states.get(machine), states.get(workload.name)):
        return State.NOT_BUILT
    if states.get(machine) in (State.DOWN, State.BOOTING):
        return State.DOWN
    return states.get(f"{workload.name}@{machine}")
