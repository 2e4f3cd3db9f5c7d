"""Tests of findings for deleted Nodes, failing API servers and kubelet errors."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from detector_harness import EMPTY_TOPOLOGY, make_detector, mentions, run_detectors

from meshlab.incident.detect.interface import Evidence
from meshlab.incident.detect.kubernetes import api, nodes
from meshlab.incident.store.rows import EvidenceRow

CONTROLLER = "system:serviceaccount:kube-system:cloud-controller-manager"


def make_row(
    second: float, kind: str, component: str = "m-2", actor: str = "", source: str = "a.log", **keys: Any
) -> EvidenceRow:
    return EvidenceRow(
        second,
        second + 0.5,
        source,
        component,
        kind,
        f"{kind} {second}",
        source,
        int(second),
        actor=actor,
        keys=keys,
    )


def make_evidence(*rows: EvidenceRow) -> Evidence:
    return Evidence(rows, EMPTY_TOPOLOGY)


DELETED = make_row(12, "deleted", verb="delete", resource="nodes", user=CONTROLLER)
REGISTERED = make_row(10, "change", reason="RegisteredNode", object="Node")


def test_node_deleted_by_controller() -> None:
    kubelet_error = replace(make_row(90, "state", actor="kubelet", node="m-2"), severity="error")
    (finding,) = nodes.detect_deleted_nodes(make_evidence(REGISTERED, DELETED, kubelet_error))
    assert finding.kind == "deleted-by-controller"
    assert mentions(finding, CONTROLLER, "verb delete", "2 s")
    assert mentions(finding, "kubelet", "running", "cannot find")
    (finding,) = nodes.detect_deleted_nodes(make_evidence(DELETED, make_row(90, "started", actor="kubelet")))
    assert mentions(finding, "kubelet", "running") and "cannot find" not in finding.text


def test_node_deleted_by_user() -> None:
    (finding,) = nodes.detect_deleted_nodes(
        make_evidence(make_row(12, "deleted", verb="delete", object="node/m-2", user="ann"))
    )
    assert (finding.kind, finding.component) == ("deleted", "m-2")


def test_deleted_pod_is_ignored() -> None:
    assert not list(
        nodes.detect_deleted_nodes(
            make_evidence(make_row(12, "deleted", verb="delete", resource="pods", user="ann"))
        )
    )


LEADER_KNOWN = make_row(5, "leader-known", "m-2", "etcd", member="b", leader="b", term=7)
CRASH = make_row(
    20,
    "crash",
    "m-2",
    "kube-apiserver",
    cause="refused",
    endpoints=["https://a:2379", "https://b:2379", "https://c:2379"],
)
PEER_LOST = make_row(3, "peer-lost", "m-2", "etcd", peer="a")


def test_api_crash_with_healthy_etcd_is_a_client_fault() -> None:
    misnamed = make_row(21, "certificate", "m-2", "etcd", remote="remote error", **{"server-name": "a"})
    (finding,) = api.detect_etcd_client_faults(make_evidence(PEER_LOST, LEADER_KNOWN, CRASH, misnamed))
    assert finding.kind == "client-fault"
    assert mentions(finding, "2 of 3", "both")
    assert mentions(finding, "client", "m-2", "of a", "bad certificate")


def test_api_crash_without_leader_is_not_a_client_fault() -> None:
    assert not list(
        api.detect_etcd_client_faults(
            make_evidence(LEADER_KNOWN, make_row(15, "leader-lost", "m-2", "etcd", old="b"), CRASH)
        )
    )
    assert not list(api.detect_etcd_client_faults(make_evidence(CRASH)))


def test_single_api_failure_requires_a_running_peer() -> None:
    other = make_row(40, "slow", "m-3", "kube-apiserver")
    (finding,) = api.detect_single_api_server_failures(make_evidence(CRASH, other))
    assert mentions(finding, "m-2", "failed", "running", "m-3")
    assert not list(api.detect_single_api_server_failures(make_evidence(CRASH)))
    assert not list(
        api.detect_single_api_server_failures(
            make_evidence(CRASH, make_row(41, "crash", "m-3", "kube-apiserver"))
        )
    )


def test_lease_failures_must_exceed_grace_period() -> None:
    def make_lease_error(second: float) -> EvidenceRow:
        return replace(make_row(second, "lease", "w-1", "kubelet"), severity="error")

    (finding,) = nodes.detect_lease_failures(
        make_evidence(*map(make_lease_error, range(10, 911, 60)), make_lease_error(9000))
    )
    assert mentions(finding, "w-1", "lease", "15 min")
    assert not list(nodes.detect_lease_failures(make_evidence(make_lease_error(10), make_lease_error(20))))


def test_isolated_lease_errors_are_not_an_outage() -> None:
    stray = [replace(make_row(second, "lease", "w-1", "kubelet"), severity="error") for second in (10, 9000)]
    assert not list(nodes.detect_lease_failures(make_evidence(*stray)))


def test_conditions_without_node_name_are_used() -> None:
    def make_condition(kind: str, state: str, reason: str) -> str:
        return f"  {kind}   {state}   Sat, 02 May 2026 03:04:05 +0000   Sat, 02 May 2026 03:00:00 +0000   {reason}\n"

    healthy = "Conditions:\n" + make_condition(
        "DiskPressure", "False", "KubeletHasNoDiskPressure   kubelet has no disk pressure"
    )
    down = make_condition("Ready", "False", "KubeletNotReady   container runtime is down")
    (finding,) = run_detectors(make_detector("runtime-hangs"), {"node.txt": healthy + down})
    assert finding.component == "a machine" and mentions(finding, "container runtime is down")
    assert not run_detectors(make_detector("runtime-hangs"), {"node.txt": healthy})


def test_kubelet_line_without_time_is_matched() -> None:
    message = "eviction manager: must evict pod(s) to reclaim ephemeral-storage"
    log = f"kubelet[7]: I0502 eviction_manager.go:340] {message}\n"
    (finding,) = run_detectors(make_detector("evicted"), {"journal.txt": log})
    assert mentions(finding, "ephemeral-storage")


def test_prolonged_runtime_startup_is_a_hang() -> None:
    skips = 'E0502 03:{:02}:05.000000 7 kubelet.go:2406] "Skipping pod synchronization" err="{}"\n'
    reason = "container runtime status check may not have completed yet"
    lines = [skips.format(minute, reason) for minute in range(10)]
    (finding,) = run_detectors(make_detector("runtime-hangs"), {"kubelet.log": "".join(lines)})
    assert round(finding.last[0] - finding.start[0]) == 540
    assert not run_detectors(make_detector("runtime-hangs"), {"kubelet.log": lines[0] + lines[9]}), (
        "it was started twice"
    )


def test_eviction_threshold_event_is_detected() -> None:
    events = (
        "Events:\n  Warning  EvictionThresholdMet  5m (x9 over 2d)  kubelet  Attempting to reclaim memory\n"
    )
    (finding,) = run_detectors([make_detector("evicted"), make_detector("runs-low")], {"node.txt": events})
    assert finding.count == 9 and mentions(finding, "reclaim memory")


def test_anonymous_kubelet_is_an_unknown_client() -> None:
    reason = 'nodes is forbidden: User "system:anonymous" cannot create resource "nodes"'
    line = "E0502 03:04:05.000000 7 kubelet_node_status.go:94] Unable to register node with API server: {}\n"
    (finding,) = run_detectors(make_detector("unknown-client"), {"kubelet.log": line.format(reason)})
    assert (finding.component, finding.fault) == ("a machine", "unknown-client")
    assert not run_detectors(
        make_detector("unknown-client"),
        {"kubelet.log": line.format(reason.replace("system:anonymous", "ann"))},
    )
