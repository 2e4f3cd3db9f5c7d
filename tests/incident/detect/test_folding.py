"""Tests of folding many repeats of a log message into a few rows."""

from __future__ import annotations

import re

from meshlab.incident.store.folded import ALONE, Line, folded


def said(at: float, text: str) -> Line:
    return "master-1", "slow", "etcd.log", text, at


def test_few_lines_stay_as_they_are() -> None:
    assert folded(said(n, f"took {n} ms") for n in range(ALONE)) == dict.fromkeys(range(ALONE), "")


def test_a_burst_is_its_first_line_and_says_how_many_they_were() -> None:
    lines = [said(n, f"took {n} ms") for n in range(ALONE + 40)]
    lines += [said(n + 1000, f"took {n} ms") for n in range(ALONE + 40, ALONE + 50)]
    *_, first, second = folded(lines).items()
    assert (first[0], re.findall(r"\d+", first[1])) == (ALONE, ["40", "39"])
    assert re.findall(r"\d+", second[1])[0] == "10"


def test_other_words_are_another_thing() -> None:
    lines = [said(n, "took 5 ms") for n in range(ALONE + 2)] + [said(9000, "the disk is full")]
    assert folded(lines)[ALONE + 2] == ""
