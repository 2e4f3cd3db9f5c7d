"""Fit the duration of each kind of plan step to past provisioning runs."""

import datetime
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from meshlab.base.distribution import Distribution
from meshlab.base.errors import InputError
from meshlab.simulate.parameters.calibration.durations import DurationPrior, MeasuredDuration, fit_durations
from meshlab.simulate.parameters.calibration_file import FitEvidence, ParameterFit
from meshlab.simulate.parameters.parameter import Parameter
from meshlab.simulate.parameters.table import Parameters


@dataclass(frozen=True)
class StepRun:
    """One executed step, with its Unix start and end times and its location in the journal.

    ``planned`` is the plan's estimate. It is the prior if the parameter table has no row for this kind.
    """

    kind: str
    start: float
    end: float
    file: str
    line: int
    planned: Distribution | None = None


def fit_step_durations(runs: Sequence[StepRun], table: Parameters) -> Iterator[ParameterFit]:
    """Yield a fit named ``step.<kind>`` for each kind of step.

    Raises
    ------
    InputError
        A step ended before it began: the clock was set back meanwhile.
    """
    runs_by_kind: dict[str, list[StepRun]] = {}
    for run in runs:
        if run.end < run.start:
            raise InputError.single(
                run.file,
                f"the step {run.kind} ended {run.start - run.end:.3g} s before it began: the clock was set back",
                "omit this provisioning run from the calibration",
                run.line,
            )
        runs_by_kind.setdefault(run.kind, []).append(run)
    for kind, kind_runs in sorted(runs_by_kind.items()):
        name = f"step.{kind}"
        previous = table.rows.get(name)
        planned = next((run.planned for run in kind_runs if run.planned is not None), None)
        if previous is None and planned is not None:
            previous = Parameter.from_distribution(
                name, planned, "s", planned.source or "[E] planned step duration"
            )
        measurements = [MeasuredDuration.exactly(max(run.end - run.start, 1e-3)) for run in kind_runs]
        prior = (
            DurationPrior.from_parameter(previous)
            if previous
            else DurationPrior.vague(sorted(m.low for m in measurements)[len(measurements) // 2])
        )
        # A log standard deviation of 1 puts the median within a factor of 5, with 90 % probability.
        posterior = fit_durations(
            measurements, DurationPrior(prior.median, max(prior.log_median_std, 1.0), prior.sigma)
        )
        yield ParameterFit(
            name,
            posterior.value,
            "s",
            "median",
            posterior.median,
            f"lognormal posterior; prior: {'previous value, within a factor of 5' if previous else 'vague'}",
            _summarize_evidence(kind, kind_runs),
            previous,
            meaning=f"duration of one {kind} step",
        )


def _summarize_evidence(kind: str, runs: Sequence[StepRun]) -> tuple[FitEvidence, ...]:
    by_file: dict[str, list[StepRun]] = {}
    for run in runs:
        by_file.setdefault(run.file, []).append(run)
    return tuple(
        FitEvidence(
            file,
            f"{kind} steps",
            len(file_runs),
            datetime.datetime.fromtimestamp(file_runs[0].start, datetime.UTC).date().isoformat(),
            file_runs[0].line,
        )
        for file, file_runs in sorted(by_file.items())
    )
