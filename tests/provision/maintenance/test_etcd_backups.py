"""`review`, `plan`, `status` and `--recover etcd` count only the backups that can be restored."""

from __future__ import annotations

import asyncio
import time
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from fakes.omni_site import start_omni_site
from fakes.talos_site import call
from meshlab.api.live.backup_status import read_backup_status
from meshlab.live import yaml_text
from meshlab.live.omni import resources as types
from meshlab.live.omni.client import OmniClient
from meshlab.model import InputError
from meshlab.model.spec import data_file, load
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.maintenance.recovery import etcd
from meshlab.provision.maintenance.snapshots import add_etcd_snapshot
from meshlab.provision.notices import format_approval_notices
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.request import PlanRequest
from meshlab.provision.state.connections import Connections
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.talos.maintenance.etcd_recovery import open_snapshot_store
from meshlab.review import review

SUBNET = 95
UUID = "0b6f1c52-5d0e-4c61-9d55-0f6f3f2f7a10"


@pytest.fixture
def hourly(cluster):
    return cluster.with_component(replace(cluster["omni"], backup_every=3600.0))


def save_snapshot(target, age_s):
    name = time.strftime("etcd-%Y%m%dT%H%M%SZ", time.gmtime(time.time() - age_s))
    with open_context(target, "hybrid") as context:
        open_snapshot_store(context).save(name, [b""])
    return name


@pytest.mark.parametrize(
    ("name", "severity"), [("reference", "warning"), ("starter", "info"), ("hardened", "info")]
)
def test_only_the_reference_lacks_backups(name, severity):
    findings = review(load(data_file(f"{name}.yaml")))
    assert [item.severity for item in findings if item.rule == "etcd-without-backups"] == [severity]


@pytest.mark.long
def test_plan_says_when_nothing_backs_up_etcd(cluster, hourly, target):
    def read_notices(topology, mode):
        plan = plan_bringup(topology, target, mode, compare_live=False)
        return " ".join(line for line in format_approval_notices(plan, topology) if "backups" in line)

    assert "etcd and Vault" in read_notices(hourly, "direct")
    assert "backup-every" in read_notices(cluster, "omni")
    assert "etcd" not in read_notices(hourly, "omni")


@pytest.mark.parametrize("mode", ["direct", "omni"])
def test_snapshot_that_nothing_restores_has_a_caution(cluster, target, mode):
    builder = PlanBuilder(cluster, target, mode=mode)
    add_etcd_snapshot(builder, "10.20.1.11")
    assert bool(builder.steps[0].caution) == (mode == "omni")


def test_that_caution_advises_an_interval_only_if_the_spec_has_none(cluster, hourly, target):
    for topology in (cluster, hourly):
        builder = PlanBuilder(topology, target, mode="omni")
        add_etcd_snapshot(builder, "10.20.1.11")
        assert ("backup-every" in builder.steps[0].caution) == (topology is cluster)


def test_direct_mode_reports_missing_and_overdue_snapshots(hourly, target, monkeypatch):
    monkeypatch.setattr(Connections, "talosconfig", SimpleNamespace(through_omni=False))
    assert read_backup_status(hourly, target).is_failing
    for age_s, is_failing in ((9000, True), (4000, False)):
        name = save_snapshot(target, age_s)
        status = read_backup_status(hourly, target)
        assert (status.etcd.name, status.etcd.location, status.is_failing) == (name, "local", is_failing)
        assert status.etcd.age_s >= age_s


@pytest.mark.long
def test_omni_mode_uses_the_backups_in_omni(cluster, hourly, target, tmp_path, monkeypatch):
    monkeypatch.setattr(Connections, "talosconfig", SimpleNamespace(through_omni=True))
    monkeypatch.setattr(etcd, "_query_nodes", lambda *_: [])

    def read_procedure(omni_target, topology=hourly, **options):
        with pytest.raises(CannotPlan) as refusal:
            etcd.plan_recovery(topology, omni_target, **options)
        return str(refusal.value)

    def list_remedies(omni_target, topology):
        remedy = read_procedure(omni_target, topology).rpartition("disks.")[2]
        return [name for name in ("backup store", "backup-every") if name in remedy]

    def scenario(site, omni_target):
        own_snapshot = save_snapshot(omni_target, 0)
        status = read_backup_status(hourly, omni_target)
        assert status.etcd is None and "not initialized" in status.describe(PlanRequest.format_call)
        assert "omnictl delete" not in read_procedure(omni_target)
        assert list_remedies(omni_target, hourly) == ["backup store"]
        assert list_remedies(omni_target, cluster) == ["backup store", "backup-every"]

        site.omni.configure_backup_store()
        assert list_remedies(omni_target, hourly) == []
        assert list_remedies(omni_target, cluster) == ["backup-every"]
        for name, owner, age_s in (("A", "other", 0), ("B", "hybrid", 600), ("C", "hybrid", 4200)):
            spec = types.BACKUP.spec_class(
                snapshot=f"{name}.snapshot", created_at={"seconds": int(time.time()) - age_s}
            )
            labels = {types.LABEL_CLUSTER: owner, types.LABEL_CLUSTER_UUID: UUID}
            site.omni.store.put(types.BACKUP, name, spec, labels=labels)
        status = read_backup_status(hourly, omni_target)
        assert (status.etcd.name, status.is_failing) == ("B.snapshot", False)
        site.omni.store.put(types.BACKUP_STATUS, "hybrid", types.BACKUP_STATUS.spec_class(error="denied"))
        assert read_backup_status(hourly, omni_target).is_failing

        master, worker = site.master.hardware.uuid, site.worker.hardware.uuid
        roles = {
            master: types.LABEL_CONTROL_PLANE,
            "survivor": types.LABEL_CONTROL_PLANE,
            worker: types.LABEL_WORKER,
        }
        nodes = [SimpleNamespace(id=uuid, labels={role: ""}) for uuid, role in roles.items()]
        list_resources = OmniClient.resources
        monkeypatch.setattr(
            OmniClient,
            "resources",
            lambda omni, kind, *labels: (
                nodes if kind is types.MACHINE_SET_NODE else list_resources(omni, kind, *labels)
            ),
        )
        machines = site.client.machines()
        for machine in machines:
            machine.spec.connected = False
        monkeypatch.setattr(OmniClient, "machines", lambda _: machines)
        text = read_procedure(omni_target)
        print(text)
        fragment = text.partition("ControlPlane document:")[2].partition("\n3.")[0]
        assert yaml_text.load(fragment) == {"bootstrapSpec": {"clusterUUID": UUID, "snapshot": "B.snapshot"}}
        assert "machineset hybrid-control-planes" in text and f"-n {worker} service kubelet restart" in text
        assert f"--force {master}" in text and f"--force {worker}" not in text
        assert "C.snapshot" in read_procedure(omni_target, snapshot=Path("C.snapshot"))
        with pytest.raises(InputError, match="only its own"):
            read_procedure(omni_target, snapshot=Path(own_snapshot))

    async def run():
        async with start_omni_site(tmp_path, SUBNET) as site:
            await call(scenario, site, site.configure_target(target))

    asyncio.run(run())
