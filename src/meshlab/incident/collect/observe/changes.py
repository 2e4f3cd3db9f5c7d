"""Turn differences between consecutive probe samples of a recorded cluster into timeline events.

Examples are elections, reboots and Vault being sealed. Each change happened between the previous request and
the response that shows it.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import pairwise

from meshlab.incident.collect.observe import readings
from meshlab.incident.collect.observe.cross_check import FOREIGN_CLUSTER_KEY, PODS_RESPOND_KEY
from meshlab.incident.collect.observe.parts import (
    collect_tunnel_reports,
    iter_disk_losses,
    iter_large_packet_losses,
)
from meshlab.incident.collect.observe.samples import ProbeSample, WatchSamples
from meshlab.model import Event, Topology

TransitionLabels = tuple[tuple[str, str], tuple[str, str]]
"""The event kind and text for the start of a condition, followed by those for its end."""


def iter_voter_changes(
    samples: WatchSamples, member_names: Mapping[str, str]
) -> Iterator[tuple[ProbeSample, frozenset[str]]]:
    """Yield the etcd voters whenever the leader's list changes. Followers' lists may be stale.

    A member that never responded is identified by its ID.
    """
    previous = None
    for sample in samples.select_etcd_leaders():
        if "voters" in sample.answer:
            voters = frozenset(
                member_names.get(str(member_id), str(member_id)) for member_id in sample.answer["voters"]
            )
            if voters != previous:
                previous = voters
                yield sample, voters


def count_unknown_voters(
    voters: Iterable[object], member_names: Mapping[str, str], topology: Topology
) -> int:
    """Count the etcd voter IDs that cannot belong to a machine in the topology.

    Each machine that never responded can account for one unrecognized ID.
    """
    expected = {name for group in topology.raft_groups if group.name == "etcd" for name in group.voters}
    unrecognized_count = sum(str(member_id) not in member_names for member_id in voters)
    unidentified_machines = expected - set(member_names.values())
    return max(0, unrecognized_count - len(unidentified_machines))


def _list_members(sample: ProbeSample) -> list[str]:
    return [*sample.answer["voters"], *sample.answer.get("learners", ())]


class SampleChangeDetector:
    """Detect events in the samples of a watch.

    `member_names` maps etcd member IDs to machines. `unresponsive_at` lists the unresponsive machines at a time.
    """

    def __init__(
        self,
        samples: WatchSamples,
        topology: Topology,
        member_names: Mapping[str, str],
        unresponsive_at: Callable[[float], Iterable[str]],
    ) -> None:
        self._samples = samples
        self._topology = topology
        self._member_names = member_names
        self._unresponsive_at = unresponsive_at
        self._end = samples.horizon

    def detect_events(self) -> Iterator[Event]:
        """Yield all events. Conditions present at the start of the watch have time zero."""
        yield from self._detect_etcd_elections()
        yield from self._detect_reboots()
        yield from self._detect_vault_elections()
        yield from self._detect_seal_changes()
        yield from self._detect_service_changes()
        yield from self._detect_talos_api_outages()
        yield from self._detect_membership_changes()
        yield from self._detect_alarms()
        yield from self._detect_tunnel_changes()
        yield from self._detect_disk_and_mtu_changes()

    def _build_event(
        self, previous: ProbeSample | None, sample: ProbeSample, component: str, kind: str, text: str
    ) -> Event:
        lines = (self._samples.cite(sample),) if sample.line else ()
        if previous is None:
            return Event(0.0, component, text, kind, lines)
        time = min(sample.received_at, self._end)
        return Event(time, component, text, kind, lines, earlier_s=max(0.0, time - previous.sent_at))

    def _detect_transitions(
        self, component: str, conditions: Iterable[tuple[ProbeSample, bool]], labels: TransitionLabels
    ) -> Iterator[Event]:
        """Yield an event whenever a condition becomes true or false."""
        previous = None
        was_active = False
        for sample, is_active in conditions:
            if is_active != was_active:
                yield self._build_event(previous, sample, component, *labels[not is_active])
            previous = sample
            was_active = is_active

    def _detect_etcd_elections(self) -> Iterator[Event]:
        """Yield the initial etcd leader and each change, using the highest reported term."""
        last_term_and_leader = (0, "")
        previous = None
        for sample in self._samples.select_answered("etcd"):
            term = int(sample.answer.get("term", 0))
            leader = str(sample.answer.get("leader") or "0")
            # etcd reports leader 0 when it has none.
            if leader == "0" or term < last_term_and_leader[0]:
                continue
            if (term, leader) != last_term_and_leader:
                text = f"{self._member_names.get(leader, f'member {leader}')} leads in term {term}"
                yield self._build_event(previous, sample, "etcd", "election" if previous else "leader", text)
            last_term_and_leader = (term, leader)
            previous = sample

    def _detect_vault_elections(self) -> Iterator[Event]:
        previous = None
        for sample in self._samples.select_answered("vault"):
            answer = sample.answer
            if answer.get("sealed") or answer.get("standby", True) or not answer.get("initialized", True):
                continue
            if previous is None or sample.component != previous.component:
                kind = "election" if previous else "leader"
                yield self._build_event(previous, sample, "vault", kind, f"{sample.component} is active")
            previous = sample

    def _detect_seal_changes(self) -> Iterator[Event]:
        for name, samples in self._samples.group_by_component("vault").items():
            conditions = [
                (sample, bool(sample.answer.get("sealed")))
                for sample in samples
                if sample.answered and sample.answer.get("initialized", True)
            ]
            labels = ("seal", f"Vault on {name} is sealed"), ("unseal", f"Vault on {name} is unsealed")
            yield from self._detect_after_first_probe(samples[0], conditions, labels)

    def _detect_service_changes(self) -> Iterator[Event]:
        """Yield events when a machine reports etcd or the kubelet going down or recovering."""
        for name, samples in self._samples.group_by_component("machine").items():
            reports = [(sample, readings.find_down_services(sample)) for sample in samples if sample.answered]
            for service in ("etcd", "kubelet"):
                away = f"{service}-away", f"{service} on {name} is away"
                back = f"{service}-back", f"{service} on {name} is back"
                conditions = [(sample, service in down) for sample, down in reports]
                yield from self._detect_after_first_probe(samples[0], conditions, (away, back))

    def _detect_talos_api_outages(self) -> Iterator[Event]:
        for name, samples in self._samples.group_by_component("machine").items():
            labels = (
                ("talos-away", f"the Talos API of {name} is unresponsive, but its pods respond"),
                ("talos-back", f"the Talos API of {name} answers, or its pods no longer do"),
            )
            yield from self._detect_transitions(
                name, ((sample, PODS_RESPOND_KEY in sample.answer) for sample in samples), labels
            )

    def _detect_after_first_probe(
        self, first: ProbeSample, conditions: Sequence[tuple[ProbeSample, bool]], labels: TransitionLabels
    ) -> Iterator[Event]:
        """Yield transitions. If the first probes failed, one at time zero may have happened during that gap."""
        for event in self._detect_transitions(first.component, conditions, labels):
            first_answer = conditions[0][0]
            if event.time or first_answer is first:
                yield event
            else:
                yield self._build_event(first, first_answer, event.component, event.kind, event.text)

    def _detect_reboots(self) -> Iterator[Event]:
        for name, samples in self._samples.group_by_component("machine").items():
            with_boot_id = (sample for sample in samples if sample.answered and sample.answer.get("boot_id"))
            for previous, sample in pairwise(with_boot_id):
                if previous.answer["boot_id"] != sample.answer["boot_id"]:
                    yield self._build_event(previous, sample, name, "restart", f"{name} rebooted")

    def _detect_membership_changes(self) -> Iterator[Event]:
        """Yield events for etcd learners, second clusters, removed members and voters without a machine."""
        member_lists = [sample for sample in self._samples.select_etcd_leaders() if "voters" in sample.answer]
        for name, samples in self._samples.group_by_component("etcd").items():
            conditions = (
                (sample, bool(sample.answer.get("learner"))) for sample in samples if sample.answered
            )
            labels = ("learner", f"{name} is a learner of etcd"), ("voter", f"{name} votes in etcd")
            yield from self._detect_transitions(name, conditions, labels)
            foreign_conditions = (
                (sample, FOREIGN_CLUSTER_KEY in sample.answer)
                for sample in samples
                if sample.answered or FOREIGN_CLUSTER_KEY in sample.answer
            )
            labels = (
                ("founded", f"{name} is a member of a second etcd"),
                ("rejoined", f"{name} has left the second etcd"),
            )
            yield from self._detect_transitions(name, foreign_conditions, labels)
            member_ids = {id for id, machine in self._member_names.items() if machine == name}
            removal_conditions = (
                (sample, member_ids.isdisjoint(_list_members(sample))) for sample in member_lists
            )
            labels = ("removed", f"{name} is not a member of etcd"), ("member", f"{name} is a member of etcd")
            yield from self._detect_transitions(name, removal_conditions if member_ids else (), labels)
        yield from self._detect_unknown_voters(member_lists)

    def _detect_unknown_voters(self, member_lists: Sequence[ProbeSample]) -> Iterator[Event]:
        """Yield an event whenever a voter without a machine is added or removed."""
        counts = [
            count_unknown_voters(sample.answer["voters"], self._member_names, self._topology)
            for sample in member_lists
        ]
        for threshold in range(1, max(counts, default=0) + 1):
            added_text = "etcd has a voter without a machine"
            removed_text = "each voter has a machine"
            if threshold > 1:
                added_text = f"etcd has {threshold} voters without a machine"
                removed_text = "etcd has one fewer voter without a machine"
            conditions = zip(member_lists, (count >= threshold for count in counts), strict=True)
            yield from self._detect_transitions(
                "etcd", conditions, (("dead-voter", added_text), ("live-voters", removed_text))
            )

    def _detect_alarms(self) -> Iterator[Event]:
        leader_samples = self._samples.select_etcd_leaders()
        labels = ("alarm", "etcd raised the NOSPACE alarm"), ("disarm", "etcd has no alarm")
        return self._detect_transitions(
            "etcd", ((sample, readings.has_nospace_alarm(sample)) for sample in leader_samples), labels
        )

    def _detect_disk_and_mtu_changes(self) -> Iterator[Event]:
        for name, samples in self._samples.group_by_component("disks").items():
            labels = (
                ("disk-gone", f"a data disk of {name} is gone"),
                ("disk-back", f"{name} has its data disks"),
            )
            if name in self._topology:
                losses = iter_disk_losses(samples, self._topology.machine(name))
                yield from self._detect_transitions(name, losses, labels)
        for name, samples in self._samples.group_by_component("width").items():  # the path MTU check
            labels = ("narrow", f"large packets to {name} are lost"), ("wide", f"large packets reach {name}")
            yield from self._detect_transitions(name, iter_large_packet_losses(samples), labels)

    def _detect_tunnel_changes(self) -> Iterator[Event]:
        """Yield tunnel changes reported by either end, ignoring tunnels to unresponsive machines."""
        for pair, reports in sorted(
            collect_tunnel_reports(self._samples, self._topology, self._unresponsive_at).items()
        ):
            pair_label = " and ".join(pair)
            labels = (
                ("tunnel-down", f"{pair_label} have no tunnel"),
                ("tunnel-up", f"{pair_label} have a tunnel"),
            )
            yield from self._detect_transitions("--".join(pair), reports, labels)
