"""Load the stored validation results and check them against the accuracy targets.

A result file comes from ``meshlab validate ... --output data/validation``.
"""

from __future__ import annotations

import json
from collections.abc import Iterable
from pathlib import Path
from typing import Any

Document = dict[str, Any]
Result = tuple[str, float, bool]
"""An experiment's name, the measured value, and whether it meets the target."""


def folder() -> Path:
    from meshlab.model.spec import data_file

    return data_file("reference.yaml").parent / "validation"


def documents(place: Path | None = None) -> dict[str, Document]:
    """Return every result, keyed and sorted by file name."""
    return {path.stem: json.loads(path.read_text()) for path in sorted((place or folder()).glob("*.json"))}


def compared(place: Path | None = None) -> dict[str, Document]:
    """Return the results that have a simulated side. An interrupted run lacks one until it is recomputed."""
    return {name: document for name, document in documents(place).items() if "comparison" in document}


def cell_name(s: Document) -> str:
    """Return an experiment's display name, given its stored fields."""
    run = f", run {s['seed']}" if s["seed"] != 1 else ""
    delay = f", {_ms(s['link_delay'])}" + (f" ± {_ms(s['jitter'])}" if s["jitter"] else "") + " one way"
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


def _ms(seconds: float) -> str:
    return f"{seconds * 1000:g} ms"


def goals(found: dict[str, Document]) -> Iterable[tuple[str, list[Result]]]:
    """Yield each accuracy target with the results of the experiments that it applies to."""
    kills = [
        d for d in found.values() if _is(d, system="etcd", measure="leadership", fault="kill", link_delay=0.0)
    ]
    large = [d for d in kills if d["real"]["n"] >= 200]
    yield (
        "etcd leader kill, 3 and 5 voters, both timer settings, at least 200 real kills: KS distance at most 0.12",
        _ks(large, 0.12),
    )
    yield (
        "etcd leader kill: split-vote rate inside the measured 95 % interval",
        [
            (cell_name(d["setting"]), d["comparison"]["split_vote"]["simulated"], _inside(d, "split_vote"))
            for d in large
        ],
    )
    delayed = [
        d
        for d in found.values()
        if _is(d, system="etcd", measure="leadership", fault="kill") and d not in kills
    ]
    yield "etcd leader kill over delayed links: KS distance at most 0.12 (extra check)", _ks(delayed, 0.12)
    others = [
        d
        for d in found.values()
        if _is(d, system="etcd", measure="leadership") and d["setting"]["fault"] != "kill"
    ]
    yield (
        "other etcd faults: time to a new leader, p50 within 10 % (extra check)",
        _errors(others, "leader_after_ms", "p50", 10),
    )
    vault = [d for d in found.values() if _is(d, system="vault", fault="kill")]
    yield "Vault, at least 40 kills, time to a new leader: KS distance at most 0.25", _ks(vault, 0.25)
    yield "Vault, time to an active pod: KS distance at most 0.25", _ks(vault, 0.25, "serving_after_ms")
    commits = [d for d in found.values() if _is(d, measure="commit")]
    for clients, label in ((1, "1 client"), (16, "16 clients"), (64, "64 clients")):
        matching = [d for d in commits if d["setting"]["clients"] == clients]
        yield f"commit latency p50 within 10 %, {label}", _errors(matching, "latency_ms", "p50", 10)
        yield f"commit latency p99 within 25 %, {label}", _errors(matching, "latency_ms", "p99", 25)
    outages = [d for d in found.values() if _is(d, system="etcd", measure="outage")]
    yield "client-visible outage p50 within 15 %", _errors(outages, "outage_ms", "p50", 15)
    api = [d for d in found.values() if _is(d, system="api")]
    yield "Kubernetes API, writes: outage p50 within 15 %", _errors(api, "outage_ms", "p50", 15)
    yield "Kubernetes API, reads: outage p50 within 15 %", _errors(api, "read_outage_ms", "p50", 15)
    mesh = [d for d in found.values() if _is(d, system="mesh")]
    yield "WireGuard outage duration: KS distance at most 0.25", _ks(mesh, 0.25, "black_hole_ms")
    yield "WireGuard recovery after link repair: KS distance at most 0.25", _ks(mesh, 0.25, "back_ms")


def _is(document: Document, **wanted: Any) -> bool:
    return all(document["setting"].get(k) == v for k, v in wanted.items())


def _ks(chosen: list[Document], most: float, key: str = "leader_after_ms") -> list[Result]:
    distances = [(d, d["comparison"][key]["ks"]) for d in chosen if key in d["comparison"]]
    return [(cell_name(d["setting"]), ks, ks <= most) for d, ks in distances]


def _errors(chosen: list[Document], key: str, p: str, most: float) -> list[Result]:
    errors = [(d, abs(d["comparison"][key]["error_percent"][p])) for d in chosen if key in d["comparison"]]
    return [(cell_name(d["setting"]), error, error <= most) for d, error in errors]


def _inside(document: Document, key: str) -> bool:
    comparison = document["comparison"][key]
    return bool(comparison["real"]["low"] <= comparison["simulated"] <= comparison["real"]["high"])


def target(title: str, results: list[Result]) -> tuple[str, str, str, str]:
    """Return a target's title, number of experiments, number that meet it, and worst result."""
    if not results:
        return title, "0", "not measured", ""
    missed = [r for r in results if not r[2]]
    worst = max(missed or results, key=lambda r: r[1])
    reached = f"{len(results) - len(missed)} of {len(results)}"
    return title, str(len(results)), reached, f"{_worst(title, worst[1])} ({worst[0]})"


def _worst(title: str, value: float) -> str:
    """Format a value in its target's unit: percentage error, proportion of kills, or KS distance."""
    if "split-vote" in title:
        return f"{value:.1%} of the kills"
    return f"{value:.3g} %" if "within" in title else f"KS {value:.3f}"
