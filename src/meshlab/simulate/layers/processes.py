"""Between the layers: single processes of machines that live, and when whoever runs them starts them again.

Talos starts etcd and the kubelet anew after a fixed wait, the kubelet a container after one that doubles. What keeps
ending waits for the next attempt after it was mended. Without a kubelet containers run on, and none that ends is
started.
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
    """Gives when the kubelet next starts a container that has ended again and again since `crashed`.

    The first start anew is immediate, the next after 10 s, each wait twice the one before, at most 300 s
    (D.k8s crashloop_backoff_initial).
    """
    if mended == FOREVER:
        return FOREVER
    wait = parameters.value("pod.backoff")
    most = parameters.value("pod.backoff-most")
    attempt = crashed
    while attempt < mended:
        attempt += wait
        wait = min(2 * wait, most)
    return attempt


def etcd_away(
    group: str, machine: str, faults: Faults, parameters: Parameters, streams: Streams
) -> list[Window]:
    """Gives when an etcd member is away because its process ended: Talos tries again every few seconds."""
    found: list[Window] = []
    for ended, mended, cause in faults.ended_of(group, machine):
        back = tried_anew(ended, mended, parameters)
        if back < FOREVER:
            start = parameters.distribution("etcd.start").sample(streams.of(f"{machine}/etcd-process"))
            back += float(start)
        found.append((ended, back, cause))
    return found


def api_server_away(
    service: str, machine: str, faults: Faults, parameters: Parameters, streams: Streams
) -> Track[bool]:
    """Gives when an API server is away because its process ended or hangs.

    The kubelet ends one that hangs for longer than its liveness probe allows, and starts it anew.
    """
    ended = faults.ended_of(service, machine)
    held = faults.held_of(service, machine)
    if not ended and held.constant and not held.values[0]:
        return held
    rng = streams.of(f"{machine}/apiserver-process")
    start, patience = (parameters.distribution(f"apiserver.{name}") for name in ("restart", "liveness"))
    away: list[Window] = []
    for since, until, cause in ended:
        begun = faults.with_kubelet(machine, next_attempt(since, until, parameters))
        away.append((since, begun + float(start.sample(rng)) if begun < FOREVER else FOREVER, cause))
    for since, until, hangs, cause in held.spans(FOREVER):
        if hangs:
            killed = faults.with_kubelet(machine, since + float(patience.sample(rng)))
            away.append((since, min(until, killed + float(start.sample(rng))), cause))
    found: Track[bool] = Track(False)
    for since, until, cause in merged(away):
        found.set(since, True, cause)
        if until < FOREVER:
            found.set(until, False, f"the process on {machine} restarted")
    return found


def away(component: str, machine: str, faults: Faults, time: float) -> bool:
    """Whether a process has ended, hangs or waits for its disk at an instant, although its machine lives."""
    ended = any(since <= time <= until for since, until, _ in faults.ended_of(component, machine))
    return ended or faults.held_of(component, machine).at(time) or faults.stalled_of(machine).at(time)


def listens_in_vain(service: str, etcd: str, machine: str, faults: Faults, time: float) -> bool:
    """Whether an API server takes connections and has no answers: it hangs, or its own etcd is away.

    KubePrism only looks whether it takes connections (siderolabs/go-loadbalancer, loadbalancer/node.go), so it goes on
    offering such a server.
    """
    return faults.held_of(service, machine).at(time) or away(etcd, machine, faults, time)


def paused(component: str, machine: str, faults: Faults) -> Track[bool]:
    """Gives when a process does nothing, with its machine or by itself."""
    return either(faults.frozen_of(machine), faults.held_of(component, machine))
