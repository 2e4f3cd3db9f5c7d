"""Assemble Open-PSA documents into one model and extract its fault trees."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial

from meshlab.availability.trees.fault_tree import FaultTree, Formula
from meshlab.availability.trees.in_order import Circle, in_order
from meshlab.availability.trees.open_psa.common_cause import common_causes
from meshlab.availability.trees.open_psa.documents import Deadline
from meshlab.availability.trees.open_psa.elements import boolean, only, parts, problem, text, wrong
from meshlab.availability.trees.open_psa.expressions import Expressions
from meshlab.availability.trees.open_psa.formulas import formulas
from meshlab.availability.trees.open_psa.names import Definition, Names
from meshlab.model.errors import InputError, Problem
from meshlab.model.parsing import Element


class Model:
    """The combined definitions of some documents. Problems are collected and raised together."""

    def __init__(self, documents: Sequence[Element], deadline: Deadline) -> None:
        self.file = " + ".join(document.file for document in documents)
        self.names = Names(documents)
        self._deadline = deadline
        self._problems: list[Problem] = list(self.names.problems)
        self._formulas: dict[str, Formula] = {}
        self._used: set[tuple[str, str]] = set()
        self._gates = {gate.name: gate for gate in self.names.of("gate")}
        for gate in self._gates.values():
            with self._gathered():
                self._formulas.update(formulas(gate, partial(self._meant, gate)))

    def trees(self, top: str | None, mission_hours: float) -> list[FaultTree]:
        """Return a fault tree for each top gate, or only for `top`. See `read_fault_trees`."""
        self._raise()
        tops = self._tops()
        if top is not None:
            definition = self.names.events.find(top, "", "gate")
            if definition is None:
                raise InputError.single(self.file, f"unknown gate {top!r}", f"top gates: {_told(tops)}")
            tops = [definition.name]
        evaluator = Expressions(self.names, mission_hours)
        evaluator.parameters()
        events: dict[str, float] = {}
        for event in self.names.of("basic-event"):
            with self._gathered():
                if event.element.tag == "define-basic-event":
                    events[event.name] = evaluator.probability(only(event.element), event.scope)
        houses: dict[str, bool] = {}
        for house in self.names.of("house-event"):
            with self._gathered():
                houses[house.name] = bool(parts(house.element)) and boolean(only(house.element))
        gates = dict(self._formulas)
        for group in self.names.of("CCF-group"):
            with self._gathered():
                member_gates, causes = common_causes(group, self.names, evaluator)
                gates |= member_gates
                events |= causes
        self._raise()
        hours = mission_hours if evaluator.asked else None
        return [
            FaultTree(name, gates, events, houses, self._gates[name].element.file, hours) for name in tops
        ]

    def _tops(self) -> list[str]:
        """Return the gates that no other gate of their fault tree uses. Raise InputError on a cycle."""
        try:
            in_order(self._gates, lambda name: self._formulas[name].parts if name in self._formulas else ())
        except Circle as cycle:
            names = list(dict.fromkeys(name for name in cycle.names if name in self._gates))
            message = f"gate {names[0]!r} depends on itself: {' → '.join([*names, names[0]])}"
            raise wrong(self._gates[names[0]].element, message, "remove the cycle") from None
        if not self._gates:
            raise InputError.single(self.file, "the fault tree has no gate", "add a <define-gate>")
        return [gate.name for gate in self._gates.values() if (_tree(gate), gate.name) not in self._used]

    def _meant(self, gate: Definition, reference: Element) -> str:
        """Return the name of the referenced event, and record it as used."""
        name = text(reference, "name")
        kind = text(reference, "type") or reference.tag
        definition = self.names.events.find(name, gate.scope, kind)
        if definition is None:
            other = self.names.events.find(name, gate.scope, "event")
            status = f"defined as a {other.kind}" if other else "not defined"
            hint = f"use <{other.kind} name={name!r}/>" if other else "define it"
            self._problems.append(problem(reference, f"{kind} {name!r} is used but {status}", hint))
            return name
        self._used.add((_tree(gate), definition.name))
        return definition.name

    @contextmanager
    def _gathered(self) -> Iterator[None]:
        """Record the errors of one definition, so that reading continues with the next."""
        self._deadline.check(self.file)
        try:
            yield
        except InputError as error:
            self._problems.extend(error.problems)

    def _raise(self) -> None:
        if self._problems:
            raise InputError(self._problems)


def _tree(gate: Definition) -> str:
    return gate.scope.partition(".")[0]


def _told(names: Sequence[str]) -> str:
    return ", ".join(names[:5]) + (f" and {len(names) - 5} more" if len(names) > 5 else "")
