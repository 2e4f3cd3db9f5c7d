"""The etcd client and member, tested with real etcd processes on the emulated network."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from itertools import permutations
from pathlib import Path

import aiohttp
import pytest

from fakes.certificates import FileCA
from meshlab.emulate.etcd.client import EtcdClient
from meshlab.emulate.etcd.member import METRICS_PORT, EtcdMember, TlsFiles
from meshlab.emulate.etcd.wire import Alarm, Compacted, EtcdError, EtcdUnavailable, KeyValue, prefix_end
from meshlab.emulate.kubernetes.storage.etcd_store import EtcdStorage
from meshlab.emulate.network.emulated_network import EmulatedNetwork
from meshlab.emulate.network.links import LinkPolicy
from meshlab.emulate.processes.processes import ProcessTable, find_orphans
from support.addresses import network
from support.clock import WAIT_TIMEOUT_S, until

MACHINES = {f"m{i}": f"{network(0)}.20.{i}" for i in (1, 2, 3)}
CUT = LinkPolicy(cut=True)


class EtcdLab:
    """etcd members on machines m1, m2 and m3, each with a client that connects from the same machine."""

    def __init__(self, directory: Path, stack: AsyncExitStack) -> None:
        ca = FileCA(directory)
        self.network = EmulatedNetwork(MACHINES)
        self.processes = ProcessTable(directory / "state", self.network)
        self.members: dict[str, EtcdMember] = {}
        self.tls: dict[str, TlsFiles] = {}
        self._clients: dict[str, EtcdClient] = {}
        self._stack = stack
        for name, address in MACHINES.items():
            tls = self.tls[name] = ca.issue(name, [address, address.replace("10.", "127.", 1)])
            self.members[name] = EtcdMember(
                name,
                address,
                data_dir=directory / name / "etcd",
                client_tls=tls,
                peer_tls=tls,
                processes=self.processes,
                network=self.network,
            )

    async def start(self, *names: str) -> None:
        urls = {name: self.members[name].peer_url for name in names}
        for name in names:
            await self.members[name].start(urls)
        await asyncio.gather(*(self.wait_healthy(name) for name in names))

    async def wait_healthy(self, name: str) -> None:
        client = await self.client(name)
        await retry_until_available(lambda: client.range(b"health"))

    async def client(self, name: str) -> EtcdClient:
        if name not in self._clients:
            client = self.members[name].client(self.members[name].host)
            self._clients[name] = await self._stack.enter_async_context(client)
        return self._clients[name]

    def list_peer_links(self) -> set[tuple[str, str]]:
        return {(flow.source, flow.target) for flow in self.network.connections if flow.port == 2380}

    async def wait_for_leader(self, *names: str, after: int = 0) -> tuple[str, int]:
        """Wait until the named members agree on a leader among themselves, in a term above `after`.

        Return its name and that term. On a busy host, another member may lead by the time of the next request.
        """
        while True:
            with suppress(EtcdUnavailable):
                statuses = {name: await (await self.client(name)).status() for name in names}
                ids = {status.member_id: name for name, status in statuses.items()}
                (leader, term), *others = {(status.leader, status.raft_term) for status in statuses.values()}
                if not others and leader in ids and term > after:
                    return ids[leader], term
            await asyncio.sleep(0.02)


@asynccontextmanager
async def open_etcd_lab(directory: Path) -> AsyncIterator[EtcdLab]:
    async with AsyncExitStack() as stack:
        lab = EtcdLab(directory, stack)
        try:
            yield lab
        finally:
            await stack.aclose()
            await lab.processes.close(grace_s=0)
            await lab.network.close()
    assert find_orphans(directory / "state") == []


def run(directory: Path, scenario: Callable[[EtcdLab], Awaitable[None]]) -> None:
    async def main() -> None:
        async with open_etcd_lab(directory) as lab, asyncio.timeout(WAIT_TIMEOUT_S):
            await scenario(lab)

    asyncio.run(main())


async def retry_until_available[T](request: Callable[[], Awaitable[T]]) -> T:
    """Retry a request while the member may still be waiting for a leader."""
    while True:
        try:
            return await request()
        except EtcdUnavailable:
            await asyncio.sleep(0.05)


async def measure_fastest_put_s(client: EtcdClient, below_s: float) -> float:
    """Write until a put takes less than `below_s` and return its duration. This filters out host load."""
    durations_s = [below_s]
    while durations_s[-1] >= below_s:
        start = time.perf_counter()
        await retry_until_available(lambda: client.put(b"/latency", b"x"))
        durations_s.append(time.perf_counter() - start)
    return min(durations_s)


def test_single_member_serves_api_server_calls(tmp_path: Path) -> None:
    async def scenario(lab: EtcdLab) -> None:
        await lab.start("m1")
        etcd = await lab.client("m1")

        created = await etcd.put(b"/pods/a", b"\x00\xff")
        await etcd.put(b"/pods/b", b"2")
        await etcd.put(b"/nodes/a", b"3")
        both = await etcd.range(b"/pods/", prefix_end(b"/pods/"))
        assert [(kv.key, kv.value) for kv in both.kvs] == [(b"/pods/a", b"\x00\xff"), (b"/pods/b", b"2")]
        first = await etcd.range(b"/pods/", prefix_end(b"/pods/"), limit=1)
        assert (len(first.kvs), first.count) == (1, 2)

        swapped = await etcd.compare_and_swap(b"/pods/a", created, b"new")
        assert await etcd.compare_and_swap(b"/pods/a", created, b"late") is None
        assert (await etcd.range(b"/pods/a")).kvs == [KeyValue(b"/pods/a", b"new", swapped)]
        assert await etcd.compare_and_swap(b"/pods/a", 0, b"again") is None
        assert await etcd.compare_and_swap(b"/pods/c", 0, b"")
        historical = await etcd.range(b"/pods/a", revision=created)
        assert historical.kvs[0].value == b"\x00\xff"

        assert (await etcd.delete(b"/pods/", prefix_end(b"/pods/")))[0] == 3
        lease = await etcd.lease_grant(60)
        event = await etcd.compare_and_swap(b"/events/a", 0, b"", lease=lease)
        assert event and await etcd.compare_and_swap(b"/events/a", event, None)
        assert (await etcd.range(b"/events/a")).kvs == []
        with pytest.raises(EtcdError, match="lease not found"):
            await etcd.compare_and_swap(b"/events/a", 0, b"", lease=lease + 1)

        await etcd.compact((await etcd.range(b"/")).revision)
        with pytest.raises(Compacted):
            await etcd.range(b"/pods/a", revision=created)
        with pytest.raises(Compacted):
            async for _ in etcd.watch(b"/", start_revision=created):
                pass
        with pytest.raises(EtcdError, match="key is not provided"):
            await etcd.put(b"", b"")
        await etcd.defragment()
        assert await etcd.alarms() == []

        member = (await etcd.status()).member_id
        await etcd.arm(Alarm(member, "NOSPACE"))
        with pytest.raises(EtcdError, match="database space exceeded"):
            await etcd.put(b"/full", b"")
        assert (await etcd.range(b"/full")).kvs == []  # a linearizable read
        assert "NOSPACE" in str((await etcd.status()).errors)
        await etcd.disarm(Alarm(member, "NOSPACE"))
        await etcd.put(b"/full", b"")
        blob = b"".join([chunk async for chunk in etcd.snapshot()])
        assert len(blob) == (await etcd.status()).db_size + 32  # the database and its SHA-256

    run(tmp_path, scenario)


def test_watch_delivers_changes(tmp_path: Path) -> None:
    async def scenario(lab: EtcdLab) -> None:
        await lab.start("m1")
        etcd = await lab.client("m1")
        revision = await etcd.put(b"/a/1", b"one")
        await etcd.put(b"/b/1", b"elsewhere")
        await etcd.put(b"/a/1", b"two")
        await etcd.delete(b"/a/1")
        changes: list[KeyValue] = []
        async for batch in etcd.watch(b"/a/", revision + 1):
            changes += batch
            if len(changes) == 2:
                break
        assert changes == [KeyValue(b"/a/1", b"two", revision + 2), KeyValue(b"/a/1", None, revision + 3)]

    run(tmp_path, scenario)


def test_learner_joins_and_is_promoted(tmp_path: Path) -> None:
    async def scenario(lab: EtcdLab) -> None:
        await lab.start("m1")
        etcd = await lab.client("m1")
        m1 = lab.members["m1"]
        m2 = lab.members["m2"]
        added = await etcd.member_add([m2.peer_url])
        assert added.is_learner
        await m2.start({"m1": m1.peer_url, "m2": m2.peer_url}, state="existing")
        while True:
            try:
                await etcd.member_promote(added.id)
                break
            except EtcdError, EtcdUnavailable:  # The learner has not caught up yet.
                await asyncio.sleep(0.05)
        while True:  # The name is published through Raft, possibly after the promotion.
            (listed,) = (m for m in await retry_until_available(etcd.member_list) if m.id == added.id)
            if listed.name:
                break
            await asyncio.sleep(0.05)
        assert (listed.name, listed.is_learner) == ("m2", False)
        while (await lab.wait_for_leader("m1", "m2"))[0] != "m2":
            # Raft aborts a transfer that exceeds the election timeout, which can happen on a busy host.
            with suppress(EtcdError, EtcdUnavailable):
                await etcd.move_leader(added.id)
        m1_id = (await etcd.status()).member_id
        second = await lab.client("m2")
        while len(members := await retry_until_available(second.member_list)) > 1:
            # etcd refuses until the two have been connected for 5 s, and during an election.
            with suppress(EtcdError, EtcdUnavailable):
                await second.member_remove(m1_id)
            await asyncio.sleep(0.1)
        assert [member.name for member in members] == ["m2"]

    run(tmp_path, scenario)


def test_hiding_metrics_does_not_affect_health(tmp_path: Path) -> None:
    async def scenario(lab: EtcdLab) -> None:
        await lab.start("m1")
        member = lab.members["m1"]

        async with aiohttp.ClientSession(f"http://{member.host}:{METRICS_PORT}") as session:

            async def metrics() -> str:
                return await (await session.get("/metrics")).text()

            await metrics()
            await member.set_metrics_exposed(False)
            with pytest.raises(aiohttp.ClientConnectionError):
                await metrics()
            await lab.wait_healthy("m1")
            await member.set_metrics_exposed(True)
            assert "\netcd_server_has_leader 1" in await metrics()

    run(tmp_path, scenario)


def test_storage_health_ignores_quota_but_needs_quorum(tmp_path: Path) -> None:
    async def scenario(lab: EtcdLab) -> None:
        await lab.start("m1", "m2")
        etcd = await lab.client("m1")
        storage, full = EtcdStorage(etcd), Alarm((await etcd.status()).member_id, "NOSPACE")
        await retry_until_available(lambda: etcd.arm(full))
        loop = asyncio.get_running_loop()
        await asyncio.to_thread(
            until,
            lambda: asyncio.run_coroutine_threadsafe(storage.healthy(), loop).result(),
            "a read at the quota",
        )
        await lab.members["m2"].kill()
        assert not await storage.healthy()

    run(tmp_path, scenario)


def test_leader_power_loss_triggers_election(tmp_path: Path) -> None:
    async def scenario(lab: EtcdLab) -> None:
        await lab.start("m1", "m2", "m3")
        first = await lab.client("m1")
        await retry_until_available(lambda: first.put(b"/before", b"x"))
        while not set(permutations(lab.members, 2)) <= lab.list_peer_links():  # noqa: ASYNC110 - there is no event
            await asyncio.sleep(0.02)
        leader, term = await lab.wait_for_leader("m1", "m2", "m3")
        lab.network.power(leader, False)
        await lab.members[leader].kill()
        others = [name for name in lab.members if name != leader]
        await lab.wait_for_leader(*others, after=term)
        survivors = [await lab.client(name) for name in others]
        await retry_until_available(lambda: survivors[1].put(b"/after", b"x"))
        assert len((await retry_until_available(lambda: survivors[1].range(b"/", prefix_end(b"/")))).kvs) == 2

        lab.network.power(leader, True)
        await lab.members[leader].start({name: m.peer_url for name, m in lab.members.items()})
        await lab.wait_healthy(leader)
        returned = await lab.client(leader)
        assert (await retry_until_available(lambda: returned.range(b"/after"))).count == 1

    run(tmp_path, scenario)


def test_one_way_partition_deposes_leader(tmp_path: Path) -> None:
    """With CheckQuorum, a leader steps down after an election timeout without responses from a quorum."""

    async def scenario(lab: EtcdLab) -> None:
        await lab.start("m1", "m2", "m3")
        leader, term = await lab.wait_for_leader("m1", "m2", "m3")
        others = [name for name in lab.members if name != leader]
        for other in others:
            lab.network.set_link(other, leader, CUT)  # The leader can send, but not receive.
        await lab.wait_for_leader(*others, after=term)
        other = await lab.client(others[0])
        await retry_until_available(lambda: other.put(b"/without", b"x"))
        etcd = await lab.client(leader)
        for other in others:
            lab.network.set_link(other, leader, LinkPolicy())
        assert (await retry_until_available(lambda: etcd.range(b"/without"))).count == 1

    run(tmp_path, scenario)


def test_quorum_loss_blocks_writes(tmp_path: Path) -> None:
    async def scenario(lab: EtcdLab) -> None:
        await lab.start("m1", "m2", "m3")
        etcd = await lab.client("m1")
        await retry_until_available(lambda: etcd.put(b"/a", b"x"))
        await lab.members["m2"].kill()
        await lab.members["m3"].kill()
        with pytest.raises(EtcdUnavailable):
            await etcd.put(b"/a", b"y")

    run(tmp_path, scenario)


def test_link_delay_increases_commit_latency(tmp_path: Path) -> None:
    """A commit takes a round trip to the nearest follower plus disk writes (etcd's performance guide)."""

    async def scenario(lab: EtcdLab) -> None:
        await lab.start("m1", "m2", "m3")
        leader, _ = await lab.wait_for_leader("m1", "m2", "m3")
        etcd = await lab.client(leader)
        assert await measure_fastest_put_s(etcd, 0.05) < 0.05
        for other in lab.members.keys() - {leader}:
            lab.network.set_link(leader, other, LinkPolicy(delay_s=0.025))
            lab.network.set_link(other, leader, LinkPolicy(delay_s=0.025))
        assert await measure_fastest_put_s(etcd, 0.25) >= 0.05

    run(tmp_path, scenario)


def test_partitioned_client_times_out(tmp_path: Path) -> None:
    async def scenario(lab: EtcdLab) -> None:
        await lab.start("m1")
        member = lab.members["m1"]
        lab.network.set_link("m2", "m1", CUT)
        tls = lab.tls["m2"].client_context()
        async with EtcdClient(member.client_url, tls, lab.members["m2"].host, timeout_s=0.5) as client:
            start = time.monotonic()
            with pytest.raises(EtcdUnavailable):
                await client.put(b"/a", b"x")
            assert time.monotonic() - start > 0.4

    run(tmp_path, scenario)


def test_client_certificate_is_required(tmp_path: Path) -> None:
    async def scenario(lab: EtcdLab) -> None:
        import ssl

        await lab.start("m1")
        context = ssl.create_default_context(cafile=str(lab.tls["m1"].ca))
        async with EtcdClient(lab.members["m1"].client_url, context) as client:
            with pytest.raises(EtcdUnavailable):
                await client.range(b"/a")

    run(tmp_path, scenario)


def test_data_survives_restart_but_not_wipe(tmp_path: Path) -> None:
    async def scenario(lab: EtcdLab) -> None:
        member = lab.members["m1"]
        await lab.start("m1")
        await (await lab.client("m1")).put(b"/a", b"x")
        with pytest.raises(RuntimeError, match="still running"):
            member.wipe()
        await member.stop()
        await lab.start("m1")
        assert (await (await lab.client("m1")).range(b"/a")).count == 1
        await member.stop()
        member.wipe()
        assert not member.data_dir.exists()

    run(tmp_path, scenario)
