"""Read paths into one snapshot, sending each file to the parser for its content.

There are three kinds of source: a snapshot that meshlab saved (a manifest and a records file), the Talos and Omni files
of a support bundle, and kubectl output or manifests. Each becomes an `Export`, and these are combined.
"""

import re
from collections.abc import Iterator
from pathlib import Path

from meshlab.base.errors import InputError
from meshlab.base.messages.sanitize import join_truncated
from meshlab.base.parsing import JSON_LIMITS, decode_text, make_limit_error
from meshlab.base.parsing.archives.walker import is_archive
from meshlab.base.parsing.limits import format_size_limit
from meshlab.base.parsing.streams import ByteStream
from meshlab.importers.snapshot import storage
from meshlab.importers.snapshot.files.bundle import Bundle
from meshlab.importers.snapshot.files.captures import keep_latest_capture
from meshlab.importers.snapshot.files.export import EXPORT_HINT, Export, kind_of_file
from meshlab.importers.snapshot.files.inference import snapshot_from_exports
from meshlab.importers.snapshot.files.kubectl import has_objects, parse_export
from meshlab.importers.snapshot.files.walk import AGE_HEADER, SnapshotFileWalker
from meshlab.importers.snapshot.records import Record
from meshlab.importers.snapshot.snapshot import Snapshot

_HEAD_BYTES = 1 << 16
_DATA_SUFFIXES = (".json", ".yaml", ".yml", ".txt")
_LOG_OR_DOC_PATH_PATTERN = re.compile(r"(?:/logs\.txt|-logs/.*\.log|\.md)$")
"""Container logs and documentation can quote objects that are not in the cluster."""
_LOG_MARKER = re.compile(rb"(==== (?:START|END) logs for [\w ./-]{1,600} ====)")
_FOLDER_MARKERS = (
    storage.RECORDS,
    "kubernetesResources/*.yaml",
    "*/kubernetesResources/*.yaml",
    "*/service-logs/*.state",
    "*/resources/*.talos.dev.yaml",
    "omni/resources/*.sidero.dev-*.yaml",
    "*/replication-controllers.*",
    "kube-system/pods.json",
)
_OFFICE_SUFFIXES = (".xlsx", ".docx", ".pptx", ".vsdx", ".ods", ".odt")
"""These documents are zip files too."""
_UNRECOGNIZED = "is not kubectl output, a manifest, a support bundle or a saved snapshot"


def is_snapshot_source(path: str | Path) -> bool:
    """Return whether a path is an archive, or the folder of a support bundle, a dump or an unpacked snapshot."""
    path = Path(path)
    try:
        if path.is_dir():
            return any(any(path.glob(pattern)) for pattern in _FOLDER_MARKERS)
        if not path.is_file():
            return False
        with path.open("rb") as file:
            head = file.read(512)
    except OSError:
        return False
    if head.startswith(AGE_HEADER):
        return True
    return is_archive(head) and path.suffix.lower() not in _OFFICE_SUFFIXES


def read_snapshot(*paths: str | Path) -> Snapshot:
    """Read saved snapshots, support bundles, dumps, kubectl output and manifests of one cluster.

    A path is a file, a folder or an archive; ``-`` is standard input. A damaged export among readable ones is
    reported in the coverage and in `Snapshot.source_notes`.

    Raises
    ------
    InputError
        A path does not exist, nothing is readable, the files name different clusters or exceed the limits, or a
        saved snapshot is damaged or has a newer format.
    """
    if not paths:
        raise InputError.single("snapshot", "no file was given", EXPORT_HINT)
    reader = _Reader()
    for path in paths:
        reader.read(Path(path))
    return reader.build_snapshot(str(paths[0]))


class _Reader:
    """Accumulates the files of one `read_snapshot` call. Saved snapshots are keyed by their archive or folder."""

    def __init__(self) -> None:
        self._exports: list[Export] = []
        self._bundle = Bundle()
        self._manifests: dict[str, storage.Manifest] = {}
        self._saved_records: dict[str, list[Record]] = {}
        self._file_limit = int(JSON_LIMITS.with_env_overrides().size)
        self._bytes_read = 0

    def read(self, path: Path) -> None:
        skipped_files = []
        recognized = False
        for member in SnapshotFileWalker(path):
            if member.stream is None:
                error = InputError.single(member.name, member.skip_reason)
                self._add_error(member.name, error)
                self._bundle.add_archive_error(member.name, error)
                recognized = True
            elif self._read_file(member.name, member.stream, is_explicit_path=member.name == str(path)):
                recognized = True
            elif member.name.endswith(_DATA_SUFFIXES) and not _LOG_OR_DOC_PATH_PATTERN.search(member.name):
                skipped_files.append(member.name)
        if not recognized:
            self._add_error(str(path), InputError.single(path, _UNRECOGNIZED, EXPORT_HINT))
        elif skipped_files:
            note = f"skipped files in no known layout: {join_truncated(skipped_files, 5)}"
            self._exports.append(Export(str(path), notes=[note]))

    def _read_file(self, file: str, stream: ByteStream, is_explicit_path: bool) -> bool:
        """Read one file, and return whether it was recognised."""
        folder, _, name = file.rpartition("/")
        head = stream.peek(_HEAD_BYTES)
        if name == storage.MANIFEST and (b'"meshlab-snapshot-' in head or stream.damage):
            content = self._decode(self._read_limited(file, stream), file)
            if stream.damage:
                raise storage.make_corruption_error(file, stream.damage)
            self._manifests[folder] = storage.parse_manifest(content, file)
        elif name == storage.RECORDS:
            self._saved_records[folder] = storage.read_records(stream, file)
            self._count_bytes(file, stream.bytes_read)
        elif self._bundle.register_file(file, head):
            if self._bundle.needs_content(file):
                self._read_bundle_file(file, stream)
        elif not is_explicit_path and _LOG_OR_DOC_PATH_PATTERN.search(file):
            return False
        elif is_explicit_path or name.endswith(_DATA_SUFFIXES) or has_objects(head.decode(errors="replace")):
            return self._read_export(file, stream)
        else:
            return False
        return True

    def _read_bundle_file(self, file: str, stream: ByteStream) -> None:
        data = self._read_limited(file, stream)
        try:
            if stream.damage:
                raise InputError.single(file, f"is incomplete: {stream.damage}")
            self._bundle.add(file, self._decode(data, file))
        except InputError as error:
            self._bundle.add_error(file, error)

    def _read_export(self, file: str, stream: ByteStream) -> bool:
        data = self._read_limited(file, stream)
        try:
            content = self._decode(data, file)
        except InputError as error:
            is_named_as_data = file.endswith(_DATA_SUFFIXES) or kind_of_file(file)
            if b"\0" in data[:_HEAD_BYTES] and len(data) <= self._file_limit and not is_named_as_data:
                return False  # Advice on encodings would not help with a binary file.
            self._add_error(file, error)
            return True
        if has_objects(content):
            export = parse_export(content, file)
        elif stream.damage:
            export = Export(file)
        elif kind_of_file(file) and not file.endswith((".yaml", ".yml")):
            self._add_error(file, InputError.single(file, _UNRECOGNIZED if data else "is empty", EXPORT_HINT))
            return True
        else:
            return False
        if stream.damage:
            damage = InputError.single(file, f"is incomplete: {stream.damage}")
            export.add_error(damage, (record.kind for record in export.records))
        self._exports.append(export)
        return True

    def _read_limited(self, file: str, stream: ByteStream) -> bytes:
        """Return a file's bytes, up to just over the limit. The logs in a dump do not count."""
        data = bytearray()
        for chunk in without_logs(stream):
            data += chunk
            if len(data) > self._file_limit:
                break
        self._count_bytes(file, len(data))
        return bytes(data)

    def _count_bytes(self, file: str, size: int) -> None:
        self._bytes_read += size
        limit = storage.TOTAL_SIZE_FACTOR * self._file_limit
        if self._bytes_read > limit:
            raise make_limit_error(
                file, f"the files together are larger than {format_size_limit(limit)}", "size"
            )

    def _decode(self, data: bytes, file: str) -> str:
        if len(data) > self._file_limit:
            raise make_limit_error(file, f"is larger than {format_size_limit(self._file_limit)}", "size")
        return decode_text(data, file)

    def _add_error(self, file: str, error: InputError) -> None:
        export = Export(file)
        export.add_error(error)
        self._exports.append(export)

    def build_snapshot(self, path: str) -> Snapshot:
        saved_exports = [self._load_saved(folder) for folder in {**self._manifests, **self._saved_records}]
        saved_name = _require_single_name({manifest.name for manifest in self._manifests.values()}, path)
        name = _require_single_name(self._bundle.cluster_names, path) or saved_name
        nodes = [record for export in self._exports for record in export.records if record.kind == "Node"]
        exports = [*self._exports, *self._bundle.iter_exports(nodes)]
        if len(saved_exports) == 1 and not exports:
            [saved] = saved_exports
            return Snapshot(saved.records, saved.reads, name, saved.notes)
        if not saved_exports and not any(export.records for export in exports):
            _require_evidence(exports, path)
        return snapshot_from_exports(keep_latest_capture([*saved_exports, *exports]), name)

    def _load_saved(self, folder: str) -> Export:
        manifest = self._manifests.get(folder)
        records = self._saved_records.get(folder)
        if manifest is None or records is None:
            missing = storage.MANIFEST if manifest is None else storage.RECORDS
            raise storage.make_corruption_error(folder or ".", f"{missing} is missing")
        if len(records) != manifest.record_count:
            raise storage.make_corruption_error(
                folder or ".", f"it has {len(records)} of {manifest.record_count} records"
            )
        return Export(folder, records, reads=manifest.reads, notes=manifest.notes)


def without_logs(stream: ByteStream) -> Iterator[bytes]:
    """Yield a stream with empty lines in place of the logs in a dump, which can be huge and need not be UTF-8."""
    in_logs = False
    while chunk := stream.take(_HEAD_BYTES):
        chunk += stream.take(stream.peek(1024).find(b"\n") + 1)  # Do not split a marker.
        for segment in _LOG_MARKER.split(chunk):
            if _LOG_MARKER.fullmatch(segment):
                in_logs = segment.startswith(b"==== START")
                yield segment
            elif in_logs:
                yield b"\n" * segment.count(b"\n")
            else:
                yield segment


def _require_single_name(names: set[str], path: str) -> str:
    cluster_names = sorted(names - {""})
    if len(cluster_names) > 1:
        message = f"the files are from different clusters: {', '.join(cluster_names)}"
        raise InputError.single(path, message, "read one cluster at a time")
    return cluster_names[0] if cluster_names else ""


def _require_evidence(exports: list[Export], path: str) -> None:
    """Refuse files without any object, unless they record an empty list or a request that failed."""
    if problems := [problem for export in exports for error in export.errors for problem in error.problems]:
        raise InputError(problems[:5])
    if not any(export.reads or any(listing.kinds for listing in export.listings) for export in exports):
        notes = [note.removeprefix(f"{path}: ") for export in exports for note in export.notes]
        raise InputError.single(path, "; ".join(["contains no supported objects", *notes[:3]]), EXPORT_HINT)
