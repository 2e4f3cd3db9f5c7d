"""Tabulate designs by their bill, failed requests and latency. The "frontier" is their Pareto front."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from meshlab.api.analysis.availability_tables import format_minutes
from meshlab.api.result import build_frame, build_text_frame
from meshlab.capacity.explore.exploration import Exploration
from meshlab.capacity.explore.measures import DesignMeasurer, find_worst_service, is_worse
from meshlab.capacity.explore.scoring.scores import ScoredDesign
from meshlab.capacity.explore.voters import VoterMetrics
from meshlab.simulate.availability.exact.services import MINUTES_PER_YEAR
from meshlab.simulate.paths.hops import format_failed_share
from meshlab.simulate.verdict.row import Status

if TYPE_CHECKING:
    import pandas as pd

_N_PLUS_ONE_CELLS = {Status.HOLDS: True, Status.UNKNOWN: None, Status.FAILS: False}
_N_PLUS_ONE_LABELS = {Status.HOLDS: "yes", Status.UNKNOWN: "unknown", Status.FAILS: "no"}
_MAX_SHOWN_DESIGNS = 6
_MAX_SHOWN_VARIANTS = 10
_VOTER_COLUMNS = {
    "design": str,
    "etcd_downtime_min_per_year": float,
    "best_leader": str,
    "best_leader_p99_ms": float,
    "worst_leader": str,
    "worst_leader_p99_ms": float,
    "heartbeat_ms": float,
    "election_timeout_ms": float,
    "critical_sites": str,
}


def build_design_frame(designs: Sequence[ScoredDesign], current: ScoredDesign) -> pd.DataFrame:
    """Return one row per design. ``n_plus_one`` is missing where it is unknown."""
    rows = [
        (
            design.name,
            design.usd_per_month,
            design.failed_fraction,
            1000 * design.p99_s if design.chains else math.nan,
            *_tabulate_group_p99s(design).values(),
            design.usd_per_month - current.usd_per_month,
            _N_PLUS_ONE_CELLS[design.n_plus_one],
            "; ".join(design.changes),
        )
        for design in designs
    ]
    by_group = _tabulate_group_p99s(current)
    numbers = ("usd_per_month", "failed_request_fraction", "p99_ms", *by_group, "extra_usd_per_month")
    return build_frame(
        rows, {"design": str, **dict.fromkeys(numbers, float), "n_plus_one": "boolean", "changes": str}
    )


def _tabulate_group_p99s(design: ScoredDesign) -> dict[str, float]:
    """Return the p99 of each of several groups of users by its column: of the slowest chain, and of each of several."""
    if len(design.p99_by_group) == 1:
        return {}
    p99s = dict(design.p99_by_group)
    if len(design.chains) > 1:
        for chain, score in design.chains.items():
            p99s |= {f"{chain}_{group}": p99_s for group, p99_s in score.year.p99_by_group.items()}
    return {
        f"p99_{name.replace('-', '_').replace(' ', '_')}_ms": 1000 * p99_s for name, p99_s in p99s.items()
    }


def _summarize_replicas(design: ScoredDesign) -> str:
    """Return each chain's number of replicas, and their sites."""
    topology = design.topology
    services = [topology.platform.get_service(chain) for chain in design.chains]
    counts = ", ".join(f"{service.replica_count} {service.main.name}" for service in services)
    sites = dict.fromkeys(topology.machine(name).site for service in services for name in service.machines)
    return f"{counts} in {', '.join(sites)}"


def format_ms(seconds: float) -> str:
    return f"{1000 * seconds:,.0f} ms" if seconds < math.inf else "unbounded"


def find_most_changed_service(design: ScoredDesign, today: ScoredDesign) -> str:
    """Return the service whose downtime differs most from today's; empty if none differs noticeably."""
    pairs = {name: sorted((share, today.downtimes[name])) for name, share in design.downtimes.items()}
    changes = {name: round(high - low, 12) for name, (low, high) in pairs.items() if is_worse(high, low)}
    return max(changes, key=changes.__getitem__, default="")


@dataclass(frozen=True)
class DesignTables:
    """The tables of one search. The `measurer` supplies the figures that the search did not need."""

    search: Exploration
    measurer: DesignMeasurer

    def is_on_frontier(self, design: ScoredDesign) -> bool:
        return any(other.name == design.name for other in self.search.frontier)

    def get_verdict(self, design: ScoredDesign) -> str:
        if design is self.search.recommended:
            return "recommended"
        if design.violations:
            return f"rejected: {design.violations[0].label}"
        return "Pareto-optimal" if self.is_on_frontier(design) else "dominated"

    def _explain_verdict(self, design: ScoredDesign) -> str:
        """Return the verdict, or else the service for whose sake a design was passed over."""
        search = self.search
        sacrificed = search.scorer.list_sacrificed_services(design, search.today)
        if sacrificed and not design.violations and design is not search.recommended:
            return f"worse for {sacrificed[0]}"
        return self.get_verdict(design)

    def find_worst_service(self, design: ScoredDesign) -> tuple[str, float]:
        """Return the evaluated chain or service whose downtime stands for a design, and its minutes per year."""
        scorer = self.search.scorer
        chains = scorer.measure_downtimes(scorer.prepare(design.topology), list(design.chains))
        downtimes = chains or design.downtimes
        worst = find_worst_service(design.topology, downtimes)
        return worst, MINUTES_PER_YEAR * downtimes.get(worst, 0.0)

    def build_full_frame(self, designs: Sequence[ScoredDesign]) -> pd.DataFrame:
        """Return the columns of `build_design_frame`, with the verdict, the downtime, the headroom and each p99."""
        search, measurer = self.search, self.measurer
        kinds = list(measurer.measure_latencies(search.scorer.prepare(search.today.topology)))
        rows = []
        for design in designs:
            running = search.scorer.prepare(design.topology)
            p99_ms = {
                kind: 1000 * item.p99.value for kind, item in measurer.measure_latencies(running).items()
            }
            _, minutes = self.find_worst_service(design)
            months = measurer.estimate_time_left(running).quantile(0.5)
            rows.append((design.name, self.get_verdict(design), minutes, months, *map(p99_ms.get, kinds)))
        numbers = ["downtime_min_per_year", "runs_out_p50_months"]
        numbers += [f"{kind.replace('-', '_')}_p99_ms" for kind in kinds]
        frame = build_frame(rows, {"design": str, "verdict": str, **dict.fromkeys(numbers, float)})
        frame = frame.join(build_design_frame(designs, search.today))
        return frame.join(self._build_voter_frame(designs)) if self._get_voters(search.today) else frame

    def _get_voters(self, design: ScoredDesign) -> VoterMetrics | None:
        return self.search.variants.voters.get(design.name) if self.search.variants else None

    def _measure_etcd_downtime(self, design: ScoredDesign) -> float:
        scorer = self.search.scorer
        etcd = next(group.name for group in design.topology.raft_groups if group.engine == "etcd")
        return scorer.measure_downtimes(scorer.prepare(design.topology), [etcd])[etcd]

    def _build_voter_frame(self, designs: Sequence[ScoredDesign]) -> pd.DataFrame:
        rows = []
        for design in designs:
            if voters := self._get_voters(design):
                (best, best_s), (worst, worst_s) = voters.best, voters.worst
                minutes = MINUTES_PER_YEAR * self._measure_etcd_downtime(design)
                leaders = (best, 1000 * best_s, worst, 1000 * worst_s)
                timers = (1000 * voters.heartbeat_s, 1000 * voters.election_timeout_s)
                rows.append((design.name, minutes, *leaders, *timers, ", ".join(voters.critical_sites)))
        return build_frame(rows, _VOTER_COLUMNS)

    def select_shown(self) -> list[ScoredDesign]:
        """Return the current design, the featured one and some others, cheapest first."""
        search = self.search
        if search.variants:
            others = sorted(search.compared, key=lambda d: (not self.is_on_frontier(d), len(d.changes)))
            designs = {design.name: design for design in (search.today, search.featured, *others)}
            shown = list(designs.values())[:_MAX_SHOWN_VARIANTS]
        else:
            # Sample the frontier evenly, and keep its last design.
            stride = max(math.ceil(len(search.frontier) / (_MAX_SHOWN_DESIGNS - 2)), 1)
            sample = (search.today, search.featured, *search.frontier[::stride], *search.frontier[-1:])
            shown = list({design.name: design for design in sample}.values())
        return sorted(shown, key=lambda design: design.usd_per_month)

    def build_display_frame(self) -> pd.DataFrame:
        rows = [self._format_cells(design) for design in self.select_shown()]
        return build_text_frame(list(rows[0]), [list(row.values()) for row in rows])

    def _format_cells(self, design: ScoredDesign) -> dict[str, str]:
        """Return a design's row by its headings: what the search varies decides which it has."""
        search = self.search
        cells = {"design": design.name, "USD/month": f"{design.usd_per_month:,.0f}"}
        if voters := self._get_voters(design):
            p99s = (
                "fails" if math.isinf(p99) else f"{1000 * p99:.1f}" for _, p99 in (voters.best, voters.worst)
            )
            cells["design"] = design.name.replace("voters=", "")
            cells["etcd down, min/y"] = format_minutes(self._measure_etcd_downtime(design))
            cells["write, ms"] = " / ".join(p99s)
            cells["timers, ms"] = f"{1000 * voters.heartbeat_s:g} / {1000 * voters.election_timeout_s:g}"
            cells["critical site"] = ", ".join(voters.critical_sites) or "none"
            return cells | {"verdict": self._explain_verdict(design)}
        if design.chains:
            cells["failed requests"] = format_failed_share(design.failed_fraction)
            cells["p99"] = format_ms(design.p99_s)
            cells["N+1"] = _N_PLUS_ONE_LABELS[design.n_plus_one]
        else:
            cells["down, min/y"] = format_minutes(design.failed_fraction)
        if not search.variants:
            name = f"{design.name} (recommended)" if design is search.recommended else design.name
            return cells | {"design": name, "replicas": _summarize_replicas(design)}
        change = ""
        if service := find_most_changed_service(design, search.today):
            minutes = MINUTES_PER_YEAR * (design.downtimes[service] - search.today.downtimes[service])
            change = f"{service} {minutes:+,.0f}"
        return cells | {"most changed, min/y": change, "verdict": self._explain_verdict(design)}
