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
from meshlab.incident.pipeline import SUMMARY_FILE, analyse_files, load_summary
from meshlab.incident.record import Incident
from meshlab.incident.report.episode.replay import simulate_cause
from meshlab.incident.serialization import from_json, to_json
from meshlab.incident.summary.records import Summary
from meshlab.model import InputError
from meshlab.model.spec import reference

EPOCH = 1_780_000_000
HOUR = 3600
END = 48 * HOUR
Lines = list[tuple[float, str]]
Triage = Callable[..., dict[str, Any]]


def format_timestamp(time: float) -> str:
    return datetime.fromtimestamp(EPOCH + time, UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def make_zap_lines(times: Iterable[float], level: str, message: str, **fields: str) -> Lines:
    record = {"caller": "wal/wal.go:805" if fields else "app/main.go:7", "msg": message, **fields}
    return [
        (at, json.dumps({"level": level, "ts": format_timestamp(at), **record}, separators=(",", ":")))
        for at in times
    ]


def make_slow_syncs(start: float, count: int = 8) -> Lines:
    return make_zap_lines((start + 10 * n for n in range(count)), "warn", "slow fdatasync", took="2.5s")


def make_routine_log() -> Lines:
    return make_zap_lines(range(0, END + 1, 4 * HOUR), "info", "finished scheduled compaction")


def make_lease_errors(start: float) -> Lines:
    record = {
        "caller": "lease/controller.go:195",
        "msg": "Failed to update lease",
        "err": "etcdserver: request timed out",
    }
    times = [start + 15 * n for n in range(8)]
    return [(at, json.dumps({"ts": (EPOCH + at) * 1000.0, **record}, separators=(",", ":"))) for at in times]


def make_dmesg_line(time: float, text: str, level: str = "user: warning") -> Lines:
    return [(time, f"{level}: [{format_timestamp(time)}]: {text}")]


def make_object_list(kind: str, *items: dict[str, Any]) -> Lines:
    return [(0, json.dumps({"kind": f"{kind}List", "apiVersion": "v1", "items": items}, indent=4))]


def make_nodes(ready: bool = True, message: str = "") -> Lines:
    condition = {"type": "Ready", "status": str(ready), "message": message}
    condition |= {"lastHeartbeatTime": format_timestamp(END), "lastTransitionTime": format_timestamp(60)}
    return make_object_list(
        "Node", *({"metadata": {"name": f"cp-{n}"}, "status": {"conditions": [condition]}} for n in (1, 2, 3))
    )


def make_pod(phase: str, state: dict[str, Any]) -> Lines:
    container = {"name": "ledger", "ready": False, "restartCount": 40, "state": state}
    return make_object_list(
        "Pod",
        {
            "metadata": {
                "name": "ledger-0",
                "namespace": "kube-system",
                "creationTimestamp": format_timestamp(0),
            },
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
        return analyse_files([tmp_path / "logs"], tmp_path / "incident", **options).to_dict()

    return run


def get_top_cause(summary: dict[str, Any]) -> dict[str, Any]:
    return summary["ranking"]["causes"][0]


def get_decisive_line(summary: dict[str, Any]) -> str:
    return summary["episodes"][summary["episode"]]["unexplained_lines"][0]["raw"]


def test_old_fault_is_resolved_and_quoted(triage: Triage) -> None:
    stall = make_slow_syncs(12 * HOUR)
    summary = triage({"nodes.json": make_nodes(), "etcd-cp-1.log": make_routine_log() + stall})
    assert (summary["ongoing"], summary["capture"]["healthy"]) == (False, None)  # No pods were read.
    assert (get_top_cause(summary)["kind"], get_top_cause(summary)["resolved"]) == ("slow-disk", True)
    assert get_top_cause(summary)["quote"]["text"] in dict(stall).values()
    assert not summary["ranking"]["advice"][0]["destructive"]
    assert "36 h" in summary["headline"]


def test_fault_at_capture_is_ongoing_despite_ready_nodes(triage: Triage) -> None:
    summary = triage(
        {"nodes.json": make_nodes(), "etcd-cp-1.log": make_routine_log() + make_slow_syncs(END - 80)}
    )
    assert (summary["ongoing"], get_top_cause(summary)["resolved"]) == (True, False)


def test_quiet_log_without_status_is_inconclusive(triage: Triage) -> None:
    summary = triage({"etcd-cp-1.log": make_routine_log()})
    assert (summary["ongoing"], summary["episodes"], summary["episode"]) == (None, [], None)


def test_ready_nodes_do_not_resolve_application_fault(triage: Triage) -> None:
    full = make_zap_lines([40 * HOUR], "error", "write /data/000012.log: no space left on device")
    summary = triage(
        {
            "nodes.json": make_nodes(),
            "etcd-cp-1.log": make_routine_log() + make_slow_syncs(HOUR),
            "ledger.log": full,
        }
    )
    assert (summary["ongoing"], get_top_cause(summary)["kind"]) == (None, "nospace")


@pytest.mark.parametrize("since", [-math.inf, EPOCH + 40 * HOUR])
def test_failing_condition_outranks_old_faults(triage: Triage, since: float) -> None:
    status = make_nodes(
        False, "NetworkReady=false reason:NetworkPluginNotReady message:cni plugin not initialized"
    )
    summary = triage(
        {"nodes.json": status, "etcd-cp-1.log": make_routine_log() + make_slow_syncs(HOUR)},
        period=(since, math.inf),
    )
    assert summary["ongoing"] is True
    assert [entry["fault"] for entry in summary["ranking"]["causes"]] == ["network-plugin"]
    assert {"cp-1", "cp-2", "cp-3"} <= set(get_top_cause(summary)["components"])


def test_unknown_error_at_end_of_log_stays_open(triage: Triage) -> None:
    error = make_zap_lines([40 * HOUR], "error", "schema is newer than this binary")
    summary = triage(
        {
            "nodes.json": make_nodes(),
            "etcd-cp-1.log": make_routine_log() + make_slow_syncs(HOUR),
            "ledger.log": error,
        }
    )
    assert (summary["ongoing"], get_decisive_line(summary)) == (None, error[0][1])


def test_episode_lists_only_recent_changes(triage: Triage) -> None:
    boots = [(at, f"Linux version 6.12.{n}-talos #1 SMP") for n, at in enumerate((0, 600))]
    kernel = [line for at, text in boots for line in make_dmesg_line(at, text, "kern:  notice")]
    summary = triage(
        {
            "dmesg-cp-1.log": kernel,
            "etcd-cp-1.log": make_routine_log() + make_slow_syncs(1500) + make_slow_syncs(9 * HOUR),
        }
    )
    assert [len(entry["changes"]) for entry in summary["episodes"]] == [1, 0]


def test_terminated_pod_is_not_ongoing(triage: Triage) -> None:
    failed = make_pod(
        "Failed", {"terminated": {"exitCode": 1, "reason": "Error", "finishedAt": format_timestamp(HOUR)}}
    )
    assert triage({"nodes.json": make_nodes(), "pods.json": failed})["ongoing"] is False


def test_chronic_error_of_a_crashing_pod_is_its_cause(triage: Triage) -> None:
    summary = triage(
        {
            "nodes.json": make_nodes(),
            "pods.json": make_pod("Running", {"waiting": {"reason": "CrashLoopBackOff"}}),
            "ledger-0.log": make_zap_lines(range(0, END, 300), "error", "schema is newer than this binary"),
            "web.log": make_zap_lines([END - 30], "error", "cache refresh skipped"),
        }
    )
    assert (summary["ongoing"], get_top_cause(summary)["quote"]["file"]) == (True, "ledger-0.log")


@pytest.mark.parametrize("succeeded", [True, False])
def test_boot_errors_are_background_only_after_success(triage: Triage, succeeded: bool) -> None:
    log = make_dmesg_line(0, "Linux version 6.12.1-talos #1 SMP", "kern:  notice")
    for time in (5, 10, 15):
        log += make_dmesg_line(time, "widget0: firmware handshake lost", "kern:     err")
    log += make_dmesg_line(40, "[talos] machine is running and ready") if succeeded else []
    summary = triage({"dmesg-cp-1.log": log})
    assert (summary["ongoing"], len(summary["episodes"])) == (not succeeded, int(not succeeded))


def test_failed_boot_remains_an_episode(triage: Triage) -> None:
    error = '[talos] hello failed {"error": "dial tcp 192.0.2.1:443: connect: network is unreachable"}'
    log = make_dmesg_line(0, "Linux version 6.12.1-talos #1 SMP", "kern:  notice")
    log += [line for time in range(20, 200, 10) for line in make_dmesg_line(time, error)]
    cause = get_top_cause(triage({"nodes.json": make_nodes(), "dmesg-cp-1.log": log}))
    assert (cause["fault"], cause["resolved"]) == ("no-way-out", True)


def test_new_and_surging_errors_form_episodes(triage: Triage) -> None:
    log = make_zap_lines(
        [*range(0, END, 1800), *range(9 * HOUR, 9 * HOUR + 60)], "error", "cache refresh skipped"
    )
    summary = triage(
        {"web.log": log + make_zap_lines(range(END, END + 90, 10), "error", "ledger checksum differs")}
    )
    assert [entry["anomalies"][0]["reason"] for entry in summary["episodes"]] == ["surging", "new"]
    assert summary["ranking"]["causes"] == [] and "cause unknown" in summary["headline"]
    assert "ledger checksum differs" in get_decisive_line(summary)


@pytest.mark.parametrize(("minutes", "ongoing"), [(5, None), (300, False)])
def test_long_running_error_on_healthy_nodes_is_no_fault(
    triage: Triage, minutes: int, ongoing: bool | None
) -> None:
    errors = make_zap_lines(range(END - 60 * minutes, END, 30), "error", "cache refresh skipped")
    summary = triage({"nodes.json": make_nodes(), "etcd-cp-1.log": make_routine_log() + errors})
    assert summary["ongoing"] is ongoing
    assert [entry["count"] for entry in summary["active_errors"]] == [len(errors)]


def test_node_specific_chronic_error_is_listed(triage: Triage) -> None:
    common = make_routine_log() + make_zap_lines(range(0, END, HOUR), "error", "cache refresh skipped")
    node_specific = make_zap_lines(range(0, END, HOUR), "error", "ledger checksum differs") + make_slow_syncs(
        9.5 * HOUR
    )
    summary = triage(
        {"etcd-cp-1.log": common + node_specific, "etcd-cp-2.log": common, "etcd-cp-3.log": common[1:]}
    )
    (anomaly,) = summary["episodes"][0]["anomalies"]
    assert (anomaly["reason"], anomaly["text"]) == ("node-specific", "ledger checksum differs")


@pytest.mark.parametrize("wrapped", [True, False])
def test_cause_may_predate_wrapped_log(triage: Triage, wrapped: bool) -> None:
    head = [(0, 'ration":"100ms"}')] if wrapped else make_routine_log()[:1]
    summary = triage(
        {"etcd-cp-1.log": head + make_slow_syncs(HOUR + 100), "kubelet-cp-1.log": make_lease_errors(HOUR)}
    )
    assert ("lease" in {link["kind"] for link in get_top_cause(summary)["chain"]}) is wrapped
    assert get_top_cause(summary)["confidence"] == ("high" if wrapped else "medium")
    assert summary["episodes"][0]["truncated"] == (["etcd-cp-1.log"] if wrapped else [])


def test_election_shares_episode_with_its_cause(tmp_path: Path) -> None:
    summary = analyse_files(
        [Path(__file__).parents[2] / "data/examples/slow-disk"], tmp_path / "incident"
    ).to_dict()
    assert len(summary["episodes"]) == 1
    assert "election" in {link["kind"] for link in get_top_cause(summary)["chain"]}


def test_lone_symptom_has_low_confidence(triage: Triage) -> None:
    cause = get_top_cause(triage({"kubelet-cp-1.log": make_lease_errors(0)}))
    assert (cause["role"], cause["confidence"]) == ("symptom", "low")
    assert cause["probability"] < 0.7


def test_tied_causes_get_a_deciding_command(triage: Triage) -> None:
    full_disk = make_zap_lines([5, 15], "error", "write /data/000012.log: no space left on device")
    ranking = triage({"etcd-cp-1.log": make_slow_syncs(0), "ledger-cp-2.log": full_disk})["ranking"]
    assert ranking["decide_by"][0]["between"] == [entry["name"] for entry in ranking["causes"]]
    total = sum(entry["probability"] for entry in ranking["causes"])
    assert total + ranking["none_of_these"] + ranking["nothing_failed"] == pytest.approx(1)


def test_advice_names_vault_pod(triage: Triage) -> None:
    summary = triage(
        {"vault-0.log": [(0, f"{format_timestamp(0)[:23]}Z [INFO]  core: vault is sealed")]},
        aliases={"vault-0": "m-1"},
    )
    assert "vault-0" in summary["ranking"]["advice"][0]["do"]
    assert "vault-0" in get_top_cause(summary)["components"]


def test_episodes_are_selected_by_time_period_or_index(triage: Triage, tmp_path: Path) -> None:
    log = make_routine_log() + make_slow_syncs(5 * HOUR) + make_slow_syncs(30 * HOUR)
    summary = triage(
        {"nodes.json": make_nodes(), "etcd-cp-1.log": log, "kubelet-cp-1.log": make_lease_errors(5 * HOUR)}
    )
    summary = from_json(Summary, summary)
    assert (len(summary.episodes), summary.episode) == (2, 0)
    later = select(summary, index=1)
    assert later.ranking.causes == summary.episodes[1].causes
    assert select(summary, at=EPOCH + 29 * HOUR) == later
    assert open_incident([tmp_path / "incident"], tmp_path / "scratch", at=EPOCH + 30 * HOUR)[1].episode == 1
    with pytest.raises(InputError, match="0 to 1"):
        select(summary, index=2)


def test_end_of_period_is_not_a_recovery(triage: Triage) -> None:
    summary = triage({"etcd-cp-1.log": make_slow_syncs(0, 360)}, period=(-math.inf, EPOCH + 600))
    assert summary["ongoing"] is True


def test_legacy_summary_opens_as_one_episode(triage: Triage, tmp_path: Path) -> None:
    summary = triage({"etcd-cp-1.log": make_slow_syncs(0)})
    added = ("ongoing", "capture", "episodes", "episode", "headline", "background", "other_errors")
    (tmp_path / "incident" / SUMMARY_FILE).write_text(
        json.dumps({k: v for k, v in summary.items() if k not in added})
    )
    stored = to_json(load_summary(tmp_path / "incident"))
    assert (stored["ongoing"], get_top_cause(stored)["kind"]) == (None, "slow-disk")
    assert stored["episodes"][0].keys() == summary["episodes"][0].keys()


def test_failure_at_capture_is_simulated_as_open_ended(triage: Triage, tmp_path: Path) -> None:
    ((_, listed),) = make_nodes(False, "container runtime network not ready: cni plugin not initialized")
    summary = triage({"nodes.json": [(0, listed.replace("cp-", "worker-"))]}, topology=reference())
    simulation = simulate_cause(Incident.load(tmp_path / "incident"), from_json(Summary, summary)).to_dict()
    assert (get_top_cause(summary)["fault"], simulation["why_not"], simulation["end_seen"]) == (
        "network-plugin",
        None,
        False,
    )
