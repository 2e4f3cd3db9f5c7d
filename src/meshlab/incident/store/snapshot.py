"""Assemble the `Snapshot` of an incident: the last known state of each node, pod and service in its files.

The log parsers find objects anywhere, also between log lines, and cite the same lines as the findings. Files of pure
kubectl output also pass through `parse_export`, which adds their Events and determines the coverage of their lists.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import PurePosixPath

from meshlab.base.parsing import JSON_LIMITS
from meshlab.base.parsing.streams import ByteStream
from meshlab.importers.snapshot import Coverage, Detail, Outcome, Record, Snapshot, storage
from meshlab.importers.snapshot.files import snapshot_from_exports
from meshlab.importers.snapshot.files.captures import keep_latest_capture
from meshlab.importers.snapshot.files.export import Export, kind_of_file
from meshlab.importers.snapshot.files.kubectl import has_objects, parse_export
from meshlab.importers.snapshot.files.reader import without_logs
from meshlab.importers.snapshot.kinds import SYSTEM_KINDS
from meshlab.incident.collect.files import EvidenceFile, UnreadFile
from meshlab.incident.collect.files.content_types import REPLACED_BYTES
from meshlab.incident.parse.located import LineCounts
from meshlab.incident.parse.names import NameResolver
from meshlab.incident.store.rows import EvidenceRow
from meshlab.model import InputError

_HEAD_BYTES = 64 << 10
_JSON_LOG = re.compile(r'\s*\{\s*"(?!apiVersion"|kind"|items"|metadata"|selfLink")|.{0,300}"auditID"', re.S)
_TALOS_FILES = {
    "TalosService": re.compile(r"\.state$|resources/services\.(?:v1alpha1\.talos\.dev\.)?yaml$", re.I),
    "TalosMachine": re.compile(r"resources/machinestatuses\.(?:runtime\.talos\.dev\.)?yaml$", re.I),
}
_PER_MACHINE_KINDS = ("TalosService", "KubeSpanPeer")


class FileObjects:
    """The snapshot records that the parsers found in one file."""

    def __init__(self, source: EvidenceFile, counts: LineCounts) -> None:
        self.source = source
        self.counts = counts
        self.is_saved_snapshot = PurePosixPath(source.name).name == storage.RECORDS
        self._records: dict[object, Record] = {}

    def add(self, record: Record, line: int) -> None:
        """Add a record. Of the versions of an object that a watch prints, only the last is kept."""
        is_versioned = (
            record.detail == Detail.FULL and record.kind not in SYSTEM_KINDS and not self.is_saved_snapshot
        )
        key = record.key if is_versioned else (record.key, line)
        self._records[key] = replace(record, file=self.source.name, line=line)

    @property
    def records(self) -> list[Record]:
        return list(self._records.values())


def assemble(
    files: Sequence[FileObjects],
    not_read: Sequence[UnreadFile],
    names: NameResolver,
    rows: Sequence[EvidenceRow],
) -> Snapshot:
    """Return the snapshot of the evidence. `rows` are in chronological order, and decide which record is the latest.

    Raises
    ------
    InputError
        A saved snapshot is damaged or has a newer format.
    """
    manifests = _read_manifests(files)
    exports = {file.source.name: _build_export(file) for file in files if not file.is_saved_snapshot}
    for name, reason in not_read:
        if not reason.startswith(("is identical to", REPLACED_BYTES)):
            _mark_unreadable(exports.setdefault(name, Export(name)), reason)

    latest = keep_latest_capture([*_build_saved_exports(files, manifests), *exports.values()])
    saved_exports = latest[: len(latest) - len(exports)]
    exports = dict(zip(exports, latest[len(saved_exports) :], strict=True))

    writers = {row.evidence: row.component for row in rows}
    positions = {row.evidence: position for position, row in enumerate(rows)}
    parsed_records = [
        record for export in exports.values() for record in export.records if _has_state(record)
    ]
    parsed_records.sort(key=lambda record: -positions.get(record.source, -1))
    saved_records = (record for export in saved_exports for record in export.records if _has_state(record))
    records = [_assign_to_machine(record, names, "") for record in saved_records]
    records += [
        _assign_to_machine(record, names, writers.get(record.source, "")) for record in parsed_records
    ]

    machine_reads = list(_iter_machine_coverage(records, {export.file for export in saved_exports}))
    reads = snapshot_from_exports([*saved_exports, *exports.values(), Export("", reads=machine_reads)]).reads
    name = next((manifest.name for manifest in manifests.values()), "")
    return Snapshot(records, reads, name, (note for export in latest for note in export.notes))


def _has_state(record: Record) -> bool:
    """Return False for a manifest, which would otherwise supersede the table row of the running object."""
    return record.live or record.detail != Detail.FULL or record.kind == "Event"


def _read_manifests(files: Sequence[FileObjects]) -> dict[PurePosixPath, storage.Manifest]:
    """Return the manifest of each saved snapshot, by its folder."""
    manifests = {}
    for file in files:
        path = PurePosixPath(file.source.name)
        if path.name == storage.MANIFEST and "snapshot" in file.counts.formats:
            content = file.source.path.read_text("utf-8", "replace")
            manifests[path.parent] = storage.parse_manifest(content, file.source.name)
    return manifests


def _build_saved_exports(
    files: Sequence[FileObjects], manifests: Mapping[PurePosixPath, storage.Manifest]
) -> list[Export]:
    """Return the saved snapshots, the latest first. One that lost records keeps the rest, but none of its coverage."""
    records = {
        PurePosixPath(file.source.name).parent: file.records for file in files if file.is_saved_snapshot
    }
    exports = []
    for folder in sorted({*records, *manifests}):
        export = Export(str(folder / storage.RECORDS), records.get(folder, []))
        manifest = manifests.get(folder)
        if manifest is None:
            export.add_error(InputError.single(str(folder / storage.MANIFEST), "is missing"), ("Node", "Pod"))
        elif manifest.record_count != len(export.records):
            detail = f"{export.file} has {len(export.records)} of {manifest.record_count} records"
            export.reads = [
                replace(read, outcome=Outcome.FAILED, detail=detail) if read.complete else read
                for read in manifest.reads
            ]
        else:
            export.reads = manifest.reads
        exports.append(export)
    return sorted(exports, key=lambda export: -max((read.at or 0.0 for read in export.reads), default=0.0))


def _build_export(file: FileObjects) -> Export:
    name = file.source.name
    records = file.records
    content = _read_kubectl_output(file.source)
    parsed = parse_export(content, name) if content else None
    # `parse_export` reports log lines below a table as errors. The file is intact if the log parsers accept them.
    if parsed and not (parsed.errors and records and not file.counts.not_understood):
        return replace(parsed, records=_merge_records(records, parsed.records))
    export = Export(name)
    export.add_unlisted(records)
    if parsed:
        export.reads = [read for read in parsed.reads if read.outcome == Outcome.DENIED]
    elif not records and file.counts.not_understood:
        _mark_unreadable(export, "cannot be parsed")
    return export


def _read_kubectl_output(source: EvidenceFile) -> str:
    """Return kubectl output without its container logs, or an empty string for other or oversized files."""
    if source.origin.keys() & {"program", "container"} or source.origin.get("command") == "kubectl logs":
        return ""
    limit = JSON_LIMITS.with_env_overrides().size
    with source.path.open("rb") as file:
        stream = ByteStream(iter(partial(file.read, _HEAD_BYTES), b""))
        head = stream.peek(_HEAD_BYTES).decode("utf-8-sig", "replace")
        if _JSON_LOG.match(head) or not has_objects(head):
            return ""
        content = bytearray()
        for chunk in without_logs(stream):
            content += chunk
            if len(content) > limit:
                return ""
    return content.decode("utf-8", "replace")


def _merge_records(parsed: list[Record], exported: list[Record]) -> list[Record]:
    """Add the objects that only the export has. Its table rows also have the namespace of a saved command line."""
    rows = {(record.kind, record.line): record for record in exported if record.detail == Detail.TABLE}
    known = {(record.kind, record.name) for record in parsed}
    return [
        *(rows.get((record.kind, record.line), record) for record in parsed),
        *(record for record in exported if (record.kind, record.name) not in known),
    ]


def _mark_unreadable(export: Export, reason: str) -> None:
    """Mark the kinds that a file contains, or is named after, as not read."""
    kinds = {record.kind for record in export.records}
    kinds.update(kind for kind, pattern in _TALOS_FILES.items() if pattern.search(export.file))
    if kinds or kind_of_file(export.file):
        export.add_error(InputError.single(export.file, reason), kinds)


def _assign_to_machine(record: Record, names: NameResolver, writer: str) -> Record:
    """File a system record under its machine's name, so that an address and a hostname give one record."""
    if record.kind not in SYSTEM_KINDS:
        return record
    node = (names.resolve(record.node).component or record.node) if record.node else writer
    # Several etcd endpoints can share an address, so a name with a port is kept.
    named_after_machine = record.kind == "TalosMachine" or (
        record.name in ("", record.node) and ":" not in record.name
    )
    metadata = {
        "name": node if node and named_after_machine else record.name,
        "namespace": node if record.kind in _PER_MACHINE_KINDS else "",
    }
    return replace(record, data={**record.data, "metadata": metadata, "spec": {"nodeName": node}})


def _iter_machine_coverage(records: Sequence[Record], saved_files: set[str]) -> Iterator[Coverage]:
    """Yield a read for each machine that reported its services or peers. A saved snapshot states its own reads."""
    files = {
        (record.kind, record.node): record.file
        for record in records
        if record.kind in (*_PER_MACHINE_KINDS, "TalosMachine")
        and record.node
        and record.file not in saved_files
    }
    for (kind, node), file in files.items():
        yield Coverage(kind, scope=node, source=file)
