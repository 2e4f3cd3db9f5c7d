"""Imports a design that was written for people: Markdown with drawings, tables or lists, or a bare drawing."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from meshlab.importers import plantuml
from meshlab.importers.diagrams.host_lists.lists import items
from meshlab.importers.diagrams.host_lists.printed import printed_nodes
from meshlab.importers.diagrams.host_lists.tables import beside, listed, same_machine
from meshlab.importers.diagrams.kinds import VAULT
from meshlab.importers.diagrams.reading import read_drawing
from meshlab.importers.diagrams.twice import with_doubles_doubted
from meshlab.importers.diagrams.words import Words
from meshlab.importers.markdown import Diagram, diagrams
from meshlab.importers.mermaid import read
from meshlab.importers.partial_spec import Part, Stated, few_enough, merge
from meshlab.model.components import Machine, Site
from meshlab.model.errors import InputError


class Drawn:
    """Markdown with ```` ```mermaid ```` flowcharts, or a file that is one.

    The drawings say which machines there are, where, and what runs on them; a table of machines says more of each, and
    the words around them what they share. What neither says is assumed, from the reference cluster, and listed in the
    gaps; what is in a drawing and is not understood is left out, and listed too.
    """

    name = "a Mermaid or PlantUML diagram, standalone or in Markdown"

    def recognises(self, file: str, text: str) -> bool:
        """Takes every text: one without a flowchart gets a message that says so."""
        return True

    def read(self, text: str, file: str, said_as: Mapping[str, str]) -> Stated:
        """Gives what the drawings and the words around them state.

        Raises
        ------
        InputError
            There is no drawing that can be read, or no machine in any.
        """
        document = diagrams(text, file)
        rows = listed(document.words, Path(file).name)
        printed = printed_nodes(document.words, Path(file).name)
        if not any(row.get("role") for row in rows):
            rows = printed.parts or (*rows, *items(document.words, Path(file).name))
        if not document.diagrams and not any(row.get("role") for row in rows):
            raise InputError.single(
                file,
                "no diagram found",
                "add a Mermaid flowchart, or a table or list of hosts and roles",
                1,
            )
        name = Path(file).name
        words = Words(document.words, name)
        drawn: list[Stated] = []
        for diagram in document.diagrams:
            drawn.append(self._drawn(diagram, words, file, said_as))
            if drawn[-1].parts:
                few_enough((len(one.of(Machine)) for one in drawn), file)
        drawn = list(with_doubles_doubted(_of_one_cluster(drawn)))
        machines = [part for one in drawn for part in one.of(Machine)]
        tables = beside(rows, machines)
        if not any(one.parts for one in (*drawn, tables)):
            said = "; ".join(text for one in drawn for text in one.left_out[:5])
            hint = "name machine boxes like cp-1 or worker-1"
            raise InputError.single(
                file, f"no machines found in the diagram ({said})", hint, document.diagrams[0].line
            )
        beside_it = any(VAULT.search(row.name) and not row.get("role") for row in rows)
        spoken = replace(words.stated(vault=not beside_it), sketch=True)
        return merge([*drawn, tables, _sized(machines, drawn, words), replace(printed, parts=()), spoken])

    def _drawn(self, diagram: Diagram, words: Words, file: str, said_as: Mapping[str, str]) -> Stated:
        """What one drawing states; what of it cannot be read, or is of another kind, is left out by name."""
        name = Path(file).name
        try:
            reader = plantuml.read if diagram.kind == plantuml.KIND else read
            chart = reader(diagram.text, name, diagram.line)
        except InputError as error:
            return Stated(left_out=tuple(f"{p.file}:{p.line}: {p.message}" for p in error.problems))
        stated = read_drawing(chart, words, name, said_as)
        unread = tuple(f"{name}:{problem.line}: {problem.message}" for problem in chart.unread)
        empty = () if stated.parts else (f"{name}:{diagram.line}: the diagram contains no machines",)
        return replace(stated, left_out=(*stated.left_out, *unread, *empty))


def _of_one_cluster(drawn: list[Stated]) -> list[Stated]:
    """The drawings without machines of those whose control plane is another than that of the one that says most."""

    def masters(one: Stated) -> list[Part]:
        return [part for part in one.of(Machine) if part.get("role") == "control-plane" and part.named]

    def says(one: Stated) -> tuple[int, int]:
        return sum("address" in part.said for part in one.of(Machine)), len(one.of(Machine))

    first = max((one for one in drawn if masters(one)), key=says, default=Stated())
    kept = []
    for one in drawn:
        own = masters(one)
        if own and not any(same_machine(part, other) for part in own for other in masters(first)):
            called = ", ".join(part.name for part in own[:3])
            why = "it shows a different cluster, or the imported cluster with different machine names"
            one = Stated(left_out=(*one.left_out, f"{own[0].where}: the diagram with {called}: {why}"))
        kept.append(one)
    return kept


def _sized(machines: Sequence[Part], drawn: Sequence[Stated], words: Words) -> Stated:
    """The instance types that the words name for machines on AWS whose boxes name none."""
    there = {site.name for one in drawn for site in one.of(Site) if site.get("place") == "aws-region"}
    types = words.instance_types()
    return Stated(
        tuple(
            Part(Machine, part.name, {"instance_type": types[part.get("role")]}, words.file)
            for part in machines
            if part.get("site") in there and part.get("role") in types and not part.get("instance_type")
        )
    )
