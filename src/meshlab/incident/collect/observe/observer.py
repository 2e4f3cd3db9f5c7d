"""Poll probes and record their samples. Each probe has its own thread, so a hung target delays no other."""

import os
import sys
import threading
import time
from collections.abc import Callable, Iterable
from pathlib import Path

from meshlab.incident.collect.observe.probes import NoResponseError, Probe, ProbePathError, ProbeRefusedError
from meshlab.incident.collect.observe.samples import (
    ProbeOutcome,
    ProbeSample,
    SampleLog,
    WatchSamples,
    read_samples,
)

Progress = Callable[[float, float, str], None]
"""Called with the elapsed seconds, the end time and the currently unresponsive probes."""


INTERVAL_MULTIPLIERS = {"disks": 4, "width": 3, "api-server": 2, "mesh": 2, "management": 2}
"""These probes run less often. They are more expensive, and other probes already time the changes.

``width`` probes the path MTU, and ``management`` probes Omni.
"""
MAX_WAKE_DELAY_S = 0.1
"""A longer delay in waking a thread means that the observing machine is overloaded."""
LOAD_REPORT_INTERVAL_S = 5.0
"""How often to record that the load average exceeds the CPU count."""


class Observer:
    """Run every probe at a fixed interval and record each result.

    Times come from the monotonic clock and are anchored to Unix time once, so a wall-clock step cannot
    reorder samples. A slow request delays only its own probe.

    Parameters
    ----------
    probes
        The probes to run, usually from `ObserverConnections.build_probes`.
    path
        The JSONL output file. An existing file is overwritten.
    interval_s
        The time between runs of a probe.
    topology
        The cluster's name, written to the file header.
    through_omni
        Whether Omni proxies the requests. If so, its outages are not attributed to the cluster.

    Examples
    --------
    >>> from pathlib import Path
    >>> from tempfile import mkdtemp
    >>> with Observer([], Path(mkdtemp()) / "samples.jsonl") as observer:
    ...     observer.watch(0.01)
    >>> observer.samples().items
    ()
    """

    def __init__(
        self,
        probes: Iterable[Probe],
        path: Path,
        *,
        interval_s: float = 0.5,
        topology: str = "",
        through_omni: bool = False,
    ) -> None:
        if interval_s <= 0:
            raise ValueError("the probe interval must be positive")
        self.probes = tuple(probes)
        self.path = path
        self.interval_s = interval_s
        self.topology = topology
        self.through_omni = through_omni
        self._stop = threading.Event()
        self._threads: list[threading.Thread] = []
        self._unresponsive: dict[tuple[str, str], bool] = {}
        self._log: SampleLog | None = None
        self._started_at = 0.0

    def start(self) -> None:
        """Start polling in the background."""
        if self._log is not None:
            raise RuntimeError("this observer was already started; create a new one")
        self._started_at = time.monotonic()
        self._log = SampleLog(
            self.path,
            epoch=time.time(),
            interval=self.interval_s,
            topology=self.topology,
            through_omni=self.through_omni,
        )
        for number, probe in enumerate(self.probes):
            thread = threading.Thread(
                target=self._poll,
                args=(probe, self.interval_s * number / max(1, len(self.probes))),
                name=f"observe-{probe.kind}-{probe.component}",
                daemon=True,
            )
            self._threads.append(thread)
            thread.start()
        load_monitor = threading.Thread(target=self._monitor_local_load, name="observe-observer", daemon=True)
        self._threads.append(load_monitor)
        load_monitor.start()

    @property
    def now(self) -> float:
        """Seconds since the observer started."""
        return time.monotonic() - self._started_at

    @property
    def unresponsive(self) -> tuple[str, ...]:
        """The probes that currently get no response, as ``kind of component``."""
        return tuple(
            f"{kind} of {component}"
            for (kind, component), unresponsive in sorted(self._unresponsive.items())
            if unresponsive
        )

    def watch(
        self, seconds: float, progress: Progress | None = None, until: Callable[[], bool] | None = None
    ) -> None:
        """Block for `seconds`, or until `until` returns true, while polling continues."""
        end = self.now + seconds
        while (now := self.now) < end and not (until and until()):
            if progress:
                progress(now, end, ", ".join(self.unresponsive))
            self._stop.wait(min(0.25, end - now))
        if progress:
            progress(self.now, end, ", ".join(self.unresponsive))

    def stop(self, timeout_s: float = 5.0) -> None:
        """Stop polling and close the file. Requests still pending after `timeout_s` are abandoned."""
        if self._log is None or self._stop.is_set():
            return
        ended = self.now
        self._stop.set()
        deadline = time.monotonic() + timeout_s
        for thread in self._threads:
            thread.join(max(0.0, deadline - time.monotonic()))
        self._log.close(ended)

    def samples(self) -> WatchSamples:
        """Read the samples recorded so far."""
        return read_samples(self.path)

    def __enter__(self) -> Observer:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def _poll(self, probe: Probe, offset: float) -> None:
        due = offset  # staggers the probes across the interval
        while not self._stop.wait(max(0.0, due - self.now)):
            sample = self._run_probe(probe)
            self._unresponsive[probe.kind, probe.component] = sample.outcome == "silent"
            if self._log is None:
                return
            try:
                self._log.append(sample)
            except ValueError:  # the log was closed during this request
                return
            due = max(due + self.interval_s * INTERVAL_MULTIPLIERS.get(probe.kind, 1), self.now)

    def _monitor_local_load(self) -> None:
        """Record overload of the observing machine, which can explain slow responses."""
        due = self.now + MAX_WAKE_DELAY_S
        last_report = 0.0
        cores = os.cpu_count() or 1
        while not self._stop.wait(max(0.0, due - self.now)):
            delay_s = self.now - due
            # Windows has no load average; there, only a late wake-up shows overload.
            load = 0.0
            if sys.platform != "win32":
                load = os.getloadavg()[0]
            overloaded = load > cores and self.now - last_report >= LOAD_REPORT_INTERVAL_S
            if (delay_s > MAX_WAKE_DELAY_S or overloaded) and self._log is not None:
                last_report = self.now
                answer = {"late_s": round(delay_s, 3), "load": round(load, 1), "cores": cores}
                try:
                    self._log.append(ProbeSample("observer", "observer", due, self.now, "answered", answer))
                except ValueError:  # the log was closed
                    return
            due = self.now + MAX_WAKE_DELAY_S

    def _run_probe(self, probe: Probe) -> ProbeSample:
        sent = self.now
        outcome: ProbeOutcome = "answered"
        answer = {}
        error = ""
        try:
            answer = dict(probe.ask())
        except NoResponseError as reason:
            outcome, error = "silent", str(reason)
        except ProbePathError as reason:
            outcome, error = "no-path", str(reason)
        except ProbeRefusedError as reason:
            outcome, error, answer = "refused", str(reason), reason.answer
        except Exception as reason:  # a bug in a probe must not stop the watch
            outcome, error = "refused", f"{type(reason).__name__}: {reason}"
        return ProbeSample(probe.kind, probe.component, sent, self.now, outcome, answer, error)
