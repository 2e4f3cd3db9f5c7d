"""The analysis methods of `Cluster`: failures, availability, latency, capacity and cost.

Each method checks its arguments and returns a result class from `api.analysis`. A "bound" cluster is one that
`Cluster.bind` has connected to live systems.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Self

from meshlab.api import arguments
from meshlab.api.arguments import Duration
from meshlab.api.design import UPDATABLE_SECTIONS
from meshlab.api.methods.failures import FailureMethods
from meshlab.api.methods.latency import LatencyMethods
from meshlab.api.methods.planning import PlanningMethods
from meshlab.base.keywords import accepts_spec_keys
from meshlab.capacity.inputs import with_spec_usage
from meshlab.model import InputError, Topology
from meshlab.model.spec import load
from meshlab.views.progress_bar import NotebookProgressBar

if TYPE_CHECKING:
    from datetime import date
    from pathlib import Path

    from meshlab.api.analysis.check import DesignCheck
    from meshlab.api.analysis.design_search import DesignSearch
    from meshlab.api.analysis.designs import Sweep
    from meshlab.api.analysis.report import CapacityReport
    from meshlab.api.analysis.review import Review
    from meshlab.api.result import Result
    from meshlab.model import Component


class Analyses(FailureMethods, LatencyMethods, PlanningMethods):
    """A design that can be simulated and evaluated; see `Cluster`."""

    def review(self, *, upgrade: str | None = None) -> Review:
        """Check the design against known pitfalls: ``severity``, ``message`` and ``fix`` by rule.

        The result's ``fixed`` is the cluster with every mechanical fix applied.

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
            with NotebookProgressBar("Reviewing"):
                return Review(design, upgrade, self.topology, self._with_topology)
        except InputError as error:
            # The engine reports against the command-line option.
            raise InputError(
                replace(problem, file="upgrade") if problem.file.startswith("--") else problem
                for problem in error.problems
            ) from None

    def check(
        self,
        against: str | Path | Topology | None = None,
        *,
        budget: float | None = None,
        horizon: Duration = "24mo",
        on: date | str | None = None,
    ) -> DesignCheck:
        """Check a change for regressions in review findings, quorum, capacity and downtime, and against a budget.

        It also fails if `plan` refuses the spec, or if the change could not be applied to a cluster that runs
        `against`. No live system is read.

        Parameters
        ----------
        against
            The cluster or spec file before the change. Without it, review errors and today's shortages fail.
        budget
            USD per month. The check fails if the cost is higher, or if an item has no price.
        horizon, on
            The forecast period, and its first day; by default today.

        Raises
        ------
        InputError
            An argument or a design is invalid.

        Examples
        --------
        >>> import meshlab
        >>> meshlab.starter().update("api", replicas=8).check(against="starter").passed
        False
        """
        from meshlab.api.analysis.check import DesignCheck

        horizon_s = arguments.parse_horizon(horizon)
        day = arguments.parse_date(on)
        if isinstance(against, Analyses):
            against = against._validated_topology
        elif against is not None and not isinstance(against, Topology):
            against = with_spec_usage(load(arguments.check_path("against", against)))
        with NotebookProgressBar("Checking") as bar:
            return DesignCheck(
                self._validated_topology, against, budget, horizon=horizon_s, day=day, progress=bar.update
            )

    @accepts_spec_keys(*UPDATABLE_SECTIONS)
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
        budget: float | None = None,
        against: Mapping[str, Topology] | None = None,
        comparison: DesignSearch | None = None,
        samples: int = 20_000,
        seed: int = 0,
        overwrite: bool = False,
    ) -> CapacityReport:
        """Find the N+1 date, its fix and the main risks, and optionally write the full plan with its sources.

        Parameters
        ----------
        *files
            ``.html`` or ``.md`` files to write.
        horizon
            How long the cluster has to last.
        budget
            USD per month. The plan says when the bill exceeds it.
        against
            Other designs to compare with, by label. With only one, page 1 is the decision to move to it.
        comparison
            A result of `explore` to include. Without `against`, page 1 is the move to the design that it recommends.
        samples, seed
            Number of Monte Carlo samples, and the random seed.
        overwrite
            Replace files that you wrote or edited, and keep backups. Otherwise they are refused.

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

        horizon_s = arguments.parse_horizon(horizon)
        against = arguments.check_mapping("against", against, "{'bigger': other_cluster}")
        if not all(isinstance(design, Topology) for design in against.values()):
            raise InputError.single("against", "each value must be a cluster", "{'bigger': other_cluster}")
        return CapacityReport(
            self._prepare_design(),
            files,
            horizon_s,
            against,
            comparison,
            samples=samples,
            seed=seed,
            budget=budget,
            overwrite=overwrite,
        )
