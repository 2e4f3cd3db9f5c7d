"""Faults, repairs and upgrades of the reference cluster in Omni mode.

The tests share one cluster and run in order.
"""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import pytest

import meshlab
from meshlab.emulate import lifecycle
from meshlab.emulate.control import SupervisorClient
from meshlab.incident.watch import watch
from meshlab.live.omni import resources as types
from meshlab.live.target import Target
from meshlab.model import LiveError, State, Topology
from meshlab.model.components import MachineGroup
from meshlab.model.spec import load
from meshlab.provision.bringup import detect_drift, plan_bringup
from meshlab.provision.maintenance.reboot import plan_reboot
from meshlab.provision.maintenance.upgrade import plan_upgrade
from meshlab.provision.plan.plan import Action
from meshlab.provision.run.attach import start_or_attach
from meshlab.provision.state.records import Outcome
from meshlab.provision.systems.aws.instances import find_live_instances
from meshlab.provision.systems.omni.calls import has_address
from meshlab.provision.systems.omni.joining import _token_name
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.vault.operations import fetch_health
from support import needs
from support.clock import until
from support.e2e_cluster import kill_runner_at, load_isolated_reference, start
from support.sample_incidents import get_first_cause
from support.vault_servers import IMAGES

pytestmark = [pytest.mark.embedded, pytest.mark.long, pytest.mark.nightly]


@pytest.fixture(scope="module")
def topology(tmp_path_factory: pytest.TempPathFactory) -> Topology:
    """The reference cluster, with two workers listed by name and the third selected by a machine class."""
    machine_class = MachineGroup(name="archive", technology="machine-class", machines=("worker-3",))
    spec = Path(load_isolated_reference(tmp_path_factory.mktemp("spec")).origin)
    if needs.find_program("vault"):
        spec.write_text(spec.read_text().replace(load(spec).workload("vault-server").image, IMAGES["vault"]))
    return load(spec).with_component(machine_class)


@pytest.fixture(scope="module")
def omni_target(topology: Topology, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Target]:
    """An emulated cluster whose on-premises machines boot from Omni media. Uses vendor binaries if installed."""
    state = tmp_path_factory.mktemp("managed") / "state"
    with needs.on_path(*needs.IN_CI):
        target = lifecycle.up(Path(topology.origin), state=state, mode="omni")
    # Three real API servers take minutes to start while other tests run.
    yield replace(target, timeouts=replace(target.timeouts, machine_running=900.0, kubernetes_api=900.0))
    lifecycle.down(state)


@pytest.fixture(scope="module", autouse=True)
def running_cluster(topology: Topology, omni_target: Target) -> None:
    run = start(plan_bringup(topology, omni_target), topology, omni_target)
    assert run.wait() is Outcome.DONE, run.text


def test_broken_omni_link_is_not_diagnosed_as_node_loss(
    topology: Topology, omni_target: Target, tmp_path: Path
) -> None:
    control = SupervisorClient.load(omni_target.directory)
    injected = []

    def inject_once(seconds: float, *_: object) -> None:
        if seconds > 5.0 and not injected:
            injected.append(control.call("/fault", {"fault": "unlink", "component": "worker-1"}))

    try:
        incident = watch(topology, omni_target, tmp_path, seconds=60.0, interval_s=1.0, progress=inject_once)
    finally:
        control.call("/fault", {"fault": "heal"})
    until(
        lambda: plan_bringup(topology, omni_target).empty,
        "Omni to reach the machine again",
        120.0,
        pause_s=1.0,
    )
    assert get_first_cause(meshlab.load_incident(incident.folder)) == ("omni-link", ["worker-1"])


def test_change_in_omni_is_drift(topology: Topology, omni_target: Target) -> None:
    assert plan_bringup(topology, omni_target).empty
    with open_context(omni_target, topology.name) as context, context.connections.omni() as omni:
        patch = next(item for item in omni.resources(types.CONFIG_PATCH) if "zone: dc-1" in item.spec.data)
        before = patch.spec.data
        patch.spec.data = before.replace("zone: dc-1", "zone: dc-2")
        omni.update(patch, patch.spec)
        report = detect_drift(topology, omni_target)
        (difference,) = [item for item in report.differences if item.step == "omni/cluster"]
        assert difference.text.startswith(f"ConfigPatches {patch.id} ") and "by meshlab@" in difference.text
        assert "last written by" in difference.text
        edits = plan_bringup(topology, omni_target).edits["omni/cluster"]
        assert [(edit.current, edit.desired) for edit in edits] == [("dc-2", "dc-1")]
        current = omni.get(types.CONFIG_PATCH, patch.id)
        current.spec.data = before
        omni.update(current, current.spec)


def test_terminated_control_plane_instance_is_replaced(topology: Topology, omni_target: Target) -> None:
    address = topology.machine("master-3").address
    with open_context(omni_target, topology.name) as context:
        aws = context.connections.aws.client("ec2")
        instance_ids = [find_live_instances(context)[address]]
        aws.modify_instance_attribute(InstanceId=instance_ids[0], DisableApiTermination={"Value": False})
        aws.terminate_instances(InstanceIds=instance_ids)
        aws.get_waiter("instance_terminated").wait(InstanceIds=instance_ids, WaiterConfig={"Delay": 1})
    plan = plan_bringup(topology, omni_target)
    created = [step for step in plan if plan.actions[step.id] is Action.CREATE]
    assert "aws/master-3" in [step.id for step in created], "a new instance"
    assert not any(step.irreversible for step in created), "nothing is founded again"
    run = start(plan, topology, omni_target)
    assert run.wait() is Outcome.DONE, run.text
    with open_context(omni_target, topology.name) as context, context.connections.omni() as omni:
        current = [item for item in omni.machines() if has_address(item, address)]
        assert [item.spec.connected for item in current] == [True], "the one that is gone is forgotten"
        tokens = [
            item.spec
            for item in omni.resources(types.JOIN_TOKEN)
            if item.spec.name.startswith(_token_name(topology.name, ""))
        ]
    assert tokens and all(item.revoked for item in tokens)


def test_control_plane_reboot(topology: Topology, omni_target: Target) -> None:
    plan = plan_reboot(topology, omni_target, ["master-2"])
    assert plan.mode == "omni"
    run = start(plan, topology, omni_target)
    log = omni_target.directory / "supervisor.log"
    assert run.wait() is Outcome.DONE, f"{run.text}\n{log.read_text()[-5_000:]}"
    assert State.BOOTING in [interval.state for interval in run.timeline().get_intervals("master-2")]


def record_sealed_counts(
    target: Target, cluster: str, stop: threading.Event, sealed_counts: list[int]
) -> None:
    """Record the number of sealed Vault pods at each poll. Unreachable pods are not counted."""
    with open_context(target, cluster) as context:
        while not stop.wait(0.2):
            sealed = 0
            for pod in ("vault-0", "vault-1", "vault-2"):
                with suppress(LiveError):
                    sealed += fetch_health(context, pod).sealed
            sealed_counts.append(sealed)


def test_talos_upgrade_seals_one_vault_pod_at_a_time(topology: Topology, omni_target: Target) -> None:
    """Vault's disruption budget blocks the next drain, even while the runner is dead."""
    newer = replace(topology, versions=replace(topology.versions, talos="v1.13.10"))
    plan = plan_upgrade(newer, omni_target, "talos")
    assert plan.mode == "omni"
    stop = threading.Event()
    sealed_counts = [0]
    watch = threading.Thread(
        target=record_sealed_counts, args=(omni_target, topology.name, stop, sealed_counts)
    )
    watch.start()
    try:
        kill_runner_at(start(plan, newer, omni_target), "vault/kept-unsealed")
        assert plan_upgrade(newer, omni_target, "talos").hash == plan.hash
        run = start_or_attach(plan, newer, omni_target)
        assert run.wait() is Outcome.DONE, run.text
    finally:
        stop.set()
        watch.join()
    assert max(sealed_counts) == 1, "each came back sealed, and was unsealed before the next one went"
    assert run.results()["vault/voters-after"].to_stored()["voters"]
    timeline = run.timeline()
    downtime = run.results()["omni/talos-upgraded"].to_stored()["away"]
    assert isinstance(downtime, dict)
    assert all(
        State.BOOTING in [interval.state for interval in timeline.get_intervals(name)] for name in downtime
    )
    assert plan_upgrade(newer, omni_target, "talos").empty


def test_kubernetes_upgrade(topology: Topology, omni_target: Target) -> None:
    newer = replace(topology, versions=replace(topology.versions, talos="v1.13.10", kubernetes="v1.36.4"))
    run = start(plan_upgrade(newer, omni_target, "kubernetes"), newer, omni_target)
    assert run.wait() is Outcome.DONE, run.text
    assert plan_upgrade(newer, omni_target, "kubernetes").empty
