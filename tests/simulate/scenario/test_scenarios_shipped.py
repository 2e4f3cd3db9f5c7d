"""Expected results of each bundled scenario on the reference cluster."""

from __future__ import annotations

import itertools
from dataclasses import replace
from functools import cache

import numpy as np
import pytest

from meshlab.model import SERVICES, State, Timeline, Topology
from meshlab.model.spec import data_file, reference
from meshlab.simulate.parameters import Parameters
from meshlab.simulate.run.prediction import Prediction
from meshlab.simulate.run.run import simulate
from meshlab.simulate.scenario.file import load_scenario

CHAINS = ("solana", "ethereum", "tron")


@cache
def load_cluster() -> Topology:
    return reference()


@cache
def predict(name: str, replicates: int = 40) -> Prediction:
    cluster = load_cluster()
    if name == "kms-down-restart":
        cluster = cluster.with_component(replace(cluster.workload("vault-server"), seal="awskms"))
    scenario = load_scenario(data_file(f"scenarios/{name}.yaml"), cluster)
    return simulate(cluster, scenario, replicates=replicates, seed=7)


def list_states(timeline: Timeline, component: str) -> list[str]:
    return [str(i.state) for i in timeline.get_intervals(component)]


def measure_first(timeline: Timeline, component: str, state: State) -> float:
    """Return the length in seconds of the first interval in `state`, or 0."""
    return next((i.length for i in timeline.get_intervals(component) if i.state is state), 0.0)


SCENARIO_NAMES = sorted(path.stem for path in data_file("scenarios").glob("*.yaml"))


@pytest.mark.parametrize("name", SCENARIO_NAMES)
def test_timelines_are_complete_and_have_causes(name: str) -> None:
    prediction = predict(name)
    for timeline in prediction.timelines[:10]:
        expected = {*SERVICES, "discovery", "omni", *(m.name for m in load_cluster().machines)}
        assert expected <= set(timeline.components)
        for component in timeline.components:
            intervals = timeline.get_intervals(component)
            assert intervals[0].start == 0.0 and intervals[-1].end == prediction.horizon
            for before, after in itertools.pairwise(intervals):
                assert before.end == after.start and before.state is not after.state
                assert after.cause, f"{component} at {after.start}"
        assert any(e.kind == "fault" for e in timeline.events)
        assert all(0 <= e.time < prediction.horizon for e in timeline.events)


def test_etcd_failover_takes_about_a_second() -> None:
    """The earlier of two timeouts of 10..19 ticks of 100 ms expires, followed by a vote and a commit."""
    outages = [measure_first(t, "etcd", State.NO_LEADER) for t in predict("lose-master").timelines]
    assert min(outages) > 0.8 and max(outages) < 2.1
    assert 1.05 < np.mean(outages) < 1.35
    assert list_states(predict("lose-master").timelines[0], "etcd") == ["up", "no-leader", "degraded", "up"]


def test_follower_loss_causes_no_downtime() -> None:
    """Two of three voters keep quorum. The API is degraded for the 15-35 s that KubePrism needs."""
    for timeline in predict("lose-zone").timelines:
        assert all(timeline.downtime(service) == 0 for service in SERVICES)
        assert list_states(timeline, "etcd") == ["up", "degraded", "up"]
        assert 15.0 <= measure_first(timeline, "kubernetes-api", State.DEGRADED) <= 35.0
        assert list_states(timeline, "us-east-1a") == ["up", "down", "up"]
        assert list_states(timeline, "us-east-1") == []


def test_vault_failover_exceeds_its_timeouts() -> None:
    """It takes 5 s, the rest of both survivors' timers, the mount and the standby refresh."""
    outages = [measure_first(t, "vault", State.NO_LEADER) for t in predict("lose-master").timelines]
    assert min(outages) > 5.0 and max(outages) < 30.0
    assert 10.0 < np.mean(outages) < 14.0


def test_rebooted_vault_pod_stays_sealed() -> None:
    """With a Shamir seal the pod cannot vote until operators unseal it, so Vault is degraded."""
    for timeline in predict("lose-master").timelines:
        booted = next(
            i.start for i in timeline.get_intervals("master-1") if i.state is State.UP and i.start > 0
        )
        assert timeline.state_at("vault", booted + 60) is State.DEGRADED


def test_quorum_loss_stops_control_plane_but_not_chains() -> None:
    for timeline in predict("lose-two-masters").timelines:
        assert timeline.state_at("etcd", 301.0) is State.NO_QUORUM
        assert timeline.state_at("etcd", 2099.0) is State.NO_QUORUM
        assert timeline.state_at("kubernetes-api", 1000.0) is State.DOWN
        assert timeline.state_at("vault", 1000.0) is State.NO_QUORUM
        assert timeline.downtime("etcd") > 1800.0
        assert timeline.downtime("vault") > timeline.downtime("etcd")
        assert "sealed" in list_states(timeline, "vault")
        assert all(list_states(timeline, chain) == ["up"] for chain in CHAINS)


def test_partitioned_site_keeps_its_chains() -> None:
    """Pods keep running on partitioned nodes. Tunnels recover within 5.3 s or one endpoint rotation.

    A zone with no healthy node is evicted at the normal rate of one node every 10 s. Chain pods tolerate this.
    """
    for timeline in predict("cut-datacentre").timelines:
        for service in ("etcd", "vault", "kubernetes-api"):
            assert list_states(timeline, service) == ["up"]
        for chain in CHAINS:
            assert list_states(timeline, chain) == ["up"]
        assert timeline.state_at("mesh", 400.0) is State.DOWN
        assert 600.0 <= timeline.downtime("mesh") < 646.0
        assert list_states(timeline, "worker-1") == ["up", "unreachable", "up"]
        assert list_states(timeline, "us-east-1--dc-1") == ["up", "down", "up"]
        evictions = sorted(e.time - 300.0 for e in timeline.events if "are evicted" in e.text)
        assert len(evictions) == 3 and 340.0 <= evictions[0] <= 355.0 and evictions[1] >= evictions[0] + 10.0
        assert evictions[2] >= evictions[1] + 10.0 and evictions[2] <= 376.0
        unknown = [e.time - 300.0 for e in timeline.events if "is Unknown" in e.text]
        assert len(unknown) == 3 and all(40.0 <= t <= 55.0 for t in unknown)
        down = [e.time - 300.0 for e in timeline.events if e.kind == "peer-down"]
        assert len(down) == 9 and all(155.0 <= t <= 305.0 for t in down)


def test_one_way_partition_breaks_mesh_and_degrades_link() -> None:
    timeline = predict("cut-datacentre-one-way").timelines[0]
    assert list_states(timeline, "us-east-1--dc-1") == ["up", "degraded", "up"]
    assert timeline.state_at("mesh", 700.0) is State.DOWN
    assert list_states(timeline, "etcd") == ["up"]


def test_omni_outage_affects_only_management() -> None:
    for timeline in predict("omni-down").timelines:
        assert timeline.downtime("management") == 7200.0
        assert all(timeline.downtime(s) == 0 for s in SERVICES if s != "management")


def test_rebooted_node_waits_for_discovery() -> None:
    """A node must fetch its peers' keys after a boot. Its chain also waits, because the kubelet needs the API."""
    for timeline in predict("discovery-down-reboot").timelines:
        booted = next(i.end for i in timeline.get_intervals("worker-2") if i.state is State.BOOTING)
        if booted < 1400.0:
            assert timeline.state_at("mesh", 1450.0) is State.DEGRADED
            assert timeline.state_at("worker-2", 1450.0) is State.UNREACHABLE
            assert timeline.state_at("ethereum", 1450.0) is State.DOWN
        recovery = timeline.get_intervals("mesh")[-1]
        assert recovery.state is State.UP and 1500.0 < recovery.start < 1700.0
        assert all(timeline.downtime(s) == 0 for s in ("etcd", "vault", "solana", "tron", "mesh"))


def test_disk_loss_needs_replacement_and_full_sync() -> None:
    """The pod cannot move. An NVMe swap takes a median of 4 h, and a geth sync one of 10 h."""
    outlook = predict("lose-worker-disk").services["ethereum"]
    assert 10 * 3600 < outlook.p50 < 18 * 3600
    for timeline in predict("lose-worker-disk").timelines:
        assert list_states(timeline, "ethereum")[:3] == ["up", "down", "syncing"]
        assert all(timeline.downtime(s) == 0 for s in SERVICES if s != "ethereum")


def test_rolling_reboot_seals_vault_but_spares_etcd() -> None:
    """etcd transfers leadership on a graceful stop, which takes tens of milliseconds."""
    for timeline in predict("rolling-reboot-masters").timelines:
        assert timeline.downtime("etcd") < 5.0
        assert {"sealed", "no-quorum"} & set(list_states(timeline, "vault"))
        unsealed = [e.time for e in timeline.events if e.kind == "unseal"]
        assert unsealed and timeline.downtime("vault") > 0
    assert predict("rolling-reboot-masters").services["etcd"].p50 < 0.1
    assert predict("rolling-reboot-masters").services["vault"].p50 > 600


def test_kms_unseal_shortens_rolling_reboot_outage() -> None:
    from dataclasses import replace

    topology = load_cluster()
    sealed = replace(topology.workload("vault-server"), seal="awskms")
    scenario = load_scenario(data_file("scenarios/rolling-reboot-masters.yaml"), topology)
    prediction = simulate(topology.with_component(sealed), scenario, replicates=20, seed=7)
    assert prediction.services["vault"].p95 < 60


def test_slow_link_causes_no_downtime() -> None:
    for timeline in predict("slow-link").timelines:
        assert all(timeline.downtime(service) == 0 for service in SERVICES)
        assert list_states(timeline, "us-east-1--dc-1") == ["up", "degraded", "up"]


def test_initial_leader_is_respected() -> None:
    cause = predict("lose-master").timelines[0].get_intervals("etcd")[1].cause
    assert "master-1 failed at 5 min" in cause


def test_emulator_timings_shorten_boots_not_elections() -> None:
    scenario = load_scenario(data_file("scenarios/lose-master.yaml"), load_cluster())
    prediction = simulate(load_cluster(), scenario, replicates=20, seed=7, parameters=Parameters.embedded())
    booting = measure_first(prediction.timelines[0], "master-1", State.BOOTING)
    assert booting < 5 and 0.8 < prediction.services["etcd"].p50 < 2.1


def test_solana_halt_degrades_without_restarts() -> None:
    """Real halts have lasted 4-19 h. The pod stays healthy, and a reboot during one leaves no lag."""
    for timeline in predict("solana-halt").timelines:
        assert timeline.state_at("solana", 3700.0) is State.DEGRADED
        assert (
            "the pod is healthy"
            in next(i for i in timeline.get_intervals("solana") if i.start == 3600.0).cause
        )
        assert list_states(timeline, "solana")[-2:] == ["degraded", "up"]
        assert timeline.get_intervals("solana")[-1].start == 8 * 3600.0
        down = [i for i in timeline.get_intervals("solana") if not i.state.serving]
        assert down[0].start == 7200.0 and "worker-1 was restarted" in down[0].cause
        assert all(i.cause == down[0].cause or "restarts" in i.cause for i in down)
        syncing = next(i for i in down if i.state is State.SYNCING)
        assert "snapshot" not in syncing.cause and syncing.length < 6000.0  # only the warm-up
        for service in ("etcd", "vault", "kubernetes-api", "ethereum", "tron"):
            assert timeline.downtime(service) == 0
