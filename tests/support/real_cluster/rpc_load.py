"""Send a bounded load of ``eth_call`` requests to a test's own geth, and print the outcome as JSON.

Usage: ``rpc_load.py HOST:PORT SECONDS CONNECTIONS [RATE]``. Without a rate, each connection sends one request after
the other. With one, requests arrive at random, and are dropped while all connections are busy.
"""

from __future__ import annotations

import http.client
import json
import random
import sys
import threading
import time
from contextlib import closing, suppress

LOOP = f"0x62{200_000:06x}5b600190038060045700"
"""EVM code that counts down from 200,000, so that geth works far more than this program."""
BODY = json.dumps({"jsonrpc": "2.0", "id": 1, "method": "eth_call", "params": [{"data": LOOP}, "latest"]})


def send_load(address: str, seconds: float, connections: int, rate: float = 0.0) -> dict[str, float]:
    latencies: list[float] = []
    end = time.monotonic() + seconds
    free = threading.Semaphore(connections)

    def call() -> None:
        start = time.monotonic()
        # The Service chooses a replica for each connection.
        with suppress(OSError), closing(http.client.HTTPConnection(address, timeout=10)) as connection:
            connection.request("POST", "/", BODY, {"Content-Type": "application/json"})
            if b'"result"' in connection.getresponse().read():
                latencies.append(time.monotonic() - start)
        free.release()

    rng = random.Random(0)
    # Sorted uniform times are Poisson arrivals with exactly this rate.
    arrivals = sorted(end - seconds * rng.random() for _ in range(round(rate * seconds)))
    for arrival in arrivals:
        time.sleep(max(arrival - time.monotonic(), 0))
        if free.acquire(blocking=False):
            threading.Thread(target=call).start()
    while not rate and time.monotonic() < end:
        if free.acquire(timeout=0.1):
            threading.Thread(target=call).start()
    for _ in range(connections):
        free.acquire()
    seconds += max(time.monotonic() - end, 0)  # until the last reply
    ordered = sorted(latencies) or [float("inf")]
    percentiles = {f"p{p}_ms": 1000 * ordered[len(ordered) * p // 100] for p in (50, 95)}
    return {"per_s": len(latencies) / seconds, **percentiles}


if __name__ == "__main__":
    address, seconds, connections, *rate = sys.argv[1:]
    print(json.dumps(send_load(address, float(seconds), int(connections), *map(float, rate))))
