"""Where the machines of a drawing are: by the frames around them, their labels, the words, in this order."""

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
"""Seconds one way that no network within a building takes."""


@dataclass
class Sites:
    """The places of one drawing, found box by box; `frames` maps the frames that are places to their names."""

    tree: Tree
    words: str
    file: str
    parts: dict[str, Part] = field(default_factory=dict)
    zones: dict[str, Part] = field(default_factory=dict)
    frames: dict[str, str] = field(default_factory=dict)

    def of(self, box: Box) -> tuple[str, str]:
        """Gives the site and the zone of a machine, each empty where nothing tells it."""
        frames = self.tree.around(box)
        told = [(frame, self._titled(frame)) for frame in frames]
        own = where(box.label)
        site = self._site_by_frames([(frame, place) for frame, place in told if place.place], own)
        if not site and (own.region or own.place == "aws-region"):
            site = self._named(own, box.line)
        if not site:
            return "", ""
        return site, self._zone(site, [own, *(place for _, place in told)], frames)

    def anywhere(self) -> str:
        """Gives the site of machines that no frame and no label places: the only one there is, else the words'."""
        if len(self.parts) == 1:
            return next(iter(self.parts))
        spoken = {region for region, _ in aws_places(self.words)}
        if not self.parts and len(spoken) == 1:
            return self._named(Where("aws-region", spoken.pop()), 0)
        return ""

    def zone_in_words(self, site: str) -> str:
        """Gives the one zone that the words name of a site: "everything in us-west-2b"."""
        letters = {letter for region, letter in aws_places(self.words) if region == site and letter}
        return f"{site}{letters.pop()}" if len(letters) == 1 else ""

    def _titled(self, frame: Subgraph) -> Where:
        """What a frame's title says of a place; a frame with a long way to another one is a place of its own."""
        titled = _titled(frame)
        if titled.place or frame.id not in self._apart:
            return titled
        return replace(
            titled, place="datacentre", name=slug(frame.label.partition("\n")[0].partition("(")[0])
        )

    @cached_property
    def _apart(self) -> set[str]:
        """The frames that a way joins which is drawn as a wide one: "VPN", "100 ms"."""
        boxes = {box.id: box for box in self.tree.boxes}
        found: set[str] = set()
        for edge in self.tree.chart.edges:
            latency = link_facts(edge.label)[0].get("latency")
            if _WIDE.search(edge.label) or (latency and latency.quantile(0.5) >= _FAR):
                one, other = (self._frames_of(boxes.get(end)) for end in (edge.source, edge.target))
                outermost = [[f for f in a if f not in b][-1:] for a, b in ((one, other), (other, one))]
                if all(outermost) and not any(role_of(frame.label) for [frame] in outermost):
                    found |= {frame.id for [frame] in outermost}
        return found

    def _frames_of(self, box: Box | None) -> list[Subgraph]:
        own = [box] if isinstance(box, Subgraph) else []
        return [*own, *self.tree.around(box)] if box else []

    def _site_by_frames(self, told: list[tuple[Subgraph, Where]], own: Where) -> str:
        """The innermost frame that says what it is; outer ones of the same kind may name it better."""
        if not told:
            return ""
        first = told[0][1]
        same = [(frame, place) for frame, place in told if place.place == first.place]
        exact = next(((frame, place) for frame, place in same if place.exact), None)
        frame, place = exact or same[-1]
        if not place.region and own.region and own.place == place.place:
            place = own
        if place.zone and place.place != "datacentre":
            return self._named(place, frame.line, frame)  # a frame that is a zone stands for its site too
        if frame.id not in self.frames:
            self.frames[frame.id] = self._named(place, frame.line, frame)
        return self.frames[frame.id]

    def _named(self, place: Where, line: int, frame: Subgraph | None = None) -> str:
        """The name of a site, whose part is made when it is first met."""
        doubts: tuple[str, ...] = ()
        said: dict[str, str] = {"place": place.place}
        if place.place == "aws-region":
            region = place.region or self._region_in_words()
            if not region:
                region = DEFAULT_REGION
                doubts = (f"region: not specified; assuming {region}",)
            name = said["region"] = region
        elif place.place == "cloud":
            name = "-".join(filter(None, (slug(place.provider or "cloud"), place.region)))
            said |= {"provider": place.provider, "region": place.region}
        else:
            name = place.name or self._next_datacentre()
        if frame:
            network = next(iter(ranges(frame.label)), "") or self._network_drawn(frame)
            said |= {"network": network} if network else {}
        else:
            doubts += ("site: not in the diagram; created for machines outside any site",)
        if name not in self.parts:
            self.parts[name] = Part(c.Site, name, said, f"{self.file}:{line}" if line else self.file, doubts)
        return name

    def _network_drawn(self, frame: Subgraph) -> str:
        """The range of the one network that is drawn as a frame in a site or around its zone: "VPC 10.30.0.0/16"."""
        drawn = [
            box for box in (*self.tree.within(frame), *self.tree.around(frame)) if isinstance(box, Subgraph)
        ]
        found = {range_ for box in drawn if _NETWORK.search(box.label) for range_ in ranges(box.label)}
        return found.pop() if len(found) == 1 else ""

    def _next_datacentre(self) -> str:
        number = 1
        while f"dc-{number}" in self.parts:
            number += 1
        return f"dc-{number}"

    def _region_in_words(self) -> str:
        spoken = {region for region, _ in aws_places(self.words)}
        return spoken.pop() if len(spoken) == 1 else ""

    def _zone(self, site: str, places: list[Where], frames: list[Subgraph]) -> str:
        letter = next((place.zone for place in places if place.zone), "")
        if not letter or self.parts[site].get("place") == "datacentre":
            return ""
        on_aws = self.parts[site].get("place") == "aws-region"
        zone = f"{site}{as_letter(letter) or letter}" if on_aws else f"{site}-{letter}"
        for frame in frames:
            about = _titled(frame)
            if about.zone == letter and frame.id not in self.frames:
                self.frames[frame.id] = zone
                network = next(iter(ranges(frame.label)), "")
                said = {"site": site, **({"subnet": network} if network else {})}
                self.zones.setdefault(zone, Part(c.Zone, zone, said, f"{self.file}:{frame.line}"))
        return zone


def _titled(frame: Subgraph) -> Where:
    """What a frame's title says of a place; its id, where the title says nothing."""
    titled = where(frame.label)
    return titled if titled != Where() else where(frame.id)
