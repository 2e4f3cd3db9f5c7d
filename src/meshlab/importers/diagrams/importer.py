"""Import a design from a diagram, or from Markdown with diagrams, tables or lists."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from meshlab.base.errors import InputError
from meshlab.importers import plantuml
from meshlab.importers.diagrams.duplicates import flag_possible_duplicates
from meshlab.importers.diagrams.host_lists.kubectl_output import parse_pasted_nodes
from meshlab.importers.diagrams.host_lists.lists import parse_host_lists
from meshlab.importers.diagrams.host_lists.tables import (
    is_same_machine,
    match_rows_to_diagram,
    parse_host_tables,
)
from meshlab.importers.diagrams.interpreter import interpret_diagram
from meshlab.importers.diagrams.kinds import VAULT
from meshlab.importers.diagrams.prose import DesignProse
from meshlab.importers.markdown import Diagram, extract_diagrams
from meshlab.importers.mermaid import read
from meshlab.importers.partial_spec import PartialComponent, PartialSpec, check_machine_limit, merge
from meshlab.model.components import Machine, Site


class DiagramImporter:
    """The importer for Mermaid and PlantUML diagrams, standalone or in Markdown.

    Diagrams define the machines, their locations and their workloads. Tables add machine details, and prose
    adds cluster-wide settings. Unrecognised elements are skipped and listed.
    """

    name = "a Mermaid or PlantUML diagram, standalone or in Markdown"

    def recognises(self, file: str, text: str) -> bool:
        """Accept any text, as the fallback importer. `read` reports a missing diagram."""
        return True

    def read(self, text: str, file: str, element_kinds: Mapping[str, str]) -> PartialSpec:
        """Import the diagrams and prose. Raise `InputError` if they contain no machines.

        `element_kinds` maps the ids or labels of diagram elements to the kinds that the user assigned with ``--as``.
        """
        document = extract_diagrams(text, file)
        name = Path(file).name
        rows = parse_host_tables(document.prose, name)
        kubectl_spec = parse_pasted_nodes(document.prose, name)
        if not any(row.get("role") for row in rows):
            rows = kubectl_spec.components or (*rows, *parse_host_lists(document.prose, name))
        if not document.diagrams and not any(row.get("role") for row in rows):
            hint = "add a Mermaid flowchart, or a table or list of hosts and roles"
            raise InputError.single(file, "no diagram found", hint, 1)
        prose = DesignProse(document.prose, name)
        diagram_specs: list[PartialSpec] = []
        for diagram in document.diagrams:
            diagram_specs.append(self._import_diagram(diagram, prose, name, element_kinds))
            if diagram_specs[-1].components:
                check_machine_limit((len(spec.find_all(Machine)) for spec in diagram_specs), file)
        diagram_specs = list(flag_possible_duplicates(_keep_single_cluster(diagram_specs)))
        machines = [machine for spec in diagram_specs for machine in spec.find_all(Machine)]
        tables = match_rows_to_diagram(rows, machines)
        if not any(spec.components for spec in (*diagram_specs, tables)):
            skipped = "; ".join(text for spec in diagram_specs for text in spec.left_out[:5])
            hint = "name machine boxes like cp-1 or worker-1"
            raise InputError.single(
                file, f"no machines found in the diagram ({skipped})", hint, document.diagrams[0].line
            )
        has_external_vault = any(VAULT.search(row.name) and not row.get("role") for row in rows)
        prose_spec = replace(prose.build_spec(vault=not has_external_vault), is_sketch=True)
        instance_types = _instance_types_from_prose(machines, diagram_specs, prose)
        return merge(
            [*diagram_specs, tables, instance_types, replace(kubectl_spec, components=()), prose_spec]
        )

    def _import_diagram(
        self, diagram: Diagram, prose: DesignProse, name: str, element_kinds: Mapping[str, str]
    ) -> PartialSpec:
        """Import one diagram of the file `name`, listing any unreadable or unsupported content as skipped."""
        try:
            reader = plantuml.read if diagram.kind == plantuml.KIND else read
            chart = reader(diagram.text, name, diagram.line)
        except InputError as error:
            return PartialSpec(left_out=tuple(f"{p.file}:{p.line}: {p.message}" for p in error.problems))
        partial_spec = interpret_diagram(chart, prose, name, element_kinds)
        syntax_notes = tuple(f"{name}:{problem.line}: {problem.message}" for problem in chart.unread)
        empty_notes = (
            () if partial_spec.components else (f"{name}:{diagram.line}: the diagram contains no machines",)
        )
        return replace(partial_spec, left_out=(*partial_spec.left_out, *syntax_notes, *empty_notes))


def _keep_single_cluster(diagram_specs: list[PartialSpec]) -> list[PartialSpec]:
    """Skip diagrams whose control plane differs from that of the most detailed diagram."""

    def find_control_planes(diagram_spec: PartialSpec) -> list[PartialComponent]:
        return [
            machine
            for machine in diagram_spec.find_all(Machine)
            if machine.get("role") == "control-plane" and machine.has_explicit_name
        ]

    def detail_score(diagram_spec: PartialSpec) -> tuple[int, int]:
        machines = diagram_spec.find_all(Machine)
        return sum("address" in machine.fields for machine in machines), len(machines)

    primary_spec = max(
        (spec for spec in diagram_specs if find_control_planes(spec)), key=detail_score, default=PartialSpec()
    )
    selected = []
    for spec in diagram_specs:
        control_planes = find_control_planes(spec)
        if control_planes and not any(
            is_same_machine(machine, other)
            for machine in control_planes
            for other in find_control_planes(primary_spec)
        ):
            names = ", ".join(machine.name for machine in control_planes[:3])
            reason = "it shows a different cluster, or the imported cluster with different machine names"
            spec = PartialSpec(
                left_out=(*spec.left_out, f"{control_planes[0].location}: the diagram with {names}: {reason}")
            )
        selected.append(spec)
    return selected


def _instance_types_from_prose(
    machines: Sequence[PartialComponent], diagram_specs: Sequence[PartialSpec], prose: DesignProse
) -> PartialSpec:
    """Take instance types from the prose for AWS machines whose labels have none."""
    aws_sites = {
        site.name
        for spec in diagram_specs
        for site in spec.find_all(Site)
        if site.get("place") == "aws-region"
    }
    types = prose.instance_types()
    return PartialSpec(
        tuple(
            PartialComponent(Machine, machine.name, {"instance_type": types[machine.get("role")]}, prose.file)
            for machine in machines
            if machine.get("site") in aws_sites
            and machine.get("role") in types
            and not machine.get("instance_type")
        )
    )
