"""End-to-end run in which the control plane is reachable only through an SSH jump host."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from meshlab.emulate import lifecycle
from meshlab.live.target import DialRule, ReachRule
from meshlab.provision.bringup import destroy, plan_bringup
from meshlab.provision.state.records import Outcome
from meshlab.provision.systems.session import open_context
from support.addresses import network, to_loopback_prefix
from support.e2e_cluster import load_isolated_reference, start
from support.ssh_host import start_ssh_host

pytestmark = [pytest.mark.embedded, pytest.mark.long, pytest.mark.nightly]
UNUSED_PREFIX = "127.253"


def test_bring_up_and_destroy_through_jump_host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    topology = load_isolated_reference(tmp_path)
    state = tmp_path / "state"
    cloud = f"{network(6)}.0.0/16"
    embedded = lifecycle.up(Path(topology.origin), state=state)
    try:
        with start_ssh_host(
            tmp_path, monkeypatch, prefix_map=(UNUSED_PREFIX, to_loopback_prefix(network(6)))
        ) as host:
            cut_off = replace(
                embedded, dial_rules=(DialRule(cloud, f"{UNUSED_PREFIX}.0.0/16"), *embedded.dial_rules)
            )
            via_jump_host = replace(cut_off, reach=(ReachRule(cloud, "jump", host),))

            run = start(plan_bringup(topology, via_jump_host), topology, via_jump_host)

            assert run.wait() is Outcome.DONE, run.text
            with open_context(cut_off, topology.name) as context:
                assert context.connections.find_unreachable_machines(topology) == [
                    machine.name for machine in topology.control_plane
                ]
            destroy_run = start(destroy(topology, via_jump_host), topology, via_jump_host)
            assert destroy_run.wait() is Outcome.DONE, destroy_run.text
    finally:
        lifecycle.down(state)
