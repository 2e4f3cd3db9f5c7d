"""Monotone Boolean formulas over the events "this component works"."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import cache
from itertools import chain

from meshlab.availability.trees.circuit import Circuit, CircuitBuilder


@dataclass(frozen=True)
class Works:
    """The component of that name works."""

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
    """Every part holds; of no parts: true."""

    parts: tuple[Formula, ...]
    __hash__ = _Gate.__hash__


@dataclass(frozen=True)
class AnyOf(_Gate):
    """At least one part holds; of no parts: false."""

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
    """Gives the conjunction, flat and without repeats."""
    flat: dict[Formula, None] = {}
    for part in parts:
        flat.update(dict.fromkeys(part.parts if isinstance(part, AllOf) else (part,)))
    return next(iter(flat)) if len(flat) == 1 else AllOf(tuple(flat))


def any_of(parts: Iterable[Formula]) -> Formula:
    """Gives the disjunction, flat and without repeats."""
    flat: dict[Formula, None] = {}
    for part in parts:
        flat.update(dict.fromkeys(part.parts if isinstance(part, AnyOf) else (part,)))
    return next(iter(flat)) if len(flat) == 1 else AnyOf(tuple(flat))


def holds(formula: Formula, works: Mapping[str, bool]) -> bool:
    """Whether the formula holds in a world; a component that the world does not name works."""
    match formula:
        case Works(name):
            return works.get(name, True)
        case AllOf(parts):
            return all(holds(part, works) for part in parts)
        case AnyOf(parts):
            return any(holds(part, works) for part in parts)
        case AtLeast(k, parts):
            return sum(holds(part, works) for part in parts) >= k


def events(formula: Formula) -> tuple[str, ...]:
    """Gives the components a formula speaks of, in the order of a depth-first walk (a good order for a BDD)."""
    found: dict[str, None] = {}
    visited: set[int] = set()
    stack: list[Formula] = [formula]
    while stack:
        node = stack.pop()
        if isinstance(node, Works):
            found[node.name] = None
        elif id(node) not in visited:
            visited.add(id(node))
            stack.extend(reversed(node.parts))
    return tuple(found)


def single_points(formula: Formula) -> set[str]:
    """Return the components whose failure alone makes a formula false; none if it is false already."""

    @cache
    def fatal(node: Formula) -> set[str] | None:
        if isinstance(node, Works):
            return {node.name}
        working = [names for names in map(fatal, node.parts) if names is not None]
        spare = len(working) - required(node)
        if spare <= 0:
            return None if spare else set().union(*working)
        return {name for name, count in Counter(chain(*working)).items() if count > spare}

    return fatal(formula) or set()


def required(gate: AllOf | AnyOf | AtLeast) -> int:
    """Return how many of a gate's parts must hold."""
    return gate.k if isinstance(gate, AtLeast) else len(gate.parts) if isinstance(gate, AllOf) else 1


def at_least(k: int, parts: Iterable[Formula]) -> Formula:
    """Gives "k of these parts hold"; of no more than k parts, or of one: the plain form."""
    group = tuple(parts)
    if k <= 0:
        return AllOf(())
    if k == 1 or k > len(group):
        return any_of(group) if k == 1 else AnyOf(())
    return all_of(group) if k == len(group) else AtLeast(k, group)


def failure(formula: Formula, name: str = "top") -> Circuit:
    """Gives "the formula does not hold" as a circuit over the events "this component has failed"."""
    builder = CircuitBuilder(events(formula))
    known: dict[Formula, int] = {}

    def lost(part: Formula) -> int:
        if part not in known:
            match part:
                case Works(component):
                    known[part] = builder.event(component)
                case AllOf(parts):
                    known[part] = builder.any_of(map(lost, parts))
                case AnyOf(parts):
                    known[part] = builder.all_of(map(lost, parts))
                case AtLeast(k, parts):
                    known[part] = builder.at_least(len(parts) - k + 1, map(lost, parts))
        return known[part]

    return builder.circuit(lost(formula), name)
