"""XML within limits: elements with the line they begin on; no entities of its own, nothing fetched."""

from __future__ import annotations

from dataclasses import dataclass, field
from xml.parsers import expat

from meshlab.model.errors import InputError
from meshlab.model.parsing.limits import XML, Limits, beyond


@dataclass(slots=True)
class Element:
    """An XML element with the file and the line it begins on."""

    tag: str
    attributes: dict[str, str]
    line: int
    file: str
    children: list[Element] = field(default_factory=list)


def parse_xml(data: bytes, file: str, limits: Limits | None = None) -> Element:
    """Gives a document's root element; within `XML`, as it may have been raised, where no limits are given.

    Raises
    ------
    InputError
        It is not XML, defines entities, is in an encoding that is not read, or is beyond the limits; names the line.
    """
    limits = limits or XML.raised()
    clock = limits.clock(file)
    root = Element("", {}, 0, file)
    open_ = [root]
    count = 0
    parser = expat.ParserCreate()

    def start(tag: str, attributes: dict[str, str]) -> None:
        nonlocal count
        count += 1
        line = parser.CurrentLineNumber
        if len(open_) > limits.depth:
            raise beyond(file, f"nests deeper than {limits.depth} elements", "depth", line)
        if count > limits.values:
            raise beyond(file, f"contains more than {limits.values} elements", "values", line)
        if count % 256 == 0:
            clock.check(line)
        element = Element(tag, attributes, line, file)
        open_[-1].children.append(element)
        open_.append(element)

    def entity(name: str, *_: object) -> None:
        line = parser.CurrentLineNumber
        raise InputError.single(
            file, f"XML entity {name[:40]!r} is not allowed", "replace it with its text", line
        )

    def end(_: str) -> None:
        open_.pop()

    parser.StartElementHandler = start
    parser.EndElementHandler = end
    parser.EntityDeclHandler = entity
    try:
        parser.Parse(data, True)
    except expat.ExpatError as error:
        message = expat.errors.messages[error.code]
        raise InputError.single(file, f"not XML: {message}", "fix the syntax", error.lineno) from None
    except (LookupError, ValueError) as error:  # an encoding that Python does not know, or is no single byte
        raise InputError.single(file, f"unsupported encoding: {error}", "save the file as UTF-8", 1) from None
    return root.children[0]
