"""Analyse a running recording in a subprocess, so that the analysis cannot delay the probes.

The subprocess reads the samples file, and prints the current state as one JSON document per line.
"""

import json
import os
import subprocess
import sys
import threading
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Self

from meshlab.base.gc_tuning import reduce_gc_frequency
from meshlab.incident.collect.observe.samples import read_samples
from meshlab.incident.live_analysis.blackouts import build_timeline_without_blackouts
from meshlab.incident.live_analysis.status import summarize_state
from meshlab.incident.record import SAMPLES_FILE, TOPOLOGY_FILE
from meshlab.model.spec import load_stored

PAUSE_S = 1.0


class LiveAnalysis:
    """A context manager that analyses a recording folder. `latest` is the most recent state, if there is one yet."""

    def __init__(self, folder: Path) -> None:
        self.latest: Mapping[str, Any] | None = None
        command = [sys.executable, "-P", "-m", __name__, str(folder)]
        self._process = subprocess.Popen(  # a separate session, so that Ctrl-C reaches only the recording
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, start_new_session=True
        )
        self._reader = threading.Thread(target=self._read_updates, name="live-analysis", daemon=True)
        self._reader.start()

    def _read_updates(self) -> None:
        assert self._process.stdout is not None
        with self._process.stdout as output:
            for line in output:
                self.latest = json.loads(line)

    @property
    def has_exited(self) -> bool:
        """Whether the analysis has stopped. The recording continues without it."""
        return self._process.poll() is not None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._process.terminate()
        self._process.wait()
        self._reader.join()
        assert self._process.stdin is not None
        self._process.stdin.close()


def main() -> None:
    """Print the state until the parent exits. After each, sleep at least as long as it took to compute."""
    threading.Thread(target=_exit_when_stdin_closes, daemon=True).start()
    folder = Path(sys.argv[1])
    topology = load_stored(folder / TOPOLOGY_FILE)
    while True:
        began = time.monotonic()
        samples = read_samples(folder / SAMPLES_FILE)
        timeline = build_timeline_without_blackouts(samples, topology)
        print(json.dumps(summarize_state(samples, timeline, topology)), flush=True)
        time.sleep(max(PAUSE_S, time.monotonic() - began))


def _exit_when_stdin_closes() -> None:
    sys.stdin.read()
    os._exit(0)


if __name__ == "__main__":
    reduce_gc_frequency()
    main()
