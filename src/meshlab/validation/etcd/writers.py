"""A subprocess of closed-loop etcd writers. Each puts a key, waits for the response or timeout, and repeats.

    python -m meshlab.validation.etcd.writers '{"targets": [["127.0.0.1", 2379]], ...}'

Each put is logged as one line: writer, start, end, and 1 if it was acknowledged. Times are seconds on the
host's monotonic clock, which all processes share. The last line gives the total CPU time and number of puts.
The process exits with its parent.
"""

from __future__ import annotations

import asyncio
import json
import sys
import time
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import TextIO

from meshlab.validation.etcd.calls import EtcdCaller

PAUSE_S = 0.01
"""The pause between puts, which keeps the writers from saturating the host."""


@dataclass(frozen=True)
class Orders:
    """Writer k puts ``size`` bytes to ``targets[k]``, ``puts`` times (0 means until terminated)."""

    targets: list[tuple[str, int]]
    output: str
    timeout_s: float
    pause_s: float = PAUSE_S
    puts: int = 0
    size: int = 64


@dataclass(frozen=True, slots=True)
class Put:
    """One line of the put log."""

    writer: int
    start: float
    end: float
    done: bool


def read(path: Path, since: int = 0) -> list[Put]:
    """Read the log from a byte offset, ignoring an incomplete last line."""
    if not path.exists():
        return []
    with path.open("rb") as file:
        file.seek(since)
        text = file.read().decode()
    records = []
    for line in text.rpartition("\n")[0].splitlines():
        parts = line.split()
        if len(parts) == 4:
            records.append(Put(int(parts[0]), float(parts[1]), float(parts[2]), parts[3] == "1"))
    return records


def processor_time(path: Path) -> tuple[float, int]:
    """Return the CPU seconds and put count from the log, or (0, 0) if the writers have not finished."""
    for line in reversed(path.read_text().splitlines()):
        word, *numbers = line.split()
        if word == "took":
            return float(numbers[0]), int(numbers[1])
    return 0.0, 0


def command(orders: Orders) -> list[str]:
    return [sys.executable, "-P", "-m", "meshlab.validation.etcd.writers", json.dumps(asdict(orders))]


async def _write(writer: int, caller: EtcdCaller, orders: Orders, out: TextIO) -> None:
    value = b"v" * orders.size
    count = 0
    while not orders.puts or count < orders.puts:
        count += 1
        start = time.monotonic()
        succeeded = await caller.put(b"w%d" % writer, value, orders.timeout_s)
        end = time.monotonic()
        out.write(f"{writer} {start:.6f} {end:.6f} {int(succeeded)}\n")
        if not succeeded and end - start < orders.pause_s:  # Back off after an immediate rejection.
            await asyncio.sleep(orders.pause_s)
        if orders.pause_s:
            await asyncio.sleep(orders.pause_s)


async def _all(orders: Orders) -> None:
    endpoints = [(host, port) for host, port in orders.targets]
    clients = {endpoint: EtcdCaller(*endpoint) for endpoint in dict.fromkeys(endpoints)}
    with Path(orders.output).open("w", buffering=1) as out:
        try:
            before = time.process_time()
            await asyncio.gather(
                *(_write(k, clients[endpoint], orders, out) for k, endpoint in enumerate(endpoints))
            )
            out.write(f"took {time.process_time() - before:.6f} {orders.puts * len(endpoints)}\n")
        finally:
            for client in clients.values():
                await client.close()


def main() -> None:
    """Run the writers with the JSON configuration in the first argument."""
    options = json.loads(sys.argv[1])
    asyncio.run(_all(Orders(**options)))


if __name__ == "__main__":
    main()
