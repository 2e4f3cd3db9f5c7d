"""The first page of a plan with one chosen design: what the move costs, what users gain, and what to order when."""

import math
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import timedelta
from typing import NamedTuple

import numpy as np

from meshlab.base.messages.sanitize import format_count
from meshlab.base.reporting.blocks import Basis, Block, ItemList, Line, Section, Sentence, Table
from meshlab.capacity.cost.hardware import estimate_purchase
from meshlab.capacity.cost.offers import sum_setup_fees
from meshlab.capacity.evaluated_design import EvaluatedDesign
from meshlab.capacity.examples import list_example_notes
from meshlab.capacity.explore.measures import is_worse
from meshlab.capacity.explore.moving.move import Move
from meshlab.capacity.explore.scoring.choice import DRAWS, MATERIAL, SETTLED, Certainty, add_measurement
from meshlab.capacity.explore.scoring.scores import find_slowest_p99s, is_slower
from meshlab.capacity.report import formatting
from meshlab.capacity.report.chapters.sources import Sources
from meshlab.capacity.report.chapters.tables import build_row
from meshlab.capacity.report.document import numbered
from meshlab.capacity.report.promises import list_promises
from meshlab.capacity.service_changes import list_request_changes, pair_chains
from meshlab.review.blockers import describe_blockers, describe_coming_fork
from meshlab.simulate.availability.uncertain_inputs import Draws, InputSampler
from meshlab.simulate.paths.hops import format_failed_share


class StageText(NamedTuple):
    """A stage in words: its servers and replicas, its other edits of the spec, and what `check` holds against it."""

    actions: tuple[str, ...]
    edits: tuple[str, ...]
    problems: tuple[str, ...]


@dataclass(frozen=True)
class Decision:
    """Two designs and the move between them. `texts` has an entry for each stage. `budget` is in USD per month."""

    today: EvaluatedDesign
    chosen: EvaluatedDesign
    move: Move
    texts: tuple[StageText, ...]
    budget: float | None


def build_headline(decision: Decision, sources: Sources) -> tuple[Line, ...]:
    """Return what speaks against the move, if anything does, and then its reason, its price and its gain."""
    chosen = decision.chosen
    spec, day = chosen.resolved.spec, chosen.resolved.day
    flaws = (
        describe_blockers(spec, day=day),
        describe_coming_fork(spec, None, chosen.conditions.horizon_s, day),
        _describe_failed_checks(decision),
        _describe_excess(decision),
    )
    examples = ". ".join(list_example_notes(chosen.topology))
    texts = (
        *flaws,
        _describe_urgency(decision),
        _describe_price(decision),
        _describe_gain(decision),
        examples,
    )
    basis = _get_basis(decision, sources)
    return tuple(numbered(formatting.to_sentence(text), basis) for text in texts if text)


def build_sections(decision: Decision, sources: Sources) -> tuple[Section, Section]:
    """Return the page for whoever approves the move, and a section with every change of each stage."""
    basis = _get_basis(decision, sources)
    page: list[Block | None] = [
        *(Sentence(line, lead=True) for line in build_headline(decision, sources)),
        _build_stage_table(decision, basis),
        _build_chain_table(decision, basis),
        *(Sentence(numbered(formatting.to_sentence(note), basis)) for note in _iter_notes(decision)),
    ]
    items = []
    for number, text in enumerate(decision.texts, 1):
        changes = "; ".join((*text.actions, *text.edits))
        problems = f" It fails `check`: {'; '.join(text.problems)}." if text.problems else ""
        items.append(numbered(f"Stage {number}: {changes}.{problems}", basis))
    changes_section = Section("Every change of the move", (ItemList(tuple(items)),))
    return Section("Decision", tuple(filter(None, page))), changes_section


def _get_basis(decision: Decision, sources: Sources) -> Basis:
    label = sources.cite_setting("chosen design", decision.chosen.label)
    return sources.basis("move", label, *sources.cite_examples(decision.chosen.topology))


def _describe_failed_checks(decision: Decision) -> str:
    for number, text in enumerate(decision.texts, 1):
        if text.problems:
            return f"Stage {number} of the move fails `check`: {text.problems[0].partition('. ')[0]}"
    return ""


def _describe_excess(decision: Decision) -> str:
    bills = enumerate((stage.usd_per_month for stage in decision.move.stages), 1)
    stages = [str(number) for number, usd in bills if decision.budget is not None and usd > decision.budget]
    if not stages:
        return ""
    noun = "stage" if len(stages) == 1 else "stages"
    return (
        f"The bill exceeds the budget of {decision.budget:,.0f} USD per month in {noun} {', '.join(stages)}"
    )


def _describe_urgency(decision: Decision) -> str:
    """Return the limit that today's design has already reached, if it has."""
    limit = decision.today.headroom.first_limit
    return limit.answer if limit.status == "lost" else ""


def _describe_price(decision: Decision) -> str:
    today, chosen, move = decision.today, decision.chosen, decision.move
    text = f'The move to "{chosen.label}" costs {move.usd_once:,.0f} USD once'
    extra = chosen.compute_extra_cost(today)
    if extra is None:
        return f"{text}. The monthly bill and the payback are unknown"
    if round(extra):
        text += f", and takes the monthly bill from {_format_bill(today)} to {_format_bill(chosen)} USD"
    else:
        text += f", and the monthly bill remains {_format_bill(today)} USD"
    months = move.payback_months
    if math.isnan(months):
        return f"{text}. The payback is unknown, because the designs lack different prices"
    if math.isinf(months):
        return text if extra > 0 else f"{text}. It saves no payments"
    if not months:
        return f"{text}. It saves from the first month"
    return f"{text}. It pays back {format_count(math.ceil(months), 'month')} after the last stage"


def _format_bill(design: EvaluatedDesign) -> str:
    return f"{'at least ' if design.cost.missing else ''}{design.cost.monthly.mid:,.0f}"


def _describe_gain(decision: Decision) -> str:
    """Compare the failed requests. A missed fork is a flaw of its own, so clients count as upgraded."""
    today, chosen = decision.today.upgraded, decision.chosen.upgraded
    old, new = today.failed_request_fraction, chosen.failed_request_fraction
    if not (today.requests and chosen.requests):
        return ""
    if math.isnan(old + new):
        return "What users gain is unknown, because a failure rate is missing"
    if is_worse(old, new) or is_worse(new, old):
        text = f"Afterwards {format_failed_share(new)} of the requests fail, against {format_failed_share(old)} today"
    else:
        text = f"About as many requests fail as today, {format_failed_share(new)}"
    if worse := [change.name for change in list_request_changes(today, chosen) if change.is_worse]:
        text += f". More requests to {formatting.join_names(worse)} fail"
    return ". ".join((text, *_iter_latency_changes(today, chosen)))


def _iter_latency_changes(today: EvaluatedDesign, chosen: EvaluatedDesign) -> Iterator[str]:
    """Yield a sentence for each group of users whose slowest chain becomes noticeably faster or slower."""
    before, after = (find_slowest_p99s(design.requests.values()) for design in (today, chosen))
    for group, new_s in after.items():
        old_s = before.get(group, new_s)
        if math.isfinite(old_s + new_s) and (is_slower(old_s, new_s) or is_slower(new_s, old_s)):
            verb = "falls" if new_s < old_s else "rises"
            yield f"The p99 for {group} {verb} from {_format_p99(old_s)} to {_format_p99(new_s)} ms"


def _build_stage_table(decision: Decision, basis: Basis) -> Table:
    start = decision.today.resolved.day
    rows = []
    for number, (stage, text) in enumerate(zip(decision.move.stages, decision.texts, strict=True), 1):
        end = start + timedelta(stage.duration_days)
        what = list(text.actions)
        if text.edits:
            what.append(f"change {format_count(len(text.edits), 'setting')}, as listed below")
        bill = "unknown" if decision.chosen.usd_per_month is None else f"{stage.usd_per_month:,.0f}"
        cells = (f"{number}. {formatting.capitalise('; '.join(what))}", str(start), str(end))
        rows.append(build_row((*cells, f"{stage.usd_once:,.0f}", bill), basis))
        start = end
    caption = ("What to order and when; each stage starts when the one before is done",)
    headings = ("stage", "start", "done by", "once (USD)", "bill (USD/month)")
    return Table(caption, headings, tuple(rows))


def _build_chain_table(decision: Decision, basis: Basis) -> Table | None:
    today, chosen = decision.today.upgraded, decision.chosen.upgraded
    groups = list(dict.fromkeys(group for year in chosen.requests.values() for group in year.p99_by_group))
    rows = []
    for old, new in pair_chains(today, chosen):
        if old.main.name not in today.requests or new.main.name not in chosen.requests:
            continue
        before = _describe_chain(today, old.main.name, groups)
        after = _describe_chain(chosen, new.main.name, groups)
        cells = map(_format_change, before, after, strict=True)
        rows.append(build_row((new.main.name, *cells), basis))
    latencies = [f"p99 for {group} (ms)" for group in groups] if len(groups) > 1 else ["p99 (ms)"]
    headings = ("chain", "replicas", "survives loss of", *latencies, "failed requests")
    return Table(("What users get: today → afterwards",), headings, tuple(rows)) if rows else None


def _format_change(before: str, after: str) -> str:
    """A mark colours its cell, so only that of the state afterwards is kept."""
    if before == after:
        return after
    mark = "✖ " if after.startswith("✖") else ""
    return f"{mark}{before.removeprefix('✖ ')} → {after.removeprefix(mark)}"


def _describe_chain(design: EvaluatedDesign, name: str, groups: list[str]) -> tuple[str, ...]:
    [summary] = (chain for chain in design.chains if chain.workload.name == name)
    replicas, survives, *_ = summary.format_cells()
    year = design.requests[name]
    failed = "unknown" if math.isnan(year.failed_fraction) else format_failed_share(year.failed_fraction)
    latencies = (_format_p99(year.p99_by_group.get(group)) for group in groups)
    return replicas, survives, *latencies, failed


def _format_p99(seconds: float | None) -> str:
    if seconds is None:
        return "none"
    return f"{1000 * seconds:,.0f}" if seconds < math.inf else "unbounded"


def _iter_notes(decision: Decision) -> Iterator[str]:
    chosen, move = decision.chosen, decision.move
    if not _describe_urgency(decision):
        yield f"Without the move: {decision.today.headroom.first_limit.answer}"
    yield f"After the move: {chosen.headroom.first_limit.answer}"
    yield from _iter_promise_note(chosen.upgraded)
    yield from _iter_measurement_note(decision.today.upgraded, chosen.upgraded)
    if estimate_purchase(move.today, move.chosen, move.sampler) > sum_setup_fees(move.today, move.chosen):
        yield "The one-off cost buys hardware. The bills also depreciate it, so do not add the two"
    if any(stage.transition.vacated for stage in move.stages):
        yield "The one-off cost includes the old servers' share of the bill while their successors sync"
    if chosen.cost.missing:
        items = [item.partition(":")[0] for item in chosen.cost.missing]
        yield f"The bills leave out what has no price: {formatting.join_names(items)}"


def _iter_promise_note(chosen: EvaluatedDesign) -> Iterator[str]:
    """Yield the monthly uptime that each chain can promise to all its groups of users."""
    lowest: dict[str, float] = {}
    for promise in list_promises(chosen.table, chosen.services):
        if promise.failed_fraction is not None:
            lowest[promise.chain] = min(promise.objective or 0.0, lowest.get(promise.chain, 1.0))
    uptimes = [f"{chain} {100 * share:g} %" if share else f"{chain} none" for chain, share in lowest.items()]
    if uptimes:
        yield f"The monthly uptime that every region can then be promised in 19 of 20 months: {', '.join(uptimes)}"


def _iter_measurement_note(today: EvaluatedDesign, chosen: EvaluatedDesign) -> Iterator[str]:
    """Yield what to measure, if the uncertain inputs leave it open whether fewer requests fail."""
    if not is_worse(today.failed_request_fraction, chosen.failed_request_fraction):
        return
    inputs = InputSampler(DRAWS, chosen.conditions.seed)
    gains = _sample_failed(chosen, inputs) * (1 + MATERIAL) < _sample_failed(today, inputs)
    if (share := float(gains.mean())) >= SETTLED:
        return
    text = f"Clearly fewer requests fail in only {100 * share:.0f} % of the cases simulated for the uncertain inputs"
    certainty = add_measurement(Certainty(wins=1.0, gains=share, rival_count=0), gains, inputs.measurable)
    if certainty.measurement:
        text += f", which depends most on {certainty.measurement}. {certainty.advice}"
    yield text


def _sample_failed(design: EvaluatedDesign, inputs: InputSampler) -> Draws:
    """Return the design's `failed_request_fraction` in each draw."""
    shares = [inputs.sample_chain(design.topology, name, year) for name, year in design.requests.items()]
    rates = [year.rate for year in design.requests.values()]
    return np.asarray(np.average(shares, axis=0, weights=rates if all(rates) else None))
