"""The importer and exporter interfaces, and the result of an import."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Protocol

from meshlab.importers.partial_spec import PartialSpec, UnclassifiedItem
from meshlab.model.topology import Topology


@dataclass(frozen=True)
class Gap:
    """A component field that the source does not specify, with the assumption made for it."""

    component: str
    field: str
    text: str

    def __str__(self) -> str:
        return f"{self.component}, {self.field}: {self.text}"


@dataclass(frozen=True)
class Imported:
    """A valid topology and the assumptions needed to complete it.

    Skipped items are in the topology's `left_out`. `questions` lists those that the user can classify.
    """

    topology: Topology
    gaps: tuple[Gap, ...]
    questions: tuple[UnclassifiedItem, ...] = ()

    @classmethod
    def from_topology(cls, topology: Topology, questions: tuple[UnclassifiedItem, ...] = ()) -> Imported:
        """Collect the gaps of all components, which have the form "field: text"."""
        gaps = []
        for component in topology:
            for gap in component.gaps:
                field, _, text = gap.partition(": ")
                gaps.append(Gap(component.name, field, text))
        return cls(topology, tuple(gaps), questions)


class Importer(Protocol):
    """A reader for one file format."""

    name: str
    """The display name of the format."""

    def recognises(self, file: str, text: str) -> bool:
        """Return whether the file's name or text matches this format."""

    def read(self, text: str, file: str, element_kinds: Mapping[str, str]) -> PartialSpec:
        """Return only what the text specifies. Defaults are applied later, for all formats.

        `element_kinds` maps names in the document to the kinds that the user assigned to them.

        Raises
        ------
        InputError
            The text cannot be imported. Each problem has its line number.
        """


Exporter = Callable[[Topology], str]
"""A function that serializes a topology in one format."""
