"""The `observe` and `incident watch` commands. Both record a live cluster; `watch` also analyses it as it runs.

`watch` shows a status screen on a terminal, and one line per change otherwise. Both are rendered from the JSON
document of the live analysis. In it, ``not_well`` holds the unhealthy components, ``causes`` the candidate causes, and
``do`` and ``never`` the actions to take and to avoid. ``silent_since`` is the time since which no machine has
responded. Times are ISO 8601, so ``[11:19]`` is HH:MM:SS.
"""

from __future__ import annotations

import json
import shutil
import sys
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from math import inf, isinf
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Self

import typer

from meshlab.base.environment.extras import require_modules
from meshlab.base.messages.sanitize import format_count, join_truncated
from meshlab.base.units import humanize_duration
from meshlab.commands.options import Json, OutputFolder, Spec, TargetName, Verbose
from meshlab.commands.output import (
    ensure_writable,
    load_topology,
    parse_duration_option,
    print_notice,
    print_result,
    resolve_target,
    update_status_line,
)
from meshlab.commands.screen import format_screen
from meshlab.views.terminal import format_for_terminal, get_terminal_width
from meshlab.views.text_table import text_table

if TYPE_CHECKING:
    from meshlab.incident.collect.observe.observer import Progress
    from meshlab.incident.live_analysis.analysis import LiveAnalysis
    from meshlab.model import Timeline

RecordingDuration = Annotated[
    str | None, typer.Option("--for", metavar="DURATION", help="how long to record (default: until Ctrl-C)")
]
Interval = Annotated[str, typer.Option("--interval", help="time between probes")]
LOG_INTERVAL_S = 20.0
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


def observe(
    spec: Spec,
    seconds: RecordingDuration = None,
    output: OutputFolder = Path("incident"),
    interval: Interval = "500ms",
    target: TargetName = "embedded",
    as_json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Record the health of a running cluster. Example: `meshlab observe cluster.yaml --for 90s`

    Ctrl-C stops and saves the recording.
    """
    with RecordingProgress() as progress:
        timeline = _record_cluster(spec, seconds, output, interval, target, progress)
    print_result(timeline.to_dict(), as_json, _summarize_recording(timeline, output, verbose))


def watch(
    spec: Spec,
    seconds: RecordingDuration = None,
    output: OutputFolder = Path("incident"),
    interval: Interval = "500ms",
    target: TargetName = "embedded",
    as_json: Annotated[bool, typer.Option("--json", help="print each change as one line of JSON")] = False,
    verbose: Verbose = False,
) -> None:
    """Follow an incident live, with likely causes and advice. Example: `meshlab incident watch cluster.yaml`

    Works even if the whole cluster is unreachable. Ctrl-C stops and saves the recording.
    """
    with LiveIncidentDisplay(output, as_json=as_json) as progress:
        timeline = _record_cluster(spec, seconds, output, interval, target, progress, allow_unreachable=True)
    if as_json:
        print(json.dumps(build_final_change(output)))
    else:
        print_result(None, False, _summarize_recording(timeline, output, verbose))


def _record_cluster(
    spec: Path,
    duration: str | None,
    output: Path,
    interval: str,
    target: str,
    progress: Progress,
    *,
    allow_unreachable: bool = False,
) -> Timeline:
    from meshlab.incident.record import SAMPLES_FILE
    from meshlab.incident.watch import watch as watch_live
    from meshlab.live.omni.accounts import create_omni_probe

    require_modules("boto3", "grpc")
    duration_s = (
        inf if duration is None else parse_duration_option("--for", duration, "for example 90s, 10min")
    )
    interval_s = parse_duration_option("--interval", interval, "for example 500ms")
    topology = load_topology(spec)
    live_target = resolve_target(target, topology)
    ensure_writable(output, folder=True)
    try:
        return watch_live(
            topology,
            live_target,
            output,
            seconds=duration_s,
            interval_s=interval_s,
            omni=create_omni_probe(live_target),
            allow_unreachable=allow_unreachable,
            progress=progress,
        ).timeline.shifted(0.0)
    except KeyboardInterrupt:
        # Either a second Ctrl-C during log collection, or a first one before any sample was taken.
        if (output / SAMPLES_FILE).exists():
            print_notice(format_saved_message(output))
        raise


def _summarize_recording(timeline: Timeline, output: Path, verbose: bool) -> str:
    """List the unhealthy periods and the location of the recording."""
    from meshlab.incident.collect.observe.timeline_builder import get_overload_notes

    rows = [
        [
            interval.component,
            interval.state.value,
            f"{interval.start:.1f} s",
            humanize_duration(interval.length),
            interval.cause,
        ]
        for interval in sorted(timeline.intervals, key=lambda interval: interval.start)
        if interval.state.value != "up"
    ]
    names = list(dict.fromkeys(row[0] for row in rows))
    answer = "everything was up"
    if names:
        answer = f"{format_count(len(names), 'component')} did not stay up: {join_truncated(names, 5)}"
    return format_screen(
        [f"During the recording, {answer}.", *get_overload_notes(timeline)],
        ["component", "state", "from", "for", "cause"],
        rows,
        verbose=verbose,
        closing=[format_saved_message(output)],
    )


class RecordingProgress:
    """Displays the time recorded so far and the unresponsive components: in place on a terminal, else periodically."""

    def __init__(self) -> None:
        self._last_logged = time.monotonic()

    def show(self, text: str) -> None:
        if sys.stderr.isatty():
            update_status_line(text)
        elif time.monotonic() - self._last_logged >= LOG_INTERVAL_S:
            self._last_logged = time.monotonic()
            print_notice(text)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        update_status_line("")

    def __call__(self, now: float, end: float, unresponsive: str) -> None:
        """Show `now` of `end` seconds. `end` is infinite for a recording that runs until Ctrl-C."""
        elapsed = humanize_duration(round(now))
        elapsed += ", until Ctrl-C" if isinf(end) else f" of {humanize_duration(round(end))}"
        self.show(elapsed + (f"  no response: {unresponsive}" if unresponsive else ""))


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
