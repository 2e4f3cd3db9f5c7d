"""The `observe` and `incident watch` commands. Both record a live cluster; `watch` also analyses it as it runs."""

from __future__ import annotations

import json
from math import inf
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from meshlab.commands.incidents.ongoing import Ongoing, ended, kept
from meshlab.commands.incidents.recording import Watching
from meshlab.commands.output import Json, Spec, TargetName, answer, ready, say, span, target_of, topology_of
from meshlab.model.units import duration
from meshlab.views.text_table import text_table as table

if TYPE_CHECKING:
    from meshlab.incident.collect.observe.observer import Progress
    from meshlab.model import Timeline

Seconds = Annotated[
    str | None, typer.Option("--for", metavar="DURATION", help="how long to record (default: until Ctrl-C)")
]
Folder = Annotated[Path, typer.Option("--output", "-o", help="output directory")]
Interval = Annotated[str, typer.Option("--interval", help="time between probes")]


def observe(
    spec: Spec,
    seconds: Seconds = None,
    output: Folder = Path("incident"),
    interval: Interval = "500ms",
    target: TargetName = "embedded",
    as_json: Json = False,
) -> None:
    """Record the health of a running cluster. Example: `meshlab observe cluster.yaml --for 90s`

    Ctrl-C stops and saves the recording.
    """
    with Watching() as progress:
        timeline = _watched(spec, seconds, output, interval, target, progress)
    answer(timeline.to_dict(), as_json, _seen(timeline, output))


def watch(
    spec: Spec,
    seconds: Seconds = None,
    output: Folder = Path("incident"),
    interval: Interval = "500ms",
    target: TargetName = "embedded",
    as_json: Annotated[bool, typer.Option("--json", help="print each change as one line of JSON")] = False,
) -> None:
    """Follow an incident live, with likely causes and advice. Example: `meshlab incident watch cluster.yaml`

    Works even if the whole cluster is unreachable. Ctrl-C stops and saves the recording.
    """
    with Ongoing(output, as_json=as_json) as progress:
        timeline = _watched(spec, seconds, output, interval, target, progress, anyway=True)
    if as_json:
        print(json.dumps(ended(output)))
    else:
        answer(None, False, _seen(timeline, output))


def _watched(
    spec: Path,
    seconds: str | None,
    output: Path,
    interval: str,
    target: str,
    shown: Progress,
    *,
    anyway: bool = False,
) -> Timeline:
    from meshlab.incident.record import SAMPLES
    from meshlab.incident.watch import watch as watch_live
    from meshlab.live.omni.reach import management_call

    duration_s = inf if seconds is None else span("--for", seconds, "for example 90s, 10min")
    interval_s = span("--interval", interval, "for example 500ms")
    topology = topology_of(spec)
    live_target = target_of(target, topology)
    ready(output, folder=True)
    try:
        return watch_live(
            topology,
            live_target,
            output,
            seconds=duration_s,
            interval_s=interval_s,
            omni=management_call(live_target),
            anyway=anyway,
            progress=shown,
        ).timeline.shifted(0.0)
    except KeyboardInterrupt:
        # Either a second Ctrl-C during log collection, or a first one before any sample was taken.
        if (output / SAMPLES).exists():
            say(kept(output))
        raise


def _seen(timeline: Timeline, output: Path) -> str:
    """List the unhealthy periods and the location of the recording."""
    from meshlab.incident.collect.observe.observed import about_the_observer

    rows = [
        [i.component, i.state.value, f"{i.start:.1f} s", duration(i.length), i.cause]
        for i in timeline.intervals
        if i.state.value != "up"
    ]
    text = (
        table("unhealthy periods", ["component", "state", "from", "for", "cause"], rows)
        if rows
        else "everything was up"
    )
    return "\n".join([text, *about_the_observer(timeline), kept(output)])
