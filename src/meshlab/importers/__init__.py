"""Import diagrams and Omni, Talos, Terraform and kubectl files; export Mermaid, GraphML and JSON.

Start at `table.import_design`. Each importer returns a `PartialSpec`, which `defaults` completes to a topology.
`snapshot` holds the state of a running cluster.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from meshlab.importers.table import import_design

__all__ = ["import_design"]


def __getattr__(name: str) -> Any:
    """Load the importers on first use: they take a second, and `triage` needs only other modules of this package."""
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    from meshlab.importers.table import import_design

    return import_design
