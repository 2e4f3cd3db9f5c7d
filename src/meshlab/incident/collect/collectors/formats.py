"""Serialize API responses as JSON Lines or in the output formats of vendor CLIs."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from meshlab.live.talos.resources import Resource


def format_json_line(item: Mapping[str, Any]) -> bytes:
    """Encode an object as one line of JSON, so that a truncated file remains readable."""
    return json.dumps(item, default=_to_json_string, ensure_ascii=False).encode("utf-8", "replace") + b"\n"


def fetch_json_lines(list_items: Callable[[], Iterable[Mapping[str, Any]]]) -> Iterator[bytes]:
    """Request a list, and yield each of its objects as a line."""
    return map(format_json_line, list_items())


def _to_json_string(value: Any) -> str:
    return value.isoformat() if isinstance(value, datetime) else str(value)


def format_table(headings: Sequence[str], rows: Iterable[Sequence[object]]) -> bytes:
    """Format a table as talosctl does. Return empty bytes if there are no rows."""
    cells = [headings, *([" ".join(str(cell).split()) for cell in row] for row in rows)]
    if len(cells) == 1:
        return b""
    widths = [max(map(len, column)) for column in zip(*cells, strict=True)]
    lines = (
        "   ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)).rstrip()
        for row in cells
    )
    return ("\n".join(lines) + "\n").encode()


def format_resource(resource: Resource, node: str = "") -> bytes:
    """Format a resource as ``talosctl get -o yaml`` does, followed by a document separator."""
    metadata = {
        "namespace": resource.namespace,
        "type": resource.type,
        "id": resource.id,
        "version": resource.version,
        "owner": resource.owner,
        "phase": resource.phase,
        "created": _format_timestamp(resource.created),
        "updated": _format_timestamp(resource.updated),
    }
    lines = [f"node: {node}"] if node else []
    lines += ["metadata:", *(f"    {key}: {json.dumps(value)}" for key, value in metadata.items() if value)]
    if resource.labels:
        lines += [
            "    labels:",
            *(f"        {json.dumps(k)}: {json.dumps(v)}" for k, v in resource.labels.items()),
        ]
    spec = resource.yaml.rstrip("\n").split("\n")
    if len(spec) == 1 and ":" not in spec[0]:
        lines.append(f"spec: {spec[0]}")
    else:
        lines.append("spec:")
        lines += [f"    {spec_line}" for spec_line in spec]
    return ("\n".join([*lines, "---"]) + "\n").encode()


def _format_timestamp(when: datetime | None) -> str:
    return when.astimezone(UTC).isoformat().replace("+00:00", "Z") if when else ""
