"""The control plane's security group allows exactly the outbound traffic in the spec."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from meshlab.importers import import_design
from meshlab.live.aws.network import keep_in
from meshlab.live.aws.objects import GroupRule
from meshlab.live.target import Target
from meshlab.model import Firewall, Topology
from meshlab.model.spec import dump, parse
from meshlab.provision.export.files import AWS, OMNI, exported
from meshlab.provision.plan.draft import CannotPlan
from meshlab.provision.state.records import Outcome
from support.provision.aws_account import Account, account, steps
from support.provision.aws_records import NEEDED, kept_in

__all__ = ["account"]
GROUP = "aws/security-group"


def goes_out(account: Account) -> set[tuple[str, int, tuple[str, ...]]]:
    (group,) = account.ours("security-group")
    return {(rule.protocol, rule.first_port, rule.peers) for rule in group.egress}


def test_the_rule_that_lets_everything_out_goes_after_the_specs_have_come(
    account: Account, cluster: Topology
) -> None:
    assert account.carry(account.plan(kept_in(cluster), only=GROUP)) is Outcome.DONE
    assert goes_out(account) == {
        ("tcp", 443, ("0.0.0.0/0",)),
        ("udp", 51820, ("0.0.0.0/0",)),
        ("tcp", 2379, ("self",)),
    }
    changes = [
        entry.operation for entry in account.cloud.log if entry.committed and "Egress" in entry.operation
    ]
    assert changes == ["AuthorizeSecurityGroupEgress"] * 3 + ["RevokeSecurityGroupEgress"]
    assert account.compared(account.plan(kept_in(cluster), only=GROUP, serial=1)).empty


def test_where_the_spec_says_nothing_a_closed_way_out_is_drift(account: Account, cluster: Topology) -> None:
    assert account.carry(account.plan(cluster, only=GROUP)) is Outcome.DONE
    with account.connections() as connections:
        keep_in(
            connections.aws, account.ours("security-group")[0].id, GroupRule("-1", -1, -1, ("0.0.0.0/0",))
        )

    plan = account.compared(account.plan(cluster, only=GROUP, serial=1))

    assert plan.reasons[GROUP] == "missing outbound rule: all traffic to 0.0.0.0/0"
    assert account.carry(plan) is Outcome.DONE
    assert goes_out(account) == {("-1", -1, ("0.0.0.0/0",))}


def test_rules_without_which_no_master_comes_up_are_asked_for(cluster: Topology, target: Target) -> None:
    timed = replace(cluster, networks=replace(cluster.networks, time_servers=("time.example.net",)))
    with pytest.raises(CannotPlan, match=r"blocks outbound udp 51820 \(KubeSpan\), udp 123 \(NTP\)"):
        steps(kept_in(timed, NEEDED[:1]), target, "bring-up")


def test_they_are_written_and_read_again_as_a_spec_and_through_terraform(
    cluster: Topology, tmp_path: Path
) -> None:
    cluster = kept_in(cluster)
    assert parse(dump(cluster)).of(Firewall) == cluster.of(Firewall)
    files = exported(cluster, Target.live(), "omni")
    for name in (OMNI, AWS):
        (tmp_path / name).write_text(files[name])
    imported = import_design(tmp_path / OMNI, tmp_path / AWS).topology
    assert exported(imported, Target.live(), "omni")[AWS] == files[AWS]
    assert "egress_rule" in files[AWS] and "everywhere" not in files[AWS]
