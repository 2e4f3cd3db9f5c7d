"""Assemble Open-PSA (fault tree XML) documents into one model and extract its fault trees.

A top gate is the root of a tree. A basic event is a failure with a probability, and a house event is a fixed
true or false switch. CCF stands for common-cause failure.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial

from meshlab.availability.trees.fault_tree import FaultTree, GateFormula
from meshlab.availability.trees.open_psa.common_cause import expand_common_cause_group
from meshlab.availability.trees.open_psa.documents import ReadDeadline
from meshlab.availability.trees.open_psa.elements import (
    error_at,
    get_attribute,
    get_children,
    get_only_child,
    parse_boolean,
    problem_at,
)
from meshlab.availability.trees.open_psa.expressions import ExpressionEvaluator
from meshlab.availability.trees.open_psa.formulas import parse_gate
from meshlab.availability.trees.open_psa.names import Definition, DefinitionIndex
from meshlab.availability.trees.toposort import DependencyCycleError, sort_topologically
from meshlab.model.errors import InputError, Problem
from meshlab.model.parsing import Element


class OpenPsaModel:
    """The combined definitions of some documents. Problems are collected and raised together."""

    def __init__(self, documents: Sequence[Element], deadline: ReadDeadline) -> None:
        self.file = " + ".join(document.file for document in documents)
        self.names = DefinitionIndex(documents)
        self._deadline = deadline
        self._problems: list[Problem] = list(self.names.problems)
        self._formulas: dict[str, GateFormula] = {}
        self._references_by_tree: set[tuple[str, str]] = set()
        """A (fault tree name, event name) pair for each event or gate that the tree refers to."""
        self._gates = {gate.name: gate for gate in self.names.iter_definitions("gate")}
        for gate in self._gates.values():
            with self._collect_problems():
                self._formulas.update(parse_gate(gate, partial(self._resolve_reference, gate)))

    def build_trees(self, top: str | None, mission_hours: float) -> list[FaultTree]:
        """Return a fault tree for each top gate, or only for `top`. See `read_fault_trees`."""
        self._raise_problems()
        top_gates = self._find_top_gates()
        if top is not None:
            definition = self.names.events.find(top, "", "gate")
            if definition is None:
                raise InputError.single(
                    self.file, f"unknown gate {top!r}", f"top gates: {_format_names(top_gates)}"
                )
            top_gates = [definition.name]
        evaluator = ExpressionEvaluator(self.names, mission_hours)
        evaluator.evaluate_parameters()
        events: dict[str, float] = {}
        for event in self.names.iter_definitions("basic-event"):
            with self._collect_problems():
                if event.element.tag == "define-basic-event":
                    events[event.name] = evaluator.evaluate_probability(
                        get_only_child(event.element), event.scope
                    )
        house_events: dict[str, bool] = {}
        for house_event in self.names.iter_definitions("house-event"):
            with self._collect_problems():
                house_events[house_event.name] = bool(get_children(house_event.element)) and parse_boolean(
                    get_only_child(house_event.element)
                )
        gates = dict(self._formulas)
        for group in self.names.iter_definitions("CCF-group"):
            with self._collect_problems():
                member_gates, causes = expand_common_cause_group(group, self.names, evaluator)
                gates |= member_gates
                events |= causes
        self._raise_problems()
        hours = mission_hours if evaluator.uses_mission_time else None
        return [
            FaultTree(name, gates, events, house_events, self._gates[name].element.file, hours)
            for name in top_gates
        ]

    def _find_top_gates(self) -> list[str]:
        """Return the gates that no other gate of their fault tree uses. Raise InputError on a cycle."""
        try:
            sort_topologically(
                self._gates, lambda name: self._formulas[name].parts if name in self._formulas else ()
            )
        except DependencyCycleError as cycle:
            names = list(dict.fromkeys(name for name in cycle.names if name in self._gates))
            message = f"gate {names[0]!r} depends on itself: {' → '.join([*names, names[0]])}"
            raise error_at(self._gates[names[0]].element, message, "remove the cycle") from None
        if not self._gates:
            raise InputError.single(self.file, "the fault tree has no gate", "add a <define-gate>")
        return [
            gate.name
            for gate in self._gates.values()
            if (_get_tree_name(gate), gate.name) not in self._references_by_tree
        ]

    def _resolve_reference(self, gate: Definition, reference: Element) -> str:
        """Return the name of the referenced event, and record it as used."""
        name = get_attribute(reference, "name")
        kind = get_attribute(reference, "type") or reference.tag
        definition = self.names.events.find(name, gate.scope, kind)
        if definition is None:
            other = self.names.events.find(name, gate.scope, "event")
            status = f"defined as a {other.kind}" if other else "not defined"
            hint = f"use <{other.kind} name={name!r}/>" if other else "define it"
            self._problems.append(problem_at(reference, f"{kind} {name!r} is used but {status}", hint))
            return name
        self._references_by_tree.add((_get_tree_name(gate), definition.name))
        return definition.name

    @contextmanager
    def _collect_problems(self) -> Iterator[None]:
        """Record the errors of one definition, so that reading continues with the next."""
        self._deadline.check(self.file)
        try:
            yield
        except InputError as error:
            self._problems.extend(error.problems)

    def _raise_problems(self) -> None:
        if self._problems:
            raise InputError(self._problems)


def _get_tree_name(gate: Definition) -> str:
    return gate.scope.partition(".")[0]


def _format_names(names: Sequence[str]) -> str:
    return ", ".join(names[:5]) + (f" and {len(names) - 5} more" if len(names) > 5 else "")
