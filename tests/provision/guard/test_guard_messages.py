"""The exact wording of guard verdicts, which operators use to decide on an override."""

from __future__ import annotations

from pathlib import Path

import pytest

from fakes.fake_operations import make_plan, make_step
from meshlab.base.messages.sanitize import join_names
from meshlab.model import RaftGroup, State, Topology
from meshlab.provision.guard.guard import Guard
from meshlab.provision.guard.membership import RaftMembers
from meshlab.provision.plan.step import Effect
from support.provision.guard_plans import make_maintenance_plan, make_reboot_step, with_five_voters

VOTERS = frozenset(("master-1", "master-2", "master-3"))
REFUSAL_PREFIX = "refused: the step takes master-3 down while "


def get_verdict_text(cluster: Topology, members: RaftMembers, *down: str) -> str:
    """Return the verdict on rebooting master-3, given these etcd members."""

    def read_members(group: RaftGroup) -> RaftMembers:
        return members if group.engine == "etcd" else RaftMembers.from_spec(group)

    return (
        Guard(cluster, lambda: down, read_members)
        .verdicts(make_maintenance_plan(make_reboot_step(Path(), "master-3")))[0]
        .text
    )


@pytest.mark.parametrize(
    ("members", "down", "prefix"),
    [
        (
            RaftMembers(VOTERS),
            (),
            "safe: etcd keeps 2 of 3 voters, needs 2; vault keeps 2 of 3 voters, needs 2",
        ),
        (
            RaftMembers(VOTERS, alarms=("NOSPACE",)),
            (),
            "safe: etcd keeps 2 of 3 voters, needs 2, active alarms: NOSPACE;",
        ),
        (
            RaftMembers(VOTERS),
            ("master-1",),
            REFUSAL_PREFIX + "master-1 is already down: etcd would have 1 of 3 voters and needs 2",
        ),
        (
            RaftMembers(VOTERS),
            ("master-1", "master-2"),
            REFUSAL_PREFIX + "master-1 and master-2 are already down: etcd has already lost quorum",
        ),
        (
            RaftMembers(VOTERS, frozenset({"master-2"})),
            (),
            REFUSAL_PREFIX + "master-2 is up but not participating in etcd: etcd would",
        ),
        (
            RaftMembers(VOTERS - {"master-1"}),
            (),
            REFUSAL_PREFIX + "master-1 is not voting in etcd: etcd would have 1 of 2 voters",
        ),
        (
            RaftMembers(VOTERS, unknown_voters=frozenset({"old"})),
            (),
            REFUSAL_PREFIX + "etcd includes old, which is not in the spec:",
        ),
    ],
)
def test_verdict_explains_unavailable_voters(
    cluster: Topology, members: RaftMembers, down: tuple[str, ...], prefix: str
) -> None:
    assert get_verdict_text(cluster, members, *down).startswith(prefix)


def test_quorum_loss_lists_only_affected_services(cluster: Topology) -> None:
    out = set(
        get_verdict_text(cluster, RaftMembers(VOTERS), "master-1")
        .partition("would be unavailable: ")[2]
        .split(", ")
    )
    assert {"etcd", "vault", "kubernetes-api"} <= out and out.isdisjoint({"solana", "master-1", "master-3"})


def test_thin_margin_suggests_remedy(cluster: Topology) -> None:
    five = with_five_voters(cluster)
    text = get_verdict_text(five, RaftMembers.from_spec(five.raft_groups[0]), "master-1")
    assert text.endswith("one failure away from losing quorum; bring back master-1 first")


def test_destroy_shows_first_step_without_quorum(cluster: Topology) -> None:
    names = sorted(VOTERS)
    removals = []
    for number, name in enumerate(names):
        removals.append(
            make_step(Path(), name, "named", *names[:number], effects=(Effect(name, after=State.DOWN),))
        )
    verdicts = Guard(cluster).verdicts(make_plan(*removals, purpose="destroy"))
    assert [(entry.ruling, "loses quorum" in entry.text) for entry in verdicts] == [
        ("declared", lost) for lost in (False, True, True)
    ]
    assert [entry["meanwhile"] for entry in verdicts[1].to_dict()["margins"]] == [-1, -1]


def test_names_are_joined_with_commas_and_conjunction() -> None:
    assert [join_names("abc"[:count]) for count in (1, 2, 3)] == ["a", "a and b", "a, b and c"]
