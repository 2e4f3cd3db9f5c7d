"""Who is meant by a name: definitions of Open-PSA documents by their containers, public and private ones."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from meshlab.availability.trees.open_psa.elements import parts, problem, text
from meshlab.model.errors import Problem
from meshlab.model.parsing import Element

_CONTAINERS = {"opsa-mef", "open-psa", "model-data", "define-fault-tree", "define-component"}
_DEEPEST = 100
_KINDS = {
    "define-gate": "gate",
    "define-basic-event": "basic-event",
    "define-house-event": "house-event",
    "define-parameter": "parameter",
    "define-CCF-group": "CCF-group",
}


@dataclass(frozen=True, slots=True)
class Definition:
    """What one element defines.

    `name` is its own name where it is public and its path (``tree.component.name``) where it is private; `scope` is
    the path of the container that it stands in, and empty at the model's own level.
    """

    kind: str
    name: str
    scope: str
    element: Element


@dataclass(slots=True)
class Table:
    """Definitions that must differ in name: by name and by path."""

    named: dict[str, Definition] = field(default_factory=dict)
    paths: dict[str, Definition] = field(default_factory=dict)

    def find(self, reference: str, scope: str, kind: str) -> Definition | None:
        """Gives what a reference in a container means.

        That is what the container has, else what is public, else by the whole path, else what a container around it
        has. The first three are SCRAM's order, which knows no other; the format allows the last.
        """
        places = [(self.paths, f"{scope}.{reference}"), (self.named, reference), (self.paths, reference)]
        for table, name in places:
            found = table.get(name)
            if found and kind in (found.kind, "event"):
                return found
        around = scope.rpartition(".")[0]
        return self.find(reference, around, kind) if around else None


class Names:
    """All definitions of some documents that make one model, in their order.

    Notes
    -----
    What a component or one of its definitions says of its ``role`` holds for what is in it; a fault tree is public.
    Gates, basic events and house events share their names; parameters and common-cause groups have their own.
    """

    def __init__(self, documents: Sequence[Element]) -> None:
        self.problems: list[Problem] = []
        self.events = Table()
        self._tables = {kind: Table() for kind in ("parameter", "CCF-group", "container")}
        for document in documents:
            if document.tag in ("opsa-mef", "open-psa"):
                self._gather(document)
            else:
                message = f"<{document.tag}> is not an Open-PSA document"
                self._problem(document, message, "the root element must be <opsa-mef>")

    def of(self, kind: str) -> Iterator[Definition]:
        """Gives the definitions of a kind."""
        return (one for one in self._tables.get(kind, self.events).named.values() if one.kind == kind)

    def parameter(self, reference: str, scope: str) -> Definition | None:
        return self._tables["parameter"].find(reference, scope, "parameter")

    def _problem(self, element: Element, message: str, hint: str) -> None:
        self.problems.append(problem(element, message, hint))

    def _gather(self, document: Element) -> None:
        stack = [(document, "", False)]
        while stack:
            element, scope, private = stack.pop()
            role = text(element, "role")
            if role and role not in ("private", "public"):
                self._problem(element, f"invalid role={role!r}", "use public or private")
            private = role == "private" if role else private
            if element.tag in _CONTAINERS:
                if element.tag.startswith("define-"):
                    scope = self._new("container", element, scope, private)
                if scope.count(".") > _DEEPEST:
                    message = f"components are nested more than {_DEEPEST} deep"
                    self._problem(element, message, "reduce the nesting")
                    continue
                stack.extend((child, scope, private) for child in reversed(parts(element)))
            elif element.tag in _KINDS:
                self._new(_KINDS[element.tag], element, scope, private)
                for member in members(element) if element.tag == "define-CCF-group" else ():
                    self._new("basic-event", member, scope, private)
            else:
                known = "gates, basic and house events, parameters, common-cause groups"
                self._problem(
                    element, f"<{element.tag}> is not supported", f"supported in fault trees: {known}"
                )

    def _new(self, kind: str, element: Element, scope: str, private: bool) -> str:
        """Enters a definition under its name and its path; gives the path."""
        name = text(element, "name")
        path = f"{scope}.{name}" if scope else name
        if not name:
            self._problem(element, f"<{element.tag}> has no name", 'add name="…"')
            return path
        if private and not scope:
            self._problem(element, f"{name!r} is private but outside any fault tree", "make it public")
        table = self._tables.get(kind, self.events)
        known = path if private or kind == "container" else name
        before = table.named.get(known) or table.paths.get(path)
        if before:
            where = f"{before.element.file}:{before.element.line}"
            self._problem(element, f"{known!r} is defined twice", f"also defined in {where}")
            return path
        table.named[known] = table.paths[path] = Definition(kind, known, scope, element)
        return path


def members(group: Element) -> list[Element]:
    """Gives the members that a common-cause group names."""
    return [member for child in group.children if child.tag == "members" for member in parts(child)]
