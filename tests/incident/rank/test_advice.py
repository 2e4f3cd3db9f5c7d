"""Tests of advice for impaired components: dead voters, combined states, paging and live probing."""

from __future__ import annotations

from pathlib import Path

import pytest

from fakes.watching import IDS, MACHINES, MASTERS, REFUSES, SILENT, UP, asked, situation, written
from meshlab.incident.advise.condition import DEAD, Condition, advised, to_wake, watched
from meshlab.incident.collect.observe.observed import observed
from meshlab.incident.look import at_the_end, enough, looked
from meshlab.incident.pipeline import gather
from meshlab.model import Topology
from meshlab.planning.advise.people import DATA_OWNER, KEY_HOLDERS, OPERATOR

OWN = [IDS[name] for name in MASTERS]


def woken(told: Condition, cluster: Topology) -> dict[str, bool]:
    """Return the people to page, and whether each is needed immediately."""
    return {
        responder.who: responder.at_once for responder in to_wake(told, cluster, advised(told, cluster)[1])
    }


def test_each_dead_voter_of_a_watch_counts_until_it_is_removed(cluster: Topology) -> None:
    def list_voters(time: float) -> dict[str, list[str]]:
        return {"voters": [*OWN, "a1", "a2", "a3"][: 6 if time < 50 else 5]}

    condition = watched(observed(situation({("etcd", "master-1"): list_voters}), cluster), cluster)
    assert condition.every == (("etcd", DEAD), ("etcd", DEAD))
    component_advice, (etcd, _) = advised(condition, cluster)
    assert len(component_advice) == 1 and etcd.verdict.startswith("etcd has 3 of 5 voters and needs 3")


def listing(*strangers: str) -> str:
    regular = [
        f"{n}e1f0c5b7a2d4c31, started, master-{n}, https://10.20.{n}.11:2380, , false" for n in (1, 2, 3)
    ]
    extra = [
        f"a{n}0d73e15cb842f6, {member}, https://10.20.9.{n}:2380, , false"
        for n, member in enumerate(strangers, 1)
    ]
    return "\n".join([*regular, *extra]) + "\n"


@pytest.mark.parametrize(
    ("files", "dead"),
    [
        ({"members.txt": listing()}, 0),
        ({"members.txt": listing("unstarted, ", "unstarted, ")}, 2),
        ({"members-before.txt": listing(), "members.txt": listing("started, old-7", "unstarted, ")}, 2),
    ],
)
def test_dead_voters_are_learnt_from_files(
    cluster: Topology, tmp_path: Path, files: dict[str, str], dead: int
) -> None:
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    gather([tmp_path / name for name in files], tmp_path / "incident", topology=cluster)
    assert at_the_end(tmp_path / "incident", cluster)[0].every == (("etcd", DEAD),) * dead


def test_a_learner_does_not_hide_the_sealed_pod_of_its_machine(cluster: Topology) -> None:
    changes = {("etcd", "master-2"): {"learner": True}, ("vault", "master-2"): {"sealed": True}}
    condition = watched(observed(situation(changes), cluster), cluster)
    assert [advice.now.margin for advice in advised(condition, cluster)[1]] == [0, 0]


def test_who_tells_how_many_voters_are_dead_is_believed() -> None:
    stated = Condition.of((), [("etcd", DEAD)])
    inferred = Condition.of((), [("etcd", "nospace"), *[("etcd", DEAD)] * 2])
    assert stated.joined(inferred).every == (("etcd", DEAD), ("etcd", "nospace"))


def test_a_full_etcd_is_not_said_to_serve(cluster: Topology) -> None:
    _, (etcd, vault) = advised(Condition((), {"etcd": "nospace"}), cluster)
    assert "NOSPACE" in etcd.verdict and etcd.to_dict()["state"] == "down"
    assert vault.now.serving and not vault.full


def test_a_machine_whose_disk_is_gone_is_not_brought_back_with_it(cluster: Topology) -> None:
    _, groups = advised(Condition(("master-2",), {"master-2": "diskless"}), cluster)
    assert [[action.kind for action in advice.actions] for advice in groups] == [["replace"], ["replace"]]


def test_a_rebuild_is_offered_only_where_no_cure_of_a_state_gives_a_quorum(cluster: Topology) -> None:
    """With two of three disks wiped, removing the old members is impossible because it needs quorum."""
    diskless = Condition((), dict.fromkeys(MASTERS[:2], "diskless"))
    component_advice, (etcd, _) = advised(diskless, cluster)
    assert [action.kind for action in etcd.actions] == ["rebuild"] and DATA_OWNER in woken(diskless, cluster)
    assert all(advice["do"].startswith("only when etcd has a quorum again") for advice in component_advice)
    _, (_, vault) = advised(Condition((), dict.fromkeys(MASTERS[:2], "sealed")), cluster)
    assert not vault.now.serving and not vault.actions


@pytest.mark.parametrize(
    ("condition", "people"),
    [
        (Condition(), {}),
        (Condition((), {"master-2": "sealed"}), {KEY_HOLDERS: True}),
        (Condition((), {"etcd": "nospace"}), {OPERATOR: True}),
        (Condition((), {"worker-1": "no-kubelet"}), {OPERATOR: False}),
        (Condition(("worker-1",)), {"on-site staff at dc-1": False}),
        (Condition(("master-2",)), {"the cloud account owner for us-east-1": True, KEY_HOLDERS: True}),
    ],
)
def test_condition_determines_responders(
    cluster: Topology, condition: Condition, people: dict[str, bool]
) -> None:
    assert woken(condition, cluster) == people


def test_a_look_knows_who_was_removed_before_it_began(cluster: Topology) -> None:
    def probe_member(name: str, voters: list[str]) -> list:
        status = {"member_id": IDS[name], "leader": OWN[0], "term": 2, "voters": voters}
        return asked("etcd", name, 6.0, lambda time: ("answered", {**status, "index": int(9 * time)}, 0.01))

    def infer_states(voters: list[str]) -> dict[str, str]:
        refusing = asked("etcd", "master-3", 6.0, lambda _: REFUSES)
        samples = written(
            probe_member("master-1", voters), probe_member("master-2", voters), refusing, end=6.0
        )
        return dict(looked(samples, cluster)[0].states)

    assert infer_states(OWN[:2]) == {"master-3": "removed"}
    assert infer_states(OWN).get("master-3") != "removed"


def test_a_look_that_hears_nobody_doubts_itself(cluster: Topology) -> None:
    samples = written(*(asked("machine", name, 6.0, lambda _: SILENT) for name in MACHINES), end=6.0)
    _, caveats = looked(samples, cluster)
    assert caveats[0].startswith("no machine responded") and caveats[-1].startswith("vault ")


def test_a_look_goes_on_while_a_machine_has_not_answered(cluster: Topology) -> None:
    """On a busy host, the first response of a healthy cluster can take more than 6 s."""

    def is_complete(after: float, first_answer: float) -> bool:
        runs = (
            asked("machine", name, after, lambda t: UP if t > first_answer else SILENT) for name in MACHINES
        )
        return enough(cluster, 6.0, observed(written(*runs, end=after), cluster))

    assert [is_complete(3.0, 0.0), is_complete(7.0, 0.0), is_complete(7.0, 9.0), is_complete(14.0, 9.0)] == [
        False,
        True,
        False,
        True,
    ]


def test_who_is_woken_is_told_for_which_parts(cluster: Topology) -> None:
    condition = Condition(("worker-1",), {"master-2": "sealed"})
    responders = to_wake(condition, cluster, advised(condition, cluster)[1])
    assert [responder.components for responder in responders] == [("worker-1",), ("master-2",)]
