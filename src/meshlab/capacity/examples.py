"""The invented inputs of the notebooks, and the note that keeps them from passing for the owner's facts."""

import tomllib
from dataclasses import replace
from typing import Any

from meshlab.base.messages.sanitize import join_names
from meshlab.capacity.usage.sample import SAMPLE_USAGE_NOTE
from meshlab.model import Site, Topology, Workload
from meshlab.model.components.offers import Offer
from meshlab.model.spec import data_file
from meshlab.model.tables.offers import load_offers

EXAMPLE_NAME = "hardened"
_SITE = Site(name="example-site", place="hosted", candidate=True, included_traffic=500e12)
_SERVER = Offer("", (_SITE.name,), storage=(7.68e12,), network_rate=10e9, delivery=3 * 86_400.0)
_OFFERS = (
    replace(_SERVER, name="example-medium", cores=24, memory=128 * 2**30, monthly_cost=600.0),
    replace(_SERVER, name="example-large", cores=48, memory=768 * 2**30, monthly_cost=1900.0),
)
EXAMPLE_OFFER_NAMES = frozenset(offer.name for offer in _OFFERS)
EXAMPLE_SOURCE = "an invented example"


def read_example_inputs() -> dict[str, Any]:
    """Return what `meshlab init` adds to the bundled spec `EXAMPLE_NAME`."""
    return tomllib.loads(data_file("hardened-inputs.toml").read_text(encoding="utf-8"))


def add_example_offers(topology: Topology) -> Topology:
    """Return the topology with an invented provider, unless it has offers."""
    if topology.tables.offers or load_offers(topology) or _SITE.name in topology:
        return topology
    return replace(topology.with_component(_SITE), tables=replace(topology.tables, offers=_OFFERS))


def drop_unused_examples(design: Topology) -> Topology:
    """Return a design with only those parts of the invented provider that its machines use."""
    unused = [offer for offer in _OFFERS if not any(m.offer == offer.name for m in design.machines)]
    if not any(offer in unused for offer in design.tables.offers):
        return design
    offers = tuple(offer for offer in design.tables.offers if offer not in unused)
    design = replace(design, tables=replace(design.tables, offers=offers))
    is_empty = any(candidate.name == _SITE.name for candidate in design.candidates)
    return design.without(_SITE.name) if is_empty and not offers else design


def list_example_notes(design: Topology) -> list[str]:
    """Return a sentence for each kind of invented input that the figures of a design rest on."""
    notes = []
    if machines := [machine.name for machine in design.machines if machine.offer in EXAMPLE_OFFER_NAMES]:
        notes.append(f"The prices and delivery times of {join_names(machines)} are examples, not a quote")
    if chains := list(dict.fromkeys(w.role for w in design.workloads if _has_example_rate(w, design))):
        notes.append(f"The request rates or limits of {join_names(chains)} are examples, not measurements")
    if SAMPLE_USAGE_NOTE in design.inputs.notes:
        notes.append(SAMPLE_USAGE_NOTE)
    return notes


def _has_example_rate(workload: Workload, design: Topology) -> bool:
    """A spec marks them only in comments. Under another name, it takes both values to rule out a coincidence."""
    rates = read_example_inputs()["requests-per-second"].get(workload.role)
    if rates is None:
        return False
    matches = (
        workload.requests_per_second == rates["peak"],
        workload.max_requests_per_second == rates["limit"],
    )
    return any(matches) if design.name == EXAMPLE_NAME else all(matches)
