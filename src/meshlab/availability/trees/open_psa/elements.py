"""Read the children and typed attributes of Open-PSA (fault tree XML) elements. Errors name the file and line."""

from __future__ import annotations

import math
import re

from meshlab.model.errors import InputError, Problem
from meshlab.model.parsing import Element

_METADATA_TAGS = {"label", "attributes"}
_INTEGER_PATTERN = re.compile(r"[+-]?[0-9]{1,18}")
_DOUBLE_PATTERN = re.compile(r"[+-]?([0-9]+(\.[0-9]*)?|\.[0-9]+)([eE][+-]?[0-9]+)?")
_BOOLEANS = {"true": True, "1": True, "false": False, "0": False}


def problem_at(element: Element, message: str, hint: str = "") -> Problem:
    """Return a problem located at the element."""
    return Problem(element.file, element.line, 0, message, hint)


def error_at(element: Element, message: str, hint: str = "") -> InputError:
    """Return an InputError located at the element."""
    return InputError([problem_at(element, message, hint)])


def get_children(element: Element) -> list[Element]:
    """Return the children other than ``<label>`` and ``<attributes>``."""
    children = element.children
    return [child for child in children if child.tag not in _METADATA_TAGS] if children else children


def get_only_child(element: Element) -> Element:
    """Return the element's single child, or raise InputError."""
    children = get_children(element)
    if len(children) != 1:
        name = get_attribute(element, "name")
        label = f"<{element.tag}>" + (f" {name!r}" if name else "")
        raise error_at(
            element, f"{label} has {len(children) or 'no'} values", "use exactly one, such as a <float>"
        )
    return children[0]


def get_attribute(element: Element, attribute: str) -> str:
    """Return an attribute without surrounding whitespace, or "" if it is missing."""
    return element.attributes.get(attribute, "").strip()


def parse_boolean(element: Element) -> bool:
    """Parse ``value`` as an xsd:boolean, or raise InputError."""
    raw = get_attribute(element, "value")
    if raw not in _BOOLEANS:
        raise error_at(
            element, f"<{element.tag}> must be true or false, got {raw[:40]!r}", 'use value="true"'
        )
    return _BOOLEANS[raw]


def parse_integer(element: Element, attribute: str = "value") -> int:
    """Parse an attribute as an xsd:integer, or raise InputError."""
    raw = get_attribute(element, attribute)
    if not _INTEGER_PATTERN.fullmatch(raw):
        raise error_at(element, f"<{element.tag}> {attribute}= must be an integer, got {raw[:40]!r}")
    return int(raw)


def parse_double(element: Element) -> float:
    """Parse ``value`` as a finite xsd:double, or raise InputError."""
    raw = get_attribute(element, "value")
    if not _DOUBLE_PATTERN.fullmatch(raw) or math.isinf(float(raw)):
        raise error_at(element, f"<{element.tag}> value= must be a finite number, got {raw[:40]!r}")
    return float(raw)
