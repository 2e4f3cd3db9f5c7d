"""The output of `meshlab incident watch`: a status screen on a terminal, and one line per change otherwise.

Both are rendered from the JSON document of the live analysis. In it, ``not_well`` holds the unhealthy
components, ``causes`` the candidate causes, and ``do`` and ``never`` the actions to take and to avoid.
``silent_since`` is the time since which no machine has responded. Times are ISO 8601, so ``[11:19]`` is
HH:MM:SS.
"""

from __future__ import annotations

import json
import shutil
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import TYPE_CHECKING, Any

from meshlab.base.messages.sanitize import join_truncated
from meshlab.base.units import humanize_duration
from meshlab.views.terminal import format_for_terminal, get_terminal_width
from meshlab.views.text_table import text_table

if TYPE_CHECKING:
    from meshlab.incident.live_analysis.analysis import LiveAnalysis

Document = Mapping[str, Any]

CONNECTIVITY_WARNING = (
    "the cluster is down or this host's connection is: check from another location before you act"
)
CURSOR_HOME = "\x1b[H"
ERASE_LINE_END = "\x1b[K"
ERASE_BELOW = "\x1b[J"
MAX_UNRESPONSIVE_NAMES = 6
MAX_EVENTS = 12
REFRESH_INTERVAL_S = 1.0


class LiveIncidentDisplay:
    """A progress callback for the recorder that displays the latest analysis of the incident."""

    def __init__(self, folder: Path, *, as_json: bool) -> None:
        self._folder = folder
        self._as_json = as_json
        self._exit_stack = ExitStack()
        self._analysis: LiveAnalysis | None = None
        self._last_printed: Document | None = None
        self._next_refresh_s = 0.0

    def __call__(self, now: float, end: float, unresponsive: str) -> None:
        """Refresh the display. `now` is seconds into the recording; `unresponsive` has comma-separated names."""
        from meshlab.incident.live_analysis.analysis import LiveAnalysis

        if now < self._next_refresh_s:
            return
        self._next_refresh_s = now + REFRESH_INTERVAL_S
        if self._analysis is None:  # start late: until now, the folder may contain an earlier recording
            self._analysis = self._exit_stack.enter_context(LiveAnalysis(self._folder))
        latest_analysis = self._analysis.latest
        if sys.stdout.isatty() and not self._as_json:
            lines = format_for_terminal(
                render_screen(latest_analysis, now, unresponsive, self._analysis.has_exited)
            ).split("\n")
            print(
                CURSOR_HOME + "".join(f"{line}{ERASE_LINE_END}\n" for line in lines) + ERASE_BELOW,
                end="",
                flush=True,
            )
        elif latest_analysis is not None and latest_analysis != self._last_printed:
            for change in find_changes(self._last_printed, latest_analysis):
                print(
                    json.dumps(change) if self._as_json else format_for_terminal(format_change(change)),
                    flush=True,
                )
            self._last_printed = latest_analysis

    def __enter__(self) -> LiveIncidentDisplay:
        return self

    def __exit__(self, *_: object) -> None:
        self._exit_stack.close()


def find_changes(before: Document | None, current: Document) -> Iterator[dict[str, Any]]:
    """Yield one JSON object, with a ``text`` description, for each difference between two analyses."""
    previous = before or {"not_well": {}, "silent_since": None, "causes": [], "do": [], "never": []}
    if current["silent_since"] != previous["silent_since"]:
        since = current["silent_since"]
        text = f"no machine answers: {CONNECTIVITY_WARNING}" if since else "machines answer again"
        yield {"at": since or current["at"], "change": "silence", "silent": bool(since), "text": text}
    for name in sorted({*previous["not_well"], *current["not_well"]}):
        old_health = previous["not_well"].get(name)
        new_health = current["not_well"].get(name)
        if (old_health and old_health["state"]) != (new_health and new_health["state"]):
            entry = new_health or {"state": "up", "since": current["at"], "why": ""}
            text = f"{name} is {entry['state']}" + (f": {entry['why']}" if entry["why"] else "")
            yield {
                "at": entry["since"],
                "change": "state",
                "component": name,
                "state": entry["state"],
                "text": text,
            }
    if current["causes"] != previous["causes"]:
        text = "; ".join(describe_causes(current))
        yield {"at": current["at"], "change": "causes", "causes": current["causes"], "text": text}
    for section in ("do", "never"):
        if current[section] != previous[section]:
            text = "; ".join(entry[section] for entry in current[section]) or "nothing"
            yield {"at": current["at"], "change": section, section: current[section], "text": text}


def build_final_change(folder: Path) -> dict[str, Any]:
    """Return the last JSON object of the stream, which reports where the recording was saved."""
    return {"change": "over", "incident": str(folder), "text": format_saved_message(folder)}


def format_saved_message(folder: Path) -> str:
    return f"the incident is in {folder}: meshlab incident {folder}"


def format_change(change: Document) -> str:
    label = {"causes": "cause: ", "do": "to do: ", "never": "never: "}.get(change["change"], "")
    return f"{change['at'][11:19]}  {label}{change['text']}"


def describe_causes(analysis: Document) -> list[str]:
    """Return the ranked causes, or else whether anything fails."""
    causes = [f"{cause['name']} ({cause['confidence']} confidence)" for cause in analysis["causes"]]
    return causes or ["unknown" if analysis["not_well"] else "no failure detected so far"]


def _format_unresponsive(names: str) -> str:
    """Shorten a comma-separated list to its first names and a count of the rest."""
    from meshlab.incident.detect.formatting import summarize_names

    return summarize_names(names.split(", "), MAX_UNRESPONSIVE_NAMES)


def _label(label: str, texts: Iterable[str]) -> list[str]:
    from meshlab.incident.report.from_logs.content import Entry
    from meshlab.incident.report.from_logs.overview import format_sections

    return format_sections({label: map(Entry, texts)}, get_terminal_width())


def render_screen(analysis: Document | None, now: float, unresponsive: str, has_stopped: bool = False) -> str:
    """Render the unhealthy components, the likely cause, the advice and the recent events."""
    height = shutil.get_terminal_size().lines - 1
    header = [
        f"{humanize_duration(round(now))} watched; Ctrl-C stops and collects logs, a second Ctrl-C skips the logs"
    ]
    if unresponsive:
        header += _label("silent", [_format_unresponsive(unresponsive)])
    if has_stopped:
        header += _label("warning", ["the analysis stopped; recording continues"])
    if analysis is None:
        return "\n".join([*header, "no results yet"])
    lag_s = now - analysis["watched_s"]
    lag_note = f", analysed {humanize_duration(round(lag_s))} ago" if lag_s >= 1 else ""
    header.append(f"status at {analysis['at'][11:19]} UTC{lag_note}:")
    if analysis["silent_since"]:
        header += _label(
            "silent", [f"all machines since {analysis['silent_since'][11:19]}: {CONNECTIVITY_WARNING}"]
        )
    header += _label("note", analysis["notes"])
    rows = [
        [name, entry["state"], entry["since"][11:19], entry["why"]]
        for name, entry in analysis["not_well"].items()
    ]
    healthy_text = (
        f"all {analysis['parts']} probed components are healthy" if analysis["parts"] else "no results yet"
    )
    advice = [
        *_label("cause", describe_causes(analysis)),
        *_label("to do", (f"{entry['do']} ({entry['why']})" for entry in analysis["do"])),
        *_label("never", (entry["never"].removeprefix("do not ") for entry in analysis["never"])),
    ]
    spare_lines = height - len(header) - len(advice) - 2
    states = _render_unhealthy(rows, spare_lines) if rows else [healthy_text]
    lines = [*header, "", *states, "", *advice]
    history = [
        f"{entry['at'][11:19]}  {entry['component']}  {entry['text']}" for entry in analysis["happened"]
    ]
    history = history[-MAX_EVENTS:]
    while history and len(lines) + len(_label("happened", history)) > height:
        del history[0]
    return "\n".join([*lines, *_label("happened", history)])


def _render_unhealthy(rows: Sequence[Sequence[str]], max_lines: int) -> list[str]:
    """Return a table of as many components as fit, and at least one. Its title names the others."""
    count = max(1, min(len(rows), max_lines))
    while True:
        others = [row[0] for row in rows[count:]]
        title = (
            f"unhealthy (also {join_truncated(others, MAX_UNRESPONSIVE_NAMES)})" if others else "unhealthy"
        )
        lines = text_table(title, ["component", "state", "since", "why"], rows[:count]).split("\n")
        if count == 1 or len(lines) <= max_lines:
            return lines
        count -= 1
