"""Crashes, hangs and restarts of single processes on running machines.

Talos restarts etcd and the kubelet after a fixed delay, and the kubelet restarts containers with exponential
backoff. A crash-looping process recovers at the first attempt after the fix. While the kubelet is down,
containers keep running but are not restarted.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from meshlab.simulate.layers.faults import Faults, merged, tried_anew
from meshlab.simulate.scenario.kinds.interface import Window
from meshlab.simulate.scenario.scenario import FOREVER
from meshlab.simulate.tracks import Track, either

if TYPE_CHECKING:
    from meshlab.parameters import Parameters
    from meshlab.simulate.streams import Streams


def next_attempt(crashed: float, mended: float, parameters: Parameters) -> float:
    """Return the kubelet's first restart of a crash-looping container at or after `fixed_at`.

    The first restart is immediate. The backoff then starts at 10 s and doubles up to 300 s.
    """
    if mended == FOREVER:
        return FOREVER
    wait = parameters.value("pod.backoff")
    max_wait = parameters.value("pod.backoff-most")
    attempt = crashed
    while attempt < mended:
        attempt += wait
        wait = min(2 * wait, max_wait)
    return attempt


def etcd_away(
    group: str, machine: str, faults: Faults, parameters: Parameters, streams: Streams
) -> list[Window]:
    """Return when an etcd member is down after a crash. Talos retries every few seconds."""
    outages: list[Window] = []
    for crashed_at, fixed_at, cause in faults.ended_of(group, machine):
        restored_at = tried_anew(crashed_at, fixed_at, parameters)
        if restored_at < FOREVER:
            start = parameters.distribution("etcd.start").sample(streams.of(f"{machine}/etcd-process"))
            restored_at += float(start)
        outages.append((crashed_at, restored_at, cause))
    return outages


def api_server_away(
    service: str, machine: str, faults: Faults, parameters: Parameters, streams: Streams
) -> Track[bool]:
    """Return when an API server process is crashed or hung.

    The kubelet restarts a hung process when its liveness probe fails.
    """
    crashes = faults.ended_of(service, machine)
    pauses = faults.held_of(service, machine)
    if not crashes and pauses.constant and not pauses.values[0]:
        return pauses
    rng = streams.of(f"{machine}/apiserver-process")
    start, liveness = (parameters.distribution(f"apiserver.{name}") for name in ("restart", "liveness"))
    outages: list[Window] = []
    for since, until, cause in crashes:
        restarted_at = faults.with_kubelet(machine, next_attempt(since, until, parameters))
        outages.append(
            (since, restarted_at + float(start.sample(rng)) if restarted_at < FOREVER else FOREVER, cause)
        )
    for since, until, hangs, cause in pauses.spans(FOREVER):
        if hangs:
            killed = faults.with_kubelet(machine, since + float(liveness.sample(rng)))
            outages.append((since, min(until, killed + float(start.sample(rng))), cause))
    track: Track[bool] = Track(False)
    for since, until, cause in merged(outages):
        track.set(since, True, cause)
        if until < FOREVER:
            track.set(until, False, f"the process on {machine} restarted")
    return track


def away(component: str, machine: str, faults: Faults, time: float) -> bool:
    """Return whether a process is crashed, hung or blocked on its disk at `time`."""
    has_crashed = any(since <= time <= until for since, until, _ in faults.ended_of(component, machine))
    return has_crashed or faults.held_of(component, machine).at(time) or faults.stalled_of(machine).at(time)


def listens_in_vain(service: str, etcd: str, machine: str, faults: Faults, time: float) -> bool:
    """Return whether an API server accepts connections while it is hung or its local etcd is down.

    KubePrism keeps such a server, because it only checks for a TCP connection (siderolabs/go-loadbalancer,
    loadbalancer/node.go).
    """
    return faults.held_of(service, machine).at(time) or away(etcd, machine, faults, time)


def paused(component: str, machine: str, faults: Faults) -> Track[bool]:
    """Return when a process or its machine is paused."""
    return either(faults.frozen_of(machine), faults.held_of(component, machine))
