"""Add the call of a blockchain Service to a `RequestTrace`, which adds up the time of many sampled requests.

`ChainRequests` gives the possible outcomes of a request from each group of callers (origin), with their shares. Each
sample gets one of them by a stratified random number. `index` has its position among the outcomes, and the position
after the last one marks a sample that does not call this Service.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from meshlab.model.assumptions.platform_notes import list_shared_services
from meshlab.model.chains.load import build_chain_load, describe_unknown_loads
from meshlab.simulate.paths.simulated_state import SimulatedState
from meshlab.simulate.paths.state import SettledState
from meshlab.simulate.requests.endpoints import SettledInstant
from meshlab.simulate.requests.model import ChainRequests, Demand
from meshlab.simulate.requests.origins import (
    Origin,
    add_callers,
    list_origins,
    list_replica_machines,
    list_site_callers,
)

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    from meshlab.model import Topology
    from meshlab.model.platform.chain_service import ChainService
    from meshlab.simulate.paths.routing import Selection
    from meshlab.simulate.paths.trace import RequestOptions, RequestTrace
    from meshlab.simulate.requests.periods import Period


@dataclass(frozen=True)
class Question:
    """The `demand` on a Service, and the position of the `origin` whose requests are asked about; None for all."""

    demand: Demand
    origin: int | None = None

    def get_weights(self, period: Period) -> tuple[float, ...]:
        """Return each origin's share of the requests that are asked about."""
        if self.origin is None:
            return period.routing.weights
        return tuple(float(index == self.origin) for index in range(len(period.routing.weights)))


def pose_question(
    topology: Topology, service: ChainService, options: RequestOptions, share: float = 1.0
) -> Question:
    """Return what the options ask of a Service that gets `share` of their load."""
    origins = list_origins(topology, service)
    names = [origin.name for origin in origins]
    if options.origin and options.origin not in names:
        nodes = tuple(machine.name for machine in topology.machines_in(options.origin))
        callers = [Origin(options.origin, 1.0, nodes=nodes)]
        demand = _add_demand(topology, service, callers, options, share)
        return Question(demand, origin=len(origins))  # the new callers come last
    rate: float | None = options.load * share
    if not rate and options.at_peak:
        rate = None  # that of the spec
    demand = Demand(rate, origins, options.payload_bytes, options.timeout_s)
    return Question(demand, names.index(options.origin) if options.origin else None)


def _add_demand(
    topology: Topology,
    service: ChainService,
    callers: Sequence[Origin],
    options: RequestOptions,
    share: float = 1.0,
) -> Demand:
    """Return the demand if `callers` send the load. The usual origins send the rest of the chain's peak."""
    load = options.load * share
    peak = build_chain_load(topology, service.main).get_rate() if load or options.at_peak else 0.0
    rate = max(load, peak)
    origins = add_callers(list_origins(topology, service), callers, load / rate if rate else 0.0)
    return Demand(rate, origins, options.payload_bytes, options.timeout_s)


def trace_chains(trace: RequestTrace, services: Sequence[ChainService]) -> None:
    """Follow requests from their origin to some Services, which get them in proportion to their replicas."""
    import numpy as np

    trace.notes += list_shared_services(trace.topology)
    counts = np.array([len(list_replica_machines(service)) for service in services])
    shares = counts / counts.sum()
    draws = trace.begin_stage()
    # Each Service takes one part of the stratified numbers, which are then stratified within that part too.
    picks = draws.stratified("route")
    times = np.zeros((3, draws.count))  # on the network, waiting, and in service
    failures, at_ports = [], []
    for service, share, start in zip(services, shares, np.cumsum(shares) - shares, strict=True):
        question = pose_question(trace.topology, service, trace.options, float(share))
        chain, period = _evaluate(trace, service, question.demand, float(share))
        if len(services) == 1 and isinstance(trace.state, SettledState):
            # These are the figures of the table of losses, so they must not differ by chance.
            draws = chain.create_draws(draws.count, trace.options.seed)
            picks = draws.stratified("route")
            trace.failed_fraction = chain.compute_failed_fraction(period, question.get_weights(period))
        is_ours = (start <= picks) & (picks < start + share)
        index = chain.choose_outcomes(period, question.get_weights(period), (picks - start) / share)
        outcomes = [outcome for outcome, _ in chain.list_outcomes(period)]
        index[~is_ours] = len(outcomes)
        times += chain.sampler.sample(outcomes, index, draws)
        failures.append(([*(outcome.failure for outcome in outcomes), ""], index))
        at_ports.append(_waits_at_ports(chain, period))
        _add_notes(trace, chain)
    _add_hops(trace, "to the node and back", "chain node", times, all(at_ports))
    for causes, index in failures:
        trace.fail_groups(causes, index)
    loads = [build_chain_load(trace.topology, service.main) for service in services]
    if unknown := describe_unknown_loads(loads, only_limits=True):
        trace.notes.append(f"{unknown}. Until then, no request waits for a replica.")


def call_chain(trace: RequestTrace, service: ChainService, client: str, clients: Selection) -> None:
    """Add a call to a chain from the pods or the machine `client`, where each sample has arrived."""
    import numpy as np

    topology = trace.topology
    usual_machines = [replica.usual for replica in trace.state.list_replicas(topology[client])]
    callers = list_site_callers(topology, usual_machines)
    if topology[client].kind == "machine":
        callers = [Origin(client, 1.0, nodes=(client,))]
    chain, period = _evaluate(trace, service, _add_demand(topology, service, callers, trace.options))
    draws = trace.begin_stage()
    picks = draws.stratified("route")
    outcomes = [outcome for outcome, _ in chain.list_outcomes(period)]
    index = np.full(draws.count, len(outcomes))
    first_position = len(chain.origins) - len(callers)  # the callers follow the usual origins
    for position, caller in enumerate(callers, first_position):
        is_ours = np.array([pick.machine in caller.nodes for pick in clients.picks])[clients.index]
        weights = Question(Demand(), position).get_weights(period)
        index[is_ours] = chain.choose_outcomes(period, weights, picks[is_ours])
    times = np.array(chain.sampler.sample(outcomes, index, draws))
    _add_hops(trace, f"{client} to {chain.name} and back", chain.name, times, _waits_at_ports(chain, period))
    trace.fail_groups([*(outcome.failure for outcome in outcomes), ""], index)
    trace.notes += chain.list_service_time_notes()
    if unknown := describe_unknown_loads([chain.load], only_limits=True):
        trace.notes.append(f"{unknown}. Until then, no request waits for a replica.")


def _waits_at_ports(chain: ChainRequests, period: Period) -> bool:
    """Return whether the replica with the longest queue is held below its own limit by its network port."""
    queues = {
        r.machine: period.step.backlogs[r.queues[-1]] for rs in period.routing.routes for r in rs if r.queues
    }
    machine = max(queues, key=lambda name: queues[name].delay_s, default=None)
    return machine is not None and queues[machine].server.limit < chain.servers[machine].limit


def _add_hops(trace: RequestTrace, path: str, server: str, times: NDArray[np.float64], at_port: bool) -> None:
    network, wait, work = times
    trace.add_hop(path, "network", network)
    if trace.options.load or wait.any():
        trace.add_hop(
            f"network port of {server}, waiting" if at_port else f"{server}, waiting", "queue", wait
        )
    trace.add_hop(server, "processor", work)


def _evaluate(
    trace: RequestTrace, service: ChainService, demand: Demand, share: float = 1.0
) -> tuple[ChainRequests, Period]:
    """Return the model of a Service, and its period in the state of the trace."""
    state = trace.state
    if isinstance(state, SettledState):
        chain = ChainRequests(state.before_failures, service, demand)
        instant = SettledInstant(state, service)
        period = chain.settle(instant)
        trace.notes += chain.describe_collapse_risk(period)
        max_rate = chain.compute_max_rate(instant) / share
        if math.isnan(max_rate):
            trace.has_unknown_limit = True
        else:
            trace.most = min(trace.most, max_rate)
    elif isinstance(state, SimulatedState):
        key = (service.name, demand)
        if key not in state.memo:
            chain = ChainRequests(SettledState(state.topology), service, demand)
            periods = chain.follow(state.timeline)
            state.memo[key] = chain, periods, [period.start_s for period in periods]
        chain, periods, start_times = state.memo[key]
        period = periods[state.find_current(start_times)]
    else:
        raise TypeError(f"no model of a chain's requests in a {type(state).__name__}")
    if period.step.overloaded:
        trace.notes += chain.describe_assumed_overload()
        trace.saturated = trace.saturated or period.step.overloaded
    return chain, period


def _add_notes(trace: RequestTrace, chain: ChainRequests) -> None:
    peak = chain.load.get_rate()
    if chain.rate and not trace.options.load:
        trace.notes.append(
            f"{chain.name} gets its peak of {peak:,.0f} requests per second. `load` sets another rate."
        )
    elif not chain.rate and chain.load.replica_limit:
        detail = f"; its peak is {peak:,.0f} requests per second" if peak else ""
        trace.notes.append(f"This is the latency of idle replicas of {chain.name}{detail}.")
    trace.notes += chain.list_notes()
    trace.connections.update((path, None) for path in chain.sampler.connections.values() if path.between_pods)
