"""A subprocess of closed-loop etcd writers. Each puts a key, waits for the response or timeout, and repeats.

    python -m meshlab.validation.etcd.writers '{"targets": [["127.0.0.1", 2379]], ...}'

Each put is logged as one line: writer, start, end, and 1 if it was acknowledged. Times are seconds on the
host's monotonic clock, which all processes share.
The process exits with its parent.
"""

import asyncio
import json
import sys
import time
from collections.abc import Collection
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import TextIO

from meshlab.validation.etcd.client import EtcdProbeClient

PAUSE_S = 0.01
"""The pause between puts, which keeps the writers from saturating the host."""


@dataclass(frozen=True)
class WritersConfig:
    """Writer k puts ``size`` bytes to ``targets[k]``, ``puts`` times (0 means until terminated)."""

    targets: list[tuple[str, int]]
    output: str
    timeout_s: float
    pause_s: float = PAUSE_S
    puts: int = 0
    size: int = 64


@dataclass(frozen=True, slots=True)
class PutRecord:
    """One line of the put log."""

    writer: int
    start: float
    end: float
    succeeded: bool


def read_put_log(path: Path, offset: int = 0) -> list[PutRecord]:
    """Read the log from a byte offset, ignoring an incomplete last line."""
    if not path.exists():
        return []
    with path.open("rb") as file:
        file.seek(offset)
        text = file.read().decode()
    records = []
    for line in text.rpartition("\n")[0].splitlines():
        writer, start, end, succeeded = line.split()
        records.append(PutRecord(int(writer), float(start), float(end), succeeded == "1"))
    return records


def get_log_offset(path: Path) -> int:
    """Return the size of a log. Requests that are in flight will be logged after this offset."""
    return path.stat().st_size if path.exists() else 0


async def wait_for_successes(
    path: Path, offset: int, clients: Collection[int], since: float, deadline: float
) -> dict[int, float]:
    """Return when each client first completed a request that it started at or after `since`.

    Times are monotonic. A client that has had no success by the deadline is missing from the result.
    """
    first_success: dict[int, float] = {}
    while time.monotonic() < deadline and len(first_success) < len(clients):
        await asyncio.sleep(0.1)
        for request in read_put_log(path, offset):
            if request.writer in clients and request.succeeded and request.start >= since:
                first_success.setdefault(request.writer, request.end)
    return first_success


def build_command(config: WritersConfig) -> list[str]:
    return [sys.executable, "-P", "-m", "meshlab.validation.etcd.writers", json.dumps(asdict(config))]


async def _run_writer(writer: int, client: EtcdProbeClient, config: WritersConfig, put_log: TextIO) -> None:
    value = b"v" * config.size
    count = 0
    while not config.puts or count < config.puts:
        count += 1
        start = time.monotonic()
        succeeded = await client.put(b"w%d" % writer, value, config.timeout_s)
        end = time.monotonic()
        put_log.write(f"{writer} {start:.6f} {end:.6f} {int(succeeded)}\n")
        if not succeeded and end - start < config.pause_s:  # Back off after an immediate rejection.
            await asyncio.sleep(config.pause_s)
        if config.pause_s:
            await asyncio.sleep(config.pause_s)


async def _run_writers(config: WritersConfig) -> None:
    endpoints = [(host, port) for host, port in config.targets]
    clients = {endpoint: EtcdProbeClient(*endpoint) for endpoint in dict.fromkeys(endpoints)}
    with Path(config.output).open("w", buffering=1) as put_log:
        try:
            await asyncio.gather(
                *(
                    _run_writer(writer, clients[endpoint], config, put_log)
                    for writer, endpoint in enumerate(endpoints)
                )
            )
        finally:
            for client in clients.values():
                await client.close()


def main() -> None:
    """Run the writers with the JSON configuration in the first argument."""
    options = json.loads(sys.argv[1])
    asyncio.run(_run_writers(WritersConfig(**options)))


if __name__ == "__main__":
    main()
