"""Test observer connections when routes are unavailable."""

from __future__ import annotations

from pathlib import Path

import pytest

from fakes.fake_operations import make_kubeconfig
from meshlab.incident.collect.observe.connections import ObserverConnections, connect
from meshlab.incident.collect.observe.live_probes import TalosProbeConnection
from meshlab.incident.collect.observe.probes import ProbePathError
from meshlab.live.access.private import PrivateAccess
from meshlab.live.access.table import ACCESS_METHODS
from meshlab.live.errors import NoRouteError
from meshlab.live.talos import pki
from meshlab.live.talos.client import TalosClient
from meshlab.live.talos.errors import TalosError
from meshlab.live.talos.secrets_bundle import SecretsBundle
from meshlab.live.talos.talosconfig import Talosconfig
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.state.connections import KUBECONFIG, TALOSCONFIG
from meshlab.provision.state.secret_store import SecretStore

ROUTE_ERROR = "no way through bastion: it does not answer"


def test_failed_connect_closes_routes(
    cluster: Topology, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    closed: list[bool] = []

    class UnavailableRoute(PrivateAccess):
        def address(self, machine: str) -> str:
            raise NoRouteError(ROUTE_ERROR)

        def close(self) -> None:
            closed.append(True)

    monkeypatch.setitem(ACCESS_METHODS, "private", UnavailableRoute)
    secret_store = SecretStore(tmp_path / "box", tmp_path / "key")
    secret_store.put(TALOSCONFIG, Talosconfig.issue(SecretsBundle.generate(), "hybrid").to_yaml())
    secret_store.put(KUBECONFIG, make_kubeconfig(pki.create_ca("ecdsa")))
    with pytest.raises(NoRouteError, match=ROUTE_ERROR):
        connect(cluster, Target.for_loopback(tmp_path), secret_store)
    assert closed == [True]


def test_unroutable_machines_raise_path_error(cluster: Topology) -> None:
    """An SSH bastion outage must not be recorded as errors from the machines."""

    def talos(machine: str) -> TalosClient:
        raise NoRouteError(ROUTE_ERROR)

    for probe in ObserverConnections(cluster, talos).build_probes():
        with pytest.raises(ProbePathError, match=ROUTE_ERROR):
            probe.ask()


@pytest.mark.parametrize(
    "error", [TalosError("CANCELLED", "Channel closed!", "worker-1", "List"), ValueError("Channel closed!")]
)
def test_locally_closed_connection_raises_path_error(error: Exception) -> None:
    connection = TalosProbeConnection(lambda: TalosClient("10.40.0.11", None))

    def cut_off(_: TalosClient) -> None:
        connection.disconnect()
        raise error

    with pytest.raises(ProbePathError):
        connection.call(cut_off)
