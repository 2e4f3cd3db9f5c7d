"""Scheduled backups: who is refused without them, and their way through real GnuPG, curl and S3 back to a restore."""

from __future__ import annotations

import os
from dataclasses import replace

import pytest

import meshlab
from meshlab.live import yaml_text
from meshlab.live.target import Target
from meshlab.model import InputError
from meshlab.model.components.services import Backups
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.export.folder import write_export
from meshlab.provision.manifests.backups import build_etcd_job
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.outcome import Found, StepFailed
from meshlab.provision.run.handover import share_state
from meshlab.provision.state.backup_bucket import KEY_ID_VARIABLE, SECRET_KEY_VARIABLE
from meshlab.provision.state.secret_store import SecretStore
from meshlab.provision.state.snapshot_store import EncryptedSnapshotStore, SnapshotDamaged
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems import backups
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.talos.maintenance.etcd_recovery import open_snapshot_store
from meshlab.provision.workloads import plan_workloads
from support import backup_jobs, exports
from support.provision.operation_context import make_context
from support.s3_server import run_s3_server

STORE = {"url": "s3://acme-backups/prod", "region": "eu-west-1"}
CONTENT = b"canary-in-etcd " * 10_000


def load_starter(**sections):
    return meshlab.load(meshlab.load("starter").to_dict() | sections).topology


def list_cron_jobs(plan):
    manifests = (step.settings.get("manifest", {}) for step in plan)
    return [item["metadata"]["name"] for item in manifests if item.get("kind") == "CronJob"]


@pytest.fixture(scope="module")
def server():
    with run_s3_server() as server:
        yield server


@pytest.fixture
def site(server, cluster, target, tmp_path, monkeypatch):
    """The reference cluster with a bucket of its own, and the operations that set its backups up."""
    backup_jobs.set_access_key(monkeypatch)
    topology = replace(cluster, backups=backup_jobs.describe_bucket(server, tmp_path.name))
    builder = PlanBuilder(topology, target)
    backups.add_backup_steps(builder, None)
    operations = {step.id: create_operation(step) for step in builder.steps}
    return topology, make_context(target), operations


def back_up(site, folder, taken_at):
    topology, context, operations = site
    backup_jobs.mount(folder, keys=operations["kubernetes/vault-backup-secret"].ensure_content(context))
    (folder / "work/snapshot").write_bytes(CONTENT)
    os.utime(folder / "work/snapshot", (taken_at, taken_at))
    return backup_jobs.upload(build_etcd_job(topology), folder)


@pytest.mark.parametrize(("stated", "expected_s"), [({}, 3600), ({"backup-every": "0s"}, 0)])
def test_omni_backs_up_hourly_unless_the_spec_says_0(stated, expected_s):
    saved = meshlab.load(load_starter(orchestrator={"name": "omni", **stated})).to_dict()
    assert meshlab.load(saved).topology.orchestrator.backup_every == expected_s


@pytest.mark.parametrize(
    "fields",
    [
        {"url": "acme/prod"},
        {"url": "s3://acme/a b"},
        {"endpoint": "https://me:hunter2@s3.example.com"},
        {"region": ""},
        {"every": "5h"},
    ],
)
def test_a_malformed_store_is_rejected(fields):
    with pytest.raises(InputError, match="expected") as error:
        load_starter(backups=STORE | fields)
    assert "hunter2" not in str(error.value)


@pytest.mark.parametrize("mode", ["direct", "omni"])
def test_an_export_names_the_missing_backups(mode, tmp_path):
    warnings = write_export(load_starter(), mode, tmp_path / "export").warnings
    assert any("`backups: " in warning for warning in warnings)


@pytest.mark.parametrize(
    ("only_workloads", "completed", "is_real", "is_refused"),
    [
        (False, [], True, True),
        (False, [], False, False),
        (False, ["aws/vpc"], True, False),
        (True, ["kubernetes/chains-namespace"], True, True),
        (True, ["kubernetes/vault-statefulset"], True, False),
    ],
)
def test_only_a_new_real_cluster_is_refused(target, only_workloads, completed, is_real, is_refused):
    builder = PlanBuilder(
        load_starter(),
        replace(target, real=is_real),
        completed_steps=frozenset(completed),
        only_workloads=only_workloads,
    )
    try:
        backups.add_backup_steps(builder, make_context(target), has_etcd=not only_workloads)
    except CannotPlan:
        assert is_refused
    else:
        assert not is_refused


def test_turning_omnis_backups_off_needs_the_accepted_risk(target):
    topology = load_starter(backups=STORE, orchestrator={"name": "omni", "backup-every": "0s"})
    with pytest.raises(CannotPlan, match="Omni cannot restore"):
        backups.add_backup_steps(
            PlanBuilder(topology, replace(target, real=True), mode="omni"), make_context(target)
        )


@pytest.mark.long
def test_a_folder_of_0_7_0_is_warned_and_then_gets_the_jobs(tmp_path):
    cluster = exports.unpack_released(tmp_path)
    warnings = write_export(cluster.topology, "direct", tmp_path / "direct", base=cluster.topology).warnings
    assert any("nothing backs up etcd" in warning for warning in warnings)
    before = exports.read_objects(tmp_path / "direct")
    write_export(replace(cluster.topology, backups=Backups(**STORE)), None, tmp_path / "direct")
    after = exports.read_objects(tmp_path / "direct")
    assert {item["kind"] for item in after if item not in before} == {"CronJob"}


def test_each_mode_schedules_what_omni_does_not(tmp_path):
    topology, target = load_starter(backups=STORE), Target("live", tmp_path)
    plans = [plan_bringup(topology, target, mode, compare_live=False) for mode in ("direct", "omni")]
    plans.append(plan_workloads(topology, target, compare_live=False))
    assert [sorted(list_cron_jobs(plan)) for plan in plans] == [
        ["etcd-backup", "vault-backup"],
        ["vault-backup"],
        ["vault-backup"],
    ]


def test_the_emulator_uses_no_real_bucket(target):
    builder = PlanBuilder(load_starter(backups=STORE), replace(target, real=False))
    backups.add_backup_steps(builder, make_context(target))
    assert not builder.steps


def test_a_wrong_or_missing_access_key_stops_the_plan(site, monkeypatch):
    _, context, operations = site
    backup_jobs.set_access_key(monkeypatch, secret="not-the-key")
    with pytest.raises(StepFailed, match="SignatureDoesNotMatch") as error:
        operations[backups.STORE_STEP].probe(context)
    assert "not-the-key" not in str(error.value)
    monkeypatch.delenv(SECRET_KEY_VARIABLE)
    with pytest.raises(InputError, match=SECRET_KEY_VARIABLE):
        operations[backups.STORE_STEP].probe(context)


def test_a_colleague_needs_no_access_key_and_a_new_one_is_a_change(site, monkeypatch):
    _, context, operations = site
    operation = operations[backups.STORE_STEP]
    operation.perform(context)
    for name in (KEY_ID_VARIABLE, SECRET_KEY_VARIABLE):
        monkeypatch.delenv(name)
    assert isinstance(probe := operation.probe(context), Found) and not probe.differs
    backup_jobs.set_access_key(monkeypatch, "bob")
    [difference] = operation.probe(context).differs
    assert "key-of" not in yaml_text.dump([str(difference), repr(difference)])


def test_a_job_that_cannot_upload_fails(site, tmp_path, monkeypatch):
    _, context, operations = site
    operations[backups.STORE_STEP].perform(context)
    backup_jobs.set_access_key(monkeypatch, secret="a-revoked-key")
    process = back_up(site, tmp_path / "pod", 1_800_000_000)
    assert process.returncode == 1 and "HTTP 403" in process.stderr and "revoked" not in process.stderr


def test_a_new_key_hides_future_snapshots_and_keeps_earlier_ones(site, server, target, tmp_path):
    topology, context, operations = site
    operations[backups.STORE_STEP].perform(context)
    store = open_snapshot_store(context)

    def take_snapshots(number):
        store.save(own := f"etcd-2027011{number}T000000Z", [CONTENT])
        return [own, backup_jobs.read_stored_name(back_up(site, tmp_path / "pod", 1_800_000_000 + number))]

    earlier = take_snapshots(1)
    leaver_keys = SecretStore(tmp_path / "leaver.bin", tmp_path / "leaver.key")
    leaver_keys.replace_all(context.secret_store.read_all())
    share_state(topology, target, new_key=True)
    later = take_snapshots(2)
    share_state(topology, target, new_key=True)

    assert store.list_scheduled() == {"etcd-20270115T080001Z-scheduled", "etcd-20270115T080002Z-scheduled"}
    assert all(name in store and b"".join(store.read(name)) == CONTENT for name in earlier + later)
    assert not any(b"canary" in body for body in server.read_all_versions(tmp_path.name))
    leaver = EncryptedSnapshotStore(Workspace.locate(target, "hybrid"), leaver_keys, target)
    assert all(b"".join(leaver.read(name)) == CONTENT for name in earlier)
    for name in later:
        with pytest.raises(SnapshotDamaged):
            list(leaver.read(name))


def test_an_altered_backup_is_rejected(site, target, tmp_path):
    _, context, operations = site
    operations[backups.STORE_STEP].perform(context)
    name = backup_jobs.read_stored_name(back_up(site, tmp_path / "pod", 1_800_000_000))
    store = open_snapshot_store(context)
    list(store.read(name))
    path = Workspace.locate(target, "hybrid").directory / "copies" / name
    original = path.read_bytes()
    for damaged in (original[:-30], original[:9000] + bytes(20) + original[9020:], b""):
        path.write_bytes(damaged)
        with pytest.raises(SnapshotDamaged):
            list(store.read(name))
