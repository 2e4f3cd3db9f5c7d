"""End-to-end run through Omni with random API faults and an availability zone that is out of capacity."""

from __future__ import annotations

from pathlib import Path

import pytest

from meshlab.emulate import lifecycle
from meshlab.emulate.control import SupervisorClient
from meshlab.provision.bringup import destroy, plan_bringup
from meshlab.provision.run.attach import start_or_attach
from meshlab.provision.state.records import Outcome
from support.clock import until
from support.e2e_cluster import load_isolated_reference, start

pytestmark = [pytest.mark.embedded, pytest.mark.long, pytest.mark.nightly]


def test_bring_up_survives_api_faults_and_no_capacity(tmp_path: Path) -> None:
    topology = load_isolated_reference(tmp_path)
    state = tmp_path / "state"
    target = lifecycle.up(Path(topology.origin), state=state, mode="omni", api_fault_seed=5)
    try:
        control = SupervisorClient.load(target.directory)
        control.call("/fault", {"fault": "no-capacity", "component": "us-east-1b"})
        plan = plan_bringup(topology, target)
        run = start(plan, topology, target)
        assert run.wait() is Outcome.FAILED and "capacity" in run.text, run.text
        control.call("/fault", {"fault": "heal"})

        run = start_or_attach(plan, topology, target)

        assert run.wait() is Outcome.DONE, run.text
        until(lambda: plan_bringup(topology, target).empty, "an empty plan")
        destroy_run = start(destroy(topology, target), topology, target)
        assert destroy_run.wait() is Outcome.DONE, destroy_run.text
    finally:
        lifecycle.down(state)
