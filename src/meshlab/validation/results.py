"""Load the stored validation results and check them against the accuracy targets.

A result file comes from ``meshlab validate ... --output data/validation``.
"""

from __future__ import annotations

import json
from collections.abc import Iterable
from pathlib import Path
from typing import Any

Document = dict[str, Any]
TargetResult = tuple[str, float, bool]
"""An experiment's name, the measured value, and whether it meets the target."""


def get_results_dir() -> Path:
    from meshlab.model.spec import data_file

    return data_file("reference.yaml").parent / "validation"


def load_results(directory: Path | None = None) -> dict[str, Document]:
    """Return every result, keyed and sorted by file name."""
    return {
        path.stem: json.loads(path.read_text())
        for path in sorted((directory or get_results_dir()).glob("*.json"))
    }


def load_compared_results(directory: Path | None = None) -> dict[str, Document]:
    """Return the results that have a simulated side. An interrupted run lacks one until it is recomputed."""
    return {name: document for name, document in load_results(directory).items() if "comparison" in document}


def describe_experiment(s: Document) -> str:
    """Return an experiment's display name, given its stored fields."""
    run = f", run {s['seed']}" if s["seed"] != 1 else ""
    delay = (
        f", {_format_ms(s['link_delay'])}"
        + (f" ± {_format_ms(s['jitter'])}" if s["jitter"] else "")
        + " one way"
    )
    if s["system"] == "mesh":
        label = "down for" if s["fault"] == "restart" else "for"
        return (
            f"{s['fault']} {label} {s['cut']:g} to {s['cut'] + 10:g} s{delay if s['link_delay'] else ''}{run}"
        )
    timers = f", {s['heartbeat'] * 1000:g}/{s['election'] * 1000:g}" if s["system"] != "vault" else ""
    if s["measure"] == "commit":
        return f"{s['members']} members{timers}{delay}, {s['clients']} client{'s' * (s['clients'] > 1)}"
    timeout = f", timeout {s['client_timeout']:g} s" if s["measure"] == "outage" else ""
    server = f", {s['server']}" if s.get("server") else ""
    delay = delay if s["link_delay"] else ""
    return f"{s['fault']}, {s['members']} members{timers}{delay}{timeout}{server}{run}"


def _format_ms(seconds: float) -> str:
    return f"{seconds * 1000:g} ms"


def evaluate_targets(results: dict[str, Document]) -> Iterable[tuple[str, list[TargetResult]]]:
    """Yield each accuracy target with the results of the experiments that it applies to."""
    kills = [
        d
        for d in results.values()
        if _matches(d, system="etcd", measure="leadership", fault="kill", link_delay=0.0)
    ]
    large = [d for d in kills if d["real"]["n"] >= 200]
    yield (
        "etcd leader kill, 3 and 5 voters, both timer settings, at least 200 real kills: KS distance at most 0.12",
        _check_ks_distance(large, 0.12),
    )
    yield (
        "etcd leader kill: split-vote rate inside the measured 95 % interval",
        [
            (
                describe_experiment(d["setting"]),
                d["comparison"]["split_vote"]["simulated"],
                _is_within_interval(d, "split_vote"),
            )
            for d in large
        ],
    )
    delayed = [
        d
        for d in results.values()
        if _matches(d, system="etcd", measure="leadership", fault="kill") and d not in kills
    ]
    yield (
        "etcd leader kill over delayed links: KS distance at most 0.12 (extra check)",
        _check_ks_distance(delayed, 0.12),
    )
    others = [
        d
        for d in results.values()
        if _matches(d, system="etcd", measure="leadership") and d["setting"]["fault"] != "kill"
    ]
    yield (
        "other etcd faults: time to a new leader, p50 within 10 % (extra check)",
        _check_percentile_error(others, "leader_after_ms", "p50", 10),
    )
    vault = [d for d in results.values() if _matches(d, system="vault", fault="kill")]
    yield (
        "Vault, at least 40 kills, time to a new leader: KS distance at most 0.25",
        _check_ks_distance(vault, 0.25),
    )
    yield (
        "Vault, time to an active pod: KS distance at most 0.25",
        _check_ks_distance(vault, 0.25, "serving_after_ms"),
    )
    commits = [d for d in results.values() if _matches(d, measure="commit")]
    for clients, label in ((1, "1 client"), (16, "16 clients"), (64, "64 clients")):
        matching = [d for d in commits if d["setting"]["clients"] == clients]
        yield (
            f"commit latency p50 within 10 %, {label}",
            _check_percentile_error(matching, "latency_ms", "p50", 10),
        )
        yield (
            f"commit latency p99 within 25 %, {label}",
            _check_percentile_error(matching, "latency_ms", "p99", 25),
        )
    outages = [d for d in results.values() if _matches(d, system="etcd", measure="outage")]
    yield "client-visible outage p50 within 15 %", _check_percentile_error(outages, "outage_ms", "p50", 15)
    api = [d for d in results.values() if _matches(d, system="api")]
    yield (
        "Kubernetes API, writes: outage p50 within 15 %",
        _check_percentile_error(api, "outage_ms", "p50", 15),
    )
    yield (
        "Kubernetes API, reads: outage p50 within 15 %",
        _check_percentile_error(api, "read_outage_ms", "p50", 15),
    )
    mesh = [d for d in results.values() if _matches(d, system="mesh")]
    yield (
        "WireGuard outage duration: KS distance at most 0.25",
        _check_ks_distance(mesh, 0.25, "black_hole_ms"),
    )
    yield (
        "WireGuard recovery after link repair: KS distance at most 0.25",
        _check_ks_distance(mesh, 0.25, "back_ms"),
    )


def _matches(document: Document, **fields: Any) -> bool:
    return all(document["setting"].get(k) == v for k, v in fields.items())


def _check_ks_distance(
    selected: list[Document], limit: float, key: str = "leader_after_ms"
) -> list[TargetResult]:
    distances = [(d, d["comparison"][key]["ks"]) for d in selected if key in d["comparison"]]
    return [(describe_experiment(d["setting"]), ks, ks <= limit) for d, ks in distances]


def _check_percentile_error(
    selected: list[Document], key: str, percentile: str, limit: float
) -> list[TargetResult]:
    errors = [
        (d, abs(d["comparison"][key]["error_percent"][percentile]))
        for d in selected
        if key in d["comparison"]
    ]
    return [(describe_experiment(d["setting"]), error, error <= limit) for d, error in errors]


def _is_within_interval(document: Document, key: str) -> bool:
    comparison = document["comparison"][key]
    return bool(comparison["real"]["low"] <= comparison["simulated"] <= comparison["real"]["high"])


def format_target_row(title: str, results: list[TargetResult]) -> tuple[str, str, str, str]:
    """Return a target's title, number of experiments, number that meet it, and worst result."""
    if not results:
        return title, "0", "not measured", ""
    missed = [r for r in results if not r[2]]
    worst = max(missed or results, key=lambda r: r[1])
    reached = f"{len(results) - len(missed)} of {len(results)}"
    return title, str(len(results)), reached, f"{_format_target_value(title, worst[1])} ({worst[0]})"


def _format_target_value(title: str, value: float) -> str:
    """Format a value in its target's unit: percentage error, proportion of kills, or KS distance."""
    if "split-vote" in title:
        return f"{value:.1%} of the kills"
    return f"{value:.3g} %" if "within" in title else f"KS {value:.3f}"
