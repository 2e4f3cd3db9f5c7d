"""Written logs and series of chain clients, and a cluster with several Ethereum workloads."""

import json
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import cache

import meshlab
from meshlab.capacity.explore.workers import add_worker

START = datetime(2026, 12, 14, 10, tzinfo=UTC)
_FORMATS = {
    "geth": "{level:5}[{at:%m-%d|%H:%M:%S}.000] {text}",
    "reth": "{at:%Y-%m-%dT%H:%M:%S}.000000Z {level:>5} reth::cli: {text}",
    "besu": "{at:%Y-%m-%d %H:%M:%S}.000+00:00 | main | {level:5} | Sync | {text}",
    "lighthouse": "{at:%b %d %H:%M:%S}.000 {level:5} {text}",
    "prysm": "[{at:%Y-%m-%d %H:%M:%S}] {level:>5} blockchain: {text}",
    "teku": "{at:%Y-%m-%d %H:%M:%S}.000+00:00 | main | {level:5} | teku-event-log | {text}",
    "nimbus": "INF {at:%Y-%m-%d %H:%M:%S}.000+00:00 {text}",
    "solana": "[{at:%Y-%m-%dT%H:%M:%S}.000000000Z {level:5} solana_core::replay_stage] {text}",
    "tron": "{at:%H:%M:%S}.000 {level:5} [main] [DB](Manager.java:1) {text}",
}
BLOCK_LINES = {
    "geth": lambda s: f"Imported new potential chain segment number={24_000_000 + s // 12}",
    "lighthouse": lambda s: f"Synced  peers: 80, slot: {15_000_000 + s // 12}",
    "solana": lambda s: f"bank frozen: {455_000_000 + 4 * s}",
    "tron": lambda s: f"PushBlock block number: {80_000_000 + s // 3}",
}


def repeat(text, start_s=0, end_s=1800, level="INFO"):
    """Return a line every 12 s. `text` can be a function of the seconds since `START`."""
    return [(s, level, text(s) if callable(text) else text) for s in range(start_s, end_s, 12)]


def write_log(program, lines):
    return "".join(
        _FORMATS[program].format(at=START + timedelta(seconds=s), level=level, text=text) + "\n"
        for s, level, text in sorted(lines, key=lambda line: line[0])
    )


def write_series(name, get_value, **labels):
    """Return 30 minutes of a series, as Prometheus answers a range query."""
    samples = [[START.timestamp() + s, str(get_value(s))] for s in range(0, 1800, 15)]
    result = [{"metric": {"__name__": name, **labels}, "values": samples}]
    return json.dumps({"status": "success", "data": {"resultType": "matrix", "result": result}}) + "\n"


def load_files(folder, files, **options):
    for name, text in files.items():
        (folder / name).write_text(text)
    return meshlab.load_incident([folder / name for name in files], year=START.year, **options)


@cache
def add_ethereum_workload(needed=1, **fields):
    """Return `hardened` with a third Ethereum replica on a new worker, in the workload ``ethereum-extra``."""
    cluster = meshlab.load("hardened")
    cluster, machine = add_worker(cluster, cluster.machine("worker-5"))
    extra = replace(cluster.workload("ethereum"), name="ethereum-extra", machines=(machine,), replicas=1)
    return cluster.with_component(replace(extra, replica_names=(), **fields)).update(
        "ethereum", min_ready=needed
    )
