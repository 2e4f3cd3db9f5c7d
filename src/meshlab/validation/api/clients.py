"""A subprocess that reads from and writes to each Kubernetes API server, to measure outages during validation.

    python -m meshlab.validation.api.clients '{"ports": [6443, ...], ...}'

A reader gets one ConfigMap, which is a quorum read in etcd. A writer creates new ConfigMaps. Each waits for a
response or timeout, pauses, and repeats. Requests are logged in the format of `etcd.writers`. Client 2k writes
to server k, and client 2k + 1 reads from it. The process exits with its parent.
"""

import asyncio
import json
import ssl
import sys
import time
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import TextIO

import aiohttp

PAUSE_S = 0.02
CONFIGMAPS_PATH = "/api/v1/namespaces/default/configmaps"
PROBE_CONFIGMAP = "probe"


@dataclass(frozen=True)
class ApiClientsConfig:
    """The servers' ports on 127.0.0.1, the certificate folder, the request log, and the clients' timing."""

    ports: list[int]
    folder: str
    output: str
    timeout_s: float
    pause_s: float = PAUSE_S


def build_command(config: ApiClientsConfig) -> list[str]:
    return [sys.executable, "-P", "-m", "meshlab.validation.api.clients", json.dumps(asdict(config))]


def _create_session(config: ApiClientsConfig) -> aiohttp.ClientSession:
    folder = Path(config.folder)
    context = ssl.create_default_context(cafile=str(folder / "clients.crt"))
    context.load_cert_chain(folder / "admin.pem")
    return aiohttp.ClientSession(
        connector=aiohttp.TCPConnector(ssl=context),
        timeout=aiohttp.ClientTimeout(total=config.timeout_s),
        trust_env=False,
    )


async def _write(session: aiohttp.ClientSession, base_url: str, name: str) -> bool:
    body = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}
    async with session.post(base_url + CONFIGMAPS_PATH, json=body) as response:
        await response.read()
        return response.status == 201


async def _read(session: aiohttp.ClientSession, base_url: str) -> bool:
    async with session.get(f"{base_url}{CONFIGMAPS_PATH}/{PROBE_CONFIGMAP}") as response:
        await response.read()
        return response.status == 200


async def _run_client(client_index: int, config: ApiClientsConfig, request_log: TextIO) -> None:
    base_url = f"https://127.0.0.1:{config.ports[client_index // 2]}"
    count = 0
    async with _create_session(config) as session:
        while True:
            count += 1
            start = time.monotonic()
            try:
                if client_index % 2:
                    succeeded = await _read(session, base_url)
                else:
                    succeeded = await _write(session, base_url, f"c{client_index}-{count}")
            except aiohttp.ClientError, TimeoutError, OSError:
                succeeded = False
            request_log.write(f"{client_index} {start:.6f} {time.monotonic():.6f} {int(succeeded)}\n")
            await asyncio.sleep(config.pause_s)


async def _create_probe_configmap(config: ApiClientsConfig) -> None:
    base_url = f"https://127.0.0.1:{config.ports[0]}"
    async with _create_session(config) as session:
        while True:
            try:
                if await _read(session, base_url) or await _write(session, base_url, PROBE_CONFIGMAP):
                    return
            except aiohttp.ClientError, TimeoutError, OSError:
                pass
            await asyncio.sleep(0.2)


async def _run_clients(config: ApiClientsConfig) -> None:
    with Path(config.output).open("w", buffering=1) as request_log:
        await _create_probe_configmap(config)
        await asyncio.gather(*(_run_client(k, config, request_log) for k in range(2 * len(config.ports))))


def main() -> None:
    """Run the clients with the JSON configuration in the first argument."""
    asyncio.run(_run_clients(ApiClientsConfig(**json.loads(sys.argv[1]))))


if __name__ == "__main__":
    main()
