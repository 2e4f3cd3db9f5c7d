"""Rules of the individual layers: faults, underlay, overlay, control plane and workloads."""

from __future__ import annotations

import itertools
from dataclasses import replace
from functools import cache

import numpy as np
import pytest

from meshlab.base.distribution import Distribution
from meshlab.model import Machine, Reliability, State, Topology
from meshlab.model.components import Firewall, Link, Overlay, Service, Site
from meshlab.model.spec import reference as read_reference
from meshlab.simulate.layers.chains import compute_catch_up_time, count_blocks
from meshlab.simulate.layers.faults import apply_faults
from meshlab.simulate.layers.nodes import simulate_node_lifecycle
from meshlab.simulate.layers.overlay import OverlayHistory, build_overlay
from meshlab.simulate.layers.peers import build_peer_state_track, classify_peer
from meshlab.simulate.layers.processes import compute_container_restart
from meshlab.simulate.layers.underlay import build_underlay
from meshlab.simulate.parameters import Parameters
from meshlab.simulate.run.run import simulate
from meshlab.simulate.run.steady_state import compute_steady_state
from meshlab.simulate.scenario.scenario import Fault, Scenario
from meshlab.simulate.streams import RandomStreams
from meshlab.simulate.tracks import Track


@cache
def reference() -> Topology:
    return read_reference()


def build_mesh(
    *faults: Fault, horizon: float = 7200.0, seed: int = 1, topology: Topology | None = None
) -> OverlayHistory:
    cluster = topology or reference()
    parameters = Parameters.for_topology(cluster)
    scenario = Scenario("x", horizon, faults)
    streams = RandomStreams(seed, 0)
    tracks = apply_faults(cluster, scenario, parameters, streams)
    return build_overlay(cluster, parameters, build_underlay(cluster, scenario), tracks, streams)


def list_outages(track: Track[bool], horizon: float = 7200.0) -> list[tuple[float, float]]:
    return [(start, end) for start, end, value, _ in track.spans(horizon) if not value]


def test_short_partition_needs_no_new_handshake() -> None:
    """WireGuard keys expire after 180 s and are renewed every 120 s, so at least 60 s remain."""
    for seed in range(30):
        overlay = build_mesh(Fault.partition(("us-east-1",), ("dc-1",), at=300, lasts=59), seed=seed)
        assert list_outages(overlay.get_flow("master-1", "worker-1")) == [(300.0, 359.0)]


def test_partition_past_key_expiry_waits_for_retry() -> None:
    """Handshakes are retried every 5-5.334 s. Endpoint rotation, 275 s after the last one, adds up to 45 s."""
    extra = []
    for seed in range(60):
        overlay = build_mesh(Fault.partition(("us-east-1",), ("dc-1",), at=300, lasts=185), seed=seed)
        ((start, end),) = list_outages(overlay.get_flow("master-1", "worker-1"))
        extra.append(end - 485.0)
        assert start == 300.0
    assert min(extra) > 0 and max(extra) < 5.334 + 15 + 30


def test_open_direction_works_until_keys_expire() -> None:
    ends = []
    for seed in range(60):
        overlay = build_mesh(
            Fault.partition(("us-east-1",), ("dc-1",), at=300, lasts=600, direction="forward"), seed=seed
        )
        assert list_outages(overlay.get_flow("master-1", "worker-1"))[0][0] == 300.0
        ends.append(list_outages(overlay.get_flow("worker-1", "master-1"))[0][0] - 300.0)
    assert 60 <= min(ends) < 80 and 160 < max(ends) <= 180


def test_lost_peer_is_marked_down_after_155_to_305_s() -> None:
    """The limit is 275 s since the last handshake. Handshakes occur every 120 s and checks every 30 s."""
    times = []
    for seed in range(100):
        overlay = build_mesh(Fault.fail("worker-1", at=300), seed=seed)
        overlay.get_flow("worker-1", "master-1")
        times += [e.time - 300 for e in overlay.events if e.kind == "peer-down"]
    assert len(times) == 100
    assert min(times) >= 155 and max(times) <= 305 and 200 < np.mean(times) < 260


def test_nat_peers_at_different_sites_never_connect() -> None:
    """KubeSpan has no hole punching (Talos issues 12897 and 9038)."""
    cluster = reference()
    behind_nat = [replace(m, nat=True) if m.site == "us-east-1" else m for m in cluster.machines]
    for machine in behind_nat:
        cluster = cluster.with_component(machine)
    overlay = build_mesh(topology=cluster)
    assert list_outages(overlay.get_flow("master-1", "worker-1")) == [(0.0, 7200.0)]
    assert list_outages(overlay.get_flow("worker-1", "worker-2")) == []


def test_rebooted_node_needs_discovery() -> None:
    overlay = build_mesh(Fault.fail("discovery", at=10, lasts=1700), Fault.restart("master-3", at=100))
    ((start, end),) = list_outages(overlay.get_flow("master-3", "master-1"))
    assert start == 100.0 and 1710.0 < end < 1725.0


def test_nat_node_tries_private_endpoint_first() -> None:
    """Endpoints are sorted, so 10.x comes first. Abandoning it takes 15 s plus up to one 30 s tick."""
    later = []
    for seed in range(60):
        overlay = build_mesh(Fault.restart("worker-1", at=100), seed=seed)
        ready = overlay.peers_discovered["worker-1"].next_at(101.0, True)
        later.append(list_outages(overlay.get_flow("worker-1", "master-1"))[0][1] - ready)
        assert list_outages(overlay.get_flow("worker-1", "worker-2"))[0][1] - ready <= 5.334
    assert min(later) >= 15 and max(later) <= 45


def test_discovery_outage_past_ttl_drops_mesh_briefly() -> None:
    """Records expire after 30 min, so the service may return with none."""
    short = build_mesh(Fault.fail("discovery", at=10, lasts=1790))
    assert list_outages(short.get_flow("master-1", "worker-1")) == []
    long = build_mesh(Fault.fail("discovery", at=10, lasts=1810))
    ((start, end),) = list_outages(long.get_flow("master-1", "worker-1"))
    assert start == 1820.0 and 10 < end - start < 100


def test_down_peer_bypass_keeps_site_traffic_flowing() -> None:
    """Down peers are no longer routed through the tunnel, so reachable addresses get unencrypted traffic."""
    cluster = reference()
    assert cluster.overlay
    with_bypass = cluster.with_component(replace(cluster.overlay, allow_down_peer_bypass=True))
    overlay = build_mesh(Fault.fail("kubespan", at=1000), topology=with_bypass)
    ((start, end),) = list_outages(overlay.get_flow("master-1", "master-2"))
    assert start == 1000.0 and 155 <= end - start <= 305
    assert list_outages(overlay.get_flow("master-1", "worker-1"))[-1][1] == 7200.0
    late = simulate(
        with_bypass, Scenario("x", 2500.0, (Fault.fail("kubespan", at=10.0),)), replicates=1
    ).timelines[0]
    steady = compute_steady_state(with_bypass, {"kubespan"})
    assert {name: late.state_at(name, 2499.0) for name in steady} == steady
    assert (
        steady["etcd"] is State.UP and compute_steady_state(cluster, {"kubespan"})["etcd"] is State.NO_QUORUM
    )


def test_flow_follows_underlay_without_overlay() -> None:
    parts = (replace(c, routed=True) if isinstance(c, Link) else c for c in reference())
    # The firewall admits the workers only through KubeSpan.
    plain = Topology("plain", tuple(c for c in parts if not isinstance(c, Overlay | Firewall)))
    overlay = build_mesh(Fault.partition(("us-east-1",), ("dc-1",), at=300, lasts=600), topology=plain)
    assert list_outages(overlay.get_flow("master-1", "worker-1")) == [(300.0, 900.0)]


def test_failed_link_affects_only_its_own_paths() -> None:
    overlay = build_mesh(Fault.fail("us-east-1a--us-east-1b", at=300))
    assert list_outages(overlay.get_flow("master-1", "master-2"))
    assert list_outages(overlay.get_flow("master-1", "master-3")) == []


def test_machine_boots_after_power_returns() -> None:
    cluster = reference()
    parameters = Parameters.for_topology(cluster).with_value("machine.master-1.boot", 50.0, "[E] test")
    scenario = Scenario("x", 900.0, (Fault.fail("us-east-1a", 100.0, 200.0),))
    tracks = apply_faults(cluster, scenario, parameters, RandomStreams(0, 0))
    track = tracks.get_power("master-1")
    assert track.times == [0.0, 100.0, 300.0, 350.0]
    assert track.values == [State.UP, State.DOWN, State.BOOTING, State.UP]


def test_overlapping_zone_and_machine_failures_merge() -> None:
    cluster = reference()
    faults = (Fault.fail("us-east-1a", 100.0, 200.0), Fault.fail("master-1", 200.0, 300.0))
    parameters = Parameters.for_topology(cluster).with_value("machine.master-1.boot", 50.0, "[E] test")
    tracks = apply_faults(cluster, Scenario("x", 900.0, faults), parameters, RandomStreams(0, 0))
    assert tracks.get_power("master-1").times == [0.0, 100.0, 500.0, 550.0]


def test_encrypted_disks_wait_for_omni() -> None:
    """With KMS disk encryption, a rebooted node cannot unlock its disks while Omni is unreachable."""
    cluster = reference()
    assert cluster.orchestrator
    cluster = cluster.with_component(replace(cluster.orchestrator, disk_encryption=True))
    faults = (Fault.fail("omni", 10.0, 3000.0), Fault.restart("master-1", 100.0))
    tracks = apply_faults(
        cluster, Scenario("x", 4000.0, faults), Parameters.for_topology(cluster), RandomStreams(0, 0)
    )
    assert tracks.get_power("master-1").next_at(101.0, State.UP) == 3010.0


def test_evicted_local_volume_pod_waits_for_its_node() -> None:
    """A StatefulSet pod with a local volume stays Terminating and is not replaced."""
    prediction = simulate(
        reference(), Scenario("x", 3600.0, (Fault.fail("worker-3", 100.0, 1200.0),)), replicates=5
    )
    for timeline in prediction.timelines:
        evictions = [e.time - 100 for e in timeline.events if "are evicted" in e.text]
        assert len(evictions) == 1 and 340 <= evictions[0] <= 356
        assert timeline.state_at("tron", 1299.0) is State.DOWN
        assert timeline.get_intervals("tron")[2].state is State.SYNCING


def simulate_evictions(lost: dict[str, tuple[float, float]], workers: int) -> tuple[list[float], list[str]]:
    """Return the eviction times and event texts for a cluster with `workers` workers in one site."""
    cluster = Topology(
        "few", tuple(c for c in reference() if c.name not in ("worker-1", "worker-2", "worker-3"))
    )
    worker = reference().machine("worker-1")
    for number in range(workers):
        cluster = cluster.with_component(replace(worker, name=f"w{number}", address=f"10.40.1.{number}"))
    parameters = Parameters.for_topology(cluster)
    contact = {}
    for name, (start, end) in lost.items():
        contact[name] = Track(True)
        contact[name].set(start, False)
        contact[name].set(end, True)
    always = Track(True)
    lifecycle = simulate_node_lifecycle(
        cluster, parameters, contact, always, always, RandomStreams(1, 0), 3600.0
    )
    return sorted(t for spans in lifecycle.evictions.values() for t, _ in spans), [
        e.text for e in lifecycle.events
    ]


def test_fully_disrupted_zone_evicts_at_normal_rate() -> None:
    """In computeZoneState, full disruption of one zone keeps the normal rate of 0.1 nodes/s."""
    evictions, _ = simulate_evictions({f"w{n}": (100.0, 3000.0) for n in range(5)}, 5)
    assert len(evictions) == 5 and 440.0 <= evictions[0] <= 456.0
    assert all(later - before >= 10.0 - 1e-9 for before, later in itertools.pairwise(evictions))


def test_partial_disruption_suspends_evictions() -> None:
    """Three of five nodes is more than two and at least 55 %. The first two are tainted before that."""
    evictions, texts = simulate_evictions({f"w{n}": (100.0 + 60.0 * n, 3000.0) for n in range(3)}, 5)
    assert len(evictions) == 2
    assert any("from w2 are suspended: 3 of 5 nodes" in text for text in texts)
    evictions, _ = simulate_evictions({f"w{n}": (100.0 + 60.0 * n, 3000.0) for n in range(2)}, 3)
    assert len(evictions) == 2  # 67 %, but not more than two nodes


def test_large_disrupted_zone_evicts_slowly() -> None:
    """Above 50 nodes the secondary eviction rate is 0.01 nodes/s. Here 31 of 52 fail together."""
    evictions, _ = simulate_evictions({f"w{n}": (100.0, 3500.0) for n in range(31)}, 52)
    slow = [b - a for a, b in itertools.pairwise(evictions) if b - a >= 99.0]
    assert len(slow) >= 20


def test_no_evictions_when_all_zones_are_down() -> None:
    """Existing taints are removed as well."""
    control_plane = {m.name: (200.0, 3000.0) for m in reference().control_plane}
    evictions, _ = simulate_evictions(
        {"w0": (100.0, 3000.0)} | {f"w{n}": (200.0, 3000.0) for n in range(1, 3)} | control_plane, 3
    )
    assert evictions == []


def test_evicted_pod_restarts_after_partition_heals() -> None:
    scenario = Scenario("x", 3600.0, (Fault.partition(("worker-1",), ("us-east-1",), at=100, lasts=900),))
    imported = reference().with_component(
        replace(reference().workload("solana"), object="StatefulSet/solana")
    )
    for timeline in simulate(imported, scenario, replicates=5).timelines:
        assert timeline.state_at("solana", 999.0) is State.UP
        assert "down" in [str(i.state) for i in timeline.get_intervals("solana")]


def test_controller_fails_over_only_on_lease_expiry() -> None:
    """Failover after a crash takes 15-20 s. A 1.3 s etcd election is well within the 10 s renewal deadline."""
    prediction = simulate(
        reference(), Scenario("x", 900.0, (Fault.fail("master-1", 100.0),), {"etcd": "master-1"})
    )
    events = [e for t in prediction.timelines for e in t.events if e.kind == "controller"]
    assert all(15.0 <= e.time - 100.0 <= 22.5 for e in events)
    assert 15 <= len(events) <= 55  # expected in a third of 100 replicates; false alarm 1 in 10^4


def test_catch_up_time_follows_net_block_rate() -> None:
    """An hour of Solana is 18000 slots, of which 160 are within the health limit. The chain adds 5 slots/s."""
    from meshlab.simulate.layers.chains import compute_catch_up_time, count_blocks

    def catch_up(role: str, lag_s: float, rate: float) -> float:
        parameters = Parameters.defaults()
        return compute_catch_up_time(count_blocks(0.0, lag_s, role, parameters), 0.0, role, parameters, rate)

    assert catch_up("solana", 3600.0, 10.0) == pytest.approx((18000 - 160) / 5)
    assert catch_up("solana", 3600.0, 5.5) == pytest.approx((18000 - 160) / 0.5)
    assert catch_up("tron", 30.0, 4.0) == 0.0


def test_paused_worker_resumes_without_restart() -> None:
    scenario = Scenario("x", 900.0, (Fault.pause("worker-3", 100.0, 120.0),))
    timeline = simulate(reference(), scenario, replicates=1).timelines[0]
    assert [str(i.state) for i in timeline.get_intervals("worker-3")] == ["up", "unreachable", "up"]
    assert [str(i.state) for i in timeline.get_intervals("tron")][:2] == ["up", "down"]
    assert timeline.downtime("tron") < 140.0


def test_link_failure_impact_depends_on_leader() -> None:
    """With two voters disconnected from each other, only the third can lead without losing a follower."""
    scenario = Scenario("x", 900.0, (Fault.fail("us-east-1a--us-east-1b", 100.0),), {"etcd": "master-3"})
    timeline = simulate(reference(), scenario, replicates=1).timelines[0]
    assert [str(i.state) for i in timeline.get_intervals("etcd")] == ["up"]
    scenario = replace(scenario, initial={"etcd": "master-1"})
    timeline = simulate(reference(), scenario, replicates=1).timelines[0]
    assert [str(i.state) for i in timeline.get_intervals("etcd")] == ["up", "degraded"]


def build_large_cluster() -> Topology:
    """Return 20 sites of 100 machines, with three control-plane nodes in total."""
    parts: list[object] = [Overlay(name="kubespan"), Service(name="mesh", role="mesh", members=("kubespan",))]
    for s in range(20):
        parts.append(Site(name=f"s{s}", reliability=Reliability(1e-9, Distribution.constant(60.0))))
        parts += [
            Machine(name=f"n{s}-{i}", role="control-plane" if i == 0 and s < 3 else "worker", site=f"s{s}")
            for i in range(100)
        ]
        parts += [
            Link(name=f"s{s}--s{o}", a=f"s{s}", b=f"s{o}", latency=Distribution.constant(0.01))
            for o in range(s)
        ]
    return Topology("large", tuple(parts))  # type: ignore[arg-type]


def test_large_cluster_uses_equivalence_classes() -> None:
    cluster = build_large_cluster()
    scenario = Scenario("cut", 900.0, (Fault.partition(("s3",), ("s4", "s5"), at=100.0, lasts=300.0),))
    assert len(build_underlay(cluster, scenario).members) <= 20
    timeline = simulate(cluster, scenario, replicates=1).timelines[0]
    assert [str(i.state) for i in timeline.get_intervals("mesh")] == ["up", "degraded", "up"]


def test_node_catches_up_faster_during_halt() -> None:
    """Solana produces 5 slots/s. A node that replays 10 slots/s gains 5 normally and 10 during the halt."""
    parameters = Parameters.defaults()
    halted = Track(False)
    halted.set(1000.0, True, "halt")
    halted.set(2000.0, False, "over")
    assert count_blocks(0.0, 3000.0, "solana", parameters, halted) == pytest.approx(2000 * 5)
    assert count_blocks(1200.0, 1300.0, "solana", parameters, halted) == 0.0
    assert compute_catch_up_time(160.0 + 1000.0, 1000.0, "solana", parameters, 10.0, halted) == pytest.approx(
        100.0
    )
    assert compute_catch_up_time(160.0 + 1000.0, 0.0, "solana", parameters, 10.0, halted) == pytest.approx(
        200.0
    )
    assert compute_catch_up_time(160.0 + 6000.0, 0.0, "solana", parameters, 10.0, halted) == pytest.approx(
        1000.0 + 1000.0 / 10
    )
    assert compute_catch_up_time(160.0 + 100.0, 2500.0, "solana", parameters, 2.0, halted) == float("inf")
    assert compute_catch_up_time(100.0, 0.0, "tron", parameters, 4.0) == pytest.approx(80 / (4 - 1 / 3))


def test_only_blockchains_can_halt() -> None:
    from meshlab.model import InputError
    from meshlab.simulate.scenario.checks import check_scenario

    check_scenario(Scenario("x", 100.0, (Fault.halt("tron", 10.0, 20.0),)), reference())
    for name in ("vault", "worker-1"):
        with pytest.raises(InputError, match=r"only a blockchain can halt.*blockchains: solana"):
            check_scenario(Scenario("x", 100.0, (Fault.halt(name, 10.0),)), reference())


def test_small_link_mtu_blocks_tunnel_traffic() -> None:
    """WireGuard adds 60 bytes over IPv4, so MTU 1420 fits a link MTU of 1480 but not GCP's 1460."""
    cluster = reference()
    link = next(x for x in cluster.links if x.name == "us-east-1--dc-1")
    narrow = cluster.with_component(replace(link, mtu=1460))
    overlay = build_mesh(topology=narrow)
    assert list_outages(overlay.get_flow("master-1", "worker-1")) == [(0.0, 7200.0)]
    assert "set the mesh's mtu to 1400" in overlay.get_flow("worker-1", "master-1").cause_at(10.0)
    assert (
        list_outages(overlay.get_flow("master-1", "master-2"))
        == []
        == list_outages(overlay.get_flow("worker-1", "worker-2"))
    )
    assert (
        list_outages(
            build_mesh(topology=cluster.with_component(replace(link, mtu=1480))).get_flow(
                "master-1", "worker-1"
            )
        )
        == []
    )
    assert narrow.overlay
    fixed = narrow.with_component(replace(narrow.overlay, mtu=1400))
    assert list_outages(build_mesh(topology=fixed).get_flow("master-1", "worker-1")) == []
    timeline = simulate(narrow, Scenario("x", 900.0), replicates=1).timelines[0]
    assert [str(i.state) for i in timeline.get_intervals("worker-1")] == ["unreachable"]
    assert [str(i.state) for i in timeline.get_intervals("mesh")] == ["down"]
    assert [str(i.state) for i in timeline.get_intervals("etcd")] == ["up"]


def test_crash_loop_follows_kubelet_backoff() -> None:
    """The first restart is immediate; later ones are 10, 20, 40, 80, 160, 300 and 300 s apart."""
    parameters = Parameters.defaults()
    attempts = [
        compute_container_restart(0.0, t, parameters)
        for t in (0.0, 5.0, 10.0, 11.0, 31.0, 100.0, 200.0, 311.0, 611.0)
    ]
    assert attempts == [0.0, 10.0, 10.0, 30.0, 70.0, 150.0, 310.0, 610.0, 910.0]
    assert compute_container_restart(0.0, float("inf"), parameters) == float("inf")
    prediction = simulate(
        reference(), Scenario("x", 3600.0, (Fault.fail("tron", 100.0, 60.0),)), replicates=3
    )
    for timeline in prediction.timelines:
        assert timeline.get_intervals("tron")[1].state is State.DOWN
        assert timeline.get_intervals("tron")[1].end == 170.0


def test_reported_peer_state_lags_traffic_loss() -> None:
    """Traffic stops immediately, but the peer is reported down only 155-305 s later."""
    for seed in range(20):
        overlay = build_mesh(Fault.partition(("us-east-1",), ("dc-1",), at=300, lasts=600), seed=seed)
        track = build_peer_state_track(overlay, "worker-1", "master-1")
        assert [str(v) for v in track.values] == ["up", "down", "up"]
        assert 155.0 <= track.times[1] - 300.0 <= 305.0 and 900.0 <= track.times[2] <= 946.0
        assert build_peer_state_track(overlay, "master-1", "master-2").constant


def test_new_peer_is_unknown_then_down_after_15_s() -> None:
    """EndpointConnectionTimeout in Talos is 15 s."""
    states = []
    for seed in range(30):
        overlay = build_mesh(Fault.restart("worker-1", at=100), seed=seed)
        ready = overlay.peers_discovered["worker-1"].next_at(101.0, True)
        track = build_peer_state_track(overlay, "worker-1", "master-1")  # tries the private endpoint first
        assert track.at(ready + 1.0) == "unknown"
        assert track.at(ready + 15.1) in ("down", "up") and track.values[-1] == "up"
        states.append(track.at(ready + 15.1))
    assert "down" in states
    ages = ((276.0, 274.0), (276.0, 276.0), (14.0, 15.0), (15.0, 16.0), (15.0, 3.0))
    assert [classify_peer(e, h) for e, h in ages] == [
        "up", "down", "unknown", "down", "up",
    ]  # fmt: skip


def test_pairs_get_stuck_with_configured_probability() -> None:
    """Talos issue 13160. The default probability is 0."""
    cluster = reference()
    faults = (Fault.partition(("us-east-1",), ("dc-1",), at=300, lasts=600),)
    assert Parameters.defaults().value("kubespan.stuck-pair") == 0.0
    parameters = Parameters.for_topology(cluster).with_value("kubespan.stuck-pair", 0.5, "[E] test")
    stuck = 0
    for seed in range(10):
        streams = RandomStreams(seed, 0)
        scenario = Scenario("x", 3600.0, faults)
        tracks = apply_faults(cluster, scenario, parameters, streams)
        overlay = build_overlay(cluster, parameters, build_underlay(cluster, scenario), tracks, streams)
        for a, b in ((f"master-{i}", f"worker-{j}") for i in (1, 2, 3) for j in (1, 2, 3)):
            stuck += not overlay.get_flow(a, b).at(3599.0)
        assert overlay.get_flow("master-1", "master-2").at(3599.0)
    assert 27 <= stuck <= 63  # half of 90; false alarm 2 in 10^4
