"""Generate `docs/published-incidents.md`, which compares published incidents with their simulations.

python scripts/incidents.py            # write the page
python scripts/incidents.py --check    # exit with 1 if it is outdated
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Iterator, Sequence
from math import inf
from pathlib import Path

from literature.incidents import Lasted, Published, predicted, published

from meshlab.model.spec import reference
from meshlab.model.units import duration

PAGE = Path(__file__).parents[1] / "docs" / "published-incidents.md"
HEAD = """# Published incidents

Each incident is simulated on the reference cluster. **The fault and its duration are inputs** taken from the source, so
agreement shows only that the model derives the same consequences.

`python scripts/incidents.py` generates this page from `data/published/`, with 20 replicates per incident. Pass a
scenario from that folder to `meshlab simulate reference --scenario FILE` to repeat it.
"""
COLUMNS = ("Incident", "Effect", "Reported", "Simulated", "Result")

Ranges = Sequence[tuple[float, float]]


def page(said: Sequence[tuple[Published, Ranges]]) -> str:
    """Return the page as Markdown."""
    rows = [row for incident, ranges in said for row in _rows(incident, ranges)]
    table = [f"| {' | '.join(row)} |" for row in (COLUMNS, ["---"] * len(COLUMNS), *rows)]
    return "\n".join([HEAD, *table, "", *(line for incident, _ in said for line in _told(incident))])


def _rows(incident: Published, ranges: Ranges) -> Iterator[tuple[str, ...]]:
    for number, (effect, (low, high)) in enumerate(zip(incident.held, ranges, strict=True)):
        name = "" if number else f"[{incident.name}](#{incident.name})"
        verdict = {True: "agrees", False: "**differs**", None: ""}[effect.agrees(low, high)]
        yield name, effect.what, _lasted(effect), _range(low, high), verdict


def _lasted(one: Lasted) -> str:
    if one.least is None and one.most is None:
        return "not reported"
    if one.least == inf:
        return "unresolved"
    if one.least is None or one.most is None:
        known = one.least if one.most is None else one.most
        return f"{'at least' if one.most is None else 'at most'} {duration(known or 0.0)}"
    return _range(one.least, one.most)


def _range(low: float, high: float) -> str:
    ends = [duration(float(f"{seconds:.3g}")) for seconds in (low, high)]
    return ends[0] if ends[0] == ends[1] else f"{ends[0]} to {ends[1]}"


def _told(incident: Published) -> Iterator[str]:
    yield f"## {incident.name}\n"
    yield f"{incident.who}, {incident.date}. {incident.happened} [Source]({incident.source}).\n"
    notes = [f"- *{effect.what}*: reported {effect.known}." for effect in incident.held if effect.known]
    notes += [f"- The model differs because {effect.because}." for effect in incident.held if effect.because]
    yield from [*notes, ""] if notes else []


def main() -> int:
    """Write the page, or check that it is current."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--check", action="store_true", help="compare only")
    check = parser.parse_args().check
    cluster = reference()
    markdown = page([(incident, predicted(incident, cluster)) for incident in published()])
    if not check:
        PAGE.write_text(markdown, encoding="utf-8")
        return 0
    if PAGE.exists() and PAGE.read_text(encoding="utf-8") == markdown:
        return 0
    print(f"{PAGE.name} is outdated: run scripts/incidents.py")
    return 1


if __name__ == "__main__":
    sys.exit(main())
