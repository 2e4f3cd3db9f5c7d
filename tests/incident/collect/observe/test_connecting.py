"""What an observer makes of ways that cannot be gone."""

from __future__ import annotations

from pathlib import Path

import pytest

from fakes.fake_world import kubeconfig
from meshlab.incident.collect.observe.connections import Connections, connect
from meshlab.incident.collect.observe.live_probes import TalosLine
from meshlab.incident.collect.observe.probes import NoPath
from meshlab.live.access.private import Private
from meshlab.live.access.table import WAYS
from meshlab.live.errors import NoWay
from meshlab.live.talos import pki
from meshlab.live.talos.client import TalosClient
from meshlab.live.talos.errors import TalosError
from meshlab.live.talos.secrets_bundle import SecretsBundle
from meshlab.live.talos.talosconfig import Talosconfig
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.state.connections import KUBECONFIG, TALOSCONFIG
from meshlab.provision.state.secret_store import Strongbox

WHY = "no way through bastion: it does not answer"


def test_a_watch_that_cannot_begin_closes_the_ways_that_it_opened(
    cluster: Topology, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    closed: list[bool] = []

    class Away(Private):
        def address(self, machine: str) -> str:
            raise NoWay(WHY)

        def close(self) -> None:
            closed.append(True)

    monkeypatch.setitem(WAYS, "private", Away)
    strongbox = Strongbox(tmp_path / "box", tmp_path / "key")
    strongbox.put(TALOSCONFIG, Talosconfig.issue(SecretsBundle.generate(), "hybrid").to_yaml())
    strongbox.put(KUBECONFIG, kubeconfig(pki.new_authority("ecdsa")))
    with pytest.raises(NoWay, match=WHY):
        connect(cluster, Target.for_loopback(tmp_path), strongbox)
    assert closed == [True]


def test_nothing_is_said_of_machines_to_which_no_way_leads(cluster: Topology) -> None:
    """Behind an SSH host that was away, machines were said to answer with an error."""

    def talos(machine: str) -> TalosClient:
        raise NoWay(WHY)

    for probe in Connections(cluster, talos).probes():
        with pytest.raises(NoPath, match=WHY):
            probe.ask()


@pytest.mark.parametrize(
    "error", [TalosError("CANCELLED", "Channel closed!", "worker-1", "List"), ValueError("Channel closed!")]
)
def test_a_question_whose_connection_we_ended_says_nothing_of_the_machine(error: Exception) -> None:
    line = TalosLine(lambda: TalosClient("10.40.0.11", None))

    def cut_off(_: TalosClient) -> None:
        line.drop()
        raise error

    with pytest.raises(NoPath):
        line.ask(cut_off)
