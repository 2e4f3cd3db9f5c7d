"""Reading evidence: `meshlab incident ingest`'s first half beside `json.loads` of as many lines. One JSON line.

Four logs of a million lines each: etcd's (JSON; six lines in ten are slow requests), a kubelet's (klog;
half of them failures of pods), Vault's (hclog), and one into which the three write in turns. Ours reads every line,
learns who is who and what the clocks say, and keeps all in columns; the other side only parses etcd's lines, and keeps
nothing. Where angle-grinder is on PATH, it counts etcd's lines by level. Target: 8 s of one core for a million lines,
and 500 MiB. The memory is the process's most, of which Python and its libraries take a part. Best of two.
Then all four at once by the clock on the wall, on all cores beside one; and so a sixteenth of
their lines as a container runtime keeps them, where classified lines are parsed in full. `--small`: 6,000 lines.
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

from common import Document, Row, best, options, said

from meshlab.incident.store.ingest import Ingested, ingest

RUNS = 2
LINES = 4_000_000
SMALL_LINES = 6_000
MILLION = 1_000_000


def clock(number: int) -> str:
    """Gives the time of day of a line: a hundred come in a second."""
    seconds, hundredth = divmod(number, 100)
    return f"{seconds // 3600 % 24:02}:{seconds // 60 % 60:02}:{seconds % 60:02}.{hundredth:02}{number % 7919:04}"


def etcd(number: int) -> str:
    line = {"level": "info", "ts": f"2026-03-04T{clock(number)}Z", "caller": "mvcc/index.go:214"}
    if number % 10 < 6:
        line |= {"level": "warn", "caller": "etcdserver/util.go:170", "msg": "apply request took too long"}
        line |= {"took": f"{number % 900 + 100}.{number % 1000}ms", "expected-duration": "100ms"}
        line |= {"prefix": "read-only range ", "request": f'key:"/registry/pods/ns-{number % 50}/p" '}
    else:
        line |= {"msg": "compact tree index", "revision": str(number)}
    return json.dumps(line, separators=(",", ":"))


def kubelet(number: int) -> str:
    pod = f'pod="ns-{number % 50}/p-{number % 70}"'
    if number % 2:
        error = (
            f'failed to \\"StartContainer\\" for \\"app\\" with CrashLoopBackOff: back-off {number % 300}s'
        )
        return f'E0304 {clock(number)}    2231 pod_workers.go:1301] "Error syncing pod, skipping" err="{error}" {pod}'
    volume = f'\\"kube-api-access-{number % 40}\\"'
    return f'I0304 {clock(number)}    2231 reconciler.go:218] "MountVolume started for volume {volume}" {pod}'


def vault(number: int) -> str:
    stamp = f"2026-03-04T{clock(number)[:12]}Z"
    if number % 10 < 7:
        return f"{stamp} [INFO]  expiration: revoked lease: lease_id=auth/kubernetes/login/h{number * 7919:x}"
    return f"{stamp} [DEBUG] storage.raft: accepted connection: remote-address=10.20.2.11:{number % 60_000}"


LOGS: dict[str, Callable[[int], str]] = {
    "etcd-master-1.log": etcd,
    "kubelet-worker-1.log": kubelet,
    "vault-0.log": vault,
}


MIXED = "all-in-one.log"


def written(folder: Path, each: int) -> dict[str, Path]:
    """Writes the logs, and gives where they are."""
    logs = {name: folder / name for name in (*LOGS, MIXED)}
    makers = tuple(LOGS.values())
    for name, log in logs.items():
        with log.open("w", encoding="utf-8") as file:
            for number in range(each):
                file.write(f"{LOGS.get(name, makers[number % len(makers)])(number)}\n")
    return logs


def angle_grinder(log: Path) -> float | None:
    """Gives the CPU seconds in which angle-grinder counts a log's lines by level; None where it is not on PATH."""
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


def wrapped(logs: Iterable[Path], folder: Path, lines: int) -> list[Path]:
    """Writes the first lines of each log as a container runtime keeps them."""
    folder.mkdir()
    for log in logs:
        with log.open(encoding="utf-8") as file:
            each = (f"2026-03-04T{clock(n)}Z stderr F {line}" for n, line in enumerate(islice(file, lines)))
            (folder / log.name).write_text("".join(each), encoding="utf-8")
    return sorted(folder.iterdir())


def on_more_cores(what: str, read: Callable[[], object]) -> Row:
    """Gives the seconds on the wall on all cores, beside those on one."""
    if not hasattr(os, "sched_setaffinity"):
        return Row(what, None, None, "s", note="missing: a system that keeps a process to one core")
    every = os.sched_getaffinity(0)
    times = []
    for allowed in ({min(every)}, every):
        os.sched_setaffinity(0, allowed)
        times.append(min(timeit.repeat(read, "gc.enable()", number=1, repeat=RUNS)))
    return Row(f"{what}, on {len(every)} cores", times[1], times[0], "s", note="the same on one core")


def measure(small: bool) -> list[Document]:
    each = (SMALL_LINES if small else LINES) // (len(LOGS) + 1)
    rows = []
    understood = 0
    with tempfile.TemporaryDirectory() as place:
        folder = Path(place)
        logs = written(folder, each)
        first = next(iter(logs.values()))

        def parse() -> None:
            with first.open(encoding="utf-8") as file:
                for line in file:
                    json.loads(line)

        def read(*logs: Path) -> Ingested:
            with tempfile.TemporaryDirectory(dir=folder) as into:
                return ingest(logs, Path(into) / "incident")

        for name, log in logs.items():
            theirs = best(parse, RUNS)[0]
            ours, _, found = best(partial(read, log), RUNS)
            understood += sum(tally.rows for tally in found.tallies.values())
            times = ours / each * MILLION, theirs / each * MILLION
            rows.append(
                Row(f"a million lines of {name}", *times, "s", note="json.loads alone, of etcd's lines")
            )
        ground = angle_grinder(first)
        note = "angle-grinder, count by level" if ground is not None else "missing: angle-grinder on PATH"
        theirs_too = None if ground is None else ground / each * MILLION
        rows.append(Row(f"a million lines of {first.name}", rows[0].ours, theirs_too, "s", note=note))
        rows.append(on_more_cores("all four logs", partial(read, *logs.values())))
        in_pods = wrapped(logs.values(), folder / "pods", each // 16)
        rows.append(on_more_cores("a sixteenth of them within a runtime's own", partial(read, *in_pods)))
    return [
        {
            "benchmark": "ingest",
            "lines": each * len(logs),
            "understood": understood / (each * len(logs)),
            "most_memory_mib": round(resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024),
            "rows": rows,
        }
    ]


if __name__ == "__main__":
    said(measure(options().small), "orjson", "pyarrow")
