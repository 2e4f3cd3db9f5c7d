"""Parse the formulas of Open-PSA gates. Each nested formula becomes a separate gate."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator
from typing import cast

from meshlab.availability.trees.fault_tree import Connective, Formula
from meshlab.availability.trees.open_psa.elements import boolean, parts, whole, wrong
from meshlab.availability.trees.open_psa.names import Definition
from meshlab.model.parsing import Element

REFERENCES = {"gate", "basic-event", "house-event", "event"}
_ARITY = {"not": (1, 1), "xor": (2, 2), "iff": (2, 2), "imply": (2, 2), "constant": (0, 0)}
_CONNECTIVES = {"and", "or", "not", "atleast", "cardinality", "xor", "nand", "nor", "iff", "imply"}
_LONG_XOR = "nest two-argument xors: tools disagree on whether a longer xor means parity or exactly one"


def formulas(gate: Definition, meaning: Callable[[Element], str]) -> Iterator[tuple[str, Formula]]:
    """Yield (name, formula) for a gate and for each nested formula, which gets a generated name.

    `resolve` maps a reference element to an event name. Raise InputError if a formula is invalid.
    """
    children = parts(gate.element)
    if len(children) != 1:
        message = f"gate {gate.name!r} has {len(children)} formulas"
        raise wrong(gate.element, message, "a gate must have exactly one formula")
    count = 0
    stack = [(gate.name, children[0])]
    while stack:
        name, element = stack.pop()
        if element.tag in REFERENCES:
            yield name, Formula("pass", (meaning(element),))
            continue
        arguments = []
        for child in parts(element):
            if child.tag in REFERENCES:
                arguments.append(meaning(child))
            else:
                count += 1
                arguments.append(f"{gate.name} {count}")
                stack.append((arguments[-1], child))
        yield name, _formula(element, tuple(arguments))


def _formula(element: Element, below: tuple[str, ...]) -> Formula:
    tag = element.tag
    count = len(below)
    if tag not in _CONNECTIVES and tag != "constant":
        raise wrong(
            element, f"<{tag}> is not a logical operator", f"known: {', '.join(sorted(_CONNECTIVES))}"
        )
    low, high = _ARITY.get(tag, (1, math.inf))
    if not low <= count <= high:
        expected = str(low) if low == high else f"{low} or more"
        hint = _LONG_XOR if tag == "xor" and count > 2 else ""
        raise wrong(element, f"<{tag}> has {count} arguments, expected {expected}", hint)
    minimum = maximum = 0
    match tag:
        case "constant":
            minimum = int(boolean(element))
        case "atleast":
            minimum = whole(element, "min")
            if minimum > count:
                raise wrong(element, f"<atleast min={minimum}> has only {count} arguments")
            if minimum < 1:
                hint = 'use min="1" or more, or <constant value="true"/>'
                raise wrong(element, f"<atleast min={minimum}> is always true", hint)
        case "cardinality":
            minimum = whole(element, "min")
            maximum = whole(element, "max")
            if not 0 <= minimum <= maximum <= count:
                message = f"<cardinality min={minimum} max={maximum}> has {count} arguments"
                raise wrong(
                    element,
                    message,
                    "min must not exceed max, and max must not exceed the number of arguments",
                )
    return Formula(cast(Connective, tag), below, minimum, maximum)
