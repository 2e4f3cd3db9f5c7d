"""Watch a live cluster: ask, write down, collect, and keep all of it as an incident."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

from meshlab.incident.collect.collection import collect
from meshlab.incident.collect.collectors.interface import Sources
from meshlab.incident.collect.files.store import LOGS
from meshlab.incident.collect.observe.connections import Connections, connect
from meshlab.incident.collect.observe.observed import observed
from meshlab.incident.collect.observe.observer import Observer, Progress
from meshlab.incident.collect.systems import reached
from meshlab.incident.pipeline import of_watch
from meshlab.incident.record import SAMPLES, Incident, begin
from meshlab.live.target import Target
from meshlab.model import State, Timeline, Topology
from meshlab.provision.state.secret_store import Strongbox
from meshlab.provision.state.workspace import Workspace

BEFORE_S = 3600.0
"""So long before a watch its evidence begins: why it breaks is often what was changed before."""
CALM_WITHIN_S = 30.0
"""A watch that should begin calm is begun anew for so long at most."""
NOT_CALM = (
    "Some probes timed out before the fault was injected; the observer's host may have been overloaded."
)


class _NotCalm(Exception):
    """Parts that nothing has struck yet are silent."""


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
    anyway: bool = False,
    calm_s: float = 0.0,
    progress: Progress | None = None,
) -> Incident:
    """Watches the cluster on a target and keeps what was seen in a folder.

    Parameters
    ----------
    omni
        One cheap call to Omni where it manages the cluster; None: it is looked at only where all is asked through it.
    anyway
        Whether to begin also where no way leads to any API server yet.
    calm_s
        For who breaks something after so many seconds: a watch in which anything is silent before then is begun anew,
        on the connections that it has made, for `CALM_WITHIN_S` at most. Its incident would be one of a busy host.
    progress
        Called about four times a second with (seconds watched, seconds to watch, what is silent now); the latter are
        infinite where nobody said how long.

    Raises
    ------
    CheckFailed
        The cluster was not brought up from here: there are no credentials of it.
    """
    strongbox = Strongbox.of(Workspace.locate(target, topology.name))
    about = {"target": target.name, "profile": "live" if target.real else "embedded"}
    with (
        connect(topology, target, strongbox, omni=omni, anyway=anyway) as connections,
        reached(topology, target, 0.0) as others,
    ):
        return watch_through(
            connections,
            folder,
            seconds,
            name=name,
            notes=notes,
            interval_s=interval_s,
            until=until,
            gather=gather,
            about=about,
            others=others,
            calm_s=calm_s,
            progress=progress,
        )


def watch_through(
    connections: Connections,
    folder: Path,
    seconds: float,
    *,
    name: str = "",
    notes: str = "",
    interval_s: float = 0.5,
    until: Callable[[Timeline], bool] | None = None,
    gather: bool = True,
    about: Mapping[str, Any] | None = None,
    others: Sources | None = None,
    calm_s: float = 0.0,
    progress: Progress | None = None,
) -> Incident:
    """Watches a live cluster, collects the logs of what still answers, and keeps all of it in a folder.

    An interrupt (Ctrl-C) ends the watch; what was seen is written all the same. A watch that is killed leaves its
    samples, of which `read_incident` still makes an incident.

    Parameters
    ----------
    seconds
        How long to watch at most; infinity: until it is interrupted.
    until
        Ends the watch sooner when it says so of what was observed so far (asked once a second).
    gather
        Whether to collect logs and events when the watch is over.
    about
        Kept with the incident as it is.
    others
        Of these AWS and Omni are asked who did what, and our own journal is kept with the logs.
    """
    begin(folder, connections.topology, name or folder.name, dict(about or {}))
    probes = connections.probes()
    enough = time.monotonic() + CALM_WITHIN_S
    restless = ""

    def told(now: float, end: float, silent: str) -> None:
        nonlocal restless
        if progress:
            progress(now, end, silent)
        if silent and now < calm_s:
            if time.monotonic() < enough:
                raise _NotCalm
            restless = NOT_CALM

    while True:
        observer = Observer(
            probes,
            folder / SAMPLES,
            interval_s=interval_s,
            topology=connections.topology.name,
            through_omni=connections.through_omni,
        )
        with suppress(_NotCalm):
            with observer, suppress(KeyboardInterrupt):
                observer.watch(seconds, told, _asked_now_and_then(observer, connections, until))
            break
    missing: tuple[str, ...] = ()
    if gather:
        seen = observed(observer.samples(), connections.topology)
        end = seen.horizon - 1e-6
        quiet = frozenset(
            m.name for m in connections.topology.machines if seen.state_at(m.name, end) is State.UNREACHABLE
        )
        sources = _held(connections, (seen.epoch or 0.0) - BEFORE_S, quiet)
        if others is not None:
            sources = replace(sources, aws=others.aws, omni=others.omni, journal=others.journal)
        missing = collect(sources, folder / LOGS).missing
    lacking = (*connections.notes, *missing)
    notes = " ".join(filter(None, (notes, restless)))
    return of_watch(folder, connections.topology, name, notes=notes, not_collected=lacking, about=about)


def _held(connections: Connections, since: float, quiet: frozenset[str]) -> Sources:
    """Gives what the connections of an observer lead to, as sources of evidence."""
    door = connections.door
    return Sources(
        connections.topology,
        since,
        quiet=quiet,
        talos=connections.talos,
        door=None if door is None else lambda: door,
    )


def _asked_now_and_then(
    observer: Observer, connections: Connections, until: Callable[[Timeline], bool] | None
) -> Callable[[], bool] | None:
    if until is None:
        return None
    asked = [0.0]

    def enough() -> bool:
        if observer.now - asked[0] < 1.0:
            return False
        asked[0] = observer.now
        return until(observed(observer.samples(), connections.topology))

    return enough
