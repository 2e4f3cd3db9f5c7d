"""What lies between a chain and its users: what it depends on, the cut that isolates it, and its latency."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import groupby, product
from typing import TYPE_CHECKING, NamedTuple

from meshlab.api.analysis.latency import format_latency
from meshlab.api.result import Result, as_warnings, build_frame, build_text_frame, format_name_list
from meshlab.model.network.internet import get_internet_routes, list_uplink_assumptions
from meshlab.model.platform.chain_service import ChainService
from meshlab.model.resolved_design import ResolvedDesign
from meshlab.model.states import DEGRADED_SHARE, State
from meshlab.simulate.latency import Latency
from meshlab.simulate.latency.questions import trace_request
from meshlab.simulate.paths.hops import format_failed_share
from meshlab.simulate.paths.state import SettledState
from meshlab.simulate.paths.trace import RequestOptions
from meshlab.simulate.requests.model import LATENCY_SAMPLES, find_modelled_service
from meshlab.simulate.requests.origins import list_origins, list_replica_machines
from meshlab.simulate.verdict.losses import Loss
from meshlab.simulate.verdict.table import get_loss_table

if TYPE_CHECKING:
    import pandas as pd

_ABOUT_EQUAL = 0.99
_CONTROL_KINDS = ("raft-group", "orchestrator")
_STAGES = {"network": "the network", "queue": "the queue", "processor": "the node's own work"}
"""The kinds of hop of a request to a chain, as a sentence names them."""


class _ChainPaths(Result):
    """An answer for each chain Service whose replicas have known machines.

    It assumes that outdated clients are upgraded, since a chain that has missed a hard fork is down in any case.
    """

    def __init__(self, design: ResolvedDesign) -> None:
        self._outdated = list(design.missed_forks)
        self._table = get_loss_table(design.upgraded)
        self._design = design.upgraded.topology
        services = self._design.platform.chain_services
        self._services = {
            service.main.name: service for service in services if list_replica_machines(service)
        }

    @property
    def _answer(self) -> str:
        if self._services:
            return self._describe()
        if self._design.platform.chain_services:
            return "Does not apply: the spec does not say on which machines the chains run"
        return "Does not apply: the cluster runs no chain"

    def _describe(self) -> str:
        raise NotImplementedError

    def _describe_caveat(self) -> str:
        if not self._outdated:
            return ""
        return f"This assumes upgraded clients for {format_name_list(self._outdated)}"

    def _name_chains(self, chains: Sequence[str]) -> str:
        return "every chain" if len(chains) == len(self._services) > 1 else format_name_list(chains)


class _Dependency(NamedTuple):
    """A component whose loss stops a chain, or else fails `failed_fraction` of its requests at the peak."""

    chain: str
    component: str
    kind: str
    stops: bool
    failed_fraction: float

    @property
    def effect(self) -> str:
        return "stops" if self.stops else f"fails {format_failed_share(self.failed_fraction)} of requests"


class ChainDependencies(_ChainPaths):
    """The components whose loss alone stops a chain or fails its requests. Returned by `Chains.dependencies`."""

    _max_unfolded_notes = 1

    def __init__(self, design: ResolvedDesign) -> None:
        super().__init__(design)
        self._rows = {chain: self._table.list_rows(chain) for chain in self._services}
        serving = [chain for chain, rows in self._rows.items() if rows[0].state.serving]
        self._needs = {chain: list(self._iter_dependencies(chain)) for chain in serving}

    def _iter_dependencies(self, chain: str) -> Iterator[_Dependency]:
        usual, *rows = self._rows[chain]
        for row in rows:
            stops = row.state is State.DOWN
            if stops or row.failed_fraction > usual.failed_fraction + DEGRADED_SHARE:
                for loss in row.losses:
                    yield _Dependency(chain, loss.name, loss.kind, stops, row.failed_fraction)

    def _describe(self) -> str:
        if down := [chain for chain in self._services if chain not in self._needs]:
            return f"Down even without a failure: {format_name_list(down)}"
        by_loss: dict[Loss, list[_Dependency]] = defaultdict(list)
        for need in (need for needs in self._needs.values() for need in needs):
            by_loss[Loss(need.kind, need.component)].append(need)
        if not by_loss:
            return f"No single loss fails requests to {format_name_list(self._needs, 3)}"
        loss, needs = max(by_loss.items(), key=lambda item: sum(need.failed_fraction for need in item[1]))
        worst = max(needs, key=lambda need: need.failed_fraction)
        effect = f"fails {format_failed_share(worst.failed_fraction)} of the requests to {worst.chain}"
        if worst.stops:
            effect = f"stops {self._name_chains([need.chain for need in needs if need.stops])}"
        if len(by_loss) == 1:
            return f"Losing {loss} {effect}, and no other single loss fails requests"
        return f"Losing {loss} {effect}; it is the worst of {len(by_loss)} single losses that fail requests"

    @property
    def notes(self) -> Sequence[str]:
        needed = {need.component for needs in self._needs.values() for need in needs}
        losses = (row.loss for chain in self._needs for row in self._rows[chain])
        control = dict.fromkeys(loss.name for loss in losses if loss.kind in _CONTROL_KINDS)
        unneeded = [name for name in control if name not in needed]
        return [f"Running replicas do not need {format_name_list(unneeded)}."] if unneeded else []

    def to_frame(self) -> pd.DataFrame:
        """Return the ``kind`` of each dependency, by chain and component, and whether its loss ``stops`` the chain.

        ``failed_fraction`` is the share of the requests that then fails at the peak, as in `Cluster.fail`.
        """
        rows = (need for needs in self._needs.values() for need in needs)
        columns = {"chain": str, "component": str, "kind": str, "stops": bool, "failed_fraction": float}
        return build_frame(rows, columns, 2)

    def _display_frame(self) -> pd.DataFrame:
        """Show one row for each effect on a chain, the worst first."""
        rows = []
        for chain, needs in self._needs.items():
            worst_first = sorted(needs, key=lambda need: (not need.stops, -need.failed_fraction))
            for effect, group in groupby(worst_first, key=lambda need: need.effect):
                rows.append((chain, effect, _name_by_kind(group)))
            if not needs:
                rows.append((chain, "stops", "nothing"))
        return build_text_frame(("chain", "effect", "after the loss of any of"), rows)


def _name_by_kind(needs: Iterable[_Dependency]) -> str:
    """Return a text such as ``site fra; client geth, lighthouse``."""
    names: dict[str, list[str]] = {}
    for need in needs:
        names.setdefault(need.kind, []).append(need.component)
    return "; ".join(f"{kind} {', '.join(components)}" for kind, components in names.items())


class ChainCuts(_ChainPaths):
    """The fewest connections whose loss cuts a chain off from the internet. Returned by `Chains.cuts`."""

    def __init__(self, design: ResolvedDesign) -> None:
        super().__init__(design)
        self._cuts = {chain: self._find_cut(service) for chain, service in self._services.items()}

    def _find_cut(self, service: ChainService) -> tuple[str, ...]:
        """Return the fewest components that break one hop of the internet route of each site with a replica.

        A hop is a set of redundant uplinks or links. Sites that share a gateway share its hops, so all combinations
        are tried.
        """
        routes = get_internet_routes(self._design)
        sites = dict.fromkeys(self._design.machine(name).site for name in list_replica_machines(service))
        choices = []
        for site in sites:
            hops = [[part.name for part in hop] for hop in routes.hops[site]]
            choices.append(hops or [[site]])
        return min(map(_merge, product(*choices)), key=len)

    def _group_by_cut(self) -> dict[tuple[str, ...], list[str]]:
        """Return the chains that each cut isolates, the smallest cut first."""
        groups = {}
        for cut in sorted(self._cuts.values(), key=len):
            groups[cut] = [chain for chain, needed in self._cuts.items() if set(needed) <= set(cut)]
        return groups

    def _describe(self) -> str:
        groups = self._group_by_cut()
        smallest = min(map(len, groups))
        phrases = [
            f"{' + '.join(cut)} cuts {self._name_chains(chains)} off"
            for cut, chains in groups.items()
            if len(cut) == smallest
        ]
        return f"Losing {format_name_list(phrases, 3)} from the internet"

    @property
    def notes(self) -> Sequence[str]:
        return as_warnings(list_uplink_assumptions(self._design))

    def to_frame(self) -> pd.DataFrame:
        """Return the ``components`` of each chain's cut, as a tuple of names, and its ``size``.

        A site without known uplinks stands for its own connection.
        """
        rows = ((chain, cut, len(cut)) for chain, cut in self._cuts.items())
        return build_frame(rows, {"chain": str, "components": object, "size": int})

    def _display_frame(self) -> pd.DataFrame:
        rows = [(chain, " + ".join(cut)) for chain, cut in self._cuts.items()]
        return build_text_frame(("chain", "smallest cut"), rows)


def _merge(hops: Iterable[Sequence[str]]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(name for hop in hops for name in hop))


class _Route(NamedTuple):
    """The requests of one group of users to one chain. `mean_s` has the mean time by kind of hop."""

    chain: str
    users: str
    latency: Latency
    mean_s: Mapping[str, float]


class ChainLatency(_ChainPaths):
    """The time that requests spend in the network, the queue and the node. Returned by `Chains.latency`."""

    def __init__(self, design: ResolvedDesign) -> None:
        super().__init__(design)
        chains = [chain for chain in self._services if find_modelled_service(self._design, chain)]
        self._services = {chain: self._services[chain] for chain in chains}
        healthy = SettledState(self._design)
        self._routes = [route for chain in chains for route in self._trace(chain, healthy)]

    def _trace(self, chain: str, healthy: SettledState) -> Iterator[_Route]:
        service = self._services[chain]
        for origin in list_origins(self._design, service):
            options = RequestOptions(samples=LATENCY_SAMPLES, at_peak=True, origin=origin.name)
            latency = trace_request(chain, healthy, options).summarize()
            mean_s = dict.fromkeys(_STAGES, 0.0)
            for hop in latency.shares:
                mean_s[hop.kind] += hop.mean
            users = origin.name if self._design.users else "assumed callers"
            yield _Route(chain, users, latency, mean_s)

    def _describe(self) -> str:
        if failing := dict.fromkeys(route.chain for route in self._routes if not route.latency.shares):
            return f"Every request to {format_name_list(failing)} fails"
        slowest = max(self._routes, key=lambda route: sum(route.mean_s.values()))
        total_s = sum(slowest.mean_s.values())
        stage = max(_STAGES, key=slowest.mean_s.__getitem__)
        chains = [
            route.chain
            for route in self._routes
            if route.users == slowest.users and sum(route.mean_s.values()) >= _ABOUT_EQUAL * total_s
        ]
        return (
            f"The longest wait is {format_latency(total_s)} on average, "
            f"for {self._name_chains(chains)} from {slowest.users}. "
            f"{100 * slowest.mean_s[stage] / total_s:.0f} % of it is {_STAGES[stage]}"
        )

    @property
    def notes(self) -> Sequence[str]:
        return list(dict.fromkeys(note for route in self._routes for note in route.latency.notes))

    def to_frame(self) -> pd.DataFrame:
        """Return the mean ``network_ms``, ``queue_ms`` and ``node_ms``, and ``p99_ms``, by chain and users."""
        rows = []
        for route in self._routes:
            times_s = (*route.mean_s.values(), route.latency.p99.value)
            rows.append((route.chain, route.users, *(1000 * time_s for time_s in times_s)))
        times = dict.fromkeys(("network_ms", "queue_ms", "node_ms", "p99_ms"), float)
        return build_frame(rows, {"chain": str, "users": str, **times}, 2)

    def _display_frame(self) -> pd.DataFrame:
        frame = self.to_frame().round(1)
        return frame.rename(columns=lambda name: name.replace("_ms", " (ms)"))
