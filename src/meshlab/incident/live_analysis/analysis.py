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

from meshlab.gc_tuning import look_seldom
from meshlab.incident.collect.observe.samples import read_samples
from meshlab.incident.live_analysis.outlook import Course, causes, joined, state
from meshlab.incident.live_analysis.silence import heard
from meshlab.incident.rank.simulation.explain import explain
from meshlab.incident.rank.simulation.hypotheses import Memory
from meshlab.incident.record import ABOUT, SAMPLES, TOPOLOGY
from meshlab.model.parsing import read_json
from meshlab.model.spec import load
from meshlab.parameters import Parameters

Told = Mapping[str, Any]

PAUSE_S = 1.0
REMEMBERED = 2_000
"""Each cached simulation takes about 20 KB and stays valid for 10 s of the incident."""
KINDNESS = 10
"""Lowers the ranking's CPU priority in favour of the recording."""


class LiveAnalysis:
    """A context manager that runs the analysis workers for a recording folder."""

    def __init__(self, folder: Path) -> None:
        self._tellers = {task: _Teller(folder, task) for task in JUDGED}

    @property
    def latest(self) -> Told | None:
        """The current state with the latest ranking, or None before the first result."""
        status, ranking = (self._tellers[task].latest for task in ("state", "causes"))
        return joined(status, ranking) if status else None

    @property
    def gone(self) -> tuple[str, ...]:
        """The tasks whose worker has exited. The recording continues without them."""
        return tuple(task for task, worker in self._tellers.items() if worker.gone)

    def __enter__(self) -> LiveAnalysis:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        for worker in self._tellers.values():
            worker.end()


class _Teller:
    """A subprocess that prints JSON updates. `latest` is the most recent one."""

    def __init__(self, folder: Path, what: str) -> None:
        self.latest: Told | None = None
        command = [sys.executable, "-P", "-m", __name__, what, str(folder)]
        self._process = subprocess.Popen(  # a separate session, so that Ctrl-C reaches only the recording
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, start_new_session=True
        )
        self._reader = threading.Thread(target=self._read, name=f"judge-{what}", daemon=True)
        self._reader.start()

    def _read(self) -> None:
        assert self._process.stdout is not None
        with self._process.stdout as output:
            for line in output:
                self.latest = json.loads(line)

    @property
    def gone(self) -> bool:
        return self._process.poll() is not None

    def end(self) -> None:
        self._process.terminate()
        self._process.wait()
        self._reader.join()
        assert self._process.stdin is not None
        self._process.stdin.close()


def states(folder: Path) -> Iterator[Told]:
    """Yield the current state of a recording indefinitely."""
    topology = load(folder / TOPOLOGY)
    while True:
        samples = read_samples(folder / SAMPLES)
        yield state(samples, heard(samples, topology), topology)


def rankings(folder: Path) -> Iterator[Told]:
    """Yield the current ranking of causes indefinitely."""
    os.nice(KINDNESS)
    topology = load(folder / TOPOLOGY)
    embedded = read_json(folder / ABOUT, "start a new recording")["about"].get("profile") == "embedded"
    parameters = Parameters.embedded() if embedded else None
    tracker = Course()
    cache: Memory = {}
    while True:
        timeline = heard(read_samples(folder / SAMPLES), topology)
        if len(cache) > REMEMBERED:
            cache.clear()
        if timeline.horizon > 0 and timeline.components:
            explanation = explain(topology, timeline, parameters=parameters, memory=cache)
            yield causes(
                explanation, timeline, topology, settled=tracker.settled(explanation, timeline.horizon)
            )
        else:
            time.sleep(PAUSE_S)


JUDGED = {"state": states, "causes": rankings}


def main() -> None:
    """Print a task's updates until the parent exits. After each, sleep at least as long as it took to compute."""
    threading.Thread(target=_end_with_the_watch, daemon=True).start()
    task, folder = sys.argv[1:]
    began = time.monotonic()
    for update in JUDGED[task](Path(folder)):
        print(json.dumps(update), flush=True)
        time.sleep(max(PAUSE_S, time.monotonic() - began))
        began = time.monotonic()


def _end_with_the_watch() -> None:
    sys.stdin.read()
    os._exit(0)


if __name__ == "__main__":
    look_seldom()
    main()
