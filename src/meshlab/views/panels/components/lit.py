"""The topology as a run has made it so far: by the effects of its steps, not by asking anybody."""

from __future__ import annotations

from collections.abc import Mapping

from meshlab.model import State, Topology
from meshlab.provision.guard.course import not_there_yet
from meshlab.provision.plan.plan import Plan
from meshlab.provision.systems.effects import components, effects_on
from meshlab.simulate import standing
from meshlab.views.panels.components.run_words import OVER


def lit(plan: Plan, topology: Topology, stands: Mapping[str, str]) -> dict[str, State]:
    """Gives the state of machines and services, by where each step stands."""
    own = {name: State.DOWN for missing in not_there_yet(plan) for name in components(missing, topology)}
    for step in plan:
        for effect in () if step.only else effects_on(step, topology):
            if stands[step.id] == "working" and effect.during and not step.until:
                own[effect.component] = effect.during
            elif stands[step.id] in OVER and effect.after:
                own[effect.component] = effect.after
    away = {name: state for name, state in own.items() if name in topology and not state.serving}
    return (
        {machine.name: State.UP for machine in topology.machines} | dict(standing(topology, set(away))) | away
    )


def in_words(states: Mapping[str, State]) -> str:
    """Says the same as the picture."""
    away = [f"{name} is {state}" for name, state in sorted(states.items()) if state is not State.UP]
    return f"Expected state after the completed steps: {', '.join(away) or 'everything is up'}"
