"""A reboot plan refuses contradictory requests, and waits for everything that a machine ran."""

from __future__ import annotations

from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from meshlab.model import InputError
from meshlab.provision.maintenance.reboot import plan_reboot
from meshlab.provision.maintenance.upgrade import plan_upgrade
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.state.records import RecordKind
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.talos import rebooting


def test_a_machine_cannot_be_listed_twice(cluster, target):
    with pytest.raises(InputError, match="--reboot"):
        plan_reboot(cluster, target, ["worker-1", "worker-1"], drain=True)


@pytest.mark.parametrize(
    ("machine", "wait"),
    [
        ("master-1", "talos/etcd-after-master-1"),
        ("master-1", "kubernetes/api-after-master-1"),
        ("master-1", "vault/voters-after-master-1"),
        ("worker-1", "talos/ready-worker-1"),
        ("worker-1", "chains/solana-after-worker-1"),
        ("worker-1", "kubernetes/workloads-after-worker-1"),
    ],
    ids=["etcd", "API servers", "Vault", "machine", "chain", "workloads"],
)
def test_the_next_machine_waits_for_the_recovery_of(cluster, target, machine, wait):
    plan = plan_reboot(cluster, target, [machine, "worker-2"], drain=True)
    assert f"talos/reboot-{machine}" in plan.ancestors(wait)
    assert wait in plan.ancestors("kubernetes/drain-worker-2")


def test_an_upgrade_that_was_rolled_back_does_not_reboot_again(cluster, target):
    plan = plan_upgrade(cluster, target, "talos", compare_live=False)
    step = next(step for step in plan if step.operation == "talos.upgrade")
    note = f"{rebooting.BOOT_ID_PREFIX}old"
    records = [SimpleNamespace(step=step.id, kind=RecordKind.PROGRESS, text=note)]
    client = SimpleNamespace(boot_id=lambda: "new", talos_version=lambda: "v1.0.0")
    context = SimpleNamespace(
        connections=SimpleNamespace(talos=lambda *_, **__: nullcontext(client)),
        journal=SimpleNamespace(records=lambda: records),
        report_progress=lambda text: None,
    )
    with pytest.raises(StepFailed) as failure:
        create_operation(step).probe(context)
    assert failure.value.reaction == "stop"
