"""Select the steps of the design search that are tried against an incident's faults."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import replace
from functools import partial, reduce
from itertools import count
from typing import TYPE_CHECKING, NamedTuple

from meshlab.model import InputError, Site, Topology
from meshlab.model.components import Component, Uplink
from meshlab.simulate.scenario.scenario import Scenario

if TYPE_CHECKING:
    from meshlab.capacity.explore.chains.steps import Step

Change = Callable[[Topology], Topology]
RETRY_CAVEAT = "a proxy repeats only errors with the status 500, 502, 503 or 504"


class Candidate(NamedTuple):
    """A changed design, and the `services` that it is meant for. None stands for all."""

    name: str
    apply: Change
    design: Topology
    services: Sequence[str] | None = None
    is_priced: bool = True
    caveats: tuple[str, ...] = ()


def list_chain_candidates(
    topology: Topology, chains: Sequence[str], actual: Scenario, without_server_errors: Collection[str] = ()
) -> list[Candidate]:
    """Return the steps for each chain. If a site was lost, a further replica of every chain elsewhere is one too.

    A step that takes a replica off a machine that a fault names is left out. It would help only with hindsight.
    The model lets a proxy repeat every error of a replica. So none is tried for the errors of a chain that is known to
    be `without_server_errors`.
    """
    named = {name for fault in actual.faults for name in (fault.machine, *fault.names)}
    components = (topology[name] for name in named if name in topology)
    lost = {getattr(one, "site", one.name) for one in components if one.kind in ("site", "uplink")}
    assumed = _assume_site(topology, chains, lost)
    candidates = []
    additions: dict[str, dict[str, Step]] = {}
    for chain in chains:
        needed = named.intersection(topology.platform.get_service(chain).machines)
        members = set(topology.platform.list_service_members(chain))
        has_errors = any(fault.kind == "errors" and members & set(fault.targets) for fault in actual.faults)
        for step in _list_steps(topology, chain, assumed):
            caveats = (RETRY_CAVEAT,) if has_errors and step.kind == "proxy" else ()
            if caveats and chain in without_server_errors:
                continue
            if step.kind != "remove" and needed <= set(step.topology.platform.get_service(chain).machines):
                apply = partial(_take_steps, {chain: step.label}, assumed)
                candidates.append(
                    Candidate(step.label, apply, step.topology, [chain], _is_priced(step), caveats=caveats)
                )
            if step.kind == "add" and lost and step.site not in lost:
                additions.setdefault(step.site, {}).setdefault(chain, step)
    return [*candidates, *_combine(topology, additions, assumed)]


def _assume_site(topology: Topology, chains: Sequence[str], lost: set[str]) -> list[Component]:
    """Return a new data centre and its uplinks if the chains lost all their sites, and the spec has no candidate.

    It has the uplinks and the rent of their first. Without a rent it is free, which `designs.find_drawbacks` reports.
    """
    machines = (name for chain in chains for name in topology.platform.get_service(chain).machines)
    homes = {topology.machine(name).site for name in machines}
    if topology.candidates or not homes or not homes <= lost:
        return []
    home = next(site for site in topology.sites if site.name in homes)
    name = next(f"site-{number}" for number in count(2) if f"site-{number}" not in topology)
    uplinks = (uplink for uplink in topology.get_components(Uplink) if uplink.site == home.name)
    return [
        Site(name=name, candidate=True, monthly_cost=home.monthly_cost or 0.0),
        *(replace(uplink, name=f"{name}-{uplink.name}", site=name) for uplink in uplinks),
    ]


def _combine(
    topology: Topology, additions: dict[str, dict[str, Step]], assumed: Sequence[Component]
) -> Iterator[Candidate]:
    """Yield the designs that add a replica of several chains in one site."""
    for site, steps in additions.items():
        if len(steps) > 1:
            apply = partial(_take_steps, {chain: step.label for chain, step in steps.items()}, assumed)
            try:
                design = apply(topology)
            except InputError:  # Two of the steps need the same spare worker.
                continue
            name = f"add 1 replica of each chain in {site}"
            yield Candidate(name, apply, design, list(steps), all(map(_is_priced, steps.values())))


def _is_priced(step: Step) -> bool:
    return step.usd_per_month is not None


def _list_steps(topology: Topology, chain: str, assumed: Sequence[Component]) -> list[Step]:
    from meshlab.capacity.explore.chains.steps import list_one_step_changes

    if assumed and assumed[0].name not in topology:
        topology = reduce(Topology.with_component, assumed, topology)
    return list_one_step_changes(topology, chain)


def _take_steps(labels: dict[str, str], assumed: Sequence[Component], topology: Topology) -> Topology:
    """Find each chain's step again. The user's own cluster has settings that an incident folder leaves out."""
    for chain, label in labels.items():
        step = next((step for step in _list_steps(topology, chain, assumed) if step.label == label), None)
        if step is None:
            raise InputError.single("cluster", f"cannot {label}", "pass the cluster that had the incident")
        topology = step.topology
    return topology
