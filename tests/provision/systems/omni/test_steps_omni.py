"""Omni bring-up and destroy steps against the emulator: preconditions and completion checks."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from uuid import uuid4

import pytest

from fakes.omni_site import Joined, joined, patiently
from fakes.talos_site import call
from meshlab.commands.bringup.media import media
from meshlab.importers.table import stated_in
from meshlab.live import yaml_text
from meshlab.live.omni import clusters
from meshlab.live.omni import resources as types
from meshlab.live.omni.client import OmniError
from meshlab.live.omni.template import read
from meshlab.live.talos.secrets_bundle import SecretsBundle
from meshlab.live.talos.talosconfig import Talosconfig
from meshlab.live.target import Target
from meshlab.model import InputError, Orchestrator, Topology
from meshlab.model.spec import data_file
from meshlab.provision.bringup import destroy, plan_bringup
from meshlab.provision.observed_state import situation_of
from meshlab.provision.plan.draft import CannotPlan
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.state.connections import TALOSCONFIG
from meshlab.provision.systems.omni.joining import valid_tokens
from meshlab.provision.systems.omni.rendering import template
from meshlab.provision.systems.operations import operation_for
from meshlab.provision.systems.outcome import Absent, Found, StepFailed
from meshlab.provision.systems.session import opened
from support.message_values import values
from support.provision.omni_designs import NO_MACHINES

SUBNET = 60


@pytest.fixture
def plan(cluster: Topology, target: Target) -> Plan:
    return plan_bringup(cluster, target, mode="omni", looked=False)


def with_settings(step: Step, **changes: Any) -> Step:
    return Step.from_dict(step.to_dict() | {"settings": dict(step.settings) | changes})


def told(folder: Path, subnet: int, target: Target, story: Callable[[Joined, Target], None]) -> None:
    """Run a blocking scenario against an emulated Omni with two joined machines."""

    async def run() -> None:
        async with joined(folder, subnet) as site:
            await call(story, site, site.led_to(target))

    asyncio.run(run())


def test_what_omni_does_not_offer_and_disks_that_are_not_there_are_refused_before_a_cluster_is_asked_for(
    tmp_path: Path, target: Target, plan: Plan
) -> None:
    def scenario(here: Joined, at: Target) -> None:
        with opened(at, "hybrid") as context:
            assert isinstance(operation_for(plan["omni/account"]).probe(context), Found)
            newer = with_settings(plan["omni/account"], kubernetes="v1.99.0")
            with pytest.raises(StepFailed, match=r"Kubernetes v1.99.0 is not available with Talos v1.13"):
                operation_for(newer).probe(context)

            rack = {"address": here.worker.hardware.address, "made_by": []}
            join_step = with_settings(plan["omni/worker-1-joined"], disk="/dev/nvme0n1", **rack)
            assert operation_for(join_step).probe(context) == Found({"uuid": here.worker.hardware.uuid})
            other = with_settings(join_step, disk="/dev/sdz")
            with pytest.raises(StepFailed, match=r"no disk /dev/sdz .* disks: /dev/"):
                operation_for(other).probe(context)
            unknown_address = with_settings(join_step, address="10.9.9.9")
            assert "`meshlab media`" in str(operation_for(unknown_address).probe(context))

    told(tmp_path, SUBNET, target, scenario)


def test_a_cluster_that_omni_calls_ready_before_it_has_counted_its_machines_does_not_run(
    tmp_path: Path, target: Target, plan: Plan
) -> None:
    """Real Omni briefly reports ready between the creation of a machine set and its first machine."""

    def scenario(here: Joined, at: Target) -> None:
        clusters.sync(here.client, clusters.changes(here.client, NO_MACHINES), patiently)
        patiently(lambda: [] if here.client.find(types.CLUSTER_STATUS, "hybrid") else ["no word of it"])
        status = here.client.get(types.CLUSTER_STATUS, "hybrid").spec
        assert status.ready and not status.machines.total
        with opened(at, "hybrid") as context:
            with_results = context.within(
                results={"omni/worker-1-joined": {"uuid": here.worker.hardware.uuid}}
            )
            running = with_settings(plan["omni/running"], joined_by={"worker-1": "omni/worker-1-joined"})
            assert isinstance(operation_for(running).probe(with_results), Absent)

    told(tmp_path, SUBNET + 1, target, scenario)


def test_a_destroy_does_not_wait_for_a_silent_instance_and_names_a_silent_machine_that_it_waits_for(
    tmp_path: Path, target: Target, cluster: Topology
) -> None:
    """Real Omni deletes a cluster only after resetting each machine (machineconfig/status.go, ``reset``)."""
    step = destroy(cluster, target, "omni", looked=False)["remove/omni/cluster"]
    assert step.settings["cloud"] == [machine.address for machine in cluster.control_plane]

    def scenario(here: Joined, at: Target) -> None:
        offline_address = here.master.hardware.address
        patiently(lambda: [machine.id for machine in here.client.machines() if machine.spec.connected][1:])
        with opened(at, "reference") as context:
            impatient = replace(at, patience=replace(at.patience, deletion=0.0))
            with pytest.raises(StepFailed, match=r"master-1 \(disconnected\): .* --leave-out"):
                operation_for(with_settings(step, cloud=[])).undo(context.within(target=impatient))
            operation_for(with_settings(step, cloud=[offline_address])).undo(context)
        assert here.client.resources(types.CLUSTER) == []
        assert [machine.id for machine in here.client.machines()] == [here.worker.hardware.uuid]

    async def run() -> None:
        async with joined(tmp_path, SUBNET + 4) as site:
            await site.bring_up()
            await site.master.power_off()
            await call(scenario, site, site.led_to(target))

    asyncio.run(run())


def test_a_lost_machine_has_left_the_cluster_when_its_step_is_done(
    tmp_path: Path, target: Target, plan: Plan
) -> None:
    """Real Omni unlinks the machine first, and deletes its cluster resources ten seconds later."""
    lost = {"address": "", "lost": True}
    step = replace(plan["omni/cluster"], operation="omni.member", intent="remove", settings=lost)

    def scenario(here: Joined, at: Target) -> None:
        uuid = here.worker.hardware.uuid
        address = here.worker.hardware.address
        with opened(at, "reference") as context:
            result = operation_for(with_settings(step, address=address)).undo(context)
        assert result == {"machines": [uuid]}
        assert here.client.find(types.CLUSTER_MACHINE_STATUS, uuid) is None

    async def run() -> None:
        async with joined(tmp_path, SUBNET + 5) as site:
            await site.bring_up()
            await site.worker.power_off()
            await call(scenario, site, site.led_to(target))

    asyncio.run(run())


def test_another_version_in_the_spec_is_no_upgrade_by_the_way(
    tmp_path: Path, target: Target, plan: Plan
) -> None:
    def scenario(here: Joined, at: Target) -> None:
        step = plan["omni/cluster"]
        older = with_settings(step, cluster={**step.settings["cluster"], "talos_version": "v1.13.0"})
        with opened(at, "hybrid") as context:
            assert operation_for(older).unmet(context) == (), "a cluster that is not there has no version"
            clusters.sync(here.client, clusters.changes(here.client, NO_MACHINES), patiently)
            assert operation_for(step).unmet(context) == ()
            (reason,) = operation_for(older).unmet(context)
            assert values(reason)[:2] == ["v1.13.9", "v1.13.0"]

    told(tmp_path, SUBNET + 3, target, scenario)


def test_the_media_hold_a_token_that_lets_machines_in_and_nobody_else_reads_them(
    tmp_path: Path, target: Target, plan: Plan
) -> None:
    spec = data_file("reference.yaml")
    media_directory = tmp_path / "media"

    def scenario(here: Joined, at: Target) -> None:
        at.save(tmp_path / "target.json")
        with pytest.raises(InputError, match="--approve"):
            media(spec, str(tmp_path / "target.json"), media_directory)
        assert len(here.client.resources(types.JOIN_TOKEN)) == 1
        media(spec, str(tmp_path / "target.json"), media_directory, yes=True)
        media(spec, str(tmp_path / "target.json"), media_directory)
        (token,) = valid_tokens(here.client, "hybrid")
        arguments = (media_directory / "kernel-arguments").read_text().split()
        assert f"siderolink.api={here.omni.url}?jointoken={token}" in arguments
        schematic = yaml_text.load((media_directory / "schematic.yaml").read_text())
        assert schematic == {"customization": {"extraKernelArgs": arguments}}
        assert {path.stat().st_mode & 0o777 for path in media_directory.iterdir()} == {0o600}

    told(tmp_path, SUBNET + 2, target, scenario)


def instance(address: str, id: str, cluster: str, *, connected: bool) -> Any:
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
        "meshlab.provision.systems.omni.calls.terminated", lambda _, ids: instance_ids & set(ids)
    )
    return instance_ids


def test_a_machine_of_another_cluster_at_the_same_address_is_not_forgotten(
    target: Target, plan: Plan, terminated: set[str]
) -> None:
    """Omni reports a terminated instance as connected for minutes, so its state in AWS takes precedence."""
    address = plan["omni/cluster"].settings["cloud"][0]
    unlinked = []
    machines = [
        instance(address, "new", "", connected=True),
        instance(address, "old", "hybrid", connected=False),
        instance(address, "just-gone", "hybrid", connected=True),
        instance(address, "theirs", "other", connected=False),
    ]
    omni = SimpleNamespace(machines=lambda: machines, remove=lambda kind, id: unlinked.append(id))
    operation: Any = operation_for(plan["omni/cluster"])
    with opened(target, "hybrid") as context:
        operation._forget_replaced(context, omni, {"new"})
        assert unlinked == ["old"]
        terminated.add("i-just-gone")
        operation._forget_replaced(context, omni, {"new"})
    assert unlinked == ["old", "old", "just-gone"]


def test_a_terminated_instance_is_forgotten_while_omni_still_calls_it_connected(
    target: Target, cluster: Topology, terminated: set[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    step = destroy(cluster, target, "omni", looked=False)["remove/omni/machines"]
    address = step.settings["addresses"][0]
    machines = [
        instance(address, "ours", "", connected=True),
        instance(address, "theirs", "", connected=False),
    ]
    omni = SimpleNamespace(machines=lambda: machines)
    monkeypatch.setattr("meshlab.provision.systems.omni.leaving.asking_omni", lambda *_: nullcontext(omni))
    with opened(target, cluster.name) as context:
        context.ownership.record(["i-ours"])
        assert operation_for(step).probe(context) == Absent()
        terminated.add("i-ours")
        assert operation_for(step).probe(context) == Found({"machines": ["ours"]})


def test_a_machine_at_the_same_address_in_another_clusters_rack_is_not_taken(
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
            "meshlab.provision.systems.omni.joining.asking_omni", lambda *_: nullcontext(omni)
        )
        with opened(target, "hybrid") as context:
            return operation_for(step).probe(context)

    assert isinstance(probe_with("theirs"), Absent)
    assert probe_with("theirs", "") == Found({"uuid": "free"})
    assert probe_with("theirs", "hybrid") == Found({"uuid": "hybrid"})


def test_disks_are_encrypted_by_omni_where_the_spec_says_so(cluster: Topology, target: Target) -> None:
    """The simulator assumes that encrypted machines need Omni to boot, so the real cluster must match."""
    assert cluster.orchestrator is not None
    encrypted = cluster.with_component(replace(cluster.orchestrator, disk_encryption=True))
    flags = []
    for topology in (cluster, encrypted):
        settings = plan_bringup(topology, target, mode="omni", looked=False)["omni/cluster"].settings
        (desired, *_) = read(template(settings, {name: str(uuid4()) for name in settings["nodes"]}))
        flags.append(desired.spec.features.disk_encryption)
    assert flags == [False, True]


def mode_of(cluster: Topology, target: Target) -> str:
    with situation_of(cluster, target) as observed:
        return observed.mode()


def test_who_configures_the_machines_is_said_by_the_target_or_else_by_the_spec(
    cluster: Topology, target: Target
) -> None:
    real = replace(target, real=True, aws_endpoint="", dial_rules=())
    assert mode_of(cluster, target) == "direct"
    assert mode_of(cluster, replace(target, mode="omni")) == "omni"
    assert mode_of(cluster, real) == "omni"
    without = tuple(component for component in cluster.components if component is not cluster.orchestrator)
    assert mode_of(replace(cluster, components=without), real) == "direct"
    assert mode_of(cluster, replace(real, mode="direct")) == "direct"


def test_a_cluster_stays_with_who_configured_its_machines(cluster: Topology, target: Target) -> None:
    with opened(target, cluster.name) as context:
        talosconfig = Talosconfig.issue(SecretsBundle.generate(), cluster.name)
        context.strongbox.put(TALOSCONFIG, talosconfig.to_yaml())
    assert mode_of(cluster, replace(target, mode="omni")) == "direct"
    with pytest.raises(CannotPlan, match="omit --mode omni"):
        plan_bringup(cluster, target, mode="omni", looked=False)


def test_backups_extensions_and_how_many_workers_go_at_once_reach_omni_and_come_back_in_an_import(
    tmp_path: Path, cluster: Topology, target: Target
) -> None:
    options = {"backup_every": 5400.0, "extensions": ("siderolabs/nvme-cli",), "workers_at_once": 2}
    with_options = cluster.with_component(replace(cluster["omni"], **options))
    step = plan_bringup(with_options, target, mode="omni", looked=False)["omni/cluster"]
    text = template(step.settings, {name: str(uuid4()) for name in step.settings["nodes"]})
    desired = {resource.id: resource.spec for resource in read(text)}
    assert desired["hybrid"].backup_configuration.interval.seconds == 5400
    assert list(desired["schematic-hybrid"].extensions) == ["siderolabs/nvme-cli"]
    assert desired["hybrid-workers"].upgrade_strategy_config.rolling.max_parallelism == 2
    assert not desired["hybrid-control-planes"].HasField("upgrade_strategy_config")
    (imported,) = [part.said for part in stated_in(text, "t.yaml").parts if part.kind is Orchestrator]
    assert imported == {"disk_encryption": False, **options}


def test_other_extensions_are_no_installation_by_the_way_and_unnamed_ones_stay(
    tmp_path: Path, target: Target, plan: Plan
) -> None:
    def scenario(here: Joined, at: Target) -> None:
        bare = NO_MACHINES.replace("kind: Workers", f"kind: Workers\nmachines: [{here.worker.hardware.uuid}]")
        extended = bare.replace("talos:", "systemExtensions: [siderolabs/nvme-cli]\ntalos:")
        with pytest.raises(OmniError, match="is not available"):
            clusters.sync(
                here.client, clusters.changes(here.client, extended.replace("nvme", "no")), patiently
            )
        clusters.sync(here.client, clusters.changes(here.client, extended), patiently)
        assert clusters.changes(here.client, extended) == clusters.changes(here.client, bare) == []
        with opened(at, "hybrid") as context:
            same, other = (
                operation_for(with_settings(plan["omni/cluster"], extensions=[f"siderolabs/{name}"])).unmet(
                    context
                )
                for name in ("nvme-cli", "iscsi-tools")
            )
        assert same == () and "extensions differ" in other[0]

    told(tmp_path, SUBNET, target, scenario)


def test_backups_are_not_asked_of_an_omni_that_has_nowhere_to_keep_them(
    tmp_path: Path, target: Target, plan: Plan
) -> None:
    def scenario(here: Joined, at: Target) -> None:
        operation = operation_for(with_settings(plan["omni/cluster"], backup_every=3600))
        with opened(at, "hybrid") as context:
            (reason,) = operation.unmet(context)
            assert "cannot store them (s3: not initialized)" in reason
            store = here.omni.store.spec(types.BACKUP_STORE, types.BACKUP_STORE_ID)
            store.configuration_error = ""
            here.omni.store.put(types.BACKUP_STORE, types.BACKUP_STORE_ID, store)
            assert operation.unmet(context) == ()

    told(tmp_path, SUBNET, target, scenario)
