"""Tests of ranking causes from a recording and logs together."""

from __future__ import annotations

import json
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

from fakes.watching import BEGINS_S, IDS, MACHINES, MASTERS, REFUSES, SILENT, Changes, kept, situation
from meshlab.incident.advise.condition import advised, watched
from meshlab.incident.advise.watched import document
from meshlab.incident.cases import entries_of
from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.collect.observe.margin import margins
from meshlab.incident.collect.observe.observed import observed
from meshlab.incident.pipeline import gather, of_watch, read_incident
from meshlab.incident.post_mortem import post_mortem
from meshlab.incident.rank.joined import _each_once, explained
from meshlab.incident.record import Incident, from_samples
from meshlab.incident.report.actions import actions
from meshlab.incident.report.markdown import markdown
from meshlab.incident.report.quotes import CHANGED, quoted
from meshlab.incident.store.events import events
from meshlab.model import InputError, Topology

pytestmark = pytest.mark.usefixtures("shared_simulations")

EPOCH = 1_790_000_000.0
INSTANCE = "i-0123456789abcdef0"
LOST: Changes = {(probe, "master-2"): SILENT for probe in ("machine", "etcd", "vault", "mesh")}
REMOVED: Changes = {
    ("etcd", "master-3"): REFUSES,
    ("etcd", "master-2"): lambda time: REFUSES if time > 50 else {},
    ("etcd", "master-1"): lambda time: {"voters": [IDS[name] for name in MASTERS[: 2 if time < 50 else 1]]},
}


def stamp(time: float) -> str:
    return datetime.fromtimestamp(EPOCH + time, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def ended_by_its_group(time: float, address: str = "10.20.2.11") -> dict[str, str]:
    call = {
        "eventTime": stamp(time),
        "eventSource": "ec2.amazonaws.com",
        "eventName": "TerminateInstances",
        "userIdentity": {"invokedBy": "autoscaling.amazonaws.com"},
        "requestParameters": {"instancesSet": {"items": [{"instanceId": INSTANCE}]}},
    }
    table = f"InstanceId            PrivateIpAddress  Name\n{INSTANCE}   {address}        -\n"
    return {"cloudtrail.jsonl": json.dumps(call) + "\n", "instances.txt": table}


def ranked(incident: Incident) -> dict[str, Any]:
    ranking = document(explained(incident), incident.timeline, incident.topology)
    probabilities = (
        *(cause["probability"] for cause in ranking["causes"]),
        ranking["none_of_these"],
        ranking["nothing_failed"],
    )
    assert sum(probabilities) == pytest.approx(1.0)
    return ranking


def test_a_sample_is_a_record_like_any_line(tmp_path: Path, cluster: Topology) -> None:
    samples = situation(LOST)
    incident = of_watch(kept(samples, tmp_path), cluster)
    sample_events = [entry for entry in events(tmp_path) if entry["file"] == "samples.jsonl"]
    assert len(sample_events) == len(samples.items) + 2
    assert [
        entry["component"] for entry in sample_events if entry["kind"] and "silent" in entry["text"]
    ] == 4 * ["master-2"]
    assert incident.watched is not None
    states = [
        [(entry.component, entry.state) for entry in timeline.intervals]
        for timeline in (incident.watched, observed(samples, cluster))
    ]
    assert states[0] == states[1]


def test_starts_ends_events_and_series_say_how_well_they_are_known_and_by_what(cluster: Topology) -> None:
    timeline = observed(situation({("vault", "master-2"): lambda time: {"sealed": time < 40}}), cluster)
    _, sealed, _ = timeline.of("vault")
    (event,) = [entry for entry in timeline.events if entry.kind == "seal"]
    for (earliest, latest), true in ((sealed.began, BEGINS_S), (sealed.ended, 40.0), (event.span, BEGINS_S)):
        assert earliest <= true <= latest <= earliest + 0.6
    assert all(len(entry.evidence) == len(entry.values) and all(entry.evidence) for entry in timeline.series)
    assert type(timeline).from_dict(timeline.to_dict()) == timeline


def test_a_line_says_why_a_machine_was_lost_also_where_it_is_laid_in_later(
    tmp_path: Path, cluster: Topology
) -> None:
    folder = kept(situation(LOST), tmp_path)
    assert ranked(of_watch(folder, cluster, notes="paged"))["causes"][0]["kind"] == "machine-lost"
    for name, text in (ended_by_its_group(BEGINS_S - 40) | {"photo.png": 50 * "\x01\x02"}).items():
        (folder / "logs" / name).write_text(text)

    result = post_mortem(folder, replicates=20)

    first = result.to_dict()["causes"][0]
    assert (first["kind"], first["components"]) == ("terminated-by-asg", ["master-2"])
    assert first["chain"][1] == {
        "kind": "machine-lost",
        "components": ["master-2"],
        "caused_by": "terminated-by-asg",
    }
    assert {entry["file"] for entry in first["for"]} >= {"logs/cloudtrail.jsonl", "samples.jsonl"}
    assert result.incident.notes == "paged" and "logs/photo.png" in result.incident.not_collected[0]
    assert result.incident.timeline.begins == pytest.approx(-20.0, abs=2.0)
    assert FAULTS["terminated-by-asg"].describe("master-2") in result.report.title
    assert "(sources/logs/cloudtrail.jsonl" in markdown(result.report, at=folder)


@pytest.mark.parametrize("lines", [ended_by_its_group(-3000.0), ended_by_its_group(BEGINS_S, "10.20.3.11")])
def test_a_line_of_another_time_or_machine_is_no_reason(
    tmp_path: Path, cluster: Topology, lines: dict[str, str]
) -> None:
    first = ranked(of_watch(kept(situation(LOST), tmp_path, lines), cluster))["causes"][0]
    assert (first["kind"], first["components"]) == ("machine-lost", ["master-2"])


@pytest.mark.parametrize(
    ("pod", "kinds"), [("ethereum-0", ["no-place", "process-lost"]), ("tron-0", ["process-lost"])]
)
def test_what_is_said_of_a_pod_stands_behind_the_loss_of_its_workload(
    tmp_path: Path, cluster: Topology, pod: str, kinds: list[str]
) -> None:
    event = {
        "kind": "Event",
        "apiVersion": "v1",
        "metadata": {"name": f"{pod}.1"},
        "involvedObject": {"kind": "Pod", "name": pod},
        "reason": "FailedScheduling",
        "message": "0/6 nodes are available: 1 node(s) were unschedulable",
        "lastTimestamp": stamp(BEGINS_S + 1),
    }
    lost = situation({("chain", "ethereum"): REFUSES})
    ranking = ranked(of_watch(kept(lost, tmp_path, {"events.json": json.dumps(event) + "\n"}), cluster))
    assert ranking["causes"][0]["kinds"] == kinds


def test_an_empty_disk_stands_behind_the_restart_of_its_machine(tmp_path: Path, cluster: Topology) -> None:
    old = IDS["master-2"]
    urls = ["https://10.20.2.11:2380"]
    recovered_at = BEGINS_S + 40
    lines = (
        (BEGINS_S, "peer became inactive", {"peer-id": old}),
        (recovered_at, "removed member", {"removed-remote-peer-id": old, "removed-remote-peer-urls": urls}),
        (recovered_at, "added member", {"added-peer-id": "554918031e067ecc", "added-peer-peer-urls": urls}),
    )
    log = "".join(
        json.dumps({"level": "info", "ts": stamp(time), "msg": text, **fields}) + "\n"
        for time, text, fields in lines
    )
    after_reboot = {"machine": {"boot_id": "5d1c2ae3-11f5-43e0-b85d-e269ef75497e"}, "vault": {"sealed": True}}
    changes: Changes = {
        key: lambda time, then=after_reboot.get(key[0], {}): SILENT if time < recovered_at else then
        for key in LOST
    }
    ranking = ranked(of_watch(kept(situation(changes), tmp_path, {"etcd-master-1.log": log}), cluster))
    assert ranking["causes"][0]["kinds"] == ["diskless", "machine-restarted"]


def test_what_omni_kept_of_a_lost_machine_by_its_uuid_says_why(tmp_path: Path, cluster: Topology) -> None:
    """A lost machine cannot serve its log, but Omni stores its last lines under its UUID."""
    uuid = "5d1c2ae3-11f5-43e0-b85d-e269ef75497e"
    folder = kept(situation(LOST), tmp_path)
    panic = {"clock": 9, "facility": "kern", "priority": "emerg", "seq": 9, "talos-level": "error"}
    panic |= {"msg": "Kernel panic - not syncing: Fatal exception", "talos-time": stamp(BEGINS_S)}
    metadata = {"type": "MachineStatuses.omni.sidero.dev", "id": uuid, "updated": stamp(0.0)}
    status = {"metadata": metadata | {"labels": {"omni.sidero.dev/hostname": "master-2"}}, "spec": {}}
    (folder / "logs/omni/machine-logs").mkdir(parents=True)
    for name, record in ((f"machine-logs/{uuid}.log", panic), ("machines.json", status)):
        (folder / "logs/omni" / name).write_text(json.dumps(record) + "\n")
    first = ranked(of_watch(folder, cluster))["causes"][0]
    assert (first["kinds"], first["components"]) == (["kernel-failed", "machine-lost"], ["master-2"])


def test_a_line_names_what_no_simulation_plays(tmp_path: Path, cluster: Topology) -> None:
    api_down = situation({("kubernetes-api", "kubernetes-api"): REFUSES})
    error = f"x509: certificate has expired or is not yet valid: current time {{}} is after {stamp(BEGINS_S)}"
    records = (
        {"level": "warn", "ts": stamp(time), "msg": "rejected connection", "error": error.format(stamp(time))}
        for time in (BEGINS_S + 1, 50.0, 88.0)
    )
    logs = {"etcd-master-1.log": "".join(json.dumps(entry) + "\n" for entry in records)}
    assert ranked(from_samples(api_down, cluster, "night"))["none_of_these"] > 0.5

    ranking = ranked(of_watch(kept(api_down, tmp_path, logs), cluster))

    assert ranking["causes"][0]["kind"] == "certificate" and ranking["advice"]
    assert 0.02 < ranking["none_of_these"] < ranking["causes"][0]["probability"]


@pytest.mark.parametrize(("time", "first"), [(40.0, "audit-blocked"), (-600.0, "nothing")])
def test_a_line_names_what_no_watch_sees_unless_it_is_of_another_time(
    tmp_path: Path, cluster: Topology, time: float, first: str
) -> None:
    log = f"{stamp(time)[:-1]}.000Z [ERROR] core: failed to audit request: path=kv/data/app\n"
    ranking = ranked(of_watch(kept(situation({}), tmp_path, {"vault-master-1.log": log}), cluster))
    assert entries_of(ranking)[0]["kind"] == first


def test_a_watch_is_read_with_other_files_into_one_incident(tmp_path: Path, cluster: Topology) -> None:
    recording = kept(situation(LOST), tmp_path / "watch")
    logs = tmp_path / "saved"
    of_watch(recording, cluster, about={"profile": "live"})
    logs.mkdir()
    for name, text in ended_by_its_group(BEGINS_S - 5).items():
        (logs / name).write_text(text)

    gather([recording, logs], tmp_path / "both")

    assert ranked(read_incident(tmp_path / "both"))["causes"][0]["kind"] == "terminated-by-asg"
    without_spec = gather([recording / "samples.jsonl"], tmp_path / "alone").incident
    assert without_spec.watched is None and "--spec" in without_spec.not_collected[0]


def test_a_copy_that_was_changed_is_quoted_no_more(tmp_path: Path, cluster: Topology) -> None:
    of_watch(kept(situation({}), tmp_path, ended_by_its_group(5.0)), cluster)
    copy = tmp_path / "sources/logs/cloudtrail.jsonl"
    location = "logs/cloudtrail.jsonl:1"
    assert "autoscaling" in quoted(tmp_path, tmp_path / "sources", [location])[location]
    copy.write_text(copy.read_text().replace("autoscaling", "somebody-ok"))
    assert quoted(tmp_path, tmp_path / "sources", [location]) == {location: CHANGED}
    with pytest.raises(InputError, match="was changed since it was read"):
        next(events(tmp_path))


def peers_of(name: str, down: str) -> dict[str, Any]:
    return {"peers": {other: "down" if other == down else "up" for other in MACHINES if other != name}}


NO_TUNNEL = {("mesh", a): peers_of(a, b) for a, b in (("master-1", "worker-2"), ("worker-2", "master-1"))}
WITHOUT_THE_THIRD = {"voters": [IDS["master-1"], IDS["master-2"]], "learners": []}
LEARNS = {
    ("etcd", "master-2"): {"learner": True},
    ("etcd", "master-1"): {"voters": [IDS["master-1"], IDS["master-3"]], "learners": [IDS["master-2"]]},
}
STANDS = {("chain", "tron"): lambda time: {"healthy": False, "syncing": True, "lag": time / 3}}


@pytest.mark.parametrize(
    ("changes", "kind", "components"),
    [
        (LEARNS, "learner-stuck", ["master-2"]),
        (
            {("etcd", "master-3"): REFUSES, ("etcd", "master-1"): WITHOUT_THE_THIRD},
            "removed-alive",
            ["master-3"],
        ),
        (STANDS, "chain-stands", ["tron"]),
        (NO_TUNNEL, "mesh-pair-down", ["master-1", "worker-2"]),
    ],
)
def test_what_an_answer_says_by_itself_comes_first(
    cluster: Topology, changes: Changes, kind: str, components: list[str]
) -> None:
    first = ranked(from_samples(situation(changes), cluster, "night"))["causes"][0]
    assert (first["kind"], first["components"], first["alike"]) == (kind, components, [])
    assert first["for"][0]["file"] == "samples.jsonl"


@pytest.mark.parametrize(
    ("changes", "group"),
    [
        ({("etcd", "master-2"): {"learner": True}}, "etcd"),
        ({("etcd", "master-2"): REFUSES}, "etcd"),
        (REMOVED, "etcd"),
        ({("vault", "master-2"): {"sealed": True}}, "vault"),
    ],
)
def test_the_margin_counts_voters_by_what_members_say(
    cluster: Topology, changes: Changes, group: str
) -> None:
    exhausted = [
        margin for margin in margins(cluster, observed(situation(changes), cluster)) if margin.spare < 1
    ]
    assert [(margin.group, margin.spare, round(margin.seconds)) for margin in exhausted] == [(group, 0, 70)]


def test_a_second_lost_member_does_not_hide_behind_the_first(cluster: Topology) -> None:
    timeline = observed(situation(REMOVED), cluster)
    assert ["master-2" in entry.cause for entry in timeline.of("etcd")[1:]] == [False, True]
    _, (etcd, _) = advised(watched(timeline, cluster), cluster)
    assert etcd.now.serving and not etcd.actions


@pytest.mark.parametrize(("then_s", "in_recording"), [(-800.0, False), (30.0, True)])
def test_undated_panic_precedes_following_lines(
    cluster: Topology, tmp_path: Path, then_s: float, in_recording: bool
) -> None:
    def make_election_line(time: float, term: int) -> str:
        return json.dumps({"level": "info", "ts": stamp(time), "msg": f"ab became leader at term {term}"})

    panic = (
        "panic: tocommit(90) is out of range [lastIndex(7)]. Was the raft log corrupted, truncated, or lost?"
    )
    log = "\n".join((make_election_line(-900.0, 1), panic, make_election_line(then_s, 2), ""))
    ranking = ranked(of_watch(kept(situation({}), tmp_path, {"etcd-master-3.log": log}), cluster))
    assert any(cause["kind"] == "lost-log" for cause in ranking["causes"]) is in_recording


def test_a_member_that_tells_of_its_refused_certificate_did_not_merely_end(
    cluster: Topology, tmp_path: Path
) -> None:
    record = {
        "level": "warn",
        "msg": "prober detected unhealthy status",
        "error": "remote error: tls: bad certificate",
    }
    log = "".join(
        json.dumps({"ts": stamp(BEGINS_S + offset_s), **record}) + "\n" for offset_s in range(2, 30, 3)
    )
    samples = situation({("etcd", "master-3"): REFUSES})
    first = ranked(of_watch(kept(samples, tmp_path, {"etcd-master-3.log": log}), cluster))["causes"][0]
    assert (first["kind"], first["components"]) == ("certificate-shown", ["master-3"])


@pytest.mark.parametrize(("silent_s", "lost"), [(2.9, False), (10.0, True)])
def test_who_missed_only_the_last_questions_is_asked_again_and_not_replaced(
    cluster: Topology, silent_s: float, lost: bool
) -> None:
    since = situation({}).horizon - silent_s
    late = {
        (probe, name): lambda time: SILENT if time > since else {}
        for probe, _ in LOST
        for name in MASTERS[:2]
    }
    incident = from_samples(situation(late), cluster, "night")
    texts = [
        action.text for action in actions(incident, explained(incident), ()) if action.kind in ("now", "wake")
    ]
    assert ("bring back or replace master-1, master-2" in texts) is lost
    assert (texts == ["probe master-1, master-2 again before restarting or draining any node"]) is not lost


def test_a_fault_that_is_named_and_stands_behind_a_simulated_one_is_one_entry(
    cluster: Topology, tmp_path: Path
) -> None:
    explanation = explained(
        of_watch(kept(situation(LOST), tmp_path, ended_by_its_group(BEGINS_S - 40)), cluster)
    )
    lost = replace(explanation.best, probability=0.25)
    reason = explanation.best.behind
    assert reason is not None
    less, more = (replace(reason, probability=share) for share in (0.125, 0.5))
    other = replace(more, proof=("another.log:1",))
    assert _each_once([lost], [less, other]) == ([replace(lost, probability=0.375)], [other])
    assert _each_once([lost], [more]) == ([], [replace(more, probability=0.75)])
