"""What a notation of designs offers: an importer says what a file states, an exporter writes a topology as text."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Protocol

from meshlab.importers.partial_spec import Question, Stated
from meshlab.model.topology import Topology


@dataclass(frozen=True)
class Gap:
    """Something that the design does not say: of which component, which field, and what was assumed."""

    component: str
    field: str
    text: str

    def __str__(self) -> str:
        return f"{self.component}, {self.field}: {self.text}"


@dataclass(frozen=True)
class Imported:
    """A design as a valid topology, and all that had to be assumed to make it one.

    What was found in the design and not taken is in the topology's `left_out`; `questions` are those parts of it
    that a person can answer.
    """

    topology: Topology
    gaps: tuple[Gap, ...]
    questions: tuple[Question, ...] = ()

    @classmethod
    def of(cls, topology: Topology, questions: tuple[Question, ...] = ()) -> Imported:
        """Gives the design of a topology whose components name their gaps, each as "field: text"."""
        found = []
        for component in topology:
            for gap in component.gaps:
                field, _, text = gap.partition(": ")
                found.append(Gap(component.name, field, text))
        return cls(topology, tuple(found), questions)


class Importer(Protocol):
    """Reads one notation."""

    name: str
    """Of the notation, as a person would say it."""

    def recognises(self, file: str, text: str) -> bool:
        """Says whether a file is in this notation, by its name or its text."""

    def read(self, text: str, file: str, said_as: Mapping[str, str]) -> Stated:
        """Gives what a text states, no more: what it leaves open is filled in later, for all notations alike.

        `said_as` is what a user says that parts of it are, by their names there.

        Raises
        ------
        InputError
            Nothing can be made of it; each problem with its line.
        """


Exporter = Callable[[Topology], str]
"""Writes a topology in one notation."""
