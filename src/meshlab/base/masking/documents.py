"""Locate the values of Kubernetes Secrets, Vault's KV secrets and credential fields by parsing YAML and JSON.

A parser does not depend on key order, comments or style. What it cannot read, such as a template or a document that
is cut off, is a fragment for the scanner in `kubernetes`.
"""

import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field

from meshlab.base.masking.kubernetes import KUBERNETES_SECRET, MAX_SECRET_BYTES, BoundExceeded, Span
from meshlab.base.masking.vocabulary import SECRET_NAMES

_MAX_DEPTH = 64
"""libyaml's time grows with the square of the nesting depth."""
_MAX_PASSES = 16
"""After an error, the parser starts again. It may read each document this many times over."""
_READ_BYTES = 128
_BYTE_ORDER_MARK = b"\xef\xbb\xbf"
_CREDENTIAL_KEY_PATTERN = re.compile(rf"(?:{SECRET_NAMES})s?$", re.IGNORECASE)
_INNER_LINE = rb"[\s#]|-\s|[\"']?[A-Za-z<][\w.</\"'-]* *:\s"
_INNER_LINE_PATTERN = re.compile(_INNER_LINE)
"""The start of a line that continues a document, unlike ``---``, ``{`` or a log line."""
_DOCUMENT_END_PATTERN = re.compile(rb"\n(?!%b|[\"\]}]|\{\s|[\w+/]{40}|\Z)" % _INNER_LINE)
_SCALAR_PREFIX_PATTERN = re.compile(rb"(?:[&!]\S*\s+)*(?:[|>][^\n]*\s*|[\"'])?")
_TO_ASCII = bytes(byte if 32 <= byte < 127 or byte in b"\t\r\n" else ord("x") for byte in range(256))
"""The parser counts characters, so each must be one byte."""


@dataclass(eq=False)
class _Node:
    """A scalar with its byte range, or a collection. A mapping's children alternate between keys and values."""

    text: str = ""
    span: Span = (0, 0)
    children: list[_Node] = field(default_factory=list)
    is_mapping: bool = False
    has_anchor_or_tag: bool = False


class _Input:
    """Gives the parser a range of a text in small pieces, so that `position` shows how far it looked ahead."""

    def __init__(self, data: bytes, start: int, end: int) -> None:
        self._data = data
        self._end = end
        self.position = start

    def read(self, size: int) -> bytes:
        start, self.position = self.position, min(self.position + _READ_BYTES, self._end)
        before = min(start, 2)
        # A byte order mark becomes blank lines. libyaml rejects the escaped surrogate pairs of JSON.
        piece = self._data[start - before : self.position + 2].replace(_BYTE_ORDER_MARK, b"\n\n\n")
        piece = piece.replace(rb"\ud", rb"\u0").replace(rb"\uD", rb"\u0")
        return piece[before : before + self.position - start].translate(_TO_ASCII)


class DocumentReader:
    """Parses the documents of a text on request, in order and in linear time.

    `_parsed_until` is how far the text has been parsed. After a syntax error, parsing starts again at a later line.
    `_remaining_bytes` limits how much of the current document those restarts may read again.
    """

    def __init__(self, data: bytes) -> None:
        self._data = data
        self._parsed_until = 0
        self._document_end = 0
        self._remaining_bytes = 0

    def iter_secrets(self, offset: int) -> Iterator[tuple[str, list[Span]]]:
        """Yield the type and value ranges of each secret in the document around `offset`, unless it was parsed.

        Raises
        ------
        BoundExceeded
            The document is nested too deeply, or has too many errors.
        """
        if offset < self._parsed_until:
            return
        start = _find_document_start(self._data, max(self._parsed_until, offset - MAX_SECRET_BYTES), offset)
        if offset >= self._document_end:
            self._document_end = find_document_end(self._data, offset)
            self._remaining_bytes = _MAX_PASSES * (self._document_end - start + _READ_BYTES)
        while start <= offset:
            stream = _Input(self._data, start, self._document_end)
            mappings, end = _parse_document(self._data, stream)
            yield from _iter_parsed_secrets(mappings)
            self._remaining_bytes -= max(stream.position - start - 2 * _READ_BYTES, 0)
            if self._remaining_bytes < 0:
                raise BoundExceeded(start)
            self._parsed_until = max(end, offset + 1)
            start = _find_restart(self._data, start, end, offset)


def find_document_end(data: bytes, offset: int) -> int:
    """Return the end of the last line that can continue the document at `offset`."""
    end = _DOCUMENT_END_PATTERN.search(data, offset)
    return end.start() if end else len(data)


def _find_restart(data: bytes, start: int, end: int, offset: int) -> int:
    """Return where to parse again after stopping at `end`. It is past `offset` if there is nothing left to try."""
    if end > offset:
        return end
    line_start = data.rfind(b"\n", start, end) + 1
    if line_start and not data[line_start:end].strip():
        return line_start
    return data.find(b"\n", end, offset) + 1 or offset + 1


def _iter_parsed_secrets(mappings: list[_Node]) -> Iterator[tuple[str, list[Span]]]:
    visited: set[_Node] = set()
    for mapping in mappings:
        for secret in _iter_secrets(mapping, visited):
            if spans := _list_value_spans(secret, visited):
                yield KUBERNETES_SECRET, spans
    for mapping in mappings:
        for secret in _iter_vault_secrets(mapping):
            if spans := _list_value_spans(secret, visited):
                yield "secret", spans
        if spans := [node.span for node in _iter_credentials(mapping, visited) if node.text]:
            yield "secret", spans


def _find_document_start(text: bytes, earliest: int, offset: int) -> int:
    """Return where the document around `offset` starts. JSON may follow the prefix of a log line."""
    end = offset
    while end > earliest:
        start = max(earliest, text.rfind(b"\n", earliest, end - 1) + 1)
        if not _INNER_LINE_PATTERN.match(text, start):
            line = text[start:end]
            if line.startswith(_BYTE_ORDER_MARK) and not line.count(b"{"):
                return start
            if line.count(b"{") > line.count(b"}"):
                return start + line.index(b"{")
            return start if line.strip() == b"[" else end
        end = start
    return end


def _parse_document(text: bytes, stream: _Input) -> tuple[list[_Node], int]:
    """Return the mappings of the document in `stream`, up to its end or first error, and the offset reached."""
    import yaml

    start = stream.position
    mappings: list[_Node] = []
    anchors: dict[str | None, _Node] = {}
    open_nodes = [_Node()]
    end = start
    with suppress(yaml.YAMLError):
        for event in yaml.parse(stream, Loader=getattr(yaml, "CSafeLoader", yaml.SafeLoader)):
            begin, end = start + event.start_mark.index, start + event.end_mark.index
            if isinstance(event, yaml.AliasEvent):
                open_nodes[-1].children.append(anchors.get(event.anchor, _Node()))
            elif isinstance(event, yaml.NodeEvent):
                node = anchors[event.anchor] = _Node(is_mapping=isinstance(event, yaml.MappingStartEvent))
                open_nodes[-1].children.append(node)
                if isinstance(event, yaml.ScalarEvent):
                    node.text = event.value
                    node.has_anchor_or_tag = bool(event.anchor or event.tag)
                    node.span = _strip_scalar_syntax(text, begin, end)
                else:
                    open_nodes.append(node)
                if node.is_mapping:
                    mappings.append(node)
            elif isinstance(event, yaml.CollectionEndEvent):
                open_nodes.pop()
            else:
                continue
            if len(open_nodes) >= _MAX_DEPTH:
                raise BoundExceeded(start)
            if len(open_nodes) == 1:
                break
    return mappings, end


def _strip_scalar_syntax(text: bytes, start: int, end: int) -> Span:
    """Return a scalar's range without its anchor, tag, quotes or block header."""
    prefix = _SCALAR_PREFIX_PATTERN.match(text, start, end)
    assert prefix is not None
    if prefix[0].endswith((b'"', b"'")):
        return prefix.end(), end - 1
    return prefix.end(), start + len(text[start:end].rstrip())


def _iter_objects(mapping: _Node) -> Iterator[dict[str, _Node]]:
    """Yield a mapping's entries. A repeated key starts another object, as in output pasted without ``---``."""
    entries: dict[str, _Node] = {}
    for key, value in zip(mapping.children[::2], mapping.children[1::2], strict=False):
        if key.text in entries:
            yield entries
            entries = {}
        entries[key.text] = value
    yield entries


def _iter_secrets(mapping: _Node, visited: set[_Node]) -> Iterator[dict[str, _Node]]:
    """Yield a Secret, or the items of a SecretList, which have no `kind`."""
    for entries in _iter_objects(mapping):
        kind = entries.get("kind", _Node()).text
        if kind == "Secret":
            yield entries
        elif kind == "SecretList" and (items := entries.get("items")) and items not in visited:
            new_items = [item for item in dict.fromkeys(items.children) if item not in visited]
            visited.update((items, *new_items))
            for item in new_items:
                yield from _iter_objects(item)


def _iter_vault_secrets(mapping: _Node) -> Iterator[dict[str, _Node]]:
    """Yield the object whose ``data`` is a KV secret, if the mapping is a response of Vault."""
    for response in _iter_objects(mapping):
        data = response.get("data", _Node())
        if [key.text for key in data.children[:6:2]] in (["data"], ["data", "metadata"]):  # KV version 2
            yield {"data": data.children[1]} if len(data.children) > 1 else {}
        elif "lease_id" in response and response.get("mount_type", _Node()).text in ("kv", "cubbyhole"):
            is_metadata = any(key.text == "created_time" for key in data.children[:6:2])
            if not is_metadata:
                yield response


def _iter_credentials(mapping: _Node, visited: set[_Node]) -> Iterator[_Node]:
    """Yield the credentials that do not directly follow their key. The patterns find those that do."""
    for key, value in zip(mapping.children[::2], mapping.children[1::2], strict=False):
        match = _CREDENTIAL_KEY_PATTERN.search(key.text[-30:])
        if not match or value in visited:
            continue
        visited.add(value)
        if value.has_anchor_or_tag:
            yield value
        elif value.is_mapping:  # its other keys, such as `secretKeyRef`, are references
            yield from (entries["value"] for entries in _iter_objects(value) if "value" in entries)
        else:
            yield from value.children


def _list_value_spans(secret: dict[str, _Node], visited: set[_Node]) -> list[Span]:
    """Return the ranges of a Secret's values. Aliases can repeat a node or form a cycle, hence `visited`."""
    spans = []
    pending = [secret[key] for key in ("data", "stringData") if key in secret]
    while pending:
        node = pending.pop()
        if node not in visited:
            visited.add(node)
            pending += node.children[1::2]
            if node.text not in ("", "null"):
                spans.append(node.span)
    return spans
