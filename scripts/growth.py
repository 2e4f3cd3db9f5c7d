"""What etcd and OpenBao keep on disk of what is written to them, measured on the real programs.

    python scripts/growth.py             # half an hour; what data/growth.csv was made from
    python scripts/growth.py --small     # that it works, in seconds; the numbers say little

etcd gets a day of writes after another as a cluster like the reference makes them (``data/traffic.csv``), without the
pauses between them, and is compacted as an API server does it: every five minutes, to where it stood five minutes
before. Nobody defragments. OpenBao gets secrets, their new versions, logins and reads, and writes an audit log.

A size is how far a database ever reached into its file (bbolt's high-water mark): pages that became free are used again
and never given back, and this is what a quota and a disk see.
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

from meshlab.emulate.etcd.client import EtcdClient
from meshlab.emulate.processes import binaries
from meshlab.model.errors import LiveError
from meshlab.validation.etcd.calls import EtcdCaller
from meshlab.validation.etcd.group import EtcdProcesses
from meshlab.validation.experiment import Setting
from meshlab.validation.vault.group import VaultProcesses

Document = dict[str, Any]

ALONE = Setting(members=1, measure="commit", heartbeat=1.0, election=10.0)
"""One member each: its database is what each member's is."""
ROUND_S = 300
"""How often an API server compacts (``--etcd-compaction-interval``)."""
WRITES = 600
"""In five minutes, beside Leases: ``other-write``."""
NODES = 6
LEASE, EVENT, STATUS = 600, 1_200, 4_000
"""Bytes of a Lease, of an Event, and of the status of a Pod or Node: ``etcd-entry`` of ``data/traffic.csv``."""
EVENT_ROUNDS = 12
"""An Event lives for an hour."""
SECRET = 200
"""Characters of a secret."""
AT_A_TIME = 16
"""Writes under way at once: it is their number and size that counts, not how long each takes."""


def high_water(database: Path) -> int:
    """Gives how many bytes of its file a bbolt database has ever used, from the newer of its two meta pages.

    A page begins with 16 bytes of its own; then magic, version, page size and flags (4 bytes each), the root bucket
    (16), the list of free pages (8), the first page that was never used (8) and the transaction (8).
    """
    with database.open("rb") as file:
        head = file.read(16 + 64)
        size = struct.unpack_from("<I", head, 24)[0]
        file.seek(size)
        pages = [struct.unpack_from("<QQ", page, 56) for page in (head, file.read(16 + 64))]
    reached, _ = max(pages, key=lambda page: page[1])
    return int(reached * size)


async def each(work: Callable[[Any], Awaitable[Any]], things: Iterable[Any]) -> None:
    """Does the same with each of many things, some at a time, in their order."""
    waiting = iter(things)

    async def some() -> None:
        for thing in waiting:
            await work(thing)

    await asyncio.gather(*(some() for _ in range(AT_A_TIME)))


@dataclass
class ApiServer:
    """What a cluster's API server writes to etcd, so many `objects` being there."""

    caller: EtcdCaller
    client: EtcdClient
    objects: int
    events: int = 0
    revision: int = 0

    async def put(self, what: tuple[str, int]) -> None:
        """Writes so many bytes to a key."""
        key, size = what
        if not await self.caller.put(key.encode(), random.randbytes(size), 30.0):
            raise LiveError(f"etcd did not take {key}")

    async def five_minutes(self) -> None:
        """Leases are renewed, of the other writes half are new Events and half a status; then etcd is compacted."""
        leases = [(f"/leases/node-{n}", LEASE) for n in range(NODES)] * (ROUND_S // 10)
        leases += [(f"/leases/controller-{n}", LEASE) for n in range(2)] * (ROUND_S // 2)
        events = [(f"/events/{self.events + n:09}", EVENT) for n in range(WRITES // 2)]
        states = [(_object(random.randrange(self.objects)), STATUS) for _ in range(WRITES // 2)]
        written = leases + events + states
        await each(self.put, random.sample(written, len(written)))
        self.events += len(events)
        ended = max(self.events - EVENT_ROUNDS * len(events), 0)
        _, now = await self.client.delete(b"/events/", f"/events/{ended:09}".encode())
        if self.revision:
            await self.client.compact(self.revision)
        self.revision = now


def _object(number: int) -> str:
    return f"/objects/{number:09}"


async def etcd(folder: Path, *, days: int, rounds: int, objects: int) -> Document:
    """Gives what etcd keeps of an object that stays, and how large its database is after each day of writes."""
    group = EtcdProcesses(ALONE, folder)
    try:
        await group.start()
        database = folder / group.names[0] / "member" / "snap" / "db"
        host, port = group.client_address(0)
        async with EtcdClient(f"http://{host}:{port}") as client:
            server = ApiServer(group.caller(0), client, objects)
            empty = await settled(database)
            await each(server.put, ((_object(n), STATUS) for n in range(objects)))
            kept = (await settled(database) - empty) / objects
            sizes = []
            for _ in range(days):
                for _ in range(rounds):
                    await server.five_minutes()
                sizes.append(await settled(database))
    finally:
        await group.close()
    return {
        "program": f"etcd {group.version}",
        f"bytes kept of an object of {STATUS}": round(kept),
        f"writes a day, {rounds} rounds": rounds * (NODES * ROUND_S // 10 + ROUND_S + WRITES),
        "bytes of the database after each day": sizes,
    }


async def openbao(folder: Path, *, count: int) -> Document:
    """Gives what OpenBao's database and its audit log keep of each secret, version, login and read."""
    log = folder / "audit.log"
    audit = f'audit "file" "volume" {{\n  options {{\n    file_path = "{log}"\n  }}\n}}'
    group = VaultProcesses(ALONE, folder, stanzas=audit)
    database = folder / group.names[0] / "vault.db"

    async def ask(method: str, path: str, body: Any = None) -> Any:
        status, told = await group.call(0, method, path, body, timeout_s=30.0)
        if status not in (200, 204):
            raise LiveError(f"{method} {path} was answered {status}: {told}")
        return told

    async def write(n: int) -> None:
        await ask("POST", f"kv/data/app-{n}", {"data": {"password": random.randbytes(SECRET // 2).hex()}})

    async def read(n: int) -> None:
        await ask("GET", f"kv/data/app-{n}")

    try:
        await group.start()
        await ask("POST", "sys/mounts/kv", {"type": "kv", "options": {"version": "2"}})
        await ask("POST", "sys/auth/approle", {"type": "approle"})
        await ask("POST", "auth/approle/role/app", {"token_ttl": "768h"})
        role = (await ask("GET", "auth/approle/role/app/role-id"))["data"]["role_id"]
        secret = (await ask("POST", "auth/approle/role/app/secret-id", {}))["data"]["secret_id"]
        credentials = {"role_id": role, "secret_id": secret}

        async def login(_: int) -> None:
            await ask("POST", "auth/approle/login", credentials)

        kept = {}
        for name, work, things in (
            ("secret", write, range(count)),
            ("version, the first ten", write, [n for n in range(count // 10) for _ in range(9)]),
            ("version, later ones", write, [n for n in range(count // 10) for _ in range(10)]),
            ("login", login, range(count)),
            ("read", read, range(count)),
        ):
            before = await settled(database), log.stat().st_size
            await each(work, things)
            after = await settled(database), log.stat().st_size
            kept[name] = [round((b - a) / len(things)) for a, b in zip(before, after, strict=True)]
        raft = (folder / group.names[0] / "raft" / "raft.db").stat().st_size
    finally:
        await group.close()
    return {
        "program": f"OpenBao {'.'.join(map(str, binaries.version(group.program)))}",
        "bytes kept in the database and in the audit log": kept,
        "bytes of raft's own log": raft,
    }


async def settled(database: Path) -> int:
    """Gives the size once what was written last is in the file: etcd and OpenBao write it within a second."""
    seen = [-2, -1]
    while seen[-1] != seen[-2]:
        await asyncio.sleep(0.5)
        seen.append(high_water(database))
    return seen[-1]


async def measure(*, small: bool) -> list[Document]:
    """Measures both, one after the other."""
    with tempfile.TemporaryDirectory(prefix="growth-") as folder:
        place = Path(folder)
        return [
            await etcd(
                place / "etcd",
                days=2 if small else 3,
                rounds=2 if small else 288,
                objects=100 if small else 2000,
            ),
            await openbao(place / "openbao", count=50 if small else 5000),
        ]


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").splitlines()[0])
    parser.add_argument("--small", action="store_true", help="seconds: that it works; the numbers say little")
    for document in asyncio.run(measure(small=parser.parse_args().small)):
        print(json.dumps(document, indent=2))


if __name__ == "__main__":
    main()
