"""The analysis methods of `Cluster`: failures, availability, latency, capacity and cost.

Each method checks its arguments and returns a result class from `api.analysis`. A "bound" cluster is one that
`Cluster.bind` has connected to live systems.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Self

from meshlab.api import arguments
from meshlab.api.arguments import Duration, Names
from meshlab.api.design import Design
from meshlab.model import InputError

if TYPE_CHECKING:
    from datetime import date
    from pathlib import Path

    from meshlab.api.analysis.advice import RecoveryOptions
    from meshlab.api.analysis.availability import Availability
    from meshlab.api.analysis.capacity import Capacity, Cost
    from meshlab.api.analysis.designs import Comparison, Sweep, WorkerSizing
    from meshlab.api.analysis.failures import Simulation, SteadyState
    from meshlab.api.analysis.latency import Latencies
    from meshlab.api.analysis.report import CapacityReport
    from meshlab.api.analysis.review import Review
    from meshlab.api.live.binding import InitialClusterState
    from meshlab.api.result import Result
    from meshlab.model import Component, Topology
    from meshlab.parameters import Parameters
    from meshlab.planning.inputs import TableSource, UsageSource
    from meshlab.prometheus.client import Prometheus
    from meshlab.simulate import Scenario


class Analyses(Design):
    """A design that can be simulated and evaluated; see `Cluster`."""

    def _prepare_design(self) -> Topology:
        """Return the design to analyse. A bound cluster adds its running workloads."""
        return self._validated_topology

    def _observe_state(self, design: Topology) -> InitialClusterState | None:
        """The live state to start from, if there is one."""
        return None

    def fail(self, *components: Names) -> SteadyState:
        """Compute the steady state of each service while components are down.

        Failed members still count towards the quorum size. NotReady nodes and, on a bound cluster, anything else that
        is already down count as failed.

        Parameters
        ----------
        *components
            Machines, zones, sites, links, groups or services.

        Raises
        ------
        UnknownComponent
            A component does not exist.
        InputError
            Failures of this kind of component are not modelled.

        Examples
        --------
        >>> import meshlab
        >>> meshlab.reference().fail("us-east-1a", "us-east-1b").to_frame().loc["etcd", "state"]
        'no-quorum'
        """
        from meshlab.api.analysis.failures import SteadyState, resolve_failure_targets

        design = self._prepare_design()
        return SteadyState(
            design,
            resolve_failure_targets(self._with_topology(design), *components),
            self._observe_state(design),
        )

    def scenarios(self) -> dict[str, Scenario]:
        """Return the bundled scenarios that apply to this cluster, with their targets chosen by role.

        Examples
        --------
        >>> import meshlab
        >>> "lose-zone" in meshlab.reference().scenarios()
        True
        """
        from meshlab.simulate.scenario.bundled import bundled_scenarios

        return bundled_scenarios(self._validated_topology)

    def simulate(
        self,
        scenario: Scenario | str | Path | None = None,
        *,
        fail: Names = (),
        duration: Duration | None = None,
        at: Duration | None = None,
        horizon: Duration | None = None,
        leaders: Mapping[str, str] | None = None,
        replicates: int = 100,
        seed: int = 0,
        parameters: Parameters | str | Path | None = None,
        workers: int = 1,
    ) -> Simulation:
        """Simulate a failure over time: elections, timeouts, reboots and recovery.

        A bound cluster starts from its observed state: the current leaders, and members that are already down.

        Parameters
        ----------
        scenario
            A `Scenario`, a scenario file, or a name from `scenarios`. Pass this or `fail`.
        fail
            Components that fail together.
        duration, at
            How long they stay down (``"20m"``; by default permanently), and when they fail (default ``"1m"``).
        horizon
            Simulated time. The default is the scenario's; with `fail`, it leaves at least four hours for
            recovery, or one hour after a permanent failure.
        leaders
            The initial leader of each Raft group; others are drawn at random.
        replicates, seed
            Number of runs, and the random seed. The same seed gives the same result.
        parameters, workers
            Calibrated timings or their file instead of the defaults, and the number of processes.

        Raises
        ------
        InputError
            The scenario does not apply, or an argument is invalid.
        UnknownComponent
            A component does not exist.

        Examples
        --------
        >>> import meshlab
        >>> outage = meshlab.reference().simulate(fail="us-east-1a", duration="20m", replicates=3)
        >>> bool(outage.to_frame().loc["etcd", "degraded_p50_s"] > 1200)
        True
        """
        from meshlab.api.analysis.failures import Simulation, build_scenario

        design = self._prepare_design()
        resolved_scenario = build_scenario(design, scenario, fail, duration, at, horizon, leaders)
        return Simulation(
            design, resolved_scenario, self._observe_state(design), replicates, seed, parameters, workers
        )

    def availability(self, service: str | None = None, *, seed: int = 0) -> Availability:
        """Compute the exact long-run availability of each service from the failure and repair rates.

        Parameters
        ----------
        service
            One service instead of all.
        seed
            Random seed for the 90 % interval that uncertain rates give.

        Raises
        ------
        UnknownComponent
            There is no such service.

        Examples
        --------
        >>> import meshlab
        >>> round(meshlab.reference().availability().to_frame().loc["etcd", "downtime_min_per_year"])
        7
        """
        from meshlab.api.analysis.availability import Availability

        return Availability(self._prepare_design(), service and arguments.get_name(service), seed)

    def latency(
        self,
        a: str | Component | None = None,
        b: str | Component | None = None,
        *,
        request: str | None = None,
        load: float = 0.0,
        fail: Names = (),
        samples: int = 20_000,
        seed: int = 0,
    ) -> Latencies:
        """Estimate the round trip between two machines, or the latency of requests, in milliseconds.

        Parameters
        ----------
        a, b
            Two machines. Without them, requests are estimated.
        request
            One kind instead of all: ``api-read``, ``api-write``, ``etcd-put``, ``vault-read``, ``vault-write``,
            ``kubectl-omni``, ``kubelet-api`` or ``chain-rpc``.
        load
            Requests per second, of one kind at a time.
        fail
            Machines, groups, zones, sites, links or the orchestrator, taken to be down.
        samples, seed
            Number of Monte Carlo samples, and the random seed.

        Raises
        ------
        MeshlabError
            A name is unknown, or nothing in the cluster serves the request.

        Examples
        --------
        >>> import meshlab
        >>> round(meshlab.reference().latency("worker-1", "master-1").to_frame()["p50_ms"].item())
        8
        """
        from meshlab.api.analysis.latency import Latencies

        endpoints = [self[arguments.get_name(endpoint)].name for endpoint in (a, b) if endpoint is not None]
        return Latencies(self._validated_topology, endpoints, request, load, fail, samples=samples, seed=seed)

    def review(self, *, upgrade: str | None = None) -> Review:
        """Check the design against known pitfalls: ``severity``, ``message`` and ``fix`` by rule.

        Parameters
        ----------
        upgrade
            Review an upgrade instead, such as ``"talos=1.14,kubernetes=1.37"``.

        Raises
        ------
        InputError
            A version is unknown, or older than the current one.

        Examples
        --------
        >>> import meshlab
        >>> meshlab.reference().review().to_frame().loc["asg-around-etcd", "severity"]
        'error'
        """
        from meshlab.api.analysis.review import Review

        design = self._prepare_design()
        try:
            return Review(design, upgrade)
        except InputError as error:
            # The engine reports against the command-line option.
            raise InputError(
                replace(problem, file="upgrade") if problem.file.startswith("--") else problem
                for problem in error.problems
            ) from None

    def advise(self, *down: Names) -> RecoveryOptions:
        """List the recovery options of each Raft group, safest first, and the actions to avoid.

        Parameters
        ----------
        *down
            Components that are down. A bound cluster adds those observed to be down.

        Raises
        ------
        UnknownComponent
            A component does not exist.

        Examples
        --------
        >>> import meshlab
        >>> bool(meshlab.reference().advise("master-2").to_frame()["keeps_data"].all())
        True
        """
        from meshlab.api.analysis.advice import RecoveryOptions, build_condition

        state = self.fail(*down)
        return RecoveryOptions(
            self._validated_topology,
            build_condition(self._validated_topology, state.down, state.stopped),
            state.notes,
        )

    def with_inputs(
        self,
        *,
        prices: TableSource | None = None,
        growth: TableSource | None = None,
        requirements: TableSource | None = None,
        usage: UsageSource | None = None,
        prometheus: str | Prometheus | None = None,
        selector: str = "",
        history: Duration = "30d",
    ) -> Self:
        """Return the cluster with your tables and measurements, for `capacity`, `cost`, `explore` and `report`.

        They override the tables in and beside the spec. Edits keep them; `save` does not write them.

        Parameters
        ----------
        prices, growth, requirements
            A CSV file, a DataFrame or a list of dicts.
        usage
            Prometheus range results (JSON), Grafana or plain CSV files, or DataFrames.
        prometheus, history
            A URL or a `meshlab.Prometheus`, and the period to read from it.
        selector
            PromQL label matchers that choose one cluster's series, such as ``cluster="prod"``.

        Raises
        ------
        InputError
            A cell is invalid, or no series matches the spec.
        LiveError
            Prometheus cannot be queried.

        Examples
        --------
        >>> import meshlab
        >>> cluster = meshlab.reference().with_inputs(prices=[{"item": "omni", "price": "1200 USD/year"}])
        >>> round(cluster.cost(samples=200).to_frame().loc["Omni subscription", "usd_per_month"])
        100
        """
        from meshlab.planning.inputs import with_inputs

        history_s = arguments.parse_duration("history", history)
        with_tables = with_inputs(self, prices=prices, growth=growth, requirements=requirements)
        return with_inputs(
            with_tables, usage=usage, prometheus=prometheus, selector=selector, history=history_s
        )

    def capacity(
        self,
        *,
        horizon: Duration = "24mo",
        growth: float | TableSource = 1.0,
        usage: UsageSource | None = None,
        prometheus: str | Prometheus | None = None,
        selector: str = "",
        requirements: TableSource | None = None,
        on: date | str | None = None,
        samples: int = 20_000,
        seed: int = 0,
    ) -> Capacity:
        """Forecast when the cluster stops surviving the loss of a node or zone, and when each resource runs out.

        Parameters
        ----------
        horizon
            How long the cluster has to last.
        growth
            A factor applied to all growth rates, or your growth table.
        usage, prometheus, selector, requirements
            Measurements and minimum requirements; see `with_inputs`.
        on
            The date to start from; by default today.
        samples, seed
            Number of Monte Carlo samples, and the random seed.

        Raises
        ------
        InputError
            An argument or a table is invalid.
        LiveError
            Prometheus cannot be queried.

        Examples
        --------
        >>> import meshlab
        >>> meshlab.reference().update("worker-1", memory="64GiB").capacity(samples=200).fits
        False
        """
        from numbers import Real

        from meshlab.api.analysis.capacity import Capacity
        from meshlab.planning.inputs import with_inputs

        horizon_s = arguments.parse_duration("horizon", horizon)
        day = arguments.parse_date(on)
        growth_table: Any = None if isinstance(growth, Real) else growth
        growth_factor = arguments.check_number("growth", growth) if growth_table is None else 1.0
        design = with_inputs(self._prepare_design(), growth=growth_table, requirements=requirements)
        design = with_inputs(
            design, usage=usage, prometheus=prometheus, selector=selector, day=day if on else None
        )
        return Capacity(design, horizon_s, growth_factor, day, samples=samples, seed=seed)

    def cost(
        self,
        *,
        prices: TableSource | None = None,
        live_prices: bool = True,
        samples: int = 20_000,
        seed: int = 0,
    ) -> Cost:
        """Estimate the monthly bill in USD. An unknown price is NaN.

        Parameters
        ----------
        prices
            Your prices, which override all others; see `with_inputs`.
        live_prices
            Whether a cluster that is bound to AWS uses the Pricing API. If that fails, a note says so and the
            bundled prices apply.
        samples, seed
            Number of Monte Carlo samples, and the random seed.

        Raises
        ------
        InputError
            An argument or a table is invalid.

        Examples
        --------
        >>> import meshlab
        >>> meshlab.reference().cost(samples=200).total_usd_per_month > 1000
        True
        """
        from meshlab.api.analysis.capacity import Cost
        from meshlab.planning.inputs import with_inputs

        design = with_inputs(self._validated_topology, prices=prices)
        aws = None
        if live_prices and (binding := getattr(self, "binding", None)):
            from meshlab.live.aws.prices import create_pricing_session

            aws = create_pricing_session(binding.target)
        return Cost(design, aws=aws, required=False, samples=samples, seed=seed)

    def size_workers(self, horizon: Duration = "24mo", *, on: date | str | None = None) -> WorkerSizing:
        """Find when the cluster stops surviving the loss of a node, host or zone, and the cheapest fix.

        Parameters
        ----------
        horizon
            How long the fix has to last. Growth and prices come from the spec or from `with_inputs`.
        on
            The day to start from; by default today.

        Raises
        ------
        InputError
            An argument or one of your tables is invalid.

        Examples
        --------
        >>> import meshlab
        >>> cluster = meshlab.new_cluster("lab", cores=8, memory="16GiB", monthly_cost=40)
        >>> sizing = cluster.add_workload("shop", replicas=6, memory="6GiB").size_workers()
        >>> sizing.status, len(sizing.fixed.workers)
        ('lost', 4)
        """
        from meshlab.api.analysis.designs import WorkerSizing

        return WorkerSizing(
            self._with_topology(self._prepare_design()),
            arguments.parse_duration("horizon", horizon),
            arguments.parse_date(on),
        )

    def explore(
        self,
        *,
        horizon: Duration = "24mo",
        budget: float | None = None,
        min_availability: Mapping[str, float | str] | None = None,
        max_latency: Mapping[str, Duration] | None = None,
        load: float = 0.0,
        service: str = "",
        samples: int = 4_000,
        seed: int = 0,
        **dimensions: Any,
    ) -> Comparison:
        """Compare variants of the design by downtime, latency, headroom and cost, and recommend one.

        Parameters
        ----------
        horizon, budget, min_availability, max_latency
            Limits: how long resources must last, USD per month, availability by service, p99 by request.
        load
            Requests per second at which latency is compared.
        service
            Compare by this service's downtime only.
        samples, seed
            Number of Monte Carlo samples, and the random seed.
        **dimensions
            Values to try, such as ``workers=[4, 5]``; see `dimensions`. By default, the usual ones.

        Raises
        ------
        InputError
            A dimension, value or limit is unknown, or does not apply to this cluster.

        Examples
        --------
        >>> import meshlab
        >>> list(meshlab.reference().explore(masters=[3, 5], samples=200).to_frame().index)
        ['today', 'masters=5']
        """
        from meshlab.api.analysis.designs import compare

        options = {"load": load, "service": service, "samples": samples, "seed": seed}
        min_availability = arguments.check_mapping("min_availability", min_availability, "{'etcd': 0.9999}")
        max_latency = arguments.check_mapping("max_latency", max_latency, "{'api-write': '50ms'}")
        return compare(
            self._prepare_design(), dimensions, horizon, budget, min_availability, max_latency, options
        )

    def dimensions(self) -> dict[str, tuple[str, ...]]:
        """Return the dimensions that `explore` can vary in this cluster, with their possible values.

        Examples
        --------
        >>> import meshlab
        >>> meshlab.reference().dimensions()["masters"]
        ('3', '5')
        """
        from meshlab.planning.explore.dimensions import list_applicable_dimensions

        return {
            name.replace("-", "_"): values
            for name, values in list_applicable_dimensions(self._validated_topology).items()
        }

    def sweep(
        self, component: str | Component, measure: Callable[[Self], Result], **field: Iterable[Any]
    ) -> Sweep:
        """Evaluate the cluster for each value of one field, and stack the results.

        Parameters
        ----------
        component
            What to change, as in `update`.
        measure
            Takes a changed cluster and returns a result.
        **field
            Exactly one spec key, with its values.

        Raises
        ------
        InputError
            There is not exactly one field, or a value is invalid.

        Examples
        --------
        >>> import meshlab
        >>> sweep = meshlab.reference().sweep(
        ...     "us-east-1--dc-1", lambda c: c.latency("worker-1", "master-1"), latency=["5ms", "45ms"]
        ... )
        >>> sweep.to_frame()["p50_ms"].round().tolist()
        [10.0, 90.0]
        """
        from meshlab.api.analysis.designs import Sweep

        return Sweep(
            arguments.get_name(component), lambda changes: self.update(component, **changes), measure, field
        )

    def report(
        self,
        *files: str | Path,
        horizon: Duration = "24mo",
        against: Mapping[str, Topology] | None = None,
        comparison: Comparison | None = None,
        samples: int = 20_000,
        seed: int = 0,
    ) -> CapacityReport:
        """Answer all capacity-planning questions at once, and optionally write the plan with its sources.

        Parameters
        ----------
        *files
            ``.html`` or ``.md`` files to write.
        horizon
            How long the cluster has to last.
        against
            Other designs to compare with, by label.
        comparison
            A result of `explore` to include.
        samples, seed
            Number of Monte Carlo samples, and the random seed.

        Raises
        ------
        InputError
            A file cannot be written, or an argument is invalid.

        Examples
        --------
        >>> import meshlab
        >>> list(meshlab.reference().report(samples=200).to_frame().columns)
        ['verdict', 'answer']
        """
        from meshlab.api.analysis.report import CapacityReport

        horizon_s = arguments.parse_duration("horizon", horizon)
        exploration = comparison.exploration if comparison else None
        against = arguments.check_mapping("against", against, "{'bigger': other_cluster}")
        return CapacityReport(
            self._prepare_design(), files, horizon_s, against, exploration, samples=samples, seed=seed
        )
