"""Read fault trees in the Open-PSA Model Exchange Format, reporting the file and line of every problem."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from meshlab.availability.trees.fault_tree import FaultTree
from meshlab.availability.trees.open_psa.documents import ReadDeadline, load_document
from meshlab.availability.trees.open_psa.elements import get_attribute
from meshlab.availability.trees.open_psa.formulas import REFERENCE_TAGS
from meshlab.availability.trees.open_psa.model import OpenPsaModel
from meshlab.model.errors import InputError
from meshlab.model.parsing import Element

HOURS_PER_YEAR = 8760.0


def read_fault_trees(
    files: Sequence[Path],
    top: str | None = None,
    mission_hours: float = HOURS_PER_YEAR,
    timeout: float = float("inf"),
) -> list[FaultTree]:
    """Read the fault trees of some files, in file order.

    A self-contained file is a separate model. Files that refer to each other form one model. Every gate that no
    other gate of its fault tree uses is a top gate.

    Parameters
    ----------
    top
        Return only the tree of this gate, selected by name or by path (``tree.component.gate``).
    mission_hours
        The value of ``system-mission-time``.
    timeout
        Time limit for reading, in seconds.

    Raises
    ------
    InputError
        A file is not XML, uses an unsupported feature or is inconsistent. Lists every problem with its line.

    Notes
    -----
    Supports all connectives, basic and house events, components with public and private names, parameters,
    common-cause groups and includes. All expressions are supported except event-tree tests and external
    functions. Each member of a common-cause group becomes a gate over its causes. Random deviates evaluate to
    their means.

    References
    ----------
    Epstein and Rauzy (editors), Open-PSA Model Exchange Format 2.0d. Unspecified behaviour follows SCRAM 0.16.2.
    """
    deadline = ReadDeadline(timeout)
    models = _group_into_models([load_document(path, deadline) for path in files])
    return [
        tree for model in models for tree in OpenPsaModel(model, deadline).build_trees(top, mission_hours)
    ]


def read_open_psa(path: Path, top: str | None = None) -> FaultTree:
    """Read a file's single fault tree. Raise InputError if it has several and `top` selects none."""
    trees = read_fault_trees([path], top)
    if len(trees) > 1:
        tops = ", ".join(tree.top for tree in trees[:5])
        raise InputError.single(path, f"found {len(trees)} top gates ({tops}, …)", "select a gate with top=")
    return trees[0]


def _group_into_models(documents: list[Element]) -> list[list[Element]]:
    """Group each document with those that define its unresolved names."""
    if len(documents) == 1:
        return [documents]
    defined_names, unresolved_names = zip(*map(_scan_names, documents), strict=True)
    labels = list(range(len(documents)))
    for i, names in enumerate(unresolved_names):
        for j, other_definitions in enumerate(defined_names):
            if names & other_definitions:
                labels = [labels[i] if label == labels[j] else label for label in labels]
    models: dict[int, list[Element]] = {}
    for label, root in zip(labels, documents, strict=True):
        models.setdefault(label, []).append(root)
    return list(models.values())


def _scan_names(document: Element) -> tuple[set[str], set[str]]:
    """Return the names that a document defines, and those that it uses without defining them."""
    defined = set()
    used = set()
    stack = [document]
    while stack:
        element = stack.pop()
        stack.extend(element.children)
        if element.tag.startswith("define-"):
            defined.add(get_attribute(element, "name"))
        elif element.tag == "members":
            defined |= {get_attribute(member, "name") for member in element.children}
        elif element.tag in REFERENCE_TAGS or element.tag == "parameter":
            used.add(get_attribute(element, "name").rpartition(".")[2])
    return defined, used - defined
