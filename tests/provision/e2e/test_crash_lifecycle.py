"""Bring up and destroy an emulated cluster while killing the runner around every effect, in both modes.

Each step is killed three times: before its intent record, after that record, and after its effect. Concurrent
steps are interrupted at arbitrary points. `make crash-matrix` kills at all five points, with random API faults.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest

from meshlab.emulate import lifecycle
from meshlab.emulate.control import SupervisorClient
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.bringup import destroy, plan_bringup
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


@pytest.mark.timeout(7200)
def test_runner_kills_leave_no_duplicates_or_leftovers(
    environment: tuple[Topology, Target],
    fake_runner: tuple[str, str],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    topology, target = environment
    kill_markers = tmp_path / "killed"
    kill_markers.mkdir()
    monkeypatch.setenv("MESHLAB_TEST_KILL_EACH", KILL_POINTS)
    monkeypatch.setenv("MESHLAB_TEST_KILL_MARK", str(kill_markers))
    control = SupervisorClient.load(target.directory)
    spared = 0

    def run_with_kills(plan: Plan) -> RunHandle:
        nonlocal spared
        spared += skip_read_only_crashes(plan, kill_markers)
        control.call("/fault", {"fault": "weather", "seed": 7 if FULL_CRASH_MATRIX else None})
        run = run_through_crashes(plan, topology, target, fake_runner, kill_markers, lambda: plan)
        control.call("/fault", {"fault": "weather"})
        return run

    plan = plan_bringup(topology, target)

    run = run_with_kills(plan)

    checks = run.results()["verify/claims"]["claims"]
    assert isinstance(checks, list) and len(checks) >= 20 and all(check["holds"] for check in checks)
    until(lambda: plan_bringup(topology, target).empty, "an empty plan")
    with open_context(target, topology.name) as context:
        assert {
            kind: len(find_cluster_resources(context, kind)) for kind in EXPECTED_RESOURCE_COUNTS
        } == EXPECTED_RESOURCE_COUNTS

    destroy_run = run_with_kills(destroy(topology, target))

    assert destroy_run.results()["verify/nothing-left"]["holds"] is True
    kills = Counter(mark.name.partition(" ")[0] for mark in kill_markers.iterdir())
    print(f"{kills.total() - spared} kills")
    assert kills["before-intent"] > len(plan) / 2
