"""Public incidents, read by one command and judged: is every line understood, are the facts said, and nothing false?

    make field          # prints a table; docs/accuracy.md summarizes it

A case is a folder with ``case.json`` beside the files that people saved. What must be said counts as said where all
its numbers, names and words stand in the facts that were found, or in one line that has a kind; what must not be said
must not stand in any fact, nor in the name of a cause. Advice is judged like what must be said.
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

CASES = Path(__file__).parents[2].parent / "shared" / "data" / "field" / "post"
PRECISION_S = 1.5
"""How far from the published instant a fact may begin."""
KNOWN = ("06", "16")
"""Cases whose files do not support the published beginning; why: docs/accuracy.md."""
_WORD = re.compile(r"\d+(?:[.,:]\d+)*|[^\W\d_]{4,}")
_NUMBERS = {"two": "2", "three": "3", "twice": "2"}
_OWN_WORDS = {
    ("09", 1): "longer than autopilot's last-contact threshold",
    ("11", 1): "reaches it: the way back works",
    ("12", 1): "2 voters, and both are needed",
    ("14", 2): "waits for it",
}
"""What the facts say in place of a phrase, by the case's number and the phrase's."""
_OWN_ADVICE = {
    "14": {"master-2": "10.20.2.11", "master-3": "another member", " as member": ""},
    "24": {"dead member": "master-2"},
}
"""What advice says in place of some words, by the case's number: it calls a machine as the files do."""
_MEANS_NOTHING = {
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
class Verdict:
    """What became of one case: shares and lists, empty where all is well."""

    name: str
    understood: float
    unsaid: tuple[str, ...]
    false: tuple[str, ...]
    in_time: bool
    cause: int
    """The place of the published cause among those that are ranked, from 1; 0 where it is none of them."""
    unadvised: tuple[str, ...]

    @property
    def holds(self) -> bool:
        told = not self.unsaid and not self.false and not self.unadvised and self.in_time
        return self.understood >= 0.99 and told and self.cause == 1

    @property
    def as_known(self) -> bool:
        """Whether it comes out as it did before: it holds, but for what `KNOWN` has."""
        return self.in_time == (self.name[:2] not in KNOWN) and replace(self, in_time=True).holds


def judge(case: Path, folder: Path) -> Verdict:
    """Reads the files of a case and judges what is said of them."""
    from meshlab.incident.pipeline import gather

    told = json.loads((case / "case.json").read_text(encoding="utf-8"))["expect"]
    found = gather([path for path in sorted(case.iterdir()) if path.name != "case.json"], folder).to_dict()
    lines = sum(file["lines"] - file["blank"] for file in found["files"])
    texts = [one["text"] for one in found["findings"]]
    events = found["findings"] + _events(folder)
    claims = [*texts, *(one["name"] for one in found["ranking"]["causes"])]
    return Verdict(
        case.name,
        sum(file["rows"] for file in found["files"]) / max(lines, 1),
        tuple(
            phrase
            for number, phrase in enumerate(told.get("must_say", ()))
            if not _said(phrase, [" ".join(texts), *_texts(events)])
            and _OWN_WORDS.get((case.name[:2], number), phrase) not in " ".join(texts)
        ),
        tuple(
            one for one in told.get("must_not_say", ()) if any(one.lower() in text.lower() for text in claims)
        ),
        _in_time(told["window_utc"], found["findings"]),
        next((n for n, one in enumerate(found["ranking"]["causes"], 1) if one["kind"] == told["kind"]), 0),
        _unadvised(told.get("advice") or "", found["ranking"]["advice"], _OWN_ADVICE.get(case.name[:2], {})),
    )


def _unadvised(wanted: str, advice: Sequence[Mapping[str, str]], own: Mapping[str, str]) -> tuple[str, ...]:
    """Gives the steps of the published advice that ours has not; what is never to be done must stand with ours."""
    for theirs, ours in own.items():
        wanted = wanted.replace(theirs, ours)
    do, never = ([one[key] for one in advice] for key in ("do", "never"))
    steps = filter(None, wanted.split("; "))
    return tuple(one for one in steps if not _said(one, never if one.startswith(("never", "do not")) else do))


def _events(folder: Path) -> list[dict[str, Any]]:
    from meshlab.incident.store.events import events

    return [event for event in events(folder) if event["kind"]]


def _texts(events: Iterable[Mapping[str, Any]]) -> list[str]:
    return [f"{event['text']} {event.get('component', '')}" for event in events]


def _said(wanted: str, texts: Iterable[str]) -> bool:
    """Tells whether one text has all that counts of a phrase; words count by their stems."""
    parts = _parts(wanted)
    return any(parts <= _parts(text) for text in texts)


def _parts(text: str) -> set[str]:
    words = (_NUMBERS.get(word, word) for word in text.lower().split())
    return {word[:5] for word in _WORD.findall(" ".join(words)) if word not in _MEANS_NOTHING}


def _in_time(window: list[str | None], findings: Iterable[Mapping[str, Any]]) -> bool:
    """Tells whether a fact begins when the incident did."""
    assert window[0] is not None
    begun = datetime.fromisoformat(window[0]).timestamp()
    starts = [datetime.fromisoformat(one["from"]).timestamp() for one in findings if one["from"]]
    return any(abs(start - begun) <= PRECISION_S for start in starts)


def main() -> int:
    """Prints one row per case, and ends with 1 where one comes out otherwise than is known."""
    verdicts = []
    print(
        "| case | cause | lines understood | in time | not said | said, and false | not advised |\n"
        + "|---" * 7
        + "|"
    )
    for case in sorted(path for path in CASES.iterdir() if path.is_dir()):
        with tempfile.TemporaryDirectory() as folder:
            one = judge(case, Path(folder) / "incident")
        verdicts.append(one)
        in_time = "yes" if one.in_time else "no"
        said = f"{one.understood:.0%} | {in_time} | {'; '.join(one.unsaid)} | {'; '.join(one.false)}"
        print(f"| {one.name} | {one.cause or 'not ranked'} | {said} | {'; '.join(one.unadvised)} |")
    print(f"\n{sum(one.holds for one in verdicts)} of {len(verdicts)} hold")
    return 0 if all(one.as_known for one in verdicts) else 1


if __name__ == "__main__":
    sys.exit(main())
