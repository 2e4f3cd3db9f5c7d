"""Each occurrence of a fault is a separate finding and episode, and ends at its recovery."""

from __future__ import annotations

import json
import random
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from detector_harness import EMPTY_TOPOLOGY, make_detector, run_detectors

from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.detect.interface import UNKNOWN_TIME, Evidence, IncidentFinding
from meshlab.incident.detect.kubernetes.api import detect_single_api_server_failures
from meshlab.incident.episodes.consequences import EVERYWHERE, LATER_S, SLACK_S, Consequences
from meshlab.incident.pipeline import analyse_files
from meshlab.incident.store.rows import EvidenceRow
from meshlab.model import State

DAY = 86_400
MEMBER_1 = "1ad0c5b7a2d4c311"
MEMBER_2 = "2bf21d07e5a84c22"
LineFactory = Callable[[int], str]


def format_timestamp(second: int) -> str:
    return f"{datetime(2026, 5, 2, tzinfo=UTC) + timedelta(seconds=second):%Y-%m-%dT%H:%M:%S}.000Z"


def make_vault_line(text: str) -> LineFactory:
    return lambda at: f"{format_timestamp(at)} [ERROR] {text}\n"


def make_etcd_line(message: str, **fields: str) -> LineFactory:
    named = {name.replace("_", "-"): value for name, value in fields.items()}
    return lambda at: (
        json.dumps({"level": "warn", "ts": format_timestamp(at), "msg": message, **named}) + "\n"
    )


def make_dmesg_line(text: str) -> LineFactory:
    return lambda at: (
        f"{'user' if '[talos]' in text else 'kern'}: warning: [{format_timestamp(at)}]: {text}\n"
    )


def make_append_error(server: str, error: str = "i/o timeout") -> LineFactory:
    peer = f'peer="{{Voter {server} {server}:8201}}"'
    return make_vault_line(
        f'storage.raft: failed to appendEntries to: {peer} error="dial tcp {server}:8201: {error}"'
    )


REPLICATION_RESUMED = make_vault_line(
    'storage.raft: pipelining replication: peer="{Voter vault-1 vault-1:8201}"'
)
HEALTHY = "[talos] service[{}](Running): Health check successful"
CASES: dict[str, tuple[str, LineFactory, LineFactory | None]] = {
    "vault-peer": ("vault-0", make_append_error("vault-1"), REPLICATION_RESUMED),
    "peers-unreached": (
        "vault-0",
        lambda at: make_append_error("vault-1")(at) + make_append_error("vault-2")(at + 1),
        None,
    ),
    "vault-ended": (
        "vault-0",
        make_append_error("vault-1", "connect: connection refused"),
        REPLICATION_RESUMED,
    ),
    "sealed": (
        "vault-0",
        make_vault_line("core: vault is sealed"),
        make_vault_line("core: vault is unsealed"),
    ),
    "nospace": (
        "etcd-master-1",
        make_etcd_line("alarm raised", alarm="NOSPACE"),
        make_etcd_line("alarm disarmed", alarm="NOSPACE"),
    ),
    "peer-lost": (
        "etcd-master-1",
        make_etcd_line("lost TCP streaming connection with remote peer", remote_peer_id=MEMBER_2),
        make_etcd_line("peer became active", peer_id=MEMBER_2),
    ),
    "second-cluster": (
        "etcd-master-1",
        make_etcd_line(f"request cluster ID mismatch (got {MEMBER_1} want {MEMBER_2})"),
        None,
    ),
    "corrupt": ("etcd-master-1", make_etcd_line("snap file is corrupt"), None),
    "oom-kill": (
        "dmesg-worker-2",
        lambda at: make_dmesg_line(f"Out of memory: Killed process {at + 7} (geth)")(at),
        None,
    ),
    "unhealthy": (
        "dmesg-worker-1",
        make_dmesg_line("[talos] service[cri](Running): Health check failed: no answer"),
        make_dmesg_line(HEALTHY.format("cri")),
    ),
}


@pytest.mark.parametrize("fault", CASES)
def test_occurrences_days_apart_reach_separate_episodes(tmp_path: Path, fault: str) -> None:
    name, failure, recovery = CASES[fault]
    log = tmp_path / f"{name}.log"
    log.write_text(
        failure(0)
        + failure(60)
        + (recovery(300) if recovery else "")
        + failure(2 * DAY)
        + failure(2 * DAY + 60)
    )
    earlier, later = analyse_files([log], tmp_path / "incident").to_dict()["episodes"]
    assert [episode["causes"][0]["fault"] for episode in (earlier, later)] == [fault, fault]
    assert (earlier["to"][:10], later["to"][:10]) == ("2026-05-02", "2026-05-04")
    assert not later["resolved"]
    assert not recovery or (earlier["resolved"] and f"{log.name}:3" in earlier["resolution"])


def test_late_promotion_closes_learner_finding() -> None:
    joined = make_etcd_line(
        f"{MEMBER_1} switched to configuration voters=({int(MEMBER_1, 16)}) learners=({int(MEMBER_2, 16)})"
    )
    log = joined(0) + make_etcd_line("promote member", promoted_member_id=MEMBER_2)(3600)
    assert [
        finding.recovery for finding in run_detectors(make_detector("learner-stuck"), {"etcd.log": log})
    ] == ["etcd.log:2"]


def test_late_recovery_does_not_extend_outage() -> None:
    (finding,) = run_detectors(
        make_detector("vault-peer"),
        {
            "vault-0.log": make_append_error("vault-1")(0)
            + make_append_error("vault-1")(200)
            + REPLICATION_RESUMED(DAY)
        },
    )
    assert (finding.recovery, round(finding.end[0] - finding.start[0])) == ("vault-0.log:3", 200)


def test_past_outage_spans_common_leaderless_period() -> None:
    logs = {
        f"etcd-master-{member[0]}.log": make_etcd_line(f"{member} lost leader {MEMBER_1} at term 7")(lost)
        + make_etcd_line(f"{member} elected leader {MEMBER_2} at term 8")(900)
        for member, lost in ((MEMBER_1, 0), (MEMBER_2, 300))
    }
    (finding,) = run_detectors(make_detector("no-leader"), logs)
    assert (finding.state, finding.end[0] - finding.start[0]) == (State.NO_LEADER, pytest.approx(600, abs=3))


def test_api_server_failures_days_apart_are_separate() -> None:
    logged = [(0, "m-1", "crash"), (DAY, "m-1", "crash"), (2 * DAY, "m-2", "crash"), (3 * DAY, "m-3", "slow")]
    rows = (
        EvidenceRow(at, at, "", node, kind, "", node, at, actor="kube-apiserver") for at, node, kind in logged
    )
    assert [
        finding.start[0]
        for finding in detect_single_api_server_failures(Evidence(tuple(rows), EMPTY_TOPOLOGY))
    ] == [
        0,
        DAY,
        2 * DAY,
    ]


@pytest.mark.parametrize(
    ("fault", "failure", "recovery", "names"),
    [
        (
            "link-down",
            "igc 0000:02:00.0 {}: NIC Link is Down",
            "igc 0000:02:00.0 {}: NIC Link is Up",
            ("eth0", "eth1"),
        ),
        (
            "crash",
            "[talos] service[{}](Waiting): Error running Process, going to restart forever",
            HEALTHY,
            ("cri", "apid"),
        ),
        (
            "talos-volume",
            '[talos] volume status {{"volume": "{}", "error": "no disks matched selector for volume"}}',
            '[talos] volume status {{"volume": "{}", "phase": "failed -> ready"}}',
            ("u-data", "STATE"),
        ),
    ],
)
def test_only_the_failed_object_can_recover(
    fault: str, failure: str, recovery: str, names: tuple[str, str]
) -> None:
    failed, other = names
    texts = (failure.format(failed), failure.format(failed), recovery.format(other), recovery.format(failed))
    log = "".join(make_dmesg_line(text)(20 * number) for number, text in enumerate(texts))
    assert [finding.recovery for finding in run_detectors(make_detector(fault), {"dmesg-m-1.log": log})] == [
        "dmesg-m-1.log:4"
    ]


def test_consequence_index_matches_brute_force() -> None:
    import networkx as nx

    rng = random.Random(0)
    findings = []
    for fault in rng.choices(list(FAULTS.values()), k=150):
        at = rng.uniform(0, 20_000)
        start = rng.choice([(at, at), (at, at + 800), (at, at + 5000), UNKNOWN_TIME])
        end = rng.choice([None, (at + 60, at + 61)])
        findings.append(IncidentFinding(fault.kind, rng.choice("abc"), "", start, end, fault=fault.id))

    def follows(cause: IncidentFinding, effect: IncidentFinding) -> bool:
        too_late = cause.end and effect.start[0] > cause.end[1] + LATER_S
        in_time = cause.start == UNKNOWN_TIME or (
            effect.start[1] >= cause.start[0] - SLACK_S and not too_late
        )
        in_place = effect.kind in EVERYWHERE or effect.component == cause.component
        return cause is not effect and effect.kind in FAULTS[cause.fault].leads_to and in_time and in_place

    direct = {
        n: [m for m, effect in enumerate(findings) if follows(cause, effect)]
        for n, cause in enumerate(findings)
    }
    index = Consequences(findings, Evidence((), EMPTY_TOPOLOGY))
    graph = nx.DiGraph(direct)
    assert {n: index.direct(n) for n in direct} == direct
    assert all(index.reached(n) == nx.descendants(graph, n) for n in direct)
