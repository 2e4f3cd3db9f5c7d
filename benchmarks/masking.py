"""Benchmark the masking of secrets, in CPU seconds.

Five logs are masked at 10 and 100 MB: a controller that mentions Secrets, an audit log with a Secret in every
hundredth line, geth, a service that logs stack traces, and one with an encoded URL in every line. Target: the larger
takes at most 12 times as long.

`meshlab triage` then reads the controller's log at 1, 10 and 100 MB. With `--baseline PYTHON`, the meshlab of
that interpreter masks and reads the 1 MB log too. Target: no slower than release 0.3.0.

It also reads 20,000 and 200,000 lines of Solana signatures, addresses and hashes. Target: no slower than release
0.4.0, and no error from RE2.

The last row repeats each start of a secret, and compares one long text with its 32 parts. The times agree if masking
is linear, and differ by a factor of 32 if it is quadratic. Target: a factor below 5 for the worst, which is shown.
"""

from __future__ import annotations

import argparse
import json
import random
import resource
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Callable, Iterator
from functools import partial
from hashlib import sha256
from pathlib import Path

from common import Document, Row, parse_options, print_results, time_best_of

from meshlab.incident.collect.files.masking.stream import mask_secrets

sys.path.insert(0, str(Path(__file__).parents[1] / "tests"))
from fakes.repeated_pieces import REPEATED_PIECES

RUNS = 3
PARTS = 32
MEGABYTE = 1_000_000
BASE58 = "123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz"
SOLANA_MESSAGES = {
    "signatures": ("transaction failed signature=", 88),
    "addresses": ("loaded account ", 44),
    "hashes": ("bank frozen hash: ", 44),
}
"""The text before a random value, and the length of that value."""
MASK_FILE = """
import collections, pathlib, sys, time
from meshlab.incident.collect.files.masking.stream import mask_secrets
data, started_at = pathlib.Path(sys.argv[1]).read_bytes(), time.process_time()
list(mask_secrets([data], collections.Counter()))
print(time.process_time() - started_at)
"""


def make_controller_message(number: int) -> str:
    return f'{{"level":"info","msg":"reconciled","kind":"Secret","namespace":"shop","name":"tls-{number % 9973:05}"}}'


def make_audit_message(number: int) -> str:
    kind = "ConfigMap" if number % 100 else "Secret"
    response = {"kind": kind, "metadata": {"name": f"app-{number}"}, "data": {"pin": "MTIzNA=="}}
    return json.dumps({"kind": "Event", "verb": "get", "responseObject": response})


def make_geth_message(number: int) -> str:
    block = sha256(str(number).encode()).hexdigest()
    return f"INFO [05-04|01:59:00.000] Imported new potential chain segment number={number} hash=0x{block}"


def make_trace_message(number: int) -> str:
    message = "request failed" if number % 10 else "token: expired"
    return json.dumps({"level": "error", "msg": message, "stacktrace": "main.run\n\t/src/main.go:12\n" * 5})


def make_request_message(number: int) -> str:
    uri = f"/api/v1/pods?labelSelector=app%3Dshop-{number}\\u0026watch=true"
    return f'{{"level":"info","msg":"request served","verb":"list","uri":"{uri}","status":200}}'


LOGS = {
    "controller": make_controller_message,
    "audit": make_audit_message,
    "geth": make_geth_message,
    "stack traces": make_trace_message,
    "encoded URLs": make_request_message,
}


def make_log(make_message: Callable[[int], str], size: int) -> bytes:
    """Return a log in CRI format, at 100 lines per second."""
    log = bytearray()
    number = 0
    while len(log) < size:
        seconds, hundredths = divmod(number, 100)
        time = f"{seconds // 3600:02}:{seconds // 60 % 60:02}:{seconds % 60:02}.{hundredths:02}0000001"
        log += f"2026-05-04T{time}Z stderr F {make_message(number)}\n".encode()
        number += 1
    return bytes(log)


def make_solana_log(message: str, length: int, lines: int) -> str:
    rng = random.Random(0)
    return "".join(
        f"[2026-05-04T01:{number // 6000:02}:{number % 6000 / 100:012.9f}Z INFO  solana_runtime::bank] "
        f"{message}{''.join(rng.choices(BASE58, k=length))}\n"
        for number in range(lines)
    )


def mask(data: bytes) -> int:
    chunks = (data[offset : offset + MEGABYTE] for offset in range(0, len(data), MEGABYTE))
    return sum(map(len, mask_secrets(chunks, Counter())))


def time_masking(python: str, log: Path) -> float:
    return float(subprocess.check_output([python, "-c", MASK_FILE, str(log)]))


def time_triage(python: str, log: Path) -> float:
    """Return the CPU seconds of the whole command, including its start and its worker processes."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    result = subprocess.run([python, "-m", "meshlab", "triage", str(log)], check=True, capture_output=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    if python == sys.executable and b"re2/" in result.stderr:
        raise RuntimeError(result.stderr.decode())
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def compare_with_baseline(log: Path, baseline: str | None) -> Iterator[Row]:
    for name, time_once in (("masking", time_masking), ("triage", time_triage)):
        ours = min(time_once(sys.executable, log) for _ in range(RUNS))
        theirs = min(time_once(baseline, log) for _ in range(RUNS)) if baseline else None
        note = "the baseline release" if baseline else "missing: --baseline"
        yield Row(f"{name} of the controller's log, 1 MB", ours, theirs, "s", note=note)


def measure_commands(baseline: str | None) -> Iterator[Row]:
    with tempfile.TemporaryDirectory() as directory:
        log = Path(directory) / "controller.log"
        log.write_bytes(make_log(make_controller_message, MEGABYTE))
        yield from compare_with_baseline(log, baseline)
        times = []
        for megabytes in (100, 10):
            log.write_bytes(make_log(make_controller_message, megabytes * MEGABYTE))
            times.append(time_triage(sys.executable, log))
        yield Row("triage of the controller's log, 100 MB", times[0], times[1], "s", note="10 MB")


def measure_solana_logs(baseline: str | None) -> Iterator[Row]:
    note = "the baseline release" if baseline else "missing: --baseline"
    with tempfile.TemporaryDirectory() as directory:
        log = Path(directory) / "agave.log"
        for name, (message, length) in SOLANA_MESSAGES.items():
            for lines in (20_000, 200_000):
                log.write_text(make_solana_log(message, length, lines))
                ours = min(time_triage(sys.executable, log) for _ in range(RUNS))
                theirs = min(time_triage(baseline, log) for _ in range(RUNS)) if baseline else None
                yield Row(f"triage of {lines:,} Solana {name}", ours, theirs, "s", note=note)


def measure_repeated_piece(piece: bytes, part_bytes: int) -> tuple[float, float]:
    """Return the CPU seconds for one text that repeats a piece, and for the same text in `PARTS` parts."""
    parts = [piece * (part_bytes // len(piece))] * PARTS
    whole_s = time_best_of(partial(mask, b"".join(parts)), RUNS)[0]
    parts_s = time_best_of(lambda: list(map(mask, parts)), RUNS)[0]
    return whole_s, parts_s


def measure_least_linear_piece(part_bytes: int) -> Row:
    times = {piece: measure_repeated_piece(piece, part_bytes) for piece in REPEATED_PIECES}
    worst = max(times, key=lambda piece: times[piece][0] / times[piece][1])
    note = f"{worst.decode()[:24]!r} in {PARTS} parts"
    return Row("masking of the least linear repeated text", *times[worst], "s", note=note)


def measure(small: bool, baseline: str | None) -> list[Document]:
    size, part_bytes = (5_000, 100) if small else (10 * MEGABYTE, 6_000)
    rows = []
    for name, make_message in LOGS.items():
        logs = (make_log(make_message, 10 * size), make_log(make_message, size))
        large_s, small_s = (time_best_of(partial(mask, log), 2)[0] for log in logs)
        rows.append(Row(f"masking of {name}, 100 MB", large_s, small_s, "s", note="10 MB"))
    if not small:
        rows += measure_commands(baseline)
        rows += measure_solana_logs(baseline)
    rows.append(measure_least_linear_piece(part_bytes))
    return [{"benchmark": "masking", "rows": rows}]


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("--baseline", metavar="PYTHON", help="an interpreter with an earlier meshlab")
    options = parse_options(parser)
    print_results(measure(options.small, options.baseline), "google-re2")
