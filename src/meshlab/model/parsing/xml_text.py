"""Parse XML within limits, keeping line numbers. Entity declarations are rejected and nothing is fetched."""

from __future__ import annotations

from dataclasses import dataclass, field
from xml.parsers import expat

from meshlab.model.errors import InputError
from meshlab.model.parsing.limits import XML_LIMITS, Limits, make_limit_error


@dataclass(slots=True)
class Element:
    """An XML element with the file and the line it begins on."""

    tag: str
    attributes: dict[str, str]
    line: int
    file: str
    children: list[Element] = field(default_factory=list)


def parse_xml(data: bytes, file: str, limits: Limits | None = None) -> Element:
    """Return a document's root element. `limits` defaults to `XML_LIMITS` with the user's overrides.

    Raises
    ------
    InputError
        The XML is invalid, declares entities, has an unsupported encoding or exceeds the limits.
    """
    limits = limits or XML_LIMITS.with_env_overrides()
    timer = limits.start_timer(file)
    root = Element("", {}, 0, file)
    stack = [root]
    count = 0
    parser = expat.ParserCreate()

    def start(tag: str, attributes: dict[str, str]) -> None:
        nonlocal count
        count += 1
        line = parser.CurrentLineNumber
        if len(stack) > limits.depth:
            raise make_limit_error(file, f"nests deeper than {limits.depth} elements", "depth", line)
        if count > limits.values:
            raise make_limit_error(file, f"contains more than {limits.values} elements", "values", line)
        if count % 256 == 0:
            timer.check(line)
        element = Element(tag, attributes, line, file)
        stack[-1].children.append(element)
        stack.append(element)

    def reject_entity(name: str, *_: object) -> None:
        line = parser.CurrentLineNumber
        raise InputError.single(
            file, f"XML entity {name[:40]!r} is not allowed", "replace it with its text", line
        )

    def end(_: str) -> None:
        stack.pop()

    parser.StartElementHandler = start
    parser.EndElementHandler = end
    parser.EntityDeclHandler = reject_entity
    try:
        parser.Parse(data, True)
    except expat.ExpatError as error:
        message = expat.errors.messages[error.code]
        raise InputError.single(file, f"not XML: {message}", "fix the syntax", error.lineno) from None
    except (LookupError, ValueError) as error:  # An unknown or multi-byte encoding.
        raise InputError.single(file, f"unsupported encoding: {error}", "save the file as UTF-8", 1) from None
    return root.children[0]
