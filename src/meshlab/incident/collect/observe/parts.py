"""What answers say of single parts (`simulate.run.parts`): which member, which server, which pair."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import dropwhile, groupby
from statistics import median

from meshlab.incident.collect.observe import readings
from meshlab.incident.collect.observe.pieces import Mark, answered_marks
from meshlab.incident.collect.observe.samples import Sample, Samples
from meshlab.model import State, Topology
from meshlab.simulate.run.parts import SLOW_S, Part

Told = Iterator[tuple[Part, list[Mark[State]]]]

WAITED_S = 1.8
"""A question that fails sooner was refused; one that hangs is given up after two seconds at the earliest."""
TOGETHER = 5
"""So many answers in a row are all late on a way that is slow; on a busy machine single ones are."""
AGAIN = 3
"""So many large questions in a row are lost on a narrow way; on one that loses packets of any size single ones are."""
_PODS = {"sealed": State.SEALED, "fresh": State.SEALED, "gone": State.DOWN, "silent": State.UNREACHABLE}


def part_marks(
    samples: Samples,
    topology: Topology,
    members: Mapping[str, Sequence[Mark[readings.EtcdAnswer]]],
    names: Mapping[str, str],
    silent: Callable[[str, float], bool],
) -> Told:
    """Gives what was seen of each part. Nothing is of the parts of a machine that is silent itself.

    Parameters
    ----------
    members
        What each member of etcd answered.
    names
        The machine of each member, by its id.
    silent
        Says whether a machine gave no answer at an instant.
    """
    of_machines = (*_members(members), *_servers(samples), *_machines(samples), *_ways(samples, topology))
    for part, marks in (
        *of_machines,
        *disks_of(samples, topology),
        *widths(samples),
        *_tunnels(samples, topology),
    ):
        yield part, [_unless_silent(mark, part, silent) for mark in marks]
    yield from _lists(samples, names)
    yield from _nodes(samples, topology)


def _unless_silent(mark: Mark[State], part: Part, silent: Callable[[str, float], bool]) -> Mark[State]:
    moments = (mark.sample.sent, mark.sample.got)
    gone = any(silent(name, time) for name in part.machines for time in moments)
    return replace(mark, value=None) if gone else mark


def _said(told: Iterable[tuple[Sample, State, str]]) -> list[Mark[State]]:
    return [Mark(one.sent, one.got, state, one, "" if state is State.UP else why) for one, state, why in told]


def _members(members: Mapping[str, Sequence[Mark[readings.EtcdAnswer]]]) -> Told:
    for name, marks in members.items():
        yield Part.of("etcd", name), [Mark(m.first, m.last, _member(m), m.sample, m.why) for m in marks]


def _member(mark: Mark[readings.EtcdAnswer]) -> State | None:
    if mark.value is None:
        return None
    if mark.value == readings.SILENT:
        return State.UNREACHABLE if mark.sample.latency > WAITED_S else State.DOWN
    if not mark.value.leader:
        return State.NO_LEADER
    return State.DEGRADED if mark.value.stands else State.UP


def _servers(samples: Samples) -> Told:
    for name, asked in samples.of("vault").items():
        marks = readings.vault_marks(asked)
        states = (_PODS.get(one.value, State.UP) if one.value else None for one in marks)
        both = zip(marks, states, strict=True)
        yield Part.of("vault", name), [Mark(m.first, m.last, state, m.sample, m.why) for m, state in both]
    for name, asked in samples.of("api-server").items():
        yield Part.of("api", name), answered_marks(asked, _server)


def _server(sample: Sample) -> tuple[State | None, str]:
    if sample.answered:
        return (State.UP, "") if sample.answer.get("ready") else (State.DEGRADED, "it is not ready")
    return State.DEGRADED if sample.latency > WAITED_S else State.DOWN, sample.error


def _machines(samples: Samples) -> Told:
    for name, asked in samples.of("machine").items():
        heard = [one for one in asked if one.answered]
        running = (one for one in heard if one.answer.get("stage") == "running")
        away = ((one, "kubelet" in readings.services_away(one)) for one in running)
        yield Part.of("kubelet", name), _said((one, _unless(gone), "reported by Talos") for one, gone in away)
        told = [one for one in heard if one.answer.get("boot_id")]
        first = told[0].answer["boot_id"] if told else ""
        boots = ((one, _unless(one.answer["boot_id"] != first, State.BOOTING)) for one in told)
        yield Part.of("boot", name), _said((one, state, "its boot ID changed") for one, state in boots)


def _unless(amiss: bool, state: State = State.DOWN) -> State:
    return state if amiss else State.UP


def _lists(samples: Samples, names: Mapping[str, str]) -> Told:
    """Gives how each member stands in the lists of those who lead; each list holds until its leader's next."""
    told: dict[str, list[tuple[Sample, State, str]]] = {name: [] for name in names.values()}
    listed = None
    for one in samples.of_etcd_leaders():
        listed = one if "voters" in one.answer else listed
        if listed is not None and listed.component == one.component:
            voters, learners = (
                {names.get(str(id)) for id in listed.answer.get(key, ())} for key in ("voters", "learners")
            )
            for name, own in told.items():
                state = State.UP if name in voters else State.SYNCING if name in learners else State.DOWN
                why = "it is a learner" if name in learners else "the leader does not list it"
                own.append((replace(one, line=listed.line), state, why))
    for name, own in told.items():
        yield Part.of("member", name), _said(own)


def _nodes(samples: Samples, topology: Topology) -> Told:
    lists = [one for own in samples.of("nodes").values() for one in own if one.answered]
    there = [{*map(str, one.answer.get("nodes", ()))} for one in lists]
    known = {machine.name for machine in topology.machines}
    # Where no Node has the name of a machine, they go by others.
    for name in sorted(known) if any(known & names for names in there) else ():
        states = (_unless(name not in names) for names in there)
        why = "the API does not list it"
        yield (
            Part.of("node", name),
            _said((one, state, why) for one, state in zip(lists, states, strict=True)),
        )


def _ways(samples: Samples, topology: Topology) -> Told:
    """Gives which ways are slow: the pods of a machine answer later than they did, and than the API by itself does."""
    chains = samples.of("chain")
    own = _own_waits(samples, topology)
    for chain in (one for one in topology.workloads if one.machines):
        asked = [one for one in chains.get(chain.name, ()) if one.answered and "waited_s" in one.answer]
        runs = [asked[n : n + TOGETHER] for n in range(len(asked) - TOGETHER + 1)]
        least = [min(float(one.answer["waited_s"]) for one in run) for run in runs]
        usual = min(least[: 2 * TOGETHER], default=0.0)
        told = []
        for run, wait in zip(runs, least, strict=True):
            meanwhile = own[bisect_left(own, (run[0].sent,)) : bisect_left(own, (run[-1].got,))]
            busy = 3 * median(latency for _, latency in meanwhile) if meanwhile else 0.0
            if wait < usual + 2 * SLOW_S or wait > usual + busy:
                state = _unless(wait >= usual + 2 * SLOW_S, State.DEGRADED)
                told.append((run[-1], state, "answers are late"))
        connected = dropwhile(lambda one: one[1] is not State.UP, told)  # the first had to make connections
        yield Part.of("way", chain.machines[0]), _said(connected)


def _own_waits(samples: Samples, topology: Topology) -> list[tuple[float, float]]:
    """Gives when answers came that crossed no way to a worker, each with the seconds that it waited.

    Through Omni no single API server is asked. Then it is Vault's pods on the masters, beyond the least that they take.
    """
    if waits := sorted((one.got, one.latency) for one in samples.answers("api-server")):
        return waits
    vaults = samples.of("vault")
    pods = [one for master in topology.control_plane for one in vaults.get(master.name, ()) if one.answered]
    least = min((one.latency for one in pods), default=0.0)
    return sorted((one.got, one.latency - least) for one in pods)


def widths(samples: Samples) -> Told:
    """Gives where large questions are lost and small ones not: again and again, for once it may be chance."""
    for name, asked in samples.of("width").items():
        marks: list[Mark[State]] = []
        for large, some in groupby(asked, key=lambda one: one.answer.get("large")):
            run = list(some)
            if large or (large is not None and len(run) >= AGAIN):
                marks += _said(
                    (one, _unless(not large), "small requests succeed, large ones fail") for one in run
                )
            else:
                marks += (Mark(one.sent, one.got, None, one) for one in run)
        yield Part.of("width", name), marks


def disks_of(samples: Samples, topology: Topology) -> Told:
    """Gives which machine no longer lists a data disk that the design names; others may come and go."""
    for name, asked in samples.of("disks").items():
        disks = topology.machine(name).disks if name in topology else ()
        planned = {disk.name for disk in disks if not disk.system}
        had = set[str]()
        told = []
        for one in (one for one in asked if one.answered and one.answer.get("disks")):
            now = planned.intersection(map(str, one.answer["disks"]))
            if had := had | now:
                told.append(
                    (one, _unless(now != had), f"Talos no longer lists {', '.join(sorted(had - now))}")
                )
        yield Part.of("disk", name), _said(told)


def _tunnels(samples: Samples, topology: Topology) -> Told:
    """Gives which pair has no tunnel, by the word of either end."""
    for pair, own in tunnels_down(samples, topology).items():
        yield Part.of("tunnel", *pair), _said((one, _unless(down), "its peer is down") for one, down in own)


def tunnels_down(
    samples: Samples, topology: Topology, silent: Callable[[float], Iterable[str]] = lambda _: ()
) -> dict[tuple[str, ...], list[tuple[Sample, bool]]]:
    """Return for each pair of machines whether either end reports the tunnel as down, ignoring `silent` peers."""
    down: dict[tuple[str, str], bool] = {}
    found: dict[tuple[str, ...], list[tuple[Sample, bool]]] = {}
    for sample in samples.answers("mesh"):
        for peer, state in sample.answer.get("peers", {}).items():
            if peer in topology and peer != (own := sample.component):
                down[own, peer] = state == "down" and peer not in silent(sample.got)
                either = down[own, peer] or down.get((peer, own), False)
                found.setdefault(tuple(sorted((own, peer))), []).append((sample, either))
    return found
