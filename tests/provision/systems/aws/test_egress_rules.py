"""The control plane's security group allows exactly the outbound traffic in the spec."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path

import pytest

from meshlab.importers import import_design
from meshlab.live.aws.network import revoke_egress
from meshlab.live.aws.objects import GroupRule
from meshlab.live.target import Target
from meshlab.model import Firewall, Topology
from meshlab.model.spec import dump, parse
from meshlab.provision.export.files import TERRAFORM_FILE
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.state.records import Outcome
from meshlab.provision.systems.omni.exporting import OMNI_TEMPLATE_FILE
from support.exports import export_files
from support.provision.aws_account import EmulatedAccount, account, build_aws_steps
from support.provision.aws_egress import REQUIRED_EGRESS, with_egress_rules

__all__ = ["account"]
GROUP = "aws/security-group"


def get_egress_rules(account: EmulatedAccount) -> set[tuple[str, int, tuple[str, ...]]]:
    (group,) = account.find_resources("security-group")
    return {(rule.protocol, rule.first_port, rule.peers) for rule in group.egress}


def test_default_rule_is_revoked_last(account: EmulatedAccount, cluster: Topology) -> None:
    assert account.execute(account.plan(with_egress_rules(cluster), only=GROUP)) is Outcome.DONE
    assert get_egress_rules(account) == {
        ("tcp", 443, ("0.0.0.0/0",)),
        ("udp", 51820, ("0.0.0.0/0",)),
        ("tcp", 2379, ("self",)),
    }
    changes = [
        entry.operation for entry in account.cloud.log if entry.committed and "Egress" in entry.operation
    ]
    assert changes == ["AuthorizeSecurityGroupEgress"] * 3 + ["RevokeSecurityGroupEgress"]
    assert account.compare_plan(account.plan(with_egress_rules(cluster), only=GROUP, serial=1)).empty


def test_missing_default_rule_is_drift(account: EmulatedAccount, cluster: Topology) -> None:
    assert account.execute(account.plan(cluster, only=GROUP)) is Outcome.DONE
    with account.connections() as connections:
        revoke_egress(
            connections.aws,
            account.find_resources("security-group")[0].id,
            GroupRule("-1", -1, -1, ("0.0.0.0/0",)),
        )

    plan = account.compare_plan(account.plan(cluster, only=GROUP, serial=1))

    assert plan.reasons[GROUP] == "missing outbound rule: all traffic to 0.0.0.0/0"
    assert account.execute(plan) is Outcome.DONE
    assert get_egress_rules(account) == {("-1", -1, ("0.0.0.0/0",))}


def test_required_egress_cannot_be_blocked(cluster: Topology, target: Target) -> None:
    timed = replace(cluster, networks=replace(cluster.networks, time_servers=("time.example.net",)))
    with pytest.raises(CannotPlan, match=r"blocks outbound udp 51820 \(KubeSpan\), udp 123 \(NTP\)"):
        build_aws_steps(with_egress_rules(timed, REQUIRED_EGRESS[:1]), target, "bring-up")


def test_rules_round_trip_through_spec_and_terraform(cluster: Topology, tmp_path: Path) -> None:
    cluster = with_egress_rules(cluster)
    assert parse(dump(cluster)).get_components(Firewall) == cluster.get_components(Firewall)
    files = export_files(cluster, Target.live(), "omni")
    for name in (OMNI_TEMPLATE_FILE, TERRAFORM_FILE):
        (tmp_path / name).write_text(files[name])
    imported = import_design(tmp_path / OMNI_TEMPLATE_FILE, tmp_path / TERRAFORM_FILE).topology
    again = export_files(imported, Target.live(), "omni")
    # An import has no zone IDs, so its export lacks the data sources that check them.
    assert json.loads(again[TERRAFORM_FILE])["resource"] == json.loads(files[TERRAFORM_FILE])["resource"]
    assert "egress_rule" in files[TERRAFORM_FILE] and "everywhere" not in files[TERRAFORM_FILE]
