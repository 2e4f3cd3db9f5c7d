"""Evaluate Open-PSA expressions, which define event probabilities and parameters."""

from __future__ import annotations

import math

from meshlab.availability.trees.in_order import Circle, in_order
from meshlab.availability.trees.open_psa.elements import boolean, number, only, parts, text, whole, wrong
from meshlab.availability.trees.open_psa.functions import FUNCTIONS
from meshlab.availability.trees.open_psa.names import Definition, Names
from meshlab.model.parsing import Element

_PAIRS = {"histogram": ("bin", 0), "switch": ("case", -1)}
"""For elements with paired arguments: the tag of a pair, and the index of the single unpaired argument."""


class Expressions:
    """Evaluates expressions, replacing random deviates with their means.

    ``system-mission-time`` evaluates to `mission_hours`.
    """

    def __init__(self, names: Names, mission_hours: float) -> None:
        self._names = names
        self._mission_hours = mission_hours
        self._known: dict[str, float] = {}
        self.asked = False

    def parameters(self) -> None:
        """Evaluate all parameters in dependency order. Raise InputError on a cycle."""
        defined = {definition.name: definition for definition in self._names.of("parameter")}
        dependencies: dict[str, list[str]] = {}
        for definition in defined.values():
            references = [e for e in _within(only(definition.element)) if e.tag == "parameter"]
            dependencies[definition.name] = [self._meant(e, definition.scope).name for e in references]
        try:
            order = in_order(defined, dependencies.__getitem__)
        except Circle as cycle:
            message = f"parameter {cycle.names[0]!r} depends on itself: {cycle}"
            raise wrong(defined[cycle.names[0]].element, message, "remove the cycle") from None
        for name in order:
            self._known[name] = self.of(only(defined[name].element), defined[name].scope)

    def probability(self, expression: Element, scope: str) -> float:
        """Evaluate an expression, and raise InputError unless it is between 0 and 1."""
        value = self.of(expression, scope)
        if not 0.0 <= value <= 1.0:
            raise wrong(expression, f"{value:g} is not a probability between 0 and 1")
        return value

    def of(self, expression: Element, scope: str) -> float:
        """Evaluate an expression in a container's scope. Raise InputError if it is invalid."""
        stack: list[float] = []
        for element in reversed(_within(expression)):
            args = [stack.pop() for _ in _arguments(element)]
            stack.append(self._number(element, args, scope))
        return stack.pop()

    def _number(self, element: Element, args: list[float], scope: str) -> float:
        tag = element.tag
        if not args:
            match tag:
                case "float":
                    return number(element)
                case "int":
                    return whole(element)
                case "bool":
                    return boolean(element)
                case "parameter":
                    return self._known[self._meant(element, scope).name]
                case "system-mission-time":
                    self.asked = True
                    _same_unit(element, "hours")
                    return self._mission_hours
        if tag not in FUNCTIONS:
            raise wrong(element, f"<{tag}> is not supported in an expression")
        (low, high), function = FUNCTIONS[tag]
        if not low <= len(args) <= high:
            expected = low if low == high else f"{low} or more"
            raise wrong(element, f"<{tag}> has {len(args)} arguments, expected {expected}")
        try:
            value = float(function(*args))
        except (ArithmeticError, ValueError) as error:
            raise wrong(element, f"cannot evaluate <{tag}>: {error}") from None
        if not math.isfinite(value):
            raise wrong(element, f"<{tag}> does not evaluate to a finite number")
        return value

    def _meant(self, reference: Element, scope: str) -> Definition:
        name = text(reference, "name")
        definition = self._names.parameter(name, scope)
        if definition is None:
            raise wrong(reference, f"parameter {name!r} is used but not defined", "add a <define-parameter>")
        _same_unit(reference, text(definition.element, "unit"))
        return definition


def _within(expression: Element) -> list[Element]:
    """Return an expression and all its subexpressions in document order."""
    elements = []
    stack = [expression]
    while stack:
        element = stack.pop()
        elements.append(element)
        stack.extend(reversed(_arguments(element)))
    return elements


def _arguments(element: Element) -> list[Element]:
    children = parts(element)
    if element.tag not in _PAIRS or not children:
        return children
    pair_tag, unpaired_index = _PAIRS[element.tag]
    unpaired = children.pop(unpaired_index)
    if unpaired.tag == pair_tag or any(child.tag != pair_tag or len(parts(child)) != 2 for child in children):
        position = "before" if unpaired_index == 0 else "after"
        raise wrong(
            element, f"<{element.tag}> needs <{pair_tag}>s of two values each, and one value {position} them"
        )
    pairs = [value for child in children for value in parts(child)]
    return [unpaired, *pairs] if unpaired_index == 0 else [*pairs, unpaired]


def _same_unit(reference: Element, unit: str) -> None:
    requested = text(reference, "unit")
    if requested and requested != unit:
        raise wrong(
            reference,
            f"the parameter is used in {requested} but defined in {unit or 'no unit'}",
            "use one unit",
        )
