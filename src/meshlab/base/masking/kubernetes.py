"""Locate the values of Kubernetes Secrets in fragments of YAML or JSON. `documents` parses whole documents.

``data`` precedes ``kind`` in kubectl output, which sorts keys, and follows it in API responses and hand-written
manifests. The scan therefore starts at either key and searches its siblings for the other.
"""

import re
from collections.abc import Iterator
from functools import lru_cache
from typing import NamedTuple

Span = tuple[int, int]
KUBERNETES_SECRET = "Kubernetes Secret"
MAX_SECRET_BYTES = 2 << 20
"""A Kubernetes Secret holds at most 1 MiB, and base64 adds a third."""

_DATA_KEYS = (b"data", b"stringData")
_YAML_ENTRY_PATTERN = re.compile(rb"(?P<indent>[ -]*)(?P<key>[\w.\"'-]+):(?:[ \t]+(?P<value>[^\r\n]+))?")
_FLOW_VALUE_PATTERN = re.compile(rb": +[\"']?([^,{}\"'\r\n]+)")
_SECRET_TYPE_PATTERN = re.compile(rb"[\\\"']*(?:Opaque\b|(?:bootstrap\.)?kubernetes\.io/|helm\.sh/release)")
BLOCK_SCALAR_HEADER = re.compile(rb"[|>][-+\d]*\s*$")
"""The indicator that starts a multi-line YAML string."""


class BoundExceeded(Exception):
    """The text from `offset` on may hold a secret, but is too long or too complex to find its end."""

    def __init__(self, offset: int) -> None:
        super().__init__(offset)
        self.offset = offset


class _MappingEntry(NamedTuple):
    """A mapping key and the byte range of its value."""

    key: bytes
    begin: int
    end: int
    is_scalar: bool


def find_secret_value_spans(data: bytes, offset: int) -> list[Span]:
    """Return the byte ranges of a Secret's values, or an empty list for other objects.

    `offset` points at a candidate ``data:``, ``stringData:`` or ``kind:`` key, or in JSON at its opening quote.

    Raises
    ------
    BoundExceeded
        The object may be a Secret, and does not end within `MAX_SECRET_BYTES`.
    """
    scanner = None
    if data[offset : offset + 1] == b'"':
        # JSON nested in one, two or three strings has 1, 3 or 7 backslashes before each quote.
        prefix = data[max(0, offset - 7) : offset]
        backslashes = len(prefix) - len(prefix.rstrip(b"\\"))
        quote_start = offset - backslashes
        scanner = _JsonScanner(data[quote_start : offset + 1])
        offset = quote_start
    else:
        if data.endswith(b"string", 0, offset):
            offset -= len(b"string")
        while offset and data[offset - 1] in b" -":
            offset -= 1
        if offset and not data.endswith(b"\n", 0, offset):
            return []  # A longer key, such as "metadata:".
    spans: list[Span] = []
    is_secret = False
    seen: set[bytes] = set()
    for entry in scanner.iter_entries(data, offset) if scanner else _iter_yaml_entries(data, offset):
        if entry.key in seen:
            break  # A repeated key belongs to the next object.
        seen.add(entry.key)
        if entry.end - offset > MAX_SECRET_BYTES and (is_secret or spans or entry.key in _DATA_KEYS):
            raise BoundExceeded(offset)
        if entry.key == b"kind":
            if (
                is_secret
                or data[entry.begin : entry.end].partition(b"#")[0].strip(b"\\\"' \t\r") != b"Secret"
            ):
                break
            is_secret = True
            if spans:
                return spans  # The scan that starts at "kind" finds any later values.
        elif entry.key in _DATA_KEYS:
            values = scanner.find_value_spans(data, entry) if scanner else _find_yaml_value_spans(data, entry)
            if values is None:
                break
            spans += values
        elif entry.key == b"type" and not is_secret and _SECRET_TYPE_PATTERN.match(data, entry.begin):
            return spans  # The items of a SecretList have no "kind".
        elif not is_secret and not entry.is_scalar and (scanner or entry.key != b"metadata"):
            break  # Only scalars, or in YAML the metadata, come between "data" and "kind".
    return spans if is_secret else []


class _JsonScanner:
    """Scans JSON objects with a given quote sequence. Quotes are escaped if the JSON is nested in a string."""

    def __init__(self, quote: bytes) -> None:
        self._key_pattern, self._pair_pattern, self._token_pattern = _compile_json_patterns(quote)

    def iter_entries(self, data: bytes, offset: int) -> Iterator[_MappingEntry]:
        """Yield an object's entries, starting with the one at `offset`."""
        while key := self._key_pattern.match(data, offset):
            begin = end = key.end()
            is_scalar = data[begin : begin + 1] not in (b"{", b"[")
            depth = 0
            for token in self._token_pattern.finditer(data, begin):
                if token["secret"]:
                    return  # A nested Secret gets its own scan.
                if token["edge"] in (b"{", b"["):
                    if depth and key["key"] in _DATA_KEYS:
                        return  # Secret data contains only strings.
                    depth += 1
                elif token["edge"] in (b"}", b"]"):
                    depth -= 1
                if depth < 0 or (depth == 0 and token["edge"] == b","):
                    end = token.start()
                    break
            else:
                yield _MappingEntry(key["key"], begin, len(data), is_scalar)
                return
            yield _MappingEntry(key["key"], begin, end, is_scalar)
            if depth < 0:
                return
            offset = end + 1

    def find_value_spans(self, data: bytes, entry: _MappingEntry) -> list[Span] | None:
        """Return the value spans of a string map, or None if the entry is not a string map."""
        offset = entry.begin + 1
        spans: list[Span] = []
        while pair := self._pair_pattern.match(data, offset, entry.end):
            spans.append(pair.span("value"))
            offset = pair.end()
        return spans if data[offset : entry.end].strip() == b"}" else None


@lru_cache(8)
def _compile_json_patterns(quote: bytes) -> tuple[re.Pattern[bytes], ...]:
    """Return the patterns of a key, a pair of key and string, and a token, for one quote sequence.

    A token is a nested ``"kind": "Secret"`` (the group ``secret``), a string, or a bracket or comma (``edge``).
    """
    delimiter = re.escape(quote)
    string_body = rb"(?>[^\"\\]|\\.)*+" if quote == b'"' else rb"(?>(?!(?<!\\)" + delimiter + rb")[^\n])*+"
    string = delimiter + string_body + delimiter
    key = rb"\s*" + delimiter + rb"(?P<key>" + string_body + rb")" + delimiter + rb"\s*:\s*"
    pair = key + delimiter + rb"(?P<value>" + string_body + rb")" + delimiter + rb"\s*,?"
    secret = delimiter + rb"kind" + delimiter + rb"\s*:\s*" + delimiter + rb"Secret" + delimiter
    token = rb"(?P<secret>" + secret + rb")|" + string + rb"|(?P<edge>[\[\]{},])"
    return tuple(re.compile(pattern, re.DOTALL) for pattern in (key, pair, token))


def _iter_yaml_entries(data: bytes, offset: int) -> Iterator[_MappingEntry]:
    """Yield a mapping's entries, starting with the line at `offset`."""
    first_line = _YAML_ENTRY_PATTERN.match(data, offset)
    if first_line is None:
        return
    indent_width = len(first_line["indent"])
    entry_line: re.Match[bytes] | None = first_line
    while (end := data.find(b"\n", offset)) >= 0:
        offset = end + 1
        line = _YAML_ENTRY_PATTERN.match(data, offset)
        is_blank = data[offset : offset + indent_width + 1].strip(b" ") in (b"", b"\n", b"\r")
        if is_blank or data.startswith(b"#", offset):
            continue
        indent = re.match(rb" *", data[offset : offset + indent_width + 1])
        assert indent is not None and entry_line is not None
        if len(indent[0]) > indent_width:
            continue
        yield _make_yaml_entry(entry_line, offset)
        if len(indent[0]) < indent_width or line is None or len(line["indent"]) != indent_width:
            return
        entry_line = line
    if entry_line is not None:
        yield _make_yaml_entry(entry_line, len(data))


def _make_yaml_entry(line: re.Match[bytes], end: int) -> _MappingEntry:
    """Return the entry that starts on a line. Without a value on that line, it is the block that runs to `end`."""
    begin = line.start("value") if line["value"] else line.end()
    return _MappingEntry(
        line["key"].strip(b"\"'"), begin, line.end() if line["value"] else end, bool(line["value"])
    )


def _find_yaml_value_spans(data: bytes, entry: _MappingEntry) -> list[Span]:
    """Return the value spans of a string map, with one span per line for multi-line values."""
    if data.startswith(b"{", entry.begin):
        return [value.span(1) for value in _FLOW_VALUE_PATTERN.finditer(data, entry.begin, entry.end)]
    spans: list[Span] = []
    indent_width = None
    offset = entry.begin
    while offset < entry.end:
        end = data.find(b"\n", offset, entry.end)
        end = entry.end if end < 0 else end
        line = _YAML_ENTRY_PATTERN.match(data, offset, end)
        if line and indent_width is None:
            indent_width = len(line["indent"])
        if line and len(line["indent"]) == indent_width:
            if line["value"] and not BLOCK_SCALAR_HEADER.match(line["value"]):
                spans.append(line.span("value"))
        elif data[offset:end].strip():
            spans.append((offset, end))
        offset = end + 1
    return spans
