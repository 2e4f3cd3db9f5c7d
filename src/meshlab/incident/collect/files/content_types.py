"""Detect file types from the first bytes, and normalize text."""

import codecs
import re
from collections.abc import Iterable, Iterator

from meshlab.base.messages.sanitize import format_count
from meshlab.base.parsing.archives.members import UNPACK_HINT
from meshlab.base.parsing.archives.walker import ZERO_RUN_PATTERN
from meshlab.base.parsing.files import UTF8_HINT

HEAD_BYTES = 4096
"""The length of the prefix used for detection."""
INCIDENT_METADATA_PATTERN = re.compile(rb'\s*\{\s*"format":\s*"meshlab-(?!samples-|snapshot-)')
"""Matches the start of meshlab's own incident files. Samples and snapshots are excluded because they are evidence."""
REPLACED_BYTES = "is not UTF-8 text"
"""The start of the notice about a file that was read whole, apart from single characters."""

_ENCRYPTED_REASON = (
    "is encrypted with age, as talosctl and omnictl support do by default: decrypt it (age --decrypt -i KEY), "
    "or create it again with --no-encryption"
)
_BINARY_JOURNAL_REASON = "is a binary systemd journal: convert it with journalctl --file FILE -o json"
_NOT_TEXT_REASON = f"is a binary file, or text that is not UTF-8: if it is text, {UTF8_HINT}"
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
_INVALID_BYTE_PATTERN = re.compile("[\udc80-\udcff]")
"""What the error handler ``surrogateescape`` makes of a byte that is not UTF-8."""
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
    text = ZERO_RUN_PATTERN.sub(b"", head)
    # Text may contain about 3 % control bytes, and a journal export 25 % because of its binary lengths.
    max_control_bytes = len(text) // 4 if _JOURNAL_EXPORT_PATTERN.match(head) else len(text) // 32 + 4
    is_text = text and len(_CONTROL_BYTE_PATTERN.findall(text)) <= max_control_bytes
    return "" if is_text else _NOT_TEXT_REASON


class Utf8Stream:
    """The chunks of a file that starts with `head`, with U+FFFD in place of each byte that is not UTF-8."""

    def __init__(self, chunks: Iterable[bytes], head: bytes) -> None:
        self._chunks = chunks
        self._head = head
        self._replaced_count = 0

    def __iter__(self) -> Iterator[bytes]:
        if _JOURNAL_EXPORT_PATTERN.match(self._head):
            yield from self._chunks
            return
        for text in codecs.iterdecode(self._chunks, "utf-8", "surrogateescape"):
            if not text.isascii():
                text, count = _INVALID_BYTE_PATTERN.subn("\ufffd", text)
                self._replaced_count += count
            yield text.encode()

    def describe_replaced(self) -> str:
        """Return a notice of the bytes that were replaced so far, or an empty string if there are none."""
        if not self._replaced_count:
            return ""
        replaced = format_count(self._replaced_count, "invalid byte")
        return f"{REPLACED_BYTES}: it was read with \ufffd in place of {replaced}; save the file as UTF-8"


def normalize_line_endings(chunks: Iterable[bytes]) -> Iterator[bytes]:
    """Convert CR-only line endings to LF. Text with LF endings keeps its CRs, which progress bars write."""
    convert: bool | None = None
    for chunk in chunks:
        if convert is None and (b"\n" in chunk or b"\r" in chunk[:-1]):
            convert = b"\n" not in chunk[:-1] and b"\r" in chunk.rstrip(b"\r\n")
        yield re.sub(rb"\r(?!\n)", b"\n", chunk) if convert else chunk
