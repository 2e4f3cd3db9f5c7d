"""Evaluate the diagnosis of published incidents against their expected facts, cause and advice.

    PYTHONPATH=tests python tests/incident/field.py

A case is a folder of logs with a ``case.json``. A required phrase is present if all its numbers, names and
words occur in the findings, or in one classified log line. Advice is matched in the same way. A step that
can lose data counts if the catalogue has it and triage gives the command that would confirm it. A forbidden
phrase must not occur in any finding or cause name.
"""

from __future__ import annotations

import json
import re
import sys
import tempfile
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from pathlib import Path
from typing import Any

from support.needs import SHARED_DATA

CASES_DIR = SHARED_DATA / "field" / "post"
START_TOLERANCE_S = 1.5
"""The maximum difference between the start of a finding and the published start."""
KNOWN_START_MISMATCHES = ("06", "16")
"""Cases whose files do not support the published start time: a skewed clock, and another tunnel."""
_TOKEN_PATTERN = re.compile(r"\d+(?:[.,:]\d+)*|[^\W\d_]{4,}")
_NUMBERS = {"two": "2", "three": "3", "twice": "2"}
_EQUIVALENT_PHRASES = {
    ("09", 1): "longer than autopilot's last-contact threshold",
    ("11", 1): "reaches it: the way back works",
    ("12", 1): "2 voters, and both are needed",
    ("14", 2): "waits for it",
}
"""Accepted rewordings of required phrases, by case number and phrase index."""
_ADVICE_REPLACEMENTS = {
    "14": {"master-2": "10.20.2.11", "master-3": "another member", " as member": ""},
    "24": {"dead member": "master-2"},
}
"""Replacements in the expected advice, by case number. meshlab names machines as the logs do."""
_STOP_WORDS = {
    "never",
    "then",
    "times",
    "that",
    "with",
    "from",
    "this",
    "were",
    "have",
    "does",
    "only",
    "than",
    "same",
    "after",
    "before",
}


@dataclass(frozen=True)
class FieldCaseResult:
    """The evaluation of one case. The tuples are empty if it passes."""

    name: str
    parsed_fraction: float
    missing_phrases: tuple[str, ...]
    forbidden_phrases: tuple[str, ...]
    start_matches: bool
    cause_rank: int
    """The rank of the published cause, starting at 1; 0 if it is not ranked."""
    missing_advice: tuple[str, ...]

    @property
    def passed(self) -> bool:
        is_accurate = (
            not self.missing_phrases
            and not self.forbidden_phrases
            and not self.missing_advice
            and self.start_matches
        )
        return self.parsed_fraction >= 0.99 and is_accurate and self.cause_rank == 1

    @property
    def matches_baseline(self) -> bool:
        """Whether it passes, with a start mismatch exactly if `KNOWN_START_MISMATCHES` lists it."""
        return (
            self.start_matches == (self.name[:2] not in KNOWN_START_MISMATCHES)
            and replace(self, start_matches=True).passed
        )


def evaluate_case(case: Path, folder: Path) -> FieldCaseResult:
    """Analyse the files of a case and compare the result with its ``case.json``."""
    from meshlab.incident.pipeline import analyse_files

    expected = json.loads((case / "case.json").read_text(encoding="utf-8"))["expect"]
    summary = analyse_files(
        [path for path in sorted(case.iterdir()) if path.name != "case.json"], folder
    ).to_dict()
    lines = sum(file["lines"] - file["blank"] for file in summary["files"])
    texts = [entry["text"] for entry in summary["findings"]]
    events = summary["findings"] + _read_classified_events(folder)
    statements = [*texts, *(entry["name"] for entry in summary["ranking"]["causes"])]
    return FieldCaseResult(
        case.name,
        sum(file["rows"] for file in summary["files"]) / max(lines, 1),
        tuple(
            phrase
            for index, phrase in enumerate(expected.get("must_say", ()))
            if not _contains_phrase(phrase, [" ".join(texts), *_format_events(events)])
            and _EQUIVALENT_PHRASES.get((case.name[:2], index), phrase) not in " ".join(texts)
        ),
        tuple(
            entry
            for entry in expected.get("must_not_say", ())
            if any(entry.lower() in text.lower() for text in statements)
        ),
        _matches_start_time(expected["window_utc"], summary["findings"]),
        next(
            (
                rank
                for rank, entry in enumerate(summary["ranking"]["causes"], 1)
                if entry["kind"] == expected["kind"]
            ),
            0,
        ),
        _find_missing_advice(
            expected.get("advice") or "",
            _include_withheld_steps(summary["ranking"]),
            _ADVICE_REPLACEMENTS.get(case.name[:2], {}),
        ),
    )


def _include_withheld_steps(ranking: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Return the advice, with the destructive step that its confirming command stands for."""
    from meshlab.incident.catalogue.table import FAULTS

    advice = [dict(entry) for entry in ranking["advice"]]
    if advice and advice[0].get("confirm"):
        cause = ranking["causes"][0]
        step = FAULTS[cause["fault"]].advice.destructive
        advice[0]["do"] += "; " + step.replace("{component}", cause["components"][0])
    return advice


def _find_missing_advice(
    expected: str, advice: Sequence[Mapping[str, str]], replacements: Mapping[str, str]
) -> tuple[str, ...]:
    """Return the expected steps that the advice lacks. Prohibitions are matched against its ``never`` field."""
    for old, new in replacements.items():
        expected = expected.replace(old, new)
    do = [entry["do"] for entry in advice]
    never = [entry["never"] for entry in advice]
    steps = filter(None, expected.split("; "))
    return tuple(
        step
        for step in steps
        if not _contains_phrase(step, never if step.startswith(("never", "do not")) else do)
    )


def _read_classified_events(folder: Path) -> list[dict[str, Any]]:
    from meshlab.incident.store.events import iter_events

    return [event for event in iter_events(folder) if event["kind"]]


def _format_events(events: Iterable[Mapping[str, Any]]) -> list[str]:
    return [f"{event['text']} {event.get('component', '')}" for event in events]


def _contains_phrase(phrase: str, texts: Iterable[str]) -> bool:
    """Return whether one of the texts contains every significant word stem of a phrase."""
    tokens = _tokenize(phrase)
    return any(tokens <= _tokenize(text) for text in texts)


def _tokenize(text: str) -> set[str]:
    words = (_NUMBERS.get(word, word) for word in text.lower().split())
    return {word[:5] for word in _TOKEN_PATTERN.findall(" ".join(words)) if word not in _STOP_WORDS}


def _matches_start_time(window: list[str | None], findings: Iterable[Mapping[str, Any]]) -> bool:
    """Return whether any finding starts at the published start of the incident."""
    assert window[0] is not None
    expected_start = datetime.fromisoformat(window[0]).timestamp()
    starts = [datetime.fromisoformat(finding["from"]).timestamp() for finding in findings if finding["from"]]
    return any(abs(start - expected_start) <= START_TOLERANCE_S for start in starts)


def main() -> int:
    """Print one table row per case. Return 1 if any result differs from the baseline."""
    if not CASES_DIR.is_dir():
        sys.exit("The incidents are not distributed. Set MESHLAB_TEST_DATA to a folder with field/post.")
    results = []
    print(
        "| case | cause | lines understood | in time | not said | said, and false | not advised |\n"
        + "|---" * 7
        + "|"
    )
    for case in sorted(path for path in CASES_DIR.iterdir() if path.is_dir()):
        with tempfile.TemporaryDirectory() as folder:
            result = evaluate_case(case, Path(folder) / "incident")
        results.append(result)
        in_time = "yes" if result.start_matches else "no"
        columns = (
            f"{result.parsed_fraction:.0%} | {in_time} | "
            f"{'; '.join(result.missing_phrases)} | {'; '.join(result.forbidden_phrases)}"
        )
        print(
            f"| {result.name} | {result.cause_rank or 'not ranked'} | {columns} | {'; '.join(result.missing_advice)} |"
        )
    print(f"\n{sum(result.passed for result in results)} of {len(results)} hold")
    return 0 if all(result.matches_baseline for result in results) else 1


if __name__ == "__main__":
    sys.exit(main())
