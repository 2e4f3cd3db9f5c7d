"""Name resolution for Open-PSA (fault tree XML) documents, with nested scopes and public and private definitions.

CCF stands for common-cause failure. SCRAM is an open-source fault tree solver that reads the same format.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from meshlab.availability.trees.open_psa.elements import get_attribute, get_children, problem_at
from meshlab.model.errors import Problem
from meshlab.model.parsing import Element

_CONTAINERS = {"opsa-mef", "open-psa", "model-data", "define-fault-tree", "define-component"}
_MAX_NESTING = 100
_KIND_BY_TAG = {
    "define-gate": "gate",
    "define-basic-event": "basic-event",
    "define-house-event": "house-event",
    "define-parameter": "parameter",
    "define-CCF-group": "CCF-group",
}


@dataclass(frozen=True, slots=True)
class Definition:
    """A named definition and its XML element.

    `name` is the plain name if it is public, or the path (``tree.component.name``) if it is private. `scope` is
    the path of the enclosing container, and is empty at model level.
    """

    kind: str
    name: str
    scope: str
    element: Element


@dataclass(slots=True)
class SymbolTable:
    """The definitions of one namespace."""

    by_name: dict[str, Definition] = field(default_factory=dict)
    by_path: dict[str, Definition] = field(default_factory=dict)

    def find(self, reference: str, scope: str, kind: str) -> Definition | None:
        """Resolve a reference made in `scope`.

        The lookup order is local name, public name, full path, then enclosing scopes. SCRAM uses only the first
        three, in this order; the format also allows the last.
        """
        lookups = [
            (self.by_path, f"{scope}.{reference}"),
            (self.by_name, reference),
            (self.by_path, reference),
        ]
        for table, name in lookups:
            definition = table.get(name)
            # The kind "event" matches a gate, a basic event or a house event.
            if definition and kind in (definition.kind, "event"):
                return definition
        parent_scope = scope.rpartition(".")[0]
        return self.find(reference, parent_scope, kind) if parent_scope else None


class DefinitionIndex:
    """All definitions of a model, in document order.

    Notes
    -----
    A ``role`` is inherited by nested definitions, and fault trees are public. Gates, basic events and house
    events share a namespace. Parameters and common-cause groups each have a separate one.
    """

    def __init__(self, documents: Sequence[Element]) -> None:
        self.problems: list[Problem] = []
        self.events = SymbolTable()
        self._tables = {kind: SymbolTable() for kind in ("parameter", "CCF-group", "container")}
        for document in documents:
            if document.tag in ("opsa-mef", "open-psa"):
                self._index_document(document)
            else:
                message = f"<{document.tag}> is not an Open-PSA document"
                self._add_problem(document, message, "the root element must be <opsa-mef>")

    def iter_definitions(self, kind: str) -> Iterator[Definition]:
        table = self._tables.get(kind, self.events)
        return (definition for definition in table.by_name.values() if definition.kind == kind)

    def find_parameter(self, reference: str, scope: str) -> Definition | None:
        return self._tables["parameter"].find(reference, scope, "parameter")

    def _add_problem(self, element: Element, message: str, hint: str) -> None:
        self.problems.append(problem_at(element, message, hint))

    def _index_document(self, document: Element) -> None:
        stack = [(document, "", False)]
        while stack:
            element, scope, private = stack.pop()
            role = get_attribute(element, "role")
            if role and role not in ("private", "public"):
                self._add_problem(element, f"invalid role={role!r}", "use public or private")
            private = role == "private" if role else private
            if element.tag in _CONTAINERS:
                if element.tag.startswith("define-"):
                    scope = self._define("container", element, scope, private)
                if scope.count(".") > _MAX_NESTING:
                    message = f"components are nested more than {_MAX_NESTING} deep"
                    self._add_problem(element, message, "reduce the nesting")
                    continue
                stack.extend((child, scope, private) for child in reversed(get_children(element)))
            elif element.tag in _KIND_BY_TAG:
                self._define(_KIND_BY_TAG[element.tag], element, scope, private)
                for member in list_members(element) if element.tag == "define-CCF-group" else ():
                    self._define("basic-event", member, scope, private)
            else:
                supported = "gates, basic and house events, parameters, common-cause groups"
                self._add_problem(
                    element, f"<{element.tag}> is not supported", f"supported in fault trees: {supported}"
                )

    def _define(self, kind: str, element: Element, scope: str, private: bool) -> str:
        """Register a definition under its name and path, and return the path."""
        name = get_attribute(element, "name")
        path = f"{scope}.{name}" if scope else name
        if not name:
            self._add_problem(element, f"<{element.tag}> has no name", 'add name="…"')
            return path
        if private and not scope:
            self._add_problem(element, f"{name!r} is private but outside any fault tree", "make it public")
        table = self._tables.get(kind, self.events)
        key = path if private or kind == "container" else name
        existing = table.by_name.get(key) or table.by_path.get(path)
        if existing:
            location = f"{existing.element.file}:{existing.element.line}"
            self._add_problem(element, f"{key!r} is defined twice", f"also defined in {location}")
            return path
        table.by_name[key] = table.by_path[path] = Definition(kind, key, scope, element)
        return path


def list_members(group: Element) -> list[Element]:
    """Return the member elements of a common-cause group."""
    return [member for child in group.children if child.tag == "members" for member in get_children(child)]
