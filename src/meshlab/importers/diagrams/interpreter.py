"""Interpret one parsed diagram as machines, sites, workloads and links.

A frame is a subgraph, and a box is a node or a subgraph. A gap is a note that records an assumption for the user.
"""

import re
from collections.abc import Iterator, Mapping
from itertools import product
from typing import Any

from meshlab.importers.diagrams import kinds
from meshlab.importers.diagrams.clusters import find_cluster_frames
from meshlab.importers.diagrams.hosts import find_hosts, find_role_boxes
from meshlab.importers.diagrams.label_fields import (
    expand_short_address,
    find_addresses,
    parse_link_fields,
    parse_machine_fields,
)
from meshlab.importers.diagrams.names import (
    MachineNames,
    detect_role,
    expand_machines,
    parse_machine_names,
    parse_unnumbered_name,
    primary_role,
    slug,
)
from meshlab.importers.diagrams.prose import DesignProse
from meshlab.importers.diagrams.sites import SiteResolver
from meshlab.importers.diagrams.tree import Box, DiagramTree
from meshlab.importers.mermaid import Edge, Flowchart, Node, Subgraph
from meshlab.importers.partial_spec import (
    PartialComponent,
    PartialSpec,
    UnclassifiedItem,
    check_machine_limit,
    merge_duplicates,
)
from meshlab.model import components as model

_AUTO_SCALING_PATTERN = re.compile(r"\bASG\b|auto ?scaling", re.IGNORECASE)
_OMNI_ENDPOINT_PATTERN = re.compile(r"(?:https://)?([\w-]+(?:\.[\w-]+)*\.siderolabs\.(?:io|com))")
_LEGEND = re.compile(r"\W*(?:legend|key)\W*", re.IGNORECASE)
_PORT = re.compile(r"(?<!\d):(\d{2,5})\b|\bport (\d{2,5})\b")
_EXPORTED_LINK_LABEL = re.compile(r"link \d[\d.]* ms")
"""The label that `to_mermaid` gives a link. Such an edge is not kept as an arrow to review."""
_MAX_PAIRS = 400
_MAX_TITLES = 5


def interpret_diagram(
    chart: Flowchart, prose: DesignProse, file: str, kind_overrides: Mapping[str, str]
) -> PartialSpec:
    """Return the partial spec of a diagram, which is empty if the diagram has no machines.

    `prose` supplies details that the diagram omits. `file` is used in source locations. `kind_overrides` maps
    box ids or labels to the user's choice from `kinds.ASSIGNABLE_KINDS`.
    """
    machine_names = (
        parse_machine_names(box.label) or parse_machine_names(box.id) for box in DiagramTree(chart).boxes
    )
    check_machine_limit((len(parsed.names) for parsed in machine_names if parsed), file)
    return _DiagramInterpreter(chart, prose, file, kind_overrides).run()


class _DiagramInterpreter:
    def __init__(
        self, chart: Flowchart, prose: DesignProse, file: str, kind_overrides: Mapping[str, str]
    ) -> None:
        self.chart = chart
        self.prose = prose
        self.file = file
        self.tree = DiagramTree(chart)
        self.kind_overrides = {
            box.id: kind for box in self.tree.boxes for kind in _find_override(box, kind_overrides)
        }
        for frame in chart.subgraphs:
            if _LEGEND.fullmatch(frame.label):
                self.kind_overrides.setdefault(frame.id, "nothing")
            if self.kind_overrides.get(frame.id) == "nothing":
                self.kind_overrides |= dict.fromkeys(self.tree.find_ids_within(frame), "nothing")
        self.hosts = find_hosts(self.tree, self.kind_overrides)
        self.clusters = find_cluster_frames(self.tree, self.hosts)
        for frame in self.clusters[1:]:
            self.kind_overrides |= dict.fromkeys(self.tree.find_ids_within(frame), "nothing")
        if self.clusters:
            self.hosts = find_hosts(self.tree, self.kind_overrides)
        self.roles, _ = find_role_boxes(self.tree)
        self.sites = SiteResolver(self.tree, prose.text, file)
        self.components: list[PartialComponent] = []
        self.left_out: list[str] = []
        self.questions: list[UnclassifiedItem] = []
        self.names: dict[str, tuple[str, ...]] = {}  # The component names of each imported box, by box id.

    def run(self) -> PartialSpec:
        if not self.hosts:
            return PartialSpec()
        self._add_machines()
        for frame in self.chart.subgraphs:
            self._add_frame(frame)
        for node in self.chart.nodes:
            self._add_infrastructure(node)
        for node in self.chart.nodes:
            self._report_skipped_node(node)
        for frame in self.chart.subgraphs:
            self._report_skipped_frame(frame)
        links, drawn = self._convert_edges()
        parts = (*self.sites.parts.values(), *self.sites.zones.values(), *self.components, *links)
        labels = [box.label for box in self.tree.boxes if self.kind_overrides.get(box.id) != "nothing"]
        label_spec = DesignProse(
            ";\n\n".join(label.replace("\n", "; ") for label in labels), self.file
        ).build_spec()
        return PartialSpec(
            merge_duplicates(parts),
            label_spec.versions,
            label_spec.networks,
            label_spec.settings,
            drawn=drawn,
            left_out=tuple(self.left_out),
            questions=tuple(self.questions),
            field_locations=dict.fromkeys(
                (*label_spec.versions, *label_spec.networks, *label_spec.settings), self.file
            ),
            gaps=(*label_spec.gaps, *self._external_etcd_gaps()),
        )

    def _external_etcd_gaps(self) -> Iterator[str]:
        """Yield a gap if the diagram has dedicated etcd hosts with their own addresses."""
        etcd_hosts = [
            node
            for node in self.chart.nodes
            if node.id not in self.names and kinds.ETCD_HOST.match(node.label) and find_addresses(node.label)
        ]
        if etcd_hosts:
            yield kinds.describe_external_etcd(
                [node.label.split("\n")[0] for node in etcd_hosts], self._locate(etcd_hosts[0])
            )

    # -- machines

    def _add_machines(self) -> None:
        boxes = [box for box in self.tree.boxes if box.id in self.hosts]
        boxes.sort(key=lambda box: box.line)
        located_boxes = [(box, *self.sites.locate(box)) for box in boxes]
        box_by_name: dict[str, Box] = {}
        for box, site, zone in located_boxes:
            site = site or self.sites.default_site()
            zone = zone or (self.sites.zone_from_prose(site) if site else "")
            names = self.hosts[box.id].names
            self.names[box.id] = names
            for name in names:
                if name in box_by_name:
                    self._skip(box, f"duplicate of machine {name} on line {box_by_name[name].line}; merged")
                box_by_name.setdefault(name, box)
            self._add_machine(box, self.hosts[box.id], site, zone)

    def _add_machine(self, box: Box, machine_names: MachineNames, site: str, zone: str) -> None:
        contents = self.tree.descendants(box) if isinstance(box, Subgraph) else []
        text = "\n".join((box.label, *(child.label for child in contents)))
        fields: dict[str, Any] = {"site": site, "zone": zone, **parse_machine_fields(box.label)}
        if "address" not in fields:
            fields["address"] = expand_short_address(
                box.label, [frame.label for frame in self.tree.ancestors(box)]
            )
        gaps: list[str] = []
        if machine_names.from_count:
            gaps.append(
                f"name: the design gives only a machine count; generated the names {machine_names.names[0]} …"
            )
        if machine_names.count_unknown:
            gaps.append("machines: the design mentions several without a count; assuming one")
        if len(machine_names.names) > 1:
            gaps += _resolve_group_sizes(box.label, fields, len(machine_names.names))
        role = machine_names.role or self._infer_role(box)
        frame_names = (parse_unnumbered_name(frame.label) for frame in self.tree.ancestors(box))
        frame_role = next((parsed.role for parsed in frame_names if parsed and parsed.role), role)
        if role and frame_role != role:
            gaps.append(
                f"role: the name suggests {role}, the enclosing group {frame_role}; using the group's"
            )
            role = frame_role
        fields = {key: value for key, value in fields.items() if value != ""}
        where = self._locate(box)
        is_named = not machine_names.from_count and not machine_names.count_unknown
        machines = expand_machines(machine_names.names, role, fields, where, is_named=is_named)
        self.components += [machine.with_gaps(*gaps) for machine in machines]
        self._add_known_workloads(text, machine_names.names, where)
        for child in (o for o in contents if isinstance(o, Node)):
            self.names[child.id] = machine_names.names
            self._add_application(child, machine_names.names)

    def _infer_role(self, box: Box) -> str:
        """Infer a machine's role from its label, or from the nearest frame that mentions one."""
        for text in (box.label, *(f"{frame.label} {frame.id}" for frame in self.tree.ancestors(box))):
            if role := primary_role(text):
                return role
        return "control-plane" if re.search(r"\bserver\b", box.label, re.IGNORECASE) else ""

    def _add_known_workloads(self, text: str, machines: tuple[str, ...], where: str) -> None:
        if kinds.ETCD.search(text):
            self.components.append(PartialComponent(model.RaftGroup, "etcd", {"voters": machines}, where))
        if kinds.VAULT.search(text):
            fields = {"role": "vault", "machines": machines}
            self.components.append(PartialComponent(model.Workload, "vault-server", fields, where))
        for blockchain in kinds.find_blockchains(text):
            fields = {"role": blockchain, "machines": machines}
            mismatch = f"role: {blockchain.capitalize()} appears in the diagram but not in the text"
            gap = f"{mismatch}; following the diagram"
            gaps = () if not self.prose.text.strip() or self.prose.affirms(blockchain) else (gap,)
            self.components.append(PartialComponent(model.Workload, blockchain, fields, where, gaps))

    def _add_application(self, box: Node, machines: tuple[str, ...]) -> None:
        """Import any other box inside a machine as an application."""
        line = box.label.split("\n", 1)[0]
        leading_lines = " ".join(box.label.split("\n")[:2])
        known_software = (kinds.ETCD, kinds.VAULT, kinds.SYSTEM_SOFTWARE, *kinds.BLOCKCHAIN_PATTERNS.values())
        name = slug(line)[:50]
        if re.match(r"pods?\b", line, re.IGNORECASE):
            self._skip(box, "a pod with no recognised workload")
        elif name and not any(pattern.search(f"{leading_lines} {box.id}") for pattern in known_software):
            fields = {"machines": machines}
            self.components.append(PartialComponent(model.Application, name, fields, self._locate(box)))

    # -- everything else

    def _add_frame(self, frame: Subgraph) -> None:
        machines = self._machines_within(frame)
        if frame.id in self.names or any(
            ancestor.id in self.hosts for ancestor in self.tree.ancestors(frame)
        ):
            return
        if self._is_overlay(frame):
            self._add_overlay(frame)
        elif not machines:
            return
        elif frame.id in self.sites.frames:
            self.names[frame.id] = (self.sites.frames[frame.id],)
            if detect_role(f"{frame.label} {frame.id}") or _AUTO_SCALING_PATTERN.search(frame.label):
                self._add_group(frame, machines)
        else:
            all_machines = {name for machine_names in self.hosts.values() for name in machine_names.names}
            if len(set(machines)) < len(all_machines) or self._is_inside_site(frame):
                self._add_group(frame, machines)

    def _report_skipped_frame(self, frame: Subgraph) -> None:
        """Report a frame once if none of its contents were imported."""
        descendants = self.tree.descendants(frame)
        if frame in self.clusters[1:]:
            primary = self.clusters[0]
            self._skip(
                frame,
                f"a spec holds one cluster, and {primary.label.split(chr(10))[0]!r} was imported; to import this one "
                f"instead, pass `--as {primary.id}=nothing`",
            )
        elif self._is_skipped(frame) and not any(map(self._is_skipped, self.tree.ancestors(frame))):
            titles = [box.label.split("\n")[0][:30] for box in descendants if isinstance(box, Node)]
            contents = f"{', '.join(titles[:_MAX_TITLES])}{', …' * (len(titles) > _MAX_TITLES)}"
            self._skip(frame, f"contains no machines ({contents})" if titles else "empty group")

    def _is_inside_site(self, frame: Subgraph) -> bool:
        return any(ancestor.id in self.sites.frames for ancestor in self.tree.ancestors(frame))

    def _add_group(self, frame: Subgraph, machines: tuple[str, ...]) -> None:
        """Add a machine group, named after its members' role or the frame's title."""
        roles = {
            component.get("role")
            for component in self.components
            if component.kind is model.Machine and component.name in machines
        }
        role_name = (
            {"control-plane": "control-plane", "worker": "workers"}.get(*roles) if len(roles) == 1 else None
        )
        title = re.sub(r"\d+(?:\.\d+){3}\S*", "", frame.label.split("(")[0]).lower()
        title_name = slug(title)[:40]
        used_names = {name for names in self.names.values() for name in names}
        name = next(
            (n for n in (role_name, title_name, f"{title_name}-{frame.line}") if n and n not in used_names),
            f"group-{frame.line}",
        )
        technology = "autoscaling-group" if _AUTO_SCALING_PATTERN.search(frame.label) else "pool"
        fields = {"technology": technology, "machines": tuple(dict.fromkeys(machines))}
        self._add(frame, model.MachineGroup, name, fields)

    def _add_infrastructure(self, node: Node) -> None:
        if node.id in self.names:
            return
        match self._kind(node):
            case "omni":
                self._add_omni(node)
            case "discovery":
                self._add(node, model.Discovery, "discovery", {})
            case "overlay":
                self._add_overlay(node)
            case "load-balancer":
                self._add_load_balancer(node)

    def _add(self, box: Box, kind: type[model.Component], name: str, fields: Mapping[str, Any]) -> None:
        """Add the component that a box stands for."""
        self.names[box.id] = (name,)
        self.components.append(PartialComponent(kind, name, fields, self._locate(box)))

    def _report_skipped_node(self, node: Node) -> None:
        """Report why a node was skipped, unless its whole frame was."""
        if node.id in self.names or any(map(self._is_skipped, self.tree.ancestors(node))):
            return
        match self._kind(node):
            case "load-balancer":
                self._skip(node, "a load balancer without an arrow to a machine")
            case kind if kind in kinds.SKIP_REASONS:
                self._skip(node, kinds.SKIP_REASONS[kind])
            case _ if node.id in self.roles:
                self._skip(node, "used only as the role of the machines it points to")
            case _ if kinds.ETCD.search(node.label) or kinds.SYSTEM_SOFTWARE.search(node.label):
                self._skip(node, "a standard part of every control plane, so it needs no entry in the spec")
            case _:
                self.questions.append(UnclassifiedItem(node.id, node.label, node.line))
                self._skip(node, "unrecognised box; set its type with `--as`")

    def _kind(self, node: Node) -> str:
        return self.kind_overrides.get(node.id) or kinds.classify_box(node)

    def _is_skipped(self, frame: Subgraph) -> bool:
        """Return whether neither a frame nor any of its contents was imported."""
        return self.names.keys().isdisjoint(self.tree.find_ids_within(frame))

    def _is_overlay(self, box: Box) -> bool:
        if box.id in self.kind_overrides:
            return self.kind_overrides[box.id] == "overlay"
        return bool(kinds.OVERLAY.search(f"{box.label} {box.id}"))

    def _add_overlay(self, box: Box) -> None:
        prefix = DesignProse(box.label).prefix()
        self._add(box, model.Overlay, "kubespan", {"claimed_prefix": prefix} if prefix else {})

    def _add_omni(self, node: Node) -> None:
        fields: dict[str, Any] = {
            "hosted": "self" if re.search(r"self[- ]?host", node.label, re.I) else "saas"
        }
        if endpoint := _OMNI_ENDPOINT_PATTERN.search(node.label):
            fields["endpoint"] = f"https://{endpoint[1]}"
        omni_holds_keys = self.prose.omni_holds_keys()
        if omni_holds_keys is not None:
            fields["disk_encryption"] = omni_holds_keys
        self._add(node, model.Orchestrator, "omni", fields)

    def _add_load_balancer(self, node: Node) -> None:
        """Add a load balancer whose targets follow its arrows. A virtual IP prefers control-plane nodes."""
        control_planes = {
            component.name for component in self.components if component.get("role") == "control-plane"
        }
        outgoing: list[str] = []
        incoming: list[str] = []
        for edge in self.chart.edges:
            if edge.source == node.id:
                outgoing += self._machines_at(edge.target)
            if edge.target == node.id:
                incoming += self._machines_at(edge.source)
        connected_control_planes = [name for name in (*outgoing, *incoming) if name in control_planes]
        targets = outgoing
        if kinds.classify_load_balancer(node.label) == "vip":
            siblings = [
                name for frame in self.tree.ancestors(node)[:1] for name in self._machines_at(frame.id)
            ]
            targets = (
                connected_control_planes or outgoing or [name for name in siblings if name in control_planes]
            )
        if not targets:
            return
        name = slug(node.label.split("\n")[0].split("(")[0])[:40] or node.id
        fields: dict[str, Any] = {
            "technology": kinds.classify_load_balancer(node.label),
            "targets": tuple(dict.fromkeys(targets)),
        }
        if addresses := find_addresses(node.label):
            fields["address"] = addresses[0]
        ports = tuple(int(a or b) for a, b in _PORT.findall(node.label))
        if ports or not control_planes & set(targets):
            fields["ports"] = ports or (443,)
        self._add(node, model.LoadBalancer, name, fields)

    def _machines_at(self, id_: str) -> tuple[str, ...]:
        """Return the machines of a box, or all machines inside a frame."""
        if id_ in self.hosts:
            return self.hosts[id_].names
        frame = next((frame for frame in self.chart.subgraphs if frame.id == id_), None)
        return self._machines_within(frame) if frame else ()

    def _machines_within(self, frame: Subgraph) -> tuple[str, ...]:
        contents = self.tree.descendants(frame)
        return tuple(name for box in contents if box.id in self.hosts for name in self.hosts[box.id].names)

    # -- arrows

    def _convert_edges(self) -> tuple[list[PartialComponent], tuple[model.DrawnEdge, ...]]:
        links: list[PartialComponent] = []
        arrows: list[model.DrawnEdge] = []
        for edge in self.chart.edges:
            ends = self._edge_locations(edge)
            fields, gaps = parse_link_fields(edge.label)
            if fields and ends:
                a, b = ends
                where = f"{self.file}:{edge.line}"
                links.append(
                    PartialComponent(model.Link, f"{a}--{b}", {"a": a, "b": b, **fields}, where, gaps)
                )
            if not (fields and ends and _EXPORTED_LINK_LABEL.fullmatch(edge.label)):
                arrows += self._expand_edge(edge)
        return links, tuple(dict.fromkeys(arrows))

    def _expand_edge(self, edge: Edge) -> Iterator[model.DrawnEdge]:
        """Yield an arrow for each pair of distinct components that an edge connects."""
        pairs = list(product(self.names.get(edge.source, ()), self.names.get(edge.target, ())))
        if len(pairs) > _MAX_PAIRS:
            self.left_out.append(
                f"{self.file}:{edge.line}: the arrow connects {len(pairs)} pairs; only the first {_MAX_PAIRS} were "
                "imported"
            )
        for source, target in pairs[:_MAX_PAIRS]:
            if source != target:
                yield model.DrawnEdge(source, target, " ".join(edge.label.split()), edge.bidirectional)

    def _edge_locations(self, edge: Edge) -> tuple[str, str] | None:
        """Return the sites or zones that an edge connects, if they differ."""
        machines = {
            component.name: component for component in self.components if component.kind is model.Machine
        }
        places = []
        for end in (edge.source, edge.target):
            for name in self.names.get(end, ())[:1]:
                component = machines.get(name)
                places.append(component.get("site", "") if component else name)
        known_places = {*self.sites.parts, *self.sites.zones}
        return (places[0], places[1]) if len(set(places) & known_places) == 2 else None

    # -- skipped elements

    def _locate(self, box: Box) -> str:
        return f"{self.file}:{box.line}"

    def _skip(self, box: Box, reason: str) -> None:
        first_line = box.label.split("\n")[0][:60]
        description = repr(box.id[:60]) if first_line == box.id else f"{box.id[:60]!r} ({first_line})"
        arrows = sum(box.id in (edge.source, edge.target) for edge in self.chart.edges)
        arrow_note = (
            f", with {arrows} arrow{'s' if arrows > 1 else ''}" if arrows and box.id not in self.names else ""
        )
        self.left_out.append(f"{self._locate(box)}: {description}{arrow_note}: {reason}")


def _resolve_group_sizes(label: str, fields: dict[str, Any], machines: int) -> Iterator[str]:
    """Remove sizes labelled as totals of several machines, and yield a gap for each ambiguous size."""
    is_total = re.search(r"\btotal\b|\btogether\b|\bcombined\b|\bin all\b", label, re.IGNORECASE)
    for key in [key for key in ("cores", "memory") if key in fields]:
        if is_total:
            del fields[key]
        elif not re.search(r"\beach\b|\bper\b|\ba node\b", label, re.IGNORECASE):
            yield f"{key}: the design gives one value for {machines} machines; assuming it is per machine"


def _find_override(box: Box, kind_overrides: Mapping[str, str]) -> list[str]:
    """Look up the user's kind for a box by its id or the first line of its label."""
    keys = (box.id, box.label.split("\n")[0].strip())
    return [kind_overrides[key] for key in keys if key in kind_overrides][:1]
