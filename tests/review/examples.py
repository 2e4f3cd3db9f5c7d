"""The examples of the rules: each a change of the design in `small.yaml`.

A change is written as the spec is. Maps are merged; a list of named parts is changed by their names: a new name is a
new part, and null takes one away.
"""

from __future__ import annotations

import json
from functools import cache
from pathlib import Path
from typing import Any

from meshlab.model import Topology
from meshlab.model.parsing import parse_yaml, plain
from meshlab.model.spec import parse

HERE = Path(__file__).parent


@cache
def read(name: str) -> dict[str, Any]:
    """Gives a YAML file beside this one."""
    file = HERE / name
    return dict(plain(parse_yaml(file.read_text(encoding="utf-8"), name)))


def examples() -> dict[str, dict[str, Any]]:
    """Gives the examples of every rule, by its id."""
    found: dict[str, dict[str, Any]] = {}
    for file in sorted(HERE.glob("*.yaml")):
        if file.name != "small.yaml":
            found |= read(file.name)
    return found


def design(change: dict[str, Any] | None = None) -> Topology:
    """Gives the small design with a change, read as a spec is."""
    return parse(json.dumps(merged(read("small.yaml"), change or {})))


def merged(before: Any, change: Any) -> Any:
    """Gives a part of a spec with a change."""
    if not isinstance(change, dict):
        return change
    if isinstance(before, list):
        parts = {part["name"]: part for part in before}
        changed = {name: merged(parts.get(name, {"name": name}), part) for name, part in change.items()}
        return [part for part in (parts | changed).values() if part is not None]
    return {**(before or {}), **{key: merged((before or {}).get(key), part) for key, part in change.items()}}
