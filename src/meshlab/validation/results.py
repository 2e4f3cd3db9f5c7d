"""Load the stored comparisons of the simulator with real processes, and check them against accuracy targets.

Each result file comes from ``meshlab validate ... --output data/validation``. The KS (Kolmogorov-Smirnov)
distance is the largest gap between the real and the simulated cumulative distributions.
"""

import json
from collections.abc import Iterable
from pathlib import Path
from typing import Any

Document = dict[str, Any]
"""A result file: the experiment ("setting"), the "real" and "simulated" samples, and their "comparison"."""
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


def describe_experiment(setting: Document) -> str:
    """Return an experiment's display name, given its stored fields."""
    run = f", run {setting['seed']}" if setting["seed"] != 1 else ""
    delay = (
        f", {_format_ms(setting['link_delay'])}"
        + (f" ± {_format_ms(setting['jitter'])}" if setting["jitter"] else "")
        + " one way"
    )
    if setting["system"] == "mesh":
        label = "down for" if setting["fault"] == "restart" else "for"
        duration = f"{setting['cut']:g} to {setting['cut'] + 10:g} s"
        return f"{setting['fault']} {label} {duration}{delay if setting['link_delay'] else ''}{run}"
    timers = (
        f", {setting['heartbeat'] * 1000:g}/{setting['election'] * 1000:g}"
        if setting["system"] != "vault"
        else ""
    )
    if setting["measure"] == "commit":
        clients = setting["clients"]
        return f"{setting['members']} members{timers}{delay}, {clients} client{'s' * (clients > 1)}"
    timeout = f", timeout {setting['client_timeout']:g} s" if setting["measure"] == "outage" else ""
    server = f", {setting['server']}" if setting.get("server") else ""
    delay = delay if setting["link_delay"] else ""
    return f"{setting['fault']}, {setting['members']} members{timers}{delay}{timeout}{server}{run}"


def _format_ms(seconds: float) -> str:
    return f"{seconds * 1000:g} ms"


def evaluate_targets(results: dict[str, Document]) -> Iterable[tuple[str, list[TargetResult]]]:
    """Yield each accuracy target with the results of the experiments that it applies to."""
    kill_runs = [
        document
        for document in results.values()
        if _matches(document, system="etcd", measure="leadership", fault="kill", link_delay=0.0)
    ]
    large_kill_runs = [document for document in kill_runs if document["real"]["n"] >= 200]
    yield (
        "etcd leader kill, 3 and 5 voters, both timer settings, at least 200 real kills: KS distance at most 0.12",
        _check_ks_distance(large_kill_runs, 0.12),
    )
    yield (
        "etcd leader kill: split-vote rate inside the measured 95 % interval",
        [
            (
                describe_experiment(document["setting"]),
                document["comparison"]["split_vote"]["simulated"],
                _is_within_interval(document, "split_vote"),
            )
            for document in large_kill_runs
        ],
    )
    delayed_kill_runs = [
        document
        for document in results.values()
        if _matches(document, system="etcd", measure="leadership", fault="kill") and document not in kill_runs
    ]
    yield (
        "etcd leader kill over delayed links: KS distance at most 0.12 (extra check)",
        _check_ks_distance(delayed_kill_runs, 0.12),
    )
    other_fault_runs = [
        document
        for document in results.values()
        if _matches(document, system="etcd", measure="leadership") and document["setting"]["fault"] != "kill"
    ]
    yield (
        "other etcd faults: time to a new leader, p50 within 10 % (extra check)",
        _check_percentile_error(other_fault_runs, "leader_after_ms", "p50", 10),
    )
    vault_runs = [
        document for document in results.values() if _matches(document, system="vault", fault="kill")
    ]
    yield (
        "Vault, at least 40 kills, time to a new leader: KS distance at most 0.25",
        _check_ks_distance(vault_runs, 0.25),
    )
    yield (
        "Vault, time to an active pod: KS distance at most 0.25",
        _check_ks_distance(vault_runs, 0.25, "serving_after_ms"),
    )
    commit_runs = [document for document in results.values() if _matches(document, measure="commit")]
    for clients, label in ((1, "1 client"), (16, "16 clients"), (64, "64 clients")):
        matching_runs = [document for document in commit_runs if document["setting"]["clients"] == clients]
        yield (
            f"commit latency p50 within 10 %, {label}",
            _check_percentile_error(matching_runs, "latency_ms", "p50", 10),
        )
        yield (
            f"commit latency p99 within 25 %, {label}",
            _check_percentile_error(matching_runs, "latency_ms", "p99", 25),
        )
    outage_runs = [
        document for document in results.values() if _matches(document, system="etcd", measure="outage")
    ]
    yield (
        "client-visible outage p50 within 15 %",
        _check_percentile_error(outage_runs, "outage_ms", "p50", 15),
    )
    api_runs = [document for document in results.values() if _matches(document, system="api")]
    yield (
        "Kubernetes API, writes: outage p50 within 15 %",
        _check_percentile_error(api_runs, "outage_ms", "p50", 15),
    )
    yield (
        "Kubernetes API, reads: outage p50 within 15 %",
        _check_percentile_error(api_runs, "read_outage_ms", "p50", 15),
    )
    mesh_runs = [document for document in results.values() if _matches(document, system="mesh")]
    yield (
        "WireGuard outage duration: KS distance at most 0.25",
        _check_ks_distance(mesh_runs, 0.25, "black_hole_ms"),
    )
    yield (
        "WireGuard recovery after link repair: KS distance at most 0.25",
        _check_ks_distance(mesh_runs, 0.25, "back_ms"),
    )


def _matches(document: Document, **fields: Any) -> bool:
    return all(document["setting"].get(k) == v for k, v in fields.items())


def _check_ks_distance(
    documents: list[Document], limit: float, key: str = "leader_after_ms"
) -> list[TargetResult]:
    distances = [
        (document, document["comparison"][key]["ks"])
        for document in documents
        if key in document["comparison"]
    ]
    return [(describe_experiment(document["setting"]), ks, ks <= limit) for document, ks in distances]


def _check_percentile_error(
    documents: list[Document], key: str, percentile: str, limit: float
) -> list[TargetResult]:
    errors = [
        (document, abs(document["comparison"][key]["error_percent"][percentile]))
        for document in documents
        if key in document["comparison"]
    ]
    return [(describe_experiment(document["setting"]), error, error <= limit) for document, error in errors]


def _is_within_interval(document: Document, key: str) -> bool:
    comparison = document["comparison"][key]
    return bool(comparison["real"]["low"] <= comparison["simulated"] <= comparison["real"]["high"])


def format_target_row(title: str, results: list[TargetResult]) -> tuple[str, str, str, str]:
    """Return a target's title, number of experiments, number that meet it, and worst result."""
    if not results:
        return title, "0", "not measured", ""
    failures = [(name, value, is_met) for name, value, is_met in results if not is_met]
    worst_name, worst_value, _ = max(failures or results, key=lambda result: result[1])
    met_count = f"{len(results) - len(failures)} of {len(results)}"
    return title, str(len(results)), met_count, f"{_format_target_value(title, worst_value)} ({worst_name})"


def _format_target_value(title: str, value: float) -> str:
    """Format a value in its target's unit: percentage error, proportion of kills, or KS distance."""
    if "split-vote" in title:
        return f"{value:.1%} of the kills"
    return f"{value:.3g} %" if "within" in title else f"KS {value:.3f}"
