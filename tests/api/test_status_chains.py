"""A status report has the lag of every live chain replica, also without stored credentials."""

from __future__ import annotations

import json
import threading
import time
from pathlib import Path
from types import SimpleNamespace

import pytest

import meshlab
from meshlab.api.live.capture import parallel
from meshlab.api.live.cluster_status import ClusterStatus
from meshlab.api.live.managed_state import read_chain_state
from meshlab.importers.snapshot import Snapshot
from meshlab.importers.snapshot.records import kubernetes_record
from meshlab.live.target import Target
from meshlab.model import LiveError
from meshlab.provision.manifests.chains import build_labels, build_service
from meshlab.provision.state.connections import Connections


@pytest.fixture
def hang(monkeypatch):
    """A function that blocks a read. The clock of the reads advances only while all unfinished ones are blocked."""
    released = threading.Event()
    idle_threads = set(threading.enumerate())
    now_s = 0.0

    def read_clock():
        nonlocal now_s
        if all(thread in idle_threads for thread in threading.enumerate() if thread.name.startswith("read-")):
            now_s += 1.0
        return now_s

    def block():
        idle_threads.add(threading.current_thread())
        released.wait()

    monkeypatch.setattr(parallel, "time", SimpleNamespace(monotonic=read_clock, time=time.time))
    monkeypatch.setattr(parallel, "_PROGRESS_INTERVAL_S", 0.005)
    yield block
    released.set()


def test_replica_that_hangs_does_not_hide_the_others(tmp_path, monkeypatch, hang):
    def request(method, path, body):
        if ":hung-0:" in path:
            hang()
        header = {"raw_data": {"number": 7, "timestamp": time.time() * 1000}}
        return {"block_header": header, "currentConnectCount": 4}

    monkeypatch.setattr(Connections, "kubernetes", SimpleNamespace(request=request))
    pods = [
        {
            "metadata": {"name": name, "namespace": "chains", "labels": build_labels("tron")},
            "spec": {"nodeName": node},
        }
        for name, node in (("hung-0", "worker-3"), ("synced-0", "worker-6"))
    ]
    snapshot = Snapshot(kubernetes_record("Pod", pod, "test") for pod in pods)
    topology = meshlab.load("hardened").topology
    state = read_chain_state(topology, Target("live", tmp_path), snapshot, 1.0)
    chains = ClusterStatus(topology, snapshot, state).to_dict()["chains"]
    heads = {pod: (chain["height"], chain["peers"]) for pod, chain in chains.items()}
    assert heads == {"hung-0": (None, None), "synced-0": (7, 4)}


def test_download_of_initial_data_is_reported(tmp_path, monkeypatch):
    log = "downloaded 750000000000 of 3000000000000 bytes in 7200 s\n"
    monkeypatch.setattr(Connections, "kubernetes", SimpleNamespace(pod_logs=lambda *names, **options: log))
    container = {"name": "initial-data", "state": {"running": {}}}
    pod = {
        "metadata": {"name": "tron-0-0", "namespace": "chains", "labels": build_labels("tron")},
        "spec": {"nodeName": "worker-3"},
        "status": {"phase": "Pending", "initContainerStatuses": [container]},
    }
    snapshot = Snapshot([kubernetes_record("Pod", pod, "test")])
    topology = meshlab.load("hardened").topology
    status = ClusterStatus(
        topology, snapshot, read_chain_state(topology, Target("live", tmp_path), snapshot, 60)
    )
    download = status.to_dict()["chains"]["tron-0-0"]["initial_data"]
    assert (download["downloaded_bytes"], download["remaining_s"]) == (750e9, 6 * 3600)
    assert "(25%)" in str(status)


@pytest.mark.parametrize("is_allowed", [True, False])
def test_addresses_are_reported_or_unknown(tmp_path, monkeypatch, is_allowed):
    def list_services(*arguments):
        if not is_allowed:
            raise LiveError("services is forbidden")
        return [build_service("tron")]

    monkeypatch.setattr(
        Connections, "kubernetes", SimpleNamespace(list=list_services, request=lambda *_, body: {})
    )
    pod = {
        "metadata": {"name": "tron-0-0", "namespace": "chains", "labels": build_labels("tron")},
        "spec": {"nodeName": "worker-3"},
    }
    snapshot = Snapshot([kubernetes_record("Pod", pod, "test")])
    topology = meshlab.load("hardened").topology
    status = ClusterStatus(
        topology, snapshot, read_chain_state(topology, Target("live", tmp_path), snapshot, 60)
    )
    assert (status.to_dict()["chain_addresses"] is not None) == is_allowed
    if is_allowed:
        assert any("http://tron.chains.svc:8090" in note for note in status.notes)
    else:
        assert "services is forbidden" in str(status)


def format_time(age_s):
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() - age_s))


def build_pod(role, name, node, *statuses, namespace="chains"):
    containers = [
        {"name": status["name"], "resources": {"limits": {"memory": "12Gi"}}} for status in statuses
    ]
    pod = {
        "metadata": {"name": name, "namespace": namespace, "labels": build_labels(role) if role else {}},
        "spec": {"nodeName": node, "containers": containers},
        "status": {"phase": "Running", "containerStatuses": list(statuses)},
    }
    return kubernetes_record("Pod", pod, "test")


def running(name, uptime_s=7200, **fields):
    return {"name": name, "state": {"running": {"startedAt": format_time(uptime_s)}}, **fields}


def test_a_replica_without_inbound_peers_is_a_warning(tmp_path, monkeypatch, hang):
    monkeypatch.setattr("meshlab.provision.systems.chains.sync_status.SAMPLE_INTERVAL_S", 0.001)
    recorded = json.loads((Path(__file__).parents[1] / "data/real-chains/tron/replies.json").read_text())
    peers = [
        {"state": "connected", "direction": "outbound"},
        {"state": "disconnected", "direction": "inbound"},
        {"state": "connected", "direction": "inbound"},
    ]

    def request(method, path, body):
        pod, port = path.split("/")[6].split(":")[1:]
        if port == "8090":
            return recorded[path.rpartition("proxy")[2]]
        if port == "8545":
            return {"result": {"number": "0x7", "timestamp": hex(int(time.time()))}}
        if pod == "dropped":
            hang()
        return {"open": {"data": peers}, "closed": {"data": peers[:2]}}.get(pod, {"code": 404})

    monkeypatch.setattr(Connections, "kubernetes", SimpleNamespace(request=request))
    pods = [
        build_pod("ethereum", name, name, running("consensus"))
        for name in ("open", "closed", "dropped", "odd")
    ]
    pods += [
        build_pod("tron", "tron", "a", running("tron")),
        build_pod("tron", "new", "b", running("tron", 60)),
    ]
    snapshot, topology = Snapshot(pods), meshlab.load("hardened").topology
    state = read_chain_state(topology, Target("live", tmp_path), snapshot, 3.0)
    status = ClusterStatus(topology, snapshot, state)
    chains = status.to_dict()["chains"]
    counts = {pod: chain["inbound_peers"] for pod, chain in chains.items()}
    assert counts == {"open": 1, "closed": 0, "tron": 0} | dict.fromkeys(("dropped", "odd", "new"))
    assert chains["dropped"]["height"] == 7
    assert {line.split()[0] for line in status.format_warnings(str) if "inbound" in line} == {
        "closed",
        "tron",
    }


def test_a_kill_for_memory_is_shown_although_the_container_runs_again():
    def terminated(reason, age_s):
        return {"terminated": {"reason": reason, "exitCode": 137, "finishedAt": format_time(age_s)}}

    clients = (
        running("ethereum", lastState=terminated("Error", 60)),
        running("consensus", lastState=terminated("OOMKilled", 60)),
    )
    pods = [
        build_pod("ethereum", "ethereum-0-0", "a", *clients),
        build_pod("tron", "tron-0-0", "b", running("tron", lastState=terminated("OOMKilled", 3 * 86_400))),
        build_pod(
            "", "vault-0", "c", {"name": "vault", "state": terminated("OOMKilled", 5)}, namespace="vault"
        ),
    ]
    status = ClusterStatus(meshlab.load("hardened").topology, Snapshot(pods))

    def list_pods(lines):
        return [line.partition(":")[0] for line in lines if "killed" in line]

    kills = [(kill["pod"], kill["container"], kill["limit"]) for kill in status.to_dict()["memory_kills"]]
    assert kills == [
        ("vault-0", "vault", "12Gi"),
        ("ethereum-0-0", "consensus", "12Gi"),
        ("tron-0-0", "tron", "12Gi"),
    ]
    assert list_pods(status.format_warnings(str)) == ["vault-0", "ethereum-0-0"]
    assert list_pods(status.format_reminders(str)) == ["tron-0-0"]
