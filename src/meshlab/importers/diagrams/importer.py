"""Import a design from a diagram, or from Markdown with diagrams, tables or lists."""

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
    """The importer for Mermaid and PlantUML diagrams, standalone or in Markdown.

    Diagrams define the machines, their locations and their workloads. Tables add machine details, and prose
    adds cluster-wide settings. Unrecognised elements are skipped and listed.
    """

    name = "a Mermaid or PlantUML diagram, standalone or in Markdown"

    def recognises(self, file: str, text: str) -> bool:
        """Accept any text, as the fallback importer. `read` reports a missing diagram."""
        return True

    def read(self, text: str, file: str, said_as: Mapping[str, str]) -> Stated:
        """Import the diagrams and prose. Raise `InputError` if they contain no machines."""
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
        prose = Words(document.words, name)
        diagram_specs: list[Stated] = []
        for diagram in document.diagrams:
            diagram_specs.append(self._drawn(diagram, prose, file, said_as))
            if diagram_specs[-1].parts:
                few_enough((len(spec.of(Machine)) for spec in diagram_specs), file)
        diagram_specs = list(with_doubles_doubted(_of_one_cluster(diagram_specs)))
        machines = [part for spec in diagram_specs for part in spec.of(Machine)]
        tables = beside(rows, machines)
        if not any(spec.parts for spec in (*diagram_specs, tables)):
            skipped = "; ".join(text for spec in diagram_specs for text in spec.left_out[:5])
            hint = "name machine boxes like cp-1 or worker-1"
            raise InputError.single(
                file, f"no machines found in the diagram ({skipped})", hint, document.diagrams[0].line
            )
        has_external_vault = any(VAULT.search(row.name) and not row.get("role") for row in rows)
        prose_spec = replace(prose.stated(vault=not has_external_vault), sketch=True)
        return merge(
            [
                *diagram_specs,
                tables,
                _sized(machines, diagram_specs, prose),
                replace(printed, parts=()),
                prose_spec,
            ]
        )

    def _drawn(self, diagram: Diagram, words: Words, file: str, said_as: Mapping[str, str]) -> Stated:
        """Import one diagram, listing any unreadable or unsupported content as skipped."""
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
    """Skip diagrams whose control plane differs from that of the most detailed diagram."""

    def find_control_planes(one: Stated) -> list[Part]:
        return [part for part in one.of(Machine) if part.get("role") == "control-plane" and part.named]

    def detail_score(one: Stated) -> tuple[int, int]:
        return sum("address" in part.said for part in one.of(Machine)), len(one.of(Machine))

    first = max((spec for spec in drawn if find_control_planes(spec)), key=detail_score, default=Stated())
    selected = []
    for spec in drawn:
        control_planes = find_control_planes(spec)
        if control_planes and not any(
            same_machine(part, other) for part in control_planes for other in find_control_planes(first)
        ):
            names = ", ".join(part.name for part in control_planes[:3])
            reason = "it shows a different cluster, or the imported cluster with different machine names"
            spec = Stated(
                left_out=(*spec.left_out, f"{control_planes[0].where}: the diagram with {names}: {reason}")
            )
        selected.append(spec)
    return selected


def _sized(machines: Sequence[Part], drawn: Sequence[Stated], words: Words) -> Stated:
    """Take instance types from the prose for AWS machines whose labels have none."""
    aws_sites = {site.name for spec in drawn for site in spec.of(Site) if site.get("place") == "aws-region"}
    types = words.instance_types()
    return Stated(
        tuple(
            Part(Machine, part.name, {"instance_type": types[part.get("role")]}, words.file)
            for part in machines
            if part.get("site") in aws_sites and part.get("role") in types and not part.get("instance_type")
        )
    )
