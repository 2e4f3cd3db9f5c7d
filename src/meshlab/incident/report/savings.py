"""Rank the counterfactuals of an incident by what they save, and describe them for the report."""

import math
from collections.abc import Sequence
from itertools import compress

from meshlab.base.reporting.blocks import Block, Statement, Table
from meshlab.incident.detect.bursts import group_by
from meshlab.incident.detect.formatting import join_names
from meshlab.incident.impact.service import format_duration, format_requests
from meshlab.incident.report.actions import Action
from meshlab.incident.report.blocks import COUNTERFACTUALS
from meshlab.incident.report.counterfactuals import (
    MIN_EFFECT_S,
    REPLICATES,
    SPEC_CHANGES,
    Counterfactual,
    Quantiles,
)

MISMATCH_NOTE = "Nothing is priced, because the replay does not match the evidence"


def tabulate_savings(results: Sequence[Counterfactual], notes: str) -> tuple[Block, ...]:
    """Return the counterfactuals as blocks of the report, the largest saving first."""
    if not results:
        return (Statement("No simulated change would have saved requests or downtime.", (COUNTERFACTUALS,)),)
    rows = tuple(
        (
            result.change,
            result.service,
            *_format_downtimes(result),
            _format_saved_requests(result),
            format_extra_cost(result),
        )
        for result in sorted(results, key=lambda result: -result.gain_s)
    )
    headings: tuple[str, ...] = (
        "change",
        "service",
        "downtime without it",
        "downtime with it",
        "saving (90 % interval)",
        "failed requests saved",
        "cost",
    )
    caption = f"{REPLICATES} simulations of the same faults with each change. {notes}".strip()
    filled = [any(column) for column in zip(*rows, strict=True)]
    headings, *cells = (tuple(compress(row, filled)) for row in (headings, *rows))
    table = Table(caption, headings, tuple(cells), source=(COUNTERFACTUALS,))
    return (table, *map(Statement, list_drawbacks(results)))


def list_drawbacks(results: Sequence[Counterfactual]) -> list[str]:
    """Return a sentence for each set of drawbacks, with the changes that have it."""
    drawbacks = {result.change: result.drawbacks for result in results}
    sentences = []
    for (errors, warnings), changes in group_by(drawbacks, drawbacks.__getitem__).items():
        names = f"{changes[0]}, and {len(changes) - 1} more" if changes[1:] else changes[0]
        if errors:
            sentences.append(f"Not recommended ({names}): {'; '.join(errors)}.")
        elif warnings:
            sentences.append(f"Drawbacks ({names}): {'; '.join(warnings)}.")
    return sentences


def select_worthwhile(results: Sequence[Counterfactual]) -> dict[str, list[Counterfactual]]:
    """Return the changes that save more than they add, best first, each with its effect on every service.

    A change is left out unless it `helps` some service, and its drawbacks have no error.
    """
    allowed = (result for result in results if not result.drawbacks.errors)
    ordered = sorted(allowed, key=lambda result: -result.gain_s)
    by_change = group_by(ordered, lambda result: result.change)
    rates = {result.service: result.requests.per_second for result in ordered if result.requests}
    # Chains count by their requests. A service without a rate counts like the busiest.
    weights = {service: rate / max(rates.values()) for service, rate in rates.items() if rate}
    savings = {
        change: sum(result.gain_s * weights.get(result.service, 1.0) for result in effects)
        for change, effects in by_change.items()
    }
    best_s = max(savings.values(), default=0.0)

    def rank(change: str) -> tuple[float, float]:
        """Changes that save at least 95 % of the best saving tie, and the cheapest of them comes first."""
        first = by_change[change][0]
        is_unpriced = first.apply and first.extra_usd_per_month is None
        price = math.inf if is_unpriced else first.extra_usd_per_month or 0.0
        return -min(savings[change], 0.95 * best_s), price

    return {
        change: by_change[change]
        for change in sorted(by_change, key=rank)
        if savings[change] > 0 and any(result.helps for result in by_change[change])
    }


def describe_best_change(results: Sequence[Counterfactual]) -> str:
    """Return the first of `select_worthwhile` with its median effects and its cost; empty if there is none."""
    worthwhile = select_worthwhile(results)
    if not worthwhile:
        return ""
    effects = next(iter(worthwhile.values()))
    return f"Most effective change: {_name_with_price(effects[0])}. In the replay, it {describe_effects(effects)}"


def describe_effects(effects: Sequence[Counterfactual]) -> str:
    """Return what one change saves and adds, as a predicate; empty if it has no effect."""
    saved = _describe_losses([effect for effect in effects if effect.gain_s >= MIN_EFFECT_S])
    added = _describe_losses([effect for effect in effects if effect.gain_s <= -MIN_EFFECT_S])
    return ", but ".join(f"{verb} {losses}" for verb, losses in (("saves", saved), ("adds", added)) if losses)


def _describe_losses(effects: Sequence[Counterfactual]) -> str:
    """Return the size of some effects in words. The requests to several chains are added up."""
    counts = {one.service: one.requests.to_requests(abs(one.gain_s)) for one in effects if one.requests}
    counts = {service: count for service, count in counts.items() if math.isfinite(count)}
    phrases = [_describe_uncounted(one) for one in effects if one.service not in counts]
    if counts:
        others = _describe_other_savings(effects)
        if any(counts.values()) or not others:
            phrases.insert(
                0, f"{format_requests(sum(counts.values()))} failed requests to {join_names(counts)}"
            )
        phrases += others
    return join_names(phrases)


def _describe_uncounted(effect: Counterfactual) -> str:
    """Return an effect as a time. A chain's time rests on the spec's load, which no count of requests has checked."""
    duration = format_duration(abs(effect.gain_s))
    if effect.requests and effect.requests.per_second:
        return f"an unknown number of requests to {effect.service} ({duration} of simulated failures)"
    return f"{duration} of {effect.service} {'failures' if effect.requests else 'downtime'}"


def _describe_other_savings(effects: Sequence[Counterfactual]) -> list[str]:
    """Return the lost requests and the stale answers of some effects. They are no part of the failed requests."""
    savings = [one.requests.to_unserved(abs(one.gain_s)) for one in effects if one.requests]
    counts = {
        "lost requests": sum(one.lost for one in savings),
        "stale answers": sum(one.stale for one in savings),
    }
    return [f"{format_requests(count)} {noun}" for noun, count in counts.items() if count]


def _describe_price(result: Counterfactual) -> str:
    """Return the cost of a change and its first drawback."""
    return "; ".join(filter(None, (format_extra_cost(result), *result.drawbacks.warnings[:1])))


def _name_with_price(result: Counterfactual) -> str:
    price = _describe_price(result)
    return f"{result.change} ({price})" if price else result.change


def _format_downtimes(result: Counterfactual) -> tuple[str, str, str]:
    """A chain has none. It is down above a share of failed requests, which the smallest saving can cross."""
    if result.requests:
        return "", "", ""
    return format_duration(result.was), format_duration(result.would), _format_saving(result.saved)


def _format_saved_requests(result: Counterfactual) -> str:
    if result.requests is None:
        return ""
    if result.requests.is_counted:
        failed = format_requests(result.requests.to_requests(result.gain_s))
        sign = "-" if result.gain_s < 0 else ""
        return ", and ".join([failed, *(sign + text for text in _describe_other_savings([result]))])
    return f"{_format_signed(round(result.gain_s))} of traffic"


def format_extra_cost(result: Counterfactual) -> str:
    """Format what a change adds to the monthly bill; empty for a change to operations."""
    if result.extra_usd_per_month is None:
        return "not priced" if result.apply else ""
    return f"{round(result.extra_usd_per_month):+,} USD per month"


def list_preventive_actions(counterfactuals: Sequence[Counterfactual]) -> list[Action]:
    """Return the changes that would have saved most of a service's failed requests or downtime, the best first."""
    actions = []
    for change, effects in select_worthwhile(counterfactuals).items():
        if not any(effect.saves_most for effect in effects):
            continue
        # A user's saved corrections refer to an action by its text, so this wording must not change.
        text = _name_with_price(effects[0])
        reasons = [f"the replay predicts that it {describe_effects(effects)}"]
        if change in SPEC_CHANGES:
            text = f"{change}: in the spec, {SPEC_CHANGES[change]}"
            reasons.append(_describe_price(effects[0]))
        actions.append(Action("prevent", text, "; ".join(filter(None, reasons)), (COUNTERFACTUALS,)))
    return actions


def _format_saving(saved: Quantiles) -> str:
    low, mid, high = map(_format_signed, saved)
    return mid if low == high else f"{mid} ({low} to {high})"


def _format_signed(seconds: float) -> str:
    return f"{'-' if seconds <= -0.5 else ''}{format_duration(abs(seconds))}"
