"""Reads a diagram of whichever kind: every kind that says which boxes, frames and arrows there are."""

from __future__ import annotations

from collections.abc import Callable

from meshlab.importers.mermaid import architecture, block, c4, flowchart
from meshlab.importers.mermaid.chart import Flowchart
from meshlab.importers.mermaid.source import Source
from meshlab.model.errors import InputError

READERS: dict[str, Callable[[Source, str], Flowchart]] = {
    "flowchart": flowchart.read,
    "architecture": architecture.read,
    "architecture-beta": architecture.read,
    "block": block.read,
    "block-beta": block.read,
    "C4Context": c4.read,
    "C4Container": c4.read,
    "C4Component": c4.read,
    "C4Dynamic": c4.read,
    "C4Deployment": c4.read,
}
"""The kinds of diagrams that are read, by their `kind`; others are only named."""


def read(text: str, file: str = "<drawing>", first_line: int = 1) -> Flowchart:
    """Gives the drawing that a text describes.

    Parameters
    ----------
    text
        Mermaid, beginning with ``flowchart``, ``graph``, ``architecture-beta``, ``block`` or one of the C4
        diagrams.
    file, first_line
        What problems are reported against, and the line of the file that the text begins on.

    Raises
    ------
    InputError
        It is another kind of diagram, or nothing in it can be read. What else cannot be read is in `unread`.
    """
    source = Source(text, first_line)
    if source.kind in READERS:
        return READERS[source.kind](source, file)
    begin = source.text[source.begin :].split("\n", 1)[0][:40]
    said = f"expected a flowchart, but the diagram begins with {begin!r}" if begin else "no diagram found"
    raise InputError.single(file, said, "begin it with `flowchart TD`", source.line(source.begin))
