"""Benchmark the log-reading stage of `meshlab incident ingest` against `json.loads`.

There are four logs of a million lines: etcd (JSON, 60 % slow requests), kubelet (klog, 50 % pod failures),
Vault (hclog), and one that interleaves the three. meshlab parses every line, extracts identities and clock
readings, and stores the result in columns. The baseline parses only the etcd log and stores nothing. If
angle-grinder is on PATH, it counts the etcd lines by level.

Target: 8 CPU seconds per million lines, best of two runs, and 500 MiB of peak memory including Python and its
libraries.

The last rows compare wall time on all cores and on one. They read all four logs, then a sixteenth of their
lines in CRI format, where classified lines are parsed in full. `--small` uses 6,000 lines.
"""

from __future__ import annotations

import json
import os
import resource
import shutil
import subprocess
import tempfile
import timeit
from collections.abc import Callable, Iterable
from functools import partial
from itertools import islice
from pathlib import Path

from common import Document, Row, parse_options, print_results, time_best_of

from meshlab.incident.store.ingest import IngestResult, ingest

RUNS = 2
LINES = 4_000_000
SMALL_LINES = 6_000
MILLION = 1_000_000


def format_time(number: int) -> str:
    """Return the time of day for a line number, at 100 lines per second."""
    seconds, hundredth = divmod(number, 100)
    return f"{seconds // 3600 % 24:02}:{seconds // 60 % 60:02}:{seconds % 60:02}.{hundredth:02}{number % 7919:04}"


def make_etcd_line(number: int) -> str:
    line = {"level": "info", "ts": f"2026-03-04T{format_time(number)}Z", "caller": "mvcc/index.go:214"}
    if number % 10 < 6:
        line |= {"level": "warn", "caller": "etcdserver/util.go:170", "msg": "apply request took too long"}
        line |= {"took": f"{number % 900 + 100}.{number % 1000}ms", "expected-duration": "100ms"}
        line |= {"prefix": "read-only range ", "request": f'key:"/registry/pods/ns-{number % 50}/p" '}
    else:
        line |= {"msg": "compact tree index", "revision": str(number)}
    return json.dumps(line, separators=(",", ":"))


def make_kubelet_line(number: int) -> str:
    pod = f'pod="ns-{number % 50}/p-{number % 70}"'
    if number % 2:
        error = (
            f'failed to \\"StartContainer\\" for \\"app\\" with CrashLoopBackOff: back-off {number % 300}s'
        )
        header = f"E0304 {format_time(number)}    2231 pod_workers.go:1301]"
        return f'{header} "Error syncing pod, skipping" err="{error}" {pod}'
    volume = f'\\"kube-api-access-{number % 40}\\"'
    return f'I0304 {format_time(number)}    2231 reconciler.go:218] "MountVolume started for volume {volume}" {pod}'


def make_vault_line(number: int) -> str:
    timestamp = f"2026-03-04T{format_time(number)[:12]}Z"
    if number % 10 < 7:
        return f"{timestamp} [INFO]  expiration: revoked lease: lease_id=auth/kubernetes/login/h{number * 7919:x}"
    return (
        f"{timestamp} [DEBUG] storage.raft: accepted connection: remote-address=10.20.2.11:{number % 60_000}"
    )


LOGS: dict[str, Callable[[int], str]] = {
    "etcd-master-1.log": make_etcd_line,
    "kubelet-worker-1.log": make_kubelet_line,
    "vault-0.log": make_vault_line,
}


MIXED = "all-in-one.log"


def write_logs(folder: Path, lines_per_log: int) -> dict[str, Path]:
    """Write the logs and return their paths by name."""
    logs = {name: folder / name for name in (*LOGS, MIXED)}
    makers = tuple(LOGS.values())
    for name, log in logs.items():
        with log.open("w", encoding="utf-8") as file:
            for number in range(lines_per_log):
                make_line = LOGS.get(name, makers[number % len(makers)])
                file.write(f"{make_line(number)}\n")
    return logs


def time_angle_grinder(log: Path) -> float | None:
    """Return angle-grinder's CPU seconds to count lines by level, or None if it is not on PATH."""
    program = shutil.which("agrind")
    if program is None:
        return None
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    with log.open("rb") as file:
        subprocess.run(
            [program, "* | json | count by level"], stdin=file, stdout=subprocess.DEVNULL, check=True
        )
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def write_cri_logs(logs: Iterable[Path], folder: Path, lines: int) -> list[Path]:
    """Copy the first lines of each log in the container runtime (CRI) format."""
    folder.mkdir()
    for log in logs:
        with log.open(encoding="utf-8") as file:
            records = (
                f"2026-03-04T{format_time(n)}Z stderr F {line}" for n, line in enumerate(islice(file, lines))
            )
            (folder / log.name).write_text("".join(records), encoding="utf-8")
    return sorted(folder.iterdir())


def measure_parallel_speedup(name: str, read: Callable[[], object]) -> Row:
    """Compare the wall time on all cores with that on one."""
    if not hasattr(os, "sched_setaffinity"):
        return Row(name, None, None, "s", note="missing: CPU affinity support")
    all_cpus = os.sched_getaffinity(0)
    times = []
    for allowed in ({min(all_cpus)}, all_cpus):
        os.sched_setaffinity(0, allowed)
        times.append(min(timeit.repeat(read, "gc.enable()", number=1, repeat=RUNS)))
    return Row(f"{name}, on {len(all_cpus)} cores", times[1], times[0], "s", note="the same on one core")


def measure(small: bool) -> list[Document]:
    lines_per_log = (SMALL_LINES if small else LINES) // (len(LOGS) + 1)
    rows = []
    parsed_lines = 0
    with tempfile.TemporaryDirectory() as directory:
        folder = Path(directory)
        logs = write_logs(folder, lines_per_log)
        etcd_log = next(iter(logs.values()))

        def parse() -> None:
            with etcd_log.open(encoding="utf-8") as file:
                for line in file:
                    json.loads(line)

        def read(*logs: Path) -> IngestResult:
            with tempfile.TemporaryDirectory(dir=folder) as output:
                return ingest(logs, Path(output) / "incident")

        for name, log in logs.items():
            json_s = time_best_of(parse, RUNS)[0]
            ingest_s, _, result = time_best_of(partial(read, log), RUNS)
            parsed_lines += sum(tally.rows for tally in result.tallies.values())
            times = ingest_s / lines_per_log * MILLION, json_s / lines_per_log * MILLION
            rows.append(
                Row(f"a million lines of {name}", *times, "s", note="json.loads alone, of etcd's lines")
            )
        agrind_s = time_angle_grinder(etcd_log)
        note = "angle-grinder, count by level" if agrind_s is not None else "missing: angle-grinder on PATH"
        agrind_per_million_s = None if agrind_s is None else agrind_s / lines_per_log * MILLION
        rows.append(
            Row(f"a million lines of {etcd_log.name}", rows[0].ours, agrind_per_million_s, "s", note=note)
        )
        rows.append(measure_parallel_speedup("all four logs", partial(read, *logs.values())))
        cri_logs = write_cri_logs(logs.values(), folder / "pods", lines_per_log // 16)
        rows.append(
            measure_parallel_speedup("a sixteenth of the lines in CRI format", partial(read, *cri_logs))
        )
    return [
        {
            "benchmark": "ingest",
            "lines": lines_per_log * len(logs),
            "understood": parsed_lines / (lines_per_log * len(logs)),
            "most_memory_mib": round(resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024),
            "rows": rows,
        }
    ]


if __name__ == "__main__":
    print_results(measure(parse_options().small), "orjson", "pyarrow")
