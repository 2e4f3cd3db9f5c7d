"""A running cluster gets its backups, and etcd is restored from one that the Job's own commands took.

The emulator runs no Jobs, so the test runs their commands with the cluster's Secret, a real talosctl and a real bucket.
"""

from __future__ import annotations

import base64
from dataclasses import replace
from pathlib import Path

import pytest

from meshlab.api.live.backup_status import read_backup_status
from meshlab.emulate import lifecycle
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.maintenance.recovery.etcd import plan_recovery
from meshlab.provision.maintenance.rotation.ca import plan_rotation
from meshlab.provision.run.handover import share_state
from meshlab.provision.state.records import Outcome
from meshlab.provision.systems.session import open_context
from support import backup_jobs, needs
from support.e2e_cluster import load_isolated_reference, start, terminate_instance
from support.s3_server import run_s3_server

pytestmark = [pytest.mark.embedded, pytest.mark.long, pytest.mark.nightly, pytest.mark.timeout(1800)]

CANARY = ("v1", "ConfigMap", "canary", "default")


def finish(plan, spec, target):
    run = start(plan, spec, target)
    assert run.wait() is Outcome.DONE, run.text


def list_writes(plan):
    return {step.id for step in plan.changes if step.intent == "ensure"}


def run_etcd_job(spec, target, folder):
    with open_context(target, spec.name) as context:
        api = context.connections.kubernetes
        job = api.get("batch/v1", "CronJob", "etcd-backup", "kube-system")
        secret = api.get("v1", "Secret", "meshlab-backup", "kube-system")["data"]
    backup_jobs.mount(folder, keys={name: base64.b64decode(text) for name, text in secret.items()})
    address = target.dial(spec.control_plane[1].address)
    arguments = [
        word.replace("$(NODE_IP)", address).replace("/keys/", "keys/").replace("/work/", "work/")
        for word in backup_jobs.get_containers(job)[0]["args"]
    ]
    saved = backup_jobs.run_container([needs.require_program("talosctl"), *arguments], folder)
    assert saved.returncode == 0, saved.stderr
    return backup_jobs.read_stored_name(backup_jobs.upload(job, folder))


def test_etcd_is_restored_from_a_scheduled_backup(tmp_path, monkeypatch):
    before = load_isolated_reference(tmp_path)
    backup_jobs.set_access_key(monkeypatch)
    with run_s3_server() as server:
        spec = replace(before, backups=backup_jobs.describe_bucket(server, "prod"))
        try:
            target = lifecycle.up(Path(before.origin), state=tmp_path / "state", mode="direct")
            finish(plan_bringup(before, target), before, target)

            plan = plan_bringup(spec, target)
            assert all("backup" in step for step in list_writes(plan))
            finish(plan, spec, target)
            assert not list_writes(plan_bringup(spec, target))
            assert read_backup_status(spec, target).is_failing

            with open_context(target, spec.name) as context:
                metadata = {"name": "canary", "namespace": "default"}
                context.connections.kubernetes.apply(
                    {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}
                )
            finish(plan_rotation(spec, target, "talos"), spec, target)
            name = run_etcd_job(spec, target, tmp_path / "pod")
            status = read_backup_status(spec, target)
            assert (status.etcd.name, status.is_failing) == (name, False)
            assert "vault-backup" in status.describe_schedule_problem()

            share_state(spec, target, new_key=True)
            plan = plan_bringup(spec, target)
            assert list_writes(plan) == {"kubernetes/etcd-backup-secret", "kubernetes/vault-backup-secret"}
            finish(plan, spec, target)
            plan = plan_bringup(before, target)
            assert {step.title for step in plan.changes if step.intent == "remove"} == {
                "Delete CronJob kube-system/etcd-backup",
                "Delete CronJob vault/vault-backup",
            }

            with open_context(target, spec.name) as context:
                context.connections.kubernetes.delete(*CANARY)
            lost = ("master-2", "master-3")
            for machine in lost:
                terminate_instance(spec, target, machine)
            finish(plan_recovery(spec, target, lost=lost, snapshot=Path(name)), spec, target)
            with open_context(target, spec.name) as context:
                assert context.connections.kubernetes.find(*CANARY)
        finally:
            lifecycle.down(tmp_path / "state")
