"""A size that the spec does not state never becomes a volume unnoticed."""

from __future__ import annotations

from dataclasses import replace

import pytest

from meshlab.live.clients import Clients
from meshlab.live.target import Target
from meshlab.model import Disk
from meshlab.provision.bringup import destroy, plan_bringup
from meshlab.provision.doctor.checklist import _spec_checks
from meshlab.provision.export.files import exported
from meshlab.provision.plan.draft import CannotPlan, Draft
from meshlab.provision.systems.session import opened
from meshlab.provision.unapplied import unapplied_settings


def statuses(topology, target):
    with opened(target, topology.name) as context:
        return {check.id: check.status for check in _spec_checks(context, Draft(topology, target))}


@pytest.mark.parametrize("mode", ["direct", "omni"])
@pytest.mark.parametrize(
    ("name", "change"),
    [
        *((name, {"storage": 0.0}) for name in ("vault-server", "solana", "ethereum", "tron")),
        ("vault-server", {"audit_storage": 2.0}),
        ("vault-server", {"snapshot_storage": 4.0}),
        ("master-1", {"disks": (Disk("xvda", 100.0, "gp3", system=True),)}),
    ],
)
def test_a_volume_without_a_usable_size_is_neither_planned_nor_exported(cluster, target, mode, name, change):
    topology = cluster.with_component(replace(cluster[name], **change))
    with pytest.raises(CannotPlan, match=name):
        plan_bringup(topology, target, mode, looked=False)
    with pytest.raises(CannotPlan, match=name):
        exported(topology, target, mode)
    assert len(destroy(topology, target, mode, looked=False))


def test_doctor_fails_a_volume_without_a_size(cluster, target):
    topology = cluster.with_component(replace(cluster["vault-server"], storage=0.0))
    assert statuses(topology, target)["volume.size/master-1"] == "fail"


@pytest.mark.parametrize(
    ("name", "change"),
    [
        ("master-1", {"disks": ()}),
        ("worker-1", {"disks": ()}),
        ("worker-1", {"gaps": ("disks: assumed",)}),
        ("vault-server", {"gaps": ("storage: assumed",)}),
    ],
)
def test_an_assumed_size_can_be_rehearsed_but_fails_a_real_preflight(cluster, target, tmp_path, name, change):
    topology = cluster.with_component(replace(cluster[name], **change))
    real = Target("real", tmp_path / "real", clients=Clients())
    check = f"volume.assumed/{name}"
    assert check not in statuses(cluster, real)
    assert statuses(topology, real)[check] == "fail"
    assert statuses(topology, target)[check] == "unknown"
    (notice,) = set(unapplied_settings(topology)) - set(unapplied_settings(cluster))
    assert notice.startswith(name)
