"""Installation, volumes and live reconfiguration of an emulated Talos machine with a planned config."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import yaml

from fakes import talos_site
from fakes.awslab import BackgroundLoop
from meshlab.emulate.talos.hardware import DiskSpec
from meshlab.emulate.talos.node_apply import NodeSpec
from meshlab.emulate.talos.node_facts import build_node_facts
from meshlab.emulate.talos.volumes import list_volumes
from meshlab.live.talos import resources as types
from meshlab.live.talos.errors import TalosError
from meshlab.live.target import Target
from meshlab.model import Disk, Topology
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.guard.gate import QuorumGate, StepRefused
from meshlab.provision.guard.guard import Guard
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.plan.outcome import Absent, Found, StepFailed
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.run.attempt import StepAttempt
from meshlab.provision.state.connections import TALOS_SECRETS, TALOSCONFIG
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.talos.configuration import ApplyConfiguration
from support.clock import WAIT_TIMEOUT_S, until
from support.single_control_plane import readdress_step, wait_for_probe
from support.talos_calls import list_disks, read_log_text

GIB = 2**30
TB = 10**12
BOOT_DISK = Disk("sda", 480e9, "ssd", system=True)


@pytest.fixture
def site(tmp_path: Path, loop: BackgroundLoop) -> Iterator[talos_site.TalosTestSite]:
    emulated_site = talos_site.TalosTestSite(tmp_path / "site", talos_site.shared_bundle(), 94)
    yield emulated_site
    loop.run(emulated_site.close())


@pytest.fixture
def context(site: talos_site.TalosTestSite, target: Target) -> Iterator[OperationContext]:
    with open_context(target, "hybrid") as run_context:
        run_context.secret_store.put(TALOS_SECRETS, site.bundle.to_yaml())
        run_context.secret_store.put(TALOSCONFIG, site.talosconfig.to_yaml())
        yield run_context


@pytest.fixture
def machine_factory(site: talos_site.TalosTestSite, context: OperationContext) -> Callable[..., Any]:
    """A function that returns an installed, powered-off machine with a plan's config."""

    def make(plan: Plan, name: str, **hardware: Any) -> Any:
        config = ApplyConfiguration.from_step(plan[f"talos/{name}-config"]).generate_config(context)
        machine = site.machine(name, 21, installed=True, user_data=config, **hardware)
        machine.config = machine.validate_config(config.reveal())
        return machine

    return make


def plan_with_changes(cluster: Topology, target: Target, machine: str, **changes: Any) -> Plan:
    changed = cluster.with_component(replace(cluster.machine(machine), **changes))
    return plan_bringup(changed, target, compare_live=False)


def get_mounted_disks(machine: Any) -> dict[str, str]:
    return {volume.id: volume.disk for volume in list_volumes(machine) if volume.mounted_at}


@pytest.mark.parametrize("gib", [None, 23, 50, 100])
def test_vault_volumes_fit_beside_ephemeral(
    cluster: Topology, target: Target, machine_factory: Any, gib: int | None
) -> None:
    plan = plan_with_changes(
        cluster, target, "master-1", disks=(Disk("xvda", gib * GIB, "gp3", True),) if gib else ()
    )
    disk = DiskSpec("nvme0n1", (gib or 50) * GIB)
    mounts = get_mounted_disks(machine_factory(plan, "master-1", platform="aws", disks=(disk,)))
    assert set(mounts) == {"EPHEMERAL", "u-vault", "u-vault-audit", "u-vault-snapshots"}


def test_an_instance_too_small_for_its_volumes_is_refused(cluster: Topology, target: Target) -> None:
    with pytest.raises(CannotPlan, match="23 GiB"):
        plan_with_changes(cluster, target, "master-1", disks=(Disk("xvda", 22 * GIB, "gp3", True),))


@pytest.mark.parametrize(("medium", "device"), [("ssd", "sdd"), ("hdd", "sdc"), ("unknown", "sdc")])
def test_the_data_disk_is_selected_by_its_medium(
    cluster: Topology, target: Target, machine_factory: Any, medium: Any, device: str
) -> None:
    plan = plan_with_changes(cluster, target, "worker-2", disks=(BOOT_DISK, Disk(device, 4 * TB, medium)))
    transports = {"sda": "sata", "sdb": "usb", "sdc": "sas", "sdd": "sata"}
    disks = tuple(DiskSpec(name, 4 * TB, bus, rotational=bus == "sas") for name, bus in transports.items())
    assert get_mounted_disks(machine_factory(plan, "worker-2", disks=disks)).get("u-ethereum") == device


def test_two_workloads_share_one_data_disk(cluster: Topology, target: Target, machine_factory: Any) -> None:
    shared = cluster.with_component(replace(cluster.workload("tron"), machines=("worker-2",)))
    disks = DiskSpec("sda", TB, "sata"), DiskSpec("nvme0n1", 7 * TB)
    # Only a report accepts two chains on one machine.
    plan = plan_bringup(shared, target, compare_live=False, report_only=True)
    mounts = get_mounted_disks(machine_factory(plan, "worker-2", disks=disks))
    assert mounts.get("u-ethereum") == mounts.get("u-tron") == "nvme0n1"


def test_the_wait_for_a_volume_quotes_talos(
    cluster: Topology, context: OperationContext, machine_factory: Any, loop: BackgroundLoop
) -> None:
    plan = plan_with_changes(cluster, context.target, "master-1")
    machine = machine_factory(plan, "master-1", disks=(DiskSpec("sda", 40 * GIB),))
    loop.run(machine.power_on())
    until(lambda: machine.services.get("etcd"), "the boot")
    probe = create_operation(readdress_step(plan["talos/master-1-volumes"], machine.hardware.address)).probe(
        context
    )
    assert isinstance(probe, Absent) and "1 have not enough space" in probe.reason
    assert "talos/worker-1-volumes" in plan.ancestors("chains/solana")


def test_a_larger_ephemeral_limit_does_not_displace_user_volumes(cluster, context, machine_factory, loop):
    machine = machine_factory(
        plan_with_changes(cluster, context.target, "master-1"),
        "master-1",
        disks=(DiskSpec("sda", 200 * GIB),),
    )
    loop.run(machine.power_on())
    until(lambda: machine.services.get("etcd"), "the boot")
    before = list_volumes(machine)
    assert "u-vault" in [item.id for item in before if item.mounted_at]
    documents = list(yaml.safe_load_all(machine.config_text.reveal_text()))
    (ephemeral,) = [item for item in documents if item.get("name") == "EPHEMERAL"]
    ephemeral["provisioning"]["maxSize"] = "400GiB"

    async def apply():
        machine.configure(yaml.safe_dump_all(documents))

    loop.run(apply())
    assert list_volumes(machine) == before


def test_the_plan_names_the_volumes_that_stay_unencrypted(cluster: Topology, target: Target) -> None:
    from meshlab.provision.notices import format_approval_notices

    encrypted = cluster.with_component(replace(cluster.orchestrator, disk_encryption=True))
    before, after = (
        format_approval_notices(plan_bringup(item, target, "omni", compare_live=False), item)
        for item in (cluster, encrypted)
    )
    assert any("solana" in line and "vault-audit" in line for line in set(after) - set(before))


def test_a_machine_is_not_configured_until_talos_is_installed(
    cluster: Topology, site: talos_site.TalosTestSite, context: OperationContext, loop: BackgroundLoop
) -> None:
    machine = site.machine("master-1", 21, disks=(DiskSpec("xvda", 100 * GIB),))
    pulled = asyncio.Event()

    async def slow_pull(*places: str) -> str:
        await pulled.wait()
        return ""

    machine._pull_images = slow_pull
    loop.run(machine.power_on())
    loop.run(machine.wait_for("maintenance", WAIT_TIMEOUT_S))
    step = readdress_step(
        plan_with_changes(cluster, context.target, "master-1")["talos/master-1-config"], site.address(21)
    )
    site.insecure(21).apply_configuration(ApplyConfiguration.from_step(step).generate_config(context))
    until(lambda: not machine.api.in_maintenance, "the cluster's certificate")
    probe = loop.run(wait_for_probe(step, context, object, lambda result: isinstance(result, Absent | Found)))
    assert isinstance(probe, Absent) and not (machine.disk.state / "config.yaml").exists()
    elsewhere = {**step.settings, "node": step.settings["node"] | {"install_disk": "/dev/sdb"}}
    with pytest.raises(StepFailed) as refused:
        create_operation(replace(step, settings=elsewhere)).perform(context)
    assert refused.value.reaction == "needs-you"
    loop.loop.call_soon_threadsafe(pulled.set)
    create_operation(step).perform(context)
    assert machine.boots == 2 and (machine.disk.state / "config.yaml").exists()


@pytest.mark.parametrize(
    ("change", "allowed"), [({"sysctls": {"vm.swappiness": "1"}}, True), ({"hostname": "other"}, False)]
)
def test_guard_allows_only_non_disruptive_change(
    cluster: Topology,
    context: OperationContext,
    machine_factory: Any,
    loop: BackgroundLoop,
    change: dict[str, Any],
    allowed: bool,
) -> None:
    plan = plan_with_changes(cluster, context.target, "master-1")
    machine = machine_factory(plan, "master-1")
    loop.run(machine.power_on())
    until(lambda: machine.services.get("etcd"), "the boot")
    step = readdress_step(plan["talos/master-1-config"], machine.hardware.address)
    step = replace(step, settings={**step.settings, "node": step.settings["node"] | change})
    actions = {item.id: Action.UNCHANGED for item in plan} | {step.id: Action.CHANGE}
    plan = replace(plan, actions=actions, edits={step.id: create_operation(step).probe(context).differs})
    guard = Guard(cluster, lambda: ["master-2"])
    assert bool(guard.refusals(plan)) != allowed
    gate = QuorumGate(plan, cluster, guard, get_completed_steps=tuple, is_overridden=bool)
    attempt = StepAttempt("run", step, context, context.journal, lambda *_: None, gate)
    if allowed:
        attempt.execute()
        assert machine.boots == 1 and machine.config.get_value("machine.sysctls") == change["sysctls"]
    else:
        with pytest.raises(StepRefused):
            attempt.execute()


def test_labels_and_taints_respect_node_restriction(
    cluster: Topology, target: Target, machine_factory: Any
) -> None:
    restricted = "node-restriction.kubernetes.io/pci"
    stated = {
        "labels": (("tier", "db"), (restricted, "yes")),
        "taints": ("db=1:NoSchedule", "spot:PreferNoSchedule"),
    }
    worker = machine_factory(
        plan_with_changes(cluster.without("tron"), target, "worker-3", **stated), "worker-3"
    )
    node = NodeSpec.from_config(worker.config)
    assert node.labels["tier"] == "db" and restricted not in node.labels and not node.taints
    assert build_node_facts(worker, 4).taints == (("db=1", "NoSchedule"), ("spot", "PreferNoSchedule"))
    node = NodeSpec.from_config(
        machine_factory(plan_with_changes(cluster, target, "master-1", **stated), "master-1").config
    )
    assert node.labels[restricted] == "yes" and node.taints["spot"] == ("", "PreferNoSchedule")
    assert "db" not in node.taints  # it would repel Vault


def test_resources_have_the_namespaces_and_columns_of_talos() -> None:
    assert types.SIDEROLINK_STATUS.namespace == "config"
    assert {"{.pretty_size}", "{.partition_label}"} < set(dict(types.DISCOVERED_VOLUME.columns).values())


def test_emulator_matches_talos_1_13_9(site: talos_site.TalosTestSite, loop: BackgroundLoop) -> None:
    def get_error_code(call: Callable[[], object]) -> str:
        with pytest.raises(TalosError) as caught:
            call()
        return caught.value.code

    machine = site.machine("master-1", 21)
    client = site.insecure(21)
    loop.run(machine.power_on())
    loop.run(machine.wait_for("maintenance", WAIT_TIMEOUT_S))
    assert client.get(types.MACHINE_STATUS, "machine").spec.status.ready
    assert get_error_code(client.pod_containers) == "UNAVAILABLE"
    assert [(disk.device_name, disk.name) for disk in list_disks(client)] == [
        ("/dev/loop0", ""),
        ("/dev/nvme0n1", ""),
    ]
    site.settings = replace(site.settings, time_servers=("ntp.example.org",))
    client.apply_configuration(site.config("master-1"))
    until(lambda: machine.services.get("etcd"), "the boot")
    client = site.client(21)
    labels = {item.id: item.data["partition_label"] for item in client.list(types.DISCOVERED_VOLUME)}
    assert (labels["loop0"], labels["nvme0n1"], labels["nvme0n1p4"]) == ("", "", "EPHEMERAL")
    assert client.clock().server == "ntp.example.org"
    assert client.get(types.TIME_SERVER_STATUS, "timeservers").spec.ntp_servers == ["ntp.example.org"]
    assert read_log_text(client, "kernel") and read_log_text(client, "controller-runtime")
    assert get_error_code(lambda: read_log_text(client, "absent")) == "UNKNOWN"
    assert get_error_code(lambda: client.reset(wipe=["ABSENT"])) == "UNKNOWN" and machine.busy is None
