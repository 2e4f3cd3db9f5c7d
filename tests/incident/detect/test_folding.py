"""Tests of folding many repeats of a log message into a few rows."""

from __future__ import annotations

import re

from meshlab.incident.store.burst_folding import MAX_UNFOLDED_LINES, FoldableLine, fold_lines


def make_line(at: float, text: str) -> FoldableLine:
    return "master-1", "slow", "etcd.log", text, at


def test_few_repeats_are_not_folded() -> None:
    assert fold_lines(make_line(n, f"took {n} ms") for n in range(MAX_UNFOLDED_LINES)) == dict.fromkeys(
        range(MAX_UNFOLDED_LINES), ""
    )


def test_burst_folds_into_first_line_with_count() -> None:
    lines = [make_line(n, f"took {n} ms") for n in range(MAX_UNFOLDED_LINES + 40)]
    lines += [
        make_line(n + 1000, f"took {n} ms") for n in range(MAX_UNFOLDED_LINES + 40, MAX_UNFOLDED_LINES + 50)
    ]
    *_, first, second = fold_lines(lines).items()
    assert (first[0], re.findall(r"\d+", first[1])) == (MAX_UNFOLDED_LINES, ["40", "39"])
    assert re.findall(r"\d+", second[1])[0] == "10"


def test_different_message_is_not_folded() -> None:
    lines = [make_line(n, "took 5 ms") for n in range(MAX_UNFOLDED_LINES + 2)] + [
        make_line(9000, "the disk is full")
    ]
    assert fold_lines(lines)[MAX_UNFOLDED_LINES + 2] == ""
