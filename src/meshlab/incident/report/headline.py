"""What the users of a cluster saw, and for how long, in one clause. It has only what the evidence shows."""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from meshlab.incident.detect.bursts import group_by
from meshlab.incident.detect.formatting import format_count, join_names, summarize_names
from meshlab.incident.impact.spans import Source, Span

if TYPE_CHECKING:
    from meshlab.incident.impact.service import Impact

MAX_CLAUSES = 2
MAX_NAMES = 3
_MIN_MINUTES_S = 120.0
"""A shorter time is given in seconds."""


class _Effect(NamedTuple):
    """What happened to one service. `predicate` is that of a singular subject, and `length_s` may be a lower bound."""

    predicate: str
    length_s: float
    is_bound: bool
    outage_count: int = 1


def describe_impact(impacts: Iterable[Impact]) -> str:
    """Return a clause such as ``ethereum failed 22 % of its requests for 11 minutes``; empty if no service failed.

    Services whose requests were measured come first, because they are what users call.
    """
    ordered = sorted(impacts, key=lambda impact: impact.requests is None)
    effects = {impact.service: found for impact in ordered if (found := tuple(_iter_effects(impact)))}
    groups = list(group_by(effects, lambda name: tuple(one.predicate for one in effects[name])).values())
    clauses = [_describe_group({name: effects[name] for name in names}) for names in groups[:MAX_CLAUSES]]
    if others := [name for names in groups[MAX_CLAUSES:] for name in names]:
        clauses.append(f"{summarize_names(others, MAX_NAMES)} also failed")
    return ", and ".join(filter(None, (", ".join(clauses[:-1]), *clauses[-1:])))


def is_impact_unknown(impacts: Sequence[Impact], affected: Collection[str] = ()) -> bool:
    """Return whether nothing is known, or nothing shows that a degraded or `affected` service kept answering."""
    doubtful = (one for one in impacts if one.verdict == "degraded" or one.service in affected)
    is_unproven = any(one.has_only_followed or not one.has_served for one in doubtful)
    return is_unproven or not any(one.is_known for one in impacts)


def _describe_group(effects: Mapping[str, Sequence[_Effect]]) -> str:
    """Return the clause of some services whose effects differ only in length."""
    kinds = zip(*effects.values(), strict=True)
    predicates = join_names(f"{alike[0].predicate} {_describe_length(alike)}".strip() for alike in kinds)
    counts = {one.outage_count for alike in effects.values() for one in alike}
    if len(counts) == 1 and (count := counts.pop()) > 1:
        predicates += f" in {count} outages"
    if len(effects) > 1:
        predicates = predicates.replace("was ", "were ").replace(" its ", " their ")
    return f"{summarize_names(list(effects), MAX_NAMES)} {predicates}"


def _iter_effects(impact: Impact) -> Iterator[_Effect]:
    """Yield each kind of failure. Partial failures beside a longer outage are left to the page."""
    spans_by_kind = group_by(impact.failures, _name_failure)
    lengths_s = {kind: math.fsum(span.length_s for span in spans) for kind, spans in spans_by_kind.items()}
    longest = max(lengths_s, key=lengths_s.__getitem__, default="")
    for kind, spans in spans_by_kind.items():
        is_lesser = spans[0].state.serving and not spans_by_kind[longest][0].state.serving
        if kind != longest and (is_lesser or lengths_s[kind] <= 2 * impact.resolution_s):
            continue
        share = impact.requests and impact.requests.compute_share([(span.start, span.end) for span in spans])
        amount = f"{100 * share:.0f} %" if share else "some"
        is_logged = any(span.source is Source.LOGS for span in spans)
        is_bound = is_logged or impact.is_cut_off(spans)
        length_s = min(lengths_s[kind], impact.outage_s) if is_logged else lengths_s[kind]
        count = sum(kind in map(_name_failure, outage) for outage in impact.outages)
        yield _Effect(kind.format(amount), length_s, is_bound, count)
    if impact.has_untimed_failures and not impact.failures:
        yield _Effect("failed some of its requests", 0.0, is_bound=True)
    elif impact.client_failures and not impact.failures:
        yield _Effect("failed some of its clients", impact.client_failures_s, is_bound=True)


def _name_failure(span: Span) -> str:
    if span.is_stale:
        return "gave stale answers"
    if span.is_lost:
        return "lost {} of its traffic"
    if span.state.serving:
        return "failed {} of its probes" if span.source is Source.PROBES else "failed {} of its requests"
    return "rejected writes" if span.is_write_only else "was unavailable"


def _describe_length(effects: Sequence[_Effect]) -> str:
    """Return ``for 1 hour 5 minutes``, or a bound on several lengths. A time under a second is left out."""
    lengths_s = [effect.length_s for effect in effects]
    if any(effect.is_bound for effect in effects):
        bound, words = "at least ", _spell(min(lengths_s), math.floor)
    else:
        words = _spell(max(lengths_s), round)
        bound = "" if words == _spell(min(lengths_s), round) else "up to "
    return f"for {bound}{words}" if words else ""


def _spell(length_s: float, to_whole: Callable[[float], int]) -> str:
    if length_s < _MIN_MINUTES_S:
        counts = {"second": to_whole(round(length_s, 3))}
    else:
        hours, minutes = divmod(to_whole(round(length_s / 60, 3)), 60)
        counts = {"hour": hours, "minute": minutes}
    return " ".join(format_count(count, unit) for unit, count in counts.items() if count)
