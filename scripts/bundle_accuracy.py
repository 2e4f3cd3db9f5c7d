"""Measure triage on incidents placed at random times inside a healthy cluster's support bundle.

    python scripts/bundle_accuracy.py BUNDLE CASES... [--seed N]

BUNDLE is an unpacked `talosctl support` bundle. Each CASES folder holds one folder per incident, with its files and a
``case.json``. A case's timestamps are shifted to a random time. If it concerns one node, its logs are merged into the
bundle's logs of the same programs; other files are added beside them.

Both triage (`--at`) and the baseline are given the time of the incident and 40 lines of output. The baseline is
`grep -iE` for error words, from five minutes before that time, in chronological order.
"""

from __future__ import annotations

import argparse
import json
import math
import random
import re
import shutil
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from meshlab.commands.incidents.screen import render_screen
from meshlab.incident.episodes.selection import select
from meshlab.incident.pipeline import analyse_files

SCREEN_LINES = 40
GREP = re.compile(r"(?i:err|fail|fatal|panic|warn|crit|kill)|\b[EWF]\d{4} | [EWC] \|")
DECISIVE = {
    "01": "sync duration of",
    "04": "only in v3store",
    "05": "NOSPACE|database space exceeded",
    "06": "is not yet valid: current time",
    "08": "newer term|heartbeat timeout reached",
    "09": "Attempting removal of failed server",
    "10": "audit.log: no space left on device",
    "11": "8201: i/o timeout",
    "12": "permanently removed",
    "14": "rpc not supported for learner|rejecting promote learner",
    "15": "Sending SIGKILL to cgroup",
    "18": "100% packet loss",
    "21": "tls: bad certificate",
    "23": 'DeletingNode|Deleting [Nn]ode|"verb":"delete"',
    "24": "launched to balance instances",
    "25": "Out of memory: Killed process",
    "27": "Unclean shutdown detected|with signal SIGKILL",
    "28": "UnknownFork",
    "30": "Bad chain parameter id",
}
"""A pattern for the log line that proves the cause (the decisive line), by case number.

These are model-labelled, for the cases without a `key_line`. Cases 16 and 31 have no single such line.
"""
_TIME_OF_DAY_PATTERN = r"\d\d:\d\d:\d\d"
_TIME_FORMAT_BY_PATTERN = {
    rf"20\d\d-\d\d-\d\dT{_TIME_OF_DAY_PATTERN}": "%Y-%m-%dT%H:%M:%S",
    rf"20\d\d-\d\d-\d\d {_TIME_OF_DAY_PATTERN}": "%Y-%m-%d %H:%M:%S",
    rf"20\d\d/\d\d/\d\d {_TIME_OF_DAY_PATTERN}": "%Y/%m/%d %H:%M:%S",
    rf"(?<=[IWEF])\d{{4}} {_TIME_OF_DAY_PATTERN}": "%m%d %H:%M:%S",
    rf"\b[JFMASOND][a-z]{{2}} [ \d]\d {_TIME_OF_DAY_PATTERN}": "%b %d %H:%M:%S",
    rf"\d\d-\d\d\|{_TIME_OF_DAY_PATTERN}": "%m-%d|%H:%M:%S",
    r"^\d?\d:\d\d:\d\d(?=\.\d{3} )": "%H:%M:%S",
    r"(?<![\w.])1[5-8]\d{8}(?=(?:\d{3}){0,3}\b)": "",
}
_TIMESTAMP_PATTERN = re.compile("|".join(f"({pattern})" for pattern in _TIME_FORMAT_BY_PATTERN), re.MULTILINE)
_NODE_LOG_PATTERN = re.compile(r"(.+)-((?:master|worker)-\d)\.log")


@dataclass(frozen=True)
class Case:
    """An incident's files and expected answer. `time` is its onset in Unix seconds, or NaN without timestamps."""

    name: str
    files: Mapping[str, str]
    time: float
    kinds: tuple[str, ...]
    decisive: str


def _read(path: Path) -> str:
    return path.read_bytes().decode("latin-1")


def _parse_timestamp(match: re.Match[str], reference_time: float) -> tuple[datetime, str]:
    """Return a timestamp and its format. A missing year or date is taken from `reference_time`."""
    layout = list(_TIME_FORMAT_BY_PATTERN.values())[(match.lastindex or 1) - 1]
    if not layout:
        return datetime.fromtimestamp(int(match[0]), UTC), layout
    if "%Y" in layout:
        missing_layout = ""
    elif "%d" in layout:
        missing_layout = "%Y "
    else:
        missing_layout = "%Y-%m-%d "
    text = datetime.fromtimestamp(reference_time, UTC).strftime(missing_layout) + match[0]
    return datetime.strptime(text, missing_layout + layout).replace(tzinfo=UTC), layout


def shift_timestamps(text: str, reference_time: float, seconds: int) -> str:
    """Return text with every timestamp moved by `seconds`."""

    def move(match: re.Match[str]) -> str:
        time, layout = _parse_timestamp(match, reference_time)
        time += timedelta(seconds=seconds)
        return time.strftime(layout) if layout else str(int(time.timestamp()))

    shifted_text = _TIMESTAMP_PATTERN.sub(move, text)
    return re.sub(
        r"(?m)^(\d\d)(:\S+) AM",
        lambda m: f"{int(m[1]) % 12 or 12}{m[2]} {'AP'[int(m[1]) > 11]}M",
        shifted_text,
    )


def iter_timed_lines(text: str, reference_time: float) -> Iterator[tuple[float, str]]:
    """Yield each line with its first timestamp, or that of the line before."""
    time = -math.inf
    for line in text.removesuffix("\n").split("\n"):
        if match := _TIMESTAMP_PATTERN.search(line):
            time = _parse_timestamp(match, reference_time)[0].timestamp()
        yield time, line


def load_cases(folders: list[Path]) -> Iterator[Case]:
    """Yield the cases that describe a fault."""
    for path in sorted(path for folder in folders for path in folder.glob("*/case.json")):
        expect = json.loads(path.read_text(encoding="utf-8"))["expect"]
        name = path.parent.name
        files = {file.name: _read(file) for file in sorted(path.parent.iterdir()) if file != path}
        if "window_utc" in expect:
            time = datetime.fromisoformat(expect["window_utc"][0]).timestamp()
            yield Case(name, files, time, (expect["kind"],), DECISIVE.get(name[:2], ""))
        elif not expect["healthy"]:
            year = re.search(r"(20\d\d)-\d\d-\d\d", "".join(files.values()))
            reference_time = datetime(int(year[1]) if year else 2024, 1, 1, tzinfo=UTC).timestamp()
            time = min(
                line_time
                for text in files.values()
                for line_time, line in iter_timed_lines(text, reference_time)
                if expect["key_line"] in line
            )
            time = time if math.isfinite(time) else math.nan
            yield Case(name, files, time, tuple(expect["kinds"]), re.escape(expect["key_line"]))


def place(case: Case, bundle: Path, onset: float) -> None:
    """Write a case into a copy of a bundle so that it begins at the Unix time `onset`."""
    logs = {name: match for name in case.files if (match := _NODE_LOG_PATTERN.fullmatch(name))}
    one_node = len(logs) == len(case.files) and len({match[2] for match in logs.values()}) == 1
    for name, original in case.files.items():
        text = (
            shift_timestamps(original, case.time, round(onset - case.time))
            if math.isfinite(case.time)
            else original
        )
        target = min(bundle.rglob(f"{logs[name][1]}.log"), default=None) if one_node else None
        if target:
            lines = []
            case_lines = list(iter_timed_lines(text, onset))
            for time, line in iter_timed_lines(_read(target), onset):
                while case_lines and case_lines[0][0] < time:
                    lines.append(case_lines.pop(0)[1])
                lines.append(line)
            text = "\n".join([*lines, *(line for _, line in case_lines), ""])
        (target or bundle / name).write_bytes(text.encode("latin-1"))


@cache
def _find_error_lines(text: str, day: float) -> list[tuple[float, str]]:
    return list(iter_timed_lines("\n".join(filter(GREP.search, text.split("\n"))), day))


def grep(bundle: Path, case: Case, onset: float) -> str:
    """Return the first error lines from five minutes before `onset`. Untimed lines of the case come first."""
    errors = []
    for path in sorted(
        file for file in bundle.rglob("*") if file.suffix == ".log" or file.name in case.files
    ):
        keep_untimed = path.name in case.files
        errors += [
            error
            for error in _find_error_lines(_read(path), onset - onset % 86400)
            if error[0] >= onset - 300 or (keep_untimed and math.isinf(error[0]))
        ]
    return "\n".join(line for _, line in sorted(errors)[:SCREEN_LINES])


def score(case: Case, report: Mapping[str, Any]) -> tuple[bool, bool | None]:
    """Return whether the right cause is first, and whether the decisive line is on the first screen.

    For a case without an expected kind, the first cause is right if it quotes the decisive line.
    """
    top_cause = next(iter(report["ranking"]["causes"]), {})
    quote = (top_cause.get("quote") or {}).get("text", "")
    is_correct = top_cause.get("kind") in case.kinds if case.kinds else bool(re.search(case.decisive, quote))
    return is_correct, _has_decisive_line(case, "\n".join(render_screen(report).splitlines()[:SCREEN_LINES]))


def _has_decisive_line(case: Case, output: str) -> bool | None:
    return bool(re.search(case.decisive, " ".join(output.split()))) if case.decisive else None


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("bundle", type=Path)
    parser.add_argument("cases", type=Path, nargs="+")
    parser.add_argument("--seed", type=int, default=0)
    options = parser.parse_args()
    cases = list(load_cases(options.cases))
    if not options.bundle.is_dir() or not cases:
        parser.error("expected an unpacked bundle and at least one folder of cases")
    with TemporaryDirectory() as scratch:
        healthy_report = analyse_files([options.bundle], Path(scratch) / "incident").to_dict()
    destructive = any(
        item["destructive"] for episode in healthy_report["episodes"] for item in episode["advice"]
    )
    print(f"Bundle alone: ongoing {healthy_report['ongoing']}, destructive advice {destructive}\n")
    bundle_start, bundle_end = (
        datetime.fromisoformat(time).timestamp()
        for time in (healthy_report["from"], healthy_report["capture"]["at"])
    )
    print(
        "| Case | Cause first | Line quoted | Cause, no --at | Line, no --at | Line by grep |\n"
        + "|---" * 6
        + "|"
    )
    results = []
    for case in cases:
        time = random.Random(f"{options.seed} {case.name}").uniform(
            max(bundle_start, bundle_end - 7 * 86400), bundle_end
        )
        with TemporaryDirectory() as scratch:
            copy = Path(shutil.copytree(options.bundle, Path(scratch) / "support"))
            place(case, copy, time)
            report = analyse_files([copy], Path(scratch) / "incident").to_dict()
            selected_report = select(report, at=time) if math.isfinite(case.time) else report
            results.append(
                (
                    *score(case, selected_report),
                    *score(case, report),
                    _has_decisive_line(case, grep(copy, case, time)),
                )
            )
        marks = ({True: "yes", False: "NO", None: "-"}[item] for item in results[-1])
        print(f"| {case.name} | {' | '.join(marks)} |", flush=True)
    totals = [(column.count(True), len(column) - column.count(None)) for column in zip(*results, strict=True)]
    print(f"| Total | {' | '.join(f'{hits}/{count}' for hits, count in totals)} |")
    targets_met = totals[0][0] >= 0.85 * totals[0][1] and totals[1][0] >= 0.95 * totals[1][1]
    return 0 if targets_met and healthy_report["ongoing"] is False and not destructive else 1


if __name__ == "__main__":
    raise SystemExit(main())
