"""Record a live cluster: probe it, collect its logs and save both as an incident."""

import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

from meshlab.incident.collect.collection import collect
from meshlab.incident.collect.collectors.interface import LiveSources
from meshlab.incident.collect.files.store import LOGS_FOLDER
from meshlab.incident.collect.observe.connections import ObserverConnections, connect
from meshlab.incident.collect.observe.observer import Observer, Progress
from meshlab.incident.collect.observe.timeline_builder import samples_to_timeline
from meshlab.incident.collect.systems import open_live_sources
from meshlab.incident.pipeline import analyse_recording
from meshlab.incident.record import SAMPLES_FILE, Incident, begin_recording
from meshlab.incident.recording_folder import lock_recording_folder, require_unused_folder
from meshlab.live.target import Target
from meshlab.model import State, Timeline, Topology
from meshlab.provision.state.secret_store import SecretStore
from meshlab.provision.state.workspace import Workspace

LOG_LOOKBACK_S = 3600.0
"""Logs are collected from this long before the recording, because an earlier change is often the cause."""
BASELINE_TIMEOUT_S = 30.0
"""How long to keep restarting a recording that needs a healthy baseline."""
UNHEALTHY_BASELINE_NOTE = (
    "Some probes timed out before the fault was injected; the observer's host may have been overloaded."
)
EndCallback = Callable[[float, float], None]
"""Takes the start and the end of a recording, in Unix seconds."""


class _UnhealthyBaselineError(Exception):
    """A component was unresponsive before any fault was injected."""


def watch(
    topology: Topology,
    target: Target,
    folder: Path,
    *,
    seconds: float,
    interval_s: float = 0.5,
    name: str = "",
    notes: str = "",
    until: Callable[[Timeline], bool] | None = None,
    gather: bool = True,
    omni: Callable[[], object] | None = None,
    allow_unreachable: bool = False,
    baseline_s: float = 0.0,
    progress: Progress | None = None,
    on_end: EndCallback | None = None,
) -> Incident:
    """Record the cluster on a target and save the incident in `folder`.

    See `record_cluster` for the parameters not listed here.

    Parameters
    ----------
    omni
        A cheap Omni API call to use as a probe. With None, Omni is observed only if it proxies all requests.
    allow_unreachable
        Start even if no API server is reachable yet.
    baseline_s
        The time before the caller injects a fault. A probe timeout in this period points to an overloaded host,
        so the recording restarts on the same connections, for at most `BASELINE_TIMEOUT_S`.
    progress
        Called about four times a second with (elapsed seconds, total seconds, unresponsive components). The total
        is infinite if there is no time limit.

    Raises
    ------
    CheckFailed
        There are no credentials, because the cluster was not provisioned from this host.
    InputError
        The folder already has an incident. An interrupted recording is moved to a subfolder instead.
    """
    require_unused_folder(folder)
    secret_store = SecretStore.for_workspace(Workspace.locate(target, topology.name))
    about = {"target": target.name, "profile": "live" if target.real else "embedded"}
    with (
        connect(
            topology, target, secret_store, omni=omni, allow_unreachable=allow_unreachable
        ) as connections,
        open_live_sources(topology, target, 0.0) as extra_sources,
    ):
        return record_cluster(
            connections,
            folder,
            seconds,
            name=name,
            notes=notes,
            interval_s=interval_s,
            until=until,
            gather=gather,
            about=about,
            extra_sources=extra_sources,
            baseline_s=baseline_s,
            progress=progress,
            on_end=on_end,
        )


def record_cluster(
    connections: ObserverConnections,
    folder: Path,
    seconds: float,
    *,
    name: str = "",
    notes: str = "",
    interval_s: float = 0.5,
    until: Callable[[Timeline], bool] | None = None,
    gather: bool = True,
    about: Mapping[str, Any] | None = None,
    extra_sources: LiveSources | None = None,
    baseline_s: float = 0.0,
    progress: Progress | None = None,
    on_end: EndCallback | None = None,
) -> Incident:
    """Record a cluster over open connections, collect the logs of reachable machines and save the incident.

    Ctrl-C stops the recording and saves it. If the process is killed, `read_incident` can still read the samples.

    Parameters
    ----------
    seconds
        The maximum duration. With infinity, record until interrupted.
    until
        Called once a second with the timeline so far. The recording stops when it returns True.
    gather
        Whether to collect logs and events afterwards.
    about
        Metadata to store with the incident.
    extra_sources
        The sources of the AWS and Omni audit logs and of meshlab's journal.
    on_end
        Called when the probes have stopped. It can add evidence or a statement to the folder.
    """
    with lock_recording_folder(folder):
        begin_recording(folder, connections.topology, name or folder.name, dict(about or {}))
        observer, baseline_note = _take_samples(
            connections,
            folder / SAMPLES_FILE,
            seconds,
            interval_s=interval_s,
            until=until,
            baseline_s=baseline_s,
            progress=progress,
        )
        if on_end:
            samples = observer.samples()
            on_end(samples.epoch, samples.epoch + samples.horizon)
        missing = _collect_logs(connections, observer, folder / LOGS_FOLDER, extra_sources) if gather else ()
        not_collected = (*connections.notes, *missing)
        notes = " ".join(filter(None, (notes, baseline_note)))
        return analyse_recording(
            folder, connections.topology, name, notes=notes, not_collected=not_collected, about=about
        )


def _take_samples(
    connections: ObserverConnections,
    path: Path,
    seconds: float,
    *,
    interval_s: float,
    until: Callable[[Timeline], bool] | None,
    baseline_s: float,
    progress: Progress | None,
) -> tuple[Observer, str]:
    """Probe the cluster. Return the finished observer, and a note if the baseline never became healthy."""
    probes = connections.build_probes()
    deadline = time.monotonic() + BASELINE_TIMEOUT_S
    baseline_note = ""

    def on_progress(now: float, end: float, unresponsive: str) -> None:
        nonlocal baseline_note
        if progress:
            progress(now, end, unresponsive)
        if unresponsive and now < baseline_s:
            if time.monotonic() < deadline:
                raise _UnhealthyBaselineError
            baseline_note = UNHEALTHY_BASELINE_NOTE

    while True:
        observer = Observer(
            probes,
            path,
            interval_s=interval_s,
            topology=connections.topology.name,
            through_omni=connections.through_omni,
        )
        with suppress(_UnhealthyBaselineError):
            with observer, suppress(KeyboardInterrupt):
                observer.watch(seconds, on_progress, _throttle_stop_condition(observer, connections, until))
            return observer, baseline_note


def _collect_logs(
    connections: ObserverConnections, observer: Observer, folder: Path, extra_sources: LiveSources | None
) -> tuple[str, ...]:
    """Collect the logs of the machines that were reachable at the end, and return what is missing."""
    timeline = samples_to_timeline(observer.samples(), connections.topology)
    end = timeline.horizon - 1e-6  # just inside the last interval
    unreachable = frozenset(
        machine.name
        for machine in connections.topology.machines
        if timeline.state_at(machine.name, end) is State.UNREACHABLE
    )
    sources = _build_sources(connections, (timeline.epoch or 0.0) - LOG_LOOKBACK_S, unreachable)
    if extra_sources is not None:
        sources = replace(
            sources, aws=extra_sources.aws, omni=extra_sources.omni, journal=extra_sources.journal
        )
    return collect(sources, folder).missing


def _build_sources(
    connections: ObserverConnections, since: float, unreachable: frozenset[str]
) -> LiveSources:
    """Return evidence sources that reuse the observer's connections."""
    api_client = connections.api_client
    return LiveSources(
        connections.topology,
        since,
        unresponsive_machines=unreachable,
        talos=connections.talos,
        api_client=None if api_client is None else lambda: api_client,
    )


def _throttle_stop_condition(
    observer: Observer, connections: ObserverConnections, until: Callable[[Timeline], bool] | None
) -> Callable[[], bool] | None:
    if until is None:
        return None
    last_check_s = [0.0]

    def should_stop() -> bool:
        if observer.now - last_check_s[0] < 1.0:
            return False
        last_check_s[0] = observer.now
        return until(samples_to_timeline(observer.samples(), connections.topology))

    return should_stop
