"""Tests of advice for impaired components: dead voters, combined states, paging and live probing."""

from __future__ import annotations

from pathlib import Path

import pytest

from fakes.probe_samples import (
    IDS,
    MACHINES,
    MASTERS,
    REFUSED,
    TIMED_OUT,
    UP,
    merge_samples,
    record_sparsely,
    sample_probe,
)
from meshlab.capacity.advise.escalation import DATA_OWNER, KEY_HOLDERS, OPERATOR
from meshlab.incident.advise.condition import (
    DEAD_VOTER,
    ClusterCondition,
    advise_on_condition,
    find_responders,
    infer_condition_from_recording,
)
from meshlab.incident.collect.observe.timeline_builder import samples_to_timeline
from meshlab.incident.current_state import infer_state_from_samples, is_probing_complete, read_final_state
from meshlab.incident.pipeline import analyse_files
from meshlab.model import Topology

VOTER_IDS = [IDS[name] for name in MASTERS]


def get_responders(condition: ClusterCondition, cluster: Topology) -> dict[str, bool]:
    """Return the people to page, and whether each is needed immediately."""
    return {
        responder.who: responder.at_once
        for responder in find_responders(condition, cluster, advise_on_condition(condition, cluster)[1])
    }


def test_dead_voters_count_until_removed(cluster: Topology) -> None:
    def list_voters(time: float) -> dict[str, list[str]]:
        return {"voters": [*VOTER_IDS, "a1", "a2", "a3"][: 6 if time < 50 else 5]}

    condition = infer_condition_from_recording(
        samples_to_timeline(record_sparsely({("etcd", "master-1"): list_voters}), cluster), cluster
    )
    assert condition.all_states == (("etcd", DEAD_VOTER), ("etcd", DEAD_VOTER))
    component_advice, (etcd, _) = advise_on_condition(condition, cluster)
    assert len(component_advice) == 1 and etcd.verdict.startswith("etcd has 3 of 5 voters and needs 3")


def make_member_list(*extra_members: str) -> str:
    regular = [
        f"{n}e1f0c5b7a2d4c31, started, master-{n}, https://10.20.{n}.11:2380, , false" for n in (1, 2, 3)
    ]
    extra = [
        f"a{n}0d73e15cb842f6, {member}, https://10.20.9.{n}:2380, , false"
        for n, member in enumerate(extra_members, 1)
    ]
    return "\n".join([*regular, *extra]) + "\n"


@pytest.mark.parametrize(
    ("files", "dead"),
    [
        ({"members.txt": make_member_list()}, 0),
        ({"members.txt": make_member_list("unstarted, ", "unstarted, ")}, 2),
        (
            {
                "members-before.txt": make_member_list(),
                "members.txt": make_member_list("started, old-7", "unstarted, "),
            },
            2,
        ),
    ],
)
def test_dead_voters_are_read_from_member_lists(
    cluster: Topology, tmp_path: Path, files: dict[str, str], dead: int
) -> None:
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    analyse_files([tmp_path / name for name in files], tmp_path / "incident", topology=cluster)
    assert read_final_state(tmp_path / "incident", cluster)[0].all_states == (("etcd", DEAD_VOTER),) * dead


def test_learner_state_does_not_hide_sealed_pod(cluster: Topology) -> None:
    changes = {("etcd", "master-2"): {"learner": True}, ("vault", "master-2"): {"sealed": True}}
    condition = infer_condition_from_recording(
        samples_to_timeline(record_sparsely(changes), cluster), cluster
    )
    assert [advice.now.margin for advice in advise_on_condition(condition, cluster)[1]] == [0, 0]


def test_stated_dead_voter_count_takes_precedence() -> None:
    stated = ClusterCondition.from_states((), [("etcd", DEAD_VOTER)])
    inferred = ClusterCondition.from_states((), [("etcd", "nospace"), *[("etcd", DEAD_VOTER)] * 2])
    assert stated.merge(inferred).all_states == (("etcd", DEAD_VOTER), ("etcd", "nospace"))


def test_full_etcd_is_reported_as_down(cluster: Topology) -> None:
    _, (etcd, vault) = advise_on_condition(ClusterCondition((), {"etcd": "nospace"}), cluster)
    assert "NOSPACE" in etcd.verdict and etcd.to_dict()["state"] == "down"
    assert vault.now.serving and not vault.full


def test_diskless_machine_is_replaced(cluster: Topology) -> None:
    _, groups = advise_on_condition(ClusterCondition(("master-2",), {"master-2": "diskless"}), cluster)
    assert [[action.kind for action in advice.actions] for advice in groups] == [["replace"], ["replace"]]


def test_rebuild_is_offered_only_if_quorum_is_unrecoverable(cluster: Topology) -> None:
    """With two of three disks wiped, removing the old members is impossible because it needs quorum."""
    diskless = ClusterCondition((), dict.fromkeys(MASTERS[:2], "diskless"))
    component_advice, (etcd, _) = advise_on_condition(diskless, cluster)
    assert [action.kind for action in etcd.actions] == ["rebuild"] and DATA_OWNER in get_responders(
        diskless, cluster
    )
    assert all(advice["do"].startswith("only when etcd has a quorum again") for advice in component_advice)
    _, (_, vault) = advise_on_condition(ClusterCondition((), dict.fromkeys(MASTERS[:2], "sealed")), cluster)
    assert not vault.now.serving and not vault.actions


@pytest.mark.parametrize(
    ("condition", "people"),
    [
        (ClusterCondition(), {}),
        (ClusterCondition((), {"master-2": "sealed"}), {KEY_HOLDERS: True}),
        (ClusterCondition((), {"etcd": "nospace"}), {OPERATOR: True}),
        (ClusterCondition((), {"worker-1": "no-kubelet"}), {OPERATOR: False}),
        (ClusterCondition(("worker-1",)), {"on-site staff at dc-1": True}),  # Solana's only replica
        (ClusterCondition(("master-2",)), {"the cloud account owner for us-east-1": True, KEY_HOLDERS: True}),
    ],
)
def test_condition_determines_responders(
    cluster: Topology, condition: ClusterCondition, people: dict[str, bool]
) -> None:
    assert get_responders(condition, cluster) == people


def test_probing_detects_earlier_removal(cluster: Topology) -> None:
    def probe_member(name: str, voters: list[str]) -> list:
        status = {"member_id": IDS[name], "leader": VOTER_IDS[0], "term": 2, "voters": voters}
        return sample_probe(
            "etcd", name, 6.0, lambda time: ("answered", {**status, "index": int(9 * time)}, 0.01)
        )

    def infer_states(voters: list[str]) -> dict[str, str]:
        refusing = sample_probe("etcd", "master-3", 6.0, lambda _: REFUSED)
        samples = merge_samples(
            probe_member("master-1", voters), probe_member("master-2", voters), refusing, end=6.0
        )
        return dict(infer_state_from_samples(samples, cluster)[0].states)

    assert infer_states(VOTER_IDS[:2]) == {"master-3": "removed"}
    assert infer_states(VOTER_IDS).get("master-3") != "removed"


def test_no_responses_produce_a_caveat(cluster: Topology) -> None:
    samples = merge_samples(
        *(sample_probe("machine", name, 6.0, lambda _: TIMED_OUT) for name in MACHINES), end=6.0
    )
    _, caveats = infer_state_from_samples(samples, cluster)
    assert caveats[0].startswith("no machine responded") and caveats[-2].startswith("vault ")
    assert all(chain in caveats[-1] for chain in ("solana", "ethereum", "tron"))


def test_probing_continues_until_all_machines_respond(cluster: Topology) -> None:
    """On a busy host, the first response of a healthy cluster can take more than 6 s."""

    def is_complete(elapsed_s: float, first_response_s: float) -> bool:
        runs = (
            sample_probe("machine", name, elapsed_s, lambda t: UP if t > first_response_s else TIMED_OUT)
            for name in MACHINES
        )
        return is_probing_complete(
            cluster, 6.0, samples_to_timeline(merge_samples(*runs, end=elapsed_s), cluster)
        )

    assert [is_complete(3.0, 0.0), is_complete(7.0, 0.0), is_complete(7.0, 9.0), is_complete(14.0, 9.0)] == [
        False,
        True,
        False,
        True,
    ]


def test_responders_list_their_components(cluster: Topology) -> None:
    condition = ClusterCondition(("worker-1",), {"master-2": "sealed"})
    responders = find_responders(condition, cluster, advise_on_condition(condition, cluster)[1])
    assert [responder.components for responder in responders] == [("worker-1",), ("master-2",)]
