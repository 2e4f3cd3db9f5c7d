"""Generate `contributing/published-incidents.md`, which compares published incidents with their simulations.

python scripts/incidents.py            # write the page
python scripts/incidents.py --check    # exit with 1 if it is outdated
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Iterator, Sequence
from math import inf
from pathlib import Path

from literature.incidents import PublishedIncident, ReportedEffect, load_incidents, predict_durations

from meshlab.base.units import humanize_duration
from meshlab.model.spec import reference

PAGE = Path(__file__).parents[1] / "contributing" / "published-incidents.md"
INTRODUCTION = """# Published incidents

Each incident is simulated on the reference cluster. **The fault and its duration are inputs** taken from the source, so
agreement shows only that the model derives the same consequences.

`python scripts/incidents.py` generates this page from `data/published/`, with 20 replicates per incident. Pass a
scenario from that folder to `meshlab simulate reference --scenario FILE` to repeat it.
"""
COLUMNS = ("Incident", "Effect", "Reported", "Simulated", "Result")

Ranges = Sequence[tuple[float, float]]


def render_page(predictions: Sequence[tuple[PublishedIncident, Ranges]]) -> str:
    """Return the page as Markdown."""
    rows = [row for incident, ranges in predictions for row in _build_rows(incident, ranges)]
    table = [f"| {' | '.join(row)} |" for row in (COLUMNS, ["---"] * len(COLUMNS), *rows)]
    return "\n".join(
        [
            INTRODUCTION,
            *table,
            "",
            *(line for incident, _ in predictions for line in _render_incident(incident)),
        ]
    )


def _build_rows(incident: PublishedIncident, ranges: Ranges) -> Iterator[tuple[str, ...]]:
    for number, (effect, (low, high)) in enumerate(zip(incident.effects, ranges, strict=True)):
        name = "" if number else f"[{incident.name}](#{incident.name})"
        verdict = {True: "agrees", False: "**differs**", None: ""}[effect.agrees(low, high)]
        yield name, effect.description, _format_reported_duration(effect), _format_range(low, high), verdict


def _format_reported_duration(effect: ReportedEffect) -> str:
    if effect.min_duration_s is None and effect.max_duration_s is None:
        return "not reported"
    if effect.min_duration_s == inf:
        return "unresolved"
    if effect.min_duration_s is None or effect.max_duration_s is None:
        bound_s = effect.min_duration_s if effect.max_duration_s is None else effect.max_duration_s
        return f"{'at least' if effect.max_duration_s is None else 'at most'} {humanize_duration(bound_s or 0.0)}"
    return _format_range(effect.min_duration_s, effect.max_duration_s)


def _format_range(low: float, high: float) -> str:
    bounds = [humanize_duration(float(f"{seconds:.3g}")) for seconds in (low, high)]
    return bounds[0] if bounds[0] == bounds[1] else f"{bounds[0]} to {bounds[1]}"


def _render_incident(incident: PublishedIncident) -> Iterator[str]:
    yield f"## {incident.name}\n"
    yield f"{incident.reporter}, {incident.date}. {incident.summary} [Source]({incident.source}).\n"
    notes = [
        f"- *{effect.description}*: reported {effect.precision_note}."
        for effect in incident.effects
        if effect.precision_note
    ]
    notes += [
        f"- The model differs because {effect.mismatch_reason}."
        for effect in incident.effects
        if effect.mismatch_reason
    ]
    yield from [*notes, ""] if notes else []


def main() -> int:
    """Write the page, or check that it is current."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--check", action="store_true", help="compare only")
    check = parser.parse_args().check
    cluster = reference()
    markdown = render_page(
        [(incident, predict_durations(incident, cluster)) for incident in load_incidents()]
    )
    if not check:
        PAGE.write_text(markdown, encoding="utf-8")
        return 0
    if PAGE.exists() and PAGE.read_text(encoding="utf-8") == markdown:
        return 0
    print(f"{PAGE.name} is outdated: run scripts/incidents.py")
    return 1


if __name__ == "__main__":
    sys.exit(main())
