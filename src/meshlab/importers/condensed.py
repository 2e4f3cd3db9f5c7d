"""Write an imported design as a short, commented spec in which every assumption stays marked.

A gap is a "field: reason" note on a component that records an assumed value. The ``[E]`` tag marks an estimate.
"""

import re
from collections.abc import Iterator
from dataclasses import fields, is_dataclass, replace
from typing import Any

from meshlab.model.components import Component
from meshlab.model.spec import dump, reference
from meshlab.model.topology import Topology

_ASSUMED = "[E] assumed"
_UNSPECIFIED_GAP_PATTERN = re.compile(
    r"([a-z-]+): (?:not specified|the design (?:gives no|names no|does not say|does not name|says nothing))"
)
"""Also matches the wording of earlier releases, which saved specs still contain."""
_OTHER_KEYS = {"fails", "firewall", "talos", "kubernetes", "cni", "pods", "services"}
"""Gaps that are clear from their name alone, although they are not attributes of the component."""
_HEADER = """\
Imported from {origin}. Edit this file, then check it with `meshlab review cluster.yaml`.
`gaps` lists the values that were ASSUMED because the source does not give them; most are copied from meshlab's
reference cluster, and an omitted key has its default. Correct each value, then remove it from `gaps`.
`<<: *worker` copies the entry marked `&worker`; the keys beside it override the copy."""
_COMMENTS = {
    "sites": "`fails` is a failure rate, `fails-between` its 90 % interval, `repair` the time to recover (lognormal).",
    "machines": "`nat: true` means that peers in other sites cannot open a connection to the machine.",
    "links": "Latency is one way. A link from a site to itself is its internal network.",
    "services": "Assumptions about the whole cluster (versions, networks) are in the `gaps` of the API service.",
    "drawn": "Arrows in the source diagram; `meshlab review` checks them.",
    "left-out": "Found in the source but not imported.",
}


def dump_condensed_spec(topology: Topology, origin: str) -> str:
    """Return the YAML of an imported design, with every value unchanged.

    Only annotations are shortened. A gap that just reports a missing value becomes the name of its field, and
    citations copied from the reference cluster become ``[E] assumed``. Other gaps, such as conflicts, keep their text.
    """
    reference_citations = set(_iter_citations(reference().components)) - {""}
    components = tuple(
        replace(
            _mark_assumed(component, reference_citations), gaps=tuple(dict.fromkeys(_shorten_gaps(component)))
        )
        for component in topology
    )
    comments = {"meshlab": _HEADER.format(origin=origin), **_COMMENTS}
    return dump(replace(topology, components=components), comments, compact=True)


def assumed_fields(topology: Topology) -> tuple[str, ...]:
    """Return the fields that are assumed for at least one component, sorted."""
    return tuple(
        sorted({gap.partition(":")[0] for component in topology for gap in _shorten_gaps(component)})
    )


def _shorten_gaps(component: Component) -> Iterator[str]:
    field_names = {field.name.replace("_", "-") for field in fields(component)}
    for gap in component.gaps:
        match = _UNSPECIFIED_GAP_PATTERN.match(gap)
        yield match[1] if match and match[1] in field_names | _OTHER_KEYS else gap


def _iter_citations(value: Any) -> Iterator[str]:
    if isinstance(value, tuple):
        for item in value:
            yield from _iter_citations(item)
    elif is_dataclass(value):
        yield getattr(value, "source", "")
        yield from _iter_citations(tuple(getattr(value, field.name) for field in fields(value)))


def _mark_assumed(value: Any, reference_citations: set[str]) -> Any:
    if isinstance(value, tuple):
        return tuple(_mark_assumed(item, reference_citations) for item in value)
    if not is_dataclass(value) or isinstance(value, type):
        return value
    field_values = {
        field.name: _mark_assumed(getattr(value, field.name), reference_citations) for field in fields(value)
    }
    if field_values.get("source") in reference_citations:
        field_values["source"] = _ASSUMED
    return replace(value, **field_values)
