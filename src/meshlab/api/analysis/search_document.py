"""The JSON document of a design search."""

from __future__ import annotations

from dataclasses import asdict
from typing import Any

from meshlab.api.analysis.frontier import DesignTables
from meshlab.capacity.explore.scoring.choice import describe_rule
from meshlab.capacity.explore.scoring.scores import ScoredDesign
from meshlab.capacity.explore.sizing import size_workers
from meshlab.simulate.availability.exact.services import MINUTES_PER_YEAR
from meshlab.simulate.latency import Latency


def build_document(tables: DesignTables) -> dict[str, Any]:
    """Return the designs, the choice and the limits. The data can hold infinite numbers."""
    search, measurer = tables.search, tables.measurer
    scorer, variants = search.scorer, search.variants
    if variants:
        sizing = variants.sizing
    else:
        horizon_s = scorer.last_day * 86_400
        sizing = size_workers(search.today.topology, horizon=horizon_s, day=scorer.day, seed=measurer.seed)
    recommendation: dict[str, Any] = {
        "design": None,
        "why": "no design meets all requirements",
        "nearest": None,
    }
    if design := search.recommended:
        recommendation |= {"design": design.name, "why": describe_rule(design, search.today, scorer)}
    else:
        closest = search.featured
        misses = [violation.constraint for violation in closest.violations]
        reasons = [violation.reason for violation in closest.violations]
        recommendation["nearest"] = {"design": closest.name, "misses": misses, "reasons": reasons}
    designs = [_describe_design(tables, design) for design in search.compared]
    return {
        "n_plus_one": sizing.to_dict(),
        "designs": designs,
        "compared_services": [*scorer.weights, *scorer.services],
        "omitted_dimensions": variants.omitted_dimensions if variants else [],
        "limits": asdict(search.limits),
        "load_per_s": measurer.request_options.load,
        "recommendation": recommendation,
        "certainty": asdict(search.certainty) if search.certainty else None,
    }


def _describe_design(tables: DesignTables, design: ScoredDesign) -> dict[str, Any]:
    search, variants = tables.search, tables.search.variants
    running = search.scorer.prepare(design.topology)
    time_left = tables.measurer.estimate_time_left(running)
    worst_service, worst_minutes = tables.find_worst_service(design)
    voters = variants.voters.get(design.name) if variants else None
    latencies = tables.measurer.measure_latencies(running)
    choices = variants.choices[design.name] if variants else {"chains": "; ".join(design.changes)}
    availability = {
        name: {"availability": 1 - share, "downtime_min_per_year": share * MINUTES_PER_YEAR}
        for name, share in search.scorer.measure_downtimes(running).items()
    }
    months_left = {f"p{percent}": time_left.quantile(percent / 100) for percent in (10, 50, 90)}
    rejection = asdict(design.violations[0]) if design.violations else None
    return {
        "name": design.name,
        "choices": choices,
        "availability": availability,
        "worst_service": worst_service,
        "downtime_min_per_year": worst_minutes,
        "failed_request_fraction": design.failed_fraction,
        "latency_p99_s": {kind: _describe_latency(latency) for kind, latency in latencies.items()},
        "exhausted_after_months": {
            **months_left,
            "within_horizon": float((time_left.months <= search.limits.horizon).mean()),
            "first": time_left.resource,
        },
        "cost_per_month": {
            "p05": design.usd_range[0],
            "p50": design.usd_per_month,
            "p95": design.usd_range[1],
        },
        "without_a_price": design.unpriced,
        "front": tables.is_on_frontier(design),
        "rejected": rejection,
        "missed": [violation.constraint for violation in design.violations],
        "voters": voters and voters.to_dict(),
    }


def _describe_latency(latency: Latency) -> dict[str, Any]:
    """Return a p99 with its interval, any share of failed requests and, under load, the maximum request rate."""
    data = asdict(latency.p99)
    if latency.failing:
        data["failing"] = latency.failing
    if latency.load:
        data |= {"at_most_per_s": latency.most, "saturated": latency.saturated}
    return data
