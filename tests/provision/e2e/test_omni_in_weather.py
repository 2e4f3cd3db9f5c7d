"""The road through Omni while calls to it, to AWS, Kubernetes and Vault fail, and a zone has no machines to give."""

from __future__ import annotations

from pathlib import Path

import pytest

from meshlab.emulate import lifecycle
from meshlab.emulate.control import Control
from meshlab.provision.bringup import destroy, plan_bringup
from meshlab.provision.run.attach import start_or_attach
from meshlab.provision.state.records import Outcome
from support.clock import until
from support.e2e_cluster import moved_reference, start

pytestmark = [pytest.mark.embedded, pytest.mark.long, pytest.mark.nightly]


def test_a_cluster_comes_up_through_omni_in_bad_weather_once_its_zones_have_machines(tmp_path: Path) -> None:
    moved = moved_reference(tmp_path)
    state = tmp_path / "state"
    managed = lifecycle.up(Path(moved.origin), state=state, mode="omni", weather=5)
    try:
        control = Control.of(managed.directory)
        control.call("/fault", {"fault": "no-capacity", "component": "us-east-1b"})
        plan = plan_bringup(moved, managed)
        run = start(plan, moved, managed)
        assert run.wait() is Outcome.FAILED and "capacity" in run.text, run.text
        control.call("/fault", {"fault": "heal"})

        run = start_or_attach(plan, moved, managed)

        assert run.wait() is Outcome.DONE, run.text
        until(lambda: plan_bringup(moved, managed).empty, "an empty plan")
        gone = start(destroy(moved, managed), moved, managed)
        assert gone.wait() is Outcome.DONE, gone.text
    finally:
        lifecycle.down(state)
