"""KMS and the image registry can fail, and matter only when a pod starts."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

import meshlab
from meshlab.model import State, Timeline, Topology
from meshlab.model.omissions import list_omissions
from meshlab.model.topology import UnknownComponent
from meshlab.simulate.run.run import simulate
from meshlab.simulate.run.steady_state import compute_workload_states
from meshlab.simulate.scenario.scenario import Fault, Scenario
from support.workload_clusters import make_app, make_rack

HARDENED = meshlab.load("hardened")
OUTAGE_END_S = 7260.0
MAX_BACKOFF_S = 300.0


def run(topology: Topology, *faults: Fault, down: str = "") -> Timeline:
    outage = [Fault.fail(down, 60.0, OUTAGE_END_S - 60.0)] if down else []
    return simulate(topology, Scenario("test", 40_000.0, (*outage, *faults)), replicates=1).timelines[0]


def find_recovery(timeline: Timeline, service: str) -> float:
    return timeline.get_intervals(service)[-1].start


@pytest.mark.parametrize("name", ["kms", "registry"])
def test_failure_alone_is_no_outage_and_gets_a_note(name: str) -> None:
    steady, simulation = HARDENED.fail(name), HARDENED.simulate(fail=name, replicates=1)
    [timeline] = simulation.prediction.timelines
    assert steady.states == HARDENED.fail().states
    assert timeline.state_at(name, 100.0) is State.DOWN
    assert all(len(timeline.get_intervals(service)) == 1 for service in HARDENED.service_names)
    [note] = set(steady.notes) - set(HARDENED.fail().notes)
    assert name in note and note in simulation.notes


def test_restarted_vault_stays_sealed_until_kms_returns() -> None:
    [timeline] = HARDENED.simulate("kms-down-restart", replicates=1).prediction.timelines
    states = [timeline.state_at("vault", minute * 60.0) for minute in (10, 25, 60, 71)]
    assert states == [State.UP, State.DEGRADED, State.SEALED, State.UP]


def test_crashed_vault_pod_unseals_at_the_next_restart_after_kms() -> None:
    crash = Fault("restart", 600.0, ("vault",), 0.0, machine="master-2")
    assert find_recovery(run(HARDENED, crash), "vault") < 700
    recovered_at = find_recovery(run(HARDENED, crash, down="kms"), "vault")
    # The restarts are 0, 10, 30, 70, 150 and 310 s after the first, and then 300 s apart.
    assert recovered_at == pytest.approx(600 + 310 + 22 * MAX_BACKOFF_S, abs=15)


def test_shamir_seal_implies_no_kms() -> None:
    with pytest.raises(UnknownComponent):
        meshlab.reference().fail("kms")


@pytest.mark.parametrize("machine", ["master-2", "worker-2"])
def test_reboot_needs_no_registry(machine: str) -> None:
    reboot = Fault.restart(machine, 600.0)
    with_outage, without = run(HARDENED, reboot, down="registry"), run(HARDENED, reboot)
    for service in HARDENED.service_names:
        assert with_outage.get_intervals(service) == without.get_intervals(service)


@pytest.mark.parametrize(("workload", "service"), [("ethereum", "ethereum"), ("vault-server", "vault")])
def test_image_without_a_fixed_tag_is_pulled_at_every_start(workload: str, service: str) -> None:
    pods = HARDENED.workload(workload)
    floating = HARDENED.with_component(replace(pods, image=pods.image.partition(":")[0]))
    timeline = run(floating, Fault.restart(pods.machines[0], 600.0), down="registry")
    assert timeline.state_at(service, OUTAGE_END_S - 1) is State.DEGRADED
    assert timeline.get_intervals(service)[-1].state is State.UP


def test_lost_system_disk_needs_the_registry_and_a_lost_data_disk_does_not() -> None:
    faults = [Fault("lose-disk", 600.0, (machine,), 600.0) for machine in ("master-2", "worker-2")]
    with_outage, without = run(HARDENED, *faults, down="registry"), run(HARDENED, *faults)
    for service in ("etcd", "vault"):
        assert find_recovery(without, service) < 1500
        assert OUTAGE_END_S < find_recovery(with_outage, service) < OUTAGE_END_S + MAX_BACKOFF_S + 60
    assert with_outage.get_intervals("ethereum") == without.get_intervals("ethereum")


@pytest.mark.parametrize(
    ("image", "neighbour_image", "waits"),
    [("", "", True), ("web:1", "web:2", True), ("web:1", "web:1", False), ("web:latest", "web:latest", True)],
)
def test_rescheduled_pod_waits_for_an_image_that_its_node_lacks(
    image: str, neighbour_image: str, waits: bool
) -> None:
    neighbour = make_app("neighbour", "w1", image=neighbour_image)
    rack = make_rack(make_app("web", "w0", image=image), neighbour, workers=2)
    timeline = run(rack, Fault.fail("w0", 600.0), down="registry")
    assert (find_recovery(timeline, "web") > OUTAGE_END_S) == waits
    assert find_recovery(timeline, "web") < OUTAGE_END_S + MAX_BACKOFF_S + 60
    assert [event.component for event in timeline.events if event.kind == "image-pull"] == ["web"] * waits
    web, _ = compute_workload_states(rack, ["w0", "registry"])
    assert (web.state, web.cause) == ((State.DOWN, "image-pull") if waits else (State.UP, ""))


def test_upgrade_waits_for_the_installer_image() -> None:
    faults = [{"at": "1m", "fail": "$registry"}, {"at": "5m", "rolling-upgrade": "worker-2"}]
    simulation = HARDENED.simulate({"horizon": "2h", "faults": faults}, replicates=1)
    assert list(simulation.blocks()["reason"]) == ["registry-unavailable"]
    assert len(simulation.prediction.timelines[0].get_intervals("worker-2")) == 1


def test_implied_providers_are_no_part_of_the_spec_or_the_graph() -> None:
    assert {"kms", "registry"}.isdisjoint({*(c.name for c in HARDENED), *HARDENED.graph})


def test_stated_rates_are_saved_and_availability_names_them(tmp_path: Path) -> None:
    rated = HARDENED.update("kms", fails="0.5/y", repair="2h").update("registry", name="ghcr", fails="2/y")
    rated.save(tmp_path / "cluster.yaml")
    loaded = meshlab.load(tmp_path / "cluster.yaml")
    assert loaded.providers == rated.providers and loaded["kms"].reliability.repair.mean == 7200
    assert loaded.fail("ghcr").down == ("ghcr",)
    [note] = list_omissions(loaded, "availability")
    assert "kms (down 0.011 %" in note and "ghcr" in note


def test_workload_named_registry_keeps_its_name() -> None:
    rack = make_rack(make_app("registry", "w0"))
    assert rack["registry"].kind == "application"
    assert rack["external-registry"] is rack.registry
