"""The cluster state expected during a run, derived from step effects without querying the cluster."""

from __future__ import annotations

from collections.abc import Mapping

from meshlab.base.messages.sanitize import join_truncated
from meshlab.model import State, Topology
from meshlab.model.health.forks import assume_upgraded
from meshlab.provision.guard.plan_evaluation import find_uncreated_components
from meshlab.provision.plan.plan import Plan
from meshlab.provision.systems.effects import resolve_components, resolve_effects
from meshlab.simulate.run.steady_state import compute_steady_state
from meshlab.views.panels.components.run_status import COMPLETED_STATES


def compute_expected_states(
    plan: Plan, topology: Topology, step_states: Mapping[str, str]
) -> dict[str, State]:
    """Return the state of each machine and service, given the state of each step.

    Applications have no state, because plans do not deploy them.
    """
    states = {
        name: State.NOT_BUILT
        for missing in find_uncreated_components(plan)
        for name in resolve_components(missing, topology)
    }
    upgraded = assume_upgraded(topology)
    at_start = compute_steady_state(upgraded, {name for name in states if name in topology})
    for step in plan:
        # A step with `only` affects one Raft member, not its machine. One with `until` starts a rollout
        # in an unknown order, so only its final states are shown.
        for effect in () if step.only else resolve_effects(step, topology):
            if step_states[step.id] == "working" and effect.during and not step.until:
                states[effect.component] = effect.during
            elif step_states[step.id] in COMPLETED_STATES and effect.after:
                states[effect.component] = effect.after
    unavailable = {name: state for name, state in states.items() if name in topology and not state.serving}
    all_up = {machine.name: State.UP for machine in topology.machines}
    services = dict(compute_steady_state(upgraded, set(unavailable)))
    if State.NOT_BUILT in unavailable.values():
        for name, state in services.items():
            if not (state.serving or at_start[name].serving):
                services[name] = State.NOT_BUILT
    expected = all_up | services | unavailable
    applications = {application.name for application in topology.applications}
    return {name: state for name, state in expected.items() if name not in applications}


def describe_expected_states(states: Mapping[str, State]) -> str:
    """Return the text alternative of the diagram of `states`."""
    unavailable = [f"{name} is {state}" for name, state in sorted(states.items()) if state is not State.UP]
    return (
        f"Expected state after the completed steps: {join_truncated(unavailable, 20) or 'everything is up'}"
    )
