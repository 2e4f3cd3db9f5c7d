"""Replay etcd-io/raft's published traces and compare the output of every directive.

``REWRITE_CONFORMANCE=1 pytest tests/simulate/raft/test_conformance.py`` regenerates contributing/conformance.md.
"""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

import pytest
from trace_arithmetic import ConfChangeRunner, QuorumRunner
from trace_file import Directive, read_directives
from trace_interaction import InteractionRunner

from meshlab.simulate.raft.member import RaftMember
from meshlab.simulate.raft.messages import RaftMessage
from meshlab.simulate.raft.progress import FollowerProgress
from support.needs import SHARED_DATA, format_skip_reason

ROOT = Path(__file__).parents[3]
TRACES = SHARED_DATA / "etcd-raft-traces"
PAGE = ROOT / "contributing/conformance.md"
FILES = sorted(TRACES.rglob("*.txt"))
requires_traces = pytest.mark.skipif(not FILES, reason=format_skip_reason("shared data", "etcd-raft-traces"))

INTRODUCTION = """\
# Raft conformance

The state machine in `src/meshlab/simulate/raft/` replays the data-driven tests of etcd-io/raft (Apache-2.0). A
directive matches if its logs, messages, writes and state are identical to the recorded output. The traces do not cover
reads or timing, and hashicorp/raft publishes none.

`REWRITE_CONFORMANCE=1 pytest tests/simulate/raft/test_conformance.py` generates this page. It needs the traces in
`$MESHLAB_TEST_DATA/etcd-raft-traces`, which are not distributed with meshlab.

"""


class TraceRunner(Protocol):
    def run(self, directive: Directive) -> str: ...


def create_runner(file: Path) -> TraceRunner:
    kinds: dict[str, type[TraceRunner]] = {"quorum": QuorumRunner, "confchange": ConfChangeRunner}
    return kinds.get(file.parent.name, InteractionRunner)()


def replay(file: Path) -> Iterator[tuple[Directive, str]]:
    """Yield each directive of a file with the output that it produces."""
    runner = create_runner(file)
    for directive in read_directives(file):
        yield directive, runner.run(directive)


@dataclass(frozen=True)
class TraceSummary:
    """One trace file's row in the conformance table."""

    name: str
    directives: int
    matched: int


def summarize_trace(file: Path) -> TraceSummary:
    runs = list(replay(file))
    matched = sum(text == directive.expected for directive, text in runs)
    return TraceSummary(file.relative_to(TRACES).as_posix(), len(runs), matched)


def render_page() -> str:
    rows = [summarize_trace(file) for file in FILES]
    lines = ["| File | Directives | Matched |", "|---|---:|---:|"]
    lines += [f"| {row.name} | {row.directives} | {row.matched} |" for row in rows]
    total = sum(row.directives for row in rows)
    matched = sum(row.matched for row in rows)
    lines.append(f"| **{len(rows)} files** | **{total}** | **{matched}** |")
    return INTRODUCTION + "\n".join(lines) + "\n"


@requires_traces
@pytest.mark.parametrize("file", FILES, ids=[file.relative_to(TRACES).as_posix() for file in FILES])
def test_published_trace_is_reproduced(file: Path) -> None:
    for directive, text in replay(file):
        assert text == directive.expected, f"{file.name}:{directive.line} {directive.command}"


@requires_traces
def test_conformance_page_is_current() -> None:
    if os.environ.get("REWRITE_CONFORMANCE"):
        PAGE.write_text(render_page(), encoding="utf-8")
    assert PAGE.read_text(encoding="utf-8") == render_page(), "regenerate it with REWRITE_CONFORMANCE=1"


def count_mismatches() -> dict[str, int]:
    """Count the mismatching directives of each file. A file that raises counts as one mismatch."""
    counts: Counter[str] = Counter()
    for file in FILES:
        try:
            counts[file.stem] += sum(text != directive.expected for directive, text in replay(file))
        except Exception:
            counts[file.stem] += 1
    return +counts


@requires_traces
def test_traces_detect_missing_commit_updates(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(FollowerProgress, "lacks_commit", lambda self, index: False)
    assert {"lagging_commit", "campaign", "checkquorum"} <= count_mismatches().keys()


@requires_traces
def test_traces_detect_missing_lease(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(RaftMember, "in_lease", property(lambda self: False))
    assert set(count_mismatches()) == {"checkquorum"}


@requires_traces
def test_traces_detect_response_before_write(monkeypatch: pytest.MonkeyPatch) -> None:
    def send_without_waiting(self: RaftMember, message: RaftMessage) -> None:
        message.sender = message.sender or self.id
        message.term = message.term or self.term
        (self.outbox_after_write if message.to == self.id else self.outbox).append(message)

    monkeypatch.setattr(RaftMember, "send", send_without_waiting)
    assert {"async_storage_writes", "async_storage_writes_append_aba_race"} <= count_mismatches().keys()
