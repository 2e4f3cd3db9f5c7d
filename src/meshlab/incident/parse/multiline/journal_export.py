"""The systemd journal export format: entries of ``KEY=value`` lines, separated by empty lines.

See systemd's docs/JOURNAL_EXPORT_FORMATS.md. A value with newlines or unprintable bytes follows a line that
holds only its key. It consists of a little-endian 64-bit length, the bytes and a newline.
"""

import re
from collections.abc import Iterator

from meshlab.incident.parse.multiline.interface import BlockRecord, MultilineBlock

_FIELD_NAME_PATTERN = re.compile(r"[A-Z_][A-Z0-9_]*(?==|$)")
_ENTRY_START_PATTERN = re.compile(r"__?[A-Z][A-Z_]*=|(?:MESSAGE|PRIORITY|SYSLOG_[A-Z]+)=")
_MAX_VALUE_BYTES = 1 << 26
_CONTROL_BYTES = bytes(range(32))


class JournalEntryBlock(MultilineBlock):
    """The lines of one journal entry."""

    raw = True

    def __init__(self, text: str) -> None:
        super().__init__(text)
        self._item: dict[str, object] = {}
        # The key whose length-prefixed value is being collected in `_buffer`, or "" if there is no such key.
        self._binary_key = ""
        self._buffer = b""
        self._continues(text)

    def _continues(self, text: str) -> object:
        if self._binary_key:
            self._buffer += text.encode("utf-8", "surrogateescape") + b"\n"
            self._end_binary()
        elif (key := _FIELD_NAME_PATTERN.match(text)) is None:
            return False
        elif key.end() == len(text):
            self._binary_key = text
            self._buffer = b""
        else:
            self._item[key[0]] = text[key.end() + 1 :]
        return True

    def _end_binary(self) -> None:
        size = int.from_bytes(self._buffer[:8], "little")
        if len(self._buffer) > 8 and size > _MAX_VALUE_BYTES:  # an editor or terminal corrupted the length
            value = self._buffer.lstrip(_CONTROL_BYTES).rstrip(b"\n")
        elif len(self._buffer) > 8 + size:
            value = self._buffer[8 : 8 + size]
        else:
            return
        self._item[self._binary_key] = value.decode("utf-8", "replace")
        self._binary_key = ""

    def iter_records(self) -> Iterator[BlockRecord]:
        yield BlockRecord(0, len(self._lines), item=self._item)


def begin_journal_entry(text: str) -> JournalEntryBlock | None:
    """Start a block if the line holds a standard journal field."""
    return JournalEntryBlock(text) if _ENTRY_START_PATTERN.match(text) else None
