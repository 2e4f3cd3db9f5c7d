"""The cluster state expected during a run, derived from step effects without querying the cluster."""

from __future__ import annotations

from collections.abc import Mapping

from meshlab.model import State, Topology
from meshlab.provision.guard.course import not_there_yet
from meshlab.provision.plan.plan import Plan
from meshlab.provision.systems.effects import components, effects_on
from meshlab.simulate import standing
from meshlab.views.panels.components.run_words import OVER


def lit(plan: Plan, topology: Topology, stands: Mapping[str, str]) -> dict[str, State]:
    """Return the state of each machine and service, given the state of each step."""
    states = {name: State.DOWN for missing in not_there_yet(plan) for name in components(missing, topology)}
    for step in plan:
        for effect in () if step.only else effects_on(step, topology):
            if stands[step.id] == "working" and effect.during and not step.until:
                states[effect.component] = effect.during
            elif stands[step.id] in OVER and effect.after:
                states[effect.component] = effect.after
    unavailable = {name: state for name, state in states.items() if name in topology and not state.serving}
    all_up = {machine.name: State.UP for machine in topology.machines}
    return all_up | dict(standing(topology, set(unavailable))) | unavailable


def in_words(states: Mapping[str, State]) -> str:
    """Return alt text for the diagram of `states`."""
    unavailable = [f"{name} is {state}" for name, state in sorted(states.items()) if state is not State.UP]
    return f"Expected state after the completed steps: {', '.join(unavailable) or 'everything is up'}"
