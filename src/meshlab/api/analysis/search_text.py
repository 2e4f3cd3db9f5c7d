"""Put a design search into words: the answer, what invalidates it, the advice and the assumptions.

The "featured" design is the recommended one, or else the closest. A "draw" is one sample of the uncertain inputs.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import cached_property

from meshlab.api.analysis.availability_tables import format_minutes
from meshlab.api.analysis.frontier import find_most_changed_service, format_ms
from meshlab.api.analysis.path import SearchPaths
from meshlab.api.result import (
    as_warnings,
    format_name_list,
    reword_note,
)
from meshlab.base.messages.sanitize import format_count
from meshlab.base.messages.warning_note import WarningNote
from meshlab.base.units import humanize_duration
from meshlab.capacity.cost import describe_price_fallbacks
from meshlab.capacity.explore.chain_layouts import list_variable_chains
from meshlab.capacity.explore.chain_servers import list_errors
from meshlab.capacity.explore.exploration import Exploration, Variants
from meshlab.capacity.explore.measures import DesignMeasurer, is_worse
from meshlab.capacity.explore.scoring.choice import (
    SETTLED,
    Certainty,
    DesignSampler,
    claims_gain,
    describe_rule,
)
from meshlab.capacity.explore.scoring.scores import ChainScore, ScoredDesign, is_slower
from meshlab.capacity.forecast.exhaustion import describe_unknown_storage
from meshlab.model.assumptions.scope import PARTIAL_RESULT
from meshlab.model.chains.load import describe_unknown_loads
from meshlab.model.resolved_design import resolve
from meshlab.review.blockers import describe_blockers, describe_coming_fork
from meshlab.simulate.availability import availability
from meshlab.simulate.latency import Latency
from meshlab.simulate.paths.hops import format_failed_share
from meshlab.simulate.verdict.headlines import capitalize, describe_finding
from meshlab.simulate.verdict.row import Status
from meshlab.simulate.verdict.table import get_loss_table

_DAY_S = 86_400
_MAX_FIX_OPTIONS = 3
_VOTER_NOTES = (
    "Write: the p99 of etcd-put under the best / worst leader. Critical site: its loss ends the quorum.",
    "Timers: the heartbeat / election timeout that etcd needs.",
    "Assumed: a moved node keeps its pods, and has the NAT, failure rate and price of a machine at its new site.",
)


class SearchWording:
    """The title and the notes of one search."""

    def __init__(self, search: Exploration, paths: SearchPaths, measurer: DesignMeasurer) -> None:
        self._search = search
        self._featured = search.featured
        self._paths = paths
        self._measurer = measurer

    def describe_caveat(self) -> str:
        scorer, today = self._search.scorer, self._search.today.topology
        featured, services = scorer.prepare(self._featured.topology), [*scorer.weights, *scorer.services]
        fork = describe_coming_fork(today, services, scorer.last_day * _DAY_S, scorer.day)
        storage = describe_unknown_storage(featured) if self._search.variants else ""
        return ". ".join(filter(None, (fork, describe_blockers(featured, services), storage)))

    def describe_answer(self) -> str:
        search, design = self._search, self._featured
        sentences = [self._describe_choice()]
        if search.recommended and search.today.violations:
            sentences.append(f"The current design misses a requirement: {search.today.violations[0].reason}")
        if search.variants and (voters := search.variants.voters.get(design.name)):
            sites = " or ".join(voters.critical_sites)
            sentences.append(
                f"etcd loses quorum if {sites} fails" if sites else "etcd survives the loss of any site"
            )
        weak = [chain for chain, score in design.chains.items() if score.n_plus_one is Status.FAILS]
        if repaired := [
            c for c, score in design.chains.items() if _gains_n_plus_one(score, search.today.chains[c])
        ]:
            sentences.append(f"It gives {format_name_list(repaired)} N+1 capacity")
        if weak and search.recommended:
            sentences.append(f"It lacks N+1 capacity for {format_name_list(weak)}")
        if resolve(search.today.topology).coverage.missing:
            sentences.append(PARTIAL_RESULT.removesuffix("."))
        return ". ".join(sentences)

    def _describe_choice(self) -> str:
        search, design = self._search, self._featured
        if search.certainty is None:
            reasons = " and ".join(violation.reason for violation in design.violations)
            return f"No design meets the requirements. The closest is {design.name}: {reasons}"
        if design is not search.today:
            bill = f"{'at least ' if design.unpriced else ''}{design.usd_per_month:,.0f} USD per month"
            return f"Build {design.name} for {bill}: {self._compare(design, search.certainty.gains)}"
        if unpriced := [d for d in search.compared if d.violations and d.violations[0].constraint == "price"]:
            return (
                f"Keep the current design for now: {format_count(len(unpriced), 'other')} would need prices"
            )
        if design.chains:
            return (
                f"Keep the current design: {format_failed_share(design.failed_fraction)} of its requests fail"
            )
        return f"Keep the current design: it is the best of {format_count(len(search.compared), 'design')}"

    def _compare(self, design: ScoredDesign, gains: float) -> str:
        """Compare a design with the current one. It fails fewer requests in the share `gains` of the draws."""
        today = self._search.today
        is_clear = gains >= SETTLED or is_worse(design.failed_fraction, today.failed_fraction)
        if design.chains:
            new, old = (format_failed_share(item.failed_fraction) for item in (design, today))
            subject, figures = "failed requests", f"{new} of requests fail, against {old} today"
            if not is_clear:
                figures = f"{new}, against {old} today"
        else:
            subject, figures = "downtime", self._compare_downtime(design, design.worst_service)
        parts = [figures if is_clear else f"no clear difference in {subject} ({figures})"]
        service = find_most_changed_service(design, today)
        if service and (design.chains or service != design.worst_service):
            parts.append(self._compare_downtime(design, service))
        return "; ".join(filter(None, (*parts, self._describe_p99_change(design))))

    def _compare_downtime(self, design: ScoredDesign, service: str) -> str:
        new, old = (format_minutes(item.downtimes.get(service, 0.0)) for item in (design, self._search.today))
        return f"{service or 'it'} is down {new} minutes per year, against {old} today"

    def _describe_p99_change(self, design: ScoredDesign) -> str:
        """Name the largest change in a chain's p99 latency; empty if none is noticeable."""
        if not design.chains:
            return ""
        today = self._search.today
        changes = {
            (chain, group): (p99_s, today.chains[chain].year.p99_by_group[group])
            for chain, score in design.chains.items()
            for group, p99_s in score.year.p99_by_group.items()
        }
        ratios = {key: max(p99s) / min(p99s) for key, p99s in changes.items()}
        chain, group = max(ratios, key=ratios.__getitem__)
        new_s, old_s = changes[chain, group]
        is_noticeable = is_slower(new_s, old_s) or is_slower(old_s, new_s)
        return self._compare_p99(design, chain, group) if is_noticeable else ""

    @cached_property
    def notes(self) -> tuple[str, ...]:
        variants = self._search.variants
        scope = self._iter_variant_notes(variants) if variants else self._iter_chain_notes()
        return (*self._iter_advice(), *self._iter_assumptions(), *scope)

    def _iter_advice(self) -> Iterator[str]:
        search, design = self._search, self._featured
        if search.recommended is None:
            yield from as_warnings(self._iter_floors(design))
        if design.changes:
            yield WarningNote(f"Changes ({self._format_price(design)}): {'; '.join(design.changes)}.")
        yield from self._iter_lost_levels()
        yield from self._iter_slowed_groups()
        yield from self._iter_worse_services()
        yield from self._iter_slower_bargain()
        if search.steps and (step := search.steps[0]).changes != design.changes:
            gains = DesignSampler(search.scorer, self._measurer.seed).find_gains(step, search.today)
            comparison = self._compare(step, float(gains.mean()))
            yield (
                f"For comparison only, the best single change for its price ({self._format_price(step)}): "
                f"{'; '.join(step.changes)}. Result: {comparison}."
            )
        if search.certainty:
            yield from self._iter_certainty(search.certainty)
        if search.recommended:
            yield f"Chosen because {describe_rule(search.recommended, search.today, search.scorer)}."

    def _iter_certainty(self, certainty: Certainty) -> Iterator[str]:
        is_unsettled = certainty.wins < SETTLED
        is_gain_unclear = claims_gain(self._featured, self._search.today) and certainty.gains < SETTLED
        cases = "of the simulated cases, which vary the failure rates, repair times and request limits"
        text = f"It wins in {100 * certainty.wins:.0f} % {cases}"
        if not (is_unsettled or is_gain_unclear):
            yield f"{text}."
            return
        if not is_unsettled:
            text += f". But it fails clearly fewer requests than today in only {100 * certainty.gains:.0f} %"
        if certainty.wins_if_low is not None and certainty.wins_if_high is not None:
            yield WarningNote(
                f"{text}: {100 * certainty.wins_if_low:.0f} % if {certainty.measurement} is low, "
                f"and {100 * certainty.wins_if_high:.0f} % if it is high. {certainty.advice}."
            )
        else:
            yield WarningNote(f"{text}. No load test, timed sync or repair time would settle that.")
        if certainty.runner_up and is_unsettled:
            alternative = self._search.designs[certainty.runner_up]
            yield f"It loses most often to {alternative.name}: {'; '.join(alternative.changes) or 'no change'}."

    def _iter_worse_services(self) -> Iterator[str]:
        """Yield a warning for the other services and the request types that the featured design makes worse."""
        design, today = self._featured, self._search.today
        if worse := design.list_worse_services(today):
            yield WarningNote(
                f"It is worse for {format_name_list(worse)}: {self._compare_downtime(design, worse[0])}."
            )
        for kind in design.list_worse_requests(today):
            new, old = (_describe_p99(item.latencies[kind]) for item in (design, today))
            yield WarningNote(f"It is worse for {kind}: {new}, against {old} today.")

    def _iter_lost_levels(self) -> Iterator[str]:
        """Yield a warning for each chain that the featured design makes survive less than today."""
        scorer, design = self._search.scorer, self._featured
        table = get_loss_table(resolve(design.topology, scorer.day).upgraded)
        for chain, score in design.chains.items():
            if not score.keeps_level:
                finding = table.evaluate(chain, scorer.levels[chain])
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
        return f"{chain}'s p99 for {group} is {format_ms(new_s)}, against {format_ms(old_s)}"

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
        for chain in (name for name in scorer.min_success if name in design.chains):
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

    def _iter_variant_notes(self, variants: Variants) -> Iterator[str]:
        """Yield why variants were rejected, how N+1 capacity is kept, and what the figures cover."""
        search, sizing = self._search, variants.sizing
        rejected: dict[str, list[ScoredDesign]] = {}
        for design in variants.designs:
            if design.violations:
                rejected.setdefault(design.violations[0].label, []).append(design)
        for label, (first, *others) in rejected.items():
            subject = f"{first.name} and {format_count(len(others), 'other')}" if others else first.name
            yield f"Rejected ({label}): {subject}; {first.violations[0].reason}."
        yield from (reword_note(line, f"{line}.") for line in sizing.lines)
        yield from (
            f"Another fix: {fix.description} ({fix.price})." for fix in sizing.options[1:_MAX_FIX_OPTIONS]
        )
        if variants.voters:
            yield from _VOTER_NOTES
        elif not search.today.chains and (service := self._featured.worst_service):
            yield f"Downtime is that of {service}, or of whichever application or service is least available."
        failures = [
            f"{format_failed_share(latency.failing)} of {kind}"
            for kind, latency in search.today.latencies.items()
            if latency.failing and not latency.saturated
        ]
        if failures:
            yield WarningNote(
                f"Requests fail in the current design: {', '.join(failures)}. `latency` says why."
            )
        if load := self._measurer.request_options.load:
            yield f"The p99 of each request type is for that type alone, at {load:g} per second."
        if variants.refinement:
            yield f"The variants are more detailed than the current design: {variants.refinement}."
        if ignored := " and ".join(variants.ignored_limits):
            yield f"Limits not checked, because the current design misses them too: {ignored}. See `capacity`."
        if omitted := ", ".join(variants.omitted_dimensions):
            yield f"Not varied, to keep the search of this large cluster short: {omitted}. Name them to compare them."
        if set(list_variable_chains(search.today.topology, search.scorer.day)) & set(search.scorer.services):
            yield WarningNote(
                "The chains count only by their downtime: set `fails` and `repair` on their machines."
            )
        yield from (f"Prices: {text}." for text in describe_price_fallbacks(self._featured.topology))

    def _iter_chain_notes(self) -> Iterator[str]:
        """Yield what a search of the chains could not fix or try, and what it covers."""
        search = self._search
        if errors := sorted(list_errors(self._featured.topology)):
            yield WarningNote(
                f"No mechanical fix exists for the review errors {format_name_list(errors)}; see `review()`."
            )
        yield from self._iter_site_notes()
        sites = {m.site for design in search.designs.values() for m in design.topology.workers}
        if len(sites) == 1:
            yield f"All designs use only {sites.pop()}. To compare other sites and offers, see docs/hosting.md."
        if names := format_name_list(search.unfinished):
            yield WarningNote(f"The search for {names} reached its limit, so a better design may exist.")
        yield (
            f"{format_count(search.layout_count, 'layout')} were tried. `frontier()` omits a design "
            f"if a cheaper one is within {100 * search.tolerance:.0f} % of it."
        )
        yield "N+1 here covers the chains' requests. `compare` and `size_workers` also check CPU, memory and storage."
        yield "The figures are for today's demand. A design's `size_workers()` dates the orders for its growth."


def _gains_n_plus_one(score: ChainScore, today: ChainScore) -> bool:
    return score.n_plus_one is Status.HOLDS and today.n_plus_one is Status.FAILS


def _describe_p99(latency: Latency) -> str:
    if latency.failing:
        return f"{format_failed_share(latency.failing)} failing"
    return f"a p99 of {humanize_duration(latency.p99.value)}"
