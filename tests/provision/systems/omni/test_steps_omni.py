"""Omni bring-up and destroy steps against the emulator: preconditions and completion checks."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from fakes.omni_site import OmniSite, list_valid_token_ids, start_omni_site, wait_for_cleanup
from fakes.talos_site import call, until
from meshlab.commands.bringup.media import media
from meshlab.emulate.omni.machines import MachineRegistry
from meshlab.importers.table import import_text
from meshlab.live import yaml_text
from meshlab.live.omni import clusters
from meshlab.live.omni import resources as types
from meshlab.live.omni.client import OmniError
from meshlab.live.omni.template import read
from meshlab.live.secret import Secret
from meshlab.live.talos.secrets_bundle import SecretsBundle
from meshlab.live.talos.talosconfig import Talosconfig
from meshlab.live.target import Target
from meshlab.model import InputError, Orchestrator, Topology
from meshlab.model.spec import data_file
from meshlab.provision.bringup import destroy, plan_bringup
from meshlab.provision.compare import compare
from meshlab.provision.observed_state import observe_cluster
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.plan.outcome import Absent, Found, StepFailed
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.state.connections import TALOSCONFIG
from meshlab.provision.state.records import RecordKind
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.results import MachineResult
from meshlab.provision.systems.session import open_context
from support.message_values import extract_values
from support.omni_templates import diff_template
from support.provision.omni_classes import make_omni_cluster_step
from support.provision.omni_designs import NO_MACHINES
from support.provision.sent_configs import render_omni_template

SUBNET = 60


@pytest.fixture
def plan(cluster: Topology, target: Target) -> Plan:
    return plan_bringup(cluster, target, mode="omni", compare_live=False)


def with_settings(step: Step, **changes: Any) -> Step:
    return Step.from_dict(step.to_dict() | {"settings": dict(step.settings) | changes})


def run_with_omni(
    folder: Path, subnet: int, target: Target, scenario: Callable[[OmniSite, Target], None]
) -> None:
    """Run a blocking scenario against an emulated Omni with two joined machines."""

    async def run() -> None:
        async with start_omni_site(folder, subnet) as site:
            await call(scenario, site, site.configure_target(target))

    asyncio.run(run())


def test_unavailable_version_and_missing_disk_fail_early(tmp_path: Path, target: Target, plan: Plan) -> None:
    def scenario(site: OmniSite, omni_target: Target) -> None:
        with open_context(omni_target, "hybrid") as context:
            assert isinstance(create_operation(plan["omni/account"]).probe(context), Found)
            newer = with_settings(plan["omni/account"], kubernetes="v1.99.0")
            with pytest.raises(StepFailed, match=r"Kubernetes v1.99.0 is not available with Talos v1.13"):
                create_operation(newer).probe(context)

            rack = {"address": site.worker.hardware.address, "made_by": []}
            join_step = with_settings(plan["omni/worker-1-joined"], disk="/dev/nvme0n1", **rack)
            assert create_operation(join_step).probe(context) == Found(
                MachineResult(uuid=site.worker.hardware.uuid)
            )
            other = with_settings(join_step, disk="/dev/sdz")
            with pytest.raises(StepFailed, match=r"no disk /dev/sdz .* disks: /dev/"):
                create_operation(other).probe(context)
            unknown_address = with_settings(join_step, address="10.9.9.9")
            assert "`meshlab media`" in str(create_operation(unknown_address).probe(context))

    run_with_omni(tmp_path, SUBNET, target, scenario)


def test_a_dead_member_is_planned_alike_before_and_after_omni_notices(
    tmp_path: Path, target: Target, cluster: Topology, plan: Plan, monkeypatch: pytest.MonkeyPatch
) -> None:
    sync = make_omni_cluster_step(replace(cluster, name="reference"), target, "master-1", "worker-1")

    def list_joins(site: OmniSite) -> list[Step]:
        steps = (
            with_settings(
                plan[f"omni/{item.name}-joined"], address=item.hardware.address, made_by=[], disk=""
            )
            for item in (site.master, site.worker)
        )
        return [replace(step, needs=(), reads=()) for step in steps]

    def compare_update(site: OmniSite) -> tuple[Any, ...]:
        joins = list_joins(site)
        names = tuple(step.id for step in joins)
        update = replace(plan, steps=(*joins, replace(sync, needs=names, reads=names)))
        with open_context(site.configure_target(target), "reference") as context:
            talosconfig = Secret(site.client.talosconfig("reference"))
            context.secret_store.put(TALOSCONFIG, talosconfig, replace=True)
            for name in (*names, sync.id, "kubernetes/nodes"):
                context.journal.add("earlier", name, RecordKind.RESULT)
            compared = compare(update, context, context.journal)
        return compared.actions, compared.edits, compared.unlooked

    async def run() -> None:
        async with start_omni_site(tmp_path, SUBNET + 2) as site:
            await site.bring_up()
            actions, edits, _ = await call(compare_update, site)
            assert actions["omni/worker-1-joined"] is Action.UNCHANGED and edits["omni/cluster"]

            def is_connected() -> bool:
                return site.omni.store.spec(types.MACHINE_STATUS, site.worker.hardware.uuid).connected

            with monkeypatch.context() as patch:
                patch.setattr(MachineRegistry, "is_connected", lambda *_: True)
                await site.worker.power_off()
                early = await call(compare_update, site)
                assert is_connected()
            await until(lambda: not is_connected(), "Omni notices")
            assert early == await call(compare_update, site)
            assert early[1:] == ({}, ("omni/cluster",))

    asyncio.run(run())


def test_ready_status_without_machines_is_not_running(tmp_path: Path, target: Target, plan: Plan) -> None:
    """Real Omni briefly reports ready between the creation of a machine set and its first machine."""

    def scenario(site: OmniSite, omni_target: Target) -> None:
        clusters.sync(site.client, diff_template(site.client, NO_MACHINES), wait_for_cleanup)

        def is_ready() -> bool:
            status = site.client.find(types.CLUSTER_STATUS, "hybrid")
            return status is not None and status.spec.ready

        wait_for_cleanup(lambda: [] if is_ready() else ["not ready"])
        assert not site.client.get(types.CLUSTER_STATUS, "hybrid").spec.machines.total
        with open_context(omni_target, "hybrid") as context:
            with_results = context.with_changes(
                results={"omni/worker-1-joined": MachineResult(uuid=site.worker.hardware.uuid)}
            )
            running = with_settings(plan["omni/running"], joined_by={"worker-1": "omni/worker-1-joined"})
            assert isinstance(create_operation(running).probe(with_results), Absent)

    run_with_omni(tmp_path, SUBNET + 1, target, scenario)


def test_destroy_skips_offline_ec2_but_waits_for_metal(
    tmp_path: Path, target: Target, cluster: Topology
) -> None:
    """Real Omni deletes a cluster only after resetting each machine (machineconfig/status.go, ``reset``)."""
    step = destroy(cluster, target, "omni", compare_live=False)["remove/omni/cluster"]
    assert step.settings["cloud"] == [machine.address for machine in cluster.control_plane]

    def scenario(site: OmniSite, omni_target: Target) -> None:
        offline_address = site.master.hardware.address
        wait_for_cleanup(
            lambda: [machine.id for machine in site.client.machines() if machine.spec.connected][1:]
        )
        with open_context(omni_target, "reference") as context:
            impatient = replace(omni_target, timeouts=replace(omni_target.timeouts, deletion=0.0))
            with pytest.raises(StepFailed, match=r"master-1 \(disconnected\): .* --leave-out"):
                create_operation(with_settings(step, cloud=[])).undo(context.with_changes(target=impatient))
            create_operation(with_settings(step, cloud=[offline_address])).undo(context)
        assert site.client.resources(types.CLUSTER) == []
        assert [machine.id for machine in site.client.machines()] == [site.worker.hardware.uuid]

    async def run() -> None:
        async with start_omni_site(tmp_path, SUBNET + 4) as site:
            await site.bring_up()
            await site.master.power_off()
            await call(scenario, site, site.configure_target(target))

    asyncio.run(run())


def test_lost_machine_removal_waits_for_teardown(tmp_path: Path, target: Target, plan: Plan) -> None:
    """Real Omni unlinks the machine first, and deletes its cluster resources ten seconds later."""
    lost = {"address": "", "lost": True}
    step = replace(plan["omni/cluster"], operation="omni.member", intent="remove", settings=lost)

    def scenario(site: OmniSite, omni_target: Target) -> None:
        uuid = site.worker.hardware.uuid
        address = site.worker.hardware.address
        with open_context(omni_target, "reference") as context:
            result = create_operation(with_settings(step, address=address)).undo(context)
        assert result.details == {"machines": [uuid]}
        assert site.client.find(types.CLUSTER_MACHINE_STATUS, uuid) is None

    async def run() -> None:
        async with start_omni_site(tmp_path, SUBNET + 5) as site:
            await site.bring_up()
            await site.worker.power_off()
            await call(scenario, site, site.configure_target(target))

    asyncio.run(run())


def test_version_change_does_not_upgrade_implicitly(tmp_path: Path, target: Target, plan: Plan) -> None:
    def scenario(site: OmniSite, omni_target: Target) -> None:
        step = plan["omni/cluster"]
        older = with_settings(step, cluster={**step.settings["cluster"], "talos_version": "v1.13.0"})
        with open_context(omni_target, "hybrid") as context:
            assert create_operation(older).find_unmet_preconditions(context) == (), (
                "a cluster that is not there has no version"
            )
            clusters.sync(site.client, diff_template(site.client, NO_MACHINES), wait_for_cleanup)
            assert create_operation(step).find_unmet_preconditions(context) == ()
            (reason,) = create_operation(older).find_unmet_preconditions(context)
            assert extract_values(reason)[:2] == ["v1.13.9", "v1.13.0"]

    run_with_omni(tmp_path, SUBNET + 3, target, scenario)


def test_boot_media_has_valid_token_and_private_mode(tmp_path: Path, target: Target, plan: Plan) -> None:
    spec = data_file("reference.yaml")
    media_directory = tmp_path / "media"

    def scenario(site: OmniSite, omni_target: Target) -> None:
        omni_target.save(tmp_path / "target.json")
        with pytest.raises(InputError, match="--approve"):
            media(spec, str(tmp_path / "target.json"), media_directory)
        assert len(site.client.resources(types.JOIN_TOKEN)) == 1
        media(spec, str(tmp_path / "target.json"), media_directory, yes=True)
        media(spec, str(tmp_path / "target.json"), media_directory)
        (token,) = list_valid_token_ids(site.client, "hybrid")
        arguments = (media_directory / "kernel-arguments").read_text().split()
        assert f"siderolink.api={site.omni.url}?jointoken={token}" in arguments
        schematic = yaml_text.load((media_directory / "schematic.yaml").read_text())
        assert schematic == {"customization": {"extraKernelArgs": arguments}}
        with_token = [path for path in media_directory.iterdir() if token in path.read_text()]
        assert [path.stat().st_mode & 0o777 for path in with_token] == [0o600, 0o600]

    run_with_omni(tmp_path, SUBNET + 2, target, scenario)


def make_instance(address: str, id: str, cluster: str, *, connected: bool) -> Any:
    """Return a fake of Omni's record of an EC2 instance."""
    spec = SimpleNamespace(
        cluster=cluster,
        connected=connected,
        network=SimpleNamespace(addresses=[f"{address}/24"]),
        platform_metadata=SimpleNamespace(instance_id=f"i-{id}"),
    )
    return SimpleNamespace(id=id, spec=spec, labels={})


@pytest.fixture
def terminated(monkeypatch: pytest.MonkeyPatch) -> set[str]:
    """The IDs of the instances that AWS reports as terminated."""
    instance_ids: set[str] = set()
    monkeypatch.setattr(
        "meshlab.provision.systems.omni.calls.find_terminated_instances",
        lambda _, ids: instance_ids & set(ids),
    )
    return instance_ids


def test_other_clusters_machine_is_not_unlinked(target: Target, plan: Plan, terminated: set[str]) -> None:
    """Omni reports a terminated instance as connected for minutes, so its state in AWS takes precedence."""
    address = plan["omni/cluster"].settings["cloud"][0]
    unlinked = []
    machines = [
        make_instance(address, "new", "", connected=True),
        make_instance(address, "old", "hybrid", connected=False),
        make_instance(address, "just-gone", "hybrid", connected=True),
        make_instance(address, "theirs", "other", connected=False),
    ]
    omni = SimpleNamespace(machines=lambda: machines, remove=lambda kind, id: unlinked.append(id))
    operation: Any = create_operation(plan["omni/cluster"])
    with open_context(target, "hybrid") as context:
        operation._unlink_replaced_instances(context, omni, {"new"})
        assert unlinked == ["old"]
        terminated.add("i-just-gone")
        operation._unlink_replaced_instances(context, omni, {"new"})
    assert unlinked == ["old", "old", "just-gone"]


def test_terminated_instance_is_stale_though_connected(
    target: Target, cluster: Topology, terminated: set[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    step = destroy(cluster, target, "omni", compare_live=False)["remove/omni/machines"]
    address = step.settings["addresses"][0]
    machines = [
        make_instance(address, "ours", "", connected=True),
        make_instance(address, "theirs", "", connected=False),
    ]
    omni = SimpleNamespace(machines=lambda: machines)
    monkeypatch.setattr(
        "meshlab.provision.systems.omni.machine_removal.connect_to_omni", lambda *_: nullcontext(omni)
    )
    with open_context(target, cluster.name) as context:
        context.ownership.record(["i-ours"])
        assert create_operation(step).probe(context) == Absent()
        terminated.add("i-ours")
        assert create_operation(step).probe(context) == Found.with_details(machines=["ours"])


def test_join_ignores_other_clusters_machine(
    target: Target, plan: Plan, monkeypatch: pytest.MonkeyPatch
) -> None:
    step = plan["omni/worker-1-joined"]
    network = SimpleNamespace(addresses=[f"{step.settings['address']}/24"])
    hardware = SimpleNamespace(blockdevices=[])

    def probe_with(*clusters: str) -> object:
        specs = [
            SimpleNamespace(cluster=name, connected=True, network=network, hardware=hardware)
            for name in clusters
        ]
        machines = [SimpleNamespace(id=spec.cluster or "free", spec=spec, labels={}) for spec in specs]
        omni = SimpleNamespace(machines=lambda: machines)
        monkeypatch.setattr(
            "meshlab.provision.systems.omni.joining.connect_to_omni", lambda *_: nullcontext(omni)
        )
        with open_context(target, "hybrid") as context:
            return create_operation(step).probe(context)

    assert isinstance(probe_with("theirs"), Absent)
    assert probe_with("theirs", "") == Found(MachineResult(uuid="free"))
    assert probe_with("theirs", "hybrid") == Found(MachineResult(uuid="hybrid"))


def test_disk_encryption_reaches_the_template(cluster: Topology, target: Target) -> None:
    """The simulator assumes that encrypted machines need Omni to boot, so the real cluster must match."""
    assert cluster.orchestrator is not None
    encrypted = cluster.with_component(replace(cluster.orchestrator, disk_encryption=True))
    flags = []
    for topology in (cluster, encrypted):
        settings = plan_bringup(topology, target, mode="omni", compare_live=False)["omni/cluster"].settings
        (desired, *_) = read(render_omni_template(settings))
        flags.append(desired.spec.features.disk_encryption)
    assert flags == [False, True]


def detect_mode(cluster: Topology, target: Target) -> str:
    with observe_cluster(cluster, target) as observed:
        return observed.resolve_mode()


def test_mode_comes_from_target_then_spec(cluster: Topology, target: Target) -> None:
    real = replace(target, real=True, aws_endpoint="", dial_rules=())
    assert detect_mode(cluster, target) == "direct"
    assert detect_mode(cluster, replace(target, mode="omni")) == "omni"
    assert detect_mode(cluster, real) == "omni"
    without = tuple(component for component in cluster.components if component is not cluster.orchestrator)
    assert detect_mode(replace(cluster, components=without), real) == "direct"
    assert detect_mode(cluster, replace(real, mode="direct")) == "direct"


def test_existing_cluster_keeps_its_mode(cluster: Topology, target: Target) -> None:
    with open_context(target, cluster.name) as context:
        talosconfig = Talosconfig.issue(SecretsBundle.generate(), cluster.name)
        context.secret_store.put(TALOSCONFIG, talosconfig.to_yaml())
    assert detect_mode(cluster, replace(target, mode="omni")) == "direct"
    with pytest.raises(CannotPlan, match="omit --mode omni"):
        plan_bringup(cluster, target, mode="omni", compare_live=False)


def test_omni_options_round_trip_through_template(tmp_path: Path, cluster: Topology, target: Target) -> None:
    options = {"backup_every": 5400.0, "extensions": ("siderolabs/nvme-cli",), "workers_at_once": 2}
    with_options = cluster.with_component(replace(cluster["omni"], **options))
    step = plan_bringup(with_options, target, mode="omni", compare_live=False)["omni/cluster"]
    text = render_omni_template(step.settings)
    desired = {resource.id: resource.spec for resource in read(text)}
    assert desired["hybrid"].backup_configuration.interval.seconds == 5400
    assert list(desired["schematic-hybrid"].extensions) == ["siderolabs/nvme-cli"]
    assert desired["hybrid-workers"].upgrade_strategy_config.rolling.max_parallelism == 2
    assert not desired["hybrid-control-planes"].HasField("upgrade_strategy_config")
    (imported,) = [
        part.fields for part in import_text(text, "t.yaml").components if part.kind is Orchestrator
    ]
    assert imported == {"disk_encryption": False, **options}


def test_extension_change_is_refused_and_omission_ignored(tmp_path: Path, target: Target, plan: Plan) -> None:
    def scenario(site: OmniSite, omni_target: Target) -> None:
        bare = NO_MACHINES.replace("kind: Workers", f"kind: Workers\nmachines: [{site.worker.hardware.uuid}]")
        extended = bare.replace("talos:", "systemExtensions: [siderolabs/nvme-cli]\ntalos:")
        with pytest.raises(OmniError, match="is not available"):
            clusters.sync(
                site.client,
                diff_template(site.client, extended.replace("nvme", "no")),
                wait_for_cleanup,
            )
        clusters.sync(site.client, diff_template(site.client, extended), wait_for_cleanup)
        assert diff_template(site.client, extended) == diff_template(site.client, bare) == []
        with open_context(omni_target, "hybrid") as context:
            same, other = (
                create_operation(
                    with_settings(plan["omni/cluster"], extensions=[f"siderolabs/{name}"])
                ).find_unmet_preconditions(context)
                for name in ("nvme-cli", "iscsi-tools")
            )
        assert same == () and "extensions differ" in other[0]

    run_with_omni(tmp_path, SUBNET, target, scenario)


def test_only_a_new_cluster_needs_a_working_backup_store(tmp_path: Path, target: Target, plan: Plan) -> None:
    def scenario(site: OmniSite, omni_target: Target) -> None:
        check = create_operation(with_settings(plan["omni/account"], backups=True))
        sync = create_operation(with_settings(plan["omni/cluster"], backup_every=3600))
        with open_context(omni_target, "hybrid") as context:
            with pytest.raises(StepFailed, match="s3: not initialized"):
                check.check(context)
            assert sync.find_unmet_preconditions(context) == ()
            site.omni.store.put(types.CLUSTER, "hybrid", types.CLUSTER.spec_class())
            assert isinstance(check.check(context), Found)

    run_with_omni(tmp_path, SUBNET, target, scenario)
