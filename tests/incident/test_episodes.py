"""State at capture, episodes, background and ranking, from log files to the JSON document."""

from __future__ import annotations

import json
import math
from collections.abc import Callable, Iterable
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

from meshlab.incident.episodes.selection import select
from meshlab.incident.loading import open_incident
from meshlab.incident.pipeline import GATHERED, gather, gathered_in
from meshlab.incident.record import Incident
from meshlab.incident.report.from_logs.simulated import simulated
from meshlab.model import InputError
from meshlab.model.spec import reference

ZERO = 1_780_000_000
HOUR = 3600
END = 48 * HOUR
Lines = list[tuple[float, str]]
Triage = Callable[..., dict[str, Any]]


def stamp(time: float) -> str:
    return datetime.fromtimestamp(ZERO + time, UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def zap(times: Iterable[float], level: str, message: str, **fields: str) -> Lines:
    record = {"caller": "wal/wal.go:805" if fields else "app/main.go:7", "msg": message, **fields}
    return [
        (at, json.dumps({"level": level, "ts": stamp(at), **record}, separators=(",", ":"))) for at in times
    ]


def slow_disk(start: float, count: int = 8) -> Lines:
    return zap((start + 10 * n for n in range(count)), "warn", "slow fdatasync", took="2.5s")


def routine() -> Lines:
    return zap(range(0, END + 1, 4 * HOUR), "info", "finished scheduled compaction")


def lease_errors(start: float) -> Lines:
    record = {
        "caller": "lease/controller.go:195",
        "msg": "Failed to update lease",
        "err": "etcdserver: request timed out",
    }
    times = [start + 15 * n for n in range(8)]
    return [(at, json.dumps({"ts": (ZERO + at) * 1000.0, **record}, separators=(",", ":"))) for at in times]


def dmesg(time: float, text: str, level: str = "user: warning") -> Lines:
    return [(time, f"{level}: [{stamp(time)}]: {text}")]


def objects(kind: str, *items: dict[str, Any]) -> Lines:
    return [(0, json.dumps({"kind": f"{kind}List", "apiVersion": "v1", "items": items}, indent=4))]


def nodes(ready: bool = True, message: str = "") -> Lines:
    condition = {"type": "Ready", "status": str(ready), "message": message}
    condition |= {"lastHeartbeatTime": stamp(END), "lastTransitionTime": stamp(60)}
    return objects(
        "Node", *({"metadata": {"name": f"cp-{n}"}, "status": {"conditions": [condition]}} for n in (1, 2, 3))
    )


def pod(phase: str, state: dict[str, Any]) -> Lines:
    container = {"name": "ledger", "ready": False, "restartCount": 40, "state": state}
    return objects(
        "Pod",
        {
            "metadata": {"name": "ledger-0", "namespace": "kube-system", "creationTimestamp": stamp(0)},
            "spec": {"nodeName": "cp-1"},
            "status": {"phase": phase, "containerStatuses": [container]},
        },
    )


@pytest.fixture
def triage(tmp_path: Path) -> Triage:
    def run(files: dict[str, Lines], **options: Any) -> dict[str, Any]:
        for name, lines in files.items():
            path = tmp_path / "logs" / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text("".join(f"{line}\n" for _, line in sorted(lines)))
        return gather([tmp_path / "logs"], tmp_path / "incident", **options).to_dict()

    return run


def first(known: dict[str, Any]) -> dict[str, Any]:
    return known["ranking"]["causes"][0]


def test_an_old_fault_in_a_healthy_cluster_is_resolved_and_quoted(triage: Triage) -> None:
    stall = slow_disk(12 * HOUR)
    summary = triage({"nodes.json": nodes(), "etcd-cp-1.log": routine() + stall})
    assert (summary["ongoing"], summary["capture"]["healthy"]) == (False, None)  # No pods were read.
    assert (first(summary)["kind"], first(summary)["resolved"]) == ("slow-disk", True)
    assert first(summary)["quote"]["text"] in dict(stall).values()
    assert not summary["ranking"]["advice"][0]["destructive"]
    assert "36 hours" in summary["headline"]


def test_a_fault_that_lasts_until_capture_is_ongoing_although_nodes_are_ready(triage: Triage) -> None:
    summary = triage({"nodes.json": nodes(), "etcd-cp-1.log": routine() + slow_disk(END - 80)})
    assert (summary["ongoing"], first(summary)["resolved"]) == (True, False)


def test_a_quiet_log_without_status_cannot_tell(triage: Triage) -> None:
    summary = triage({"etcd-cp-1.log": routine()})
    assert (summary["ongoing"], summary["episodes"], summary["episode"]) == (None, [], None)


def test_ready_nodes_do_not_resolve_an_application_that_stopped_logging(triage: Triage) -> None:
    full = zap([40 * HOUR], "error", "write /data/000012.log: no space left on device")
    summary = triage(
        {"nodes.json": nodes(), "etcd-cp-1.log": routine() + slow_disk(HOUR), "ledger.log": full}
    )
    assert (summary["ongoing"], first(summary)["kind"]) == (None, "nospace")


@pytest.mark.parametrize("since", [-math.inf, ZERO + 40 * HOUR])
def test_a_failing_condition_outranks_old_faults_and_is_one_hypothesis(triage: Triage, since: float) -> None:
    status = nodes(
        False, "NetworkReady=false reason:NetworkPluginNotReady message:cni plugin not initialized"
    )
    summary = triage(
        {"nodes.json": status, "etcd-cp-1.log": routine() + slow_disk(HOUR)}, within=(since, math.inf)
    )
    assert summary["ongoing"] is True
    assert [entry["fault"] for entry in summary["ranking"]["causes"]] == ["network-plugin"]
    assert {"cp-1", "cp-2", "cp-3"} <= set(first(summary)["components"])


def test_an_unknown_error_that_ends_an_unchecked_log_stays_open(triage: Triage) -> None:
    error = zap([40 * HOUR], "error", "schema is newer than this binary")
    summary = triage(
        {"nodes.json": nodes(), "etcd-cp-1.log": routine() + slow_disk(HOUR), "ledger.log": error}
    )
    assert (summary["ongoing"], first(summary)["quote"]["text"]) == (None, error[0][1])


def test_an_episode_lists_only_the_changes_just_before_it(triage: Triage) -> None:
    boots = [(at, f"Linux version 6.12.{n}-talos #1 SMP") for n, at in enumerate((0, 600))]
    kernel = [line for at, text in boots for line in dmesg(at, text, "kern:  notice")]
    summary = triage(
        {"dmesg-cp-1.log": kernel, "etcd-cp-1.log": routine() + slow_disk(1500) + slow_disk(9 * HOUR)}
    )
    assert [len(entry["changes"]) for entry in summary["episodes"]] == [1, 0]


def test_a_terminated_pod_is_not_an_ongoing_fault(triage: Triage) -> None:
    failed = pod("Failed", {"terminated": {"exitCode": 1, "reason": "Error", "finishedAt": stamp(HOUR)}})
    assert triage({"nodes.json": nodes(), "pods.json": failed})["ongoing"] is False


def test_the_chronic_error_of_a_crashing_pod_is_its_first_anomaly(triage: Triage) -> None:
    summary = triage(
        {
            "nodes.json": nodes(),
            "pods.json": pod("Running", {"waiting": {"reason": "CrashLoopBackOff"}}),
            "ledger-0.log": zap(range(0, END, 300), "error", "schema is newer than this binary"),
            "web.log": zap([END - 30], "error", "cache refresh skipped"),
        }
    )
    assert (summary["ongoing"], summary["unexplained"][0]["proof"]) == (True, ["ledger-0.log:1"])


@pytest.mark.parametrize("succeeded", [True, False])
def test_boot_errors_are_background_only_if_the_boot_succeeded(triage: Triage, succeeded: bool) -> None:
    log = dmesg(0, "Linux version 6.12.1-talos #1 SMP", "kern:  notice")
    for time in (5, 10, 15):
        log += dmesg(time, "widget0: firmware handshake lost", "kern:     err")
    log += dmesg(40, "[talos] machine is running and ready") if succeeded else []
    summary = triage({"dmesg-cp-1.log": log})
    assert (summary["ongoing"], len(summary["episodes"])) == (not succeeded, int(not succeeded))


def test_the_cause_of_a_boot_that_never_became_ready_remains_an_episode(triage: Triage) -> None:
    error = '[talos] hello failed {"error": "dial tcp 192.0.2.1:443: connect: network is unreachable"}'
    log = dmesg(0, "Linux version 6.12.1-talos #1 SMP", "kern:  notice")
    log += [line for time in range(20, 200, 10) for line in dmesg(time, error)]
    cause = first(triage({"nodes.json": nodes(), "dmesg-cp-1.log": log}))
    assert (cause["fault"], cause["resolved"]) == ("no-way-out", True)


def test_a_fault_that_recurs_all_the_time_is_background_until_it_grows(triage: Triage) -> None:
    blips = [line for hour in range(4, 49, 4) for line in slow_disk(hour * HOUR - 30, 1)]
    summary = triage({"nodes.json": nodes(), "etcd-cp-1.log": routine() + blips + slow_disk(10 * HOUR, 30)})
    (episode,) = summary["episodes"]
    assert abs(datetime.fromisoformat(episode["from"]).timestamp() - ZERO - 10 * HOUR) < 5
    assert (summary["ongoing"], [entry["reason"] for entry in summary["background"]]) == (
        False,
        ["chronic"] * 12,
    )


def test_new_and_surging_errors_form_episodes_without_any_rule(triage: Triage) -> None:
    log = zap([*range(0, END, 1800), *range(9 * HOUR, 9 * HOUR + 60)], "error", "cache refresh skipped")
    summary = triage({"web.log": log + zap(range(END, END + 90, 10), "error", "ledger checksum differs")})
    assert [entry["anomalies"][0]["reason"] for entry in summary["episodes"]] == ["surging", "new"]
    assert (first(summary)["role"], first(summary)["confidence"]) == ("unclassified", "low")
    assert "ledger checksum differs" in first(summary)["quote"]["text"]


@pytest.mark.parametrize(("minutes", "ongoing"), [(5, None), (300, False)])
def test_an_error_that_healthy_nodes_have_logged_for_hours_is_listed_but_no_fault(
    triage: Triage, minutes: int, ongoing: bool | None
) -> None:
    errors = zap(range(END - 60 * minutes, END, 30), "error", "cache refresh skipped")
    summary = triage({"nodes.json": nodes(), "etcd-cp-1.log": routine() + errors})
    assert summary["ongoing"] is ongoing
    assert [entry["count"] for entry in summary["active_errors"]] == [len(errors)]


def test_a_chronic_error_is_listed_if_the_peers_do_not_log_it(triage: Triage) -> None:
    common = routine() + zap(range(0, END, HOUR), "error", "cache refresh skipped")
    node_specific = zap(range(0, END, HOUR), "error", "ledger checksum differs") + slow_disk(9.5 * HOUR)
    summary = triage(
        {"etcd-cp-1.log": common + node_specific, "etcd-cp-2.log": common, "etcd-cp-3.log": common[1:]}
    )
    (anomaly,) = summary["episodes"][0]["anomalies"]
    assert (anomaly["reason"], anomaly["text"]) == ("node-specific", "ledger checksum differs")


@pytest.mark.parametrize("wrapped", [True, False])
def test_a_cause_may_predate_the_start_of_a_wrapped_log(triage: Triage, wrapped: bool) -> None:
    head = [(0, 'ration":"100ms"}')] if wrapped else routine()[:1]
    summary = triage({"etcd-cp-1.log": head + slow_disk(HOUR + 100), "kubelet-cp-1.log": lease_errors(HOUR)})
    assert ("lease" in {link["kind"] for link in first(summary)["chain"]}) is wrapped
    assert first(summary)["confidence"] == ("high" if wrapped else "medium")
    assert summary["episodes"][0]["truncated"] == (["etcd-cp-1.log"] if wrapped else [])


def test_an_election_stays_in_the_episode_of_its_cause(tmp_path: Path) -> None:
    summary = gather([Path(__file__).parents[2] / "data/examples/slow-disk"], tmp_path / "incident").to_dict()
    assert len(summary["episodes"]) == 1
    assert "election" in {link["kind"] for link in first(summary)["chain"]}


def test_a_symptom_alone_has_low_confidence(triage: Triage) -> None:
    cause = first(triage({"kubelet-cp-1.log": lease_errors(0)}))
    assert (cause["role"], cause["confidence"]) == ("symptom", "low")
    assert cause["probability"] < 0.7


def test_equally_good_causes_come_with_a_command_to_decide(triage: Triage) -> None:
    full_disk = zap([5, 15], "error", "write /data/000012.log: no space left on device")
    ranking = triage({"etcd-cp-1.log": slow_disk(0), "ledger-cp-2.log": full_disk})["ranking"]
    assert ranking["decide_by"][0]["between"] == [entry["name"] for entry in ranking["causes"]]
    total = sum(entry["probability"] for entry in ranking["causes"])
    assert total + ranking["none_of_these"] + ranking["nothing_failed"] == pytest.approx(1)


def test_advice_names_the_vault_pod_rather_than_its_node(triage: Triage) -> None:
    summary = triage(
        {"vault-0.log": [(0, f"{stamp(0)[:23]}Z [INFO]  core: vault is sealed")]}, given={"vault-0": "m-1"}
    )
    assert "vault-0" in summary["ranking"]["advice"][0]["do"]
    assert "vault-0" in first(summary)["components"]


def test_episodes_are_selected_by_time_period_or_index(triage: Triage, tmp_path: Path) -> None:
    log = routine() + slow_disk(5 * HOUR) + slow_disk(30 * HOUR)
    summary = triage(
        {"nodes.json": nodes(), "etcd-cp-1.log": log, "kubelet-cp-1.log": lease_errors(5 * HOUR)}
    )
    assert (len(summary["episodes"]), summary["episode"]) == (2, 0)
    later = select(summary, index=1)
    assert later["ranking"]["causes"] == summary["episodes"][1]["causes"]
    assert (
        select(summary, at=ZERO + 29 * HOUR) == select(summary, within=(ZERO + 20 * HOUR, math.inf)) == later
    )
    assert (
        open_incident([tmp_path / "incident"], tmp_path / "scratch", at=ZERO + 30 * HOUR)[1]["episode"] == 1
    )
    with pytest.raises(InputError, match="0 to 1"):
        select(summary, index=2)


def test_the_end_of_the_selected_period_is_not_a_recovery(triage: Triage) -> None:
    summary = triage({"etcd-cp-1.log": slow_disk(0, 360)}, within=(-math.inf, ZERO + 600))
    assert summary["ongoing"] is True


def test_an_incident_stored_without_episodes_opens_as_one(triage: Triage, tmp_path: Path) -> None:
    summary = triage({"etcd-cp-1.log": slow_disk(0)})
    added = ("ongoing", "capture", "episodes", "episode", "headline", "background", "other_errors")
    (tmp_path / "incident" / GATHERED).write_text(
        json.dumps({k: v for k, v in summary.items() if k not in added})
    )
    stored = gathered_in(tmp_path / "incident")
    assert (stored["ongoing"], first(stored)["kind"]) == (None, "slow-disk")
    assert stored["episodes"][0].keys() == summary["episodes"][0].keys()


def test_a_condition_that_fails_at_capture_is_simulated_without_an_end(
    triage: Triage, tmp_path: Path
) -> None:
    ((_, listed),) = nodes(False, "container runtime network not ready: cni plugin not initialized")
    summary = triage({"nodes.json": [(0, listed.replace("cp-", "worker-"))]}, topology=reference())
    simulation = simulated(Incident.load(tmp_path / "incident"), summary).to_dict()
    assert (first(summary)["fault"], simulation["why_not"], simulation["end_seen"]) == (
        "network-plugin",
        None,
        False,
    )
