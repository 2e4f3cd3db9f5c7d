"""The `observe` and `incident watch` commands. Both record a live cluster; `watch` also analyses it as it runs."""

from __future__ import annotations

import json
import sys
import time
from math import inf, isinf
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Self

import typer

from meshlab.base.environment.extras import require_modules
from meshlab.base.messages.sanitize import format_count, join_truncated
from meshlab.base.units import humanize_duration
from meshlab.commands.incidents.live_display import (
    LiveIncidentDisplay,
    build_final_change,
    format_saved_message,
)
from meshlab.commands.output import (
    Json,
    Spec,
    TargetName,
    Verbose,
    ensure_writable,
    load_topology,
    parse_duration_option,
    print_notice,
    print_result,
    resolve_target,
    update_status_line,
)
from meshlab.commands.screen import format_screen

if TYPE_CHECKING:
    from meshlab.incident.collect.observe.observer import Progress
    from meshlab.model import Timeline

RecordingDuration = Annotated[
    str | None, typer.Option("--for", metavar="DURATION", help="how long to record (default: until Ctrl-C)")
]
Folder = Annotated[Path, typer.Option("--output", "-o", help="output directory")]
Interval = Annotated[str, typer.Option("--interval", help="time between probes")]
LOG_INTERVAL_S = 20.0


def observe(
    spec: Spec,
    seconds: RecordingDuration = None,
    output: Folder = Path("incident"),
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
    output: Folder = Path("incident"),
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
