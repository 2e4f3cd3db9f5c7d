"""Read an incident of an earlier release with today's masking, without changing its folder.

If the folder has nothing that this release would hide, it is used as it is. Otherwise a copy is analysed again.
"""

import json
import logging
import shutil
from collections.abc import Collection
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from zipfile import ZipFile, is_zipfile

from meshlab.base.folders import explain_write_errors, recover_folder
from meshlab.base.parsing import read_json
from meshlab.incident.changes.baseline import BASELINE_FILE, load_baseline
from meshlab.incident.collect.files.earlier import read_index
from meshlab.incident.collect.files.masking.copies import copy_masked, has_secret, mask_bytes
from meshlab.incident.collect.files.store import (
    INDEX_FILE,
    LOGS_FOLDER,
    SAMPLES_FILE,
    SOURCES,
    STATEMENT_FILE,
    hash_file,
    is_incident_folder,
)
from meshlab.incident.episodes.scope import seconds
from meshlab.incident.pipeline import SUMMARY_FILE, analyse_files, read_incident
from meshlab.incident.record import (
    FINDINGS_FILE,
    HEADER_FILE,
    ROWS_FILE,
    TIMELINE_FILE,
    Incident,
    get_requested_period,
    is_masked_by_this_release,
    read_incident_header,
)
from meshlab.incident.store.folder import (
    EDITS_FILE,
    NOTES_FILE,
    TOPOLOGY_FILE,
    list_regular_files,
    read_source_digests,
)
from meshlab.incident.store.ingest import find_chats
from meshlab.incident.store.store import ENTRIES_FILE

_LOG = logging.getLogger(__name__)
DERIVED_FILES = (SUMMARY_FILE, FINDINGS_FILE, ROWS_FILE, TIMELINE_FILE)
_RECORDED_FILES = (SAMPLES_FILE, LOGS_FOLDER)


def mask_again(folder: Path, scratch: Path) -> Path:
    """Return the folder from which to read an incident: `folder` itself, or a masked copy below `scratch`.

    Raises
    ------
    InputError
        The incident cannot be read, or the copy cannot be written.
    """
    recover_folder(folder)
    if not (is_incident_folder(folder) and (folder / HEADER_FILE).is_file()):
        return folder
    if is_masked_by_this_release(folder) or read_incident_header(folder).get("unfinished"):
        return folder  # Reading an unfinished recording analyses it.
    copy = scratch / folder.resolve().name
    with explain_write_errors(copy):
        sources = read_index(folder)[0]
        chats = find_chats(source for source in sources if source.path.is_file())
        # If the user has removed a secret from a source file, the derived files may still contain it.
        is_intact = bool(sources) and all(hash_file(source.path) == source.digest for source in sources)
        scanned = [HEADER_FILE, SOURCES, *_RECORDED_FILES, *(() if is_intact else DERIVED_FILES)]
        has_secrets = any(has_secret(folder / name) for name in _list_files(folder, scanned))
        has_secrets = has_secrets or any(mask_bytes(data) != data for data in _read_baseline(folder).values())
        if not (has_secrets or chats):
            return folder
        _write_masked_copy(folder, copy, chats)
    if not has_secrets and read_source_digests(copy) == read_source_digests(folder):
        shutil.rmtree(copy)
        return folder
    _LOG.warning(
        "%s has secrets or chat messages that this release hides, so a masked copy is read. "
        "To keep or share one, run: meshlab incident ingest %s -o NEW",
        folder,
        folder,
    )
    return copy


def get_stored_options(incident: Incident) -> dict[str, Any]:
    """Return the arguments of `analyse_files` that an incident was created with.

    They are stored under ``"asked"``. ``"designed"`` means that the topology came from a spec, not from the logs.
    """
    options = incident.about.get("asked", {})
    return {
        "topology": incident.topology if options.get("designed", True) else None,
        "aliases": options.get("map"),
        "zone": options.get("zone", ""),
        "year": options.get("year"),
        "about": options.get("about"),
        "alert": options.get("alert"),
        "baseline": load_baseline(incident.folder) if incident.folder else None,
        "period": get_requested_period(incident),
    }


def _write_masked_copy(folder: Path, copy: Path, chats: Collection[str]) -> None:
    """Copy an incident, and analyse it again if any evidence is left. Other files, such as reports, are left out."""
    is_recording = (folder / SAMPLES_FILE).is_file()
    sources = [] if is_recording else _list_files(folder, [SOURCES])
    masked = [HEADER_FILE, *_RECORDED_FILES]
    unmasked = [INDEX_FILE, TOPOLOGY_FILE, EDITS_FILE, STATEMENT_FILE, NOTES_FILE]
    if is_recording or sources:
        unmasked += [*DERIVED_FILES, ENTRIES_FILE]  # The new analysis replaces them.
    else:
        masked += DERIVED_FILES
    for name in _list_files(folder, masked):
        copy_masked(folder / name, copy / name)
    for name in (*_list_files(folder, unmasked), *sources):
        (copy / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(folder / name, copy / name)
    if members := _read_baseline(folder):
        with ZipFile(copy / BASELINE_FILE, "w") as archive:
            for name, data in members.items():
                archive.writestr(name, mask_bytes(data))
    if is_recording:
        _analyse_recording(copy)
    elif sources:
        _analyse_sources(copy, chats)


def _analyse_recording(copy: Path) -> None:
    header = read_incident_header(copy)
    header.get("about", {}).pop("read", None)  # Without the sizes of its files, the analysis is outdated.
    (copy / HEADER_FILE).write_text(json.dumps(header), encoding="utf-8")
    read_incident(copy, overwrite=True)


def _analyse_sources(copy: Path, chats: Collection[str]) -> None:
    """Analyse the stored files, which masks them. The chats are added as new files, which cuts them to the period."""
    options = get_stored_options(Incident.load(copy))
    if options["topology"] is None:
        (copy / TOPOLOGY_FILE).unlink()  # It is derived again, and needs no backup.
    with TemporaryDirectory(prefix="meshlab-") as directory:
        for name in chats:
            Path(directory, name).parent.mkdir(parents=True, exist_ok=True)
            (copy / SOURCES / name).move(Path(directory, name))
        inputs = [directory] if chats else []
        at = _find_selected_time(copy)
        analyse_files(inputs, copy, at=at, overwrite=True, require_input=False, **options)


def _find_selected_time(folder: Path) -> float | None:
    """Return the start of the episode that the stored analysis selected."""
    summary: dict[str, Any] = read_json(folder / SUMMARY_FILE) if (folder / SUMMARY_FILE).is_file() else {}
    if summary.get("episode") is None:
        return None
    start = summary["episodes"][summary["episode"]]["from"]
    return seconds(start) if start else None


def _list_files(folder: Path, names: Collection[str]) -> list[str]:
    """Return the files that have one of these names, or are in a subfolder that has."""
    return [name for name in list_regular_files(folder) if name.partition("/")[0] in names]


def _read_baseline(folder: Path) -> dict[str, bytes]:
    if not is_zipfile(folder / BASELINE_FILE):
        return {}
    with ZipFile(folder / BASELINE_FILE) as archive:
        return {name: archive.read(name) for name in archive.namelist()}
