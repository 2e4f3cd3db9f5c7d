"""The `Cluster` methods that analyse failures: steady states, simulations, availability and recovery."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Self

from meshlab.api import arguments
from meshlab.api.arguments import Duration, Names
from meshlab.api.design import Design, get_topology_fields
from meshlab.api.listings import Scenarios
from meshlab.views.progress_bar import NotebookProgressBar

if TYPE_CHECKING:
    from pathlib import Path

    from meshlab.api.analysis.advice import RecoveryOptions
    from meshlab.api.analysis.availability import Availability
    from meshlab.api.analysis.failures import SteadyState
    from meshlab.api.analysis.simulation import Simulation
    from meshlab.api.editor.panel import DesignEditor
    from meshlab.simulate.parameters import Parameters
    from meshlab.simulate.scenario.scenario import Scenario


class FailureMethods(Design):
    """Failure analyses; see `Cluster`."""

    def fail(self, *components: Names) -> SteadyState:
        """Compute the steady state of each service while components are down.

        Failed members still count towards the quorum size. NotReady nodes and, on a bound cluster, anything else that
        is already down count as failed.

        Parameters
        ----------
        *components
            Machines, zones, sites, links, groups, services, or a chain's client, which stops all its replicas.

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

        design, observed = self._prepare_observed()
        return SteadyState(
            design, resolve_failure_targets(self._with_topology(design), *components), observed
        )

    def widget(self, folder: str | Path = ".", *, file: str | Path | None = None) -> DesignEditor[Self]:
        """Return the design editor: fail components by clicking, edit, compare with the original, and save.

        Its ``cluster`` attribute is the edited cluster. On a bound cluster it starts from the observed state, and
        changes nothing live. Needs the ``lab`` extra.

        Parameters
        ----------
        folder
            Where its export button writes the capacity plan.
        file
            Where Save writes the spec; by default the cluster's own file, or else ``NAME-edited.yaml``.

        Raises
        ------
        InputError
            The design is not valid.

        Examples
        --------
        >>> import meshlab
        >>> editor = meshlab.reference().widget()
        >>> editor.set_sliders(workers=1)
        >>> editor.adopt()
        >>> len(editor.cluster.workers)
        4
        """
        arguments.require_widgets()
        from meshlab.api.analysis.failures import SteadyState
        from meshlab.api.editor.panel import DesignEditor

        design, observed = self._prepare_observed()
        state = SteadyState(design, (), observed)
        return DesignEditor(
            replace(self, **get_topology_fields(design)),
            arguments.check_path("folder", folder),
            file=None if file is None else arguments.check_path("file", file),
            down=state.down,
            stopped=state.stopped,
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

        return Scenarios(bundled_scenarios(self._validated_topology))

    def simulate(
        self,
        scenario: Scenario | str | Path | Mapping[str, Any] | None = None,
        *,
        fail: Names = (),
        duration: Duration | float | None = None,
        at: Duration | float | None = None,
        horizon: Duration | float | None = None,
        leaders: Mapping[str, str] | None = None,
        replicates: int = 100,
        seed: int = 0,
        parameters: Parameters | str | Path | None = None,
        workers: int = 1,
    ) -> Simulation:
        """Simulate a failure or maintenance over time: elections, timeouts, drains, reboots and recovery.

        A bound cluster starts from its observed state: the current leaders, and members that are already down.

        Parameters
        ----------
        scenario
            A `Scenario`, a scenario file or its content as a dict, or a name from `scenarios`. Pass this or `fail`.
        fail
            Components that fail together.
        duration, at
            How long they stay down (``"20m"``; by default permanently), and when they fail (default ``"1m"``).
            A float, such as a fault's ``lasts``, is in seconds.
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
        from meshlab.api.analysis.scenario_arguments import build_scenario
        from meshlab.api.analysis.simulation import Simulation

        design, observed = self._prepare_observed()
        resolved_scenario = build_scenario(
            design, scenario, fail, duration=duration, at=at, horizon=horizon, leaders=leaders
        )
        return Simulation(
            design,
            resolved_scenario,
            observed,
            replicates=replicates,
            seed=seed,
            parameters=parameters,
            workers=workers,
        )

    def availability(
        self,
        service: str | None = None,
        *,
        objective: float | str | None = None,
        parameters: Parameters | str | Path | None = None,
        seed: int = 0,
    ) -> Availability:
        """Compute the exact long-run availability of each service from the failure and repair rates.

        Parameters
        ----------
        service
            One service instead of all.
        objective
            A monthly availability objective, such as 0.999 or ``"99.9%"``. It adds the column
            ``monthly_miss_probability``, and ``miss_causes()`` lists the failures that contribute most.
        parameters
            Measured values, as for `simulate`. Only those for the recovery of chain nodes apply.
        seed
            Random seed for the 90 % interval that uncertain rates give.

        Raises
        ------
        UnknownComponent
            There is no such service.
        InputError
            The objective is not between 0 and 100 %, or the parameters are invalid.

        Examples
        --------
        >>> import meshlab
        >>> round(meshlab.reference().availability().to_frame().loc["etcd", "downtime_min_per_year"])
        7
        """
        from meshlab.api.analysis.availability import Availability, MonthlyAvailability
        from meshlab.simulate.parameters.overrides import with_parameters

        objective = arguments.parse_objective(objective)
        service = service and arguments.get_name(service)
        with NotebookProgressBar("Solving the fault trees"):
            design = with_parameters(self._prepare_design(), parameters)
            if objective is None:
                return Availability(design, service, seed)
            return MonthlyAvailability(design, service, seed, objective=objective)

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
            state.stopped,
        )
