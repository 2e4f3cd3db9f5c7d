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
from meshlab.emulate.control import Control
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.bringup import destroy, plan_bringup
from meshlab.provision.plan.plan import Plan
from meshlab.provision.run.attach import Attached
from meshlab.provision.systems.aws.calls import ours
from meshlab.provision.systems.session import opened
from support.clock import until
from support.e2e_cluster import MOMENTS, WHOLE_MATRIX, carried_through_kills, moved_reference, spare_the_waits

pytestmark = [pytest.mark.embedded, pytest.mark.long, pytest.mark.nightly]
KILLS = MOMENTS if WHOLE_MATRIX else "before-intent after-intent after-effect"
ONE_OF_EACH = {
    "vpc": 1,
    "subnet": 3,
    "security-group": 1,
    "launch-template": 1,
    "instance": 3,
    "elastic-ip": 3,
}


@pytest.fixture(params=["direct", "omni"])
def road(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[tuple[Topology, Target]]:
    topology = moved_reference(tmp_path)
    yield topology, lifecycle.up(Path(topology.origin), state=tmp_path / "state", mode=request.param)
    lifecycle.down(tmp_path / "state")


@pytest.mark.timeout(7200)
def test_a_runner_killed_around_every_effect_leaves_one_whole_cluster_and_then_nothing(
    road: tuple[Topology, Target],
    fake_runner: tuple[str, str],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    topology, target = road
    kill_markers = tmp_path / "killed"
    kill_markers.mkdir()
    monkeypatch.setenv("MESHLAB_TEST_KILL_EACH", KILLS)
    monkeypatch.setenv("MESHLAB_TEST_KILL_MARK", str(kill_markers))
    control = Control.of(target.directory)
    spared = 0

    def run_with_kills(plan: Plan) -> Attached:
        nonlocal spared
        spared += spare_the_waits(plan, kill_markers)
        control.call("/fault", {"fault": "weather", "seed": 7 if WHOLE_MATRIX else None})
        run = carried_through_kills(plan, topology, target, fake_runner, kill_markers, lambda: plan)
        control.call("/fault", {"fault": "weather"})
        return run

    plan = plan_bringup(topology, target)

    run = run_with_kills(plan)

    checks = run.results()["verify/claims"]["claims"]
    assert isinstance(checks, list) and len(checks) >= 20 and all(check["holds"] for check in checks)
    until(lambda: plan_bringup(topology, target).empty, "an empty plan")
    with opened(target, topology.name) as context:
        assert {kind: len(ours(context, kind)) for kind in ONE_OF_EACH} == ONE_OF_EACH

    destroy_run = run_with_kills(destroy(topology, target))

    assert destroy_run.results()["verify/nothing-left"]["holds"] is True
    kills = Counter(mark.name.partition(" ")[0] for mark in kill_markers.iterdir())
    print(f"{kills.total() - spared} kills")
    assert kills["before-intent"] > len(plan) / 2
