"""The rules rank the causes of a recording from its probes and its logs together."""

from __future__ import annotations

import json
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
from simulated_recordings import simulate_recording

import meshlab
from fakes.probe_samples import (
    FAULT_START_S,
    IDS,
    MACHINES,
    MASTERS,
    REFUSED,
    TIMED_OUT,
    ResponseOverrides,
    record_sparsely,
    record_with_overrides,
    write_recording,
)
from meshlab.incident.advise.condition import advise_on_condition, infer_condition_from_recording
from meshlab.incident.collect.observe.margin import compute_quorum_margins
from meshlab.incident.collect.observe.timeline_builder import samples_to_timeline
from meshlab.incident.pipeline import analyse_files, analyse_recording
from meshlab.incident.report.quotes import CHANGED, read_quotes
from meshlab.incident.store.events import iter_events
from meshlab.model import InputError, Topology
from support.sample_incidents import get_first_cause, load_recording

EPOCH = 1_790_000_000.0
INSTANCE = "i-0123456789abcdef0"
MACHINE_LOST: ResponseOverrides = {
    (probe, "master-2"): TIMED_OUT for probe in ("machine", "etcd", "vault", "mesh")
}
MEMBERS_REMOVED: ResponseOverrides = {
    ("etcd", "master-3"): REFUSED,
    ("etcd", "master-2"): lambda time: REFUSED if time > 50 else {},
    ("etcd", "master-1"): lambda time: {"voters": [IDS[name] for name in MASTERS[: 2 if time < 50 else 1]]},
}


def format_timestamp(time: float) -> str:
    return datetime.fromtimestamp(EPOCH + time, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def make_asg_termination(time: float, address: str = "10.20.2.11") -> dict[str, str]:
    call = {
        "eventTime": format_timestamp(time),
        "eventSource": "ec2.amazonaws.com",
        "eventName": "TerminateInstances",
        "userIdentity": {"invokedBy": "autoscaling.amazonaws.com"},
        "requestParameters": {"instancesSet": {"items": [{"instanceId": INSTANCE}]}},
    }
    table = f"InstanceId            PrivateIpAddress  Name\n{INSTANCE}   {address}        -\n"
    return {"cloudtrail.jsonl": json.dumps(call) + "\n", "instances.txt": table}


def test_samples_are_stored_as_events(tmp_path: Path, cluster: Topology) -> None:
    samples = record_sparsely(MACHINE_LOST)
    incident = analyse_recording(write_recording(samples, tmp_path), cluster)
    sample_events = [entry for entry in iter_events(tmp_path) if entry["file"] == "samples.jsonl"]
    assert len(sample_events) == len(samples.items) + 2
    assert [
        entry["component"] for entry in sample_events if entry["kind"] and "silent" in entry["text"]
    ] == 4 * ["master-2"]
    assert incident.recorded_timeline is not None
    states = [
        [(entry.component, entry.state) for entry in timeline.intervals]
        for timeline in (incident.recorded_timeline, samples_to_timeline(samples, cluster))
    ]
    assert states[0] == states[1]


def test_timeline_entries_have_bounds_and_evidence(cluster: Topology) -> None:
    timeline = samples_to_timeline(
        record_with_overrides({("vault", "master-2"): lambda time: {"sealed": time < 40}}), cluster
    )
    _, sealed, _ = timeline.get_intervals("vault")
    (event,) = [entry for entry in timeline.events if entry.kind == "seal"]
    for (earliest, latest), true in (
        (sealed.start_bounds, FAULT_START_S),
        (sealed.end_bounds, 40.0),
        (event.span, FAULT_START_S),
    ):
        assert earliest <= true <= latest <= earliest + 0.6
    assert all(len(entry.evidence) == len(entry.values) and all(entry.evidence) for entry in timeline.series)
    assert type(timeline).from_dict(timeline.to_dict()) == timeline


def test_log_added_later_explains_machine_loss(tmp_path: Path, cluster: Topology) -> None:
    before = load_recording(record_sparsely(MACHINE_LOST), cluster, tmp_path)
    assert before.title.endswith("Ongoing: master-2 is down, for 1 min 10 s.")
    for name, text in (make_asg_termination(FAULT_START_S - 40) | {"photo.png": 50 * "\x01\x02"}).items():
        (tmp_path / "logs" / name).write_text(text)

    incident = meshlab.load_incident(tmp_path)

    assert get_first_cause(incident) == ("terminated-by-asg", ["master-2"])
    assert set(incident.logs(cause=1)["file"]) >= {"logs/cloudtrail.jsonl", "samples.jsonl"}
    assert any("logs/photo.png" in note for note in incident.notes)


@pytest.mark.parametrize(
    "lines", [make_asg_termination(-3000.0), make_asg_termination(FAULT_START_S, "10.20.3.11")]
)
def test_log_of_other_time_or_machine_is_not_the_reason(
    tmp_path: Path, cluster: Topology, lines: dict[str, str]
) -> None:
    incident = load_recording(record_sparsely(MACHINE_LOST), cluster, tmp_path, lines)
    assert get_first_cause(incident) == ("machine-lost", ["master-2"])


def test_wiped_disk_explains_restart(tmp_path: Path, cluster: Topology) -> None:
    old = IDS["master-2"]
    urls = ["https://10.20.2.11:2380"]
    recovered_at = FAULT_START_S + 40
    lines = (
        (FAULT_START_S, "peer became inactive", {"peer-id": old}),
        (recovered_at, "removed member", {"removed-remote-peer-id": old, "removed-remote-peer-urls": urls}),
        (recovered_at, "added member", {"added-peer-id": "554918031e067ecc", "added-peer-peer-urls": urls}),
    )
    log = "".join(
        json.dumps({"level": "info", "ts": format_timestamp(time), "msg": text, **fields}) + "\n"
        for time, text, fields in lines
    )
    after_reboot = {"machine": {"boot_id": "5d1c2ae3-11f5-43e0-b85d-e269ef75497e"}, "vault": {"sealed": True}}
    changes: ResponseOverrides = {
        key: lambda time, then=after_reboot.get(key[0], {}): TIMED_OUT if time < recovered_at else then
        for key in MACHINE_LOST
    }
    incident = load_recording(record_sparsely(changes), cluster, tmp_path, {"etcd-master-1.log": log})
    assert get_first_cause(incident) == ("diskless", ["master-2"])


def test_omni_machine_log_explains_loss(tmp_path: Path, cluster: Topology) -> None:
    """A lost machine cannot serve its log, but Omni stores its last lines under its UUID."""
    uuid = "5d1c2ae3-11f5-43e0-b85d-e269ef75497e"
    folder = write_recording(record_sparsely(MACHINE_LOST), tmp_path)
    panic = {"clock": 9, "facility": "kern", "priority": "emerg", "seq": 9, "talos-level": "error"}
    panic |= {
        "msg": "Kernel panic - not syncing: Fatal exception",
        "talos-time": format_timestamp(FAULT_START_S),
    }
    metadata = {"type": "MachineStatuses.omni.sidero.dev", "id": uuid, "updated": format_timestamp(0.0)}
    status = {"metadata": metadata | {"labels": {"omni.sidero.dev/hostname": "master-2"}}, "spec": {}}
    (folder / "logs/omni/machine-logs").mkdir(parents=True)
    for name, record in ((f"machine-logs/{uuid}.log", panic), ("machines.json", status)):
        (folder / "logs/omni" / name).write_text(json.dumps(record) + "\n")
    analyse_recording(folder, cluster)
    assert get_first_cause(meshlab.load_incident(folder)) == ("kernel-failed", ["master-2"])


def test_log_explains_what_the_probes_cannot(tmp_path: Path, cluster: Topology) -> None:
    api_down = record_sparsely({("kubernetes-api", "kubernetes-api"): REFUSED})
    error = (
        "x509: certificate has expired or is not yet valid: "
        f"current time {{}} is after {format_timestamp(FAULT_START_S)}"
    )
    records = (
        {
            "level": "warn",
            "ts": format_timestamp(time),
            "msg": "rejected connection",
            "error": error.format(format_timestamp(time)),
        }
        for time in (FAULT_START_S + 1, 50.0, 88.0)
    )
    logs = {"etcd-master-1.log": "".join(json.dumps(entry) + "\n" for entry in records)}
    assert "cause unknown" in load_recording(api_down, cluster, tmp_path / "probes").title
    assert get_first_cause(load_recording(api_down, cluster, tmp_path / "both", logs))[0] == "certificate"


@pytest.mark.parametrize(("time", "first"), [(40.0, "audit-blocked"), (-600.0, "")])
def test_invisible_fault_counts_only_during_recording(
    tmp_path: Path, cluster: Topology, time: float, first: str
) -> None:
    log = f"{format_timestamp(time)[:-1]}.000Z [ERROR] core: failed to audit request: path=kv/data/app\n"
    incident = load_recording(record_sparsely({}), cluster, tmp_path, {"vault-master-1.log": log})
    assert get_first_cause(incident)[0] == first


def test_recording_merges_with_other_files(tmp_path: Path, cluster: Topology) -> None:
    recording = write_recording(record_sparsely(MACHINE_LOST), tmp_path / "watch")
    logs = tmp_path / "saved"
    analyse_recording(recording, cluster, about={"profile": "live"})
    logs.mkdir()
    for name, text in make_asg_termination(FAULT_START_S - 5).items():
        (logs / name).write_text(text)

    analyse_files([recording, logs], tmp_path / "both")

    assert get_first_cause(meshlab.load_incident(tmp_path / "both"))[0] == "terminated-by-asg"
    without_spec = analyse_files([recording / "samples.jsonl"], tmp_path / "alone").incident
    assert without_spec.recorded_timeline is None and "--spec" in without_spec.not_collected[0]


def test_modified_source_is_not_quoted(tmp_path: Path, cluster: Topology) -> None:
    analyse_recording(write_recording(record_sparsely({}), tmp_path, make_asg_termination(5.0)), cluster)
    copy = tmp_path / "sources/logs/cloudtrail.jsonl"
    location = "logs/cloudtrail.jsonl:1"
    assert "autoscaling" in read_quotes(tmp_path, tmp_path / "sources", [location])[location]
    copy.write_text(copy.read_text().replace("autoscaling", "somebody-ok"))
    assert read_quotes(tmp_path, tmp_path / "sources", [location]) == {location: CHANGED}
    with pytest.raises(InputError, match="was changed since it was read"):
        next(iter_events(tmp_path))


def make_peer_states(name: str, down: str) -> dict[str, Any]:
    return {"peers": {other: "down" if other == down else "up" for other in MACHINES if other != name}}


NO_TUNNEL = {
    ("mesh", a): make_peer_states(a, b) for a, b in (("master-1", "worker-2"), ("worker-2", "master-1"))
}
STUCK_LEARNER = {
    ("etcd", "master-2"): {"learner": True},
    ("etcd", "master-1"): {"voters": [IDS["master-1"], IDS["master-3"]], "learners": [IDS["master-2"]]},
}
STALLED_CHAIN = {("chain", "tron"): lambda time: {"healthy": False, "syncing": True, "lag": time / 3}}


@pytest.mark.parametrize(
    ("changes", "kind", "components"),
    [
        (STUCK_LEARNER, "learner-stuck", ["master-2"]),
        (STALLED_CHAIN, "chain-stands", ["tron"]),
        (NO_TUNNEL, "mesh-pair-down", ["master-1", "worker-2"]),
    ],
)
def test_fault_shown_by_probe_response_ranks_first(
    cluster: Topology, changes: ResponseOverrides, kind: str, components: list[str], tmp_path: Path
) -> None:
    incident = load_recording(record_sparsely(changes), cluster, tmp_path)
    assert get_first_cause(incident) == (kind, components)
    assert incident.causes().loc[1, "evidence"].startswith("samples.jsonl")


@pytest.mark.parametrize(
    ("changes", "group"),
    [
        ({("etcd", "master-2"): {"learner": True}}, "etcd"),
        ({("etcd", "master-2"): REFUSED}, "etcd"),
        (MEMBERS_REMOVED, "etcd"),
        ({("vault", "master-2"): {"sealed": True}}, "vault"),
    ],
)
def test_margin_uses_reported_membership(cluster: Topology, changes: ResponseOverrides, group: str) -> None:
    exhausted = [
        margin
        for margin in compute_quorum_margins(cluster, samples_to_timeline(record_sparsely(changes), cluster))
        if margin.spare < 1
    ]
    assert [(margin.group, margin.spare, round(margin.seconds)) for margin in exhausted] == [(group, 0, 70)]


def test_second_lost_member_starts_new_interval(cluster: Topology) -> None:
    timeline = samples_to_timeline(record_sparsely(MEMBERS_REMOVED), cluster)
    assert ["master-2" in entry.cause for entry in timeline.get_intervals("etcd")[1:]] == [False, True]
    _, (etcd, _) = advise_on_condition(infer_condition_from_recording(timeline, cluster), cluster)
    assert etcd.now.serving and not etcd.actions


def test_rejected_certificate_outranks_plain_exit(cluster: Topology, tmp_path: Path) -> None:
    record = {
        "level": "warn",
        "msg": "prober detected unhealthy status",
        "error": "remote error: tls: bad certificate",
    }
    log = "".join(
        json.dumps({"ts": format_timestamp(FAULT_START_S + offset_s), **record}) + "\n"
        for offset_s in range(2, 30, 3)
    )
    samples = record_sparsely({("etcd", "master-3"): REFUSED})
    incident = load_recording(samples, cluster, tmp_path, {"etcd-master-3.log": log})
    assert get_first_cause(incident) == ("certificate-shown", ["master-3"])


SIMULATED_FAULTS = {
    "fail: master-1": ("machine-lost", ["master-1"]),
    "fail: worker-1": ("machine-lost", ["worker-1"]),
    "fail: kubelet, machine: worker-1": ("kubelet-away", ["worker-1"]),
    "fill: etcd": ("nospace", ["etcd"]),
    "seal: vault, machine: master-2": ("sealed", ["master-2"]),
    "remove: etcd, machine: master-3": ("removed-alive", ["master-3"]),
    "lose-disk: worker-1": ("disk-lost", ["worker-1"]),
}
SEEDS = [0, *(pytest.param(seed, marks=pytest.mark.nightly) for seed in range(1, 10))]


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("fault", SIMULATED_FAULTS)
def test_fault_that_the_probes_show_is_named(
    cluster: Topology, fault: str, seed: int, tmp_path: Path
) -> None:
    incident = load_recording(simulate_recording(cluster, fault, seed), cluster, tmp_path)
    assert get_first_cause(incident) == SIMULATED_FAULTS[fault]
    assert incident.ongoing


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("fault", ["fail: omni", "fail: kubernetes-api", "stall-disk: master-1"])
def test_fault_without_a_rule_is_not_guessed(
    cluster: Topology, fault: str, seed: int, tmp_path: Path
) -> None:
    incident = load_recording(simulate_recording(cluster, fault, seed), cluster, tmp_path)
    assert "cause unknown" in incident.title
    assert incident.scenario is None
