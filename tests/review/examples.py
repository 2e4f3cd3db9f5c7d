"""Example designs for the review rules, each written as a patch to `small.yaml`.

A patch uses the spec's syntax. Mappings are merged. Lists of components are patched by name: a new name adds a
component, and null removes one.
"""

from __future__ import annotations

import json
from functools import cache
from pathlib import Path
from typing import Any

from meshlab.base.parsing import parse_yaml, strip_positions
from meshlab.model import Topology
from meshlab.model.spec import parse

HERE = Path(__file__).parent


@cache
def read_yaml(name: str) -> dict[str, Any]:
    """Read a YAML file in this directory."""
    file = HERE / name
    return dict(strip_positions(parse_yaml(file.read_text(encoding="utf-8"), name)))


def load_examples() -> dict[str, dict[str, Any]]:
    """Return the examples of every rule, keyed by rule id."""
    by_rule: dict[str, dict[str, Any]] = {}
    for file in sorted(HERE.glob("*.yaml")):
        if file.name != "small.yaml":
            by_rule |= read_yaml(file.name)
    return by_rule


def design(change: dict[str, Any] | None = None) -> Topology:
    """Parse the small design with a patch applied."""
    return parse(json.dumps(apply_patch(read_yaml("small.yaml"), change or {})))


def apply_patch(before: Any, change: Any) -> Any:
    if not isinstance(change, dict):
        return change
    if isinstance(before, list):
        parts = {part["name"]: part for part in before}
        changed = {name: apply_patch(parts.get(name, {"name": name}), part) for name, part in change.items()}
        return [part for part in (parts | changed).values() if part is not None]
    return {
        **(before or {}),
        **{key: apply_patch((before or {}).get(key), part) for key, part in change.items()},
    }
