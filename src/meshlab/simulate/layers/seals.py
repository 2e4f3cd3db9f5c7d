"""Between the layers: Vault's pods. A pod that starts is sealed; people or a KMS unseal it."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from meshlab.model.states import State
from meshlab.model.timeline import Event
from meshlab.model.units import duration
from meshlab.simulate.layers.control_plane import ControlPlane
from meshlab.simulate.layers.faults import Faults, merged, windows_track
from meshlab.simulate.layers.members import ended_by_removal, unless_removed
from meshlab.simulate.layers.processes import next_attempt
from meshlab.simulate.scenario.kinds.interface import Window
from meshlab.simulate.scenario.scenario import FOREVER
from meshlab.simulate.streams import Streams
from meshlab.simulate.tracks import Track, either, unless

if TYPE_CHECKING:
    from meshlab.model.components import RaftGroup
    from meshlab.model.topology import Topology
    from meshlab.parameters import Parameters


@dataclass
class Pods:
    """Vault's pods: unsealed and running, running but sealed, and which of them vote."""

    unsealed: dict[str, Track[bool]] = field(default_factory=dict)
    sealed: dict[str, Track[bool]] = field(default_factory=dict)
    voting: dict[str, Track[bool]] = field(default_factory=dict)
    events: list[Event] = field(default_factory=list)


def vault_pods(
    group: RaftGroup,
    topology: Topology,
    parameters: Parameters,
    faults: Faults,
    control: ControlPlane,
    streams: Streams,
    horizon: float,
) -> Pods:
    """Gives the pods' histories.

    A pod starts when its machine is up and the kubelet has learnt of it from the API; one that ended on a machine that
    lives is started again there, and so is one that was told to go while its node was not heard of. With a Shamir seal
    it waits for people: who come once for all pods that are sealed when they arrive. With ``awskms`` it unseals by
    itself. A wiped disk makes the member a new one: replaced by hand, then a non-voter for autopilot's stabilisation
    time (parameters.md C); so is one that was removed from the group.
    """
    found = Pods()
    workload = next((w for w in topology.workloads if w.group == group.name), None)
    by_kms = workload is not None and workload.seal == "awskms"
    off: dict[str, list[tuple[float, float, str]]] = {
        m: _process_down(m, group, topology, faults, workload.name if workload else "") for m in group.voters
    }
    wiped = _wiped(group.voters, faults, parameters, streams)
    for member in group.voters:
        if removed := ended_by_removal(group.name, member, faults, parameters):
            wiped[member] = sorted([*wiped.get(member, ()), *removed])
    for member, windows in wiped.items():
        off[member] += windows
    ready: list[tuple[float, str, float, str]] = []  # (pod starts, member, down since, cause)
    for member in group.voters:
        told = [
            (heard, heard, f"the kubelet on {member} stopped its evicted pods")
            for _, heard in control.evictions.get(member, ())
            if heard < FOREVER
        ]
        for start, end, cause in merged([*off[member], *faults.ended_of(group.name, member), *told]):
            lives = not any(since <= end and start <= until for since, until, _ in off[member])
            begins = _begins(member, start, end, lives, faults, control, parameters, streams)
            if any(start <= heard <= end for heard, _, _ in told):
                begins += control.without_pod(member, end)[0]
            ready.append((begins, member, start, cause))
    unsealed = _unsealed(ready, by_kms, parameters, streams, found, horizon)
    for member in group.voters:
        running: Track[bool] = Track(True)
        sealed: Track[bool] = Track(False)
        own = sorted((since, begins, cause) for begins, name, since, cause in ready if name == member)
        for index, (since, begins, cause) in enumerate(own):
            following = own[index + 1][0] if index + 1 < len(own) else FOREVER
            running.set(since, False, cause)
            sealed.set(since, False, cause)
            if begins >= following:
                continue
            sealed.set(begins, True, f"the Vault pod on {member} started sealed")
            opened, why = unsealed[begins, member]
            running.set(begins, False, f"the pod is sealed ({cause})")
            if opened < following:
                sealed.set(opened, False, why)
                running.set(opened, True, why)
        locked = _sealed_by_somebody(
            faults.sealed.get((group.name, member), []), running, parameters, streams
        )
        found.unsealed[member], found.sealed[member] = unless(running, locked), either(sealed, locked)
        if member in wiped:
            promoted = _promotion(member, wiped[member], running, parameters, streams)
            found.voting[member] = unless_removed(promoted, group.name, member, faults)
    return found


def _sealed_by_somebody(
    windows: list[Window], unsealed: Track[bool], parameters: Parameters, streams: Streams
) -> Track[bool]:
    """Gives when a pod that ran unsealed is sealed: until it is said, or people come, or its process ends."""
    found: list[Window] = []
    for at, until, cause in windows:
        if unsealed.at(at):
            # A stream that is made anew gives the same number: people come once for all that were sealed together.
            people = Streams(streams.seed, streams.replicate).of(f"vault/people/{at!r}")
            come = at + float(parameters.distribution("vault.unseal-by-people").sample(people))
            found.append((at, min(until if until < FOREVER else come, unsealed.next_at(at, False)), cause))
    return windows_track(found)


def _begins(
    member: str,
    ended: float,
    mended: float,
    lives: bool,
    faults: Faults,
    control: ControlPlane,
    parameters: Parameters,
    streams: Streams,
) -> float:
    """Gives when a pod runs again. Where its machine `lives` all the while, the kubelet still knows of it."""
    if mended == FOREVER:
        return FOREVER
    rng = streams.of(f"{member}/vault-pod")
    if lives:
        draw = parameters.distribution("container.start").sample(rng)
        return faults.with_kubelet(member, next_attempt(ended, mended, parameters)) + float(draw)
    learnt = control.pods_known(member, mended)
    return learnt + float(parameters.distribution("vault.pod-start").sample(rng))


def _promotion(
    member: str,
    windows: list[tuple[float, float, str]],
    running: Track[bool],
    parameters: Parameters,
    streams: Streams,
) -> Track[bool]:
    """Gives when a member whose disk was wiped votes: not from its replacement until autopilot promotes it."""
    track: Track[bool] = Track(True)
    for _, back, _ in windows:
        if back == FOREVER:
            continue
        wait = parameters.value("vault.stabilization") + float(
            parameters.distribution("vault.reconcile").sample(streams.of(f"{member}/autopilot"))
        )
        track.set(back, False, f"{member} rejoined and is not a voter yet")
        joined = running.next_at(back, True)
        if joined < FOREVER:
            track.set(joined + wait, True, f"autopilot promoted {member} to voter")
    return track


def _process_down(
    member: str, group: RaftGroup, topology: Topology, faults: Faults, workload: str
) -> list[tuple[float, float, str]]:
    spans = [
        (start, end, cause)
        for start, end, state, cause in faults.power_of(member).spans(FOREVER)
        if state is not State.UP
    ]
    for name in (workload, group.name):
        if name:
            spans += [(s, e, c) for s, e, broken, c in faults.broken_of(name).spans(FOREVER) if broken]
    return [(s, e, next(c for a, _, c in spans if a == s)) for s, e, _ in merged(spans)]


def _unsealed(
    ready: list[tuple[float, str, float, str]],
    by_kms: bool,
    parameters: Parameters,
    streams: Streams,
    found: Pods,
    horizon: float,
) -> dict[tuple[float, str], tuple[float, str]]:
    when: dict[tuple[float, str], tuple[float, str]] = {}
    visit = -1.0
    for begins, member, _, _ in sorted(ready):
        if begins == FOREVER:
            when[begins, member] = (FOREVER, "")
            continue
        if by_kms:
            draw = parameters.distribution("vault.unseal-by-kms").sample(streams.of(f"{member}/kms"))
            at = begins + float(draw)
            why = f"the KMS unsealed the pod on {member}"
        else:
            if begins > visit:
                wait = parameters.distribution("vault.unseal-by-people").sample(streams.of("vault/people"))
                visit = begins + float(wait)
            at = visit
            why = f"operators unsealed the pod on {member} {duration(visit - begins)} after it started"
        when[begins, member] = (at, why)
        if at < horizon:
            found.events.append(Event(at, "vault", why, "unseal"))
    return when


def _wiped(
    voters: tuple[str, ...], faults: Faults, parameters: Parameters, streams: Streams
) -> dict[str, list[tuple[float, float, str]]]:
    windows: dict[str, list[tuple[float, float, str]]] = {}
    for machine, at, lasts in faults.disks:
        if machine not in voters:
            continue
        rng = streams.of(f"{machine}/vault-member")
        back = at + (
            lasts if lasts < FOREVER else float(parameters.distribution("vault.member-replace").sample(rng))
        )
        cause = f"{machine} lost its disk at {duration(at)}"
        windows.setdefault(machine, []).append((at, back, cause))
    return windows
