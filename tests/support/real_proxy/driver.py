"""Start HAProxy and its servers, send an open-loop load, inject a fault, and save what happened.

It runs in its own network and PID namespaces, so the servers can have the addresses of the exported configuration, and
every process ends with this one. Its argument is a `Run` as JSON. It reads haproxy.cfg, and writes beside it:

requests.jsonl  each request's start and seconds, which are infinite if it failed
metrics.jsonl   HAProxy's Prometheus metrics, at intervals
haproxy.log     HAProxy's messages

Times are seconds from the start of the load. metrics.jsonl also has Unix times.
"""

from __future__ import annotations

import asyncio
import json
import math
import random
import socket
import subprocess
import sys
import time
from pathlib import Path
from typing import NamedTuple

RPC_PORT, METRICS_PORT = 8545, 8405
BACKOFF_S = 0.15
SCRAPE_S = 5
MAX_LATE_S = 2.0
"""If a request starts later than this, the run is starved of CPU, and gives up."""
BODY = b'{"jsonrpc":"2.0","id":1,"method":"eth_blockNumber"}'
POST = b"POST / HTTP/1.1\r\nHost: rpc\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s" % (
    len(BODY),
    BODY,
)


class Run(NamedTuple):
    """`servers` has the arguments of sleeping_server.py. A kill hits the first; a spike has a `factor`."""

    haproxy: str
    servers: list[list]
    rate: float
    timeout_s: float
    retries: int
    horizon_s: float
    fault: str
    start_s: float
    end_s: float
    factor: float


async def fetch(port: int, request: bytes) -> bytes:
    """Plain sockets take half the CPU of asyncio's streams. On loopback, neither connecting nor sending waits."""
    with socket.socket() as connection:
        connection.connect(("127.0.0.1", port))
        connection.sendall(request)
        connection.setblocking(False)
        reply = b""
        while data := await asyncio.get_running_loop().sock_recv(connection, 65536):
            reply += data
        return reply


async def try_fetch(port: int, request: bytes, timeout_s: float) -> bytes:
    try:
        async with asyncio.timeout(timeout_s):
            return await fetch(port, request)
    except OSError:  # includes TimeoutError
        return b""


def start_server(settings: list) -> subprocess.Popen:
    program = Path(__file__).with_name("sleeping_server.py")
    return subprocess.Popen([sys.executable, "-IS", program, json.dumps(settings)], stdout=subprocess.PIPE)


def draw_arrivals(run: Run, end_s: float) -> list[float]:
    """Sorted uniform times are Poisson arrivals. Each period has exactly its rate, which lessens the noise."""
    rng = random.Random(0)
    periods = [(0, run.start_s, 1), (run.start_s, run.end_s, run.factor), (run.end_s, end_s, 1)]
    return sorted(
        rng.uniform(first_s, last_s)
        for first_s, last_s, factor in periods
        for _ in range(round(run.rate * factor * (last_s - first_s)))
    )


class Driver:
    def __init__(self, run: Run) -> None:
        self.run = run
        self.origin_s = time.monotonic()

    @property
    def now_s(self) -> float:
        return time.monotonic() - self.origin_s

    async def wait_until(self, time_s: float) -> None:
        await asyncio.sleep(time_s - self.now_s)

    async def request(self, start_s: float) -> dict:
        row = {"start_s": start_s, "seconds": math.inf}
        for number in range(self.run.retries + 1):
            if number:
                await asyncio.sleep(BACKOFF_S * 2 ** (number - 1))
            if (await try_fetch(RPC_PORT, POST, self.run.timeout_s)).endswith(b'"0x1"}'):
                return row | {"seconds": self.now_s - start_s}
        return row

    async def send_load(self) -> list[dict]:
        """The load goes on while the last requests wait, or they would find idle servers."""
        run = self.run
        end_s = run.horizon_s + (run.retries + 1) * run.timeout_s
        requests = {}
        for start_s in draw_arrivals(run, end_s):
            await self.wait_until(start_s)
            if self.now_s - start_s > MAX_LATE_S:
                raise RuntimeError("the caller fell behind; repeat the test on a quieter machine")
            requests[start_s] = asyncio.create_task(self.request(start_s))
        return [await request for start_s, request in requests.items() if start_s < run.horizon_s]

    async def inject(self, server: subprocess.Popen) -> None:
        if self.run.fault == "spike":
            return
        await self.wait_until(self.run.start_s)
        server.kill()
        await self.wait_until(self.run.end_s)
        start_server(self.run.servers[0])

    async def scrape(self) -> list[dict]:
        rows = []
        for time_s in range(0, int(self.run.horizon_s) + 1, SCRAPE_S):
            await self.wait_until(time_s)
            reply = await fetch(METRICS_PORT, b"GET /metrics HTTP/1.0\r\n\r\n")
            text = reply.decode().partition("\r\n\r\n")[2]
            rows.append({"time_s": self.now_s, "unix_s": time.time(), "text": text})
        return rows


async def main(run: Run) -> None:
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    for host, *_ in run.servers:
        subprocess.run(["ip", "address", "add", host, "dev", "lo"], check=True)
    servers = [start_server(settings) for settings in run.servers]
    for server in servers:
        assert server.stdout.readline()
    with Path("haproxy.log").open("wb") as log:
        haproxy = subprocess.Popen([run.haproxy, "-n", "2000", "-f", "haproxy.cfg"], stderr=log)
    while not await try_fetch(METRICS_PORT, b"GET /metrics HTTP/1.0\r\n\r\n", 10):
        assert haproxy.poll() is None, Path("haproxy.log").read_text(encoding="utf-8")
        await asyncio.sleep(0.2)
    # Starting many runs takes more CPU than running them, so all begin together.
    print("ready", flush=True)
    sys.stdin.read()
    driver = Driver(run)
    requests, metrics, _ = await asyncio.gather(
        driver.send_load(), driver.scrape(), driver.inject(servers[0])
    )
    for name, rows in (("requests", requests), ("metrics", metrics)):
        Path(f"{name}.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows), encoding="utf-8")


if __name__ == "__main__":
    asyncio.run(main(Run(*json.loads(sys.argv[1]))))
