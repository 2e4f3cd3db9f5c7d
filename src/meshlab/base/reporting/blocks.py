"""The blocks that reports are made of. All strings are plain text; the writers escape them."""

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

CODE_SPAN_PATTERN = re.compile(r"`([^`\n]+)`")
"""meshlab's messages put commands and spec keys in backticks."""


@dataclass(frozen=True)
class Basis:
    """The provenance of a number: the keys of its method and its sources."""

    method: str
    sources: tuple[str, ...]


@dataclass(frozen=True)
class Number:
    """A formatted value with its provenance."""

    text: str
    basis: Basis


@dataclass(frozen=True)
class Link:
    """Text that links to `url`, or is a link target named `anchor`."""

    text: str
    url: str = ""
    title: str = ""
    anchor: str = ""


Line = tuple[str | Number, ...]
Text = str | tuple[str | Number | Link, ...]


def get_fragments(text: Text) -> tuple[str | Number | Link, ...]:
    """Return the strings, numbers and links of a text."""
    return (text,) if isinstance(text, str) else text


def to_plain_text(line: Text) -> str:
    """Return text without its links."""
    return "".join(
        fragment if isinstance(fragment, str) else fragment.text for fragment in get_fragments(line)
    )


@dataclass(frozen=True)
class Sentence:
    """A paragraph. `lead` emphasises it as the section's main result."""

    line: Text
    lead: bool = False


@dataclass(frozen=True)
class ItemList:
    """A list with bullets, or with numbers if it `is_ordered`."""

    items: tuple[Text, ...]
    is_ordered: bool = False


@dataclass(frozen=True)
class Statement:
    """A list item and the log lines (``file:line``) that support it."""

    text: str
    evidence: tuple[str, ...] = ()


@dataclass(frozen=True)
class Fact:
    """A numbered finding with the heading `head`, shown with excerpts of its `evidence` (``file:line``)."""

    number: int
    head: str
    text: str
    evidence: tuple[str, ...]

    def excerpts(self, quotes: Mapping[str, str], count: int = 2, width: int = 400) -> dict[str, str]:
        """Return the first cited lines by location, shortened to `width` characters."""
        cited_lines = [
            (location, " ".join(quotes[location].split())) for location in self.evidence if location in quotes
        ]
        return {
            location: text if len(text) <= width else f"{text[:width]} …"
            for location, text in cited_lines[:count]
        }


@dataclass(frozen=True)
class Code:
    """Preformatted `text`, or without one the log line that `evidence` cites."""

    text: str = ""
    evidence: tuple[str, ...] = ()

    def content(self, quotes: Mapping[str, str]) -> str:
        """Return the text to show."""
        return self.text or "\n".join(quotes.get(location, "") for location in self.evidence)


@dataclass(frozen=True)
class Table:
    """A table whose first column names the rows. `evidence` has citations per row, `source` for the whole table."""

    caption: Text
    headings: tuple[str, ...]
    rows: tuple[tuple[Text, ...], ...]
    evidence: tuple[tuple[str, ...], ...] = ()
    source: tuple[str, ...] = ()


@dataclass(frozen=True)
class Figure:
    """A placeholder for the image called `name`. `caption` and `description` are its alternative text."""

    name: str
    caption: Text
    description: str = ""


@dataclass(frozen=True)
class Heading:
    """A subheading."""

    text: str


@dataclass(frozen=True)
class Definitions:
    """Link targets as (anchor, term, definition)."""

    entries: tuple[tuple[str, str, Text], ...]


Block = Sentence | ItemList | Statement | Fact | Code | Table | Figure | Heading | Definitions


@dataclass(frozen=True)
class Section:
    """A heading and its blocks. In HTML, a `folded` section starts collapsed and `anchor` is its id."""

    title: str
    blocks: tuple[Block, ...]
    folded: bool = False
    anchor: str = ""


@dataclass(frozen=True)
class Document:
    """A complete report, as input to the HTML and Markdown writers.

    `cite` turns a citation (``file:line``) into a link, and `quotes` holds the text of the cited lines. `bases`
    maps the provenance of each `Number` to the link that explains it. With `has_code_spans`, text in backticks is
    shown as code; a report that quotes logs must keep their backticks. The first `main_count` sections of a post-mortem
    are printed on its two pages.
    """

    title: str
    subtitles: tuple[Text, ...]
    sections: tuple[Section, ...]
    cite: Callable[[str], Link] = Link
    bases: Mapping[Basis, Link] = field(default_factory=dict)
    quotes: Mapping[str, str] = field(default_factory=dict)
    has_code_spans: bool = False
    main_count: int = 0
