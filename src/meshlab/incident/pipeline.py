"""The incident pipeline: collect, parse, align clocks, store, detect, graph, episodes, rank, advise.

Each stage reads only the results of earlier ones. The reports are rendered from the folder written here.
"""

import json
import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any

from meshlab.base.folders import recover_folder, stage_folder
from meshlab.base.formats import check_document
from meshlab.base.parsing import read_json
from meshlab.importers.snapshot import Snapshot
from meshlab.importers.snapshot.storage import save_snapshot
from meshlab.incident.catalogue.table import Catalogue, load_catalogue
from meshlab.incident.changes.baseline import BASELINE_FILE, load_baseline
from meshlab.incident.changes.triggers import add_changes
from meshlab.incident.collect.files.earlier import EarlierEvidence
from meshlab.incident.collect.files.store import (
    INDEX_FILE,
    LOGS_FOLDER,
    SOURCES,
    STATEMENT_FILE,
    is_incident_folder,
)
from meshlab.incident.collect.observe.samples import WatchSamples, read_samples
from meshlab.incident.detect.alerts import list_alert_periods
from meshlab.incident.detect.capture import Capture, capture_state
from meshlab.incident.detect.chains.clock_offsets import list_offset_warnings
from meshlab.incident.detect.chains.outages import detect_outages
from meshlab.incident.detect.chains.readings import collect_readings
from meshlab.incident.detect.chains.replicas import build_histories
from meshlab.incident.detect.interface import Evidence, IncidentFinding, sort_in_log_order
from meshlab.incident.detect.metric_gaps import exclude_mixed_clusters
from meshlab.incident.detect.service_states import (
    derive_monitored_states,
    detect_monitored_failures,
    list_active_pods,
    list_scraped_pods,
)
from meshlab.incident.detect.signatures import scan
from meshlab.incident.detect.state import (
    find_machines_without_logs,
    list_leader_history,
    read_logged_periods,
    summarize_members,
    summarize_seals,
)
from meshlab.incident.detect.table import detect_findings, sort_findings
from meshlab.incident.detect.timeline import build_observed_timeline
from meshlab.incident.diagnosis import diagnose
from meshlab.incident.edits.applying import apply_edits, apply_saved_edits
from meshlab.incident.edits.statement import is_statement, read_statement
from meshlab.incident.edits.storage import carry_edits, find_statement, load_edits, stage_statement
from meshlab.incident.episodes.baseline import Baseline
from meshlab.incident.episodes.entries import add_entries
from meshlab.incident.episodes.log_digests import digest_failing_logs
from meshlab.incident.episodes.scope import seconds
from meshlab.incident.episodes.selection import convert_to_episode, select
from meshlab.incident.graph.alerts import Alert, select_focus
from meshlab.incident.graph.causes import add_findings, diagnose_objects
from meshlab.incident.graph.clients import Clients
from meshlab.incident.graph.interface import ObjectDiagnosis
from meshlab.incident.graph.logs import LogIndex, LogStore
from meshlab.incident.graph.objects import ObjectIndex
from meshlab.incident.graph.subjects import Subjects
from meshlab.incident.impact.client_failures import find_client_failures
from meshlab.incident.record import (
    HEADER_FILE,
    INTERRUPTED_NOTE,
    SAMPLES_FILE,
    TOPOLOGY_FILE,
    Incident,
    analyse_samples,
    begin_recording,
    find_recorded_profile,
    find_recorded_topology,
    get_applied_zones,
    get_metadata,
    get_requested_period,
    is_masked_by_this_release,
    mark_as_masked,
    read_file_sizes,
    read_incident_header,
    read_stored_settings,
)
from meshlab.incident.report.from_logs.user_impact import add_user_impact, apply_stated_impact
from meshlab.incident.serialization import from_json, to_json
from meshlab.incident.series.selection import select_shifts
from meshlab.incident.store.documents import TABLE_FORMAT, are_zones_outdated
from meshlab.incident.store.events import iter_evidence_rows
from meshlab.incident.store.folder import (
    check_destination,
    commit_analysis,
    describe_consent,
    inherit_notes,
    list_regular_files,
    replace_copies,
)
from meshlab.incident.store.ingest import (
    IngestResult,
    Progress,
    find_chats,
    ingest,
    require_lines_in_window,
    require_stored_input,
    summarize_ingest,
)
from meshlab.incident.store.lines import read_original_lines
from meshlab.incident.store.rows import UNBOUNDED_WINDOW, EvidenceRow, sort_rows
from meshlab.incident.store.samples import build_recording_metadata, correct_epoch, select_recording
from meshlab.incident.store.snapshot import assemble
from meshlab.incident.store.spans import read_log_spans
from meshlab.incident.store.templates import build_templates
from meshlab.incident.store.topology import build_provisional_topology, derive_topology
from meshlab.incident.summary.records import Summary
from meshlab.model import InputError, Timeline, Topology
from meshlab.model.spec import load_stored

SUMMARY_FILE = "gathered.json"
FORMAT = "meshlab-gathered-1"
_ALL_MESSAGES = (0.0, 2.0**33)
"""A finite period, because a chat of several days is not stored for an unbounded one."""
_EMPTY_TIMELINE = Timeline("observed", 0.0)
MAX_LISTED_LINES = 20
"""The number of unparsed lines per file whose line numbers are stored."""
_REINGEST_HINT = "read the files again: meshlab incident ingest"


@dataclass(frozen=True)
class PipelineResult:
    """An analysed incident with its findings and its summary."""

    incident: Incident
    findings: tuple[IncidentFinding, ...]
    summary: Summary
    snapshot: Snapshot = field(default_factory=Snapshot, compare=False, repr=False)

    def to_dict(self) -> dict[str, Any]:
        """Return the JSON summary of the inputs, the findings and the cluster state."""
        return dict(to_json(self.summary))


def analyse_files(
    paths: Sequence[str | Path],
    folder: Path,
    *,
    topology: Topology | None = None,
    aliases: Mapping[str, str] | None = None,
    zone: str = "",
    year: int | None = None,
    period: tuple[float, float] = UNBOUNDED_WINDOW,
    name: str = "",
    progress: Progress | None = None,
    at: float | None = None,
    rules: str | Path | Sequence[str | Path] | None = None,
    about: str | None = None,
    baseline: Snapshot | None = None,
    alert: Alert | None = None,
    file_zones: Mapping[str, str] | None = None,
    overwrite: bool = False,
    require_input: bool = True,
) -> PipelineResult:
    """Diagnose files, folders, archives or standard input, and store the incident in `folder`.

    If the folder has an incident, the files are added to its evidence, and its `StoredSettings` are the defaults.
    Otherwise those of an incident folder among `paths` are. That folder's notes and edits are copied too.
    A statement among `paths`, or at the top of one of them, is stored and applied. See `ingest` for the parameters
    not listed here.

    Parameters
    ----------
    aliases
        Machine names by the addresses or IDs under which the logs mention them.
    period
        Limit findings and episodes to this period (Unix seconds). Names, clocks, the state at capture and the
        baseline of normal messages still come from all lines, and lines without a timestamp always count.
        It also selects the messages that are stored of a chat export.
    at
        Select the episode at this time (Unix seconds) instead of the ongoing or most severe one.
    rules
        Files or directories with additional fault signatures.
    about
        Diagnose only this namespace or object, and what it depends on.
    baseline
        An earlier snapshot, with which the capture is compared. The folder keeps a copy.
    alert
        The symptom to explain. It supplies the defaults of `about` and `at`.
    file_zones
        Read stored evidence again with these zones of files, instead of the statement's. Its chats are not cut again.
    overwrite
        Replace files that the user has edited, and keep backups.
    require_input
        Refuse `paths` if nothing of them can be stored.

    Raises
    ------
    InputError
        No input is readable or within the period, a rule is invalid, or `folder` holds other data. Nothing changes.
    """
    catalogue = load_catalogue(rules)
    statement = find_statement(list(map(Path, paths)))
    inputs = [Path(path) for path in paths if not is_statement(Path(path))]
    with stage_folder(folder) as stage:
        check_destination(folder, inputs)
        origins = list(filter(is_incident_folder, inputs))
        for path in (folder, *origins):
            load_edits(path)  # Invalid edits are refused before anything changes.
        base = origins[0] if origins and not (folder / HEADER_FILE).exists() else folder
        earlier = EarlierEvidence(stage)
        stored = read_stored_settings(base)
        if base != folder:
            stored = replace(stored, name="")
            baseline = load_baseline(base) if baseline is None else baseline
        topology = topology or stored.topology or find_recorded_topology(inputs)
        aliases = {**stored.aliases, **(aliases or {})}
        zone, year, name = zone or stored.zone, year or stored.year, stored.name or name or folder.name
        if not (inputs or earlier.copies) and topology is None:
            hint = "pass the cluster that had the incident"
            raise InputError.single("--spec", "is needed without evidence", hint)
        if baseline is not None:
            save_snapshot(baseline, stage.path / BASELINE_FILE)
        if statement:
            stage_statement(stage, statement)
        own = find_statement([stage.path]) or find_statement([folder])
        stated = read_statement(own) if own else None
        chat_period = (seconds(stated.start), seconds(stated.end)) if stated else None
        if file_zones is not None:
            chat_period = _ALL_MESSAGES
        elif stated:
            file_zones = stated.file_zones
        ingested = ingest(
            inputs,
            stage.path,
            topology=topology,
            aliases=aliases,
            zone=zone,
            year=year,
            progress=progress,
            requested=period,
            stated=chat_period,
            file_zones=file_zones,
            destination=folder,
            earlier=earlier,
        )
        # An incident folder need not have any evidence.
        if require_input and not statement and (inputs != origins or (inputs and ingested.skipped_inputs)):
            require_stored_input(ingested, inputs)
        if period != UNBOUNDED_WINDOW:
            require_lines_in_window(ingested, period)
        options = {"designed": topology is not None, "map": aliases, "zone": zone, "year": year}
        if period != UNBOUNDED_WINDOW:
            options["within"] = [end if math.isfinite(end) else None for end in period]
        if ingested.zones.stated:
            options["file_zones"] = dict(ingested.zones.stated)
        if about is not None:
            options["about"] = about
        if alert is not None:
            options["alert"] = alert
        profile = find_recorded_profile(inputs) or stored.profile
        metadata = {"asked": options, **({"profile": profile} if profile else {})}
        # A stored chat is never cut, and one of an earlier release may be whole.
        if is_masked_by_this_release(folder) or not find_chats(earlier.copies.values()):
            metadata = mark_as_masked(metadata)
        base_incident = Incident(
            name,
            topology or build_provisional_topology(ingested.names, name),
            _EMPTY_TIMELINE,
            not_collected=tuple(f"{skipped.name} {skipped.reason}" for skipped in ingested.not_read),
            about=metadata,
        )
        baseline = load_baseline(folder) if baseline is None else baseline
        result = _analyse(
            ingested, base_incident, catalogue, has_spec=topology is not None, at=at, earlier=baseline
        )
        inherit_notes(stage, origins)
        carry_edits(stage, [path / SUMMARY_FILE for path in (*origins, folder)], result.summary)
        if stated:
            # A statement that does not fit the cluster or the evidence is refused before anything changes.
            edited = apply_edits(result.summary, (stated,), result.incident.topology, select_edited=True)
            apply_stated_impact(result.incident, edited)
        if topology is not None and topology is stored.topology and base == folder:
            (stage.path / TOPOLOGY_FILE).unlink()  # The stored spec keeps the user's comments.
        commit_analysis(stage, overwrite=overwrite)
        return _locate(result, folder, select_edited=at is None)


def _locate(result: PipelineResult, folder: Path, *, select_edited: bool = True) -> PipelineResult:
    """Return a committed analysis with the path and the edits of its folder."""
    summary = apply_saved_edits(result.summary, folder, select_edited=select_edited)
    return replace(result, incident=replace(result.incident, folder=folder), summary=summary)


def has_outdated_zones(folder: Path) -> bool:
    """Return whether the zones of files in a folder's statement have been edited since its evidence was read."""
    is_analysed = (folder / SUMMARY_FILE).is_file() and not (folder / SAMPLES_FILE).exists()
    if not (is_analysed and is_statement(folder / STATEMENT_FILE)):
        return False
    applied = get_applied_zones(get_metadata(read_incident_header(folder)))
    stated = read_statement(folder / STATEMENT_FILE).file_zones
    return are_zones_outdated(applied, stated, list_regular_files(folder / SOURCES))


def analyse_recording(
    folder: Path,
    topology: Topology,
    name: str = "",
    *,
    notes: str = "",
    not_collected: Sequence[str] = (),
    about: Mapping[str, Any] | None = None,
    overwrite: bool = False,
) -> Incident:
    """Build an incident from the ``samples.jsonl`` and ``logs/`` of a recording.

    Raises
    ------
    InputError
        The samples file is corrupt, or an edited file would be replaced without `overwrite`.
    """
    samples = read_samples(folder / SAMPLES_FILE)
    if not (folder / HEADER_FILE).exists():
        begin_recording(folder, topology, name or folder.name, about or {})
    file_sizes = read_file_sizes(folder)
    with stage_folder(folder) as stage:
        ingested = ingest([folder], stage.path, topology=topology, destination=folder)
        # An empty log is not missing evidence, and the collectors have already reported their own failures.
        unread = (f"{file.name} {file.reason}" for file in ingested.not_read if file_sizes.get(file.name))
        missing = tuple(dict.fromkeys((*not_collected, *unread)))
        metadata = mark_as_masked({**(about or {}), "read": file_sizes, "ranked_by": "rules"})
        base_incident = Incident(
            name or folder.name, topology, _EMPTY_TIMELINE, notes=notes, not_collected=missing, about=metadata
        )
        result = _analyse(ingested, base_incident, load_catalogue(), samples=samples)
        carry_edits(stage, [folder / SUMMARY_FILE], result.summary)
        replace_copies(stage, overwrite=overwrite)
        commit_analysis(stage, overwrite=overwrite, hint=describe_consent(folder))
        return _locate(result, folder).incident


def read_incident(folder: Path, *, overwrite: bool = False) -> Incident:
    """Load an incident. A recording is analysed again if it was interrupted or its files have changed.

    With `overwrite`, so is one that a release up to 0.7.0 analysed, whose episodes ignore what the probes showed.

    Raises
    ------
    InputError
        The folder is not an incident, or one of its files cannot be read. See also `analyse_recording`.
    """
    header = read_incident_header(folder)
    if header.get("unfinished"):
        topology = load_stored(folder / TOPOLOGY_FILE)
        name = str(header.get("name", folder.name))
        return analyse_recording(
            folder,
            topology,
            name,
            not_collected=(INTERRUPTED_NOTE,),
            about=get_metadata(header),
            overwrite=overwrite,
        )
    incident = Incident.load(folder)
    if not (folder / SAMPLES_FILE).is_file():
        return incident
    is_current = "names" in incident.about and incident.about.get("read") == read_file_sizes(folder)
    if is_current and (incident.about.get("ranked_by") or not overwrite):
        return incident
    missing = [note for note in incident.not_collected if not note.startswith(f"{LOGS_FOLDER}/")]
    return analyse_recording(
        folder,
        incident.topology,
        incident.name,
        notes=incident.notes,
        not_collected=missing,
        about=incident.about,
        overwrite=overwrite,
    )


def _analyse(
    ingested: IngestResult,
    base_incident: Incident,
    catalogue: Catalogue,
    *,
    has_spec: bool = True,
    samples: WatchSamples | None = None,
    at: float | None = None,
    earlier: Snapshot | None = None,
) -> PipelineResult:
    """Run the stages that follow the store, and stage the result. `base_incident` supplies the name and options."""
    folder = ingested.folder
    cluster = base_incident.topology
    within = get_requested_period(base_incident)
    samples, recording_notes = (samples, []) if samples else select_recording(ingested, cluster, has_spec)

    stored_rows, metrics_notes = exclude_mixed_clusters(
        sort_rows(iter_evidence_rows(folder, fold_bursts=True))
    )
    all_evidence = Evidence(stored_rows, cluster, ingested.names, scan(folder, catalogue))
    status_rows = sort_in_log_order(row for row in all_evidence.rows if "capture" in row.keys)
    snapshot = assemble(ingested.objects, ingested.not_read, ingested.names, status_rows)
    capture = capture_state(snapshot, all_evidence, ingested.captured_at, ingested.not_read)
    evidence = _limit_to_period(all_evidence, capture, within)
    log_findings = detect_findings(evidence)
    messages = [
        template for template in build_templates(folder) if not samples or template.file != samples.source
    ]
    objects = ObjectIndex(capture)
    logs = LogIndex(objects, all_evidence, LogStore(folder, ingested.sources, messages))
    samples = samples and correct_epoch(samples, evidence.rows)
    readings = collect_readings(folder, all_evidence, logs.find, messages, samples)
    replicas = build_histories(readings, capture, within)
    log_findings = tuple(detect_outages(replicas, log_findings, evidence))
    alerts = list_alert_periods(evidence)
    monitored = derive_monitored_states(evidence, alerts)
    log_findings += tuple(detect_monitored_failures(monitored, alerts, log_findings))
    options = base_incident.about.get("asked", {})
    focus = select_focus(options.get("about"), options.get("alert"), Clients(objects, logs))
    failing = ObjectDiagnosis()
    if not samples and not within[1] < capture.at:
        following = {replica.source.name for replica in replicas if replica.is_following}
        failing = diagnose_objects(objects, logs, all_evidence, catalogue, following)
        failing = focus.limit(failing) if focus else failing
        log_findings = tuple(add_findings(failing, log_findings, capture.at, evidence))
    # The probes of a recording show directly whether each program works.
    log_findings = tuple(select_shifts(log_findings, () if samples else messages, logs, capture.at, within))
    subjects = Subjects(replace(capture, derived=failing.derived_checks), objects, logs)
    recording, recorded_findings = analyse_samples(samples, cluster) if samples else (None, [])
    all_findings = sort_findings((*log_findings, *recorded_findings))

    baseline = Baseline(messages, read_log_spans(folder), catalogue.is_harmless)
    diagnosis = diagnose(
        all_findings,
        all_evidence,
        subjects,
        failing,
        baseline,
        partial(read_original_lines, folder),
        within,
        focus,
        options.get("alert"),
        replicas,
        recording,
        recorded_findings,
    )

    tables = [name for name, counts in ingested.tallies.items() if TABLE_FORMAT in counts.formats]
    is_cut = within[1] < capture.at
    failing_logs = [] if is_cut else digest_failing_logs(logs, readings, replicas, failing)
    document = {
        **_summarize_evidence(ingested, base_incident, evidence, all_findings, has_spec),
        **diagnosis,
        "watched": samples.source if samples else None,
        "client_failures": find_client_failures(messages),
        "monitored_states": [state.to_dict() for state in monitored],
        "scraped_pods": list_scraped_pods(evidence),
        "clock_warnings": [*ingested.zone_warnings, *list_offset_warnings(readings, ingested.clocks, tables)],
        "failing_logs": failing_logs,
    }
    summary = from_json(Summary, document)
    summary = add_changes(summary, objects, all_evidence, ingested.sources, baseline=earlier, focus=focus)
    summary = add_entries(select(summary, at=at), ingested, alerts)
    named_rows = _resolve_member_ids(evidence, samples)
    if samples:
        metadata = build_recording_metadata(ingested, samples)
    else:
        leaders = [*list_active_pods(all_evidence), *list_leader_history(all_evidence)]
        metadata = {"gathered": True, "leaders": leaders}
    incident = replace(
        base_incident,
        topology=cluster if has_spec else derive_topology(ingested, snapshot, document["members"], cluster),
        timeline=build_observed_timeline(named_rows, log_findings, recording),
        rows=named_rows,
        findings=all_findings,
        not_collected=(*base_incident.not_collected, *recording_notes, *metrics_notes),
        about={**base_incident.about, **metadata},
    ).save(folder)
    if recording:
        from meshlab.incident.report.episode.probes import (
            list_observer_caveats,  # This imports the simulator.
        )

        notes = tuple(caveat.text for caveat in list_observer_caveats(cluster, recording))
        summary = replace(summary, observer_notes=notes)
    summary = add_user_impact(incident, summary)
    text = json.dumps(to_json(summary), indent=2, ensure_ascii=False)
    (folder / SUMMARY_FILE).write_text(text, encoding="utf-8")
    return PipelineResult(incident, all_findings, summary, snapshot)


def _limit_to_period(evidence: Evidence, capture: Capture, within: tuple[float, float]) -> Evidence:
    """Return the evidence of a period, including status checks that failed earlier and still fail."""
    if within == UNBOUNDED_WINDOW:
        return evidence
    failing = {location for check in capture.failing for location in check.proofs}

    def is_selected(row: EvidenceRow) -> bool:
        is_kept = row.evidence in failing or "sampled" in row.keys
        return row.t_lo <= within[1] and (row.t_hi + row.took >= within[0] or is_kept)

    matches = tuple(match for match in evidence.signature_matches if is_selected(match.row))
    return replace(evidence, rows=tuple(filter(is_selected, evidence.rows)), signature_matches=matches)


def _resolve_member_ids(evidence: Evidence, samples: WatchSamples | None) -> tuple[EvidenceRow, ...]:
    """Return the log rows with member ids replaced by machine names. Samples reach the timeline separately."""
    return tuple(
        row if (text := evidence.names.replace_ids(row.text)) == row.text else replace(row, text=text)
        for row in evidence.rows
        if not samples or row.source != samples.source
    )


def _summarize_evidence(
    ingested: IngestResult,
    base_incident: Incident,
    evidence: Evidence,
    all_findings: Sequence[IncidentFinding],
    has_spec: bool,
) -> dict[str, Any]:
    """Return the JSON summary of the input files and findings."""
    heard, members = read_logged_periods(ingested.folder), summarize_members(evidence)
    mentioned = {*heard, *(finding.component for finding in all_findings if finding.began)}
    machines = [machine.name for machine in base_incident.topology.machines] if has_spec else []
    return {
        "format": FORMAT,
        "name": base_incident.name,
        **summarize_ingest(ingested, get_requested_period(base_incident)),
        "not_understood": {
            path: [line for line, _ in tally.listed[:MAX_LISTED_LINES]]
            for path, tally in ingested.tallies.items()
            if tally.listed
        },
        "heard": heard,
        "silent": find_machines_without_logs(machines, members, mentioned),
        "findings": [finding.to_dict() for finding in all_findings],
        "members": members,
        "seals": summarize_seals(evidence),
    }


def load_summary(folder: Path) -> Summary | None:
    """Return the stored summary of a folder, or None if it holds no analysed incident.

    Raises
    ------
    InputError
        The summary is missing, invalid or in another format version.
    """
    recover_folder(folder)
    if not (folder / HEADER_FILE).exists():
        return None
    if (folder / SAMPLES_FILE).exists():
        read_incident(folder)
    if (
        not get_metadata(read_incident_header(folder)).keys() & {"gathered", "read"}
        and not (folder / INDEX_FILE).exists()
    ):
        return None
    document = read_json(folder / SUMMARY_FILE, _REINGEST_HINT)
    check_document("gathered", document, folder / SUMMARY_FILE)
    if not isinstance(document, dict) or document.get("format") != FORMAT:
        raise InputError.single(folder / SUMMARY_FILE, f"its format must be {FORMAT!r}", _REINGEST_HINT)
    if has_outdated_zones(folder):
        warning = (
            f"The statement's `files` changed after the evidence was read. To apply it, {_REINGEST_HINT}."
        )
        document["clock_warnings"] = [warning]
    try:
        summary = from_json(Summary, document)
        summary = summary if "episodes" in document else convert_to_episode(summary)
        return apply_saved_edits(select(summary, index=summary.episode), folder)
    except (AttributeError, KeyError, TypeError, ValueError) as error:
        reason = str(error) if isinstance(error, ValueError) else repr(error)
        raise InputError.single(
            folder / SUMMARY_FILE, f"has an invalid diagnosis: {reason}", _REINGEST_HINT
        ) from None
