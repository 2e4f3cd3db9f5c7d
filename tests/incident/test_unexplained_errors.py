"""Tests of the list of errors that no finding explains."""

from __future__ import annotations

from pathlib import Path

from meshlab.commands.incidents.printing import format_diagnosis
from meshlab.incident.pipeline import analyse_files
from meshlab.incident.serialization import from_json
from meshlab.incident.summary.records import Summary
from support.log_reports import build_log_report, render_markdown

TIMESTAMP_TEMPLATE = "2026-05-02T03:00:{:02}.000Z"


def make_line(second: int, level: str, text: str) -> str:
    return (
        f'{{"level":"{level}","ts":"{TIMESTAMP_TEMPLATE.format(second)}",'
        f'"caller":"baker/oven.go:7","msg":"{text}"}}\n'
    )


def summarize_log(tmp_path: Path, *lines: str) -> dict[str, object]:
    (tmp_path / "oven.log").write_text("".join(lines))
    return analyse_files([tmp_path / "oven.log"], tmp_path / "incident").to_dict()


def test_errors_differing_only_in_numbers_are_grouped(tmp_path: Path) -> None:
    cold = [make_line(second, "error", f"loaf {second} is cold") for second in range(1, 9)]
    summary = summarize_log(
        tmp_path, make_line(0, "warn", "the door is open"), *cold, make_line(30, "info", "bread")
    )
    first, second = summary["unexplained"]
    assert (first["text"], first["count"], first["proof"]) == ("loaf 1 is cold", 8, ["oven.log:2"])
    assert (second["severity"], second["text"]) == ("warning", "the door is open")
    assert summary["ranking"]["none_of_these"] > summary["ranking"]["nothing_failed"]
    assert "loaf 1 is cold" in " ".join(
        format_diagnosis(from_json(Summary, summary), verbose=True).split()
    ) and "oven.log:2" in format_diagnosis(from_json(Summary, summary), verbose=True)


def test_lines_cited_by_findings_are_excluded(tmp_path: Path) -> None:
    full = [make_line(second, "error", f"write {second}: no space left on device") for second in range(9)]
    summary = summarize_log(tmp_path, *full, make_line(20, "error", "the flour is wet"))
    assert [error["text"] for error in summary["unexplained"]] == ["the flour is wet"]
    assert summary["ranking"]["causes"][0]["fault"] == "full-disk"


def test_info_lines_are_not_listed(tmp_path: Path) -> None:
    assert summarize_log(tmp_path, make_line(0, "info", "bread"))["unexplained"] == []


def test_post_mortem_of_an_unknown_cause_quotes_the_decisive_line(tmp_path: Path) -> None:
    cold = [make_line(second, "error", f"loaf {second} is cold") for second in range(1, 9)]
    (tmp_path / "oven.log").write_text("".join(cold))
    result = analyse_files([tmp_path / "oven.log"], tmp_path / "incident")
    page = render_markdown(build_log_report(result.incident, result.summary))
    cause = page.partition("## Cause")[2].partition("\n## ")[0]
    assert "The cause is unknown." in cause and "loaf 1 is cold" in cause
