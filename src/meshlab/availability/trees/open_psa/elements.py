"""What an element says: its parts, its attributes as XML Schema means them, and what is wrong with it."""

from __future__ import annotations

import math
import re

from meshlab.model.errors import InputError, Problem
from meshlab.model.parsing import Element

_IGNORED = {"label", "attributes"}
_WHOLE = re.compile(r"[+-]?[0-9]{1,18}")
_DOUBLE = re.compile(r"[+-]?([0-9]+(\.[0-9]*)?|\.[0-9]+)([eE][+-]?[0-9]+)?")
_BOOLEANS = {"true": True, "1": True, "false": False, "0": False}


def problem(element: Element, message: str, hint: str = "") -> Problem:
    """Gives a problem in the element's place."""
    return Problem(element.file, element.line, 0, message, hint)


def wrong(element: Element, message: str, hint: str = "") -> InputError:
    """Gives the error of one problem in the element's place."""
    return InputError([problem(element, message, hint)])


def parts(element: Element) -> list[Element]:
    """Gives the children that say something: all but labels and attributes."""
    children = element.children
    return [child for child in children if child.tag not in _IGNORED] if children else children


def only(element: Element) -> Element:
    """Gives the one part of an element; InputError where there are more or none."""
    said = parts(element)
    if len(said) != 1:
        name = text(element, "name")
        what = f"<{element.tag}>" + (f" {name!r}" if name else "")
        raise wrong(element, f"{what} has {len(said) or 'no'} values", "use exactly one, such as a <float>")
    return said[0]


def text(element: Element, attribute: str) -> str:
    """Gives an attribute without the blanks around it; empty where there is none."""
    return element.attributes.get(attribute, "").strip()


def boolean(element: Element) -> bool:
    """Gives the ``value``, an xsd:boolean (1 is true); InputError where it is none."""
    said = text(element, "value")
    if said not in _BOOLEANS:
        raise wrong(element, f"<{element.tag}> must be true or false, got {said[:40]!r}", 'use value="true"')
    return _BOOLEANS[said]


def whole(element: Element, attribute: str = "value") -> int:
    """Gives an attribute that is an xsd:integer; InputError where it is none."""
    said = text(element, attribute)
    if not _WHOLE.fullmatch(said):
        raise wrong(element, f"<{element.tag}> {attribute}= must be an integer, got {said[:40]!r}")
    return int(said)


def number(element: Element) -> float:
    """Gives the ``value``, an xsd:double that is finite; InputError where it is none."""
    said = text(element, "value")
    if not _DOUBLE.fullmatch(said) or math.isinf(float(said)):
        raise wrong(element, f"<{element.tag}> value= must be a finite number, got {said[:40]!r}")
    return float(said)
