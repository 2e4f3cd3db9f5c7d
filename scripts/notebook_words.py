"""Count the words that a reader sees in each output of a notebook.

    python scripts/notebook_words.py [NOTEBOOK.ipynb ...]   # default: the committed notebooks
    python scripts/notebook_words.py --text                 # also print the visible text

A word is a run of visible characters between spaces that holds a letter, a digit or `%`: `12 ms` is two words.
The content of a closed `<details>` is not visible, and the labels of a picture are not counted. An output that shows
only a picture is left out.
"""

from __future__ import annotations

import argparse
import json
import statistics
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from html.parser import HTMLParser
from pathlib import Path
from typing import Any

NOTEBOOKS = Path(__file__).resolve().parent.parent / "notebooks"
MAX_MEDIAN_WORDS = 60
MAX_WORDS = 300
_TAGS_WITHOUT_PROSE = frozenset({"script", "style", "svg", "template"})
_INLINE_TAGS = frozenset({"a", "b", "code", "em", "i", "mark", "span", "strong", "sub", "sup"})
_VOID_TAGS = frozenset({"br", "col", "hr", "img", "input", "link", "meta", "wbr"})


@dataclass(frozen=True)
class Output:
    """The visible words of one output, and the last line of the cell that shows it."""

    notebook: str
    code: str
    words: list[str]


@dataclass(frozen=True)
class _Element:
    tag: str
    is_visible: bool
    is_folded: bool = False


class _VisibleText(HTMLParser):
    def __init__(self) -> None:
        super().__init__()
        self.parts: list[str] = []
        self._open = [_Element("", is_visible=True)]

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        if tag not in _INLINE_TAGS:
            self.parts.append(" ")
        if tag in _VOID_TAGS:
            return
        parent = self._open[-1]
        attributes = dict(attrs)
        is_in_fold = parent.is_folded and tag != "summary"
        is_hidden = is_in_fold or tag in _TAGS_WITHOUT_PROSE or "hidden" in attributes
        is_folded = tag == "details" and "open" not in attributes
        self._open.append(_Element(tag, parent.is_visible and not is_hidden, is_folded))

    def handle_endtag(self, tag: str) -> None:
        if tag not in _INLINE_TAGS:
            self.parts.append(" ")
        while any(element.tag == tag for element in self._open):
            if self._open.pop().tag == tag:
                break

    def handle_data(self, data: str) -> None:
        element = self._open[-1]
        if element.is_visible and not element.is_folded:
            self.parts.append(data)


def split_words(text: str) -> list[str]:
    """Return the words of plain text. Rules and other symbols are no words."""
    return [word for word in text.split() if "%" in word or any(map(str.isalnum, word))]


def list_visible_words(html: str) -> list[str]:
    """Return the words that a browser shows for HTML before any click."""
    parser = _VisibleText()
    parser.feed(html)
    parser.close()
    return split_words("".join(parser.parts))


def _list_output_words(output: dict[str, Any]) -> list[str]:
    data = output.get("data", {})
    if "text/html" in data:
        return list_visible_words("".join(data["text/html"]))
    if any(mime_type.startswith("image/") for mime_type in data):
        return []
    text = output.get("text") or data.get("text/markdown") or data.get("text/plain", "")
    return split_words("".join(text))


def read_outputs(path: Path) -> Iterator[Output]:
    """Yield the outputs of a notebook that show any words."""
    for cell in json.loads(path.read_text(encoding="utf-8"))["cells"]:
        code = "".join(cell["source"]).strip().rpartition("\n")[2]
        for output in cell.get("outputs", ()):
            if words := _list_output_words(output):
                yield Output(path.stem, code, words)


def main(arguments: list[str] | None = None) -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("notebooks", nargs="*", type=Path, default=sorted(NOTEBOOKS.glob("*.ipynb")))
    parser.add_argument("--text", action="store_true", help="also print the visible text")
    options = parser.parse_args(arguments)
    outputs = [output for path in options.notebooks for output in read_outputs(path)]
    for output in outputs:
        print(f"{len(output.words):5}  {output.notebook[:8]}  {output.code[:100]}")
        if options.text:
            print(" ".join(output.words), end="\n\n")
    counts = [len(output.words) for output in outputs] or [0]
    median = statistics.median(counts)
    print(f"{len(outputs)} outputs: the median shows {median:g} words, and the longest {max(counts)}")
    return 0 if median <= MAX_MEDIAN_WORDS and max(counts) <= MAX_WORDS else 1


if __name__ == "__main__":
    sys.exit(main())
