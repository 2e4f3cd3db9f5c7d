"""Select the parser for a Mermaid diagram by its type."""

from collections.abc import Callable

from meshlab.base.errors import InputError
from meshlab.importers.mermaid import architecture, block, c4, flowchart
from meshlab.importers.mermaid.chart import Flowchart
from meshlab.importers.mermaid.source import MermaidSource

READERS: dict[str, Callable[[MermaidSource, str], Flowchart]] = {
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
"""The parser for each supported `kind`."""


def read(text: str, file: str = "<drawing>", first_line: int = 1) -> Flowchart:
    """Parse a flowchart, architecture, block or C4 diagram. Invalid statements are listed in `unread`.

    `file` and `first_line` locate the text for error messages.

    Raises
    ------
    InputError
        The diagram type is unsupported, or no statement can be parsed.
    """
    source = MermaidSource(text, first_line)
    if source.kind in READERS:
        return READERS[source.kind](source, file)
    begin = source.text[source.begin :].split("\n", 1)[0][:40]
    message = f"expected a flowchart, but the diagram begins with {begin!r}" if begin else "no diagram found"
    raise InputError.single(file, message, "begin it with `flowchart TD`", source.line(source.begin))
