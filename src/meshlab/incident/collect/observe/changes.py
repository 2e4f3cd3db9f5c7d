"""Turn differences between consecutive samples into timeline events.

Each change happened between the previous request and the response that shows it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import pairwise

from meshlab.incident.collect.observe import readings
from meshlab.incident.collect.observe.credible import FOREIGN, LIVES
from meshlab.incident.collect.observe.parts import disks_of, tunnels_down, widths
from meshlab.incident.collect.observe.samples import Sample, Samples
from meshlab.model import Event, State, Topology

Words = tuple[tuple[str, str], tuple[str, str]]
"""The event kind and text for the start of a condition, followed by those for its end."""


def listed(samples: Samples, names: Mapping[str, str]) -> Iterator[tuple[Sample, frozenset[str]]]:
    """Yield the etcd voters whenever the leader's list changes. Followers' lists may be stale.

    A member that never responded is identified by its ID.
    """
    previous = None
    for sample in samples.of_etcd_leaders():
        if "voters" in sample.answer:
            voters = frozenset(
                names.get(str(member_id), str(member_id)) for member_id in sample.answer["voters"]
            )
            if voters != previous:
                previous = voters
                yield sample, voters


def strangers(voters: Iterable[object], names: Mapping[str, str], topology: Topology) -> int:
    """Count the etcd voter IDs that cannot belong to a machine in the topology.

    Each machine that never responded can account for one unrecognized ID.
    """
    expected = {name for group in topology.raft_groups if group.name == "etcd" for name in group.voters}
    unrecognized_count = sum(str(member_id) not in names for member_id in voters)
    unidentified_machines = expected - set(names.values())
    return max(0, unrecognized_count - len(unidentified_machines))


class Changes:
    """Detect events in the samples of a watch.

    `member_names` maps etcd member IDs to machines. `unresponsive_at` lists the unresponsive machines at a time.
    """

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
        """Yield all events. Conditions present at the start of the watch have time zero."""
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
        """Yield an event whenever a condition becomes true or false."""
        previous = None
        was_active = False
        for sample, is_active in told:
            if is_active != was_active:
                yield self._event(previous, sample, component, *words[not is_active])
            previous = sample
            was_active = is_active

    def _elections(self) -> Iterator[Event]:
        """Yield the initial etcd leader and each change, using the highest reported term."""
        known = (0, "")
        previous = None
        for sample in self._samples.answers("etcd"):
            term = int(sample.answer.get("term", 0))
            leader = str(sample.answer.get("leader") or "0")
            if leader == "0" or term < known[0]:
                continue
            if (term, leader) != known:
                text = f"{self._names.get(leader, f'member {leader}')} leads in term {term}"
                yield self._event(previous, sample, "etcd", "election" if previous else "leader", text)
            known = (term, leader)
            previous = sample

    def _activations(self) -> Iterator[Event]:
        previous = None
        for sample in self._samples.answers("vault"):
            answer = sample.answer
            if answer.get("sealed") or answer.get("standby", True) or not answer.get("initialized", True):
                continue
            if previous is None or sample.component != previous.component:
                kind = "election" if previous else "leader"
                yield self._event(previous, sample, "vault", kind, f"{sample.component} is active")
            previous = sample

    def _seals(self) -> Iterator[Event]:
        for name, samples in self._samples.of("vault").items():
            answered = [
                sample for sample in samples if sample.answered and sample.answer.get("initialized", True)
            ]
            labels = ("seal", f"Vault on {name} is sealed"), ("unseal", f"Vault on {name} is unsealed")
            for event in self._turns(
                name, ((sample, bool(sample.answer.get("sealed"))) for sample in answered), labels
            ):
                yield self._first_heard(event, samples, answered)

    def _services(self) -> Iterator[Event]:
        """Yield events when a machine reports etcd or the kubelet going down or recovering."""
        for name, samples in self._samples.of("machine").items():
            answered = [sample for sample in samples if sample.answered]
            down_services = [readings.services_away(sample) for sample in answered]
            for service in ("etcd", "kubelet"):
                begins, ends = (
                    (f"{service}-{status}", f"{service} on {name} is {status}") for status in ("away", "back")
                )
                conditions = zip(answered, (service in services for services in down_services), strict=True)
                for event in self._turns(name, conditions, (begins, ends)):
                    yield self._first_heard(event, samples, answered)

    def _unheard(self) -> Iterator[Event]:
        for name, samples in self._samples.of("machine").items():
            labels = (
                ("talos-away", f"the Talos API of {name} is unresponsive, but its pods respond"),
                ("talos-back", f"the Talos API of {name} answers, or its pods no longer do"),
            )
            yield from self._turns(name, ((sample, LIVES in sample.answer) for sample in samples), labels)

    def _first_heard(self, event: Event, asked: Sequence[Sample], heard: Sequence[Sample]) -> Event:
        """Redate a time-zero event if the first probes failed, since it may have happened during that gap."""
        if event.time or heard[0] is asked[0]:
            return event
        return self._event(asked[0], heard[0], event.component, event.kind, event.text)

    def _restarts(self) -> Iterator[Event]:
        for name, samples in self._samples.of("machine").items():
            with_boot_id = (sample for sample in samples if sample.answered and sample.answer.get("boot_id"))
            for previous, sample in pairwise(with_boot_id):
                if previous.answer["boot_id"] != sample.answer["boot_id"]:
                    yield self._event(previous, sample, name, "restart", f"{name} rebooted")

    def _members(self) -> Iterator[Event]:
        """Yield events for etcd learners, second clusters, removed members and voters without a machine."""
        member_lists = [sample for sample in self._samples.of_etcd_leaders() if "voters" in sample.answer]
        for name, samples in self._samples.of("etcd").items():
            conditions = (
                (sample, bool(sample.answer.get("learner"))) for sample in samples if sample.answered
            )
            labels = ("learner", f"{name} is a learner of etcd"), ("voter", f"{name} votes in etcd")
            yield from self._turns(name, conditions, labels)
            foreign = (
                (sample, FOREIGN in sample.answer)
                for sample in samples
                if sample.answered or FOREIGN in sample.answer
            )
            labels = (
                ("founded", f"{name} is a member of a second etcd"),
                ("rejoined", f"{name} has left the second etcd"),
            )
            yield from self._turns(name, foreign, labels)
            member_ids = {id for id, machine in self._names.items() if machine == name}
            removed = (
                (
                    sample,
                    member_ids.isdisjoint((*sample.answer["voters"], *sample.answer.get("learners", ()))),
                )
                for sample in member_lists
            )
            labels = ("removed", f"{name} is not a member of etcd"), ("member", f"{name} is a member of etcd")
            yield from self._turns(name, removed if member_ids else (), labels)
        yield from self._dead_voters(member_lists)

    def _dead_voters(self, lists: Sequence[Sample]) -> Iterator[Event]:
        """Yield an event whenever a voter without a machine is added or removed."""
        counts = [strangers(sample.answer["voters"], self._names, self._topology) for sample in lists]
        for threshold in range(1, max(counts, default=0) + 1):
            added_text = "etcd has a voter without a machine"
            removed_text = "each voter has a machine"
            if threshold > 1:
                added_text = f"etcd has {threshold} voters without a machine"
                removed_text = "etcd has one fewer voter without a machine"
            conditions = zip(lists, (count >= threshold for count in counts), strict=True)
            yield from self._turns(
                "etcd", conditions, (("dead-voter", added_text), ("live-voters", removed_text))
            )

    def _alarms(self) -> Iterator[Event]:
        leading = self._samples.of_etcd_leaders()
        labels = ("alarm", "etcd raised the NOSPACE alarm"), ("disarm", "etcd has no alarm")
        return self._turns("etcd", ((sample, readings.is_full(sample)) for sample in leading), labels)

    def _disks_and_widths(self) -> Iterator[Event]:
        for part, marks in (*disks_of(self._samples, self._topology), *widths(self._samples)):
            (name,) = part.machines
            labels = (
                ("disk-gone", f"a data disk of {name} is gone"),
                ("disk-back", f"{name} has its data disks"),
            )
            if part.sort == "width":
                labels = (
                    ("narrow", f"large packets to {name} are lost"),
                    ("wide", f"large packets reach {name}"),
                )
            conditions = ((mark.sample, mark.value is State.DOWN) for mark in marks if mark.value is not None)
            yield from self._turns(name, conditions, labels)

    def _tunnels(self) -> Iterator[Event]:
        """Yield tunnel changes reported by either end, ignoring tunnels to unresponsive machines."""
        for pair, reports in sorted(tunnels_down(self._samples, self._topology, self._silent).items()):
            pair_label = " and ".join(pair)
            labels = (
                ("tunnel-down", f"{pair_label} have no tunnel"),
                ("tunnel-up", f"{pair_label} have a tunnel"),
            )
            yield from self._turns("--".join(pair), reports, labels)
