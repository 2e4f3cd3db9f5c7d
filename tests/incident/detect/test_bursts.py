"""Each occurrence of a fault is a separate finding and episode, and ends at its recovery."""

from __future__ import annotations

import json
import random
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from found_in import NOTHING_DRAWN, faults, found

from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.detect.interface import UNKNOWN, Evidence, Finding
from meshlab.incident.detect.kubernetes.api import one_api_server
from meshlab.incident.episodes.consequences import EVERYWHERE, LATER_S, SLACK_S, Consequences
from meshlab.incident.pipeline import gather
from meshlab.incident.store.rows import Row
from meshlab.model import State

DAY = 86_400
ONE = "1ad0c5b7a2d4c311"
TWO = "2bf21d07e5a84c22"
Line = Callable[[int], str]


def stamp(second: int) -> str:
    return f"{datetime(2026, 5, 2, tzinfo=UTC) + timedelta(seconds=second):%Y-%m-%dT%H:%M:%S}.000Z"


def vault(text: str) -> Line:
    return lambda at: f"{stamp(at)} [ERROR] {text}\n"


def etcd(message: str, **fields: str) -> Line:
    named = {name.replace("_", "-"): value for name, value in fields.items()}
    return lambda at: json.dumps({"level": "warn", "ts": stamp(at), "msg": message, **named}) + "\n"


def dmesg(text: str) -> Line:
    return lambda at: f"{'user' if '[talos]' in text else 'kern'}: warning: [{stamp(at)}]: {text}\n"


def append(server: str, error: str = "i/o timeout") -> Line:
    peer = f'peer="{{Voter {server} {server}:8201}}"'
    return vault(f'storage.raft: failed to appendEntries to: {peer} error="dial tcp {server}:8201: {error}"')


BACK = vault('storage.raft: pipelining replication: peer="{Voter vault-1 vault-1:8201}"')
HEALTHY = "[talos] service[{}](Running): Health check successful"
CASES: dict[str, tuple[str, Line, Line | None]] = {
    "vault-peer": ("vault-0", append("vault-1"), BACK),
    "peers-unreached": ("vault-0", lambda at: append("vault-1")(at) + append("vault-2")(at + 1), None),
    "vault-ended": ("vault-0", append("vault-1", "connect: connection refused"), BACK),
    "sealed": ("vault-0", vault("core: vault is sealed"), vault("core: vault is unsealed")),
    "nospace": (
        "etcd-master-1",
        etcd("alarm raised", alarm="NOSPACE"),
        etcd("alarm disarmed", alarm="NOSPACE"),
    ),
    "peer-lost": (
        "etcd-master-1",
        etcd("lost TCP streaming connection with remote peer", remote_peer_id=TWO),
        etcd("peer became active", peer_id=TWO),
    ),
    "second-cluster": ("etcd-master-1", etcd(f"request cluster ID mismatch (got {ONE} want {TWO})"), None),
    "corrupt": ("etcd-master-1", etcd("snap file is corrupt"), None),
    "oom-kill": (
        "dmesg-worker-2",
        lambda at: dmesg(f"Out of memory: Killed process {at + 7} (geth)")(at),
        None,
    ),
    "unhealthy": (
        "dmesg-worker-1",
        dmesg("[talos] service[cri](Running): Health check failed: no answer"),
        dmesg(HEALTHY.format("cri")),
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
    earlier, later = gather([log], tmp_path / "incident").to_dict()["episodes"]
    assert [episode["causes"][0]["fault"] for episode in (earlier, later)] == [fault, fault]
    assert (earlier["to"][:10], later["to"][:10]) == ("2026-05-02", "2026-05-04")
    assert not later["resolved"]
    assert not recovery or (earlier["resolved"] and f"{log.name}:3" in earlier["resolution"])


def test_a_learner_that_was_promoted_late_is_a_closed_finding() -> None:
    joined = etcd(f"{ONE} switched to configuration voters=({int(ONE, 16)}) learners=({int(TWO, 16)})")
    log = joined(0) + etcd("promote member", promoted_member_id=TWO)(3600)
    assert [finding.recovery for finding in found(faults("learner-stuck"), {"etcd.log": log})] == [
        "etcd.log:2"
    ]


def test_a_recovery_long_after_the_last_retry_does_not_stretch_the_outage() -> None:
    (finding,) = found(
        faults("vault-peer"), {"vault-0.log": append("vault-1")(0) + append("vault-1")(200) + BACK(DAY)}
    )
    assert (finding.recovery, round(finding.end[0] - finding.start[0])) == ("vault-0.log:3", 200)


def test_a_past_etcd_outage_lasts_while_every_member_has_no_leader() -> None:
    logs = {
        f"etcd-master-{member[0]}.log": etcd(f"{member} lost leader {ONE} at term 7")(lost)
        + etcd(f"{member} elected leader {TWO} at term 8")(900)
        for member, lost in ((ONE, 0), (TWO, 300))
    }
    (finding,) = found(faults("no-leader"), logs)
    assert (finding.state, finding.end[0] - finding.start[0]) == (State.NO_LEADER, pytest.approx(600, abs=3))


def test_api_servers_that_fail_on_different_days_are_each_reported() -> None:
    logged = [(0, "m-1", "crash"), (DAY, "m-1", "crash"), (2 * DAY, "m-2", "crash"), (3 * DAY, "m-3", "slow")]
    rows = (Row(at, at, "", node, kind, "", node, at, actor="kube-apiserver") for at, node, kind in logged)
    assert [finding.start[0] for finding in one_api_server(Evidence(tuple(rows), NOTHING_DRAWN))] == [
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
    log = "".join(dmesg(text)(20 * number) for number, text in enumerate(texts))
    assert [finding.recovery for finding in found(faults(fault), {"dmesg-m-1.log": log})] == [
        "dmesg-m-1.log:4"
    ]


def test_indexed_consequences_equal_a_comparison_of_all_pairs() -> None:
    import networkx as nx

    rng = random.Random(0)
    findings = []
    for fault in rng.choices(list(FAULTS.values()), k=150):
        at = rng.uniform(0, 20_000)
        start = rng.choice([(at, at), (at, at + 800), (at, at + 5000), UNKNOWN])
        end = rng.choice([None, (at + 60, at + 61)])
        findings.append(Finding(fault.kind, rng.choice("abc"), "", start, end, fault=fault.id))

    def follows(cause: Finding, effect: Finding) -> bool:
        too_late = cause.end and effect.start[0] > cause.end[1] + LATER_S
        in_time = cause.start == UNKNOWN or (effect.start[1] >= cause.start[0] - SLACK_S and not too_late)
        in_place = effect.kind in EVERYWHERE or effect.component == cause.component
        return cause is not effect and effect.kind in FAULTS[cause.fault].leads_to and in_time and in_place

    direct = {
        n: [m for m, effect in enumerate(findings) if follows(cause, effect)]
        for n, cause in enumerate(findings)
    }
    index = Consequences(findings, Evidence((), NOTHING_DRAWN))
    graph = nx.DiGraph(direct)
    assert {n: index.direct(n) for n in direct} == direct
    assert all(index.reached(n) == nx.descendants(graph, n) for n in direct)
