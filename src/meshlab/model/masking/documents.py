"""Locate the values of Kubernetes Secrets and credential fields by parsing the YAML and JSON documents in a text.

A parser does not depend on key order, comments or style. What it cannot read, such as a template or a document inside
a JSON string, is a fragment for the scanner in `kubernetes`.
"""

from __future__ import annotations

import io
import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field

from meshlab.model.masking.kubernetes import KUBERNETES_SECRET, Span

_MAX_DEPTH = 64
"""libyaml's time grows with the square of the nesting depth."""
_HINT_PATTERNS = (
    re.compile(rb"kind[\"']?\s*+:\s*+(?:[&!]\S{1,64} +)?[\"']?secret(?:list)?\b"),
    re.compile(rb"passwords?[\"']?:\s*+(?:[\[{]|- |value:|\*\w|[&!]\S{1,64} )"),
    re.compile(rb"secret: +(?:\*\w|[&!]\S{1,64} )"),
    re.compile(rb"token: +(?:\*\w|[&!]\S{1,64} )"),
    re.compile(rb"_keys_(?:b64|hex)[\"']?:"),
)
"""Lowercase text that makes its document worth parsing. Separate patterns with literal starts are searched faster."""
_CREDENTIAL_KEY_PATTERN = re.compile(r"(?:passwords?|secret|token|_keys_b64|_keys_hex)$", re.IGNORECASE)
_INNER_LINE_PATTERN = re.compile(rb"[\s#]|-\s|[\"']?[A-Za-z<][\w.</\"'-]* *:\s")
"""The start of a line that continues a document, unlike ``---``, ``{`` or a log line."""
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


def iter_document_secrets(data: bytes) -> Iterator[tuple[str, list[Span]]]:
    """Yield the type of each secret and the byte ranges of its values, in linear time."""
    lowercase = data.lower()
    hints = sorted(match.start() for pattern in _HINT_PATTERNS for match in pattern.finditer(lowercase))
    if not hints:
        return
    # A byte order mark becomes blank lines. libyaml rejects the escaped surrogate pairs of JSON.
    text = re.sub(rb"\\u[dD]", rb"\\u0", data.replace(b"\xef\xbb\xbf", b"\n\n\n")).translate(_TO_ASCII)
    position = 0
    for offset in hints:
        if offset < position:
            continue
        mappings, end = _parse_document(text, _find_document_start(text, position, offset))
        visited: set[_Node] = set()
        for mapping in mappings:
            for secret in _iter_secrets(mapping, visited):
                if spans := _list_value_spans(secret, visited):
                    yield KUBERNETES_SECRET, spans
        for mapping in mappings:
            if spans := [node.span for node in _iter_credentials(mapping, visited) if node.text]:
                yield "secret", spans
        position = max(end, offset + 1)


def _find_document_start(text: bytes, earliest: int, offset: int) -> int:
    """Return where the document around `offset` starts. JSON may follow the prefix of a log line."""
    end = offset
    while end > earliest:
        start = max(earliest, text.rfind(b"\n", earliest, end - 1) + 1)
        if not _INNER_LINE_PATTERN.match(text, start):
            line = text[start:end]
            if line.count(b"{") > line.count(b"}"):
                return start + line.index(b"{")
            return start if line.strip() == b"[" else end
        end = start
    return end


def _parse_document(text: bytes, start: int) -> tuple[list[_Node], int]:
    """Return the mappings of the document at `start`, up to its end or first error, and the offset reached."""
    import yaml

    stream = io.BytesIO(text)
    stream.seek(start)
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
            if not 1 < len(open_nodes) < _MAX_DEPTH:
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


def _iter_credentials(mapping: _Node, visited: set[_Node]) -> Iterator[_Node]:
    """Yield the credentials that do not directly follow their key. The patterns find those that do."""
    for key, value in zip(mapping.children[::2], mapping.children[1::2], strict=False):
        match = _CREDENTIAL_KEY_PATTERN.search(key.text[-20:])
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
