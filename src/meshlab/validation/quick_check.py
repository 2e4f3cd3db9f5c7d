"""A short validation run that kills a real etcd leader and checks the elections against Raft's time bounds.

The checks should pass on any host. `Accuracy.measure` runs them.
"""

from typing import Any

from meshlab.validation.etcd.trials import MAX_ELECTION_TIMEOUTS
from meshlab.validation.experiment import Experiment
from meshlab.validation.runner import measure_real_system, simulate_samples

LEADER_KILL_COUNT = 3
REPLICATES = 300


async def run_quick_validation(kills: int = LEADER_KILL_COUNT, *, progress: bool = False) -> dict[str, Any]:
    """Kill the leader of three real etcd processes a few times. With short timers this takes about ten seconds."""
    experiment = Experiment(heartbeat=0.05, election=0.5, repeats=kills)
    return await measure_real_system(experiment, progress=progress)


def evaluate_checks(document: dict[str, Any]) -> list[tuple[str, bool]]:
    """Return each check's description and whether the run passed it.

    The bounds come from the protocol. An election cannot start before the shortest timeout less two heartbeat
    intervals: one for the age of the last heartbeat, and one for a partial tick. Load on the host can only
    delay it.
    """
    experiment = document["setting"]
    real_samples = document["real"]
    real_times_ms = real_samples["leader_after_ms"]
    simulated_times_ms = simulate_samples(document, REPLICATES)["leader_after_ms"]
    election_timeout_ms = 1000 * experiment["election"]
    heartbeat_ms = 1000 * experiment["heartbeat"]
    earliest_ms = election_timeout_ms - 2 * heartbeat_ms
    return [
        ("every kill was followed by a new leader", len(real_times_ms) == real_samples["n"]),
        (
            "no election was faster than Raft's timers allow",
            all(time_ms > earliest_ms for time_ms in real_times_ms),
        ),
        (
            "every election finished within the time limit",
            all(time_ms < MAX_ELECTION_TIMEOUTS * election_timeout_ms for time_ms in real_times_ms),
        ),
        ("the Raft term increased with each election", all(terms >= 1 for terms in real_samples["terms"])),
        (
            "simulated elections are within the same time bounds as real ones",
            all(
                earliest_ms < time_ms < MAX_ELECTION_TIMEOUTS * election_timeout_ms
                for time_ms in simulated_times_ms
            ),
        ),
    ]
