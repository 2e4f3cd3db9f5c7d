"""Tests of the list of errors that no finding explains."""

from __future__ import annotations

from pathlib import Path

from meshlab.commands.incidents.screen import screen
from meshlab.incident.pipeline import gather

AT = "2026-05-02T03:00:{:02}.000Z"


def said(second: int, level: str, text: str) -> str:
    return f'{{"level":"{level}","ts":"{AT.format(second)}","caller":"baker/oven.go:7","msg":"{text}"}}\n'


def read(tmp_path: Path, *lines: str) -> dict[str, object]:
    (tmp_path / "oven.log").write_text("".join(lines))
    return gather([tmp_path / "oven.log"], tmp_path / "incident").to_dict()


def test_errors_that_differ_in_their_numbers_are_told_once(tmp_path: Path) -> None:
    cold = [said(second, "error", f"loaf {second} is cold") for second in range(1, 9)]
    summary = read(tmp_path, said(0, "warn", "the door is open"), *cold, said(30, "info", "bread"))
    first, second = summary["unexplained"]
    assert (first["text"], first["count"], first["proof"]) == ("loaf 1 is cold", 8, ["oven.log:2"])
    assert (second["severity"], second["text"]) == ("warning", "the door is open")
    assert summary["ranking"]["none_of_these"] > summary["ranking"]["nothing_failed"]
    assert "loaf 1 is cold" in " ".join(screen(summary).split()) and "oven.log:2" in screen(summary)


def test_what_a_fact_rests_on_is_not_told_again(tmp_path: Path) -> None:
    full = [said(second, "error", f"write {second}: no space left on device") for second in range(9)]
    summary = read(tmp_path, *full, said(20, "error", "the flour is wet"))
    assert [error["text"] for error in summary["unexplained"]] == ["the flour is wet"]
    assert summary["ranking"]["causes"][0]["fault"] == "full-disk"


def test_a_quiet_log_has_nothing_to_complain_of(tmp_path: Path) -> None:
    assert read(tmp_path, said(0, "info", "bread"))["unexplained"] == []
