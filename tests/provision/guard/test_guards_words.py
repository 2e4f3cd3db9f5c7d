"""The exact wording of guard verdicts, which operators use to decide on an override."""

from __future__ import annotations

from pathlib import Path

import pytest

from fakes.fake_world import plan_of, step
from meshlab.model import RaftGroup, State, Topology
from meshlab.provision.guard.guard import Guard
from meshlab.provision.guard.membership import Members
from meshlab.provision.guard.rule import joined
from meshlab.provision.plan.step import Effect
from support.provision.guard_plans import five_masters, maintenance, reboot

THREE = frozenset(("master-1", "master-2", "master-3"))
TAKES = "refused: the step takes master-3 down while "


def said(cluster: Topology, members: Members, *down: str) -> str:
    """Return the verdict on rebooting master-3, given these etcd members."""

    def read_members(group: RaftGroup) -> Members:
        return members if group.engine == "etcd" else Members.as_planned(group)

    return (
        Guard(cluster, lambda: down, read_members).verdicts(maintenance(reboot(Path(), "master-3")))[0].text
    )


@pytest.mark.parametrize(
    ("members", "down", "prefix"),
    [
        (Members(THREE), (), "safe: etcd keeps 2 of 3 voters, needs 2; vault keeps 2 of 3 voters, needs 2"),
        (
            Members(THREE, alarms=("NOSPACE",)),
            (),
            "safe: etcd keeps 2 of 3 voters, needs 2, active alarms: NOSPACE;",
        ),
        (
            Members(THREE),
            ("master-1",),
            TAKES + "master-1 is already down: etcd would have 1 of 3 voters and needs 2",
        ),
        (
            Members(THREE),
            ("master-1", "master-2"),
            TAKES + "master-1 and master-2 are already down: etcd has already lost quorum",
        ),
        (
            Members(THREE, frozenset({"master-2"})),
            (),
            TAKES + "master-2 is up but not participating in etcd: etcd would",
        ),
        (
            Members(THREE - {"master-1"}),
            (),
            TAKES + "master-1 is not voting in etcd: etcd would have 1 of 2 voters",
        ),
        (
            Members(THREE, strangers=frozenset({"old"})),
            (),
            TAKES + "etcd includes old, which is not in the spec:",
        ),
    ],
)
def test_a_verdict_names_who_is_away_and_in_what_way(
    cluster: Topology, members: Members, down: tuple[str, ...], prefix: str
) -> None:
    assert said(cluster, members, *down).startswith(prefix)


def test_a_lost_quorum_is_told_with_the_services_that_go_with_it_and_no_others(cluster: Topology) -> None:
    out = set(said(cluster, Members(THREE), "master-1").partition("would be unavailable: ")[2].split(", "))
    assert {"etcd", "vault", "kubernetes-api"} <= out and out.isdisjoint({"solana", "master-1", "master-3"})


def test_a_margin_that_can_be_kept_is_told_with_the_way_to_keep_it(cluster: Topology) -> None:
    five = five_masters(cluster)
    text = said(five, Members.as_planned(five.raft_groups[0]), "master-1")
    assert text.endswith("one failure away from losing quorum; bring back master-1 first")


def test_a_destroy_says_from_which_step_on_the_quorum_is_gone(cluster: Topology) -> None:
    names = sorted(THREE)
    removals = []
    for number, name in enumerate(names):
        removals.append(
            step(Path(), name, "named", *names[:number], effects=(Effect(name, after=State.DOWN),))
        )
    verdicts = Guard(cluster).verdicts(plan_of(*removals, purpose="destroy"))
    assert [(entry.ruling, "loses quorum" in entry.text) for entry in verdicts] == [
        ("declared", lost) for lost in (False, True, True)
    ]
    assert [entry["meanwhile"] for entry in verdicts[1].to_dict()["margins"]] == [-1, -1]


def test_names_are_listed_as_a_person_would() -> None:
    assert [joined("abc"[:count]) for count in (1, 2, 3)] == ["a", "a and b", "a, b and c"]
