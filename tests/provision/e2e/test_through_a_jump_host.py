"""The whole road where only an SSH host leads to the masters."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from meshlab.emulate import lifecycle
from meshlab.live.target import DialRule, ReachRule
from meshlab.provision.bringup import destroy, plan_bringup
from meshlab.provision.state.records import Outcome
from meshlab.provision.systems.session import opened
from support.addresses import dialled, network
from support.e2e_cluster import moved_reference, start
from support.ssh_host import ssh_host

pytestmark = [pytest.mark.embedded, pytest.mark.long, pytest.mark.nightly]
NOWHERE = "127.253"


def test_a_cluster_comes_up_and_goes_through_an_ssh_host(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    moved = moved_reference(tmp_path)
    state = tmp_path / "state"
    cloud = f"{network(6)}.0.0/16"
    embedded = lifecycle.up(Path(moved.origin), state=state)
    try:
        with ssh_host(tmp_path, monkeypatch, knows=(NOWHERE, dialled(network(6)))) as host:
            cut_off = replace(
                embedded, dial_rules=(DialRule(cloud, f"{NOWHERE}.0.0/16"), *embedded.dial_rules)
            )
            through = replace(cut_off, reach=(ReachRule(cloud, "jump", host),))

            run = start(plan_bringup(moved, through), moved, through)

            assert run.wait() is Outcome.DONE, run.text
            with opened(cut_off, moved.name) as context:
                assert context.connections.machines_down(moved) == [one.name for one in moved.control_plane]
            gone = start(destroy(moved, through), moved, through)
            assert gone.wait() is Outcome.DONE, gone.text
    finally:
        lifecycle.down(state)
