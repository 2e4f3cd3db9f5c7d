"""The `incident collect` command: save logs and state from the live systems before they are rotated away."""

from __future__ import annotations

import json
import shlex
from collections import defaultdict
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from meshlab.base.environment.extras import require_modules
from meshlab.base.errors import InputError, LiveError
from meshlab.base.folders import hold_folder, stage_folder
from meshlab.base.messages.sanitize import format_count, join_truncated
from meshlab.base.units import humanize_bytes
from meshlab.commands.capacity.inputs import Headers, Selector, build_prometheus_client
from meshlab.commands.incidents.evidence import parse_time_option
from meshlab.commands.options import Json, OutputFolder, Spec, TargetName, Verbose
from meshlab.commands.output import load_topology, print_result, resolve_target, show_activity
from meshlab.commands.screen import format_screen

if TYPE_CHECKING:
    from meshlab.incident.collect.collection import CollectedEvidence


def collect(
    spec: Spec,
    since: Annotated[
        str,
        typer.Option(metavar="TIME", help="period to collect: 2h, 90m, or a time: 2026-11-28T03:00:00Z"),
    ] = "2h",
    output: OutputFolder = Path("bundle"),
    target: TargetName = "embedded",
    prometheus: Annotated[str, typer.Option(metavar="URL", help="Prometheus server to query")] = "",
    headers: Headers = None,
    selector: Selector = "",
    local_files: Annotated[
        list[Path] | None,
        typer.Option("--add", metavar="FILE", help="also include this file, such as a Vault audit log"),
    ] = None,
    as_json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Collect logs and state from the cluster. Example: `meshlab incident collect cluster.yaml --since 2h`

    Read-only; finishes within a minute even if machines are unreachable. Secrets are masked before writing.
    """
    from meshlab.incident.collect.collection import MANIFEST
    from meshlab.incident.collect.collection import collect as collect_evidence
    from meshlab.incident.collect.systems import open_live_sources

    start = parse_time_option("--since", since)
    client = build_prometheus_client(prometheus, headers, selector)
    topology = load_topology(spec)
    live_target = resolve_target(target, topology)
    require_modules("boto3", "grpc")
    with hold_folder(output):
        if any(output.iterdir()):
            message = "directory is not empty; its files would be mistaken for evidence"
            raise InputError.single(output, message, "choose a new directory")
        with (
            open_live_sources(
                topology, live_target, start, prometheus=client or "", local_files=tuple(local_files or ())
            ) as sources,
            show_activity("collecting"),
            stage_folder(output) as stage,
        ):
            evidence = replace(collect_evidence(sources, stage.path), folder=output)
            stage.commit()
    if not evidence.files:
        raise LiveError(f"nothing could be collected; see {output / MANIFEST} for the reasons")
    print_result(
        json.loads((output / MANIFEST).read_text(encoding="utf-8")),
        as_json,
        "" if as_json else _summarize_collection(evidence, spec, verbose),
    )


def _summarize_collection(evidence: CollectedEvidence, spec: Path, verbose: bool) -> str:
    """Summarize the manifest, with one row per source, outcome and reason. Failures come first."""
    from meshlab.incident.collect.collection import FetchOutcome

    sources = list(dict.fromkeys(result.holder for result in evidence.results))
    outcomes = list(FetchOutcome)
    groups: dict[tuple[str, str, str], list[int]] = defaultdict(list)
    for result in sorted(
        evidence.results, key=lambda result: (sources.index(result.holder), outcomes.index(result.outcome))
    ):
        groups[result.holder, result.outcome.value, result.why].append(result.size)
    rows = [
        [source, outcome, str(len(sizes)), humanize_bytes(sum(sizes)) if any(sizes) else "", reason]
        for (source, outcome, reason), sizes in groups.items()
    ]
    successes = (FetchOutcome.GOT, FetchOutcome.EMPTY)
    rows.sort(key=lambda row: row[1] in successes)
    answer = f"Collected {format_count(len(evidence.files), 'file')} in {evidence.folder}."
    if incomplete := dict.fromkeys(source for source, outcome, _ in groups if outcome not in successes):
        answer += f" Evidence is missing from {join_truncated(incomplete, 5)}."
    ingest = shlex.join(["meshlab", "incident", "ingest", str(evidence.folder), "--spec", str(spec)])
    return format_screen(
        [answer],
        ["source", "outcome", "items", "size", "reason"],
        rows,
        verbose=verbose,
        closing=[f"Next: {ingest}"],
    )
