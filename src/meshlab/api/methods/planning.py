"""The `Cluster` methods for capacity, cost and design search."""

from __future__ import annotations

import warnings
from collections.abc import Iterable, Mapping
from numbers import Real
from typing import TYPE_CHECKING, Any, Self

from meshlab.api import arguments
from meshlab.api.arguments import Duration, Names
from meshlab.api.design import Design
from meshlab.capacity.examples import add_example_offers, drop_unused_examples
from meshlab.capacity.inputs import with_inputs
from meshlab.capacity.usage.readings import list_unused_columns
from meshlab.views.progress_bar import NotebookProgressBar

if TYPE_CHECKING:
    from datetime import date

    from meshlab.api.analysis.capacity import Capacity
    from meshlab.api.analysis.chains import Chains
    from meshlab.api.analysis.cost import Cost
    from meshlab.api.analysis.design_search import DesignSearch
    from meshlab.api.analysis.designs import WorkerSizing
    from meshlab.api.analysis.savings import ReplicaHeadroom, Rightsizing
    from meshlab.capacity.inputs import TableSource, UsageSource
    from meshlab.model import Topology
    from meshlab.prometheus.client import Prometheus

Choices = int | str | Iterable[Any]


class PlanningMethods(Design):
    """Capacity planning; see `Cluster`."""

    def with_inputs(
        self,
        *,
        prices: TableSource | None = None,
        growth: TableSource | None = None,
        requirements: TableSource | None = None,
        invoices: TableSource | None = None,
        usage: UsageSource | None = None,
        prometheus: str | Prometheus | None = None,
        selector: str = "",
        history: Duration = "30d",
        example_offers: bool = False,
    ) -> Self:
        """Return the cluster with your tables and measurements, for `capacity`, `cost`, `explore` and `report`.

        They override the tables in and beside the spec. Edits keep them, and `save` adds them to the project.
        The cluster then shows what it read from each column of `usage`. A column that is not used causes a warning.

        Parameters
        ----------
        prices, growth, requirements, invoices
            A CSV file, a DataFrame or a list of dicts. Invoices have the columns ``month``, ``item`` and ``usd``.
        usage
            Prometheus range results (JSON), Grafana or plain CSV files, or DataFrames.
        prometheus, history
            A URL or a `meshlab.Prometheus`, and the period to read from it.
        selector
            PromQL label matchers that choose one cluster's series, such as ``cluster="prod"``.
        example_offers
            If the spec has no offers, add a candidate site with invented ones. A design from `explore` keeps only
            those that it uses, and `report` labels them.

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
        history_s = arguments.parse_duration("history", history)
        with_tables = with_inputs(
            self, prices=prices, growth=growth, requirements=requirements, invoices=invoices
        )
        cluster = with_inputs(
            with_tables, usage=usage, prometheus=prometheus, selector=selector, history=history_s
        )
        if cluster.inputs.batches != self.inputs.batches:
            for note in list_unused_columns(cluster.inputs.batches[-1]):
                warnings.warn(note, UserWarning, stacklevel=2)
        return cluster._with_topology(add_example_offers(cluster.topology)) if example_offers else cluster

    def chains(self, *, on: date | str | None = None) -> Chains:
        """Summarise each blockchain workload: replicas, load after a loss, what runs out first, downtime and cost.

        Parameters
        ----------
        on
            The day whose demand counts, and from which growth is projected; by default today.

        Raises
        ------
        InputError
            The date or one of your tables is invalid.

        Examples
        --------
        >>> import meshlab
        >>> meshlab.load("hardened").chains().to_frame()["replicas"].to_dict()
        {'solana': 2, 'ethereum': 2, 'tron': 2}
        """
        from meshlab.api.analysis.chains import Chains

        return Chains(self._prepare_design(), arguments.parse_date(on))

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
        from meshlab.api.analysis.capacity import Capacity

        horizon_s = arguments.parse_horizon(horizon)
        day = arguments.parse_date(on)
        growth_table: Any = None if isinstance(growth, Real) else growth
        growth_factor = arguments.check_number("growth", growth) if growth_table is None else 1.0
        design = with_inputs(self._prepare_design(), growth=growth_table, requirements=requirements)
        design = with_inputs(
            design, usage=usage, prometheus=prometheus, selector=selector, day=day if on else None
        )
        return Capacity(design, horizon_s, growth_factor, day, samples=samples, seed=seed, cluster=self)

    def cost(
        self,
        *,
        by: str = "item",
        prices: TableSource | None = None,
        live_prices: bool = True,
        samples: int = 20_000,
        seed: int = 0,
    ) -> Cost:
        """Estimate the monthly bill in USD. An unknown price is NaN.

        Parameters
        ----------
        by
            ``item``, ``namespace`` or ``workload``. The last two have the further rows ``idle`` and ``shared``.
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
        from meshlab.api.analysis.cost import Cost

        design = with_inputs(
            self._validated_topology if by == "item" else self._prepare_design(), prices=prices
        )
        aws = None
        if live_prices and (binding := getattr(self, "binding", None)):
            from meshlab.live.aws.prices import create_pricing_session

            aws = create_pricing_session(binding.target)
        with NotebookProgressBar("Estimating costs"):
            return Cost(design, by=by, aws=aws, required=False, samples=samples, seed=seed)

    def size_workers(
        self, horizon: Duration = "24mo", *, budget: float | None = None, on: date | str | None = None
    ) -> WorkerSizing:
        """Find when the cluster stops surviving the loss of a node, host, zone or site, and what to order.

        Parameters
        ----------
        horizon
            How long the fix has to last. Growth and prices come from the spec or from `with_inputs`.
        budget
            USD per month for the whole cluster. The result says when the bill exceeds it.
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
            arguments.parse_horizon(horizon),
            arguments.parse_date(on),
            arguments.check_budget(budget),
        )

    def rightsize(
        self,
        horizon: Duration = "90d",
        *,
        usage: UsageSource | None = None,
        prometheus: str | Prometheus | None = None,
        selector: str = "",
        on: date | str | None = None,
    ) -> Rightsizing:
        """Recommend requests from measured use, and find the workers that N+1 then no longer needs.

        Parameters
        ----------
        horizon
            How long the smaller cluster has to keep N+1 capacity.
        usage, prometheus, selector
            Measurements; see `with_inputs`. A workload without any keeps its requests.
        on
            The day to start from; by default today.

        Raises
        ------
        InputError
            An argument or one of your tables is invalid.
        LiveError
            Prometheus cannot be queried.

        Examples
        --------
        >>> import meshlab
        >>> cluster = meshlab.new_cluster("lab", workers=5, cores=8, memory="16GiB", monthly_cost=40)
        >>> cluster.add_workload("shop", replicas=4, memory="6GiB").rightsize().saving_usd_per_month
        80.0
        """
        from meshlab.api.analysis.savings import Rightsizing

        horizon_s = arguments.parse_horizon(horizon)
        day = arguments.parse_date(on)
        cluster = self._with_topology(self._prepare_design())
        cluster = with_inputs(
            cluster, usage=usage, prometheus=prometheus, selector=selector, day=day if on else None
        )
        return Rightsizing(cluster, horizon_s, day)

    def headroom(self, *workloads: Names, on: date | str | None = None) -> ReplicaHeadroom:
        """Count how many more replicas fit on today's nodes, with and without N+1 capacity.

        Parameters
        ----------
        *workloads
            Each is counted on its own. By default, every Deployment and StatefulSet.
        on
            The day whose demand counts; by default today.

        Raises
        ------
        MeshlabError
            A workload is unknown, or has no replica count.

        Examples
        --------
        >>> import meshlab
        >>> cluster = meshlab.new_cluster("lab", cores=8, memory="16GiB").add_workload("shop", memory="6GiB")
        >>> cluster.headroom("shop").to_frame().loc["shop"].tolist()
        [5, 3]
        """
        from meshlab.api.analysis.savings import ReplicaHeadroom

        design = self._prepare_design()
        return ReplicaHeadroom(design, arguments.resolve_names(design, *workloads), arguments.parse_date(on))

    def explore(
        self,
        *,
        horizon: Duration = "24mo",
        budget: float | None = None,
        min_availability: Mapping[str, float | str] | None = None,
        max_latency: Mapping[str, Duration] | None = None,
        load: float = 0.0,
        service: str = "",
        samples: int = 20_000,
        seed: int = 0,
        scheduler: str = "",
        voters: Choices | None = None,
        masters: Choices | None = None,
        zones: Choices | None = None,
        disk: Choices | None = None,
        vault: Choices | None = None,
        workers: Choices | None = None,
        worker_size: Choices | None = None,
        worker_memory: Choices | None = None,
        spare_workers: Choices | None = None,
        chain_replicas: Choices | None = None,
        uplink: Choices | None = None,
        tor: Choices | None = None,
        **dimensions: Any,
    ) -> DesignSearch:
        """Search for the best design, and recommend one.

        For a cluster with chains, it varies their replicas, sites, offers, clients and proxy. With dimensions, or a
        limit for another service, it varies those instead. Either way, it ranks by failed requests, each user group's
        p99 and the bill, and makes no chain or service worse unless a limit requires that.

        Parameters
        ----------
        horizon, budget
            How long resources must last, and USD per month.
        min_availability, max_latency
            A promise. By chain, the share of requests that succeed, and by service, its availability. By chain, group
            of users or request type, the p99.
        load
            Requests per second at which the latency of etcd, Vault and the Kubernetes API is compared.
        service
            Compare by this service only.
        samples, seed
            Number of Monte Carlo samples, and the random seed.
        scheduler
            The address of a Dask scheduler on which to search the chains.
        voters
            Placements of the control plane, with one site per voter: ``["cloud+cloud+on-prem"]``, or ``"all"``.
        masters, zones, disk, vault, workers, worker_size, worker_memory, spare_workers, chain_replicas, uplink, tor
            Values to try, such as ``workers=[4, 5]``; see `dimensions`. Without chains, the usual ones by default.
        **dimensions
            The same, by their command-line names.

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
        from meshlab.api.analysis.explore import compare

        choices = {
            "voters": voters,
            "masters": masters,
            "zones": zones,
            "disk": disk,
            "vault": vault,
            "workers": workers,
            "worker_size": worker_size,
            "worker_memory": worker_memory,
            "spare_workers": spare_workers,
            "chain_replicas": chain_replicas,
            "uplink": uplink,
            "tor": tor,
        }
        dimensions = {name: values for name, values in choices.items() if values is not None} | dimensions
        options: dict[str, Any] = {"load": load, "service": service, "samples": samples, "seed": seed}
        options["scheduler"] = scheduler
        options["to_cluster"] = self._adopt_design
        min_availability = arguments.check_mapping("min_availability", min_availability, "{'etcd': 0.9999}")
        max_latency = arguments.check_mapping("max_latency", max_latency, "{'api-write': '50ms'}")
        return compare(
            self._prepare_design(),
            dimensions,
            horizon,
            budget=budget,
            min_availability=min_availability,
            max_latency=max_latency,
            options=options,
        )

    def _adopt_design(self, design: Topology) -> Self:
        return self._with_topology(drop_unused_examples(design))

    def dimensions(self) -> dict[str, tuple[str, ...]]:
        """Return the dimensions that `explore` can vary in this cluster, with their possible values.

        Examples
        --------
        >>> import meshlab
        >>> meshlab.reference().dimensions()["masters"]
        ('3', '5')
        """
        from meshlab.capacity.explore.dimensions import list_applicable_dimensions

        return {
            name.replace("-", "_"): values
            for name, values in list_applicable_dimensions(self._validated_topology).items()
        }
