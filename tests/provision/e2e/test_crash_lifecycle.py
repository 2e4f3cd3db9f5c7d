"""Bring up and destroy an emulated cluster while killing the runner around its effects, in both modes.

By default the kills are a seeded sample. For each system of a plan, one write is killed before its intent record, one
after that record, and one after its effect. Concurrent steps are interrupted at arbitrary points. `make crash-matrix`
kills every write at all five points, with random API faults, and takes hours.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from random import Random

import pytest

from fakes.fake_operations import get_crash_marker
from meshlab.emulate import lifecycle
from meshlab.emulate.control import SupervisorClient
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.bringup import destroy, plan_bringup
from meshlab.provision.compare import is_wait_step
from meshlab.provision.plan.plan import Plan
from meshlab.provision.run.attach import RunHandle
from meshlab.provision.systems.aws.calls import find_cluster_resources
from meshlab.provision.systems.session import open_context
from support.clock import until
from support.e2e_cluster import (
    CRASH_POINTS,
    FULL_CRASH_MATRIX,
    load_isolated_reference,
    run_through_crashes,
    skip_read_only_crashes,
)

pytestmark = [pytest.mark.embedded, pytest.mark.long, pytest.mark.nightly]
KILL_POINTS = CRASH_POINTS if FULL_CRASH_MATRIX else "before-intent after-intent after-effect"
SAMPLE_SEED = 0
EXPECTED_RESOURCE_COUNTS = {
    "vpc": 1,
    "subnet": 3,
    "security-group": 1,
    "launch-template": 1,
    "instance": 3,
    "elastic-ip": 3,
}


@pytest.fixture(params=["direct", "omni"])
def environment(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[tuple[Topology, Target]]:
    topology = load_isolated_reference(tmp_path)
    yield topology, lifecycle.up(Path(topology.origin), state=tmp_path / "state", mode=request.param)
    lifecycle.down(tmp_path / "state")


def skip_unsampled_crashes(plan: Plan, kill_markers: Path) -> None:
    """Mark every crash as done, except in one random write per system and kill point."""
    writes = [step for step in plan.changes if not is_wait_step(step)]
    for kill_point in KILL_POINTS.split():
        sampled_ids = set()
        for system in {step.system for step in writes}:
            step_ids = [step.id for step in writes if step.system == system]
            sampled_ids.add(Random(f"{SAMPLE_SEED} {kill_point} {system}").choice(step_ids))
        for step in plan:
            if step.id not in sampled_ids:
                get_crash_marker(kill_markers, kill_point, step.id).touch()


def is_up_to_date(topology: Topology, target: Target) -> bool:
    """Print what is pending, which tells a busy host from a leftover."""
    plan = plan_bringup(topology, target)
    print({step.id: plan.reasons.get(step.id) for step in plan.changes})
    return plan.empty


@pytest.mark.timeout(7200)
def test_runner_kills_leave_no_duplicates_or_leftovers(
    environment: tuple[Topology, Target],
    fake_runner: tuple[str, ...],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    topology, target = environment
    monkeypatch.setenv("MESHLAB_TEST_KILL_EACH", KILL_POINTS)
    control = SupervisorClient.load(target.directory)

    def run_with_kills(plan: Plan) -> RunHandle:
        kill_markers = tmp_path / f"killed-in-{plan.purpose}"
        kill_markers.mkdir()
        monkeypatch.setenv("MESHLAB_TEST_KILL_MARK", str(kill_markers))
        if FULL_CRASH_MATRIX:
            skip_read_only_crashes(plan, kill_markers)
        else:
            skip_unsampled_crashes(plan, kill_markers)
        skipped = set(kill_markers.iterdir())
        control.call("/fault", {"fault": "weather", "seed": 7 if FULL_CRASH_MATRIX else None})
        run = run_through_crashes(plan, topology, target, fake_runner, kill_markers, lambda: plan)
        control.call("/fault", {"fault": "weather"})
        kills = sorted(marker.name for marker in set(kill_markers.iterdir()) - skipped)
        print(f"{len(kills)} kills in {plan.name} ({target.mode}): {', '.join(kills)}")
        assert {kill.partition(" ")[0] for kill in kills} == set(KILL_POINTS.split())
        if FULL_CRASH_MATRIX:
            assert len(kills) > len(plan) / 2
        return run

    plan = plan_bringup(topology, target)

    run = run_with_kills(plan)

    checks = run.results()["verify/claims"].to_stored()["claims"]
    assert isinstance(checks, list) and len(checks) >= 20 and all(check["holds"] for check in checks)
    until(lambda: is_up_to_date(topology, target), "an empty plan")
    with open_context(target, topology.name) as context:
        assert {
            kind: len(find_cluster_resources(context, kind)) for kind in EXPECTED_RESOURCE_COUNTS
        } == EXPECTED_RESOURCE_COUNTS

    destroy_run = run_with_kills(destroy(topology, target))

    assert destroy_run.results()["verify/nothing-left"].to_stored()["holds"] is True
