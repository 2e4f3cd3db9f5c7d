"""What one drawing says: its machines and where they are, what runs on them, what joins them, what is left out."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from itertools import product
from typing import Any

from meshlab.importers.diagrams import kinds
from meshlab.importers.diagrams.clusters import clusters
from meshlab.importers.diagrams.facts import addresses, link_facts, machine_facts, short_address
from meshlab.importers.diagrams.hosts import hosts
from meshlab.importers.diagrams.names import Named, first_role, machines_named, role_of, slug, unnumbered
from meshlab.importers.diagrams.roles import told_by_arrows
from meshlab.importers.diagrams.sites import Sites
from meshlab.importers.diagrams.tree import Box, Tree
from meshlab.importers.diagrams.words import Words
from meshlab.importers.mermaid import Edge, Flowchart, Node, Subgraph
from meshlab.importers.partial_spec import Part, Question, Stated, few_enough, united
from meshlab.model import components as c

_SCALING = re.compile(r"\bASG\b|auto ?scaling", re.IGNORECASE)
_ENDPOINT = re.compile(r"(?:https://)?([\w-]+(?:\.[\w-]+)*\.siderolabs\.(?:io|com))")
_LEGEND = re.compile(r"\W*(?:legend|key)\W*", re.IGNORECASE)
_PORT = re.compile(r"(?<!\d):(\d{2,5})\b|\bport (\d{2,5})\b")
_OURS = re.compile(r"link \d[\d.]* ms")
"""How an exported drawing writes a link: a number, no claim of the design."""
_MOST_PAIRS = 400
_MOST_TITLES = 5


def read_drawing(chart: Flowchart, words: Words, file: str, said_as: Mapping[str, str]) -> Stated:
    """Gives what a drawing states; nothing where no machine is in it.

    Parameters
    ----------
    chart
        The drawing.
    words
        The prose around it, which settles what the drawing leaves open.
    file
        What places are named after.
    said_as
        What a user says that boxes are (`kinds.AS`), by their ids or labels.
    """
    named = (machines_named(box.label) or machines_named(box.id) for box in Tree(chart).boxes)
    few_enough((len(one.names) for one in named if one), file)
    return _Reading(chart, words, file, said_as).run()


class _Reading:
    def __init__(self, chart: Flowchart, words: Words, file: str, said_as: Mapping[str, str]) -> None:
        self.chart = chart
        self.words = words
        self.file = file
        self.tree = Tree(chart)
        self.said_as = {box.id: kind for box in self.tree.boxes for kind in _said(box, said_as)}
        for frame in chart.subgraphs:
            if _LEGEND.fullmatch(frame.label):
                self.said_as.setdefault(frame.id, "nothing")
            if self.said_as.get(frame.id) == "nothing":
                self.said_as |= {box.id: "nothing" for box in self.tree.within(frame)}
        self.hosts = hosts(self.tree, self.said_as)
        self.clusters = clusters(self.tree, self.hosts)
        for frame in self.clusters[1:]:
            self.said_as |= {box.id: "nothing" for box in (frame, *self.tree.within(frame))}
        if self.clusters:
            self.hosts = hosts(self.tree, self.said_as)
        self.roles, _ = told_by_arrows(self.tree)
        self.sites = Sites(self.tree, words.text, file)
        self.parts: list[Part] = []
        self.left_out: list[str] = []
        self.questions: list[Question] = []
        self.names: dict[str, tuple[str, ...]] = {}

    def run(self) -> Stated:
        if not self.hosts:
            return Stated()
        self._machines()
        for frame in self.chart.subgraphs:
            self._frame(frame)
        for node in self.chart.nodes:
            self._known(node)
        for node in self.chart.nodes:
            self._unknown(node)
        for frame in self.chart.subgraphs:
            self._empty(frame)
        links, drawn = self._edges()
        parts = (*self.sites.parts.values(), *self.sites.zones.values(), *self.parts, *links)
        labels = [box.label for box in self.tree.boxes if self.said_as.get(box.id) != "nothing"]
        spoken = Words(";\n\n".join(label.replace("\n", "; ") for label in labels), self.file).stated()
        return Stated(
            united(parts),
            spoken.versions,
            spoken.networks,
            spoken.settings,
            drawn=drawn,
            left_out=tuple(self.left_out),
            questions=tuple(self.questions),
            places=dict.fromkeys((*spoken.versions, *spoken.networks, *spoken.settings), self.file),
            doubts=(*spoken.doubts, *self._etcd_apart()),
        )

    def _etcd_apart(self) -> Iterator[str]:
        """A doubt where hosts with addresses of their own are called after etcd."""
        apart = [
            node
            for node in self.chart.nodes
            if node.id not in self.names and kinds.ETCD_HOST.match(node.label) and addresses(node.label)
        ]
        if apart:
            yield kinds.etcd_apart([node.label.split("\n")[0] for node in apart], self._at(apart[0]))

    # -- machines

    def _machines(self) -> None:
        boxes = [box for box in self.tree.boxes if box.id in self.hosts]
        boxes.sort(key=lambda box: box.line)
        placed = [(box, *self.sites.of(box)) for box in boxes]
        taken: dict[str, Box] = {}
        for box, site, zone in placed:
            site = site or self.sites.anywhere()
            zone = zone or (self.sites.zone_in_words(site) if site else "")
            names = self.hosts[box.id].names
            self.names[box.id] = names
            for name in names:
                if name in taken:
                    self._leave(
                        box,
                        f"duplicate of machine {name} on line {taken[name].line}; merged",
                    )
                taken.setdefault(name, box)
            self._machine(box, self.hosts[box.id], site, zone)

    def _machine(self, box: Box, named: Named, site: str, zone: str) -> None:
        inside = self.tree.within(box) if isinstance(box, Subgraph) else []
        text = "\n".join((box.label, *(other.label for other in inside)))
        said: dict[str, Any] = {"site": site, "zone": zone, **machine_facts(box.label)}
        if "address" not in said:
            said["address"] = short_address(box.label, [frame.label for frame in self.tree.around(box)])
        doubts: list[str] = []
        if named.counted:
            doubts.append(
                f"name: the design gives only a machine count; generated the names {named.names[0]} …"
            )
        if named.several:
            doubts.append("machines: the design mentions several without a count; assuming one")
        if len(named.names) > 1:
            said.pop("address", None)
            doubts += _of_each(box.label, said, len(named.names))
        role = named.role or self._role_around(box)
        framed = next(
            (
                found.role
                for frame in self.tree.around(box)
                if (found := unnumbered(frame.label)) and found.role
            ),
            role,
        )
        if role and framed != role:
            doubts.append(f"role: the name suggests {role}, the enclosing group {framed}; using the group's")
            role = framed
        if role:
            said["role"] = role
        said = {key: value for key, value in said.items() if value != ""}
        where = self._at(box)
        known = not named.counted and not named.several
        self.parts += [Part(c.Machine, name, said, where, tuple(doubts), named=known) for name in named.names]
        self._runs(text, named.names, where)
        for other in (o for o in inside if isinstance(o, Node)):
            self.names[other.id] = named.names
            self._application(other, named.names)

    def _role_around(self, box: Box) -> str:
        """The role of a machine whose name does not tell it: by its label, else the nearest frame that does."""
        for text in (box.label, *(f"{frame.label} {frame.id}" for frame in self.tree.around(box))):
            if role := first_role(text):
                return role
        return "control-plane" if re.search(r"\bserver\b", box.label, re.IGNORECASE) else ""

    def _runs(self, text: str, machines: tuple[str, ...], where: str) -> None:
        if kinds.ETCD.search(text):
            self.parts.append(Part(c.RaftGroup, "etcd", {"voters": machines}, where))
        if kinds.VAULT.search(text):
            said = {"role": "vault", "machines": machines}
            self.parts.append(Part(c.Workload, "vault-server", said, where))
        for chain in kinds.chains_in(text):
            said = {"role": chain, "machines": machines}
            drawn = f"role: {chain.capitalize()} appears in the diagram but not in the text"
            unsaid = f"{drawn}; following the diagram"
            doubts = () if not self.words.text.strip() or self.words.says(chain) else (unsaid,)
            self.parts.append(Part(c.Workload, chain, said, where, doubts))

    def _application(self, box: Node, machines: tuple[str, ...]) -> None:
        """Any other pod that is drawn in a machine."""
        line = box.label.split("\n", 1)[0]
        first_two = " ".join(box.label.split("\n")[:2])
        known = (kinds.ETCD, kinds.VAULT, kinds.OF_EVERY_NODE, *kinds.CHAINS.values())
        name = slug(line)[:50]
        if re.match(r"pods?\b", line, re.IGNORECASE):
            self._leave(box, "a pod with no recognised workload")
        elif name and not any(pattern.search(f"{first_two} {box.id}") for pattern in known):
            self.parts.append(Part(c.Application, name, {"machines": machines}, self._at(box)))

    # -- everything else

    def _frame(self, frame: Subgraph) -> None:
        inside = self.tree.within(frame)
        machines = tuple(name for box in inside if box.id in self.hosts for name in self.hosts[box.id].names)
        if frame.id in self.names or any(around.id in self.hosts for around in self.tree.around(frame)):
            return
        if self._is(frame, "overlay"):
            self._overlay(frame)
        elif not machines:
            return
        elif frame.id in self.sites.frames:
            self.names[frame.id] = (self.sites.frames[frame.id],)
            if role_of(f"{frame.label} {frame.id}") or _SCALING.search(frame.label):
                self._group(frame, machines)
        elif len(set(machines)) < len(
            {m for named in self.hosts.values() for m in named.names}
        ) or self._site_above(frame):
            self._group(frame, machines)

    def _empty(self, frame: Subgraph) -> None:
        """A frame with nothing in it that was taken is left out as a whole."""
        inside = self.tree.within(frame)
        if frame in self.clusters[1:]:
            first = self.clusters[0]
            self._leave(
                frame,
                f"a spec holds one cluster, and {first.label.split(chr(10))[0]!r} was imported; to import this one "
                f"instead, pass `--as {first.id}=nothing`",
            )
        elif self._untaken(frame) and not any(map(self._untaken, self.tree.around(frame))):
            titles = [box.label.split("\n")[0][:30] for box in inside if isinstance(box, Node)]
            said = f"{', '.join(titles[:_MOST_TITLES])}{', …' * (len(titles) > _MOST_TITLES)}"
            self._leave(frame, f"contains no machines ({said})" if titles else "empty group")

    def _site_above(self, frame: Subgraph) -> bool:
        return any(around.id in self.sites.frames for around in self.tree.around(frame))

    def _group(self, frame: Subgraph, machines: tuple[str, ...]) -> None:
        """A frame around some of the machines: called by what is in it, else by its title."""
        roles = {part.get("role") for part in self.parts if part.kind is c.Machine and part.name in machines}
        plain = (
            {"control-plane": "control-plane", "worker": "workers"}.get(*roles) if len(roles) == 1 else None
        )
        title = re.sub(r"\d+(?:\.\d+){3}\S*", "", frame.label.split("(")[0]).lower()
        titled = slug(title)[:40]
        taken = {name for names in self.names.values() for name in names}
        name = next(
            (n for n in (plain, titled, f"{titled}-{frame.line}") if n and n not in taken),
            f"group-{frame.line}",
        )
        self.names[frame.id] = (name,)
        technology = "autoscaling-group" if _SCALING.search(frame.label) else "pool"
        said = {"technology": technology, "machines": tuple(dict.fromkeys(machines))}
        self.parts.append(Part(c.MachineGroup, name, said, self._at(frame)))

    def _known(self, node: Node) -> None:
        if node.id in self.names:
            return
        match self._kind(node):
            case "omni":
                self._omni(node)
            case "discovery":
                self.names[node.id] = ("discovery",)
                self.parts.append(Part(c.Discovery, "discovery", {}, self._at(node)))
            case "overlay":
                self._overlay(node)
            case "load-balancer":
                self._balancer(node)

    def _unknown(self, node: Node) -> None:
        """Says of a box that was not taken why, unless its frame is left out as a whole."""
        if node.id in self.names or any(map(self._untaken, self.tree.around(node))):
            return
        match self._kind(node):
            case "load-balancer":
                self._leave(node, "a load balancer without an arrow to a machine")
            case kind if kind in kinds.ABOUT:
                self._leave(node, kinds.ABOUT[kind])
            case _ if node.id in self.roles:
                self._leave(node, "used only as the role of the machines it points to")
            case _ if kinds.ETCD.search(node.label) or kinds.OF_EVERY_NODE.search(node.label):
                self._leave(node, "a standard part of every control plane, so it needs no entry in the spec")
            case _:
                self.questions.append(Question(node.id, node.label, node.line))
                self._leave(node, "unrecognised box; set its type with `--as`")

    def _kind(self, node: Node) -> str:
        return self.said_as.get(node.id) or kinds.kind_of(node)

    def _untaken(self, frame: Subgraph) -> bool:
        """Whether a frame is left out as a whole, so that its boxes need no word each."""
        return not any(box.id in self.names for box in (frame, *self.tree.within(frame)))

    def _is(self, box: Box, kind: str) -> bool:
        if box.id in self.said_as:
            return self.said_as[box.id] == kind
        return bool(kinds.OVERLAY.search(f"{box.label} {box.id}"))

    def _overlay(self, box: Box) -> None:
        self.names[box.id] = ("kubespan",)
        prefix = Words(box.label).prefix()
        said = {"claimed_prefix": prefix} if prefix else {}
        self.parts.append(Part(c.Overlay, "kubespan", said, self._at(box)))

    def _omni(self, node: Node) -> None:
        self.names[node.id] = ("omni",)
        said: dict[str, Any] = {"hosted": "self" if re.search(r"self[- ]?host", node.label, re.I) else "saas"}
        if endpoint := _ENDPOINT.search(node.label):
            said["endpoint"] = f"https://{endpoint[1]}"
        keys = self.words.omni_holds_keys()
        if keys is not None:
            said["disk_encryption"] = keys
        self.parts.append(Part(c.Orchestrator, "omni", said, self._at(node)))

    def _balancer(self, node: Node) -> None:
        """A load balancer before the machines that its arrows go to; a virtual address is held by its masters."""
        masters = {part.name for part in self.parts if part.get("role") == "control-plane"}
        ahead, behind = (
            [
                name
                for edge in self.chart.edges
                if node.id == (edge.source, edge.target)[end]
                for name in self._machines_at((edge.target, edge.source)[end])
            ]
            for end in (0, 1)
        )
        holders = [name for name in (*ahead, *behind) if name in masters]
        targets = ahead
        if kinds.balancer_of(node.label) == "vip":
            beside = [name for frame in self.tree.around(node)[:1] for name in self._machines_at(frame.id)]
            targets = holders or ahead or [name for name in beside if name in masters]
        if not targets:
            return
        name = slug(node.label.split("\n")[0].split("(")[0])[:40] or node.id
        said: dict[str, Any] = {
            "technology": kinds.balancer_of(node.label),
            "targets": tuple(dict.fromkeys(targets)),
        }
        if known := addresses(node.label):
            said["address"] = known[0]
        ports = tuple(int(a or b) for a, b in _PORT.findall(node.label))
        if ports or not masters & set(targets):
            said["ports"] = ports or (443,)
        self.names[node.id] = (name,)
        self.parts.append(Part(c.LoadBalancer, name, said, self._at(node)))

    def _machines_at(self, id_: str) -> tuple[str, ...]:
        """The machines that an arrow's end stands for: a machine, or all in a frame."""
        if id_ in self.hosts:
            return self.hosts[id_].names
        frame = next((frame for frame in self.chart.subgraphs if frame.id == id_), None)
        inside = self.tree.within(frame) if frame else []
        return tuple(name for box in inside if box.id in self.hosts for name in self.hosts[box.id].names)

    # -- arrows

    def _edges(self) -> tuple[list[Part], tuple[c.DrawnEdge, ...]]:
        links: list[Part] = []
        drawn: list[c.DrawnEdge] = []
        for edge in self.chart.edges:
            ends = self._places(edge)
            said, doubts = link_facts(edge.label)
            if said and ends:
                a, b = ends
                links.append(
                    Part(c.Link, f"{a}--{b}", {"a": a, "b": b, **said}, f"{self.file}:{edge.line}", doubts)
                )
            if not (said and ends and _OURS.fullmatch(edge.label)):
                drawn += self._drawn(edge)
        return links, tuple(dict.fromkeys(drawn))

    def _drawn(self, edge: Edge) -> Iterator[c.DrawnEdge]:
        """An arrow between what the drawing's boxes became: one for each pair, unless they are one thing."""
        pairs = list(product(self.names.get(edge.source, ()), self.names.get(edge.target, ())))
        if len(pairs) > _MOST_PAIRS:
            self.left_out.append(
                f"{self.file}:{edge.line}: the arrow connects {len(pairs)} pairs; only the first {_MOST_PAIRS} were "
                "imported"
            )
        for source, target in pairs[:_MOST_PAIRS]:
            if source != target:
                yield c.DrawnEdge(source, target, " ".join(edge.label.split()), edge.both)

    def _places(self, edge: Edge) -> tuple[str, str] | None:
        """The two places that an arrow joins, where these are two."""
        machines = {part.name: part for part in self.parts if part.kind is c.Machine}
        places = []
        for end in (edge.source, edge.target):
            for name in self.names.get(end, ())[:1]:
                part = machines.get(name)
                places.append(part.get("site", "") if part else name)
        known = {*self.sites.parts, *self.sites.zones}
        return (places[0], places[1]) if len(set(places) & known) == 2 else None

    # -- what is left out

    def _at(self, box: Box) -> str:
        return f"{self.file}:{box.line}"

    def _leave(self, box: Box, why: str) -> None:
        first = box.label.split("\n")[0][:60]
        called = repr(box.id[:60]) if first == box.id else f"{box.id[:60]!r} ({first})"
        arrows = sum(box.id in (edge.source, edge.target) for edge in self.chart.edges)
        with_them = (
            f", with {arrows} arrow{'s' if arrows > 1 else ''}" if arrows and box.id not in self.names else ""
        )
        self.left_out.append(f"{self._at(box)}: {called}{with_them}: {why}")


def _of_each(label: str, said: dict[str, Any], machines: int) -> Iterator[str]:
    """What a label of several machines says of their sizes: of each, or of all together, which says nothing of one."""
    together = re.search(r"\btotal\b|\btogether\b|\bcombined\b|\bin all\b", label, re.IGNORECASE)
    for key in [key for key in ("cores", "memory") if key in said]:
        if together:
            del said[key]
        elif not re.search(r"\beach\b|\bper\b|\ba node\b", label, re.IGNORECASE):
            yield f"{key}: the design gives one value for {machines} machines; assuming it is per machine"


def _said(box: Box, said_as: Mapping[str, str]) -> list[str]:
    """What a user says that a box is, by its id or the first line of its label."""
    keys = (box.id, box.label.split("\n")[0].strip())
    return [said_as[key] for key in keys if key in said_as][:1]
