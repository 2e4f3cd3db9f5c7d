"""Print a diagnosis as text or as JSON."""

import math
from collections.abc import Sequence
from textwrap import wrap
from typing import Any

from meshlab.base.messages.sanitize import sanitize_text
from meshlab.commands.output import print_result
from meshlab.incident.report.from_logs.content import excerpt
from meshlab.incident.report.from_logs.overview import MAX_LINES, MAX_WIDTH, build_overview, format_sections
from meshlab.incident.report.from_logs.particulars import list_particulars
from meshlab.incident.report.from_logs.services import summarize_services
from meshlab.incident.serialization import to_json
from meshlab.incident.summary.records import Summary
from meshlab.views.terminal import count_screen_lines, get_terminal_width


def format_diagnosis(summary: Summary, *, verbose: bool = False, closing: Sequence[str] = ()) -> str:
    """Return the overview on one screen with the `closing` lines. If it is `verbose`, the particulars follow."""
    width = min(get_terminal_width(), MAX_WIDTH)
    headline = sanitize_text(excerpt(summary.headline, 3 * MAX_WIDTH - 30), single_line=True)
    footer = [] if verbose else ["More: --verbose or --json."]
    if len(summary.episodes) > 1:
        footer.append("Select another episode with --episode N or --at TIME.")
    closing = [*filter(None, [" ".join(footer)]), *map(sanitize_text, closing)]
    free_lines = math.inf if verbose else MAX_LINES - count_screen_lines("\n".join([headline, "", *closing]))
    lines = [*wrap(headline, width, break_on_hyphens=False), ""]
    lines += format_sections(build_overview(summary, free_lines), width, wraps_quotes=not verbose)
    if verbose:
        lines += ["", *format_sections(list_particulars(summary), width, wraps_quotes=False)]
    return "\n".join([*lines, *closing])


def build_document(summary: Summary) -> dict[str, Any]:
    """Return the summary with the selected episode's ranking at its top level."""
    parts = {name: part for name, part in to_json(summary).items() if name != "ranking"}
    return {**parts, **to_json(summary.ranking), "chain_services": summarize_services(summary)}


def print_diagnosis(
    summary: Summary, as_json: bool, verbose: bool, closing: Sequence[str] = (), **extra_keys: Any
) -> None:
    """Print the text, or the JSON document extended with `extra_keys`."""
    if as_json:
        print_result(build_document(summary) | extra_keys, as_json, "")
    else:
        print(format_diagnosis(summary, verbose=verbose, closing=closing))
