"""How what clients give is written: as the vendors' own programs print it, or an object a line."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from meshlab.live.talos.resources import Resource


def line(item: Mapping[str, Any]) -> bytes:
    """Gives an object as a line of JSON: what is cut after it can still be read."""
    return json.dumps(item, default=_plain, ensure_ascii=False).encode("utf-8", "replace") + b"\n"


def _plain(value: Any) -> str:
    return value.isoformat() if isinstance(value, datetime) else str(value)


def table(heads: Sequence[str], rows: Iterable[Sequence[object]]) -> bytes:
    """Gives a table in columns, as talosctl prints them; nothing where it has no rows."""
    cells = [heads, *([" ".join(str(cell).split()) for cell in row] for row in rows)]
    if len(cells) == 1:
        return b""
    widths = [max(map(len, column)) for column in zip(*cells, strict=True)]
    lines = ("   ".join(cell.ljust(w) for cell, w in zip(row, widths, strict=True)).rstrip() for row in cells)
    return ("\n".join(lines) + "\n").encode()


def document(resource: Resource, node: str = "") -> bytes:
    """Gives a resource as ``talosctl get -o yaml`` prints it, with the line that parts it from the next."""
    metadata = {
        "namespace": resource.namespace,
        "type": resource.type,
        "id": resource.id,
        "version": resource.version,
        "owner": resource.owner,
        "phase": resource.phase,
        "created": _stamp(resource.created),
        "updated": _stamp(resource.updated),
    }
    lines = [f"node: {node}"] if node else []
    lines += ["metadata:", *(f"    {key}: {json.dumps(value)}" for key, value in metadata.items() if value)]
    if resource.labels:
        lines += [
            "    labels:",
            *(f"        {json.dumps(k)}: {json.dumps(v)}" for k, v in resource.labels.items()),
        ]
    spec = resource.yaml.rstrip("\n").split("\n")
    lines += (
        [f"spec: {spec[0]}"]
        if len(spec) == 1 and ":" not in spec[0]
        else ["spec:", *(f"    {one}" for one in spec)]
    )
    return ("\n".join([*lines, "---"]) + "\n").encode()


def _stamp(when: datetime | None) -> str:
    return when.astimezone(UTC).isoformat().replace("+00:00", "Z") if when else ""
