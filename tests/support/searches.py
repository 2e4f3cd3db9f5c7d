"""Read the result of `Cluster.explore`."""

from __future__ import annotations

from typing import Any


def get_designs(search: Any) -> dict[str, dict[str, Any]]:
    """Return the designs of the JSON document by their names."""
    return {design["name"]: design for design in search.to_dict()["designs"]}
