"""Open-PSA model exchange format: fault trees read with the file and the line of every problem."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from meshlab.availability.trees.fault_tree import FaultTree
from meshlab.availability.trees.open_psa.documents import Deadline, document
from meshlab.availability.trees.open_psa.elements import text
from meshlab.availability.trees.open_psa.formulas import REFERENCES
from meshlab.availability.trees.open_psa.model import Model
from meshlab.model.errors import InputError
from meshlab.model.parsing import Element

HOURS_OF_A_YEAR = 8760.0


def fault_trees(
    files: Sequence[Path],
    top: str | None = None,
    mission_hours: float = HOURS_OF_A_YEAR,
    timeout: float = float("inf"),
) -> list[FaultTree]:
    """Gives the fault trees of some files, in their order.

    A file that says all that it speaks of is a model of its own; files that need each other are one model. Each gate
    that no other of its fault tree uses is the top of one.

    Parameters
    ----------
    top
        A gate by its name, or by its path (``tree.component.gate``): the only one to give.
    mission_hours
        What ``system-mission-time`` is.
    timeout
        Seconds that reading may take.

    Raises
    ------
    InputError
        A file is not XML, says what cannot be read, or contradicts itself: every problem with its line.

    Notes
    -----
    Read are gates with every connective, basic and house events, components with public and private names,
    parameters, all expressions but those that ask an event tree or foreign code, common-cause groups (each member
    becomes a gate over the causes that fail it) and includes. Random deviates count with their means.

    References
    ----------
    Epstein and Rauzy (editors), Open-PSA Model Exchange Format 2.0d; what it leaves open is as in SCRAM 0.16.2.
    """
    deadline = Deadline(timeout)
    models = _models([document(path, deadline) for path in files])
    return [tree for model in models for tree in Model(model, deadline).trees(top, mission_hours)]


def read_open_psa(path: Path, top: str | None = None) -> FaultTree:
    """Gives the one fault tree of a file; see `fault_trees`. InputError where it has several and `top` names none."""
    trees = fault_trees([path], top)
    if len(trees) > 1:
        tops = ", ".join(tree.top for tree in trees[:5])
        raise InputError.single(path, f"found {len(trees)} top gates ({tops}, …)", "select a gate with top=")
    return trees[0]


def _models(documents: list[Element]) -> list[list[Element]]:
    """Gives documents in groups: who speaks of what only another defines is in its group."""
    if len(documents) == 1:
        return [documents]
    defined, wanted = zip(*map(_speaks_of, documents), strict=True)
    group = list(range(len(documents)))
    for i, names in enumerate(wanted):
        for j, others in enumerate(defined):
            if names & others:
                group = [group[i] if one == group[j] else one for one in group]
    return [[documents[i] for i, one in enumerate(group) if one == kind] for kind in dict.fromkeys(group)]


def _speaks_of(document: Element) -> tuple[set[str], set[str]]:
    """Gives the names that a document defines, and those that it uses and does not define."""
    defined = set()
    used = set()
    stack = [document]
    while stack:
        element = stack.pop()
        stack.extend(element.children)
        if element.tag.startswith("define-"):
            defined.add(text(element, "name"))
        elif element.tag == "members":
            defined |= {text(member, "name") for member in element.children}
        elif element.tag in REFERENCES or element.tag == "parameter":
            used.add(text(element, "name").rpartition(".")[2])
    return defined, used - defined
