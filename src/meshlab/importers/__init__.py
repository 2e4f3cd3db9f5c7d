"""Import diagrams and Omni, Talos, Terraform and kubectl files; export Mermaid, GraphML and JSON.

Start at `table.import_design`. Each importer returns a `PartialSpec`, which `defaults` completes to a topology.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING, Any

from meshlab.importers.graphml import to_graphml
from meshlab.importers.interface import Gap, Imported
from meshlab.importers.node_link import to_node_link
from meshlab.importers.to_mermaid import to_mermaid

if TYPE_CHECKING:
    from meshlab.importers.table import EXPORTERS, IMPORTERS, detect_format, import_design

__all__ = [
    "EXPORTERS",
    "IMPORTERS",
    "Gap",
    "Imported",
    "detect_format",
    "import_design",
    "to_graphml",
    "to_mermaid",
    "to_node_link",
]


def __getattr__(name: str) -> Any:
    """Load the importers on first use: they take a second, and `triage` needs only other modules of this package."""
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(import_module(f"{__name__}.table"), name)
