"""Format a validation result as table rows and notes."""

from typing import Any

from meshlab.validation.statistics import format_percentile

COLUMNS = ("metric (ms)", "side", "n", "p50 [95 %]", "p90 [95 %]", "p99 [95 %]")
TITLES = {
    "leader_after_ms": "time to a new leader",
    "serving_after_ms": "time to an active Vault pod",
    "stepped_down_ms": "time until the old leader steps down",
    "outage_ms": "time until writes succeed again",
    "latency_ms": "put latency",
    "read_outage_ms": "time until reads succeed again",
    "back_ms": "time from link repair to two-way traffic",
    "black_hole_ms": "time from the fault to two-way traffic",
    "carried_on_ms": "time the unblocked direction kept working",
    "marked_down_ms": "time until Talos marks the peer down",
}
"""The display name of each compared quantity."""
PROPORTION_TITLES = {
    "split_vote": "elections that took more than one term",
    "no_leader": "no leader elected",
    "leader_changed": "the leader or the term changed",
    "not_back": "no two-way traffic 15 s after link repair",
    "marked_down": "Talos marked the peer down before link repair",
}


def format_answer(document: dict[str, Any]) -> str:
    """Return how far the simulated median is from the measured one, for the quantity with the largest error."""
    comparisons = {
        title: document["comparison"][key] for key, title in TITLES.items() if document["comparison"].get(key)
    }
    if not comparisons:
        return "The trials gave no durations to compare with the simulation."
    errors = {title: entry["error_percent"][format_percentile(0.5)] for title, entry in comparisons.items()}
    title = max(errors, key=lambda title: abs(errors[title]))
    worst = comparisons[title]
    real_ms, simulated_ms = (worst[side][0]["value"] for side in ("real", "simulated"))
    verdict = "differ" if worst["p_value"] < 0.05 else "do not differ"
    return (
        f"The median {title} is {simulated_ms:,.5g} ms simulated and {real_ms:,.5g} ms measured "
        f"({errors[title]:+.1f} %{', the largest error' if len(errors) > 1 else ''}). "
        f"With n = {worst['real_n']}, the two distributions {verdict} significantly (p = {worst['p_value']:.2g})."
    )


def format_rows(document: dict[str, Any]) -> list[list[str]]:
    """Return rows with the real and simulated values (ms) and the error of each quantity.

    KS is the Kolmogorov-Smirnov distance between the two distributions.
    """
    table = []
    for key, title in TITLES.items():
        comparison = document["comparison"].get(key)
        if comparison is None:
            continue
        for side in ("real", "simulated"):
            cells = [
                f"{quantile['value']:.4g} [{quantile['low']:.4g}, {quantile['high']:.4g}]"
                for quantile in comparison[side]
            ]
            table.append([title, side, str(comparison[f"{side}_n"]), *cells])
        errors = [f"{comparison['error_percent'][format_percentile(p)]:+.1f} %" for p in (0.5, 0.9, 0.99)]
        table.append(["", f"error; KS {comparison['ks']:.3f}, p {comparison['p_value']:.2g}", "", *errors])
    return table


def format_notes(document: dict[str, Any]) -> list[str]:
    """Return lines that describe the compared proportions and the measurement conditions."""
    lines = []
    for key, title in PROPORTION_TITLES.items():
        comparison = document["comparison"].get(key)
        if comparison is not None:
            real = comparison["real"]
            lines.append(
                f"{title}: real {real['count']} of {real['of']} [{real['low']:.3f}, {real['high']:.3f}], "
                f"simulated {comparison['simulated']:.3f}"
            )
    experiment = document["setting"]
    machine = document["machine"]
    method = (
        f"polled every {experiment['poll'] * 1000:g} ms; client timeout {experiment['client_timeout']:g} s"
    )
    if experiment["system"] == "mesh":
        method = f"a packet each way every {experiment['poll'] * 1000:g} ms"
    lines.append(
        f"{', '.join(f'{name} {number}' for name, number in document['versions'].items())}; {method}; "
        f"{machine['processor']}, {machine['cpus']} CPUs, load {machine['load']}"
    )
    return lines
