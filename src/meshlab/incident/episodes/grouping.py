"""Group signals into episodes, split by quiet gaps, boots and recovery."""

import math
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import pairwise
from statistics import median_low

from meshlab.incident.detect.bursts import group_by
from meshlab.incident.detect.interface import UNKNOWN_TIME, Evidence, IncidentFinding
from meshlab.incident.episodes.baseline import GAP_S, SURGE_FACTOR, SURGE_LINES, Baseline, Burst
from meshlab.incident.episodes.consequences import Consequences
from meshlab.incident.episodes.signals import MIN_RECURRENCES, RETRY_S, Signal
from meshlab.incident.graph.objects import guess_workload_name
from meshlab.model.chains.states import ReplicaState

_SEVERITY = {"critical": 6.0, "major": 4.0, "minor": 1.5}
_ROLE = {"cause": 1.0, "intermediate": 0.8, "symptom": 0.5}
NOTABLE = 3.0
"""Episodes below this severity hold only minor faults, isolated symptoms or unclassified errors."""


@dataclass(frozen=True)
class Episode:
    """The signals of one period of failures, or of all the periods in which one fault recurred.

    `context` holds related background and earlier signals. `periods` is empty unless the fault recurred.
    """

    signals: tuple[Signal, ...]
    context: tuple[Signal, ...] = ()
    periods: tuple[tuple[float, float], ...] = ()

    @cached_property
    def _dating_signals(self) -> list[Signal]:
        """The signals that date the episode. Routine errors nearby do not extend it."""
        dated = [signal for signal in self.signals if signal.dated]
        return [signal for signal in dated if signal.finding or signal.serious] or dated

    @cached_property
    def start(self) -> float:
        return min((signal.start for signal in self._dating_signals), default=math.nan)

    @cached_property
    def last(self) -> float:
        return max((signal.last for signal in self._dating_signals), default=math.nan)

    @property
    def occurrences(self) -> tuple[tuple[float, float], ...]:
        """The start and end of each period, in Unix seconds."""
        return self.periods or ((self.start, self.last),)

    @cached_property
    def worst(self) -> Signal:
        """The most severe signal."""
        return max(self.signals, key=_weigh)

    @property
    def count(self) -> int:
        """How often the fault occurred. It is 1 for a fault that lasted without long pauses."""
        if self.periods:
            return len(self.periods)
        worst = self.worst
        repeats = worst.finding.count if worst.finding else 0
        is_lasting = self.status.confirmed or (worst.fault is not None and worst.fault.persistent)
        # One Kubernetes Event can count occurrences that are hours apart.
        is_intermittent = repeats > 1 and (worst.last - worst.start) / (repeats - 1) > GAP_S
        return repeats if is_intermittent and not is_lasting else 1

    @cached_property
    def status(self) -> Signal:
        """The signal that decides whether the episode is resolved: the least resolved, then the most severe."""
        order = {False: 2, None: 1, True: 0}
        return max(
            self.signals, key=lambda signal: (order[signal.resolved], signal.confirmed, _weigh(signal))
        )

    @cached_property
    def severity(self) -> float:
        """An ordinal score: the worst signal, plus terms for distinct faults, repetition and failing checks."""
        worst = self.worst
        faults = {signal.fault.id for signal in self.signals if signal.fault}
        confirmed = any(signal.confirmed for signal in self.signals)
        repeated = min(math.log10(worst.count * len(self.occurrences)), 1.0) / 2
        score = _weigh(worst) + math.log(max(len(faults), 1)) + repeated + 2 * confirmed
        states = {signal.finding.details.get("replica_state") for signal in self.signals if signal.finding}
        found = ((signal, signal.finding) for signal in self.signals if signal.finding)
        is_monitored = any(signal.probed or "monitoring" in finding.details for signal, finding in found)
        return max(score, NOTABLE) if is_monitored or states - {None, ReplicaState.CATCHING_UP} else score


def _weigh(signal: Signal) -> float:
    if signal.fault and not signal.lacks_rule:
        # Faults that are routine during a boot also come and go later, as when a switch restarts.
        blip = signal.resolved and signal.fault.during_boot and signal.last - signal.start < GAP_S / 2
        isolated = signal.count == 1 and signal.resolved and signal.role != "cause"
        return _SEVERITY[signal.fault.severity] * _ROLE[signal.fault.role] * (0.6 if isolated or blip else 1)
    return max(signal.burst.score, 0.0) * (0.6 if signal.serious else 0.4) if signal.burst else 1.0


def causal_view(signal: Signal) -> IncidentFinding:
    """Return a signal's finding with the time span during which it can have had effects."""
    assert signal.finding is not None
    if not signal.dated:
        return signal.finding
    low, high = (signal.start,) * 2 if signal.finding.start == UNKNOWN_TIME else signal.finding.start
    low = max(low, signal.start - GAP_S)
    high = min(high, signal.start + GAP_S)
    if signal.truncated and signal.role != "symptom":
        low -= 6 * GAP_S
    ended = signal.finding.state and signal.finding.end
    persists = signal.resolved is None and signal.fault and signal.fault.persistent and not ended
    lasting = signal.resolved is False or persists
    return replace(signal.finding, start=(low, high), end=None if lasting else (signal.last, signal.last))


def uncited(
    findings: Iterable[IncidentFinding], baseline: Baseline, within: tuple[float, float]
) -> list[Burst]:
    """Return the bursts between two times of which no finding cites a line, the most unusual first."""
    cited_times: dict[int, list[float]] = defaultdict(list)
    for finding in findings:
        for template, time in map(baseline.locate, finding.proof):
            cited_times[id(template)].append(time)
    return [
        burst
        for burst in baseline.bursts
        if not (burst.last < within[0] or burst.start > within[1])
        if all(time < burst.start or time > burst.last for time in cited_times.get(id(burst.template), ()))
    ]


class _DisjointSets:
    """A union-find structure. Importing that of networkx takes longer than the analysis of a small log."""

    def __init__(self) -> None:
        self._parents: dict[Signal, Signal] = {}

    def find(self, signal: Signal) -> Signal:
        """Return the representative of a signal's set."""
        while (parent := self._parents.setdefault(signal, signal)) is not signal:
            self._parents[signal] = self._parents[parent]
            signal = parent
        return signal

    def union(self, first: Signal, second: Signal) -> None:
        self._parents[self.find(second)] = self.find(first)


def episodes(signals: Sequence[Signal], evidence: Evidence) -> list[Episode]:
    """Return the episodes in chronological order; one without timestamps comes last.

    Findings share an episode if they begin close together with no boot between them and are both resolved or both
    not, if one can have caused the other, or if both are ongoing. Unclassified errors never join two episodes.
    """
    boots = [row.time for row in evidence.select("booted") if row.dated and not row.keys.get("ready")]
    finding_signals = [signal for signal in signals if signal.finding]
    foreground = [signal for signal in finding_signals if not signal.background]
    links = list(_iter_causal_links(finding_signals, evidence))
    current = _select_current(foreground, links)
    sets = _DisjointSets()
    by_time = (signal for signal in foreground if not (signal.resolved and signal in current))
    for candidates in group_by(by_time, _get_recovered_workload).values():
        for pair in _iter_neighbours(candidates, boots):
            sets.union(*pair)
    related: dict[Signal, list[Signal]] = defaultdict(list)
    for cause, effect in links:
        if cause.background or effect.background:
            related[cause].append(effect)
            related[effect].append(cause)
        elif (cause in current) == (effect in current):
            sets.union(cause, effect)
    groups = group_by(foreground, sets.find)
    unclassified = _attach_unclassified(
        [signal for signal in signals if signal.burst and not signal.background], list(groups.values())
    )
    for pair in _iter_neighbours(unclassified, boots):
        sets.union(*pair)
    for signal in unclassified:
        groups[sets.find(signal)].append(signal)
    separate_episodes = []
    for group in groups.values():
        context = (other for signal in group for other in related[signal] if other.background)
        separate_episodes.append(Episode(tuple(group), tuple(dict.fromkeys(context))))
    return sorted(
        _merge_recurrences(separate_episodes),
        key=lambda episode: episode.start if math.isfinite(episode.start) else math.inf,
    )


def _get_recovered_workload(signal: Signal) -> str:
    """Return the workload of a pod's outdated fault. Closeness in time does not relate it to those of others."""
    is_about_pod = signal.fault is not None and signal.fault.subject == "pod"
    is_about_node = signal.check is not None and signal.check.kind == "node"
    is_recovered = signal.outdated and is_about_pod and not is_about_node
    return guess_workload_name(signal.component) if is_recovered else ""


def _merge_recurrences(separate_episodes: Sequence[Episode]) -> Iterator[Episode]:
    """Merge the episodes in which one fault recurs on one component. A much larger occurrence stays separate."""
    for repeats in group_by(separate_episodes, _get_recurrence_key).values():
        typical_lines = median_low(episode.worst.count for episode in repeats)
        surge_lines = max(SURGE_FACTOR * typical_lines, SURGE_LINES)
        ordinary = [episode for episode in repeats if episode.worst.count < surge_lines]
        if len(ordinary) < MIN_RECURRENCES:
            yield from repeats
            continue
        yield from (episode for episode in repeats if episode.worst.count >= surge_lines)
        yield Episode(
            tuple(signal for episode in ordinary for signal in episode.signals),
            tuple(dict.fromkeys(signal for episode in ordinary for signal in episode.context)),
            tuple(sorted((episode.start, episode.last) for episode in ordinary)),
        )


def _get_recurrence_key(episode: Episode) -> object:
    """Return a key that is equal for dated episodes with the same serious faults, or else the same worst signal."""
    if not math.isfinite(episode.start):
        return id(episode)
    signals = [signal for signal in episode.signals if signal.fault and signal.serious] or [episode.worst]
    return frozenset(
        (signal.burst.template.id if signal.burst else signal.fault, signal.component) for signal in signals
    )


def _iter_causal_links(
    finding_signals: Sequence[Signal], evidence: Evidence
) -> Iterator[tuple[Signal, Signal]]:
    """Yield possible causes with their effects. Two ongoing signals need no link: they share an episode anyway."""
    views = [causal_view(signal) for signal in finding_signals]
    ongoing = {position for position, signal in enumerate(finding_signals) if signal.resolved is False}
    all_effects = Consequences(views, evidence)
    finished_effects = Consequences(views, evidence, ignored=ongoing)
    for position, cause in enumerate(finding_signals):
        for effect in (finished_effects if position in ongoing else all_effects).direct(position):
            if _are_concurrent(cause, finding_signals[effect]):
                yield cause, finding_signals[effect]


def _select_current(foreground: Sequence[Signal], links: Sequence[tuple[Signal, Signal]]) -> set[Signal]:
    """Return the unresolved signals, their resolved causes unless a cause is still active, and the effects of both."""
    current = {signal for signal in foreground if not signal.resolved}
    explained = any(signal.role == "cause" and signal.serious for signal in current)
    if not explained:
        current |= {
            cause for cause, effect in links if cause.serious and not cause.background and not effect.resolved
        }
    return current | {effect for cause, effect in links if cause.serious and cause in current}


def _are_concurrent(cause: Signal, effect: Signal) -> bool:
    """Return whether a possible cause and effect are close enough in time to share an episode."""
    if _get_recovered_workload(cause) not in ("", _get_recovered_workload(effect)):
        return False
    if not cause.resolved and not effect.resolved:
        return True
    if cause.role == "symptom" and effect.start > cause.start + GAP_S:
        return False
    return cause.start - GAP_S <= effect.last and effect.start <= cause.last + RETRY_S


def _iter_neighbours(signals: Sequence[Signal], boots: Sequence[float]) -> Iterator[tuple[Signal, Signal]]:
    """Yield pairs of signals that belong together by time and status alone."""
    for resolved in (True, False):
        dated = [signal for signal in signals if signal.dated and bool(signal.resolved) == resolved]
        reach = -math.inf
        for before, after in pairwise(sorted(dated, key=lambda signal: signal.start)):
            # Only the onset of a long signal counts, or it would chain every event of the day.
            reach = max(reach, min(before.last, before.start + GAP_S))
            rebooted = bisect_left(boots, reach) < bisect_left(boots, after.start)
            if after.start - reach <= GAP_S and not (rebooted and resolved):
                yield before, after
    unresolved = [signal for signal in signals if not signal.resolved]
    end = max((signal.last for signal in unresolved if signal.dated), default=math.nan)
    yield from pairwise(
        signal for signal in unresolved if signal.resolved is False or not end - signal.last > GAP_S
    )


def _attach_unclassified(unclassified: Sequence[Signal], groups: Sequence[list[Signal]]) -> list[Signal]:
    """Add each unclassified signal to the group whose onset is nearest. Return those that fit none."""
    group_episodes = [(group, Episode(tuple(group))) for group in groups]
    onsets = sorted(
        (signal.start, position) for position, group in enumerate(groups) for signal in group if signal.dated
    )
    current = [(group, episode) for group, episode in group_episodes if not episode.status.resolved]
    current.sort(key=lambda pair: pair[1].status.resolved is None)
    unattached: list[Signal] = []
    for signal in unclassified:
        target = None
        if not signal.resolved:
            for group, episode in current:
                stale = signal.start > episode.last + GAP_S and episode.status.resolved is None
                if not (stale or signal.last < episode.start - GAP_S):
                    target = group
                    break
        elif signal.dated:
            index = bisect_left(onsets, (signal.start, 0))
            adjacent = onsets[max(index - 1, 0) : index + 1]
            for time, position in sorted(adjacent, key=lambda onset: abs(onset[0] - signal.start)):
                latest_start = min(group_episodes[position][1].last + GAP_S / 2, time + 2 * GAP_S)
                if time - GAP_S / 2 <= signal.start <= latest_start:
                    target = groups[position]
                    break
        (unattached if target is None else target).append(signal)
    return unattached
