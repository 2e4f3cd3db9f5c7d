"""Detect file types and text encodings from the first bytes, and normalize text to UTF-8."""

from __future__ import annotations

import codecs
import re
from collections.abc import Iterable, Iterator

from meshlab.model.parsing.archives.members import UNPACK_HINT
from meshlab.model.parsing.archives.walker import ZERO_RUN_PATTERN

HEAD_BYTES = 4096
"""The length of the prefix used for detection."""
INCIDENT_METADATA_PATTERN = re.compile(rb'\s*\{\s*"format":\s*"meshlab-(?!samples-|snapshot-)')
"""Matches the start of meshlab's own incident files. Samples and snapshots are excluded because they are evidence."""

_ENCRYPTED_REASON = (
    "is encrypted with age, as talosctl and omnictl support do by default: decrypt it (age --decrypt -i KEY), "
    "or create it again with --no-encryption"
)
_BINARY_JOURNAL_REASON = "is a binary systemd journal: convert it with journalctl --file FILE -o json"
_PACKET_CAPTURE_REASON = "is a packet capture: convert it with tcpdump -tttt -n -r FILE"
# (byte offset, magic bytes, reason for rejecting the file)
_UNSUPPORTED_SIGNATURES: tuple[tuple[int, bytes, str], ...] = (
    (0, b"age-encryption.org/", _ENCRYPTED_REASON),
    (0, b"-----BEGIN AGE ENCRYPTED", _ENCRYPTED_REASON),
    (0, b"LPKSHHRH", _BINARY_JOURNAL_REASON),
    (0, b"\xd4\xc3\xb2\xa1", _PACKET_CAPTURE_REASON),
    (0, b"\x0a\x0d\x0d\x0a", _PACKET_CAPTURE_REASON),
    (0, b"ElfFile\0", "is a Windows event log: convert it with wevtutil qe FILE /lf /f:text"),
    (0, b"PAR1", "is a Parquet file, not a log"),
    (0, b"SQLite format 3\0", "is a database (SQLite)"),
    (16, b"\xed\xda\x0c\xed", "is a database (bbolt, used by etcd and Vault)"),
    (0, b"\x7fELF", "is a program or a core dump"),
    (0, b"JAVA PROFILE", "is a memory dump (Java)"),
    (0, b"\x89PNG", "is an image"),
    (0, b"\xff\xd8\xff", "is an image"),
    (0, b"GIF8", "is an image"),
    (0, b"%PDF-", "is a PDF: save its text"),
    (0, b"7z\xbc\xaf\x27\x1c", f"is a 7z archive: {UNPACK_HINT}"),
    (0, b"Rar!\x1a\x07", f"is a rar archive: {UNPACK_HINT}"),
    (0, b"MSCF", f"is a cab archive: {UNPACK_HINT}"),
    (0, b"!<arch>\n", f"is an ar archive: {UNPACK_HINT}"),
)
_BYTE_ORDER_MARKS = (
    (codecs.BOM_UTF32_LE, "utf-32"),
    (codecs.BOM_UTF32_BE, "utf-32"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
)
_CONTROL_BYTE_PATTERN = re.compile(rb"[\0-\x06\x0e-\x1a\x1c-\x1f]")
_JOURNAL_EXPORT_PATTERN = re.compile(rb"__CURSOR=|__REALTIME_TIMESTAMP=")
"""`journalctl -o export` writes text with the lengths of some fields in binary."""


def find_rejection_reason(head: bytes) -> str:
    """Return why a file with this prefix cannot be used as evidence, or an empty string if it can."""
    for offset, magic, reason in _UNSUPPORTED_SIGNATURES:
        if head.startswith(magic, offset):
            return reason
    if INCIDENT_METADATA_PATTERN.match(head):
        return "is meshlab incident metadata"
    if detect_wide_encoding(head):
        return ""
    text = ZERO_RUN_PATTERN.sub(b"", head)
    # Text may contain about 3 % control bytes, and a journal export 25 % because of its binary lengths.
    max_control_bytes = len(text) // 4 if _JOURNAL_EXPORT_PATTERN.match(head) else len(text) // 32 + 4
    return (
        "is a binary file" if not text or len(_CONTROL_BYTE_PATTERN.findall(text)) > max_control_bytes else ""
    )


def detect_wide_encoding(head: bytes) -> str:
    """Return the UTF-16 or UTF-32 codec name for a file, or an empty string for other encodings.

    PowerShell's ``>`` writes UTF-16 with a byte order mark. Without one, UTF-16 is detected by alternating zero
    bytes.
    """
    for bom, name in _BYTE_ORDER_MARKS:
        if head.startswith(bom):
            return name
    pairs = len(head) // 2
    if pairs >= 8:
        for high_byte_offset, name in ((1, "utf-16-le"), (0, "utf-16-be")):
            low_bytes = head[1 - high_byte_offset : 2 * pairs : 2]
            if head[high_byte_offset : 2 * pairs : 2].count(0) > 0.9 * pairs and low_bytes.count(0) == 0:
                return name
    return ""


def convert_to_utf8(chunks: Iterable[bytes], head: bytes) -> Iterator[bytes]:
    """Convert a stream that starts with `head` to UTF-8, decoding invalid bytes as Windows-1252.

    Valid UTF-8 passes through unchanged, including any byte order mark.
    """
    if _JOURNAL_EXPORT_PATTERN.match(head):
        yield from chunks
        return
    wide_encoding = detect_wide_encoding(head)
    decoder = codecs.getincrementaldecoder(wide_encoding or "utf-8")(
        "replace" if wide_encoding else _CP1252_ERROR_HANDLER
    )
    for chunk in chunks:
        if not wide_encoding and chunk.isascii() and not decoder.getstate()[0]:
            yield chunk
        else:
            yield decoder.decode(chunk).encode("utf-8", "replace")
    yield decoder.decode(b"", final=True).encode("utf-8", "replace")


def normalize_line_endings(chunks: Iterable[bytes]) -> Iterator[bytes]:
    """Convert CR-only line endings to LF. Text with LF endings keeps its CRs, which progress bars write."""
    convert: bool | None = None
    for chunk in chunks:
        if convert is None and (b"\n" in chunk or b"\r" in chunk[:-1]):
            convert = b"\n" not in chunk[:-1] and b"\r" in chunk.rstrip(b"\r\n")
        yield re.sub(rb"\r(?!\n)", b"\n", chunk) if convert else chunk


def _decode_as_cp1252(error: UnicodeError) -> tuple[str, int]:
    assert isinstance(error, UnicodeDecodeError)
    invalid_bytes = error.object[error.start : error.end]
    return invalid_bytes.decode("cp1252", "replace"), error.end


_CP1252_ERROR_HANDLER = "meshlab.latin"
codecs.register_error(_CP1252_ERROR_HANDLER, _decode_as_cp1252)
