"""Measure the disk growth of real etcd and OpenBao servers.

    python scripts/growth.py             # half an hour; the source of data/growth.csv
    python scripts/growth.py --small     # a smoke test that takes seconds

etcd receives several days of the reference cluster's writes (``data/traffic.csv``) without pauses. As with an
API server, every five minutes of writes are followed by a compaction to the revision of five minutes earlier.
It is never defragmented. OpenBao receives secrets, new versions, logins and reads, and writes an audit log.

Sizes are bbolt's high-water mark, which is what counts against quota and disk: freed pages are reused, not released.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import random
import struct
import tempfile
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from meshlab.base.errors import LiveError
from meshlab.emulate.etcd.client import EtcdClient
from meshlab.emulate.processes import binaries
from meshlab.validation.etcd.client import EtcdProbeClient
from meshlab.validation.etcd.group import EtcdProcesses
from meshlab.validation.experiment import Experiment
from meshlab.validation.vault.group import VaultProcesses

Document = dict[str, Any]

SINGLE_MEMBER = Experiment(members=1, measure="commit", heartbeat=1.0, election=10.0)
"""One member is enough, because every member stores the same database."""
COMPACTION_INTERVAL_S = 300
"""How often an API server compacts (``--etcd-compaction-interval``)."""
WRITES_PER_ROUND = 600
"""Writes other than Leases in five minutes (``other-write``)."""
NODES = 6
LEASE_BYTES, EVENT_BYTES, STATUS_BYTES = 600, 1_200, 4_000
"""Bytes of a Lease, of an Event, and of the status of a Pod or Node: ``etcd-entry`` of ``data/traffic.csv``."""
EVENT_ROUNDS = 12
"""An Event lives for an hour."""
SECRET_LENGTH = 200
CONCURRENCY = 16
"""Writes in flight. Growth depends on their number and size, not on their latency."""


def read_high_water_bytes(database: Path) -> int:
    """Return the high-water mark of a bbolt database, from the newer of its two meta pages.

    The layout in bytes is: page header (16); magic, version, page size and flags (4 each); root bucket (16);
    freelist (8); first unused page (8); transaction id (8).
    """
    with database.open("rb") as file:
        head = file.read(16 + 64)
        page_size = struct.unpack_from("<I", head, 24)[0]
        file.seek(page_size)
        pages = [struct.unpack_from("<QQ", page, 56) for page in (head, file.read(16 + 64))]
    page_count, _ = max(pages, key=lambda page: page[1])
    return int(page_count * page_size)


async def run_concurrently(work: Callable[[Any], Awaitable[Any]], items: Iterable[Any]) -> None:
    """Start `work` on each item in order, with limited concurrency."""
    pending = iter(items)

    async def run_worker() -> None:
        for item in pending:
            await work(item)

    await asyncio.gather(*(run_worker() for _ in range(CONCURRENCY)))


@dataclass
class ApiServerLoad:
    """Reproduces the etcd writes of an API server that stores `objects` objects."""

    caller: EtcdProbeClient
    client: EtcdClient
    objects: int
    events: int = 0
    revision: int = 0

    async def put(self, key_and_size: tuple[str, int]) -> None:
        """Write a random value of the given size in bytes."""
        key, size = key_and_size
        if not await self.caller.put(key.encode(), random.randbytes(size), 30.0):
            raise LiveError(f"etcd rejected the write of {key}")

    async def run_round(self) -> None:
        """Write five minutes of Lease renewals, Events and status updates, then compact."""
        leases = [(f"/leases/node-{n}", LEASE_BYTES) for n in range(NODES)] * (COMPACTION_INTERVAL_S // 10)
        leases += [(f"/leases/controller-{n}", LEASE_BYTES) for n in range(2)] * (COMPACTION_INTERVAL_S // 2)
        events = [(f"/events/{self.events + n:09}", EVENT_BYTES) for n in range(WRITES_PER_ROUND // 2)]
        states = [
            (_format_object_key(random.randrange(self.objects)), STATUS_BYTES)
            for _ in range(WRITES_PER_ROUND // 2)
        ]
        writes = leases + events + states
        await run_concurrently(self.put, random.sample(writes, len(writes)))
        self.events += len(events)
        expired = max(self.events - EVENT_ROUNDS * len(events), 0)
        _, revision = await self.client.delete(b"/events/", f"/events/{expired:09}".encode())
        if self.revision:
            await self.client.compact(self.revision)
        self.revision = revision


def _format_object_key(number: int) -> str:
    return f"/objects/{number:09}"


async def measure_etcd(folder: Path, *, days: int, rounds: int, objects: int) -> Document:
    """Measure the bytes stored per object and the database size after each day of writes."""
    group = EtcdProcesses(SINGLE_MEMBER, folder)
    try:
        await group.start()
        database = folder / group.names[0] / "member" / "snap" / "db"
        host, port = group.client_address(0)
        async with EtcdClient(f"http://{host}:{port}") as client:
            server = ApiServerLoad(group.get_client(0), client, objects)
            empty_bytes = await wait_for_stable_size(database)
            await run_concurrently(
                server.put, ((_format_object_key(n), STATUS_BYTES) for n in range(objects))
            )
            bytes_per_object = (await wait_for_stable_size(database) - empty_bytes) / objects
            sizes = []
            for _ in range(days):
                for _ in range(rounds):
                    await server.run_round()
                sizes.append(await wait_for_stable_size(database))
    finally:
        await group.close()
    return {
        "program": f"etcd {group.version}",
        f"bytes kept of an object of {STATUS_BYTES}": round(bytes_per_object),
        f"writes a day, {rounds} rounds": rounds
        * (NODES * COMPACTION_INTERVAL_S // 10 + COMPACTION_INTERVAL_S + WRITES_PER_ROUND),
        "bytes of the database after each day": sizes,
    }


async def measure_openbao(folder: Path, *, count: int) -> Document:
    """Measure database and audit log growth per secret, version, login and read."""
    log = folder / "audit.log"
    audit = f'audit "file" "volume" {{\n  options {{\n    file_path = "{log}"\n  }}\n}}'
    group = VaultProcesses(SINGLE_MEMBER, folder, stanzas=audit)
    database = folder / group.names[0] / "vault.db"

    async def request(method: str, path: str, body: Any = None) -> Any:
        status, response = await group.call(0, method, path, body, timeout_s=30.0)
        if status not in (200, 204):
            raise LiveError(f"{method} {path} returned HTTP {status}: {response}")
        return response

    async def write(n: int) -> None:
        await request(
            "POST", f"kv/data/app-{n}", {"data": {"password": random.randbytes(SECRET_LENGTH // 2).hex()}}
        )

    async def read(n: int) -> None:
        await request("GET", f"kv/data/app-{n}")

    try:
        await group.start()
        await request("POST", "sys/mounts/kv", {"type": "kv", "options": {"version": "2"}})
        await request("POST", "sys/auth/approle", {"type": "approle"})
        await request("POST", "auth/approle/role/app", {"token_ttl": "768h"})
        role = (await request("GET", "auth/approle/role/app/role-id"))["data"]["role_id"]
        secret = (await request("POST", "auth/approle/role/app/secret-id", {}))["data"]["secret_id"]
        credentials = {"role_id": role, "secret_id": secret}

        async def login(_: int) -> None:
            await request("POST", "auth/approle/login", credentials)

        growth_bytes = {}
        for name, work, items in (
            ("secret", write, range(count)),
            ("version, the first ten", write, [n for n in range(count // 10) for _ in range(9)]),
            ("version, later ones", write, [n for n in range(count // 10) for _ in range(10)]),
            ("login", login, range(count)),
            ("read", read, range(count)),
        ):
            before = await wait_for_stable_size(database), log.stat().st_size
            await run_concurrently(work, items)
            after = await wait_for_stable_size(database), log.stat().st_size
            growth_bytes[name] = [round((b - a) / len(items)) for a, b in zip(before, after, strict=True)]
        raft_log_bytes = (folder / group.names[0] / "raft" / "raft.db").stat().st_size
    finally:
        await group.close()
    return {
        "program": f"OpenBao {'.'.join(map(str, binaries.version(group.program)))}",
        "bytes kept in the database and in the audit log": growth_bytes,
        "bytes of raft's own log": raft_log_bytes,
    }


async def wait_for_stable_size(database: Path) -> int:
    """Return the size once it stops changing. etcd and OpenBao flush within a second."""
    sizes = [-2, -1]
    while sizes[-1] != sizes[-2]:
        await asyncio.sleep(0.5)
        sizes.append(read_high_water_bytes(database))
    return sizes[-1]


async def measure(*, small: bool) -> list[Document]:
    """Measure etcd, then OpenBao."""
    with tempfile.TemporaryDirectory(prefix="growth-") as folder:
        root = Path(folder)
        return [
            await measure_etcd(
                root / "etcd",
                days=2 if small else 3,
                rounds=2 if small else 288,
                objects=100 if small else 2000,
            ),
            await measure_openbao(root / "openbao", count=50 if small else 5000),
        ]


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").splitlines()[0])
    parser.add_argument("--small", action="store_true", help="quick smoke test; the sizes are not meaningful")
    for document in asyncio.run(measure(small=parser.parse_args().small)):
        print(json.dumps(document, indent=2))


if __name__ == "__main__":
    main()
