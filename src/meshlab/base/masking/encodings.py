"""Remove line prefixes, colours and Docker's JSON from a log, and map marks back to the original bytes.

A log collector puts a prefix on each line of a multi-line secret. Removing it lets each pattern describe only the
plain form of a secret. `escapes` does the same for encoded values.
"""

import re
from typing import NamedTuple

from meshlab.base.masking.escapes import STRING, EncodedValue

_TIMESTAMP = rb"\d{4}-\d\d-\d\dT[\d:.]{8,18}(?:Z|[+-]\d\d:?\d\d)"
_CRI_PREFIX = _TIMESTAMP + rb" std(?:out|err) [FP](?: |(?=\r?\n))"
_DOCKER_FIELDS = (
    rb'","stream":"std(?:out|err)",(?:"attrs":\{(?:"tag":"[\w./-]*")?\},)?"time":"[\w:.+-]+"\}(?=\r?\n|\Z)'
)
_DOCKER_RECORD = rb'\n\{"log":"[^\n]*%b\r?' % _DOCKER_FIELDS
_DOCKER_RECORDS_PATTERN = re.compile(rb"%b(?:%b){0,99}+" % (_DOCKER_RECORD, _DOCKER_RECORD))
"""Records are decoded in batches, so that only the batches with a secret have to be mapped back."""
_DOCKER_STRING = STRING._replace(
    escape=re.compile(rb'(\\(?:u[0-9a-fA-F]{4}|[rt"\\/]))'),
)
"""The message of a Docker record. Its final line break stays escaped, because it shows that the line is whole."""
_LINE_PREFIXES = (
    _CRI_PREFIX,
    rb"(?:%b|[A-Z][a-z]{2} [ \d]\d [\d:]{8}) [\w.-]{1,63} [\w.-]{1,63}\[\d+\]: " % _TIMESTAMP,  # journalctl
    rb"(?:\[pod/[\w./-]+\] )?%b " % _TIMESTAMP,  # kubectl logs --timestamps
    rb"\[pod/[\w./-]+\] ",  # kubectl logs --prefix
    rb"[a-z][\w.-]{1,62}+ +\| ",  # docker compose logs
    rb"\d{1,3}(?:\.\d{1,3}){3}: ",  # talosctl logs
)
_PARTIAL_LINE_PATTERN = re.compile(rb"( std(?:out|err) P [^\n]*+)(\n?)")
"""A container runtime splits a long line into records of 16 KiB, and tags all but the last with P."""
_PARTIAL_LINE_END = b"\x1e"
_REMOVALS = (
    (re.compile(rb"%b(?:%b|\Z)" % (_PARTIAL_LINE_END, _CRI_PREFIX)), b""),
    (re.compile(rb'\n\{"log":"(?=[^\n]*%b)' % _DOCKER_FIELDS), b"\n"),
    (re.compile(rb"\\n" + _DOCKER_FIELDS), b""),
    (re.compile(_DOCKER_FIELDS + rb"\r?\n"), b""),  # Docker also splits a long line.
    (re.compile(rb"\x1b\[[0-9;]*m"), b""),  # geth colours the names of its fields.
    (re.compile(rb"\\\\{0,7}u001b\[[0-9;]*m"), b""),
    (re.compile(rb"\n(?:%b){1,3}" % b"|".join(_LINE_PREFIXES)), b"\n"),
)
"""Each pattern with its replacement. A literal first byte makes the search several times as fast."""


class _Removal(NamedTuple):
    """The text before `pattern` was replaced by `kept_bytes` bytes."""

    source: bytes
    pattern: re.Pattern[bytes]
    kept_bytes: int


class LogContent:
    """The `text` of a log without colours and the prefixes of its lines. The rest of a cut line has no prefix."""

    def __init__(self, log: bytes, starts_line: bool = True) -> None:
        self._removals: list[_Removal] = []
        text = (b"\n" if starts_line else b" ") + _PARTIAL_LINE_PATTERN.sub(_tag_partial_line, log)
        self._docker_records: list[tuple[EncodedValue, int]] = []
        text = _DOCKER_RECORDS_PATTERN.sub(self._decode_docker_records, text)
        for pattern, kept in _REMOVALS:
            shorter, count = pattern.subn(kept, text)
            if count:
                self._removals.append(_Removal(text, pattern, len(kept)))
            text = shorter
        self.text = text[1:] if self._removals else log

    def _decode_docker_records(self, records: re.Match[bytes]) -> bytes:
        value = EncodedValue(records.start(), records[0], _DOCKER_STRING)
        decoded = value.decode()
        self._docker_records.append((value, len(decoded)))
        return decoded

    def map_to_log(self, marks: bytearray) -> bytearray:
        """Return a mark for each byte of the log, given one for each byte of `text`. The rest is unmarked."""
        marks = bytearray(1) + marks
        for source, pattern, kept_bytes in reversed(self._removals):
            marks = _expand_marks(marks, source, pattern, kept_bytes)
        mapped = bytearray()
        position = 0
        for value, length in self._docker_records:
            start = position + value.start - len(mapped)
            mapped += marks[position:start]
            position = start + length
            is_marked = marks.count(0, start, position) < length
            mapped += value.map_marks(marks[start:position]) if is_marked else bytes(len(value.content))
        return (mapped + marks[position:])[1:]


def _tag_partial_line(line: re.Match[bytes]) -> bytes:
    return line[1] + _PARTIAL_LINE_END if line[2] else line[1]


def _expand_marks(marks: bytearray, source: bytes, pattern: re.Pattern[bytes], kept_bytes: int) -> bytearray:
    """Undo a substitution. The bytes of each match are unmarked."""
    expanded = bytearray()
    position = 0
    for match in pattern.finditer(source):
        start, end = match.span()
        replaced_at = position + start - len(expanded)
        expanded += marks[position:replaced_at]
        position = replaced_at + kept_bytes
        expanded += bytes(end - start)
    return expanded + marks[position:]
