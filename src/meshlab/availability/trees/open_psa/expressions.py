"""Numbers of Open-PSA expressions: what the probability of an event, or a parameter, comes to."""

from __future__ import annotations

import math

from meshlab.availability.trees.in_order import Circle, in_order
from meshlab.availability.trees.open_psa.elements import boolean, number, only, parts, text, whole, wrong
from meshlab.availability.trees.open_psa.functions import FUNCTIONS
from meshlab.availability.trees.open_psa.names import Definition, Names
from meshlab.model.parsing import Element

_PAIRS = {"histogram": ("bin", 0), "switch": ("case", -1)}
"""Elements whose arguments come in pairs: what holds a pair, and where the one stands that has no other."""


class Expressions:
    """Evaluates expressions; random deviates count with their means.

    ``system-mission-time`` is `mission_hours`; `asked` tells whether one wanted to know.
    """

    def __init__(self, names: Names, mission_hours: float) -> None:
        self._names = names
        self._mission_hours = mission_hours
        self._known: dict[str, float] = {}
        self.asked = False

    def parameters(self) -> None:
        """Evaluates all parameters, each after those that it speaks of; InputError names a circle."""
        defined = {one.name: one for one in self._names.of("parameter")}
        below: dict[str, list[str]] = {}
        for one in defined.values():
            spoken = [e for e in _within(only(one.element)) if e.tag == "parameter"]
            below[one.name] = [self._meant(e, one.scope).name for e in spoken]
        try:
            order = in_order(defined, below.__getitem__)
        except Circle as circle:
            message = f"parameter {circle.names[0]!r} depends on itself: {circle}"
            raise wrong(defined[circle.names[0]].element, message, "remove the cycle") from None
        for name in order:
            self._known[name] = self.of(only(defined[name].element), defined[name].scope)

    def probability(self, expression: Element, scope: str) -> float:
        """Gives the number of an expression that is a probability; InputError where it is none."""
        found = self.of(expression, scope)
        if not 0.0 <= found <= 1.0:
            raise wrong(expression, f"{found:g} is not a probability between 0 and 1")
        return found

    def of(self, expression: Element, scope: str) -> float:
        """Gives the number that an expression in a container comes to; InputError where it comes to none."""
        found: list[float] = []
        for element in reversed(_within(expression)):
            args = [found.pop() for _ in _arguments(element)]
            found.append(self._number(element, args, scope))
        return found.pop()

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
        (low, high), of = FUNCTIONS[tag]
        if not low <= len(args) <= high:
            wanted = low if low == high else f"{low} or more"
            raise wrong(element, f"<{tag}> has {len(args)} arguments, expected {wanted}")
        try:
            value = float(of(*args))
        except (ArithmeticError, ValueError) as error:
            raise wrong(element, f"cannot evaluate <{tag}>: {error}") from None
        if not math.isfinite(value):
            raise wrong(element, f"<{tag}> does not evaluate to a finite number")
        return value

    def _meant(self, reference: Element, scope: str) -> Definition:
        name = text(reference, "name")
        found = self._names.parameter(name, scope)
        if found is None:
            raise wrong(reference, f"parameter {name!r} is used but not defined", "add a <define-parameter>")
        _same_unit(reference, text(found.element, "unit"))
        return found


def _within(expression: Element) -> list[Element]:
    """Gives an expression and all in it, each before what is in it, in the order of the text."""
    found = []
    stack = [expression]
    while stack:
        element = stack.pop()
        found.append(element)
        stack.extend(reversed(_arguments(element)))
    return found


def _arguments(element: Element) -> list[Element]:
    said = parts(element)
    if element.tag not in _PAIRS or not said:
        return said
    pair, place = _PAIRS[element.tag]
    alone = said.pop(place)
    if alone.tag == pair or any(one.tag != pair or len(parts(one)) != 2 for one in said):
        where = "before" if place == 0 else "after"
        raise wrong(
            element, f"<{element.tag}> needs <{pair}>s of two values each, and one value {where} them"
        )
    pairs = [value for one in said for value in parts(one)]
    return [alone, *pairs] if place == 0 else [*pairs, alone]


def _same_unit(reference: Element, unit: str) -> None:
    asked = text(reference, "unit")
    if asked and asked != unit:
        raise wrong(
            reference, f"the parameter is used in {asked} but defined in {unit or 'no unit'}", "use one unit"
        )
