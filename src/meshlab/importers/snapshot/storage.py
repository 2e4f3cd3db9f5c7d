"""The saved form of a snapshot: a zip file with a manifest and one record per line.

`meshlab.importers.snapshot.files.read_snapshot` loads it. docs/reference/snapshot.md describes the format.
"""

import json
import os
import stat
import zipfile
import zlib
from collections.abc import Iterator
from dataclasses import asdict
from pathlib import Path
from typing import IO, Any, NamedTuple

from meshlab.base.errors import InputError
from meshlab.base.folders import replacing_file
from meshlab.base.formats import check_document, make_format_marker
from meshlab.base.parsing import JSON_LIMITS, decode_text, make_limit_error, parse_json
from meshlab.base.parsing.coercion import as_mapping, as_strings
from meshlab.base.parsing.limits import format_size_limit
from meshlab.base.parsing.problems import redact_parse_error
from meshlab.base.parsing.streams import ByteStream
from meshlab.importers.snapshot.addresses import BARE_NAME_KEY, without_unconfirmed_names
from meshlab.importers.snapshot.coverage import Coverage, Outcome
from meshlab.importers.snapshot.records import Detail, Record
from meshlab.importers.snapshot.revisions import Fingerprint
from meshlab.importers.snapshot.snapshot import Snapshot

MANIFEST = "snapshot.json"
RECORDS = "snapshot.records.jsonl"
TOTAL_SIZE_FACTOR = 16
"""All objects of a snapshot together may be this many times the size limit of one JSON file."""

_HINT = "copy it again, or create a new one with `meshlab snapshot -o FILE`"
_MANIFEST_FIELDS = {"name": str, "count": int, "notes": list, "reads": list}
_RECORD_FIELDS = {"kind": str, "file": str, "line": int, "detail": int, "data": dict}
_READ_FIELDS = {
    "kind": str,
    "outcome": str,
    "scope": str,
    "at": float | int | None,
    "source": str,
    "detail": str,
}


class Manifest(NamedTuple):
    """Everything in a saved snapshot except its records. `record_count` includes the superseded ones."""

    name: str
    reads: list[Coverage]
    notes: list[str]
    record_count: int


def save_snapshot(snapshot: Snapshot, path: str | Path) -> Path:
    """Write a snapshot atomically, readable only by its owner, and return the path.

    Raises
    ------
    InputError
        See `check_destination`; or the file cannot be written.
    """
    check_destination(path)
    with replacing_file(Path(path), private=True) as draft, draft.open("wb") as file:
        _write_archive(snapshot, file)
    return Path(path)


def check_destination(path: str | Path) -> None:
    """Raise `InputError` unless the path is free or holds a snapshot in a format that this release reads."""
    path = Path(path)
    if not os.access(path.parent, os.F_OK):
        raise InputError.single(path, f"the folder {path.parent} does not exist", "create it first")
    if os.path.lexists(path) and not _is_saved_snapshot(path):
        message = "exists and is not a meshlab snapshot"
        raise InputError.single(path, message, "choose another name, or remove it first")


def _is_saved_snapshot(path: Path) -> bool:
    try:
        if not path.is_file():
            return False
        with zipfile.ZipFile(path) as archive, archive.open(MANIFEST) as member:
            manifest = json.loads(member.read(int(JSON_LIMITS.size)))
            names = set(archive.namelist())
    except OSError, KeyError, ValueError, RuntimeError, EOFError, zipfile.BadZipFile, zlib.error:
        return False
    return check_document("snapshot", manifest, path) is not None and names == {MANIFEST, RECORDS}


def _write_archive(snapshot: Snapshot, file: IO[bytes]) -> None:
    records = [*snapshot, *snapshot.superseded]
    names = {name for record in records for name in (record.name, record.namespace)}
    manifest = {
        "format": make_format_marker("snapshot"),
        "name": snapshot.name,
        "count": len(records),
        "notes": snapshot.source_notes,
        "reads": [asdict(read) for read in snapshot.reads],
    }
    with zipfile.ZipFile(file, "w") as archive:
        archive.writestr(_zip_entry(MANIFEST), json.dumps(manifest) + "\n")
        with archive.open(_zip_entry(RECORDS), "w", force_zip64=True) as member:
            for record, variants in zip(records, _number_variants(records), strict=True):
                member.write(_encode_record(record, variants, names))


def _number_variants(records: list[Record]) -> Iterator[dict[str, int]]:
    """Yield the fingerprints of each record as numbers. Each field of each workload has its own sequence."""
    sequences: dict[object, dict[object, int]] = {}
    for record in records:
        workload = record.owner if record.kind in ("ReplicaSet", "ControllerRevision") else None
        variants = {}
        for field, fingerprint in record.fingerprints.items():
            numbers = sequences.setdefault((workload or record.key, field), {})
            variants[field] = numbers.setdefault(fingerprint, len(numbers))
        yield variants


def _zip_entry(name: str) -> zipfile.ZipInfo:
    entry = zipfile.ZipInfo(name)  # Its default date is fixed, so equal snapshots have equal bytes.
    entry.compress_type = zipfile.ZIP_DEFLATED
    entry.external_attr = (stat.S_IFREG | 0o600) << 16
    return entry


def _encode_record(record: Record, variants: dict[str, int], known_names: set[str]) -> bytes:
    fields = {name: getattr(record, name) for name in _RECORD_FIELDS}
    if variants:
        fields["variants"] = variants
    try:
        text = json.dumps(fields, separators=(",", ":"), allow_nan=False)
    except ValueError:
        message = f"this {record.kind} contains a number that is not finite"
        raise InputError.single(record.file, message, "quote or remove it", record.line) from None
    if BARE_NAME_KEY in text:
        text = json.dumps(without_unconfirmed_names(fields, known_names), separators=(",", ":"))
    return text.encode() + b"\n"


def make_corruption_error(file: str, reason: str, line: int = 0) -> InputError:
    """Return the error for a damaged snapshot."""
    return InputError.single(file, f"the snapshot is damaged: {reason}", _HINT, line)


def parse_manifest(text: str, file: str) -> Manifest:
    """Decode `MANIFEST`. Raise `NewerFormat` if a later release wrote it, and `InputError` if it is damaged."""
    document = parse_json(text, file, _HINT)
    if check_document("snapshot", document, file) is None:
        raise make_corruption_error(file, "it has no format marker")
    fields = _validate_fields(document, _MANIFEST_FIELDS, file)
    reads = []
    for entry in fields["reads"]:
        read = _validate_fields(entry, _READ_FIELDS, file)
        if read["outcome"] not in list(Outcome):
            raise make_corruption_error(file, "`outcome` is invalid")
        read["outcome"] = Outcome(read["outcome"])
        reads.append(Coverage(**read))
    return Manifest(fields["name"], reads, as_strings(fields["notes"]), fields["count"])


def parse_record(text: str, file: str, line: int) -> Record:
    """Decode one line of `RECORDS`. The record keeps its original source; `file` and `line` locate errors."""
    try:
        document = parse_json(text, file, _HINT)
    except InputError as error:
        raise redact_parse_error(error, line - 1) from None
    fields = _validate_fields(document, _RECORD_FIELDS, file, line)
    if not Detail.TABLE <= fields["detail"] <= Detail.FULL:
        raise make_corruption_error(file, "`detail` is invalid", line)
    fields["detail"] = Detail(fields["detail"])
    return Record(**fields, fingerprints=parse_variants(document.get("variants")))


def parse_variants(variants: object) -> dict[str, Fingerprint]:
    """Decode the optional ``variants`` of a saved record."""
    return {field: number for field, number in as_mapping(variants).items() if isinstance(number, int)}


def read_records(stream: ByteStream, file: str) -> list[Record]:
    """Decode all of `RECORDS`. The JSON limits apply to each line."""
    return [
        parse_record(decode_text(line, file), file, number)
        for number, line in enumerate(_iter_lines(stream, file), 1)
        if line.strip()
    ]


def _iter_lines(stream: ByteStream, file: str) -> Iterator[bytes]:
    limits = JSON_LIMITS.with_env_overrides()
    total_limit = TOTAL_SIZE_FACTOR * limits.size
    partial_line = b""
    line_count = 0
    for chunk in stream.iter_chunks():
        *lines, partial_line = (partial_line + chunk).split(b"\n")
        line_count += len(lines)
        if stream.bytes_read > total_limit:
            raise make_limit_error(file, f"is larger than {format_size_limit(total_limit)}", "size")
        if len(partial_line) > limits.size:
            raise make_limit_error(
                file, f"has a record larger than {format_size_limit(limits.size)}", "size", line_count + 1
            )
        if line_count > limits.values:
            raise make_limit_error(file, f"has more than {limits.values} lines", "values")
        yield from lines
    if stream.damage:
        raise make_corruption_error(file, stream.damage)
    yield partial_line


def _validate_fields(document: Any, types: dict[str, Any], file: str, line: int = 0) -> dict[str, Any]:
    for name, expected in types.items():
        if not isinstance(document, dict) or not isinstance(document.get(name), expected):
            raise make_corruption_error(file, f"`{name}` is missing or invalid", line)
    return {name: document.get(name) for name in types}
