"""The `triage`, `incident ingest` and `incident events` commands, which read saved logs into one timeline.

The diagnosis splits the logs into "episodes", periods of related symptoms, and describes one selected episode.
"""

from __future__ import annotations

import json
import math
import signal
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from datetime import datetime
from itertools import count
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Annotated, Any

import typer

from meshlab.base.errors import InputError
from meshlab.base.messages.sanitize import sanitize_text
from meshlab.commands.options import FromCluster, Json, Kubeconfig, OutputFolder, Overwrite, Timeout
from meshlab.commands.output import load_topology, print_notice, progress_bar
from meshlab.commands.snapshot import bind_context, parse_timeout
from meshlab.commands.strict import Problems, Strict

if TYPE_CHECKING:
    from meshlab.incident.summary.records import Summary

Folder = Annotated[Path, typer.Argument(metavar="FOLDER", help="incident directory")]
_PATHS_ARGUMENT = typer.Argument(
    metavar="PATH", help="files, folders, .zip and .tar archives; - is standard input"
)
Paths = Annotated[list[str], _PATHS_ARGUMENT]
OptionalSpec = Annotated[Path | None, typer.Option("--spec", help="the cluster's spec file")]
NameMappings = Annotated[
    list[str] | None,
    typer.Option("--map", metavar="NAME=MACHINE", help="map a name in the logs to a machine (repeatable)"),
]
Zone = Annotated[
    str, typer.Option("--zone", help="time zone for timestamps without one: +02:00, Europe/Berlin")
]
Year = Annotated[
    int | None, typer.Option("--year", min=1970, max=9998, help="year for timestamps without one")
]
Since = Annotated[
    str, typer.Option("--since", metavar="TIME", help="ignore earlier findings: 2h or 2026-11-28T03:00:00Z")
]
Until = Annotated[
    str, typer.Option("--until", metavar="TIME", help="ignore later findings; same format as --since")
]
At = Annotated[
    str,
    typer.Option(
        "--at", metavar="TIME", help="select the episode nearest to 2h (ago) or 2026-11-28T03:00:00Z"
    ),
]
Episode = Annotated[
    int | None, typer.Option("--episode", metavar="N", min=1, help="select an episode by number")
]
Rules = Annotated[
    list[Path] | None,
    typer.Option("--rules", metavar="DIR", help="your own fault rules in YAML (repeatable)"),
]
Baseline = Annotated[
    Path | None,
    typer.Option("--baseline", metavar="PATH", help="an earlier snapshot, to show what has changed"),
]
Verbose = Annotated[
    bool, typer.Option("--verbose", "-v", help="show the whole diagnosis instead of one screen")
]


def triage(
    paths: Annotated[list[str] | None, _PATHS_ARGUMENT] = None,
    spec: OptionalSpec = None,
    given: NameMappings = None,
    zone: Zone = "",
    year: Year = None,
    since: Since = "",
    until: Until = "",
    at: At = "",
    episode: Episode = None,
    rules: Rules = None,
    as_json: Json = False,
    verbose: Verbose = False,
    from_cluster: FromCluster = None,
    kubeconfig: Kubeconfig = None,
    talosconfig: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="with --from-cluster: also read Talos and its logs"),
    ] = None,
    timeout: Timeout = "2m",
    about: Annotated[
        str | None,
        typer.Option(metavar="NAME", help="diagnose only a namespace or object: shop, shop/api"),
    ] = None,
    baseline: Baseline = None,
    alert: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="start from an alert: Alertmanager's or Prometheus's JSON"),
    ] = None,
    prometheus: Annotated[
        str | None,
        typer.Option(metavar="URL", help="with --from-cluster: use this server, not the cluster's"),
    ] = None,
    propose: Annotated[
        bool, typer.Option("--propose", help="print a first statement of the incident, to correct and keep")
    ] = False,
    strict: Strict = False,
) -> None:
    """Show what is failing and why, keeping no files. Example: `meshlab triage saved`

    Reads saved logs and kubectl output, a snapshot, an incident directory, or with `--from-cluster` a running
    cluster. If nothing fails at capture, it shows the most severe episode in the logs.
    """
    from meshlab.commands.incidents.printing import print_diagnosis
    from meshlab.incident.graph.alerts import read_alert
    from meshlab.incident.loading import open_incident
    from meshlab.incident.report.from_logs.user_impact import apply_stated_impact

    options = _parse_ingest_options(spec, given, zone, year, since, until, rules) | _read_baseline(baseline)
    time = parse_selection_time(at, episode)
    if about is not None:
        options["about"] = about
    if alert is not None:
        options["alert"] = read_alert(alert)
    sources = list(map(Path, paths or ()))
    if from_cluster is None and (kubeconfig or talosconfig):
        raise InputError.single("triage", "--kubeconfig and --talosconfig need --from-cluster")
    if from_cluster is None and prometheus:
        raise InputError.single("triage", "--prometheus needs --from-cluster")
    if strict and propose:
        raise InputError.single("--strict", "cannot be combined with --propose", "use only one of them")
    if from_cluster is None and not sources:
        raise InputError.single("triage", "nothing to read", "pass files or folders, or --from-cluster")
    with temporary_folder() as folder:
        if from_cluster is not None:
            from meshlab.api.live.triage import save_evidence

            timeout_s = parse_timeout(timeout)
            cluster, binding = bind_context(kubeconfig, from_cluster, talos=talosconfig)
            cluster = options.get("topology", cluster)
            with progress_bar("reading the cluster") as update:
                saved = folder.with_name("cluster")
                sources.append(
                    save_evidence(
                        cluster,
                        binding,
                        saved,
                        timeout_s,
                        update,
                        about=about,
                        alert=alert,
                        prometheus=prometheus,
                    )
                )
        with _show_file_progress() as progress:
            stored, summary = open_incident(sources, folder, progress=progress, **options)
        shown = select_episode(summary, time, episode)
        if propose:
            from meshlab.api.incidents.incident import Incident
            from meshlab.incident.edits.storage import load_edits

            assert stored.folder is not None
            print(Incident(stored, shown, folder, 0, load_edits(stored.folder)).statement(), end="")
            return
        print_diagnosis(apply_stated_impact(stored, shown), as_json, verbose)
    if strict:
        _find_problems(summary).exit_if_any()


def _find_problems(summary: Summary) -> Problems:
    """Check the state at the end of the evidence, whichever episode is shown."""
    if summary.ongoing:
        return Problems(failed=["a fault is ongoing"])
    unchecked = [file.path for file in summary.unread]
    if summary.ongoing is None:
        unchecked.insert(0, "whether a fault is ongoing")
    return Problems(unchecked=unchecked)


def parse_selection_time(at: str, episode: int | None = None) -> float | None:
    """Return the Unix time of ``--at``, if it was given."""
    if at and episode:
        raise InputError.single("--episode", "cannot be combined with --at", "use only one of them")
    return parse_time_option("--at", at, from_logs=True) if at else None


def select_episode(summary: Summary, time: float | None, number: int | None = None) -> Summary:
    """Select an episode by Unix time or by number. If none includes that time, select the nearest and print a
    notice.
    """
    from meshlab.incident.episodes.selection import select
    from meshlab.incident.report.from_logs.summary import period

    if number:
        if number > (total := len(summary.episodes)):
            raise InputError.single("--episode", f"there is no episode {number}", f"these logs have {total}")
        return select(summary, index=number - 1)
    if time is None:
        return summary
    summary = select(summary, at=time)
    start, end = period(summary, 1.0)  # with a margin of one second
    if not start <= time <= end:
        print_notice("--at: showing a nearby episode, which does not include that time")
    return summary


@contextmanager
def _show_file_progress() -> Iterator[Callable[[str], None]]:
    """Count the files on one line of the terminal. Archives are streamed, so their total is unknown."""
    file_counter = count(1)
    with progress_bar("reading files") as update:
        yield lambda name: update(next(file_counter), 0, sanitize_text(name[-40:], single_line=True))


@contextmanager
def temporary_folder() -> Iterator[Path]:
    """Yield a temporary directory that is deleted afterwards, even on SIGTERM or SIGHUP."""

    def exit_on_signal(number: int, _: object) -> None:
        raise SystemExit(128 + number)  # the shell's exit status for a signal

    # Leave signals alone if nohup or a parent process has changed their handling.
    signals = [signal.SIGTERM]
    if sys.platform != "win32":
        signals.append(signal.SIGHUP)
    handled_signals = [signum for signum in signals if signal.getsignal(signum) is signal.SIG_DFL]
    for signum in handled_signals:
        signal.signal(signum, exit_on_signal)
    try:
        with TemporaryDirectory(prefix="meshlab-") as folder:
            yield Path(folder) / "incident"
    finally:
        for signum in handled_signals:
            signal.signal(signum, signal.SIG_DFL)


@contextmanager
def open_masked(folder: Path) -> Iterator[Path]:
    """Yield an incident folder, or a temporary masked copy if an earlier release has left secrets in it."""
    from meshlab.incident.remasking import mask_again

    with temporary_folder() as scratch:
        yield mask_again(folder, scratch)


def ingest(
    paths: Paths,
    output: OutputFolder = Path("incident"),
    spec: OptionalSpec = None,
    given: NameMappings = None,
    zone: Zone = "",
    year: Year = None,
    since: Since = "",
    until: Until = "",
    at: At = "",
    rules: Rules = None,
    as_json: Json = False,
    verbose: Verbose = False,
    baseline: Baseline = None,
    overwrite: Overwrite = False,
) -> None:
    """Import logs and support bundles into one timeline. Example: `meshlab incident ingest saved.zip`

    If the output directory has an incident, the files are added to its evidence.
    """
    from meshlab.commands.incidents.printing import print_diagnosis
    from meshlab.incident.collect.files.store import is_incident_folder
    from meshlab.incident.pipeline import analyse_files
    from meshlab.incident.report.from_logs.user_impact import apply_stated_impact

    options = _parse_ingest_options(spec, given, zone, year, since, until, rules) | _read_baseline(baseline)
    time = parse_selection_time(at)
    is_added = is_incident_folder(output)
    with _show_file_progress() as progress:
        result = analyse_files(paths, output, at=time, progress=progress, overwrite=overwrite, **options)
    summary = apply_stated_impact(result.incident, select_episode(result.summary, time))
    outcome = "added to the incident in" if is_added else "the incident is in"
    print_diagnosis(
        summary, as_json, verbose, [f"{outcome} {output}: meshlab incident {output} --report report.html"]
    )


def events(
    folder: Folder,
    as_json: Annotated[bool, typer.Option("--json", help="print one JSON object per line")] = False,
) -> None:
    """List an incident's events in time order. Example: `meshlab incident events incident`

    A line without a timestamp follows the preceding line of its file.
    """
    with open_masked(folder) as masked:
        _print_events(masked, as_json)


def _print_events(folder: Path, as_json: bool) -> None:
    from meshlab.incident.pipeline import read_incident
    from meshlab.incident.record import SAMPLES_FILE
    from meshlab.incident.store.events import iter_events

    if (folder / SAMPLES_FILE).exists():
        read_incident(folder)
    for event in iter_events(folder):
        if as_json:
            print(json.dumps(event, ensure_ascii=False))
            continue
        timestamp = ""
        if event["from"] and event["to"]:
            earliest, latest = (datetime.fromisoformat(event[end]) for end in ("from", "to"))
            timestamp = (
                (earliest + (latest - earliest) / 2).isoformat(" ", "milliseconds").removesuffix("+00:00")
            )
        print(
            sanitize_text(
                f"{timestamp:23}  {event['component']:12}  {event['text']}  [{event['file']}:{event['line']}]"
            )
        )


def _read_baseline(path: Path | None) -> dict[str, Any]:
    from meshlab.importers.snapshot.files import read_snapshot

    return {"baseline": read_snapshot(path)} if path else {}


def _parse_ingest_options(
    spec: Path | None,
    mappings: Sequence[str] | None,
    zone: str,
    year: int | None,
    since: str,
    until: str,
    rules: Sequence[Path] | None,
) -> dict[str, Any]:
    """Validate the options before anything is written. Return the given ones as `analyse_files` arguments."""
    options = {
        "aliases": _parse_name_mappings(mappings or ()),
        "period": parse_time_window(since, until) if since or until else None,
        "topology": load_topology(spec) if spec else None,
        "zone": zone,
        "year": year,
        "rules": rules,
    }
    return {name: value for name, value in options.items() if value}


def _parse_name_mappings(mappings: Sequence[str]) -> dict[str, str]:
    """Parse the NAME=MACHINE values of ``--map``."""
    pairs = [mapping.partition("=") for mapping in mappings]
    for name, separator, machine in pairs:
        if not (name and separator and machine):
            raise InputError.single(
                "--map", f"invalid mapping {name + separator + machine!r}", "NAME=MACHINE"
            )
    return {name: machine for name, _, machine in pairs}


def parse_time_option(option: str, text: str, *, from_logs: bool = False) -> float:
    """Return the Unix time of a timestamp, or of a duration before now.

    Set `from_logs` for a time that the user copies from meshlab's output. It may then omit the zone, which
    means UTC, and may lie in the future, because a machine's clock can be wrong.
    """
    from meshlab.base.units import UnitError, parse_with_unit
    from meshlab.incident.parse.timestamps import parse_go_timestamp

    hint = "for example 2h, 90m, or 2026-11-28T03:00:00Z"
    now = time.time()
    try:
        ago_s = parse_with_unit(text, "duration")
        if ago_s <= 0:
            raise InputError.single(option, f"must be a positive duration, got {text}", hint)
        return now - ago_s
    except UnitError:
        timestamp = parse_go_timestamp(text)
    if timestamp is None:
        raise InputError.single(option, f"{text!r} is not a duration or timestamp", hint)
    if timestamp.lacks and not from_logs:
        raise InputError.single(option, f"{text!r} has no time zone", hint)
    if timestamp.seconds > now and not from_logs:
        raise InputError.single(option, f"{text} is in the future", hint)
    return timestamp.seconds


def parse_time_window(since: str, until: str) -> tuple[float, float]:
    """Return ``--since`` and ``--until`` as Unix times. An omitted bound is infinite."""
    begin = parse_time_option("--since", since) if since else -math.inf
    end = parse_time_option("--until", until) if until else math.inf
    if end <= begin:
        raise InputError.single("--until", f"{until} is not after {since}", "--since must be earlier")
    return begin, end
