"""Test the requests and output files of each collector, using fake clients."""

from __future__ import annotations

import gzip
import json
import time
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from datetime import UTC, date, datetime
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from urllib.parse import parse_qs, urlsplit

import pytest

from meshlab.incident.collect.collection import CollectedEvidence, FetchOutcome, collect
from meshlab.incident.collect.collectors import machines
from meshlab.incident.collect.collectors.interface import LiveSources
from meshlab.incident.collect.observe.api_client import ApiProbeResponse
from meshlab.incident.store.ingest import ingest
from meshlab.live._generated import machine_pb2
from meshlab.live.omni.client import OmniError
from meshlab.live.talos.client import MachineEvent
from meshlab.live.talos.errors import TalosError
from meshlab.live.talos.resources import Resource
from meshlab.live.vault import VaultError
from meshlab.model import Topology
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.records import RecordKind
from support.clock import ManualClock

NOW = 1_797_731_000.0
Answer = Callable[[dict[str, str]], object]


class FakeApiProbeClient:
    """A client that maps each path to a fixed response or to a function of the query."""

    def __init__(self, answers: Mapping[str, Answer | object]) -> None:
        self._answers = answers
        self.requests: list[tuple[str, dict[str, str]]] = []

    def request(
        self, method: str, path: str, body: object = None, *, headers: Any = (), timeout_s: float = 0.0
    ) -> ApiProbeResponse:
        assert method == "GET" and body is None  # collection must be read-only
        return self.read(path, headers=dict(headers))

    def read(self, path: str, endpoint: str = "", headers: Any = ()) -> ApiProbeResponse:
        parts = urlsplit(path)
        query = {name: values[0] for name, values in parse_qs(parts.query).items()}
        self.requests.append((parts.path, {**query, **dict(headers)}))
        result = self._answers.get(parts.path)
        payload = result(query) if callable(result) else result
        if payload is None:
            payload = {"kind": "Status", "apiVersion": "v1", "message": "not found", "code": 404}
            return ApiProbeResponse("master-1", 404, json.dumps(payload).encode())
        return ApiProbeResponse(
            "master-1", 200, payload if isinstance(payload, bytes) else json.dumps(payload).encode()
        )


def get_outcomes(collected: CollectedEvidence) -> dict[str, FetchOutcome]:
    return {entry.file or entry.what: entry.outcome for entry in collected.results}


def read_json_lines(file: Path) -> list[dict[str, Any]]:
    return [json.loads(line) for line in file.read_text().splitlines()]


def test_lists_are_paginated_and_items_get_their_kind(cluster: Topology, tmp_path: Path) -> None:
    def events(query: dict[str, str]) -> object:
        page = int(query.get("continue", "0"))
        return {
            "kind": "EventList",
            "apiVersion": "v1",
            "metadata": {"continue": str(page + 1) if page < 2 else ""},
            "items": [{"metadata": {"name": f"event-{page}"}}],
        }

    collect(LiveSources(cluster, api_client=lambda: FakeApiProbeClient({"/api/v1/events": events})), tmp_path)
    result = read_json_lines(tmp_path / "kubernetes-events.json")
    assert [entry["metadata"]["name"] for entry in result] == ["event-0", "event-1", "event-2"]
    assert {(entry["kind"], entry["apiVersion"]) for entry in result} == {("Event", "v1")}


def test_pod_logs_fall_back_to_kubernetes_api(cluster: Topology, tmp_path: Path) -> None:
    """The previous log is fetched only for a container that has terminated before."""

    def fail_to_connect(machine: str) -> Any:
        raise TalosError("UNAVAILABLE", "no answer", machine, unresponsive=True)

    terminated = {"name": "vault", "lastState": {"terminated": {"exitCode": 137}}}
    pod = {"metadata": {"name": "vault-0"}, "status": {"containerStatuses": [terminated, {"name": "agent"}]}}
    ready = {"status": {"conditions": [{"type": "Ready", "status": "True"}]}}
    api_client = FakeApiProbeClient(
        {
            "/api/v1/nodes/master-1": ready,
            "/api/v1/namespaces/kube-system/pods": {"items": []},
            "/api/v1/namespaces/chains/pods": {"items": []},
            "/api/v1/namespaces/vault/pods": lambda query: {
                "items": [pod] if query["fieldSelector"] == "spec.nodeName=master-1" else []
            },
            "/api/v1/namespaces/vault/pods/vault-0/log": lambda query: (
                f"{query['container']} {'before' if 'previous' in query else query['sinceTime']}\n".encode()
            ),
        }
    )
    result = collect(
        LiveSources(cluster, NOW, talos=fail_to_connect, api_client=lambda: api_client), tmp_path
    )
    logs = {file.relative_to(tmp_path).as_posix(): file.read_text() for file in tmp_path.rglob("*.log")}
    folder = "master-1/namespaces/vault/v1/pod/vault-0"
    since = datetime.fromtimestamp(NOW, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    assert logs == {
        f"{folder}/vault/current.log": f"vault {since}\n",
        f"{folder}/vault/previous.log": "vault before\n",
        f"{folder}/agent/current.log": f"agent {since}\n",
    }
    assert get_outcomes(result)["all of master-1"] is FetchOutcome.SILENT
    assert (
        get_outcomes(result)["all of pods on master-2"] is FetchOutcome.SILENT
    )  # its kubelet is also unreachable


def test_vault_token_bypasses_api_proxy(cluster: Topology, tmp_path: Path) -> None:
    proxy = "/api/v1/namespaces/vault/pods/https:vault-0:8200/proxy/v1/sys"
    api_client = FakeApiProbeClient(
        {f"{proxy}/health": {"initialized": True, "sealed": True, "standby": True, "version": "2.7.2"}}
    )
    node = {
        "hostname": "vault-0",
        "api_address": "https://10.244.1.5:8200",
        "cluster_address": "https://10.244.1.5:8201",
        "active_node": True,
    }

    def as_root(pod: str, path: str) -> dict[str, object]:
        if path != "sys/ha-status":
            raise VaultError("sealed" if pod == "vault-0" else "unreachable", "no", pod)
        return {"nodes": [node]}

    result = get_outcomes(
        collect(LiveSources(cluster, api_client=lambda: api_client, vault=lambda: as_root), tmp_path)
    )
    assert read_json_lines(tmp_path / "health/vault-0.txt")[0]["sealed"] is True
    assert (result["raft/vault-0.txt"], result["raft/vault-1.txt"]) == (
        FetchOutcome.REFUSED,
        FetchOutcome.SILENT,
    )
    assert not any("X-Vault-Token" in (headers or ()) for _, headers in api_client.requests)

    ingested = ingest([tmp_path], tmp_path.parent / "incident")
    assert not any(
        ingested.tallies[name].not_understood for name in ("health/vault-0.txt", "members/vault-0.txt")
    )

    without_token = collect(LiveSources(cluster, api_client=lambda: api_client), tmp_path.parent / "open")
    assert {entry.file for entry in without_token.results if entry.holder == "vault-0"} == {
        "health/vault-0.txt",
        "seal/vault-0.txt",
    }


def test_machine_name_without_digit_uses_address_folder(cluster: Topology, tmp_path: Path) -> None:
    machine = replace(cluster.machine("worker-1"), name="db")
    client = SimpleNamespace(
        set_timeout=lambda _: client,
        close=lambda: None,
        log_names=lambda: [],
        read_dmesg=lambda: [b"booted\n"],
    )
    collect(LiveSources(Topology("one", [machine]), talos=lambda name: client), tmp_path)
    assert (tmp_path / machine.address / "dmesg.log").read_text() == "booted\n"


def test_log_listing_is_retried(cluster: Topology, tmp_path: Path) -> None:
    failures = [TalosError("UNAVAILABLE", "no answer", "worker-1")]

    def log_names() -> list[str]:
        if failures:
            raise failures.pop()
        return []

    client = SimpleNamespace(
        set_timeout=lambda _: client,
        close=lambda: None,
        log_names=log_names,
        read_dmesg=lambda: [b"booted\n"],
    )
    collect(LiveSources(Topology("one", [cluster.machine("worker-1")]), talos=lambda name: client), tmp_path)
    assert (tmp_path / "worker-1" / "dmesg.log").read_text() == "booted\n"


@pytest.mark.parametrize(
    ("message", "outcome"), [('log "etcd" was not registered', "empty"), ("input/output error", "refused")]
)
def test_only_unregistered_log_error_counts_as_empty(
    cluster: Topology, tmp_path: Path, message: str, outcome: str
) -> None:
    def read_log(name: str) -> Iterator[bytes]:
        raise TalosError("UNKNOWN", message, "worker-1")

    client = SimpleNamespace(
        set_timeout=lambda _: client, close=lambda: None, log_names=lambda: ["etcd"], read_log=read_log
    )
    result = collect(
        LiveSources(Topology("one", [cluster.machine("worker-1")]), talos=lambda name: client), tmp_path
    )
    assert [entry.outcome for entry in result.results if entry.file == "etcd-worker-1.log"] == [outcome]


def test_slow_event_stream_is_read_for_longer(
    cluster: Topology, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The first attempt times out while events still arrive, so its result is incomplete."""
    clock = ManualClock()
    monkeypatch.setattr(machines, "monotonic", clock.now)
    event = MachineEvent("d5b0", "", "RestartEvent", machine_pb2.RestartEvent(cmd=1))

    def events(*, tail: int, timeout_s: float) -> Iterator[MachineEvent]:
        for _ in range(int(min(timeout_s, 3.0))):  # one a second, three in all
            clock.sleep(1.0)
            yield event
        raise TalosError("DEADLINE_EXCEEDED", "the time is over", "master-1")

    client = SimpleNamespace(
        set_timeout=lambda _: client, close=lambda: None, log_names=lambda: [], events=events
    )
    collect(LiveSources(Topology("one", [cluster.machine("master-1")]), talos=lambda name: client), tmp_path)
    assert len(read_json_lines(tmp_path / "machined-master-1.json")) == 3


def test_events_before_stream_failure_are_kept(cluster: Topology, tmp_path: Path) -> None:
    def events(*, tail: int, timeout_s: float) -> Iterator[MachineEvent]:
        yield MachineEvent("d5b0", "", "RestartEvent", machine_pb2.RestartEvent(cmd=1))
        raise TalosError("UNAVAILABLE", "reset", "master-1")

    client = SimpleNamespace(
        set_timeout=lambda _: client, close=lambda: None, log_names=lambda: [], events=events
    )
    sources = LiveSources(Topology("one", [cluster.machine("master-1")]), talos=lambda name: client)
    result = get_outcomes(collect(sources, tmp_path))
    assert result["machined-master-1.json"] is FetchOutcome.CUT_SHORT
    assert len(read_json_lines(tmp_path / "machined-master-1.json")) == 1


class FakeOmniEvidenceClient:
    """An Omni client that denies access to the audit log."""

    def __enter__(self) -> FakeOmniEvidenceClient:
        return self

    def __exit__(self, *_: object) -> None: ...

    def machines(self) -> list[Resource]:
        return [self.make_resource("MachineStatuses.omni.sidero.dev")]

    def resources(self, kind: Any) -> list[Resource]:
        return [self.make_resource(kind.name)]

    def make_resource(self, kind: str) -> Resource:
        labels = {"omni.sidero.dev/cluster": "hybrid"}
        created = datetime(2026, 11, 28, 3, tzinfo=UTC)
        return Resource(
            "default",
            kind,
            "m-1",
            "3",
            "running",
            "",
            labels,
            {},
            created,
            created,
            None,
            "connected: false\n",
        )

    def audit_log(self, first: date) -> Iterator[bytes]:
        raise OmniError("PERMISSION_DENIED", f"nobody reads it since {first}", "ReadAuditLog")

    def machine_log(self, machine: str) -> Iterator[bytes]:
        payload = {"msg": "it is cold", "talos-level": "warn", "talos-service": "kubelet"}
        yield json.dumps({**payload, "talos-time": "2026-11-28T03:00:01Z"}).encode() + b"\n"


def test_omni_provides_machine_logs_and_resources(cluster: Topology, tmp_path: Path) -> None:
    result = collect(LiveSources(cluster, NOW, omni=FakeOmniEvidenceClient), tmp_path)  # type: ignore[arg-type]
    assert get_outcomes(result)["omni/audit-log.json"] is FetchOutcome.REFUSED
    ingested = ingest([tmp_path], tmp_path.parent / "incident")
    assert set(ingested.tallies) == {
        "omni/machine-logs/m-1.log",
        "omni/resources/ClusterMachineStatuses.omni.sidero.dev.yaml",
        "omni/resources/ClusterStatuses.omni.sidero.dev.yaml",
        "omni/resources/MachineStatuses.omni.sidero.dev.yaml",
    }
    assert not any(tally.not_understood for tally in ingested.tallies.values())


def test_prometheus_range_queries_are_named(
    cluster: Topology, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    ranges: dict[str, tuple[float, float, float]] = {}

    def answer(url: str, headers: object, timeout_s: float) -> tuple[int, bytes]:
        form = {name: value for name, [value] in parse_qs(urlsplit(url).query).items()}
        query = form["query"]
        since, until, _ = ranges[query] = float(form["start"]), float(form["end"]), float(form["step"])
        if query == "up":
            return 503, b""
        values = [[since, "1"], [until, "0"]] if query == "etcd_server_has_leader" else []
        series = (
            [{"metric": {"__name__": query, "instance": "master-1:2381"}, "values": values}] if values else []
        )
        return 200, json.dumps(
            {"status": "success", "data": {"resultType": "matrix", "result": series}}
        ).encode()

    monkeypatch.setattr("meshlab.prometheus.client.direct_get", answer)
    sources = LiveSources(cluster, NOW - 86_400, NOW, prometheus="http://prometheus:9090")
    result = get_outcomes(collect(sources, tmp_path))
    assert result["prometheus/etcd_server_has_leader.json"] is FetchOutcome.GOT
    assert result["prometheus/up.json"] is FetchOutcome.REFUSED
    assert result["prometheus/node_vmstat_oom_kill.json"] is FetchOutcome.EMPTY
    assert ranges["up"] == pytest.approx((NOW - 86_400, NOW, 43.2), abs=0.001)
    disk = next(query for query in ranges if "wal_fsync" in query)
    assert '"__name__", "etcd_disk_wal_fsync_duration_seconds:p99"' in disk


def test_local_files_are_decompressed_and_masked(cluster: Topology, tmp_path: Path) -> None:
    flow = b"2 123456789012 eni-0a1 10.20.1.11 10.40.0.11 2380 5 6 9 540 1797731000 1797731060 REJECT OK\n"
    (tmp_path / "flow.log.gz").write_bytes(gzip.compress(flow))
    (tmp_path / "audit.log").write_bytes(b'{"password": "correct-horse"}\n')
    (tmp_path / "shot.png").write_bytes(b"\x89PNG\r\n\x1a\n" + bytes(99))
    paths = tuple(tmp_path / name for name in ("flow.log.gz", "audit.log", "shot.png", "gone.log"))
    result = collect(LiveSources(cluster, local_files=paths), tmp_path / "bundle")
    assert (tmp_path / "bundle/given/flow.log").read_bytes() == flow
    assert (tmp_path / "bundle/given/audit.log").read_bytes() == b'{"password": "xxxxxxxxxxxxx"}\n'
    reasons = {entry.file: entry.why for entry in result.results if entry.outcome is FetchOutcome.REFUSED}
    assert "is an image" in reasons["given/shot.png"] and "No such file" in reasons["given/gone.log"]


def test_journal_is_filtered_by_start_time(cluster: Topology, tmp_path: Path) -> None:
    clock = iter([NOW - 10, NOW + 10])
    path = tmp_path / "journal.sqlite"
    with Journal(path, clock=lambda: next(clock, time.time())) as journal:
        journal.add("run-1", "aws/vpc", RecordKind.INTENT)
        journal.add("run-1", "aws/gateway", RecordKind.INTENT)
    collect(LiveSources(cluster, NOW, journal=path), tmp_path / "bundle")
    assert [entry["step"] for entry in read_json_lines(tmp_path / "bundle/journal.json")] == ["aws/gateway"]


def test_unresponsive_machines_are_reported(cluster: Topology, tmp_path: Path) -> None:
    def time_out(machine: str) -> Any:
        raise TalosError("DEADLINE_EXCEEDED", "no answer", machine, "LogsContainers", unresponsive=True)

    with Journal(tmp_path / "journal.sqlite") as journal:
        journal.add("run-1", "reboot", RecordKind.INTENT)
    sources = LiveSources(
        cluster,
        talos=time_out,
        unresponsive_machines=frozenset({"worker-3"}),
        journal=tmp_path / "journal.sqlite",
    )
    result = collect(sources, tmp_path / "bundle")
    assert [file.name for file in result.files] == ["journal.json"]
    assert "all of worker-3: the machine is unresponsive" in result.missing
    assert "all of master-2: master-2: LogsContainers: no answer (DEADLINE_EXCEEDED)" in result.missing
