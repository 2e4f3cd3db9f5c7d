"""Analyse a running recording in subprocesses, so that the analysis cannot delay the probes.

Each worker reads the samples file and prints one JSON document per line. One reports the current state. The
other ranks causes, which takes a few seconds, or a minute on a busy machine.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import threading
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from types import TracebackType
from typing import Any

from meshlab.base.gc_tuning import reduce_gc_frequency
from meshlab.base.parsing import read_json
from meshlab.incident.collect.observe.samples import read_samples
from meshlab.incident.live_analysis.blackouts import build_timeline_without_blackouts
from meshlab.incident.live_analysis.status import (
    RankingTracker,
    merge_status,
    summarize_ranking,
    summarize_state,
)
from meshlab.incident.rank.simulation.explain import explain
from meshlab.incident.rank.simulation.hypotheses import SimulationCache
from meshlab.incident.record import HEADER_FILE, SAMPLES_FILE, TOPOLOGY_FILE
from meshlab.model.spec import load_stored
from meshlab.simulate.parameters import Parameters

AnalysisUpdate = Mapping[str, Any]

PAUSE_S = 1.0
MAX_CACHED_SIMULATIONS = 2_000
"""Each cached simulation takes about 20 KB and stays valid for 10 s of the incident."""
RANKING_NICENESS = 10
"""Lowers the ranking's CPU priority in favour of the recording."""


class LiveAnalysis:
    """A context manager that runs the analysis workers for a recording folder."""

    def __init__(self, folder: Path) -> None:
        self._workers = {task: _AnalysisWorker(folder, task) for task in WORKER_TASKS}

    @property
    def latest(self) -> AnalysisUpdate | None:
        """The current state with the latest ranking, or None before the first result."""
        status, ranking = (self._workers[task].latest for task in ("state", "causes"))
        return merge_status(status, ranking) if status else None

    @property
    def exited_workers(self) -> tuple[str, ...]:
        """The tasks whose worker has exited. The recording continues without them."""
        return tuple(task for task, worker in self._workers.items() if worker.has_exited)

    def __enter__(self) -> LiveAnalysis:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        for worker in self._workers.values():
            worker.stop()


class _AnalysisWorker:
    """A subprocess that prints JSON updates. `latest` is the most recent one."""

    def __init__(self, folder: Path, task: str) -> None:
        self.latest: AnalysisUpdate | None = None
        command = [sys.executable, "-P", "-m", __name__, task, str(folder)]
        self._process = subprocess.Popen(  # a separate session, so that Ctrl-C reaches only the recording
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, start_new_session=True
        )
        self._reader = threading.Thread(target=self._read_updates, name=f"judge-{task}", daemon=True)
        self._reader.start()

    def _read_updates(self) -> None:
        assert self._process.stdout is not None
        with self._process.stdout as output:
            for line in output:
                self.latest = json.loads(line)

    @property
    def has_exited(self) -> bool:
        return self._process.poll() is not None

    def stop(self) -> None:
        self._process.terminate()
        self._process.wait()
        self._reader.join()
        assert self._process.stdin is not None
        self._process.stdin.close()


def stream_states(folder: Path) -> Iterator[AnalysisUpdate]:
    """Yield the current state of a recording indefinitely."""
    topology = load_stored(folder / TOPOLOGY_FILE)
    while True:
        samples = read_samples(folder / SAMPLES_FILE)
        yield summarize_state(samples, build_timeline_without_blackouts(samples, topology), topology)


def stream_rankings(folder: Path) -> Iterator[AnalysisUpdate]:
    """Yield the current ranking of causes indefinitely."""
    if sys.platform != "win32":
        os.nice(RANKING_NICENESS)
    topology = load_stored(folder / TOPOLOGY_FILE)
    # The "embedded" profile means that the emulated cluster is being recorded, which has its own timings.
    embedded = read_json(folder / HEADER_FILE, "start a new recording")["about"].get("profile") == "embedded"
    parameters = Parameters.embedded() if embedded else None
    tracker = RankingTracker()
    cache: SimulationCache = {}
    while True:
        timeline = build_timeline_without_blackouts(read_samples(folder / SAMPLES_FILE), topology)
        if len(cache) > MAX_CACHED_SIMULATIONS:
            cache.clear()
        if timeline.horizon > 0 and timeline.components:
            explanation = explain(topology, timeline, parameters=parameters, cache=cache)
            yield summarize_ranking(
                explanation, timeline, topology, settled=tracker.update(explanation, timeline.horizon)
            )
        else:
            time.sleep(PAUSE_S)


WORKER_TASKS = {"state": stream_states, "causes": stream_rankings}


def main() -> None:
    """Print a task's updates until the parent exits. After each, sleep at least as long as it took to compute."""
    threading.Thread(target=_exit_when_stdin_closes, daemon=True).start()
    task, folder = sys.argv[1:]
    began = time.monotonic()
    for update in WORKER_TASKS[task](Path(folder)):
        print(json.dumps(update), flush=True)
        time.sleep(max(PAUSE_S, time.monotonic() - began))
        began = time.monotonic()


def _exit_when_stdin_closes() -> None:
    sys.stdin.read()
    os._exit(0)


if __name__ == "__main__":
    reduce_gc_frequency()
    main()
