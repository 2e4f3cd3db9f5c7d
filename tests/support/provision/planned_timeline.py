"""The timeline that a plan's declared effects and median durations give."""

from meshlab.model import Timeline, Topology
from meshlab.provision.plan.plan import Plan
from meshlab.provision.run.timelines import Span, build_state_intervals, estimate_remaining_s, schedule


def build_planned_timeline(plan: Plan, topology: Topology) -> Timeline:
    """Return the states of the affected components. Those of a rollout share its time equally."""
    times = schedule(plan)
    spans = []
    for step in plan:
        start, _ = times[step.id]
        _, end = times[step.until or step.id]
        share_s = (end - start) / len(step.substeps)
        for number, substep in enumerate(step.substeps):
            spans.append(Span(substep, start + number * share_s, start + (number + 1) * share_s))
    horizon = estimate_remaining_s(plan, ())
    return Timeline("planned", horizon, tuple(build_state_intervals(plan, topology, spans, horizon)))
