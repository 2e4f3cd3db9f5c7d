"""Test observer connections when routes are unavailable."""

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

    class UnavailableRoute(Private):
        def address(self, machine: str) -> str:
            raise NoWay(WHY)

        def close(self) -> None:
            closed.append(True)

    monkeypatch.setitem(WAYS, "private", UnavailableRoute)
    secret_store = Strongbox(tmp_path / "box", tmp_path / "key")
    secret_store.put(TALOSCONFIG, Talosconfig.issue(SecretsBundle.generate(), "hybrid").to_yaml())
    secret_store.put(KUBECONFIG, kubeconfig(pki.new_authority("ecdsa")))
    with pytest.raises(NoWay, match=WHY):
        connect(cluster, Target.for_loopback(tmp_path), secret_store)
    assert closed == [True]


def test_nothing_is_said_of_machines_to_which_no_way_leads(cluster: Topology) -> None:
    """An SSH bastion outage must not be recorded as errors from the machines."""

    def talos(machine: str) -> TalosClient:
        raise NoWay(WHY)

    for probe in Connections(cluster, talos).probes():
        with pytest.raises(NoPath, match=WHY):
            probe.ask()


@pytest.mark.parametrize(
    "error", [TalosError("CANCELLED", "Channel closed!", "worker-1", "List"), ValueError("Channel closed!")]
)
def test_a_question_whose_connection_we_ended_says_nothing_of_the_machine(error: Exception) -> None:
    connection = TalosLine(lambda: TalosClient("10.40.0.11", None))

    def cut_off(_: TalosClient) -> None:
        connection.drop()
        raise error

    with pytest.raises(NoPath):
        connection.ask(cut_off)
