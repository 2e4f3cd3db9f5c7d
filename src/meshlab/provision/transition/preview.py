"""Ask the planner about the change from one spec to another."""

from __future__ import annotations

from pathlib import Path
from tempfile import TemporaryDirectory

from meshlab.live.clients import Clients
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.plan.builder import Mode
from meshlab.provision.transition.configs import compare_configs
from meshlab.provision.transition.draft import Transition, build_draft
from meshlab.provision.transition.infrastructure import compare_infrastructure
from meshlab.provision.transition.workloads import compare_chains, compare_vault
from meshlab.provision.unapplied import describe_unapplied_settings


def preview_transition(base: Topology | None, topology: Topology) -> Transition:
    """Return what applying `topology` does to a cluster that runs `base`. Without a base, no refusal is new."""
    mode = _get_mode(base or topology)
    with TemporaryDirectory(prefix="meshlab-preview-") as folder:
        # A real target gives real durations; with no clients, nothing can be contacted.
        target = Target("offline", Path(folder), clients=Clients())
        before = None if base is None else build_draft(base, target, mode)
        after = build_draft(topology, target, mode, before)
    if base is None or before is None:
        return Transition(old_refusal=next(iter(after.refusals.values()), ""))
    transition = Transition(
        refusals=[text for system, text in after.refusals.items() if system not in before.refusals],
        old_refusal=next((text for system, text in after.refusals.items() if system in before.refusals), ""),
    )
    if _get_mode(topology) != mode:
        transition.refusals.append(
            "a running cluster cannot change between Omni and direct mode: restore `orchestrator`"
        )
    old_notices = set(describe_unapplied_settings(base))
    transition.unapplied += [
        notice
        for notice in describe_unapplied_settings(topology)
        if notice not in old_notices and "does not apply" in notice
    ]
    for compare in (compare_infrastructure, compare_configs, compare_vault, compare_chains):
        compare(before, after, transition)
    return transition


def _get_mode(topology: Topology) -> Mode:
    return "direct" if topology.orchestrator is None else "omni"
