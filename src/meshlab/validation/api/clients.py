"""A subprocess that runs a closed-loop reader and writer against each Kubernetes API server.

    python -m meshlab.validation.api.clients '{"ports": [6443, ...], ...}'

A reader gets one ConfigMap, which is a quorum read in etcd. A writer creates new ConfigMaps. Each waits for a
response or timeout, pauses, and repeats. Requests are logged in the format of `etcd.writers`. Client 2k writes
to server k, and client 2k + 1 reads from it. The process exits with its parent.
"""

from __future__ import annotations

import asyncio
import json
import ssl
import sys
import time
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import TYPE_CHECKING, TextIO

if TYPE_CHECKING:
    import aiohttp

PAUSE_S = 0.02
MAPS = "/api/v1/namespaces/default/configmaps"
PROBE = "probe"


@dataclass(frozen=True)
class Orders:
    """The servers' ports on 127.0.0.1, the certificate folder, the request log, and the clients' timing."""

    ports: list[int]
    folder: str
    output: str
    timeout_s: float
    pause_s: float = PAUSE_S


def command(orders: Orders) -> list[str]:
    return [sys.executable, "-P", "-m", "meshlab.validation.api.clients", json.dumps(asdict(orders))]


def _session(orders: Orders) -> aiohttp.ClientSession:
    import aiohttp

    folder = Path(orders.folder)
    context = ssl.create_default_context(cafile=str(folder / "clients.crt"))
    context.load_cert_chain(folder / "admin.pem")
    return aiohttp.ClientSession(
        connector=aiohttp.TCPConnector(ssl=context),
        timeout=aiohttp.ClientTimeout(total=orders.timeout_s),
        trust_env=False,
    )


async def _write(session: aiohttp.ClientSession, base: str, name: str) -> bool:
    body = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}
    async with session.post(base + MAPS, json=body) as response:
        await response.read()
        return response.status == 201


async def _read(session: aiohttp.ClientSession, base: str) -> bool:
    async with session.get(f"{base}{MAPS}/{PROBE}") as response:
        await response.read()
        return response.status == 200


async def _ask(number: int, orders: Orders, out: TextIO) -> None:
    import aiohttp

    base_url = f"https://127.0.0.1:{orders.ports[number // 2]}"
    count = 0
    async with _session(orders) as session:
        while True:
            count += 1
            start = time.monotonic()
            try:
                if number % 2:
                    succeeded = await _read(session, base_url)
                else:
                    succeeded = await _write(session, base_url, f"c{number}-{count}")
            except (aiohttp.ClientError, TimeoutError, OSError):
                succeeded = False
            out.write(f"{number} {start:.6f} {time.monotonic():.6f} {int(succeeded)}\n")
            await asyncio.sleep(orders.pause_s)


async def _probe(orders: Orders) -> None:
    import aiohttp

    base_url = f"https://127.0.0.1:{orders.ports[0]}"
    async with _session(orders) as session:
        while True:
            try:
                if await _read(session, base_url) or await _write(session, base_url, PROBE):
                    return
            except (aiohttp.ClientError, TimeoutError, OSError):
                pass
            await asyncio.sleep(0.2)


async def _all(orders: Orders) -> None:
    with Path(orders.output).open("w", buffering=1) as out:
        await _probe(orders)
        await asyncio.gather(*(_ask(k, orders, out) for k in range(2 * len(orders.ports))))


def main() -> None:
    """Run the clients with the JSON configuration in the first argument."""
    asyncio.run(_all(Orders(**json.loads(sys.argv[1]))))


if __name__ == "__main__":
    main()
