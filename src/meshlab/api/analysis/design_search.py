"""The result of `Cluster.explore` for the chains of a cluster: a frontier of designs, and one to save.

The "frontier" is the Pareto front of the bill, failed requests and p99 latency. A "step" is a design that differs from
the current one (`today`) by a single change. The "featured" design is the recommended one, or else the closest.

The base class `Result` displays `_answer` as the title (after any warning of `_describe_caveat`), the table of
`_display_frame` and the notes. It collapses ("folds") the rows for which `_fold_rows` gives a noun to count them by.
``--verbose`` adds `_detail_frames`.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Sequence
from dataclasses import asdict
from functools import cached_property
from typing import TYPE_CHECKING, Any

from meshlab.api.analysis.designs import Comparison
from meshlab.api.analysis.frontier import build_design_frame, summarize_replicas
from meshlab.api.analysis.path import SearchPaths
from meshlab.api.result import SHOWN, as_warnings, build_text_frame, finish_plot, format_name_list
from meshlab.base.messages.sanitize import format_count
from meshlab.base.messages.warning_note import WarningNote
from meshlab.capacity.explore import Exploration
from meshlab.capacity.explore.chain_servers import list_errors
from meshlab.capacity.explore.chains.choice import SETTLED, describe_rule
from meshlab.capacity.explore.chains.exploration import find_closest, iter_violations, to_exploration
from meshlab.capacity.explore.chains.scores import ScoredDesign, is_slower
from meshlab.capacity.explore.chains.search import ChainSearch
from meshlab.model import Topology
from meshlab.model.chains.load import describe_unknown_loads
from meshlab.model.chains.request_settings import get_caller_settings
from meshlab.model.resolved_design import resolve
from meshlab.review.blockers import describe_blockers, describe_coming_fork
from meshlab.simulate.availability import availability
from meshlab.simulate.paths.hops import format_failed_share, replace_infinities
from meshlab.simulate.verdict.headlines import capitalize, describe_finding
from meshlab.simulate.verdict.row import Status
from meshlab.simulate.verdict.table import get_loss_table

if TYPE_CHECKING:
    import pandas as pd
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

_MAX_SHOWN_DESIGNS = 6
_DAY_S = 86_400
_N_PLUS_ONE_LABELS = {Status.HOLDS: "yes", Status.UNKNOWN: "unknown", Status.FAILS: "no"}


class DesignSearch(Comparison):
    """The designs of a cluster's chains, by failed requests, p99 and the bill. Returned by `Cluster.explore`.

    Attributes
    ----------
    next_step
        The name of the best change of one step; None if none helps. `steps` has its price.
    win_share
        The share of the draws of the uncertain failure rates in which no similar design is over 5 % better than the
        recommended one; None without a recommendation.
    measurement
        The input on which that depends most; None if the recommendation is settled, or no one input decides.
    """

    def __init__(
        self,
        search: ChainSearch,
        to_cluster: Callable[[Topology], Any],
        samples: int,
        baseline_samples: int,
        seed: int,
    ) -> None:
        self._search = search
        self._to_cluster = to_cluster
        self._samples = samples
        self._baseline_samples = baseline_samples
        self._seed = seed
        self._paths = SearchPaths(
            self._list_topologies(), search.scorer.day, search.scorer.last_day * _DAY_S, seed
        )
        certainty = search.certainty
        self.next_step = search.steps[0].name if search.steps else None
        self.win_share = certainty.wins if certainty else None
        self.measurement = certainty.measurement if certainty and certainty.measurement else None

    @cached_property
    def exploration(self) -> Exploration:  # type: ignore[override]
        """The same designs with the measures of `to_frame`. They take longer than the search, so they come last."""
        return to_exploration(self._search, self._samples, self._baseline_samples, self._seed)

    @property
    def recommended(self) -> str | None:
        """The recommended design's name; None if no design meets the limits."""
        return self._search.recommended.name if self._search.recommended else None

    def _list_topologies(self) -> dict[str, Topology]:
        return {name: design.topology for name, design in self._search.designs.items()}

    def design(self, name: str | None, stage: int | None = None) -> Any:
        """Return a design as a `Cluster`, or the cluster after a `stage` of its `path`.

        Its `save` replaces the file of the explored one.

        Raises
        ------
        InputError
            The name is None, as `recommended` is when no design meets the limits, or the path has no such stage.
        UnknownComponent
            No design has this name.
        """
        if stage is None:
            return super().design(name)
        return self._to_cluster(self._paths.select_stage(self._check_name(name), stage))

    def path(self, name: str | None) -> pd.DataFrame:
        """Return the stages from the current cluster to a design, numbered from 1. `design` gives each as a cluster.

        ``change`` names every edit of a stage, and ``duration_days`` is its delivery and sync. ``usd_per_month`` is its
        bill. ``usd_once`` is its setup fees and purchases, and the old servers' cost during the sync. ``problems`` has
        what `Cluster.check` newly reports against the stage before, as for a design with less redundancy.

        Raises
        ------
        InputError, UnknownComponent
            As for `design`.
        """
        return self._paths.build_frame(self._check_name(name))

    def frontier(self) -> pd.DataFrame:
        """Return the designs that no other beats in bill, failed requests and p99, the cheapest first.

        ``failed_request_fraction`` is the yearly share of all requests to the chains. ``p99_ms`` is that of the slowest
        chain and group of users, and each group has columns too. A design that is much faster for a group is listed.
        With a promise, only the designs that keep it are listed, if any does. A design that misses a requirement of the
        recommendation beats only other such designs. ``n_plus_one`` is missing where a load is unknown.

        ``usd_once`` is the price of the design's `path`, and ``payback_months`` is when its lower bill has made up for
        that. It is infinite if the design saves nothing, and NaN if it lacks other prices than the current one.
        """
        return self._paths.add_prices(build_design_frame(self._search.frontier, self._search.today))

    def steps(self) -> pd.DataFrame:
        """Return the best changes of one step, by failed requests saved for each dollar. Pass a name to `design`."""
        return build_design_frame(self._search.steps, self._search.today)

    def shortlist(self) -> pd.DataFrame:
        """Return the displayed rows: the current design, the recommended one, and some others of `frontier`."""
        return build_design_frame(self._select_shown(), self._search.today)

    def to_frame(self) -> pd.DataFrame:
        """Return the current design and the frontier, with the columns of any other comparison of designs too.

        ``downtime_min_per_year`` is that of the least available chain.
        """
        search = self._search
        frame = super().to_frame()
        figures = build_design_frame([search.designs[name] for name in frame.index], search.today)
        return frame.drop(columns="usd_per_month").join(figures)

    def to_dict(self) -> dict[str, Any]:
        """Return the document of ``meshlab explore --json``."""
        certainty = self._search.certainty
        frontier, steps = (
            frame.reset_index().to_dict("records") for frame in (self.frontier(), self.steps())
        )
        details = {
            "frontier": frontier,
            "steps": steps,
            "certainty": asdict(certainty) if certainty else None,
        }
        return {**super().to_dict(), **replace_infinities(details)}

    def plot(self, ax: Axes | None = None) -> Figure | Axes:
        """Draw the frontier's failed requests against the bill. A new figure also shows each group's p99."""
        from meshlab.views.plots.frontier import plot_frontier

        return finish_plot(plot_frontier(self._search, ax), ax, self._answer)

    def _select_shown(self) -> list[ScoredDesign]:
        search = self._search
        # Sample the frontier evenly, and keep its last design.
        stride = max(math.ceil(len(search.frontier) / (_MAX_SHOWN_DESIGNS - 2)), 1)
        designs = (search.today, self._featured, *search.frontier[::stride], *search.frontier[-1:])
        return sorted({design.name: design for design in designs}.values(), key=lambda d: d.usd_per_month)

    @property
    def _featured(self) -> ScoredDesign:
        return self._search.recommended or find_closest(self._search)

    def _display_frame(self) -> pd.DataFrame:
        rows = []
        for design in self._select_shown():
            name = f"{design.name} (recommended)" if design.name == self.recommended else design.name
            figures = (f"{design.usd_per_month:,.0f}", format_failed_share(design.failed_fraction))
            spare = _N_PLUS_ONE_LABELS[design.n_plus_one]
            rows.append((name, *figures, _format_ms(design.p99_s), spare, summarize_replicas(design)))
        return build_text_frame(("design", "USD/month", "failed requests", "p99", "N+1", "replicas"), rows)

    def _fold_rows(self, frame: pd.DataFrame) -> Sequence[str]:
        """Show today's design, the recommended one, and the best that money buys. The plot has the others."""
        search = self._search
        best = min(search.frontier, key=lambda design: design.failed_fraction, default=search.today)
        shown = {search.today.name, self._featured.name, best.name}
        return [SHOWN if design.name in shown else "other design" for design in self._select_shown()]

    def _detail_frames(self) -> dict[str, pd.DataFrame]:
        rows = [
            (d.name, "; ".join(d.changes) or "none") for d in (*self._search.frontier, *self._search.steps)
        ]
        return {"changes": build_text_frame(("design", "changes"), rows)} if rows else {}

    def _describe_caveat(self) -> str:
        scorer, today = self._search.scorer, self._search.today.topology
        fork = describe_coming_fork(today, scorer.weights, scorer.last_day * _DAY_S, scorer.day)
        blockers = describe_blockers(scorer.prepare(self._featured.topology), scorer.weights)
        return ". ".join(filter(None, (fork, blockers)))

    @property
    def _answer(self) -> str:
        search, design = self._search, self._featured
        if search.recommended is None:
            reasons = " and ".join(violation.reason for violation in iter_violations(search, design))
            return f"No design meets the requirements. The closest is {design.name}: {reasons}"
        bill = f"{'at least ' if design.unpriced else ''}{design.usd_per_month:,.0f} USD per month"
        if design is search.today:
            answer = (
                f"Keep the current design: {format_failed_share(design.failed_fraction)} of its requests fail"
            )
        else:
            answer = f"Build {design.name} for {bill}: {self._compare(design)}"
        if weak := [chain for chain, score in design.chains.items() if score.n_plus_one is Status.FAILS]:
            answer += f". It lacks N+1 capacity for {format_name_list(weak)}"
        return answer

    def _compare(self, design: ScoredDesign) -> str:
        """Compare a design with the current one: its failed requests, and the largest change in p99 latency."""
        today = self._search.today
        new_share, old_share = (format_failed_share(item.failed_fraction) for item in (design, today))
        text = f"{new_share} of requests fail, against {old_share} today"
        changes = {
            (chain, group): (p99_s, today.chains[chain].year.p99_by_group[group])
            for chain, score in design.chains.items()
            for group, p99_s in score.year.p99_by_group.items()
        }
        ratios = {key: max(p99s) / min(p99s) for key, p99s in changes.items()}
        chain, group = max(ratios, key=ratios.__getitem__)
        new_s, old_s = changes[chain, group]
        if is_slower(new_s, old_s) or is_slower(old_s, new_s):
            text += f"; {self._compare_p99(design, chain, group)}"
        return text

    @property
    def notes(self) -> Sequence[str]:
        return self._notes

    @cached_property
    def _notes(self) -> tuple[str, ...]:
        return (*self._iter_advice(), *self._iter_assumptions(), *self._iter_method())

    def _iter_advice(self) -> Iterator[str]:
        search, design = self._search, self._featured
        if search.recommended is None:
            yield from as_warnings(self._iter_floors(design))
        if design.changes:
            yield WarningNote(f"Changes ({self._format_price(design)}): {'; '.join(design.changes)}.")
        yield from self._iter_lost_levels()
        yield from self._iter_slowed_groups()
        if unprotected := self._list_chains_losing_proxy():
            yield WarningNote(
                f"Without its proxy, {format_name_list(unprotected)} can fail more requests in a failover or a spike. "
                "The search counts no spikes, so `simulate` one first."
            )
        yield from self._iter_slower_bargain()
        if search.steps and (step := search.steps[0]).changes != design.changes:
            yield f"Best next step ({self._format_price(step)}): {'; '.join(step.changes)}. Then {self._compare(step)}."
        if certainty := search.certainty:
            is_unsettled = certainty.wins < SETTLED
            text = f"It wins in {certainty.wins:.0%} of the draws of the uncertain failure rates"
            if certainty.measurement:
                text += (
                    f": {certainty.wins_if_low:.0%} if {certainty.measurement} is low, "
                    f"and {certainty.wins_if_high:.0%} if it is high. Measure that first"
                )
            elif is_unsettled:
                text += ". No single measurement would settle it"
            yield WarningNote(f"{text}.") if is_unsettled else f"{text}."
            if certainty.runner_up and is_unsettled:
                rival = search.designs[certainty.runner_up]
                yield f"It loses most often to {rival.name}: {'; '.join(rival.changes) or 'no change'}."

    def _iter_lost_levels(self) -> Iterator[str]:
        """Yield a warning for each chain that the featured design makes survive less than today."""
        scorer, design = self._search.scorer, self._featured
        table = get_loss_table(resolve(design.topology, scorer.day).upgraded)
        for chain, score in design.chains.items():
            if not score.keeps_level:
                finding = table.judge(chain, scorer.levels[chain])
                yield WarningNote(
                    f"{capitalize(describe_finding(finding))}. The current design survives that."
                )

    def _iter_slowed_groups(self) -> Iterator[str]:
        """Yield a warning for each chain that the featured design slows for a group of users."""
        for chain, score in self._featured.chains.items():
            if groups := score.list_slower_groups(self._search.today.chains[chain]):
                yield WarningNote(
                    f"It is slower than today: {self._compare_p99(self._featured, chain, groups[0])}."
                )

    def _compare_p99(self, design: ScoredDesign, chain: str, group: str) -> str:
        new_s, old_s = (item.chains[chain].year.p99_by_group[group] for item in (design, self._search.today))
        return f"{chain}'s p99 for {group} is {_format_ms(new_s)}, against {_format_ms(old_s)}"

    def _list_chains_losing_proxy(self) -> list[str]:
        today, featured = self._search.today.topology, self._featured.topology
        protected = [chain for chain in self._featured.chains if _has_proxy(today, chain)]
        return [chain for chain in protected if not _has_proxy(featured, chain)]

    def _iter_slower_bargain(self) -> Iterator[str]:
        """Yield a note on the cheapest design that lost to the recommended one only by its latency."""
        search, today, featured = self._search, self._search.today, self._featured
        if search.scorer.has_limits:
            return
        for design in search.frontier:
            saving = featured.usd_per_month - design.usd_per_month
            scores = design.chains.items()
            is_less_reliable = any(
                score.is_less_reliable_than(today.chains[chain]) for chain, score in scores
            )
            if saving < 1 or is_less_reliable or not design.may_have_n_plus_one:
                continue
            for chain, score in scores:
                for group in score.list_slower_groups(today.chains[chain]):
                    if group in score.list_slower_groups(featured.chains[chain]):
                        slowdown = self._compare_p99(design, chain, group)
                        yield WarningNote(
                            f"{design.name} costs {saving:,.0f} USD less, but {slowdown} today."
                        )
                        return

    def _iter_site_notes(self) -> Iterator[str]:
        """Yield why a site got no replica, or cannot shorten the users' wait. It is a warning if true of all chains."""
        search, today = self._search, self._search.today.topology
        chains_by_cause: dict[tuple[str, str], list[str]] = {}
        for chain, reasons in search.unusable_sites.items():
            for cause in reasons.items():
                chains_by_cause.setdefault(cause, []).append(chain)
        for (site, reason), chains in chains_by_cause.items():
            if len(chains) == len(search.scorer.weights):
                yield WarningNote(f"No new replica was tried in {site}: {reason}.")
            else:
                yield f"No new replica of {format_name_list(chains)} was tried in {site}: {reason}."
        located = {site for group in today.users for site, _ in group.latency}
        unlocated = [c.name for c in today.candidates if c.kind == "site" and c.name not in located]
        if located and unlocated:
            yield WarningNote(
                f"A replica in {format_name_list(unlocated)} counts as far from all users, "
                "until `users` has a `latency` to it."
            )

    def _iter_floors(self, design: ScoredDesign) -> Iterator[str]:
        """Yield a note for each chain whose promise the common causes alone break."""
        scorer = self._search.scorer
        for chain in scorer.min_success:
            result = availability(scorer.prepare(design.topology), chain, top=0, samples=1)[chain]
            floor = result.bad_change_unavailability + result.dns_unavailability
            if floor > scorer.get_max_failed(chain):
                yield (
                    f"No server helps: common causes alone fail {format_failed_share(floor)} of the requests to "
                    f"{chain}. State your own `bad-changes` and `dns-outages`, or promise less."
                )

    def _format_price(self, design: ScoredDesign) -> str:
        today = self._search.today
        text = f"{round(design.usd_per_month - today.usd_per_month):+,} USD per month"
        once_usd = self._paths.get_move(design.name).usd_once
        return f"{text}, {once_usd:,.0f} USD once" if once_usd else text

    def _iter_assumptions(self) -> Iterator[str]:
        search, design = self._search, self._featured
        topology, today = design.topology, search.today.topology
        if errors := sorted(list_errors(topology)):
            yield WarningNote(
                f"No mechanical fix exists for the review errors {format_name_list(errors)}; see `review()`."
            )
        yield from self._iter_site_notes()
        if design.unpriced:
            items = format_name_list(item.partition(":")[0] for item in design.unpriced)
            yield f"The bills are lower bounds, which may exceed a budget: no price for {items}."
        if outdated := resolve(topology, search.scorer.day).missed_forks:
            names = format_name_list(outdated)
            yield WarningNote(f"The figures assume that the clients of {names} get the forks that they lack.")
        current = resolve(today, search.scorer.day)
        loads = [current.get_load(today.workload(chain)) for chain in search.scorer.weights]
        if unknown := describe_unknown_loads(loads):
            yield WarningNote(f"{unknown}. Until then, overload is left out.")
        if assumed := [
            c.name for c in topology if c.gaps and (c.name not in today or c.gaps != today[c.name].gaps)
        ]:
            yield f"Some values of {format_name_list(assumed)} are assumed; see `design({design.name!r}).gaps`."
        if new := [f"{m.name} {m.address}" for m in topology.machines if m.address and m.name not in today]:
            yield f"New servers get the next free addresses: {format_name_list(new)}. Check them before a bring-up."
        if removed := [machine.name for machine in today.machines if machine.name not in topology]:
            yield f"The bill omits {format_name_list(removed)}. Return or sell them once their successors are in sync."

    def _iter_method(self) -> Iterator[str]:
        search = self._search
        sites = {m.site for design in search.designs.values() for m in design.topology.workers}
        if len(sites) == 1:
            yield f"All designs use only {sites.pop()}. To compare other sites and offers, see docs/hosting.md."
        if search.recommended:
            yield f"Chosen because {describe_rule(search.recommended, search.today, search.scorer)}."
        if names := format_name_list(search.unfinished):
            yield WarningNote(f"The search for {names} reached its limit, so a better design may exist.")
        yield (
            f"{format_count(search.layout_count, 'layout')} were tried. `frontier()` omits a design "
            f"if a cheaper one is within {search.tolerance:.0%} of it."
        )
        yield "N+1 here covers the chains' requests. `compare` and `size_workers` also check CPU, memory and storage."
        yield "The figures are for today's demand. A design's `size_workers()` dates the orders for its growth."


def _has_proxy(design: Topology, chain: str) -> bool:
    return get_caller_settings(design.platform.get_service(chain)).proxy is not None


def _format_ms(seconds: float) -> str:
    return f"{1000 * seconds:,.0f} ms" if seconds < math.inf else "unbounded"
