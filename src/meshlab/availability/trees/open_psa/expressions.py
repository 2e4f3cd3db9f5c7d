"""Evaluate the expressions that define probabilities and parameters in Open-PSA (fault tree XML) documents.

A random deviate is the format's term for a value given as a probability distribution.
"""

from __future__ import annotations

import math

from meshlab.availability.trees.open_psa.elements import (
    error_at,
    get_attribute,
    get_children,
    get_only_child,
    parse_boolean,
    parse_double,
    parse_integer,
)
from meshlab.availability.trees.open_psa.functions import FUNCTIONS
from meshlab.availability.trees.open_psa.names import Definition, DefinitionIndex
from meshlab.availability.trees.toposort import DependencyCycleError, sort_topologically
from meshlab.model.parsing import Element

_PAIRED_ARGUMENTS = {"histogram": ("bin", 0), "switch": ("case", -1)}
"""For elements with paired arguments: the tag of a pair, and the index of the single unpaired argument."""


class ExpressionEvaluator:
    """Evaluates expressions, replacing random deviates with their means.

    ``system-mission-time`` evaluates to `mission_hours`.
    """

    def __init__(self, names: DefinitionIndex, mission_hours: float) -> None:
        self._names = names
        self._mission_hours = mission_hours
        self._parameter_values: dict[str, float] = {}
        self.uses_mission_time = False

    def evaluate_parameters(self) -> None:
        """Evaluate all parameters in dependency order. Raise InputError on a cycle."""
        definitions = {
            definition.name: definition for definition in self._names.iter_definitions("parameter")
        }
        dependencies: dict[str, list[str]] = {}
        for definition in definitions.values():
            references = [
                element
                for element in _walk_preorder(get_only_child(definition.element))
                if element.tag == "parameter"
            ]
            dependencies[definition.name] = [
                self._resolve_parameter(element, definition.scope).name for element in references
            ]
        try:
            order = sort_topologically(definitions, dependencies.__getitem__)
        except DependencyCycleError as cycle:
            message = f"parameter {cycle.names[0]!r} depends on itself: {cycle}"
            raise error_at(definitions[cycle.names[0]].element, message, "remove the cycle") from None
        for name in order:
            self._parameter_values[name] = self.evaluate(
                get_only_child(definitions[name].element), definitions[name].scope
            )

    def evaluate_probability(self, expression: Element, scope: str) -> float:
        """Evaluate an expression, and raise InputError unless it is between 0 and 1."""
        value = self.evaluate(expression, scope)
        if not 0.0 <= value <= 1.0:
            raise error_at(expression, f"{value:g} is not a probability between 0 and 1")
        return value

    def evaluate(self, expression: Element, scope: str) -> float:
        """Evaluate an expression in a container's scope. Raise InputError if it is invalid."""
        stack: list[float] = []
        for element in reversed(_walk_preorder(expression)):
            args = [stack.pop() for _ in _get_arguments(element)]
            stack.append(self._evaluate_element(element, args, scope))
        return stack.pop()

    def _evaluate_element(self, element: Element, args: list[float], scope: str) -> float:
        tag = element.tag
        if not args:
            match tag:
                case "float":
                    return parse_double(element)
                case "int":
                    return parse_integer(element)
                case "bool":
                    return parse_boolean(element)
                case "parameter":
                    return self._parameter_values[self._resolve_parameter(element, scope).name]
                case "system-mission-time":
                    self.uses_mission_time = True
                    _check_unit(element, "hours")
                    return self._mission_hours
        if tag not in FUNCTIONS:
            raise error_at(element, f"<{tag}> is not supported in an expression")
        (min_args, max_args), function = FUNCTIONS[tag]
        if not min_args <= len(args) <= max_args:
            expected = min_args if min_args == max_args else f"{min_args} or more"
            raise error_at(element, f"<{tag}> has {len(args)} arguments, expected {expected}")
        try:
            value = float(function(*args))
        except (ArithmeticError, ValueError) as error:
            raise error_at(element, f"cannot evaluate <{tag}>: {error}") from None
        if not math.isfinite(value):
            raise error_at(element, f"<{tag}> does not evaluate to a finite number")
        return value

    def _resolve_parameter(self, reference: Element, scope: str) -> Definition:
        name = get_attribute(reference, "name")
        definition = self._names.find_parameter(name, scope)
        if definition is None:
            raise error_at(
                reference, f"parameter {name!r} is used but not defined", "add a <define-parameter>"
            )
        _check_unit(reference, get_attribute(definition.element, "unit"))
        return definition


def _walk_preorder(expression: Element) -> list[Element]:
    """Return an expression and all its subexpressions in document order."""
    elements = []
    stack = [expression]
    while stack:
        element = stack.pop()
        elements.append(element)
        stack.extend(reversed(_get_arguments(element)))
    return elements


def _get_arguments(element: Element) -> list[Element]:
    children = get_children(element)
    if element.tag not in _PAIRED_ARGUMENTS or not children:
        return children
    pair_tag, unpaired_index = _PAIRED_ARGUMENTS[element.tag]
    unpaired = children.pop(unpaired_index)
    if unpaired.tag == pair_tag or any(
        child.tag != pair_tag or len(get_children(child)) != 2 for child in children
    ):
        position = "before" if unpaired_index == 0 else "after"
        raise error_at(
            element, f"<{element.tag}> needs <{pair_tag}>s of two values each, and one value {position} them"
        )
    pairs = [value for child in children for value in get_children(child)]
    return [unpaired, *pairs] if unpaired_index == 0 else [*pairs, unpaired]


def _check_unit(reference: Element, unit: str) -> None:
    requested_unit = get_attribute(reference, "unit")
    if requested_unit and requested_unit != unit:
        raise error_at(
            reference,
            f"the parameter is used in {requested_unit} but defined in {unit or 'no unit'}",
            "use one unit",
        )
