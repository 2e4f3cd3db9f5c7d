"""Infer each machine's site and zone from its enclosing frames, then its label, then the prose."""

from __future__ import annotations

import re
from dataclasses import dataclass, field, replace
from functools import cached_property

from meshlab.importers.diagrams.facts import link_facts, ranges
from meshlab.importers.diagrams.names import role_of, slug
from meshlab.importers.diagrams.tree import Box, Tree
from meshlab.importers.diagrams.where import Where, as_letter, aws_places, where
from meshlab.importers.mermaid import Subgraph
from meshlab.importers.partial_spec import Part
from meshlab.model import components as c

DEFAULT_REGION = "us-east-1"
_NETWORK = re.compile(r"\bvpc\b|\bvnet\b|\bvirtual network\b|\blan\b", re.IGNORECASE)
_WIDE = re.compile(r"\bvpn\b|\bwan\b|site[- ]to[- ]site|\bmpls\b|leased line", re.IGNORECASE)
_FAR = 0.001
"""One-way latency within a building stays below this."""


@dataclass
class Sites:
    """Collects the sites and zones of one diagram. `frames` maps frame ids to site or zone names."""

    tree: Tree
    words: str
    file: str
    parts: dict[str, Part] = field(default_factory=dict)
    zones: dict[str, Part] = field(default_factory=dict)
    frames: dict[str, str] = field(default_factory=dict)

    def of(self, box: Box) -> tuple[str, str]:
        """Return a machine's site and zone. Each is empty if unknown."""
        frames = self.tree.around(box)
        hints = [(frame, self._titled(frame)) for frame in frames]
        label_hint = where(box.label)
        site = self._site_by_frames([(frame, place) for frame, place in hints if place.place], label_hint)
        if not site and (label_hint.region or label_hint.place == "aws-region"):
            site = self._named(label_hint, box.line)
        if not site:
            return "", ""
        return site, self._zone(site, [label_hint, *(place for _, place in hints)], frames)

    def anywhere(self) -> str:
        """Return the site for unplaced machines: the only site, or the only AWS region in the prose."""
        if len(self.parts) == 1:
            return next(iter(self.parts))
        regions = {region for region, _ in aws_places(self.words)}
        if not self.parts and len(regions) == 1:
            return self._named(Where("aws-region", regions.pop()), 0)
        return ""

    def zone_in_words(self, site: str) -> str:
        """Return a site's zone if the prose mentions exactly one, as in "everything in us-west-2b"."""
        letters = {letter for region, letter in aws_places(self.words) if region == site and letter}
        return f"{site}{letters.pop()}" if len(letters) == 1 else ""

    def _titled(self, frame: Subgraph) -> Where:
        """Parse a frame's location. A frame at the end of a WAN link defaults to its own data centre."""
        hint = _titled(frame)
        if hint.place or frame.id not in self._apart:
            return hint
        return replace(hint, place="datacentre", name=slug(frame.label.partition("\n")[0].partition("(")[0]))

    @cached_property
    def _apart(self) -> set[str]:
        """The ids of the frames joined by a WAN link, labelled like "VPN" or "100 ms"."""
        boxes = {box.id: box for box in self.tree.boxes}
        frame_ids: set[str] = set()
        for edge in self.tree.chart.edges:
            latency = link_facts(edge.label)[0].get("latency")
            if _WIDE.search(edge.label) or (latency and latency.quantile(0.5) >= _FAR):
                source_frames, target_frames = (
                    self._frames_of(boxes.get(end)) for end in (edge.source, edge.target)
                )
                outermost = [
                    [f for f in a if f not in b][-1:]
                    for a, b in ((source_frames, target_frames), (target_frames, source_frames))
                ]
                if all(outermost) and not any(role_of(frame.label) for [frame] in outermost):
                    frame_ids |= {frame.id for [frame] in outermost}
        return frame_ids

    def _frames_of(self, box: Box | None) -> list[Subgraph]:
        itself = [box] if isinstance(box, Subgraph) else []
        return [*itself, *self.tree.around(box)] if box else []

    def _site_by_frames(self, told: list[tuple[Subgraph, Where]], own: Where) -> str:
        """Take the site type from the innermost frame. An outer frame of that type may supply the name."""
        if not told:
            return ""
        first = told[0][1]
        same = [(frame, place) for frame, place in told if place.place == first.place]
        exact = next(((frame, place) for frame, place in same if place.exact), None)
        frame, place = exact or same[-1]
        if not place.region and own.region and own.place == place.place:
            place = own
        if place.zone and place.place != "datacentre":
            return self._named(place, frame.line, frame)  # a zone's frame also implies its site
        if frame.id not in self.frames:
            self.frames[frame.id] = self._named(place, frame.line, frame)
        return self.frames[frame.id]

    def _named(self, place: Where, line: int, frame: Subgraph | None = None) -> str:
        """Return a site's name, creating the site on first use."""
        gaps: tuple[str, ...] = ()
        fields: dict[str, str] = {"place": place.place}
        if place.place == "aws-region":
            region = place.region or self._region_in_words()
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
            network = next(iter(ranges(frame.label)), "") or self._network_drawn(frame)
            fields |= {"network": network} if network else {}
        else:
            gaps += ("site: not in the diagram; created for machines outside any site",)
        if name not in self.parts:
            self.parts[name] = Part(c.Site, name, fields, f"{self.file}:{line}" if line else self.file, gaps)
        return name

    def _network_drawn(self, frame: Subgraph) -> str:
        """Return the CIDR of the only network frame inside or around a frame: "VPC 10.30.0.0/16"."""
        frames = [
            box for box in (*self.tree.within(frame), *self.tree.around(frame)) if isinstance(box, Subgraph)
        ]
        cidrs = {range_ for box in frames if _NETWORK.search(box.label) for range_ in ranges(box.label)}
        return cidrs.pop() if len(cidrs) == 1 else ""

    def _next_datacentre(self) -> str:
        number = 1
        while f"dc-{number}" in self.parts:
            number += 1
        return f"dc-{number}"

    def _region_in_words(self) -> str:
        regions = {region for region, _ in aws_places(self.words)}
        return regions.pop() if len(regions) == 1 else ""

    def _zone(self, site: str, places: list[Where], frames: list[Subgraph]) -> str:
        letter = next((place.zone for place in places if place.zone), "")
        if not letter or self.parts[site].get("place") == "datacentre":
            return ""
        on_aws = self.parts[site].get("place") == "aws-region"
        zone = f"{site}{as_letter(letter) or letter}" if on_aws else f"{site}-{letter}"
        for frame in frames:
            hint = _titled(frame)
            if hint.zone == letter and frame.id not in self.frames:
                self.frames[frame.id] = zone
                network = next(iter(ranges(frame.label)), "")
                fields = {"site": site, **({"subnet": network} if network else {})}
                self.zones.setdefault(zone, Part(c.Zone, zone, fields, f"{self.file}:{frame.line}"))
        return zone


def _titled(frame: Subgraph) -> Where:
    """Parse a location from a frame's title, falling back to its id."""
    hint = where(frame.label)
    return hint if hint != Where() else where(frame.id)
