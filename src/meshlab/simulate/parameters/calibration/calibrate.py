"""Combine a cluster's measurements into one calibration, and apply it to the topology."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from meshlab.base.errors import InputError
from meshlab.model.components import Component, Link, Machine, RaftGroup
from meshlab.simulate.parameters.calibration.etcd import fit_etcd_metrics
from meshlab.simulate.parameters.calibration.histories import RecordedTimeline, fit_histories
from meshlab.simulate.parameters.calibration.steps import StepRun, fit_step_durations
from meshlab.simulate.parameters.calibration_file import (
    Calibration,
    ParameterFit,
    UnfittedParameter,
    select_best_fits,
)
from meshlab.simulate.parameters.table import Parameters

if TYPE_CHECKING:
    from meshlab.model.topology import Topology
    from meshlab.simulate.parameters.calibration.scrape import Scrape


def calibrate(
    topology: Topology,
    *,
    histories: Sequence[RecordedTimeline] = (),
    scrapes: Sequence[Scrape] = (),
    steps: Sequence[StepRun] = (),
    parameters: Parameters | None = None,
) -> Calibration:
    """Fit every parameter for which there are measurements.

    Parameters
    ----------
    histories
        Observed and executed timelines.
    scrapes
        Metrics of etcd members, each with its machine. Pass the difference if a member was scraped twice.
    steps
        Executed plan steps.
    parameters
        The priors. Defaults to the topology's parameters.

    Raises
    ------
    InputError
        The measurements are inconsistent, or none were given.
    """
    if not (histories or scrapes or steps):
        raise InputError.single("calibrate", "no measurements given", "pass them with --from")
    table = (parameters or Parameters.defaults()).joined(topology)
    results: list[ParameterFit | UnfittedParameter] = [
        *fit_histories(histories, topology, table),
        *fit_etcd_metrics(scrapes, topology, table),
        *fit_step_durations(steps, table),
    ]
    fits = select_best_fits(fit for fit in results if isinstance(fit, ParameterFit))
    unfitted = (result for result in results if isinstance(result, UnfittedParameter))
    return Calibration(topology.name, fits, tuple(sorted(unfitted, key=lambda result: result.name)))


def apply_calibration(topology: Topology, calibration: Calibration) -> Topology:
    """Return the topology with calibrated component values, each citing its source.

    This covers boot and fsync times, link latencies, database sizes and quotas, failure rates and repair times.
    Parameters without a component (``vault.mount``, ``ethereum.catch-up``) appear only in the parameter table.
    """
    for component in topology:
        calibrated_component = _calibrate_component(component, calibration)
        if calibrated_component is not component:
            topology = topology.with_component(calibrated_component)
    return topology


def _calibrate_component(component: Component, calibration: Calibration) -> Component:
    name = f"{component.kind}.{component.name}"
    fits = {fit.name: fit for fit in calibration.fits}
    if isinstance(component, Machine) and f"{name}.boot" in fits:
        component = replace(component, boot=fits[f"{name}.boot"].to_parameter().value)
    if isinstance(component, Machine) and f"{name}.fsync" in fits and component.disks:
        system_disk = next((disk for disk in component.disks if disk.system), component.disks[0])
        updated_disk = replace(system_disk, fsync=fits[f"{name}.fsync"].to_parameter().value)
        component = replace(
            component, disks=tuple(updated_disk if disk is system_disk else disk for disk in component.disks)
        )
    if isinstance(component, Link) and f"{name}.latency" in fits:
        component = replace(component, latency=fits[f"{name}.latency"].to_parameter().value)
    if isinstance(component, RaftGroup):
        # These fits, like failure rates, are constant distributions, whose value is `a`.
        if size := fits.get(f"raft.{component.name}.database-size"):
            component = replace(component, database_size=size.value.a)
        if quota := fits.get(f"raft.{component.name}.quota"):
            component = replace(component, quota=quota.value.a)
    reliability = component.reliability
    if reliability is not None and f"{name}.fails" in fits:
        rate = fits[f"{name}.fails"]
        reliability = replace(
            reliability, rate=rate.value.a, low=rate.interval.low, high=rate.interval.high, source=rate.source
        )
        component = replace(component, reliability=reliability, source=rate.source)
    if reliability is not None and f"{name}.repair" in fits:
        component = replace(
            component, reliability=replace(reliability, repair=fits[f"{name}.repair"].to_parameter().value)
        )
    return component
