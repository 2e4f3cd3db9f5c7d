"""The result of a simulation: one timeline per replicate (random run), and downtime statistics per service."""

from dataclasses import dataclass, field
from functools import cached_property
from typing import Any

from meshlab.base.messages.sanitize import join_truncated
from meshlab.model.assumptions.scope import Scope
from meshlab.model.health.serving import NO_SERVICES
from meshlab.model.timeline import Timeline
from meshlab.simulate.layers.objectives import ServiceOutlook, summarize_clients
from meshlab.simulate.run.maintenance_outlook import MaintenanceOutlook, summarize_maintenance


@dataclass(frozen=True)
class Prediction:
    """A simulation result: a timeline per replicate in `timelines`, and downtime statistics in `services`."""

    seed: int
    horizon: float
    """The simulated duration in seconds."""
    replicates: int
    timelines: tuple[Timeline, ...] = field(repr=False)
    services: dict[str, ServiceOutlook]
    assumptions: tuple[str, ...] = ()
    coverage: Scope | None = None
    """The part of the cluster that the results cover. An imported spec may be incomplete."""

    @property
    def notes(self) -> tuple[str, ...]:
        """Caveats to show with the figures: outages cut off by the horizon, Pending pods and assumptions."""
        if not self.services:
            return (NO_SERVICES,)
        notes = list(self.maintenance.notes) if self.maintenance else []
        down = [
            f"{name} ({round((1 - statistics.recovered) * self.replicates)} of {self.replicates} replicates)"
            for name, statistics in self.services.items()
            if statistics.truncated
        ]
        if down:
            notes.append(
                f"Still down when the simulation ends at {self.horizon:g} s: {join_truncated(down)}. That downtime is "
                "a lower bound. To see the recovery, use a longer horizon and give every fault a duration."
            )
        if pending := self._collect_event_texts("pending"):
            example = next(iter(pending.values()))
            notes.append(f"Pods of {join_truncated(pending)} could not be rescheduled at once. {example}.")
        if rejected := self._collect_event_texts("admission"):
            example = next(iter(rejected.values()))
            notes.append(f"Pods of {join_truncated(rejected)} were rejected: {example}.")
        for text in self._collect_event_texts("snapshot-restore").values():
            notes.append(f"In at least one run, {text}. The operator is assumed to start at once.")
        return (*notes, *self.assumptions)

    def _collect_event_texts(self, kind: str) -> dict[str, str]:
        """Return the text of each component's last event of a kind, over all replicates."""
        events = (event for timeline in self.timelines for event in timeline.events)
        return {event.component: event.text for event in events if event.kind == kind}

    def typical(self) -> Timeline:
        """Return the replicate whose downtimes are closest to the medians, for plotting.

        It is the first to minimise the sum over services of ``|downtime - median| / max(p95 - p05, 1 s)``.
        """

        def distance(timeline: Timeline) -> float:
            return sum(
                abs(timeline.downtime(name) - statistics.p50) / max(statistics.p95 - statistics.p05, 1.0)
                for name, statistics in self.services.items()
            )

        return min(self.timelines, key=distance)

    @cached_property
    def clients(self) -> dict[str, dict[str, ServiceOutlook]]:
        """Client-visible downtime across the replicates, by service and request type."""
        return summarize_clients(self.timelines, self.horizon)

    @cached_property
    def maintenance(self) -> MaintenanceOutlook | None:
        """The progress, blocks and interruptions of the drains and rolling operations; None if there are none."""
        return summarize_maintenance(self.timelines, self.services)

    def to_dict(self) -> dict[str, Any]:
        """Return the JSON document of ``meshlab simulate --json``."""
        intervals = [
            {
                "replicate": number,
                "component": interval.component,
                "state": str(interval.state),
                "start_s": interval.start,
                "end_s": interval.end,
                "cause": interval.cause,
            }
            for number, timeline in enumerate(self.timelines)
            for interval in timeline.intervals
        ]
        document: dict[str, Any] = {
            "horizon_s": self.horizon,
            "seed": self.seed,
            "replicates": self.replicates,
            "intervals": intervals,
            "services": {name: statistics.to_dict() for name, statistics in self.services.items()},
        }
        if self.maintenance:
            document["maintenance"] = self.maintenance.to_dict()
        if self.coverage:
            document |= self.coverage.json_entry()
        if self.assumptions:
            document["assumptions"] = list(self.assumptions)
        return document
