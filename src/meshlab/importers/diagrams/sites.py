"""Infer the site and zone of each machine in an imported diagram.

The sources, in order, are the subgraphs that enclose it (called frames), its label and the document's prose.
"""

import re
from dataclasses import dataclass, field, replace
from functools import cached_property

from meshlab.importers.diagrams.label_fields import find_cidrs, parse_link_fields
from meshlab.importers.diagrams.locations import LocationHint, as_letter, aws_places, parse_location
from meshlab.importers.diagrams.names import detect_role, slug
from meshlab.importers.diagrams.tree import Box, DiagramTree
from meshlab.importers.mermaid import Subgraph
from meshlab.importers.partial_spec import PartialComponent
from meshlab.model import components as model

DEFAULT_REGION = "us-east-1"
_NETWORK = re.compile(r"\bvpc\b|\bvnet\b|\bvirtual network\b|\blan\b", re.IGNORECASE)
_WAN_LABEL = re.compile(r"\bvpn\b|\bwan\b|site[- ]to[- ]site|\bmpls\b|leased line", re.IGNORECASE)
_MIN_WAN_LATENCY_S = 0.001
"""One-way latency within a building stays below this."""


@dataclass
class SiteResolver:
    """Collects the sites and zones of one diagram. `frames` maps frame ids to site or zone names."""

    tree: DiagramTree
    prose: str
    file: str
    parts: dict[str, PartialComponent] = field(default_factory=dict)  # The sites, by name.
    zones: dict[str, PartialComponent] = field(default_factory=dict)
    frames: dict[str, str] = field(default_factory=dict)

    def locate(self, box: Box) -> tuple[str, str]:
        """Return a machine's site and zone. Each is empty if unknown."""
        frames = self.tree.ancestors(box)
        hints = [(frame, self._frame_location(frame)) for frame in frames]
        label_hint = parse_location(box.label)
        site = self._site_by_frames([(frame, place) for frame, place in hints if place.place], label_hint)
        if not site and (label_hint.region or label_hint.place == "aws-region"):
            site = self._ensure_site(label_hint, box.line)
        if not site:
            return "", ""
        return site, self._zone(site, [label_hint, *(place for _, place in hints)], frames)

    def default_site(self) -> str:
        """Return the site for unplaced machines: the only site, or the only AWS region in the prose."""
        if len(self.parts) == 1:
            return next(iter(self.parts))
        if not self.parts and (region := self._region_from_prose()):
            return self._ensure_site(LocationHint("aws-region", region), 0)
        return ""

    def zone_from_prose(self, site: str) -> str:
        """Return a site's zone if the prose mentions exactly one, as in "everything in us-west-2b"."""
        letters = {letter for region, letter in aws_places(self.prose) if region == site and letter}
        return f"{site}{letters.pop()}" if len(letters) == 1 else ""

    def _frame_location(self, frame: Subgraph) -> LocationHint:
        """Parse a frame's location. A frame at the end of a WAN link defaults to its own data centre."""
        hint = _parse_frame_location(frame)
        if hint.place or frame.id not in self._wan_frames:
            return hint
        return replace(hint, place="datacentre", name=slug(frame.label.partition("\n")[0].partition("(")[0]))

    @cached_property
    def _wan_frames(self) -> set[str]:
        """The ids of the frames joined by a WAN link, labelled like "VPN" or "100 ms"."""
        boxes = {box.id: box for box in self.tree.boxes}
        frame_ids: set[str] = set()
        for edge in self.tree.chart.edges:
            latency = parse_link_fields(edge.label)[0].get("latency")
            if _WAN_LABEL.search(edge.label) or (latency and latency.quantile(0.5) >= _MIN_WAN_LATENCY_S):
                source_frames, target_frames = (
                    self._frames_of(boxes.get(end)) for end in (edge.source, edge.target)
                )
                outermost = [
                    [f for f in a if f not in b][-1:]
                    for a, b in ((source_frames, target_frames), (target_frames, source_frames))
                ]
                if all(outermost) and not any(detect_role(frame.label) for [frame] in outermost):
                    frame_ids |= {frame.id for [frame] in outermost}
        return frame_ids

    def _frames_of(self, box: Box | None) -> list[Subgraph]:
        itself = [box] if isinstance(box, Subgraph) else []
        return [*itself, *self.tree.ancestors(box)] if box else []

    def _site_by_frames(self, hints: list[tuple[Subgraph, LocationHint]], label_hint: LocationHint) -> str:
        """Take the site type from the innermost frame. An outer frame of that type may supply the name."""
        if not hints:
            return ""
        innermost_hint = hints[0][1]
        same_type_hints = [(frame, place) for frame, place in hints if place.place == innermost_hint.place]
        specific_hint = next(((frame, place) for frame, place in same_type_hints if place.is_specific), None)
        frame, place = specific_hint or same_type_hints[-1]
        if not place.region and label_hint.region and label_hint.place == place.place:
            place = label_hint
        if place.zone and place.place != "datacentre":
            return self._ensure_site(place, frame.line, frame)  # a zone's frame also implies its site
        if frame.id not in self.frames:
            self.frames[frame.id] = self._ensure_site(place, frame.line, frame)
        return self.frames[frame.id]

    def _ensure_site(self, place: LocationHint, line: int, frame: Subgraph | None = None) -> str:
        """Return a site's name, creating the site on first use."""
        gaps: tuple[str, ...] = ()
        fields: dict[str, str] = {"place": place.place}
        if place.place == "aws-region":
            region = place.region or self._region_from_prose()
            if not region:
                region = DEFAULT_REGION
                gaps = (f"region: not specified; assuming {region}",)
            name = fields["region"] = region
        elif place.place == "cloud":
            name = "-".join(filter(None, (slug(place.provider or "cloud"), place.region)))
            fields |= {"provider": place.provider, "region": place.region}
        else:
            name = place.name or self._next_datacentre()
        if frame:
            network = next(iter(find_cidrs(frame.label)), "") or self._find_network(frame)
            fields |= {"network": network} if network else {}
        else:
            gaps += ("site: not in the diagram; created for machines outside any site",)
        if name not in self.parts:
            self.parts[name] = PartialComponent(
                model.Site, name, fields, f"{self.file}:{line}" if line else self.file, gaps
            )
        return name

    def _find_network(self, frame: Subgraph) -> str:
        """Return the CIDR of the only network frame inside or around a frame: "VPC 10.30.0.0/16"."""
        frames = [
            box
            for box in (*self.tree.descendants(frame), *self.tree.ancestors(frame))
            if isinstance(box, Subgraph)
        ]
        cidrs = {range_ for box in frames if _NETWORK.search(box.label) for range_ in find_cidrs(box.label)}
        return cidrs.pop() if len(cidrs) == 1 else ""

    def _next_datacentre(self) -> str:
        number = 1
        while f"dc-{number}" in self.parts:
            number += 1
        return f"dc-{number}"

    def _region_from_prose(self) -> str:
        regions = {region for region, _ in aws_places(self.prose)}
        return regions.pop() if len(regions) == 1 else ""

    def _zone(self, site: str, places: list[LocationHint], frames: list[Subgraph]) -> str:
        letter = next((place.zone for place in places if place.zone), "")
        if not letter or self.parts[site].get("place") == "datacentre":
            return ""
        on_aws = self.parts[site].get("place") == "aws-region"
        zone = f"{site}{as_letter(letter) or letter}" if on_aws else f"{site}-{letter}"
        for frame in frames:
            hint = _parse_frame_location(frame)
            if hint.zone == letter and frame.id not in self.frames:
                self.frames[frame.id] = zone
                network = next(iter(find_cidrs(frame.label)), "")
                fields = {"site": site, **({"subnet": network} if network else {})}
                self.zones.setdefault(
                    zone, PartialComponent(model.Zone, zone, fields, f"{self.file}:{frame.line}")
                )
        return zone


def _parse_frame_location(frame: Subgraph) -> LocationHint:
    """Parse a location from a frame's title, falling back to its id."""
    hint = parse_location(frame.label)
    return hint if hint != LocationHint() else parse_location(frame.id)
