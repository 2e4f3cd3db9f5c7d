"""Read Kubernetes objects from JSON, YAML or the text output of kubectl."""

from __future__ import annotations

import re
from collections.abc import Iterator
from itertools import pairwise
from typing import Any

from meshlab.model.errors import InputError
from meshlab.model.exchange.files.document import without_values
from meshlab.model.exchange.files.kubernetes.objects import IRRELEVANT, KubeObject
from meshlab.model.exchange.files.kubernetes.printed import is_printed, printed_objects
from meshlab.model.exchange.looks import HELM_HINT
from meshlab.model.reading import JSON, parse_json, parse_yaml
from meshlab.model.reading.shapes import text

EXPORT_HINT = "create the file with `kubectl get nodes,pods,deploy,sts,ds,pdb,hpa,pv,pvc,sc -A -o json`"
_API_VERSION = re.compile(r"""^(?:- |\{)?["']?apiVersion["']?: +["']?(?:v1\b|[\w.-]+/v\d)""", re.MULTILINE)
_KIND = re.compile(r"""^kind: +["']?(\w+)""", re.MULTILINE)
_JSON_START = re.compile(r'\s*(?:\[\s*)?\{\s*"')
_JSON_BOUNDARY = re.compile(r"\}(?:(?<=\n\})(?=\s*\{)|(?=\s*^\{))", re.MULTILINE)
_YAML_BOUNDARY = re.compile(r"^(?:---(?=\s|$)|apiVersion:|kind:)", re.MULTILINE)
_CONSOLE = re.compile(
    r"\n(?:(?:\S{0,80}[$%>] +)(?:kubectl|k|helm|kustomize) |Warning: |No resources found|Pulled: |Digest: |```).*",
    re.MULTILINE,
)
"""Prompts and messages that are saved along with the output."""
_LOGS = re.compile(r"^==== START logs.*?(?:==== END logs[^\n]*|\Z)", re.MULTILINE | re.DOTALL)
_TEMPLATE = re.compile(r"\{\{-?\s*(?:\.Values|\.Release|\.Chart|include|if|range|with|toYaml|template)\b")


def has_objects(content: str) -> bool:
    """Return whether a text is a manifest or kubectl output."""
    content = content if _JSON_START.match(content) else _cleaned(content)
    if _JSON_START.match(content):
        return '"kind"' in content and ('"items"' in content or '"metadata"' in content)
    if _API_VERSION.search(content):
        return bool(re.search(r"kind[\"']?:", content)) and not re.search(
            r"^contexts:", content, re.MULTILINE
        )
    return is_printed(content)


def parse_objects(content: str, file: str) -> list[KubeObject]:
    """Return the objects of a text, with lists flattened. Secrets, ConfigMaps and the like are dropped.

    Raises
    ------
    InputError
        The text is invalid, exceeds the limits or is an unrendered Helm template.
    """
    content = _cleaned(content)
    if _JSON_START.match(content):
        documents = _json_documents(content, file)
    elif _API_VERSION.search(content):
        documents = _yaml_documents(content, file)
    else:
        return list(printed_objects(content, file))
    found: list[KubeObject] = []
    clock = JSON.raised().clock(file)
    for offset, data in documents:
        clock.check(offset + 1)
        found += _flattened(data, "", file, offset)
    return found


def _cleaned(content: str) -> str:
    content = content.replace("\ufeff", "").replace("\u00a0", " ").replace("\r\n", "\n").replace("\r", "\n")
    if "==== START logs" in content:
        content = _LOGS.sub(lambda logs: "\n" * logs[0].count("\n"), content)
    return _CONSOLE.sub("\n", f"\n{content}")[1:]


def _json_documents(content: str, file: str) -> Iterator[tuple[int, Any]]:
    offset = 0
    for start, end in pairwise(
        [0, *(match.end() for match in _JSON_BOUNDARY.finditer(content)), len(content)]
    ):
        piece = content[start:end]
        try:
            yield offset, parse_json(piece, file, EXPORT_HINT)
        except InputError as error:
            raise without_values(error, offset) from None
        offset += piece.count("\n")


def _yaml_documents(content: str, file: str) -> Iterator[tuple[int, Any]]:
    offset = 0
    for piece in _yaml_pieces(content):
        kind = _KIND.search(piece)
        if not (kind and IRRELEVANT.fullmatch(kind[1])) and not piece.startswith("%"):
            try:
                # Charts often repeat a label, and kubectl accepts that.
                yield offset, parse_yaml(piece, file, JSON, unique=False)
            except InputError as error:
                if template := _TEMPLATE.search(piece):
                    line = offset + piece.count("\n", 0, template.start()) + 1
                    raise InputError.single(file, "is an unrendered Helm template", HELM_HINT, line) from None
                raise without_values(error, offset) from None
        offset += piece.count("\n")


def _yaml_pieces(content: str) -> Iterator[str]:
    """Split at ``---``, and where outputs were concatenated without it."""
    start, seen = 0, set[str]()
    for boundary in _YAML_BOUNDARY.finditer(content):
        if boundary[0] == "---" or boundary[0] in seen:
            yield content[start : boundary.start()]
            start, seen = boundary.start(), set()
        seen.add(boundary[0])
    yield content[start:]


def _flattened(data: Any, kind: str, file: str, offset: int) -> Iterator[KubeObject]:
    if isinstance(data, list):
        for item in data:
            yield from _flattened(item, kind, file, offset)
    elif isinstance(data, dict):
        kind = text(data.get("kind")) or kind
        if kind.endswith("List"):
            yield from _flattened(data.get("items"), kind.removesuffix("List"), file, offset)
        elif kind and not IRRELEVANT.fullmatch(kind):
            lines = (offset + line for line, _ in getattr(data, "places", {}).values())
            yield KubeObject(kind, data, file, min(lines, default=0))
