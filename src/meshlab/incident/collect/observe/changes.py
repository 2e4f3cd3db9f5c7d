"""What changed from one answer to the next, as events: each lies between the question before and the answer."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import pairwise

from meshlab.incident.collect.observe import readings
from meshlab.incident.collect.observe.credible import FOREIGN, LIVES
from meshlab.incident.collect.observe.parts import disks_of, tunnels_down, widths
from meshlab.incident.collect.observe.samples import Sample, Samples
from meshlab.model import Event, State, Topology

Words = tuple[tuple[str, str], tuple[str, str]]
"""Kind and text of the event with which something begins to be so, and of that with which it ends."""


def listed(samples: Samples, names: Mapping[str, str]) -> Iterator[tuple[Sample, frozenset[str]]]:
    """Gives the voters of etcd whenever its leader lists others than before; a follower may be behind.

    A member that has never answered goes by its id.
    """
    before = None
    for sample in samples.of_etcd_leaders():
        if "voters" in sample.answer:
            now = frozenset(names.get(str(one), str(one)) for one in sample.answer["voters"])
            if now != before:
                yield sample, (before := now)


def strangers(voters: Iterable[object], names: Mapping[str, str], topology: Topology) -> int:
    """Counts the voters of etcd, given by id, that no machine can be; one that never answered may be any of them."""
    own = {name for group in topology.raft_groups if group.name == "etcd" for name in group.voters}
    return max(0, sum(str(one) not in names for one in voters) - len(own - {*names.values()}))


class Changes:
    """The events of a watch. `names` has the machine of each member of etcd; `silent` gives who is so at an instant."""

    def __init__(
        self,
        samples: Samples,
        topology: Topology,
        names: Mapping[str, str],
        silent: Callable[[float], Iterable[str]],
    ) -> None:
        self._samples = samples
        self._topology = topology
        self._names = names
        self._silent = silent
        self._end = samples.horizon

    def events(self) -> Iterator[Event]:
        """Gives them all; what was so when the watch began is at zero."""
        yield from self._elections()
        yield from self._restarts()
        yield from self._activations()
        yield from self._seals()
        yield from self._services()
        yield from self._unheard()
        yield from self._members()
        yield from self._alarms()
        yield from self._tunnels()
        yield from self._disks_and_widths()

    def _event(self, before: Sample | None, sample: Sample, component: str, kind: str, text: str) -> Event:
        lines = (self._samples.evidence(sample),) if sample.line else ()
        if before is None:
            return Event(0.0, component, text, kind, lines)
        time = min(sample.got, self._end)
        return Event(time, component, text, kind, lines, earlier=max(0.0, time - before.sent))

    def _turns(self, component: str, told: Iterable[tuple[Sample, bool]], words: Words) -> Iterator[Event]:
        """Gives when something began to be so, and when it no longer was."""
        before = None
        was = False
        for sample, now in told:
            if now != was:
                yield self._event(before, sample, component, *words[not now])
            before = sample
            was = now

    def _elections(self) -> Iterator[Event]:
        """Who led etcd at the start, and each change of leader since, from the highest term anyone reports."""
        known = (0, "")
        before = None
        for sample in self._samples.answers("etcd"):
            term = int(sample.answer.get("term", 0))
            leader = str(sample.answer.get("leader") or "0")
            if leader == "0" or term < known[0]:
                continue
            if (term, leader) != known:
                text = f"{self._names.get(leader, f'member {leader}')} leads in term {term}"
                yield self._event(before, sample, "etcd", "election" if before else "leader", text)
            known = (term, leader)
            before = sample

    def _activations(self) -> Iterator[Event]:
        before = None
        for sample in self._samples.answers("vault"):
            answer = sample.answer
            if answer.get("sealed") or answer.get("standby", True) or not answer.get("initialized", True):
                continue
            if before is None or sample.component != before.component:
                kind = "election" if before else "leader"
                yield self._event(before, sample, "vault", kind, f"{sample.component} is active")
            before = sample

    def _seals(self) -> Iterator[Event]:
        for name, asked in self._samples.of("vault").items():
            heard = [one for one in asked if one.answered and one.answer.get("initialized", True)]
            words = ("seal", f"Vault on {name} is sealed"), ("unseal", f"Vault on {name} is unsealed")
            for event in self._turns(name, ((one, bool(one.answer.get("sealed"))) for one in heard), words):
                yield self._first_heard(event, asked, heard)

    def _services(self) -> Iterator[Event]:
        """When each machine began to say that its etcd or its kubelet is away, and when it no longer did."""
        for name, asked in self._samples.of("machine").items():
            heard = [one for one in asked if one.answered]
            away = [readings.services_away(one) for one in heard]
            for service in ("etcd", "kubelet"):
                begins, ends = (
                    (f"{service}-{how}", f"{service} on {name} is {how}") for how in ("away", "back")
                )
                told = zip(heard, (service in one for one in away), strict=True)
                for event in self._turns(name, told, (begins, ends)):
                    yield self._first_heard(event, asked, heard)

    def _unheard(self) -> Iterator[Event]:
        for name, asked in self._samples.of("machine").items():
            words = (
                ("talos-away", f"the Talos API of {name} is unresponsive, but its pods respond"),
                ("talos-back", f"the Talos API of {name} answers, or its pods no longer do"),
            )
            yield from self._turns(name, ((one, LIVES in one.answer) for one in asked), words)

    def _first_heard(self, event: Event, asked: Sequence[Sample], heard: Sequence[Sample]) -> Event:
        """What is told in the first answer after a silence at the beginning may have come about in it."""
        if event.time or heard[0] is asked[0]:
            return event
        return self._event(asked[0], heard[0], event.component, event.kind, event.text)

    def _restarts(self) -> Iterator[Event]:
        for name, asked in self._samples.of("machine").items():
            for before, sample in pairwise(
                one for one in asked if one.answered and one.answer.get("boot_id")
            ):
                if before.answer["boot_id"] != sample.answer["boot_id"]:
                    yield self._event(before, sample, name, "restart", f"{name} rebooted")

    def _members(self) -> Iterator[Event]:
        """Who says that it is a learner, whom the leader has as a member no more, and whom without a machine."""
        lists = [one for one in self._samples.of_etcd_leaders() if "voters" in one.answer]
        for name, asked in self._samples.of("etcd").items():
            told = ((one, bool(one.answer.get("learner"))) for one in asked if one.answered)
            words = ("learner", f"{name} is a learner of etcd"), ("voter", f"{name} votes in etcd")
            yield from self._turns(name, told, words)
            foreign = ((one, FOREIGN in one.answer) for one in asked if one.answered or FOREIGN in one.answer)
            words = (
                ("founded", f"{name} is a member of a second etcd"),
                ("rejoined", f"{name} has left the second etcd"),
            )
            yield from self._turns(name, foreign, words)
            own = {id for id, machine in self._names.items() if machine == name}
            gone = (
                (one, own.isdisjoint((*one.answer["voters"], *one.answer.get("learners", ()))))
                for one in lists
            )
            words = ("removed", f"{name} is not a member of etcd"), ("member", f"{name} is a member of etcd")
            yield from self._turns(name, gone if own else (), words)
        yield from self._dead_voters(lists)

    def _dead_voters(self, lists: Sequence[Sample]) -> Iterator[Event]:
        """One event for each voter without a machine that comes, and one for each that goes."""
        counts = [strangers(one.answer["voters"], self._names, self._topology) for one in lists]
        for least in range(1, max(counts, default=0) + 1):
            comes = "etcd has a voter without a machine"
            goes = "each voter has a machine"
            if least > 1:
                comes = f"etcd has {least} voters without a machine"
                goes = "etcd has one fewer voter without a machine"
            told = zip(lists, (count >= least for count in counts), strict=True)
            yield from self._turns("etcd", told, (("dead-voter", comes), ("live-voters", goes)))

    def _alarms(self) -> Iterator[Event]:
        leading = self._samples.of_etcd_leaders()
        words = ("alarm", "etcd raised the NOSPACE alarm"), ("disarm", "etcd has no alarm")
        return self._turns("etcd", ((one, readings.is_full(one)) for one in leading), words)

    def _disks_and_widths(self) -> Iterator[Event]:
        for part, marks in (*disks_of(self._samples, self._topology), *widths(self._samples)):
            (name,) = part.machines
            words = (
                ("disk-gone", f"a data disk of {name} is gone"),
                ("disk-back", f"{name} has its data disks"),
            )
            if part.sort == "width":
                words = (
                    ("narrow", f"large packets to {name} are lost"),
                    ("wide", f"large packets reach {name}"),
                )
            told = ((one.sample, one.value is State.DOWN) for one in marks if one.value is not None)
            yield from self._turns(name, told, words)

    def _tunnels(self) -> Iterator[Event]:
        """Which pair has no tunnel, by the word of either end; of one that is silent that is no news."""
        for pair, own in sorted(tunnels_down(self._samples, self._topology, self._silent).items()):
            both = " and ".join(pair)
            words = ("tunnel-down", f"{both} have no tunnel"), ("tunnel-up", f"{both} have a tunnel")
            yield from self._turns("--".join(pair), own, words)
