"""Crashes, hangs and restarts of single processes on running machines.

Talos restarts etcd and the kubelet after a fixed delay, and the kubelet restarts containers with exponential
backoff. A crash-looping process recovers at the first attempt after the fix. While the kubelet is down,
containers keep running but are not restarted.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from meshlab.model.image_names import is_always_pulled
from meshlab.model.providers import stores_images_on_data_disk
from meshlab.simulate.layers.faults import (
    FaultTracks,
    compute_service_restart,
    draw,
    list_windows,
    windows_to_track,
)
from meshlab.simulate.scenario.kinds.interface import Window
from meshlab.simulate.scenario.scenario import FOREVER
from meshlab.simulate.tracks import Track, union_tracks

if TYPE_CHECKING:
    from meshlab.model.topology import Topology
    from meshlab.simulate.parameters import Parameters
    from meshlab.simulate.streams import RandomStreams


def compute_container_restart(crashed_at: float, fixed_at: float, parameters: Parameters) -> float:
    """Return the kubelet's first restart of a crash-looping container at or after `fixed_at`.

    The first restart is immediate. The backoff then starts at 10 s and doubles up to 300 s.
    """
    if fixed_at == FOREVER:
        return FOREVER
    backoff_s = parameters.value("pod.backoff")
    max_backoff_s = parameters.value("pod.backoff-most")
    attempt_at = crashed_at
    while attempt_at < fixed_at:
        attempt_at += backoff_s
        backoff_s = min(2 * backoff_s, max_backoff_s)
    return attempt_at


def find_restart_time(machine: str, crash: Window, faults: FaultTracks, parameters: Parameters) -> float:
    """Return when a container that crashes during a window starts again. That needs a running kubelet."""
    crashed_at, fixed_at, _ = crash
    return faults.find_kubelet_up_time(machine, compute_container_restart(crashed_at, fixed_at, parameters))


def find_successful_retry(time: float, blocked: Track[bool], parameters: Parameters) -> float:
    """Return the kubelet's first attempt from `time` that is not blocked. Image pulls back off as restarts do."""
    attempt_at = time
    while attempt_at < FOREVER and blocked.at(attempt_at):
        attempt_at = compute_container_restart(time, blocked.next_at(attempt_at, False), parameters)
    return attempt_at


def wait_for_image(
    image: str, machine: str, outage: Window, topology: Topology, faults: FaultTracks, parameters: Parameters
) -> Window:
    """Extend the outage of a container that restarts on its machine, if it waits for the registry."""
    start, end, cause = outage
    registry_down = faults.get_broken(topology.registry.name)
    if end == FOREVER or not registry_down.at(end):
        return outage
    is_wiped = stores_images_on_data_disk(topology, machine) and any(
        name == machine and start <= at <= end for name, at, _ in faults.effects.disks
    )
    if not (is_wiped or is_always_pulled(image)):
        return outage
    cause += f"; then its image cannot be pulled: {registry_down.cause_at(end)}"
    return start, find_successful_retry(end, registry_down, parameters), cause


def build_etcd_outages(
    group: str, machine: str, faults: FaultTracks, parameters: Parameters, streams: RandomStreams
) -> list[Window]:
    """Return when an etcd member is down after a crash. Talos retries every few seconds."""
    outages: list[Window] = []
    for crashed_at, fixed_at, cause in faults.get_crashes(group, machine):
        restored_at = compute_service_restart(crashed_at, fixed_at, parameters)
        if restored_at < FOREVER:
            restored_at += draw(parameters, "etcd.start", streams.get(f"{machine}/etcd-process"))
        outages.append((crashed_at, restored_at, cause))
    return outages


def build_api_server_outages(
    service: str, machine: str, faults: FaultTracks, parameters: Parameters, streams: RandomStreams
) -> Track[bool]:
    """Return when an API server process is crashed or hung.

    The kubelet restarts a hung process when its liveness probe fails.
    """
    crashes = faults.get_crashes(service, machine)
    pauses = faults.get_paused(service, machine)
    if not crashes and pauses.constant and not pauses.values[0]:
        return pauses
    rng = streams.get(f"{machine}/apiserver-process")
    startup_time, liveness = (
        parameters.distribution(f"apiserver.{name}") for name in ("restart", "liveness")
    )
    outages: list[Window] = []
    for since, until, cause in crashes:
        restored_at = find_restart_time(machine, (since, until, cause), faults, parameters)
        if restored_at < FOREVER:
            restored_at += float(startup_time.sample(rng))
        outages.append((since, restored_at, cause))
    for since, until, cause in list_windows(pauses):
        killed_at = faults.find_kubelet_up_time(machine, since + float(liveness.sample(rng)))
        outages.append((since, min(until, killed_at + float(startup_time.sample(rng))), cause))
    return windows_to_track(outages, f"the process on {machine} restarted")


def is_process_down(component: str, machine: str, faults: FaultTracks, time: float) -> bool:
    """Return whether a process is crashed, hung or blocked on its disk at `time`."""
    has_crashed = any(since <= time <= until for since, until, _ in faults.get_crashes(component, machine))
    return (
        has_crashed
        or faults.get_paused(component, machine).at(time)
        or faults.get_disk_stalled(machine).at(time)
    )


def is_listening_but_failing(service: str, etcd: str, machine: str, faults: FaultTracks, time: float) -> bool:
    """Return whether an API server accepts connections while it is hung or its local etcd is down.

    KubePrism keeps such a server, because it only checks for a TCP connection (siderolabs/go-loadbalancer,
    loadbalancer/node.go).
    """
    return faults.get_paused(service, machine).at(time) or is_process_down(etcd, machine, faults, time)


def build_pause_track(component: str, machine: str, faults: FaultTracks) -> Track[bool]:
    """Return when a process or its machine is paused."""
    return union_tracks(faults.get_frozen(machine), faults.get_paused(component, machine))
