"""Tests of findings for deleted Nodes, failing API servers and kubelet errors."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from found_in import NOTHING_DRAWN, faults, found, mentions

from meshlab.incident.detect.interface import Evidence
from meshlab.incident.detect.kubernetes import api, nodes
from meshlab.incident.store.rows import Row

CONTROLLER = "system:serviceaccount:kube-system:cloud-controller-manager"


def row(
    second: float, kind: str, component: str = "m-2", actor: str = "", source: str = "a.log", **keys: Any
) -> Row:
    return Row(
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


def seen(*rows: Row) -> Evidence:
    return Evidence(rows, NOTHING_DRAWN)


DELETED = row(12, "deleted", verb="delete", resource="nodes", user=CONTROLLER)
REGISTERED = row(10, "change", reason="RegisteredNode", object="Node")


def test_a_node_that_a_controller_deleted_is_not_lost() -> None:
    kubelet_error = replace(row(90, "state", actor="kubelet", node="m-2"), severity="error")
    (finding,) = nodes.node_deleted(seen(REGISTERED, DELETED, kubelet_error))
    assert finding.kind == "deleted-by-controller"
    assert mentions(finding, CONTROLLER, "verb delete", "2 s")
    assert mentions(finding, "kubelet", "running", "cannot find")
    (finding,) = nodes.node_deleted(seen(DELETED, row(90, "started", actor="kubelet")))
    assert mentions(finding, "kubelet", "running") and "cannot find" not in finding.text


def test_a_node_that_a_person_deleted_was_no_controllers_doing() -> None:
    (finding,) = nodes.node_deleted(seen(row(12, "deleted", verb="delete", object="node/m-2", user="ann")))
    assert (finding.kind, finding.component) == ("deleted", "m-2")


def test_a_deleted_pod_is_no_deleted_node() -> None:
    assert not list(nodes.node_deleted(seen(row(12, "deleted", verb="delete", resource="pods", user="ann"))))


LEADS = row(5, "leader-known", "m-2", "etcd", member="b", leader="b", term=7)
CRASH = row(
    20,
    "crash",
    "m-2",
    "kube-apiserver",
    cause="refused",
    endpoints=["https://a:2379", "https://b:2379", "https://c:2379"],
)
LOST = row(3, "peer-lost", "m-2", "etcd", peer="a")


def test_an_api_server_that_fails_while_etcd_serves_has_a_fault_of_its_own() -> None:
    misnamed = row(21, "certificate", "m-2", "etcd", remote="remote error", **{"server-name": "a"})
    (finding,) = api.client_fault(seen(LOST, LEADS, CRASH, misnamed))
    assert finding.kind == "client-fault"
    assert mentions(finding, "2 of 3", "both")
    assert mentions(finding, "client", "m-2", "of a", "bad certificate")


def test_an_api_server_that_fails_without_a_leader_of_etcd_is_not_at_fault() -> None:
    assert not list(api.client_fault(seen(LEADS, row(15, "leader-lost", "m-2", "etcd", old="b"), CRASH)))
    assert not list(api.client_fault(seen(CRASH)))


def test_one_api_server_of_several_is_told_only_where_another_is_heard_of() -> None:
    other = row(40, "slow", "m-3", "kube-apiserver")
    (finding,) = api.one_api_server(seen(CRASH, other))
    assert mentions(finding, "m-2", "failed", "running", "m-3")
    assert not list(api.one_api_server(seen(CRASH)))
    assert not list(api.one_api_server(seen(CRASH, row(41, "crash", "m-3", "kube-apiserver"))))


def test_a_kubelet_that_is_heard_again_within_the_grace_was_not_lost() -> None:
    def make_lease_error(second: float) -> Row:
        return replace(row(second, "lease", "w-1", "kubelet"), severity="error")

    (finding,) = nodes.cut_off(seen(*map(make_lease_error, range(10, 911, 60)), make_lease_error(9000)))
    assert mentions(finding, "w-1", "lease", "15 min")
    assert not list(nodes.cut_off(seen(make_lease_error(10), make_lease_error(20))))


def test_two_stray_errors_are_no_outage_that_lasts_from_one_to_the_other() -> None:
    stray = [replace(row(second, "lease", "w-1", "kubelet"), severity="error") for second in (10, 9000)]
    assert not list(nodes.cut_off(seen(*stray)))


def test_conditions_that_were_copied_without_their_node_tell_of_it_all_the_same() -> None:
    def make_condition(what: str, state: str, why: str) -> str:
        return f"  {what}   {state}   Sat, 02 May 2026 03:04:05 +0000   Sat, 02 May 2026 03:00:00 +0000   {why}\n"

    healthy = "Conditions:\n" + make_condition(
        "DiskPressure", "False", "KubeletHasNoDiskPressure   kubelet has no disk pressure"
    )
    down = make_condition("Ready", "False", "KubeletNotReady   container runtime is down")
    (finding,) = found(faults("runtime-hangs"), {"node.txt": healthy + down})
    assert finding.component == "a machine" and mentions(finding, "container runtime is down")
    assert not found(faults("runtime-hangs"), {"node.txt": healthy})


def test_a_line_of_the_kubelet_whose_time_was_cut_out_says_the_same() -> None:
    message = "eviction manager: must evict pod(s) to reclaim ephemeral-storage"
    log = f"kubelet[7]: I0502 eviction_manager.go:340] {message}\n"
    (finding,) = found(faults("evicted"), {"journal.txt": log})
    assert mentions(finding, "ephemeral-storage")


def test_a_runtime_that_says_nothing_for_long_is_no_start_any_more() -> None:
    skips = 'E0502 03:{:02}:05.000000 7 kubelet.go:2406] "Skipping pod synchronization" err="{}"\n'
    reason = "container runtime status check may not have completed yet"
    lines = [skips.format(minute, reason) for minute in range(10)]
    (finding,) = found(faults("runtime-hangs"), {"kubelet.log": "".join(lines)})
    assert round(finding.last[0] - finding.start[0]) == 540
    assert not found(faults("runtime-hangs"), {"kubelet.log": lines[0] + lines[9]}), "it was started twice"


def test_a_node_that_frees_what_it_can_runs_low() -> None:
    events = (
        "Events:\n  Warning  EvictionThresholdMet  5m (x9 over 2d)  kubelet  Attempting to reclaim memory\n"
    )
    (finding,) = found([faults("evicted"), faults("runs-low")], {"node.txt": events})
    assert finding.count == 9 and mentions(finding, "reclaim memory")


def test_who_shows_no_certificate_that_the_api_takes_is_a_stranger_to_it() -> None:
    reason = 'nodes is forbidden: User "system:anonymous" cannot create resource "nodes"'
    line = "E0502 03:04:05.000000 7 kubelet_node_status.go:94] Unable to register node with API server: {}\n"
    (finding,) = found(faults("unknown-client"), {"kubelet.log": line.format(reason)})
    assert (finding.component, finding.fault) == ("a machine", "unknown-client")
    assert not found(
        faults("unknown-client"), {"kubelet.log": line.format(reason.replace("system:anonymous", "ann"))}
    )
