"""The impact on one service, in numbers and in words."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass
from typing import TYPE_CHECKING, Any, Literal

from meshlab.base.units import humanize_duration
from meshlab.incident.detect.bursts import group_overlapping
from meshlab.incident.detect.interface import IncidentFinding
from meshlab.incident.impact.client_failures import describe_failures, measure_duration
from meshlab.incident.impact.logs import TIME_RESOLUTION_S
from meshlab.incident.impact.spans import Disagreement, Period, Source, Span
from meshlab.incident.serialization import to_json
from meshlab.incident.summary.evidence import ClientFailure
from meshlab.model import State

if TYPE_CHECKING:
    from meshlab.incident.impact.requests import MeasuredRequests

BUDGET_S = 30 * 86400 * 0.001
"""The downtime that 99.9 % allows in 30 days. A spec has no objective, so this is only a reference."""
MAX_UNOBSERVED_S = 5.0
"""A service whose state is unknown for longer, and for more than two samples, has not "served throughout"."""
MAX_CITATIONS = 2
MIN_PAUSE_S = 60.0
"""Failures are separate outages if they are further apart than this and two samples."""
Verdict = Literal["down", "degraded", "served", "followed", "unknown"]


@dataclass(frozen=True)
class Impact:
    """What the evidence shows about one service in the period of an incident. Durations are in seconds.

    Attributes
    ----------
    spans
        Its known states in time order. An outage of unknown length has a span of 0 s.
    unknown_s
        The part of the period that no source covers.
    symptoms
        Findings about it that prove no outage.
    dependency
        The service whose outage it shares.
    client_failures
        The periods in which it failed some clients, which others may not have noticed.
    requests_per_second
        The peak rate of its requests in the spec; 0 if that is unknown.
    requests
        What its users saw, if a series shows that.
    """

    service: str
    spans: tuple[Span, ...] = ()
    unknown_s: float = math.inf
    disagreements: tuple[Disagreement, ...] = ()
    symptoms: tuple[IncidentFinding, ...] = ()
    dependency: str = ""
    client_failures: tuple[ClientFailure, ...] = ()
    requests_per_second: float = 0.0
    requests: MeasuredRequests | None = None

    @property
    def periods(self) -> tuple[Span, ...]:
        """The spans in which it did not serve."""
        return tuple(span for span in self.spans if not span.state.serving)

    @property
    def failures(self) -> tuple[Span, ...]:
        """Its `periods`, and the spans in which only some of its requests failed."""
        return tuple(span for span in self.spans if span.fails_requests or not span.state.serving)

    @property
    def outages(self) -> list[list[Span]]:
        """Its dated `failures`, divided wherever it recovered. A gap in the evidence is no recovery."""
        outages: list[list[Span]] = []
        pause_s = MIN_PAUSE_S + 2 * self.resolution_s
        recovered = math.inf
        for span in (span for span in self.spans if span.is_dated):
            if span.state.serving and not span.fails_requests:
                if outages and span.source is outages[-1][-1].source:
                    recovered = min(recovered, span.start)
                continue
            if not outages or span.start - recovered > pause_s:
                outages.append([])
            outages[-1].append(span)
            recovered = span.end if span.has_ended else math.inf
        return outages

    def is_cut_off(self, spans: Sequence[Span]) -> bool:
        """Return whether some failures may have lasted longer, because they border on a time without samples."""
        unseen = self.requests.unseen_starts if self.requests else ()
        return self.has_untimed_failures or any(not span.has_ended or span.start in unseen for span in spans)

    @property
    def has_served(self) -> bool:
        """Whether the evidence covers the period and shows no failure. It may have lacked a spare replica or voter."""
        return self._is_covered and not (self.failures or self.client_failures or self.has_untimed_failures)

    @property
    def has_only_followed(self) -> bool:
        """Whether `has_served` rests on block heights, which do not show that a replica answers."""
        followed_s = sum(span.length_s for span in self.spans if span.source is Source.HEIGHTS)
        is_inferred = followed_s > self._negligible_s if self.requests else Source.HEIGHTS in self.sources
        return self.has_served and is_inferred

    @property
    def _negligible_s(self) -> float:
        return max(MAX_UNOBSERVED_S, 2 * self.resolution_s)

    @property
    def _is_covered(self) -> bool:
        return bool(self.spans) and self.unknown_s <= self._negligible_s

    @property
    def gaps(self) -> tuple[Period, ...]:
        """The parts of the period in which its `requests` have no samples."""
        return self.requests.gaps if self.requests else ()

    @property
    def is_fully_measured(self) -> bool:
        """Whether `requests` cover the whole period. Otherwise `failed_requests` is a lower bound."""
        return self.requests is not None and not self.gaps

    @property
    def has_untimed_failures(self) -> bool:
        """Whether counters show that requests failed in one of the `gaps`."""
        return self.requests is not None and self.requests.has_untimed_failures

    @property
    def verdict(self) -> Verdict:
        """``down`` for some time, else ``degraded`` for some time, else ``served`` throughout, else ``unknown``.

        ``followed`` takes the place of ``served`` if it `has_only_followed` its chain.
        """
        if self.periods:
            return "down"
        if self.degraded_s or self.symptoms or self.client_failures or self.has_untimed_failures:
            return "degraded"
        if self.has_only_followed:
            return "followed"
        return "served" if self.has_served else "unknown"

    @property
    def is_known(self) -> bool:
        return self.verdict != "unknown"

    @property
    def downtime_s(self) -> float | None:
        """The best estimate of its observed downtime; None if it was not seen to fail or to serve throughout."""
        is_known = self.periods or (
            self._is_covered and not (self.client_failures or self.has_untimed_failures)
        )
        return math.fsum(span.length_s for span in self.periods) if is_known else None

    @property
    def outage_s(self) -> float:
        """The proven downtime of the whole service: `downtime_s` without the uncertainty of each outage's ends."""
        outages = group_overlapping(self.periods, lambda span: (span.start, span.end))
        return sum(
            max(spans[-1].end - spans[0].start - spans[0].margin_s - spans[-1].margin_s, 0.0)
            for spans in outages
        )

    @property
    def degraded_s(self) -> float:
        return math.fsum(span.length_s for span in self.spans if span.state is State.DEGRADED)

    @property
    def failing_s(self) -> float:
        """The time in which it served, but failed some of its requests."""
        return math.fsum(span.length_s for span in self.failures if span.state.serving)

    @property
    def client_failures_s(self) -> float:
        return measure_duration(self.client_failures)

    @property
    def at_least_s(self) -> float | None:
        """The time for which it failed some or all clients: 0 if it `has_served`, and None if that is unknown."""
        longest_s = max(self.outage_s + self.failing_s, self.client_failures_s)
        return longest_s if longest_s >= TIME_RESOLUTION_S else 0.0 if self.has_served else None

    @property
    def error_budget_fraction(self) -> float | None:
        """Its failures as a share of `BUDGET_S`. A time in which a tenth of the requests failed counts a tenth."""
        if self.requests and self.requests.failed_s is not None:
            others = (span for span in self.periods if not span.fails_requests)
            failed_s = self.requests.failed_s + sum(span.length_s for span in others)
            return failed_s / BUDGET_S if failed_s or self.is_fully_measured else None
        if self.has_only_followed or self.failing_s:
            return None
        return self.at_least_s and self.at_least_s / BUDGET_S

    @property
    def failed_requests(self) -> float | None:
        """The measured number, or else the requests that arrive in `outage_s` at the spec's peak rate.

        It is None if that is unknown, as it is with block heights alone.
        """
        if self.requests:
            count = self.requests.failed_requests
            return count if count or (self.is_fully_measured and not self.lost_requests) else None
        if self.degraded_s and not self.outage_s:
            return None  # A lost replica fails requests until it leaves the Service, which no state shows.
        is_known = self.requests_per_second and self.downtime_s is not None
        is_known = is_known and self.sources != (Source.HEIGHTS,) and not self.has_only_followed
        return self.outage_s * self.requests_per_second if is_known else None

    @property
    def lost_requests(self) -> float:
        """The estimated requests that never reached its proxy. They are no part of `failed_requests`."""
        return float(self.requests.lost.sum()) if self.requests else 0.0

    @property
    def stale_s(self) -> float:
        """The time in which it answered although no replica followed its chain. It is part of `downtime_s`."""
        return math.fsum(span.length_s for span in self.spans if span.is_stale)

    @property
    def stale_requests(self) -> float | None:
        """The answers in `stale_s`; None if no series counted them. They are no part of `failed_requests`."""
        if self.requests is None or self.requests.is_estimated:
            return None
        stale = [(span.start, span.end) for span in self.spans if span.is_stale]
        return self.requests.count_successes(stale) if stale else 0.0

    @property
    def failed_fraction(self) -> float | None:
        """The measured share of its requests that failed, over the whole period."""
        return self.requests.compute_share([(-math.inf, math.inf)]) if self.requests else None

    @property
    def sources(self) -> tuple[Source, ...]:
        """The sources of its failures, or else of its other states."""
        used = {span.source for span in self.failures or self.spans}
        used |= {Source.LOGS} if self.client_failures or (self.symptoms and not used) else set()
        return tuple(source for source in Source if source in used)

    @property
    def resolution_s(self) -> float:
        """The coarsest resolution among its `sources`."""
        return max((span.resolution_s for span in self.failures or self.spans), default=0.0)

    @property
    def is_ongoing(self) -> bool:
        """Whether no end of its last outage, or of its clients' failures, was observed."""
        return self._is_open or any(failure.ongoing for failure in self.client_failures)

    @property
    def is_end_unknown(self) -> bool:
        """Whether its last failure runs into a gap or into the end of the evidence."""
        if self.is_ongoing or any(not span.has_ended for span in self.failures[-1:]):
            return True
        last_end = max((span.end for span in self.failures), default=-math.inf)
        return self.has_untimed_failures and any(last_end <= start for start, _ in self.gaps)

    @property
    def _is_open(self) -> bool:
        last_end = max((span.end for span in self.spans), default=0.0)
        return any(
            not span.has_ended and (span.end == last_end or not span.is_dated) for span in self.failures
        )

    @property
    def proof(self) -> tuple[str, ...]:
        """The lines of the longest outages and the client failures, or else of its other states and symptoms."""
        longest = sorted(self.failures, key=lambda outage: (outage.has_ended, -outage.length_s))
        lines = [line for outage in longest for line in outage.proof]
        lines += [line for failure in self.client_failures for line in failure.proof]
        worst = sorted(self.spans, key=lambda span: -span.state.severity)
        lines = lines or [line for item in worst or self.symptoms for line in item.proof[:1]]
        return tuple(dict.fromkeys(lines))[:MAX_CITATIONS]

    @property
    def text(self) -> str:
        """The verdict, the client failures and the disagreements in words."""
        return "; ".join(self._iter_clauses())

    @property
    def basis(self) -> str:
        """The sources and their resolution in words; empty if there are none."""
        resolution = f", to within {humanize_duration(round(self.resolution_s))}"
        return " and ".join(self.sources) + resolution * (self.resolution_s >= 1)

    @property
    def share(self) -> str:
        """The share of the error budget in words."""
        fraction = self.error_budget_fraction
        if not fraction:
            return "unknown" if fraction is None else "none"
        if self.is_fully_measured and not self.is_end_unknown:
            return format_budget_share(fraction * BUDGET_S)
        return f"at least {format_budget_share(_round_down(fraction, 2) * BUDGET_S)}"

    def to_dict(self) -> dict[str, Any]:
        has_failed = bool(self.failures or self.client_failures)
        return {
            "verdict": self.verdict,
            "away": has_failed or None,
            "at_least_s": self.at_least_s,
            "error_budget_at_least": self.error_budget_fraction,
            "failed_requests": self.failed_requests,
            "failed_fraction": self.failed_fraction,
            "end_seen": not self.is_end_unknown if has_failed else None,
            "text": self.text,
            "sources": list(self.sources),
            "resolution_s": self.resolution_s,
            "disagreements": [asdict(disagreement) for disagreement in self.disagreements],
            "proof": list(self.proof),
            "client_failures": to_json(self.client_failures),
        }

    def _iter_clauses(self) -> Iterator[str]:
        degraded = f"degraded for {format_lower_bound(self.degraded_s)}" if self.degraded_s else "degraded"
        served = "followed its chain" if self.has_only_followed else "served throughout"
        if self.failures:
            yield from self._describe_failures()
        elif self.has_untimed_failures:
            yield "failed requests for an unknown time"
        elif self.has_only_followed and self.degraded_s:
            yield f"followed new blocks, but with fewer replicas for {format_lower_bound(self.degraded_s)}"
        elif self.has_served:
            yield f"{served}, {degraded}" if self.verdict == "degraded" else served
        elif self.degraded_s or (self.symptoms and not self.client_failures):
            yield f"{degraded}, downtime unknown"
        elif self.spans:
            served = "followed its chain" if Source.HEIGHTS in self.sources else "served"
            yield f"{served} while it was observed, unknown for {format_duration(self.unknown_s)}"
        elif not self.client_failures:
            yield "unknown"
        if self.failed_requests:
            yield self._describe_count(self.failed_requests)
        elif self.failed_requests is None and (self.failing_s or self.has_only_followed):
            yield "failed requests unknown"
        if self.lost_requests:
            yield f"about {format_requests(self.lost_requests)} requests never arrived"
        if self.stale_requests:
            yield f"{format_requests(self.stale_requests)} answers were stale"
        if self.gaps:
            gap = format_duration(sum(end - start for start, end in self.gaps))
            end = ", so the end is unknown" if self.is_end_unknown and not self._is_open else ""
            yield f"no samples of its requests for {gap}{end}"
        if self.client_failures:
            yield describe_failures(self.client_failures)
        for disagreement in self.disagreements:
            duration = format_duration(disagreement.duration_s)
            counted = "counted" if disagreement.is_counted else "not counted"
            sides = f"{disagreement.down} show an outage, {disagreement.serving} do not"
            yield f"sources disagree for {duration} ({counted}): {sides}"

    def _describe_count(self, count: float) -> str:
        if self.requests is None:
            return f"about {_round_down(count, 2):,.0f} requests failed at the spec's peak rate"
        if self.requests.is_estimated:
            return f"about {format_requests(count)} requests failed at the spec's peak rate"
        is_probed = self.requests.compute_share(self.requests.probed)
        bound = "about " if is_probed else ""
        if not self.is_fully_measured:
            bound = "at least "
        basis = ", at the usual traffic where only probes show them" if is_probed else ""
        return f"{bound}{format_requests(count)} requests failed{basis}"

    def _describe_failures(self) -> Iterator[str]:
        if not all(span.is_stale for span in self.periods):
            yield self._describe_outage()
        if self.stale_s:
            end = ", no end observed" if self._is_open and self.failures[-1].is_stale else ""
            yield f"gave stale answers for {format_duration(self.stale_s)}{end}"
        if self.failing_s:
            partial = [(span.start, span.end) for span in self.failures if span.state.serving]
            share = self.requests.compute_share(partial) if self.requests else None
            unit = "probes" if Source.PROBES in self.sources else "requests"
            amount = "some" if share is None else f"{100 * share:.0f} %"
            further = "a further " if self.periods else ""
            end = ", no end observed" if self._is_open and not self.periods else ""
            yield f"{amount} of its {unit} failed for {further}{format_duration(self.failing_s)}{end}"
        if self.requests and self.requests.usual_share:
            yield f"{100 * self.requests.usual_share:.1f} % also fail at other times"

    def _describe_outage(self) -> str:
        effect = "rejected writes" if all(outage.is_write_only for outage in self.periods) else "unavailable"
        outage_s = self.outage_s - self.stale_s
        duration = (
            f"at least {format_lower_bound(outage_s)}" if outage_s >= TIME_RESOLUTION_S else "an unknown time"
        )
        spans = [span for span in self.periods if not span.is_stale]
        if self.requests and all(span.fails_requests for span in spans) and not self.is_cut_off(spans):
            duration = format_duration(math.fsum(span.length_s for span in spans))
        dependency = f" (depends on {self.dependency})" if self.dependency else ""
        end = ", no end logged" if self._is_open and not self.failures[-1].is_stale else ""
        return f"{effect} for {duration}{dependency}{end}"


def format_budget_share(seconds: float) -> str:
    """Format downtime as a share of the error budget."""
    share = 100 * seconds / BUDGET_S
    return f"{share:.2g} %" if share < 10 else f"{share:,.0f} %"


def format_requests(count: float) -> str:
    """Format a number of requests with three significant digits."""
    return f"{float(f'{count:.3g}'):,.0f}"


def _round_down(number: float, digits: int) -> float:
    """Round a lower bound down to some significant digits."""
    step = 10.0 ** (math.floor(math.log10(number)) + 1 - digits)
    return math.floor(round(number / step, 2)) * step


def format_duration(seconds: float) -> str:
    """Format a duration in whole seconds, or from one hour to two days as in ``1 h 5 min``."""
    if not 3600 <= round(seconds) < 2 * 86400:
        return humanize_duration(round(seconds))
    hours, minutes = divmod(round(seconds / 60), 60)
    return f"{hours} h {minutes} min" if minutes else f"{hours} h"


def format_lower_bound(seconds: float) -> str:
    """Format like `format_duration`, but round down. Less than a minute and more than two days have three digits."""
    if 60 <= seconds < 2 * 86400:
        step_s = 1 if seconds < 3600 else 60
        return format_duration(round(seconds, 3) // step_s * step_s)
    unit = 1 if seconds < 60 else 86400
    return humanize_duration(_round_down(seconds / unit, 3) * unit)
