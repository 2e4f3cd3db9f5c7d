"""Service logs, container logs and event IDs of the emulated Talos API."""

from __future__ import annotations

import asyncio
import json
import time
from pathlib import Path
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from fakes.talos_site import (
    NoHooks,
    TalosTestSite,
    call,
    shared_bundle,
    start_talos_site,
    until,
    with_kubernetes,
)
from meshlab.emulate.cosi import xid
from meshlab.emulate.processes import log_file
from meshlab.emulate.talos.api.calls import MachineCalls
from meshlab.emulate.talos.api.errors import TalosRpcError
from meshlab.emulate.talos.environment import MachineProcess
from meshlab.incident.parse.parsers.sidero.machine import decode_xid_time
from meshlab.live._generated import common_pb2, machine_pb2
from meshlab.live.talos.errors import TalosError
from support.addresses import network
from support.clock import WAIT_TIMEOUT_S
from support.talos_calls import read_log_text

NETWORK = network(2)
WAIT = WAIT_TIMEOUT_S


def read_tail(log: Path, tail: int) -> bytes:
    async def read() -> bytes:
        return b"".join([part async for part in log_file.stream_chunks(log, tail, lambda: False)])

    return asyncio.run(read())


@given(
    content=st.lists(st.sampled_from([b"a", b"bc", b"", b"defghij"]), max_size=12).map(b"\n".join),
    ended=st.booleans(),
    tail=st.integers(-1, 14),
    block=st.integers(1, 9),
)
def test_tail_matches_splitlines(
    content: bytes, ended: bool, tail: int, block: int, tmp_path_factory: pytest.TempPathFactory
) -> None:
    log = tmp_path_factory.getbasetemp() / "lines.log"
    log.write_bytes(content + b"\n" * ended)
    lines = log.read_bytes().splitlines(keepends=True)
    expected = lines if tail < 0 else lines[max(0, len(lines) - tail) :]
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(log_file, "CHUNK_BYTES", block)
        assert read_tail(log, tail) == b"".join(expected)


def test_recreated_log_is_followed_from_start(tmp_path: Path) -> None:
    async def scenario() -> None:
        log = tmp_path / "x.log"
        log.write_bytes(b"first\nsecond\n")
        parts = log_file.stream_chunks(log, 1, lambda: True)
        async with asyncio.timeout(WAIT):
            assert await anext(parts) == b"second\n"
            log.unlink()
            log.write_bytes(b"new\n")
            assert await anext(parts) == b"new\n"
        await parts.aclose()

    asyncio.run(scenario())


async def bootstrap_cluster(site: TalosTestSite) -> None:
    (control_plane,) = await site.control_planes(1)
    await until(
        lambda: control_plane.etcd and (s := control_plane.services.get("apid")) and s.state == "Running",
        "apid",
    )
    with pytest.raises(TalosError, match="not registered"):  # its process has not run yet
        await call(read_log_text, site.client(11), "etcd")
    await call(site.client(11).bootstrap)
    await control_plane.wait_for("running", WAIT_TIMEOUT_S)


def test_etcd_log_supports_tail_and_follow(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with start_talos_site(tmp_path, shared_bundle(), 11, network=NETWORK) as site:
            await bootstrap_cluster(site)
            client = site.client(11)
            control_plane = site.site.machines["master-1"]
            written = (control_plane.directory / "etcd.log").read_text()
            entries = [json.loads(line) for line in (await call(read_log_text, client, "etcd")).splitlines()]
            assert entries[: written.count("\n")] == [json.loads(line) for line in written.splitlines()]
            assert any("became leader at term" in entry["msg"] for entry in entries)
            last = (await call(read_log_text, client, "etcd", tail=3)).splitlines()
            assert len(last) == 3
            assert all(json.loads(line)["msg"] for line in last)
            assert await call(read_log_text, client, "etcd", tail=0) == ""
            assert "Health check successful" not in written  # a Talos service message, not etcd output
            # apid has no real process, so its log holds service events.
            assert "Running" in await call(read_log_text, client, "apid")
            await assert_log_follows(site)

    asyncio.run(scenario())


async def assert_log_follows(site: TalosTestSite) -> None:
    """Assert that a followed log delivers new etcd output and fails on power loss."""
    client = site.client(11)
    control_plane = site.site.machines["master-1"]
    request = machine_pb2.LogsRequest(
        namespace="system", id="etcd", driver=common_pb2.ContainerDriver.CONTAINERD, tail_lines=0, follow=True
    )
    seen = bytearray()

    def read() -> None:
        for item in client._stream(client._machine, "Logs", request, 2 * WAIT):
            seen.extend(item.bytes)

    reading = asyncio.create_task(asyncio.to_thread(read))
    member = site.hooks.clients["master-1"]

    async with asyncio.timeout(WAIT):
        while b"finished scheduled compaction" not in seen:
            await member.compact(await member.put(b"key", b"value"))
            await asyncio.sleep(0.1)
    await control_plane.power_off()
    with pytest.raises(TalosError):
        await asyncio.wait_for(reading, WAIT)


def test_log_follow_stops_on_power_loss(tmp_path: Path) -> None:
    """The handler must stop the stream, because a proxying machine keeps the client connected."""

    async def scenario() -> None:
        log = tmp_path / "etcd.log"
        log.write_bytes(b"line\n")
        hooks = NoHooks()
        hooks.get_service_log_path = lambda machine, service: log  # type: ignore[method-assign]
        machine = SimpleNamespace(site=SimpleNamespace(hooks=hooks), boot_id="one", powered=True)
        request = machine_pb2.LogsRequest(id="etcd", tail_lines=-1, follow=True)
        stream = MachineCalls(machine).Logs(request, None)  # type: ignore[arg-type]
        async with asyncio.timeout(WAIT):
            assert (await anext(stream)).bytes == b"line\n"
            machine.powered = False
            with pytest.raises(TalosRpcError, match="EOF"):
                await anext(stream)

    asyncio.run(scenario())


@pytest.mark.parametrize(("pid", "status"), [(7, "CONTAINER_RUNNING"), (0, "CONTAINER_EXITED")])
def test_container_log_is_found_by_id(tmp_path: Path, pid: int, status: str) -> None:
    log = tmp_path / "vault.log"
    log.write_bytes(b"sealed\n")
    hooks = NoHooks()
    hooks.list_processes = lambda machine: [
        MachineProcess("vault", pid, "vault/vault-0", log=log, exited=not pid)
    ]  # type: ignore[method-assign]
    calls = MachineCalls(SimpleNamespace(site=SimpleNamespace(hooks=hooks), boot_id="one", config={}))  # type: ignore[arg-type]

    async def read_log(id: str) -> bytes:
        request = machine_pb2.LogsRequest(namespace="k8s.io", id=id, tail_lines=-1)
        return b"".join([item.bytes async for item in calls.Logs(request, None)])  # type: ignore[arg-type]

    async def scenario() -> None:
        response = await calls.Containers(machine_pb2.ContainersRequest(namespace="k8s.io", driver=1), None)  # type: ignore[arg-type]
        (sandbox, container) = response.messages[0].containers
        assert (sandbox.status, container.pod_id, container.status) == (
            "SANDBOX_READY",
            "vault/vault-0",
            status,
        )
        assert await read_log(container.id) == b"sealed\n"
        with pytest.raises(TalosRpcError, match="not found"):
            await read_log("vault/vault-0:vault:gone")

    asyncio.run(scenario())


def test_cluster_hooks_store_etcd_log_on_machine_disk(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with (
            start_talos_site(tmp_path, shared_bundle(), 12, network=NETWORK) as site,
            with_kubernetes(site, {"master-1": site.address(11)}) as hooks,
        ):
            await bootstrap_cluster(site)
            machine = site.site.machines["master-1"]
            lines = (await call(read_log_text, site.client(11), "etcd")).splitlines()
            assert any("became leader at term 2" in json.loads(line)["msg"] for line in lines)
            path = hooks.get_etcd_log_path(machine)
            # A wiped or replaced machine must not serve the old log.
            assert path.is_relative_to(machine.disk.ephemeral)
            assert hooks.get_service_log_path(machine, "etcd") == path
            assert hooks.get_service_log_path(machine, "apid") is None

    asyncio.run(scenario())


def test_event_ids_are_sorted_timestamped_xids(tmp_path: Path) -> None:
    async def scenario() -> None:
        started_s = int(time.time())
        async with start_talos_site(tmp_path, shared_bundle(), 13, network=NETWORK) as site:
            machine = site.machine("worker-1", 21)
            await machine.power_on()
            await machine.wait_for("maintenance", WAIT_TIMEOUT_S)
            events = [
                event.id for event in machine.events.get_backlog(machine_pb2.EventsRequest(tail_events=-1))
            ]
            assert len(events) > 2
            seconds = [decode_xid_time(event) for event in events]
            assert all(second is not None and started_s <= second <= time.time() for second in seconds)
            assert events == sorted(set(events))
            after = machine_pb2.EventsRequest(tail_events=-1, tail_id=events[0])
            assert [event.id for event in machine.events.get_backlog(after)] == events[1:]

    asyncio.run(scenario())


def test_xids_sort_across_clock_step_and_counter_wrap(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    clock = iter([1_800_000_000.9, 1_800_000_000.95, 1_799_999_990.0, 1_799_999_990.0, 1_800_000_005.0])
    monkeypatch.setattr(xid.secrets, "randbits", lambda bits: 2**24 - 3)
    ids = xid.XidGenerator()
    monkeypatch.setattr(xid.time, "time", lambda: next(clock))
    generated = [ids.generate() for _ in range(5)]
    assert generated == sorted(set(generated))
    assert [decode_xid_time(event_id) for event_id in generated] == [1_800_000_000] * 2 + [
        1_800_000_001
    ] * 2 + [1_800_000_005]
    # The last character encodes only one of the 96 bits.
    assert {event_id[-1] for event_id in generated} <= {"0", "g"}


def test_xid_matches_reference_encoding(monkeypatch: pytest.MonkeyPatch) -> None:
    """The example of github.com/rs/xid's README: 9m4e2mr0ui3e8a215n4g."""
    raw = bytes([0x4D, 0x88, 0xE1, 0x5B, 0x60, 0xF4, 0x86, 0xE4, 0x28, 0x41, 0x2D, 0xC9])
    monkeypatch.setattr(xid.secrets, "token_bytes", lambda size: raw[4:9])
    monkeypatch.setattr(xid.secrets, "randbits", lambda bits: int.from_bytes(raw[9:], "big") - 1)
    monkeypatch.setattr(xid.time, "time", lambda: float(int.from_bytes(raw[:4], "big")))
    assert xid.XidGenerator().generate() == "9m4e2mr0ui3e8a215n4g"
