"""The result of `Cluster.availability`: each service's long-run downtime, from failure and repair rates.

A blockchain client that has missed a hard fork is always down. Its result then has an `upgraded` twin, with the
figures that apply once the client is upgraded.
"""

from __future__ import annotations

import copy
import math
from collections.abc import Sequence
from functools import cached_property
from typing import TYPE_CHECKING, Self

from meshlab.api import arguments
from meshlab.api.analysis import availability_tables as tables
from meshlab.api.analysis.availability_tables import format_minutes
from meshlab.api.analysis.downtime_causes import (
    describe_halts,
    describe_main_cause,
    describe_parts,
    label_service,
)
from meshlab.api.promise_text import (
    SMALLEST_SHOWN,
    describe_causes,
    format_miss,
    format_objective,
    get_miss_probability,
    get_promise,
    list_leading_services,
    list_promise_notes,
)
from meshlab.api.result import (
    Result,
    as_warnings,
    build_frame,
    build_text_frame,
    finish_plot,
    format_name_list,
)
from meshlab.capacity.assumptions import describe_assumed_fields
from meshlab.model import InputError, Topology
from meshlab.model.assumptions.platform_notes import list_shared_services
from meshlab.model.assumptions.scope import PARTIAL_RESULT
from meshlab.model.chains.recovery import estimate_recovery
from meshlab.model.chains.request_settings import get_caller_settings
from meshlab.model.components import Uplink
from meshlab.model.failover import failover_assumptions
from meshlab.model.network.internet import list_uplink_assumptions
from meshlab.model.network.reachability import cannot_join_cluster
from meshlab.model.omissions import list_omissions
from meshlab.model.resolved_design import resolve
from meshlab.model.tables.expiry import describe_uncertain_forks
from meshlab.review.blockers import describe_blockers, describe_coming_fork
from meshlab.review.interface import join_names
from meshlab.simulate.availability.exact.promise import MONTH_S
from meshlab.simulate.availability.exact.services import MINUTES_PER_YEAR, availability, availability_notes
from meshlab.simulate.availability.long_run import (
    YearlyRequests,
    describe_yearly_requests,
    estimate_yearly_requests,
)
from meshlab.simulate.availability.trees.chain_recovery import list_needed_chains
from meshlab.simulate.availability.trees.client_faults import find_main_cause, list_client_faults
from meshlab.simulate.paths.hops import format_failed_share
from meshlab.simulate.verdict.headlines import capitalize, describe_reason
from meshlab.simulate.verdict.table import get_loss_table
from meshlab.views.shortlist import fold_services, most_affected

if TYPE_CHECKING:
    import pandas as pd
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

_NOTABLE_FAILED_SHARE = 1e-4
_SAME_AS_DOWNTIME = 1.25
_MAX_SHOWN_SERVICES = 6
_UPGRADED_COLUMN = "upgraded_downtime_min_per_year"
_NUMERIC_COLUMNS = (
    *("availability", "downtime_min_per_year", "downtime_p05_min_per_year", "downtime_p95_min_per_year"),
    *("nines", "outages_per_year"),
)


class Availability(Result):
    """The exact availability of each service. Returned by `Cluster.availability`.

    `mission_s` also requests the probability of an outage within that period. `coverage` records how much of
    the cluster the spec describes. An "unrated" component has no failure rate, which makes the downtime a lower
    bound.
    """

    _period_s: float = 60 * MINUTES_PER_YEAR
    """The period that the headline is about."""

    def __init__(
        self,
        topology: Topology,
        service: str | None,
        seed: int,
        *,
        mission_s: float | None = None,
        objective: float | None = None,
    ) -> None:
        seed = arguments.check_integer("seed", seed, 0)
        if not topology.service_names:
            raise InputError.single(
                topology.origin or topology.name,
                "cannot compute availability: the spec has no services",
                "set `role: control-plane` on the control-plane machines, and add "
                "`raft-groups: [{name: etcd, engine: etcd, voters: [MACHINE, ...]}]`, `services` or `applications`",
            )
        design = resolve(topology)
        self._topology = design.topology
        self._mission_s = mission_s
        self.coverage = design.coverage
        if any(workload.name == service for workload in design.planned):
            raise InputError.single(
                "service", f"{service} has not started", "remove its `starts` to analyse it"
            )
        self.services = availability(
            topology, service, mission_seconds=mission_s, seed=seed, objective=objective
        )

    @cached_property
    def requests(self) -> dict[str, YearlyRequests]:
        """The failed requests of each chain, by their cause."""
        return estimate_yearly_requests(self._topology, self.services)

    @cached_property
    def requests_without_proxy(self) -> dict[str, YearlyRequests]:
        """The same for each chain that has a `proxy`, if it had none."""
        get_service = self._topology.platform.get_service
        names = (name for name in self.requests if get_caller_settings(get_service(name)).proxy)
        return estimate_yearly_requests(
            self._topology, {name: self.services[name] for name in names}, without_proxy=True
        )

    def _describe_proxies(self) -> list[str]:
        return [
            f"Without its proxy, {year.describe()} of the requests to {name} would fail."
            for name, year in self.requests_without_proxy.items()
            if year.failed_fraction < 1 and self._topology.platform.get_service(name).main.name == name
        ]

    def find_worst(self) -> str | None:
        """Return the least available chain, or else service, among those whose downtime is known."""
        known = (name for name, result in self.services.items() if not result.unknown)
        leading = list_leading_services(self._topology, known)
        never_available = (name for name, result in self.services.items() if result.unavailability == 1)
        return max((*leading, *never_available), key=self._get_unavailabilities().__getitem__, default=None)

    def _describe_caveat(self) -> str:
        period_s = max(self._period_s, self._mission_s or 0)
        coming_fork = describe_coming_fork(self._topology, self.services, period_s)
        return ". ".join(filter(None, (describe_blockers(self._topology, self.services), coming_fork)))

    def _assume_upgraded(self) -> Self | None:
        """Return the result with upgraded clients; None if no client has missed a fork."""
        if not any(result.upgraded for result in self.services.values()):
            return None
        fixed = copy.copy(self)
        fixed._topology = resolve(self._topology).upgraded.topology
        fixed.services = {name: result.upgraded or result for name, result in self.services.items()}
        fixed.requests = {name: year.upgraded or year for name, year in self.requests.items()}
        return fixed

    @property
    def _answer(self) -> str:
        title = capitalize("; ".join([self._describe_worst(), *self._describe_failing()]))
        if fixed := self._assume_upgraded():
            title += f". With upgraded clients, {fixed._describe_worst()}"
            name = self.find_worst()
            if name and name != fixed.find_worst() and self.services[name].upgraded:
                title += f"; {name} is then down {format_minutes(fixed.services[name].unavailability)} minutes per year"
        return f"{title}. {PARTIAL_RESULT.removesuffix('.')}" if self.coverage.missing else title

    def _describe_worst(self) -> str:
        if (name := self.find_worst()) is None:
            return "the availability is unknown, because the spec has no failure rates for these services"
        worst = self.services[name]
        subject = label_service(self._topology, name)
        if len(self.services) > 1:
            kind = "chain" if name in self.requests else "service"
            subject = f"the least available {kind} is {subject}, which"
        if worst.unavailability == 1:
            return f"{subject} is down all the time"
        bound = "at least" if worst.unrated else "about"
        clause = f"{subject} is down {bound} {format_minutes(worst.unavailability)} minutes per year"
        if worst.unavailability and (events := worst.main_cause.events):
            clause += f"; {describe_main_cause(self._topology, events)}"
        return clause

    def _describe_failing(self) -> list[str]:
        """Return a clause on the chain that fails the most requests, if that is clearly more than its downtime."""
        shares = {
            name: year.failed_fraction
            for name, year in self.requests.items()
            if year.failed_fraction
            > max(_SAME_AS_DOWNTIME * self.services[name].unavailability, _NOTABLE_FAILED_SHARE)
        }
        if not shares:
            return []
        name = max(shares, key=shares.__getitem__)
        clause = f"{format_failed_share(shares[name])} of the requests to {name} fail"
        year = self.requests[name]
        if year.degraded + year.failover - sum(year.by_event.values()) > shares[name] / 2:
            main = self._topology.platform.get_service(name).main.name
            usual = get_loss_table(resolve(self._topology)).settle()[main]
            clause += f", most of them without any failure, because {describe_reason(usual)}"
        return [clause]

    @property
    def includes_applications(self) -> bool:
        """Whether any analysed service is an application, whose downtime depends on pod failover."""
        return any(workload.name in self.services for workload in self._topology.applications)

    @property
    def model_notes(self) -> Sequence[str]:
        """The notes on missing rates, failover and coverage: ``notes`` in ``meshlab availability --json``."""
        chains = {chain.name for name in self.services for chain in list_needed_chains(self._topology, name)}
        upgraded = self._assume_upgraded() or self
        notes = (
            *describe_uncertain_forks(self._topology, chains),
            *list_shared_services(self._topology),
            *availability_notes(self.services),
            *(failover_assumptions(self._topology) if self.includes_applications else self.coverage.notes),
            *as_warnings(self.coverage.not_ready_notes("assumed to be repaired")),
            *list_omissions(self._topology, "availability"),
            *describe_parts(upgraded.services),
            *upgraded._list_chain_notes(),
        )
        return tuple(dict.fromkeys(notes))

    def _list_chain_notes(self) -> list[str]:
        chains = [chain for name in self.services for chain in list_needed_chains(self._topology, name)]
        if not chains:
            return []
        notes = [*describe_halts(chains), *list_uplink_assumptions(self._topology)]
        if names := dict.fromkeys(c.name for c in chains if not list_client_faults(self._topology, c)):
            notes.append(
                f"No faults of the clients of {format_name_list(names)} are counted: see `software-faults`."
            )
        if any(result.recovery_unavailability for result in self.services.values()):
            notes += [
                f"After a lost disk, {chain.name} syncs in {recovery.describe_resync()}."
                for chain in dict.fromkeys(chains)
                if (recovery := estimate_recovery(self._topology, chain)).is_manual or recovery.unknown
            ]
        prefixes = tuple(f"{chain.role}." for chain in chains)
        if measured := [name for name, _ in self._topology.inputs.parameters if name.startswith(prefixes)]:
            notes.append(f"Recovery uses your values of {format_name_list(measured)}.")
        if self._topology.get_components(Uplink) and len(self._topology.sites) > 1:
            notes.append(
                "Not included: the restart of a blockchain pod that is evicted during a partition between sites."
            )
        return notes

    @property
    def warnings(self) -> Sequence[str]:
        """The notes on machines that cannot reach the control plane."""
        isolated_names = [
            machine.name
            for machine in self._topology.machines
            if cannot_join_cluster(self._topology, machine)
        ]
        if not isolated_names:
            return ()
        return (
            f"{join_names(isolated_names)} cannot reach the control plane, so no pod runs there: see `meshlab review`",
        )

    @property
    def notes(self) -> Sequence[str]:
        return (
            *as_warnings(self.warnings),
            *describe_assumed_fields(self._topology, "Failure rates", "fails"),
            *self.model_notes,
            *describe_yearly_requests(self.requests),
            *self._describe_proxies(),
            "The default rates of faults and common causes are estimates.",
            "Recovery time (elections, reboots, unsealing) is not included, except for blockchain nodes; "
            "`simulate` shows it.",
        )

    def to_frame(self) -> pd.DataFrame:
        """Return availability (0 to 1) and downtime by service; NaN where no failure rate determines them.

        ``software_min_per_year`` is the part of the downtime that faults of chain clients add; NaN without their rate.
        ``common_cause_min_per_year`` is the part that bad changes, DNS, providers and the proxy add.
        ``network_halt_min_per_year`` is no part of it: it is the public record of the chain's own halts.
        ``failed_request_fraction`` counts a chain's requests that downtime, failovers and overload fail.
        If a chain has a `proxy`, ``failed_request_fraction_without_proxy`` shows what that saves.
        If a client lacks a past fork, ``upgraded_downtime_min_per_year`` has the downtime once that is fixed.
        """
        rows = []
        for name, result in self.services.items():
            minutes = (MINUTES_PER_YEAR * share for share in (result.unavailability, *result.interval))
            values = (1 - result.unavailability, *minutes, result.nines, result.outages_per_year)
            numbers = (math.nan if result.unknown else value for value in values)
            single_points = format_name_list(result.single_points_of_failure, 10)
            recovery = math.nan if result.unknown else MINUTES_PER_YEAR * result.recovery_unavailability
            software = None if result.unknown else result.software_min_per_year
            halts = result.network_halt_min_per_year
            failed = self.requests[name].failed_fraction if name in self.requests else math.nan
            common = math.nan if result.unknown else MINUTES_PER_YEAR * result.common_cause_unavailability
            details = (recovery, software, halts, failed, common)
            rows.append((name, *numbers, len(result.unrated), single_points, *details))
        numeric_columns = dict.fromkeys(_NUMERIC_COLUMNS, float)
        frame = build_frame(
            rows,
            {
                "service": str,
                **numeric_columns,
                "unrated_components": int,
                "single_points_of_failure": str,
                "recovery_min_per_year": float,
                "software_min_per_year": float,
                "network_halt_min_per_year": float,
                "failed_request_fraction": float,
                "common_cause_min_per_year": float,
            },
        )
        if without_proxy := {
            name: year.failed_fraction for name, year in self.requests_without_proxy.items()
        }:
            frame["failed_request_fraction_without_proxy"] = frame.index.map(without_proxy)
        if fixed := self._assume_upgraded():
            frame[_UPGRADED_COLUMN] = fixed.to_frame()["downtime_min_per_year"]
            frame["upgraded_failed_request_fraction"] = fixed.to_frame()["failed_request_fraction"]
        return frame

    def _display_frame(self) -> pd.DataFrame:
        """Show the chains and then the other services, each with the most downtime first."""
        names = sorted(self.services, key=self._get_unavailabilities().__getitem__, reverse=True)
        has_upgrades = any(service.upgraded for service in self.services.values())
        has_rates = any(year.rate for year in self.requests.values())
        rows = []
        for name in dict.fromkeys([*list_leading_services(self._topology, names), *names]):
            service = self.services[name]
            rows.append(
                [
                    name,
                    tables.format_percent(service),
                    tables.format_downtime(service, with_interval=True),
                    tables.format_downtime(service.upgraded or service) if has_upgrades else "",
                    self.requests[name].describe() if has_rates and name in self.requests else "",
                    tables.format_outage_risk(service),
                    tables.format_halts(service),
                    tables.format_main_cause(service),
                    tables.format_single_points(service),
                ]
            )
        downtime = "minutes down per year"
        intervals = (service.interval for service in self.services.values())
        if any(format_minutes(low) != format_minutes(high) for low, high in intervals):
            downtime += " (90 % range)"
        columns = ["service", "available", downtime, "once upgraded", "failed requests", "outage risk"]
        return build_text_frame(
            [*columns, tables.HALTS_HEADING, "main cause", "single points of failure"], rows
        )

    def _fold_rows(self, frame: pd.DataFrame) -> Sequence[str]:
        """Show the chains, or else the worst services. An application or a service that never works shows too."""
        applications = {workload.name for workload in self._topology.applications}
        leading = list_leading_services(self._topology, frame.index)
        worst_applications = [name for name in frame.index if name in applications]
        shown = {*leading[:_MAX_SHOWN_SERVICES], *worst_applications[:_MAX_SHOWN_SERVICES]}
        shown.update(name for name, service in self.services.items() if service.unavailability == 1)
        return fold_services(self._topology, frame.index, shown, "other service")

    def _detail_frames(self) -> dict[str, pd.DataFrame]:
        further = ["nines", "outages_per_year", "failed_request_fraction", "single_points_of_failure"]
        frames = {"nines and outages": self.to_frame()[further]}
        service, *others = self.services.values()
        if not others and service.unavailability:
            frames["cut sets"] = self.cut_sets().droplevel("service")
            frames["component importance"] = tables.tabulate_importance(service)
        return frames

    def _get_unavailabilities(self) -> dict[str, float]:
        return {name: result.unavailability for name, result in self.services.items()}

    def cut_sets(self) -> pd.DataFrame:
        """Return the ten most likely minimal sets of failures that take each service down."""
        rows = (
            (name, " + ".join(cut_set.events), len(cut_set.events), cut_set.probability * MINUTES_PER_YEAR)
            for name, result in self.services.items()
            for cut_set in result.cut_sets
        )
        return build_frame(
            rows, {"service": str, "components": str, "size": int, "downtime_min_per_year": float}, 2
        )

    def plot(self, ax: Axes | None = None) -> Figure | Axes:
        """Draw yearly downtime with its 90 % interval, on `ax` or on a new figure. Shows the 15 worst workloads."""
        from meshlab.views.plots.plan_figures import plot_availability

        plotted_services = {
            name: self.services[name] for name in most_affected(self._topology, self._get_unavailabilities())
        }
        return finish_plot(plot_availability(plotted_services, ax), ax)


class MonthlyAvailability(Availability):
    """Each service's availability, and its probability of missing a monthly `objective`."""

    _period_s = MONTH_S

    def __init__(
        self,
        topology: Topology,
        service: str | None,
        seed: int,
        *,
        mission_s: float | None = None,
        objective: float,
    ) -> None:
        super().__init__(topology, service, seed, mission_s=mission_s, objective=objective)
        self.objective = objective

    def rank_services(self) -> list[str]:
        """Return the chains and then the other services, each with the most missed months first."""
        leading = set(list_leading_services(self._topology, self.services))

        def rank(name: str) -> tuple[bool, float]:
            promise = get_promise(self.services[name])
            return name not in leading, -promise.miss_probability if promise else math.inf

        return sorted(self.services, key=rank)

    def _describe_worst(self) -> str:
        name = self.rank_services()[0]
        worst = self.services[name]
        objective = format_objective(self.objective)
        if not (promise := get_promise(worst)):
            return (
                f"whether {name} meets {objective} is unknown, because the spec has no failure rates for it"
            )
        title = f"{label_service(self._topology, name)} misses {objective} in {format_miss(worst)} of months"
        if len(peers := list_leading_services(self._topology, self.services)) > 1:
            title += f", and no other {'service' if len(peers) == len(self.services) else 'chain'} more often"
        if worst.unavailability == 1:
            title += "; it is down even with no failures"
        elif promise.causes and promise.causes[0].miss_probability >= SMALLEST_SHOWN:
            events, _ = find_main_cause((cause.events, cause.miss_probability) for cause in promise.causes)
            title += f"; {describe_main_cause(self._topology, events)}"
        return title

    @property
    def model_notes(self) -> Sequence[str]:
        """The notes of ``meshlab availability --objective SHARE --json``."""
        return (*list_promise_notes(self._topology, self.services, self.objective), *super().model_notes)

    def to_frame(self) -> pd.DataFrame:
        """Return the frame of `Availability` with ``monthly_miss_probability``, from 0 to 1; NaN if unknown."""
        misses = [get_miss_probability(service) for service in self.services.values()]
        return super().to_frame().assign(monthly_miss_probability=misses)

    def miss_causes(self) -> pd.DataFrame:
        """Return up to ten minimal sets of failures for each service, those that miss the objective most often first.

        ``monthly_miss_probability`` counts only the outages of that set. The rows add up to less than the service's
        probability if short outages of different sets exceed the budget together.
        """
        rows = (
            (name, " + ".join(cause.events), cause.miss_probability, cause.outages_per_year)
            for name in self.rank_services()
            if (promise := get_promise(self.services[name]))
            for cause in promise.causes
        )
        columns = {
            "service": str,
            "components": str,
            "monthly_miss_probability": float,
            "outages_per_year": float,
        }
        return build_frame(rows, columns, 2)

    def _display_frame(self) -> pd.DataFrame:
        rows = []
        for name in self.rank_services():
            service = self.services[name]
            rows.append(
                [
                    name,
                    format_miss(service, with_interval=True),
                    tables.format_downtime(service),
                    tables.format_outage_risk(service),
                    tables.format_halts(service),
                    describe_causes(service),
                ]
            )
        columns = ["service", "months missed (90 % range)", "minutes down per year"]
        return build_text_frame([*columns, "outage risk", tables.HALTS_HEADING, "main cause"], rows)

    def _detail_frames(self) -> dict[str, pd.DataFrame]:
        return {"downtime": super()._display_frame(), **super()._detail_frames()}
