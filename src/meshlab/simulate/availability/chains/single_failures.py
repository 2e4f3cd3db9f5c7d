"""The failure events behind the rows of the table of losses, with their rates, for one chain's Service."""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from meshlab.model import Topology
from meshlab.model.components import Overlay
from meshlab.model.platform.chain_service import ChainService
from meshlab.model.resolved_design import resolve
from meshlab.simulate.availability.trees.client_faults import list_client_faults, list_faulty_clients
from meshlab.simulate.availability.trees.common_causes import PROVIDER_OUTAGE, find_provider_outages
from meshlab.simulate.availability.trees.rates import ComponentRates, collect_rates
from meshlab.simulate.availability.trees.restarts import restart_event
from meshlab.simulate.paths.state import SettledState
from meshlab.simulate.verdict.losses import Loss
from meshlab.simulate.verdict.row import LossRow
from meshlab.simulate.verdict.table import get_loss_table


class FailureClass(NamedTuple):
    """Events that do the same to the requests, with the rates of each, and the row of one of them."""

    row: LossRow
    events: dict[str, ComponentRates]
    is_planned: bool = False

    @property
    def state(self) -> SettledState:
        return self.row.cluster


def list_failure_classes(healthy: SettledState, service: ChainService) -> list[FailureClass]:
    """Return the events that have a rate, by their effect. `healthy` is the resolved cluster without failures."""
    topology, name = healthy.topology, service.main.name
    table = get_loss_table(resolve(topology))
    rates = collect_rates(topology, name)

    def get_rates(events: Sequence[str]) -> dict[str, ComponentRates]:
        return {event: rates[event] for event in events if event in rates}

    classes = []
    for row in table.list_rows(name):
        failures = [event for loss in row.losses for event in _iter_events(topology, service, loss)]
        if events := get_rates(failures):
            classes.append(FailureClass(row, events))
        machines = [loss.name for loss in row.losses if loss.kind == "machine"]
        restarts = [restart_event(machine, member) for machine in machines for member in service.workloads]
        if events := get_rates(restarts):
            stopped = dict.fromkeys(service.workload_names, machines[:1])
            classes.append(FailureClass(table.settle(stopped=stopped)[name], events, is_planned=True))
    # The table has no row for these, but a spec can give them a rate.
    overlays = [overlay.name for overlay in topology.get_components(Overlay)]
    for event, rate in get_rates([*overlays, *service.workload_names]).items():
        classes.append(FailureClass(table.settle([event])[name], {event: rate}))
    return classes


def _iter_events(topology: Topology, service: ChainService, loss: Loss) -> Iterator[str]:
    """Yield the events that cause a loss, if it can concern the requests to the Service."""
    match loss.kind:
        case "machine" | "host" | "group":
            if any(machine.name in service.machines for machine in topology.machines_in(loss.name)):
                yield loss.name
        case "site" | "zone" | "link" | "uplink":
            yield loss.name
        case "provider":
            sites = (topology.machine(name).site for name in service.machines)
            event = PROVIDER_OUTAGE.name_event(loss.name)
            if event in find_provider_outages(topology, sites).values():
                yield event
        case "client":
            faults = (event for member in service.workloads for event in list_client_faults(topology, member))
            yield from (event for event in faults if loss.name in list_faulty_clients(event))
