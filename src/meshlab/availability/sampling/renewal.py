"""Estimate availability over a time window by simulating failures and repairs with limited repair crews.

A history is one simulated timeline, and a chunk is an independently seeded batch of histories. The service is
given as a circuit, which is its fault tree in compiled form.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import closing
from dataclasses import dataclass
from itertools import compress
from typing import TYPE_CHECKING, Any

import numpy as np

from meshlab.availability.sampling.crews import Crews, RepairOrder
from meshlab.availability.sampling.estimate import validate_stop_rule
from meshlab.availability.sampling.intervals import HalfWidth, gamma_interval, wilson_interval
from meshlab.availability.sampling.parallel import run_chunks
from meshlab.availability.sampling.program import CircuitProgram
from meshlab.availability.sampling.streams import seed_streams
from meshlab.model.errors import InputError

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from meshlab.availability.trees.circuit import Circuit
    from meshlab.model import Distribution, Reliability

CHUNK_HISTORIES = 256
_MAX_HISTORIES = 1 << 24  # stop here even if the interval is still too wide
_MIN_OUTAGE_HISTORIES = 100  # the interval is unreliable with fewer
_DISTRIBUTION_CODES = {"constant": 0, "exponential": 1, "lognormal": 2, "uniform": 3}


@dataclass(frozen=True)
class MissionEstimate:
    """Sampled results for a time window, with 95 % intervals: gamma for unavailability, Wilson for unreliability."""

    begin: float
    """The start of the window, in seconds after all components were up."""
    end: float
    crews: Crews
    unavailability: float
    interval: tuple[float, float]
    outages: float
    """The mean number of outages in the window."""
    unreliability: float
    """The probability of at least one outage in the window."""
    unreliability_interval: tuple[float, float]
    samples: int

    def to_dict(self) -> dict[str, Any]:
        return {
            "unavailability": self.unavailability,
            "interval": list(self.interval),
            "expected_outages": self.outages,
            "unreliability": self.unreliability,
            "unreliability_interval": list(self.unreliability_interval),
            "crews": self.crews.count or "as many as needed",
            "order": self.crews.order.value,
            "samples": self.samples,
        }


@dataclass(frozen=True, eq=False)
class RenewalTask:
    """Simulates chunks of failure and repair histories for a circuit's components."""

    program: CircuitProgram
    failure_rates: NDArray[np.float64]
    repair_kinds: NDArray[np.int64]
    repair_parameters: NDArray[np.float64]
    crews: Crews
    begin: float
    end: float
    seed: int

    @property
    def places(self) -> NDArray[np.int64]:
        """The index of the location where each component is installed.

        Empty unless the order is `RepairOrder.SEARCH`, under which crews inspect locations to find failures.
        """
        if self.crews.order is not RepairOrder.SEARCH:
            return np.zeros(0, np.int64)
        return np.unique([self.crews.place(name) for name in self.program.events], return_inverse=True)[1]

    def run_chunk(self, number: int) -> tuple[float, ...]:
        """Simulate one chunk.

        Return the sum of downtime fractions, their sum of squares, the outage count, the number of histories
        with an outage, and the largest downtime fraction.
        """
        from meshlab.availability.sampling.kernels.renewal import simulate_histories

        program = self.program
        component_count = len(self.program.events)
        sums = np.zeros(5)
        crews = self.crews
        # Node 0 is unused, and node 1 is the constant true. The components and gates follow.
        node_values = np.zeros(2 + component_count + program.ops.size, np.uint8)
        node_values[1] = 1
        simulate_histories(
            *program.gates,
            _build_fanout(program, node_values.size),
            np.zeros(program.ops.size, np.int64),
            seed_streams(self.seed, "history", number, program.events),
            self.failure_rates,
            self.repair_kinds,
            self.repair_parameters,
            crews.count,
            crews.order is RepairOrder.FIRST_COME,
            np.array([crews.rank(name) for name in program.events], float),
            crews.inspection,
            self.places,
            self.begin,
            self.end,
            CHUNK_HISTORIES,
            node_values,
            np.zeros(component_count, np.int64),
            np.zeros(component_count),
            np.zeros(component_count),
            sums,
        )
        return tuple(sums.tolist())


def _build_fanout(
    program: CircuitProgram, nodes: int
) -> tuple[NDArray[np.int64], NDArray[np.int64], NDArray[np.int64]]:
    """Return the parent gates of all nodes, the sign of each use, and each node's start offset."""
    _, _, starts, args, _ = program.gates
    order = np.argsort(np.abs(args), kind="stable")
    gates = np.repeat(np.arange(starts.size - 1), np.diff(starts))
    return gates[order], np.sign(args[order]), np.searchsorted(np.abs(args[order]), np.arange(nodes + 1))


def sample_mission(
    circuit: Circuit,
    parts: Mapping[str, Reliability],
    *,
    end: float,
    begin: float = 0.0,
    crews: Crews = Crews(),
    samples: int | None = None,
    half_width: HalfWidth | None = None,
    seed: int = 0,
    workers: int = 1,
    scheduler: str = "",
    progress: Callable[[int, float, tuple[float, float]], None] | None = None,
) -> MissionEstimate:
    """Estimate unavailability and outage count over a time window, with all components up at time 0.

    Times to failure are exponential. A repair time is drawn from the component's distribution when a crew
    arrives. A component without a rate or a repair time never fails.

    Parameters
    ----------
    begin, end
        The window in seconds. A mission begins at 0. For the steady state, begin after many repair times.
    crews
        The repair policy. By default crews are unlimited.
    samples, half_width
        Stop after this many histories (rounded up to chunks of 256), or at this 95 % half-width of the
        unavailability. Checked after each chunk.

    Raises
    ------
    InputError
        The window is empty, or a repair time distribution is unsupported.
    """
    validate_stop_rule(samples, half_width)
    if not 0 <= begin < end:
        raise InputError.single(
            "mission", f"invalid time range: {begin:g} s to {end:g} s", "give 0 <= begin < end"
        )
    task = _build_task(circuit, parts, crews, begin, end, seed)
    longest_mean_repair_s = max(
        (parts[name].repair.mean for name in compress(task.program.events, task.failure_rates)), default=0
    )
    max_down_fraction = min(
        1.0, longest_mean_repair_s / (end - begin)
    )  # allow for a long outage that has not been sampled yet
    # Sums of: 0 downtime fractions, 1 their squares, 2 outages, 3 histories with an outage.
    sums = np.zeros(4)
    histories = 0
    unavailability = 0.0
    interval = (0.0, 1.0)
    with closing(run_chunks(task, workers, scheduler)) as results:
        for totals in results:
            sums += totals[:4]
            max_down_fraction = max(max_down_fraction, totals[4])
            histories += CHUNK_HISTORIES
            unavailability = float(sums[0]) / histories
            interval = gamma_interval(float(sums[0]), float(sums[1]), max_down_fraction, histories)
            if progress:
                progress(histories, unavailability, interval)
            converged = (
                half_width is not None
                and sums[3] >= _MIN_OUTAGE_HISTORIES
                and half_width.is_met(unavailability, interval)
            )
            if histories >= (samples or _MAX_HISTORIES) or converged:
                break
    outages = float(sums[2]) / histories
    unreliability_interval = wilson_interval(int(sums[3]), histories)
    return MissionEstimate(
        begin,
        end,
        crews,
        unavailability,
        interval,
        outages,
        float(sums[3]) / histories,
        unreliability_interval,
        histories,
    )


def _build_task(
    circuit: Circuit, parts: Mapping[str, Reliability], crews: Crews, begin: float, end: float, seed: int
) -> RenewalTask:
    program = CircuitProgram.from_circuit(circuit, {})
    reliabilities = [parts.get(name) for name in program.events]
    failure_rates = np.zeros(len(reliabilities))
    kinds = np.zeros(len(reliabilities), np.int64)
    repairs = np.zeros((len(reliabilities), 2))
    for i, (name, reliability) in enumerate(zip(program.events, reliabilities, strict=True)):
        if reliability is None or reliability.rate <= 0 or reliability.repair.mean <= 0:
            continue
        failure_rates[i] = reliability.rate
        kinds[i], repairs[i] = _encode_repair_time(name, reliability.repair)
    return RenewalTask(program, failure_rates, kinds, repairs, crews, begin, end, seed)


def _encode_repair_time(name: str, repair: Distribution) -> tuple[int, tuple[float, float]]:
    if repair.kind not in _DISTRIBUTION_CODES:
        raise InputError.single(
            name,
            f"cannot sample a {repair.kind} repair time distribution",
            f"use one of {', '.join(_DISTRIBUTION_CODES)}",
        )
    return _DISTRIBUTION_CODES[repair.kind], (repair.a, repair.b)
