"""Judges an incident while it is watched, in processes of their own: the watch has to ask on time.

They read the samples that the watch writes, and say in one JSON document a line how the incident stands. One looks at
the state again and again; the other ranks causes, which takes it some seconds, or a minute on a busy machine.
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
"""Simulations that are kept for the next ranking: each is good for ten seconds of an incident, and is some 20 KB."""
KINDNESS = 10
"""How far the ranking stands back for the watch on a busy processor."""


class LiveAnalysis:
    """The processes that judge the incident in a folder."""

    def __init__(self, folder: Path) -> None:
        self._tellers = {what: _Teller(folder, what) for what in JUDGED}

    @property
    def latest(self) -> Told | None:
        """How the incident stands, with the latest ranking; None while nothing is known."""
        known, ranking = (self._tellers[what].latest for what in ("state", "causes"))
        return joined(known, ranking) if known else None

    @property
    def gone(self) -> tuple[str, ...]:
        """What nobody judges any more, for its process has ended by itself; the watch goes on."""
        return tuple(what for what, teller in self._tellers.items() if teller.gone)

    def __enter__(self) -> LiveAnalysis:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        for teller in self._tellers.values():
            teller.end()


class _Teller:
    """A process that says something again and again; `latest` is what it last said."""

    def __init__(self, folder: Path, what: str) -> None:
        self.latest: Told | None = None
        command = [sys.executable, "-P", "-m", __name__, what, str(folder)]
        self._process = subprocess.Popen(  # a session of its own: Ctrl-C is for the watch
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, start_new_session=True
        )
        self._reader = threading.Thread(target=self._read, name=f"judge-{what}", daemon=True)
        self._reader.start()

    def _read(self) -> None:
        assert self._process.stdout is not None
        with self._process.stdout as told:
            for line in told:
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
    """Gives again and again how the incident in a folder stands."""
    topology = load(folder / TOPOLOGY)
    while True:
        samples = read_samples(folder / SAMPLES)
        yield state(samples, heard(samples, topology), topology)


def rankings(folder: Path) -> Iterator[Told]:
    """Gives again and again the causes of the incident in a folder, as far as they are known."""
    os.nice(KINDNESS)
    topology = load(folder / TOPOLOGY)
    embedded = read_json(folder / ABOUT, "start a new recording")["about"].get("profile") == "embedded"
    parameters = Parameters.embedded() if embedded else None
    course = Course()
    memory: Memory = {}
    while True:
        seen = heard(read_samples(folder / SAMPLES), topology)
        if len(memory) > REMEMBERED:
            memory.clear()
        if seen.horizon > 0 and seen.components:
            found = explain(topology, seen, parameters=parameters, memory=memory)
            yield causes(found, seen, topology, settled=course.settled(found, seen.horizon))
        else:
            time.sleep(PAUSE_S)


JUDGED = {"state": states, "causes": rankings}


def main() -> None:
    """Says what was asked for until nobody listens any more; rests as long as it worked."""
    threading.Thread(target=_end_with_the_watch, daemon=True).start()
    what, folder = sys.argv[1:]
    began = time.monotonic()
    for one in JUDGED[what](Path(folder)):
        print(json.dumps(one), flush=True)
        time.sleep(max(PAUSE_S, time.monotonic() - began))
        began = time.monotonic()


def _end_with_the_watch() -> None:
    sys.stdin.read()
    os._exit(0)


if __name__ == "__main__":
    look_seldom()
    main()
