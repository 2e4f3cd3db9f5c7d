"""KubeSpan: addresses as Talos computes them, the peer state machine, and tunnels between emulated machines."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from pathlib import Path

import pytest

from fakes.talos_site import (
    FAST_TIMINGS,
    TalosTestSite,
    call,
    read_next,
    shared_bundle,
    start_talos_site,
    until,
)
from meshlab.emulate.kubespan.identity import KubeSpanIdentity, node_address, ula_prefix
from meshlab.emulate.kubespan.peer import PeerTunnel, next_endpoint, recalculate_state, with_endpoint
from meshlab.emulate.timings import KubeSpanTimings
from meshlab.live.talos import resources as types
from meshlab.live.talos.resources import KUBESPAN_PEER_SPEC
from meshlab.live.talos.secrets_bundle import SecretsBundle
from support.clock import WAIT_TIMEOUT_S
from support.talos_calls import watch_resources

TALOS_TIMINGS = KubeSpanTimings()


@pytest.fixture(scope="module")
def bundle() -> SecretsBundle:
    return shared_bundle()


def test_addresses_match_talos_test_vector() -> None:
    # The expected values match Talos' unit test data.
    prefix = ula_prefix("8XuV9TZHW08DOk3bVxQjH9ih_TBKjnh-j44tsCLSBzo=")
    assert str(prefix) == "fd7f:175a:b97c:5602::/64"
    assert str(node_address(prefix, "2e:1a:b6:53:81:69")) == "fd7f:175a:b97c:5602:2c1a:b6ff:fe53:8169"


def test_siderolink_prefix_uses_empty_cluster_id() -> None:
    assert str(ula_prefix("", purpose=3)) == "fdae:41e4:649b:9303::/64"


def test_key_persists_and_address_follows_mac(tmp_path: Path) -> None:
    first = KubeSpanIdentity.load_or_create(tmp_path / "key", "id", "02:00:00:00:00:01")
    again = KubeSpanIdentity.load_or_create(tmp_path / "key", "id", "02:00:00:00:00:02")
    assert first.public_key == again.public_key and first.address != again.address


# (seconds since endpoint change, seconds since handshake or None, expected state). Source: Talos,
# adapters/kubespan/peer_status.go.
STATES = [
    (10, None, "unknown"),
    (10, 5, "up"),
    (10, 12, "unknown"),
    (20, None, "down"),
    (20, 19, "up"),
    (20, 30, "down"),
    (270, 200, "up"),
    (300, 274, "up"),
    (300, 276, "down"),
    (1000, None, "down"),
]


@pytest.mark.parametrize(("changed", "handshake", "state"), STATES)
def test_peer_state_follows_handshake_age(changed: float, handshake: float | None, state: str) -> None:
    now = 10_000.0
    peer = PeerTunnel(
        last_used_endpoint="a",
        endpoint="a",
        endpoint_changed_at=now - changed,
        handshake_at=None if handshake is None else now - handshake,
    )
    assert recalculate_state(peer, now, TALOS_TIMINGS).state == state


def test_peer_without_endpoint_is_unknown() -> None:
    assert recalculate_state(PeerTunnel(), 0.0, TALOS_TIMINGS).state == "unknown"


def test_endpoints_rotate_only_when_down() -> None:
    peer = with_endpoint(PeerTunnel(), "a", 0.0)
    assert next_endpoint(PeerTunnel(), ["a", "b"]) == "a"
    assert next_endpoint(peer, ["a", "b"]) is None  # The endpoint has not timed out yet.
    down = replace(peer, state="down")
    assert next_endpoint(down, ["a", "b"]) == "b"
    assert next_endpoint(replace(down, last_used_endpoint="b"), ["a", "b"]) == "a"
    assert next_endpoint(replace(down, last_used_endpoint="gone"), ["a", "b"]) == "a"
    assert next_endpoint(down, ["a"]) is None  # The only endpoint is already in use.
    assert next_endpoint(replace(peer, state="up", endpoint="roamed"), ["a", "b"]) is None


def peer_states(site: TalosTestSite, name: str) -> dict[str, str]:
    machine = site.site.machines[name]
    return {
        spec.label: ["unknown", "up", "down"][spec.state]
        for spec in machine.store.specs(types.KUBESPAN_PEER_STATUS).values()
    }


async def start_mesh(site: TalosTestSite) -> None:
    """Start two cloud control-plane nodes with public addresses and a worker behind a data centre firewall."""
    for number in (1, 2):
        name = f"master-{number}"
        await site.machine(
            name,
            10 + number,
            user_data=site.config(name),
            installed=True,
            location="cloud",
            external_address=f"203.0.113.{number}",
        ).power_on()
    worker = site.machine(
        "worker-1", 21, user_data=site.config("worker-1", "worker"), installed=True, location="dc-1"
    )
    await worker.power_on()


def are_all_peers_up(site: TalosTestSite) -> bool:
    expected = {"master-1": 2, "master-2": 2, "worker-1": 2}
    return all(list(peer_states(site, name).values()) == ["up"] * count for name, count in expected.items())


def test_mesh_forms_across_sites(tmp_path: Path, bundle: SecretsBundle) -> None:
    async def scenario() -> None:
        async with start_talos_site(tmp_path, bundle, 31) as site:
            await start_mesh(site)
            await until(lambda: are_all_peers_up(site), "every peer is up")
            client = site.client(11)
            statuses = {
                status.spec.label: status for status in await call(client.list, "KubeSpanPeerStatuses")
            }
            assert set(statuses) == {"master-2", "worker-1"}
            assert statuses["worker-1"].data["state"] == "up"
            assert statuses["worker-1"].data["endpoint"] == f"{site.address(21)}:51820"
            worker = site.site.machines["worker-1"]
            used = {
                spec.label: spec.endpoint for spec in worker.store.specs(types.KUBESPAN_PEER_STATUS).values()
            }
            # The private endpoint is tried first but is unreachable from another site, so the public one is used.
            assert used["master-1"].ip == bytes([203, 0, 113, 1])
            members = await call(client.list, "members")
            assert [member.id for member in members] == ["master-1", "master-2", "worker-1"]
            assert members[2].data["machineType"] == "worker"
            identity = await call(client.get, "KubeSpanIdentities", "local")
            assert identity.data["subnet"] == str(ula_prefix(bundle.cluster_id))

    asyncio.run(scenario())


def test_partitioned_peer_times_out_and_recovers(tmp_path: Path, bundle: SecretsBundle) -> None:
    async def scenario() -> None:
        async with start_talos_site(tmp_path, bundle, 32) as site:
            await start_mesh(site)
            await until(lambda: are_all_peers_up(site), "every peer is up")
            loop = asyncio.get_running_loop()
            site.cuts |= {("master-1", "worker-1")}  # one direction is enough
            mesh_node = site.site.machines["worker-1"].mesh
            assert mesh_node is not None
            statuses = site.site.machines["worker-1"].store.specs(types.KUBESPAN_PEER_STATUS)
            (last_handshake,) = [
                mesh_node.peers[key].handshake_at
                for key, spec in statuses.items()
                if spec.label == "master-1"
            ]
            assert last_handshake is not None
            # Rotating to the second endpoint immediately turns "down" into "unknown".
            await until(lambda: peer_states(site, "worker-1")["master-1"] != "up", "the peer is not up")
            assert loop.time() - last_handshake >= FAST_TIMINGS.kubespan.peer_down_s
            await until(
                lambda: (
                    peer_states(site, "worker-1")["master-1"] != "up"
                    and peer_states(site, "worker-1")["master-2"] == "up"
                ),
                "only the peer that was cut off is not up",
            )
            site.cuts.clear()
            await until(lambda: are_all_peers_up(site), "every peer is up again")

    asyncio.run(scenario())


def test_discovery_outage_isolates_only_rebooted_nodes(tmp_path: Path, bundle: SecretsBundle) -> None:
    async def scenario() -> None:
        async with start_talos_site(tmp_path, bundle, 33) as site:
            await start_mesh(site)
            await until(lambda: are_all_peers_up(site), "every peer is up")
            site.site.discovery.stop()
            worker = site.site.machines["worker-1"]
            await call(site.client(21).reboot)
            await until(lambda: worker.boots == 2 and worker.mesh is not None, "it is back")
            await until(lambda: worker.store.specs(types.MEMBER), "it looked around")
            assert peer_states(site, "worker-1") == {} and len(worker.store.specs(types.MEMBER)) == 1
            await until(lambda: peer_states(site, "master-1")["master-2"] == "up", "a tunnel stays")
            site.site.discovery.start()
            await until(lambda: are_all_peers_up(site), "every peer is up again")

    asyncio.run(scenario())


def test_watch_reports_new_peer(tmp_path: Path, bundle: SecretsBundle) -> None:
    async def scenario() -> None:
        async with start_talos_site(tmp_path, bundle, 34) as site:
            await site.control_planes(1)
            master = site.site.machines["master-1"]
            await until(
                lambda: master.services.get("apid") and master.services.get("apid").state == "Running", "apid"
            )
            changes = watch_resources(site.client(11), KUBESPAN_PEER_SPEC, timeout_s=WAIT_TIMEOUT_S)
            assert (await read_next(changes))[0] == "bootstrapped"
            await site.machine(
                "worker-1", 21, user_data=site.config("worker-1", "worker"), installed=True
            ).power_on()
            event, resource = await read_next(changes)
            assert (event, resource.spec.label) == ("created", "worker-1")
            changes.close()

    asyncio.run(scenario())
