"""Boolean formulas that state which components must work for a service to be available.

They are monotone: there is no negation, so a repair never takes a service down.
"""

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import cache
from itertools import chain

from meshlab.simulate.availability.trees.circuit import Circuit, CircuitBuilder


@dataclass(frozen=True)
class Works:
    """The event that the named component works."""

    name: str


class _Gate:
    """Caches the hash: gates are shared between formulas, and hashing them recursively dominates otherwise."""

    parts: tuple[Formula, ...]
    _hash = 0

    def __hash__(self) -> int:
        if not self._hash:
            self.__dict__["_hash"] = hash(self.parts)
        return self._hash

    def __getstate__(self) -> dict[str, object]:
        return self.__dict__ | {"_hash": 0}  # string hashes differ between processes


@dataclass(frozen=True)
class AllOf(_Gate):
    """A conjunction. True if there are no parts."""

    parts: tuple[Formula, ...]
    __hash__ = _Gate.__hash__


@dataclass(frozen=True)
class AnyOf(_Gate):
    """A disjunction. False if there are no parts."""

    parts: tuple[Formula, ...]
    __hash__ = _Gate.__hash__


@dataclass(frozen=True)
class AtLeast(_Gate):
    """At least `k` of the parts hold."""

    k: int
    parts: tuple[Formula, ...]
    __hash__ = _Gate.__hash__


Formula = Works | AllOf | AnyOf | AtLeast


def all_of(parts: Iterable[Formula]) -> Formula:
    """Return the flattened conjunction without duplicates."""
    operands: dict[Formula, None] = {}
    for part in parts:
        operands.update(dict.fromkeys(part.parts if isinstance(part, AllOf) else (part,)))
    return next(iter(operands)) if len(operands) == 1 else AllOf(tuple(operands))


def any_of(parts: Iterable[Formula]) -> Formula:
    """Return the flattened disjunction without duplicates."""
    operands: dict[Formula, None] = {}
    for part in parts:
        operands.update(dict.fromkeys(part.parts if isinstance(part, AnyOf) else (part,)))
    return next(iter(operands)) if len(operands) == 1 else AnyOf(tuple(operands))


def holds(formula: Formula, works: Mapping[str, bool]) -> bool:
    """Evaluate a formula. Components missing from `works` are assumed to work."""
    gates: dict[int, bool] = {}

    def evaluate(node: Formula) -> bool:
        if isinstance(node, Works):
            return works.get(node.name, True)
        if id(node) not in gates:
            values = map(evaluate, node.parts)
            if isinstance(node, AtLeast):
                gates[id(node)] = sum(values) >= node.k
            else:
                gates[id(node)] = all(values) if isinstance(node, AllOf) else any(values)
        return gates[id(node)]

    return evaluate(formula)


def list_events(formula: Formula) -> tuple[str, ...]:
    """Return the formula's components in depth-first order, a good order for a binary decision diagram."""
    names: dict[str, None] = {}
    visited: set[int] = set()
    stack: list[Formula] = [formula]
    while stack:
        node = stack.pop()
        if isinstance(node, Works):
            names[node.name] = None
        elif id(node) not in visited:
            visited.add(id(node))
            stack.extend(reversed(node.parts))
    return tuple(names)


def find_single_points(formula: Formula) -> set[str]:
    """Return the components whose failure alone makes a formula false; none if it is false already."""

    @cache
    def find_fatal(node: Formula) -> set[str] | None:
        """Return the components that each make `node` false, or None if it is false with no failures."""
        if isinstance(node, Works):
            return {node.name}
        fatal_sets = [names for names in map(find_fatal, node.parts) if names is not None]
        spare_count = len(fatal_sets) - get_threshold(node)
        if spare_count <= 0:
            return None if spare_count else set().union(*fatal_sets)
        return {name for name, count in Counter(chain(*fatal_sets)).items() if count > spare_count}

    return find_fatal(formula) or set()


def get_threshold(gate: AllOf | AnyOf | AtLeast) -> int:
    """Return how many of a gate's parts must hold."""
    if isinstance(gate, AtLeast):
        return gate.k
    return len(gate.parts) if isinstance(gate, AllOf) else 1


def at_least(k: int, parts: Iterable[Formula]) -> Formula:
    """Return a k-out-of-n formula, simplified to a constant, conjunction or disjunction where possible."""
    operands = tuple(parts)
    if k <= 0:
        return AllOf(())
    if k == 1:
        return any_of(operands)
    if k > len(operands):
        return AnyOf(())
    return all_of(operands) if k == len(operands) else AtLeast(k, operands)


def to_failure_circuit(formula: Formula) -> Circuit:
    """Return the negated formula as a circuit over component failure events."""
    builder = CircuitBuilder(list_events(formula))
    literals: dict[Formula, int] = {}

    def negate(part: Formula) -> int:
        if part not in literals:
            match part:
                case Works(component):
                    literals[part] = builder.event(component)
                case AllOf(parts):
                    literals[part] = builder.any_of(map(negate, parts))
                case AnyOf(parts):
                    literals[part] = builder.all_of(map(negate, parts))
                case AtLeast(k, parts):
                    literals[part] = builder.at_least(len(parts) - k + 1, map(negate, parts))
        return literals[part]

    return builder.build(negate(formula))
