"""Score diagnoses of incidents with known causes: rank, false alarms and calibration, against baselines."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from random import Random
from typing import Any

from meshlab.incident.cases import NO_FAULT, KnownCause, list_ranking_entries, matches_known_causes
from meshlab.model import State, Timeline, Topology


@dataclass(frozen=True)
class DiagnosisScore:
    """The score of one diagnosis.

    Attributes
    ----------
    rank
        The position of the entry that contains the true cause, or None.
    by_name
        Whether the top entry itself names the true cause, ignoring its equivalents.
    probability, first
        The probability and name of the top entry.
    equivalent_count, candidate_count
        The number of causes in the top entry, and in total.
    baseline
        Whether the trivial baseline is correct.
    edges
        Whether each edge in the top entry's causal chain is correct.
    """

    name: str
    category: str
    rank: int | None
    by_name: bool
    probability: float
    first: str
    equivalent_count: int
    candidate_count: int
    baseline: bool
    edges: tuple[bool, ...] = ()


def score_ranking(
    name: str,
    truths: Sequence[KnownCause],
    ranking: Mapping[str, Any],
    timeline: Timeline,
    topology: Topology,
    candidate_count: int,
) -> DiagnosisScore:
    """Score a ranking. A true cause with an empty kind is outside the catalogue."""
    entries = list_ranking_entries(ranking)
    rank = next(
        (n for n, entry in enumerate(entries, 1) if matches_known_causes(entry, truths, topology)), None
    )
    first = entries[0]
    kinds = [truth.kind for truth in truths]
    if kinds == [NO_FAULT]:
        category = "quiet"
    elif kinds == [""]:
        category = "other"
    else:
        category = "two" if len(kinds) > 1 else "one"
    return DiagnosisScore(
        name,
        category,
        rank,
        matches_known_causes({**first, "alike": ()}, truths, topology),
        first["probability"],
        first["name"],
        1 + len(first.get("alike", ())),
        candidate_count,
        set(truths) == _predict_baseline(timeline, topology),
        tuple(_check_edges(first, truths, topology)) if category == "two" else (),
    )


def _predict_baseline(timeline: Timeline, topology: Topology) -> set[KnownCause]:
    """Predict that machines unreachable for over five seconds are lost, and that nothing else failed."""
    unreachable = (
        m.name
        for m in topology.machines
        if any(i.state is State.UNREACHABLE and i.length > 5 for i in timeline.get_intervals(m.name))
    )
    return {KnownCause("machine-lost", (name,)) for name in unreachable} or {KnownCause(NO_FAULT)}


def _check_edges(
    entry: Mapping[str, Any], truths: Sequence[KnownCause], topology: Topology
) -> Iterator[bool]:
    """Yield whether each edge's fault kind hit a host of its component. The two faults are independent."""
    masters = {item.name for item in topology.control_plane}
    hosts = {item.name: {item.name, *item.machines} for item in topology.workloads}
    hosts |= {item.name: set(item.voters) for item in topology.raft_groups}
    hosts |= dict.fromkeys(masters, masters)  # a control-plane node that loses its peers is not ready
    hosts |= {"kubernetes-api": masters, "management": {"omni"}}
    for link in (item for item in entry.get("chain", ()) if item["caused_by"]):
        name = link["components"][0]
        affected = {part for item in truths if item.kind == link["caused_by"] for part in item.components}
        affected |= {
            item.name for part in affected if part not in hosts for item in topology.machines_in(part)
        }
        yield bool(affected & hosts.get(name, {name})) or (name == "mesh" and bool(affected))


def compute_top_k_accuracy(scores: Sequence[DiagnosisScore], top_k: int) -> float:
    return sum(score.rank is not None and score.rank <= top_k for score in scores) / max(1, len(scores))


def compute_reliability_bins(scores: Sequence[DiagnosisScore]) -> list[tuple[float, float, int]]:
    """Return the mean probability, accuracy and count for each nonempty probability bin."""
    bins = (
        [score for score in scores if min(9, int(10 * score.probability)) == number] for number in range(10)
    )
    return [
        (
            sum(score.probability for score in subset) / len(subset),
            compute_top_k_accuracy(subset, 1),
            len(subset),
        )
        for subset in bins
        if subset
    ]


def compute_calibration_error(scores: Sequence[DiagnosisScore]) -> float:
    """Return the expected calibration error (ECE) over ten bins."""
    return sum(
        abs(probability - accuracy) * count
        for probability, accuracy, count in compute_reliability_bins(scores)
    ) / max(1, len(scores))


def simulate_calibrated_ece(scores: Sequence[DiagnosisScore], draws: int = 200) -> tuple[float, float]:
    """Return the median and 95th percentile ECE of a perfectly calibrated sample of this size."""
    rng = Random(0)
    errors = sorted(
        compute_calibration_error(
            [replace(score, rank=1 if rng.random() < score.probability else None) for score in scores]
        )
        for _ in range(draws)
    )
    return errors[draws // 2], errors[draws * 95 // 100]


def format_accuracy_table(scores: Sequence[DiagnosisScore]) -> str:
    """Format the results as Markdown for the docs, followed by the missed incidents."""
    lines = [
        "| incidents | n | first | by its own name | first three | baseline | chance |",
        "|---" * 7 + "|",
    ]
    for category in ("one", "two", "other", "quiet", "all"):
        if subset := [score for score in scores if category in (score.category, "all")]:
            chance = sum(
                score.equivalent_count / score.candidate_count ** (2 if score.category == "two" else 1)
                for score in subset
            ) / len(subset)
            named = sum(score.by_name for score in subset) / len(subset)
            baseline = sum(score.baseline for score in subset) / len(subset)
            shares = (
                compute_top_k_accuracy(subset, 1),
                named,
                compute_top_k_accuracy(subset, 3),
                baseline,
                chance,
            )
            cells = " | ".join(f"{100 * fraction:.1f} %" for fraction in shares)
            lines.append(f"| {category} | {len(subset)} | {cells} |")
    edges = [edge for score in scores for edge in score.edges]
    lines += [f"true edges: {sum(edges)} of {len(edges)}; ECE {compute_calibration_error(scores):.3f}"]
    lines += [
        "a calibrated ranking would have {:.3f}, and up to {:.3f}".format(*simulate_calibrated_ece(scores))
    ]
    lines += [
        f"| {probability:.0%} | {accuracy:.0%} | {count} |"
        for probability, accuracy, count in compute_reliability_bins(scores)
    ]
    lines += [
        f"{score.name}: place {score.rank}; {score.first} ({score.probability:.2f})"
        for score in scores
        if score.rank != 1
    ]
    return "\n".join(lines)
