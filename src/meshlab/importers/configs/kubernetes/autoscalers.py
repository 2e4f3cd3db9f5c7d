"""Import Karpenter's NodePools as machine groups with their limits."""

from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from meshlab.importers.configs.kubernetes.objects import (
    Index,
    UnresolvedVariableError,
    format_location,
    parse_quantity,
    report_malformed,
)
from meshlab.importers.configs.normalize import normalize_name
from meshlab.importers.partial_spec import PartialComponent
from meshlab.model.components import MachineGroup


def import_node_pools(index: Index) -> Iterator[PartialComponent]:
    """Yield a group for each NodePool that has nodes."""
    for pool in index.get_records("NodePool"):
        machines = tuple(
            normalize_name(node.name)
            for node in index.get_records("Node")
            if node.labels.get("karpenter.sh/nodepool") == pool.name
        )
        if not machines:
            continue
        fields: dict[str, Any] = {"machines": machines, "autoscaler": "karpenter"}
        with report_malformed(pool), suppress(UnresolvedVariableError):
            fields["max_cores"] = parse_quantity(pool.get("spec", "limits", "cpu"))
            fields["max_memory"] = parse_quantity(pool.get("spec", "limits", "memory"))
            fields["max_nodes"] = int(parse_quantity(pool.get("spec", "limits", "nodes")))
        yield PartialComponent(MachineGroup, normalize_name(pool.name), fields, format_location(pool))
