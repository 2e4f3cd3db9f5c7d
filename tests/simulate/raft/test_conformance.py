"""Replay etcd-io/raft's published traces and compare the output of every directive.

``REWRITE_CONFORMANCE=1 pytest tests/simulate/raft/test_conformance.py`` regenerates docs/conformance.md.
"""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

import pytest
from trace_arithmetic import Arithmetic, Memberships
from trace_file import Directive, directives
from trace_stage import Stage

from meshlab.simulate.raft.member import Member
from meshlab.simulate.raft.messages import Message
from meshlab.simulate.raft.progress import Progress
from support.needs import lacking

ROOT = Path(__file__).parents[3]
TRACES = ROOT.parent / "shared/data/etcd-raft-traces"
PAGE = ROOT / "docs/conformance.md"
FILES = sorted(TRACES.rglob("*.txt"))
THERE = pytest.mark.skipif(not FILES, reason=lacking("shared data", "etcd-raft-traces"))

INTRODUCTION = """\
# Raft conformance

The state machine in `src/meshlab/simulate/raft/` replays the data-driven tests of etcd-io/raft (Apache-2.0). A
directive matches if its logs, messages, writes and state are identical to the recorded output. The traces do not cover
reads or timing, and hashicorp/raft publishes none.

`REWRITE_CONFORMANCE=1 pytest tests/simulate/raft/test_conformance.py` generates this page. It needs the traces in
`../shared/data/etcd-raft-traces`, which are not distributed with meshlab.

"""


class Runner(Protocol):
    def run(self, given: Directive) -> str: ...


def runner_of(file: Path) -> Runner:
    kinds: dict[str, type[Runner]] = {"quorum": Arithmetic, "confchange": Memberships}
    return kinds.get(file.parent.name, Stage)()


def played(file: Path) -> Iterator[tuple[Directive, str]]:
    """Yield each directive of a file with the output that it produces."""
    runner = runner_of(file)
    for directive in directives(file):
        yield directive, runner.run(directive)


@dataclass(frozen=True)
class Row:
    """One trace file's row in the conformance table."""

    name: str
    directives: int
    matched: int
    commands: str


def row_of(file: Path) -> Row:
    runs = list(played(file))
    counts = Counter(directive.command for directive, _ in runs)
    commands = ", ".join(f"{name} {count}" for name, count in counts.most_common(4))
    matched = sum(text == directive.expected for directive, text in runs)
    return Row(file.relative_to(TRACES).as_posix(), len(runs), matched, commands)


def page() -> str:
    rows = [row_of(file) for file in FILES]
    lines = ["| File | Directives | Matched | Not applicable | Most frequent |", "|---|---:|---:|---:|---|"]
    lines += [f"| {row.name} | {row.directives} | {row.matched} | 0 | {row.commands} |" for row in rows]
    total = sum(row.directives for row in rows)
    matched = sum(row.matched for row in rows)
    lines.append(f"| **{len(rows)} files** | **{total}** | **{matched}** | **0** | |")
    return INTRODUCTION + "\n".join(lines) + "\n"


@THERE
@pytest.mark.parametrize("file", FILES, ids=[file.relative_to(TRACES).as_posix() for file in FILES])
def test_a_published_trace_is_reproduced_word_for_word(file: Path) -> None:
    for directive, text in played(file):
        assert text == directive.expected, f"{file.name}:{directive.line} {directive.command}"


@THERE
def test_the_page_on_conformance_is_true() -> None:
    if os.environ.get("REWRITE_CONFORMANCE"):
        PAGE.write_text(page(), encoding="utf-8")
    assert PAGE.read_text(encoding="utf-8") == page(), "regenerate it with REWRITE_CONFORMANCE=1"


def mismatches() -> dict[str, int]:
    """Count the mismatching directives of each file. A file that raises counts as one mismatch."""
    counts: Counter[str] = Counter()
    for file in FILES:
        try:
            counts[file.stem] += sum(text != directive.expected for directive, text in played(file))
        except Exception:
            counts[file.stem] += 1
    return +counts


@THERE
def test_a_leader_that_does_not_pass_on_the_commit_index_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Progress, "lacks_commit", lambda self, index: False)
    assert {"lagging_commit", "campaign", "checkquorum"} <= mismatches().keys()


@THERE
def test_a_voter_that_knows_no_lease_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Member, "in_lease", property(lambda self: False))
    assert set(mismatches()) == {"checkquorum"}


@THERE
def test_a_message_sent_before_its_promise_is_on_disk_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    def send_without_waiting(self: Member, message: Message) -> None:
        message.sender = message.sender or self.id
        message.term = message.term or self.term
        (self.outbox_after_write if message.to == self.id else self.outbox).append(message)

    monkeypatch.setattr(Member, "send", send_without_waiting)
    assert {"async_storage_writes", "async_storage_writes_append_aba_race"} <= mismatches().keys()
