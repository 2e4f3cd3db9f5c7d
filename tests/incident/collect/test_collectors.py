"""What each collector asks for, and how it is written down, with stand-ins of those who are asked."""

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

from meshlab.incident.collect.collection import Collected, Outcome, collect
from meshlab.incident.collect.collectors import machines
from meshlab.incident.collect.collectors.interface import Sources
from meshlab.incident.collect.observe.api_client import Reply
from meshlab.incident.store.ingest import ingest
from meshlab.live._generated import machine_pb2
from meshlab.live.omni.client import OmniError
from meshlab.live.talos.client import MachineEvent
from meshlab.live.talos.errors import TalosError
from meshlab.live.talos.resources import Resource
from meshlab.live.vault import VaultError
from meshlab.model import Topology
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.records import Kind
from support.clock import HandClock

NOW = 1_797_731_000.0
Answer = Callable[[dict[str, str]], object]


class Door:
    """An API server that answers by a table: path to what it says to a query."""

    def __init__(self, answers: Mapping[str, Answer | object]) -> None:
        self._answers = answers
        self.asked: list[tuple[str, dict[str, str]]] = []

    def ask(
        self, method: str, path: str, body: object = None, *, headers: Any = (), patience_s: float = 0.0
    ) -> Reply:
        assert method == "GET" and body is None  # a collection changes nothing
        return self.read(path, headers=dict(headers))

    def read(self, path: str, endpoint: str = "", headers: Any = ()) -> Reply:
        parts = urlsplit(path)
        query = {name: values[0] for name, values in parse_qs(parts.query).items()}
        self.asked.append((parts.path, {**query, **dict(headers)}))
        found = self._answers.get(parts.path)
        said = found(query) if callable(found) else found
        if said is None:
            said = {"kind": "Status", "apiVersion": "v1", "message": "not found", "code": 404}
            return Reply("master-1", 404, json.dumps(said).encode())
        return Reply("master-1", 200, said if isinstance(said, bytes) else json.dumps(said).encode())


def outcomes(collected: Collected) -> dict[str, Outcome]:
    return {one.file or one.what: one.outcome for one in collected.results}


def lines(file: Path) -> list[dict[str, Any]]:
    return [json.loads(line) for line in file.read_text().splitlines()]


def test_lists_are_followed_to_their_last_page_and_each_object_has_its_kind(
    cluster: Topology, tmp_path: Path
) -> None:
    def events(query: dict[str, str]) -> object:
        page = int(query.get("continue", "0"))
        return {
            "kind": "EventList",
            "apiVersion": "v1",
            "metadata": {"continue": str(page + 1) if page < 2 else ""},
            "items": [{"metadata": {"name": f"event-{page}"}}],
        }

    collect(Sources(cluster, door=lambda: Door({"/api/v1/events": events})), tmp_path)
    found = lines(tmp_path / "kubernetes-events.json")
    assert [one["metadata"]["name"] for one in found] == ["event-0", "event-1", "event-2"]
    assert {(one["kind"], one["apiVersion"]) for one in found} == {("Event", "v1")}


def test_pods_of_a_machine_that_only_the_api_reaches_are_read_through_it(
    cluster: Topology, tmp_path: Path
) -> None:
    """The log of the container before is there only where one ended."""

    def silent(machine: str) -> Any:
        raise TalosError("UNAVAILABLE", "no answer", machine, silent=True)

    ended = {"name": "vault", "lastState": {"terminated": {"exitCode": 137}}}
    pod = {"metadata": {"name": "vault-0"}, "status": {"containerStatuses": [ended, {"name": "agent"}]}}
    ready = {"status": {"conditions": [{"type": "Ready", "status": "True"}]}}
    door = Door(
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
    found = collect(Sources(cluster, NOW, talos=silent, door=lambda: door), tmp_path)
    logs = {file.relative_to(tmp_path).as_posix(): file.read_text() for file in tmp_path.rglob("*.log")}
    folder = "master-1/namespaces/vault/v1/pod/vault-0"
    since = datetime.fromtimestamp(NOW, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    assert logs == {
        f"{folder}/vault/current.log": f"vault {since}\n",
        f"{folder}/vault/previous.log": "vault before\n",
        f"{folder}/agent/current.log": f"agent {since}\n",
    }
    assert outcomes(found)["all of master-1"] is Outcome.SILENT
    assert outcomes(found)["all of pods on master-2"] is Outcome.SILENT  # its kubelet is not heard of either


def test_vault_is_asked_more_with_a_token_which_no_proxy_sees(cluster: Topology, tmp_path: Path) -> None:
    proxy = "/api/v1/namespaces/vault/pods/https:vault-0:8200/proxy/v1/sys"
    door = Door(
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

    found = outcomes(collect(Sources(cluster, door=lambda: door, vault=lambda: as_root), tmp_path))
    assert lines(tmp_path / "health/vault-0.txt")[0]["sealed"] is True
    assert (found["raft/vault-0.txt"], found["raft/vault-1.txt"]) == (Outcome.REFUSED, Outcome.SILENT)
    assert not any("X-Vault-Token" in (headers or ()) for _, headers in door.asked)

    read = ingest([tmp_path], tmp_path.parent / "incident")
    assert not any(
        read.tallies[name].not_understood for name in ("health/vault-0.txt", "members/vault-0.txt")
    )

    nobody = collect(Sources(cluster, door=lambda: door), tmp_path.parent / "open")
    assert {one.file for one in nobody.results if one.holder == "vault-0"} == {
        "health/vault-0.txt",
        "seal/vault-0.txt",
    }


def test_a_machine_without_a_digit_in_its_name_has_files_by_its_address(
    cluster: Topology, tmp_path: Path
) -> None:
    machine = replace(cluster.machine("worker-1"), name="db")
    client = SimpleNamespace(
        patient=lambda _: client, close=lambda: None, log_names=lambda: [], read_dmesg=lambda: [b"booted\n"]
    )
    collect(Sources(Topology("one", [machine]), talos=lambda name: client), tmp_path)
    assert (tmp_path / machine.address / "dmesg.log").read_text() == "booted\n"


def test_a_machine_that_misses_the_first_question_is_asked_again(cluster: Topology, tmp_path: Path) -> None:
    failures = [TalosError("UNAVAILABLE", "no answer", "worker-1")]

    def log_names() -> list[str]:
        if failures:
            raise failures.pop()
        return []

    client = SimpleNamespace(
        patient=lambda _: client, close=lambda: None, log_names=log_names, read_dmesg=lambda: [b"booted\n"]
    )
    collect(Sources(Topology("one", [cluster.machine("worker-1")]), talos=lambda name: client), tmp_path)
    assert (tmp_path / "worker-1" / "dmesg.log").read_text() == "booted\n"


@pytest.mark.parametrize(
    ("message", "outcome"), [('log "etcd" was not registered', "empty"), ("input/output error", "refused")]
)
def test_an_unregistered_log_is_empty_but_other_unknown_errors_are_reported(
    cluster: Topology, tmp_path: Path, message: str, outcome: str
) -> None:
    def read_log(name: str) -> Iterator[bytes]:
        raise TalosError("UNKNOWN", message, "worker-1")

    client = SimpleNamespace(
        patient=lambda _: client, close=lambda: None, log_names=lambda: ["etcd"], read_log=read_log
    )
    found = collect(
        Sources(Topology("one", [cluster.machine("worker-1")]), talos=lambda name: client), tmp_path
    )
    assert [one.outcome for one in found.results if one.file == "etcd-worker-1.log"] == [outcome]


def test_events_are_listened_to_for_longer_where_they_come_late(
    cluster: Topology, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """On a slow way the first look ends while they still come: a part of them is not taken for all."""
    clock = HandClock()
    monkeypatch.setattr(machines, "monotonic", clock.now)
    event = MachineEvent("d5b0", "", "RestartEvent", machine_pb2.RestartEvent(cmd=1))

    def events(*, tail: int, timeout_s: float) -> Iterator[MachineEvent]:
        for _ in range(int(min(timeout_s, 3.0))):  # one a second, three in all
            clock.sleep(1.0)
            yield event
        raise TalosError("DEADLINE_EXCEEDED", "the time is over", "master-1")

    client = SimpleNamespace(
        patient=lambda _: client, close=lambda: None, log_names=lambda: [], events=events
    )
    collect(Sources(Topology("one", [cluster.machine("master-1")]), talos=lambda name: client), tmp_path)
    assert len(lines(tmp_path / "machined-master-1.json")) == 3


def test_events_that_came_before_the_stream_broke_are_kept(cluster: Topology, tmp_path: Path) -> None:
    def events(*, tail: int, timeout_s: float) -> Iterator[MachineEvent]:
        yield MachineEvent("d5b0", "", "RestartEvent", machine_pb2.RestartEvent(cmd=1))
        raise TalosError("UNAVAILABLE", "reset", "master-1")

    client = SimpleNamespace(
        patient=lambda _: client, close=lambda: None, log_names=lambda: [], events=events
    )
    sources = Sources(Topology("one", [cluster.machine("master-1")]), talos=lambda name: client)
    found = outcomes(collect(sources, tmp_path))
    assert found["machined-master-1.json"] is Outcome.CUT_SHORT
    assert len(lines(tmp_path / "machined-master-1.json")) == 1


class Omni:
    """Omni as its client gives it; its audit log is closed to whoever asks."""

    def __enter__(self) -> Omni:
        return self

    def __exit__(self, *_: object) -> None: ...

    def machines(self) -> list[Resource]:
        return [self.of("MachineStatuses.omni.sidero.dev")]

    def resources(self, kind: Any) -> list[Resource]:
        return [self.of(kind.name)]

    def of(self, kind: str) -> Resource:
        labels = {"omni.sidero.dev/cluster": "hybrid"}
        made = datetime(2026, 11, 28, 3, tzinfo=UTC)
        return Resource(
            "default", kind, "m-1", "3", "running", "", labels, {}, made, made, None, "connected: false\n"
        )

    def audit_log(self, first: date) -> Iterator[bytes]:
        raise OmniError("PERMISSION_DENIED", f"nobody reads it since {first}", "ReadAuditLog")

    def machine_log(self, machine: str) -> Iterator[bytes]:
        said = {"msg": "it is cold", "talos-level": "warn", "talos-service": "kubelet"}
        yield json.dumps({**said, "talos-time": "2026-11-28T03:00:01Z"}).encode() + b"\n"


def test_omni_gives_the_logs_of_machines_that_are_silent_now(cluster: Topology, tmp_path: Path) -> None:
    found = collect(Sources(cluster, NOW, omni=Omni), tmp_path)  # type: ignore[arg-type]
    assert outcomes(found)["omni/audit-log.json"] is Outcome.REFUSED
    read = ingest([tmp_path], tmp_path.parent / "incident")
    assert set(read.tallies) == {
        "omni/machine-logs/m-1.log",
        "omni/resources/ClusterMachineStatuses.omni.sidero.dev.yaml",
        "omni/resources/ClusterStatuses.omni.sidero.dev.yaml",
        "omni/resources/MachineStatuses.omni.sidero.dev.yaml",
    }
    assert not any(tally.not_understood for tally in read.tallies.values())


def test_prometheus_is_asked_for_series_over_the_time_and_each_has_its_name(
    cluster: Topology, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    asked: dict[str, tuple[float, float, float]] = {}

    def answer(url: str, headers: object, timeout_s: float) -> tuple[int, bytes]:
        form = {name: value for name, [value] in parse_qs(urlsplit(url).query).items()}
        query = form["query"]
        since, until, _ = asked[query] = float(form["start"]), float(form["end"]), float(form["step"])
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
    sources = Sources(cluster, NOW - 86_400, NOW, prometheus="http://prometheus:9090")
    found = outcomes(collect(sources, tmp_path))
    assert found["prometheus/etcd_server_has_leader.json"] is Outcome.GOT
    assert found["prometheus/up.json"] is Outcome.REFUSED
    assert found["prometheus/node_vmstat_oom_kill.json"] is Outcome.EMPTY
    assert asked["up"] == pytest.approx((NOW - 86_400, NOW, 43.2), abs=0.001)
    disk = next(query for query in asked if "wal_fsync" in query)
    assert '"__name__", "etcd_disk_wal_fsync_duration_seconds:p99"' in disk


def test_files_that_a_person_has_beside_are_unpacked_and_masked(cluster: Topology, tmp_path: Path) -> None:
    flow = b"2 123456789012 eni-0a1 10.20.1.11 10.40.0.11 2380 5 6 9 540 1797731000 1797731060 REJECT OK\n"
    (tmp_path / "flow.log.gz").write_bytes(gzip.compress(flow))
    (tmp_path / "audit.log").write_bytes(b'{"password": "correct-horse"}\n')
    (tmp_path / "shot.png").write_bytes(b"\x89PNG\r\n\x1a\n" + bytes(99))
    given = tuple(tmp_path / name for name in ("flow.log.gz", "audit.log", "shot.png", "gone.log"))
    found = collect(Sources(cluster, given=given), tmp_path / "bundle")
    assert (tmp_path / "bundle/given/flow.log").read_bytes() == flow
    assert (tmp_path / "bundle/given/audit.log").read_bytes() == b'{"password": "xxxxxxxxxxxxx"}\n'
    why = {one.file: one.why for one in found.results if one.outcome is Outcome.REFUSED}
    assert "is an image" in why["given/shot.png"] and "No such file" in why["given/gone.log"]


def test_of_our_journal_only_what_was_done_since_is_kept(cluster: Topology, tmp_path: Path) -> None:
    clock = iter([NOW - 10, NOW + 10])
    path = tmp_path / "journal.sqlite"
    with Journal(path, clock=lambda: next(clock, time.time())) as journal:
        journal.add("run-1", "aws/vpc", Kind.INTENT)
        journal.add("run-1", "aws/gateway", Kind.INTENT)
    collect(Sources(cluster, NOW, journal=path), tmp_path / "bundle")
    assert [one["step"] for one in lines(tmp_path / "bundle/journal.json")] == ["aws/gateway"]


def test_machines_that_do_not_answer_are_told_and_stop_nothing(cluster: Topology, tmp_path: Path) -> None:
    def deaf(machine: str) -> Any:
        raise TalosError("DEADLINE_EXCEEDED", "no answer", machine, "LogsContainers", silent=True)

    with Journal(tmp_path / "journal.sqlite") as journal:
        journal.add("run-1", "reboot", Kind.INTENT)
    sources = Sources(cluster, talos=deaf, quiet=frozenset({"worker-3"}), journal=tmp_path / "journal.sqlite")
    found = collect(sources, tmp_path / "bundle")
    assert [file.name for file in found.files] == ["journal.json"]
    assert "all of worker-3: the machine is unresponsive" in found.missing
    assert "all of master-2: master-2: LogsContainers: no answer (DEADLINE_EXCEEDED)" in found.missing
