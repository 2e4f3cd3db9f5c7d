"""Patterns for the tables that the Vault and OpenBao CLIs print.

A table has no end marker, and the further lines of a value are not indented. The log records that follow a table
must stay readable. So a "sentence", a line with several words that is no row, counts as part of a value only if another
row follows it.
"""

import re
from collections.abc import Iterator
from typing import NamedTuple

from meshlab.base.masking.kubernetes import MAX_SECRET_BYTES, Span
from meshlab.base.masking.patterns import Match, SecretPattern, get_line_prefix, is_placeholder
from meshlab.base.masking.vocabulary import SECRET_NAMES

SECRET_FIELD = rb"(?:[\w.-]*(?:%b|_pw)|otp|pass|plaintext)" % SECRET_NAMES.encode()
_SECRET_FIELD_PATTERN = re.compile(SECRET_FIELD + rb"|credentials?", re.IGNORECASE)
_SETTING_PATTERN = re.compile(rb"n/a|(?:\d+[smhd])+|\d{1,3}|\d+/\d+|Opaque|AGE|(?:map)?\[\]")
_KV_READ_PATTERN = re.compile(rb"(?:= Data =|kv get|read (?:-\S+ )*(?:secret|kv|cubbyhole)/)[^\n]*\n[^\n]*\Z")
_KEY_MATERIAL_PATTERN = re.compile(rb"(?:map\[\d+:|\[)?[A-Za-z\d+/]{20}")
_LINE_PATTERN = re.compile(rb"\n([^\r\n]*)")
_ROW_PATTERN = re.compile(rb"(?P<name>\S++(?: \S++){0,3})[ \t]{2,}+(?P<value>.+)")
_TABLE_END_PATTERN = re.compile(
    rb"\s*$|(?:\S*\$|\S+ ?#|\+|=+) |---$|\[?(?:DEBUG|INFO|WARN|WARNING|ERROR|FATAL)[ \]\[]"
    rb"|(?:\S+ ){0,3}\S*\d\d:\d\d:\d\d|\{.*\"@?(?:level|ts|time|msg)\":"
)
"""A blank line, a shell prompt, a heading or a log record."""
_DIGITS_TO_ZERO = bytes.maketrans(b"123456789", b"0" * 9)
_MAX_SENTENCES = 50


class _Row(NamedTuple):
    """A field's name, the first line of its value, and the range of each line of its value."""

    name: bytes
    value: bytes
    spans: list[Span]


def _iter_lines(header: Match) -> Iterator[tuple[int, bytes]]:
    """Yield the offset and text of a table's lines, without the prefix that they share with its header."""
    prefix = get_line_prefix(header).translate(_DIGITS_TO_ZERO)
    for line in _LINE_PATTERN.finditer(header.string, header.end(), header.start() + MAX_SECRET_BYTES):
        skipped = len(prefix) if line[1].translate(_DIGITS_TO_ZERO).startswith(prefix) else 0
        text = line[1][skipped:]
        if _TABLE_END_PATTERN.match(text) or re.search(rb"Key +Value *$", text):
            return
        yield line.start(1) + skipped, text


def _read_rows(header: Match) -> list[_Row]:
    rows: list[_Row] = []
    sentences: list[Span] = []
    for start, text in _iter_lines(header):
        end = start + len(text)
        if row := _ROW_PATTERN.match(text):
            if rows:
                rows[-1].spans.extend(sentences)
            sentences = []
            rows.append(_Row(row["name"], row["value"].rstrip(), [(start + row.start("value"), end)]))
        elif not rows or len(sentences) == _MAX_SENTENCES:
            break
        elif sentences or text.find(b" ") > 0:
            sentences.append((start, end))
        else:
            rows[-1].spans.append((start, end))
    return rows


def _find_table_secrets(header: Match) -> list[Span]:
    """Return every value of a KV secret, and the credentials in any other table."""
    rows = _read_rows(header)
    names = {row.name for row in rows}
    follows_kv_read = _KV_READ_PATTERN.search(header.string, max(0, header.start() - 400), header.start())
    is_kv = b"refresh_interval" in names or (follows_kv_read and b"created_time" not in names)
    spans = []
    for name, value, lines in rows:
        if name == b"refresh_interval" or value.startswith(b"map[created_time:"):
            continue
        if (
            is_kv
            or _is_credential(name, value)
            or (name == b"data" and value.startswith(b"map["))
            or (name in (b"key", b"keys", b"keys_base64") and _KEY_MATERIAL_PATTERN.match(value))
            or (name == b"id" and b"accessor" in names and value != b"n/a")  # `token lookup`
        ):
            spans += lines
    return spans


def _is_credential(name: bytes, value: bytes) -> bool:
    is_setting = is_placeholder(value) or _SETTING_PATTERN.fullmatch(value)
    return _SECRET_FIELD_PATTERN.fullmatch(name) is not None and not is_setting


def _is_credential_row(match: Match) -> bool:
    name = get_line_prefix(match).rpartition(b" ")[2] + match["name"]
    return _is_credential(name, match["secret"])


TABLE_PATTERNS = (
    SecretPattern(
        "secret",
        (b"key ",),
        rb" *value *\r?$",
        re.compile(rb"(?P<secret>Key) +Value *\r?\n[^\n]{0,200}?-{3} +-{3}"),
        narrow=_find_table_secrets,
    ),
    SecretPattern(
        "secret",  # a row without its table, as `generate-root` or `grep` prints it
        (b"token", b"secret", b"pass", b"otp", b"key", b"jwt"),
        rb"(?:_id|word|phrase)?  +[^ ]+ *\r?$",
        # geth also pads its messages, before fields such as path=/jwt.hex.
        re.compile(
            rb"(?P<name>\w{1,12}) {2,80}(?![a-z]+=[^=\s])(?P<secret>[^\s\"\\=:]\S*+)(?<![\"}]) *(?![^\r\n])"
        ),
        _is_credential_row,
    ),
)
