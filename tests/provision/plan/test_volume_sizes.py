"""A size that the spec does not state never becomes a volume unnoticed."""

from __future__ import annotations

from dataclasses import replace

import pytest

from meshlab.live.clients import Clients
from meshlab.live.target import Target
from meshlab.model import Disk
from meshlab.provision.bringup import destroy, plan_bringup
from meshlab.provision.doctor.checklist import _check_spec
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.systems.session import open_context
from meshlab.provision.unapplied import describe_unapplied_settings
from support.exports import export_files


def run_spec_checks(topology, target):
    with open_context(target, topology.name) as context:
        return {check.id: check.status for check in _check_spec(context, PlanBuilder(topology, target))}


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
def test_unusable_size_blocks_plan_and_export(cluster, target, mode, name, change):
    topology = cluster.with_component(replace(cluster[name], **change))
    with pytest.raises(CannotPlan, match=name):
        plan_bringup(topology, target, mode, compare_live=False)
    with pytest.raises(CannotPlan, match=name):
        export_files(topology, target, mode)
    assert len(destroy(topology, target, mode, compare_live=False))


def test_doctor_fails_a_volume_without_a_size(cluster, target):
    topology = cluster.with_component(replace(cluster["vault-server"], storage=0.0))
    assert run_spec_checks(topology, target)["volume.size/master-1"] == "fail"


@pytest.mark.parametrize(
    ("name", "change"),
    [
        ("master-1", {"disks": ()}),
        ("worker-1", {"disks": ()}),
        ("worker-1", {"gaps": ("disks: assumed",)}),
        ("vault-server", {"gaps": ("storage: assumed",)}),
    ],
)
def test_assumed_size_fails_only_real_preflight(cluster, target, tmp_path, name, change):
    topology = cluster.with_component(replace(cluster[name], **change))
    real = Target("real", tmp_path / "real", clients=Clients())
    check = f"volume.assumed/{name}"
    assert check not in run_spec_checks(cluster, real)
    assert run_spec_checks(topology, real)[check] == "fail"
    assert run_spec_checks(topology, target)[check] == "unknown"
    (notice,) = set(describe_unapplied_settings(topology)) - set(describe_unapplied_settings(cluster))
    assert notice.startswith(name)
