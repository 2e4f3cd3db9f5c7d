"""Parse the Boolean formulas of gates in Open-PSA (fault tree XML) documents. Each nested formula becomes a
separate gate.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator
from typing import cast

from meshlab.availability.trees.fault_tree import Connective, GateFormula
from meshlab.availability.trees.open_psa.elements import error_at, get_children, parse_boolean, parse_integer
from meshlab.availability.trees.open_psa.names import Definition
from meshlab.model.parsing import Element

REFERENCE_TAGS = {"gate", "basic-event", "house-event", "event"}
_ARITY = {"not": (1, 1), "xor": (2, 2), "iff": (2, 2), "imply": (2, 2), "constant": (0, 0)}
_CONNECTIVES = {"and", "or", "not", "atleast", "cardinality", "xor", "nand", "nor", "iff", "imply"}
_LONG_XOR_HINT = "nest two-argument xors: tools disagree on whether a longer xor means parity or exactly one"


def parse_gate(gate: Definition, resolve: Callable[[Element], str]) -> Iterator[tuple[str, GateFormula]]:
    """Yield (name, formula) for a gate and for each nested formula, which gets a generated name.

    `resolve` maps a reference element to an event name. Raise InputError if a formula is invalid.
    """
    children = get_children(gate.element)
    if len(children) != 1:
        message = f"gate {gate.name!r} has {len(children)} formulas"
        raise error_at(gate.element, message, "a gate must have exactly one formula")
    count = 0
    stack = [(gate.name, children[0])]
    while stack:
        name, element = stack.pop()
        if element.tag in REFERENCE_TAGS:
            yield name, GateFormula("pass", (resolve(element),))
            continue
        arguments = []
        for child in get_children(element):
            if child.tag in REFERENCE_TAGS:
                arguments.append(resolve(child))
            else:
                count += 1
                arguments.append(f"{gate.name} {count}")
                stack.append((arguments[-1], child))
        yield name, _parse_formula(element, tuple(arguments))


def _parse_formula(element: Element, arguments: tuple[str, ...]) -> GateFormula:
    tag = element.tag
    count = len(arguments)
    if tag not in _CONNECTIVES and tag != "constant":
        raise error_at(
            element, f"<{tag}> is not a logical operator", f"known: {', '.join(sorted(_CONNECTIVES))}"
        )
    min_args, max_args = _ARITY.get(tag, (1, math.inf))
    if not min_args <= count <= max_args:
        expected = str(min_args) if min_args == max_args else f"{min_args} or more"
        hint = _LONG_XOR_HINT if tag == "xor" and count > 2 else ""
        raise error_at(element, f"<{tag}> has {count} arguments, expected {expected}", hint)
    minimum = maximum = 0
    match tag:
        case "constant":
            minimum = int(parse_boolean(element))
        case "atleast":
            minimum = parse_integer(element, "min")
            if minimum > count:
                raise error_at(element, f"<atleast min={minimum}> has only {count} arguments")
            if minimum < 1:
                hint = 'use min="1" or more, or <constant value="true"/>'
                raise error_at(element, f"<atleast min={minimum}> is always true", hint)
        case "cardinality":
            minimum = parse_integer(element, "min")
            maximum = parse_integer(element, "max")
            if not 0 <= minimum <= maximum <= count:
                message = f"<cardinality min={minimum} max={maximum}> has {count} arguments"
                raise error_at(
                    element,
                    message,
                    "min must not exceed max, and max must not exceed the number of arguments",
                )
    return GateFormula(cast(Connective, tag), arguments, minimum, maximum)
