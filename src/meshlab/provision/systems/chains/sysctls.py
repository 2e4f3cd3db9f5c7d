"""Compare the sysctls that a plan gives to its machines with the limits that chain nodes need."""

from collections.abc import Iterator
from typing import Any

from meshlab.live.talos.config_layout.key_paths import read_path
from meshlab.live.talos.patch import is_deletion
from meshlab.model import Topology
from meshlab.model.profiles import CHAINS
from meshlab.provision.plan.machine_settings import (
    PlannedNode,
)
from meshlab.provision.plan.plan import Plan
from meshlab.provision.systems.ingress import list_chain_nodes
from meshlab.provision.systems.talos.patches.references import iter_nodes, list_node_documents


def describe_low_sysctls(plan: Plan, topology: Topology) -> Iterator[str]:
    """Yield a notice for each chain node whose required limits the spec or a patch lowers."""
    for node in iter_nodes(plan):
        name = node.hostname
        for workload in list_chain_nodes(topology, topology.machine(name)):
            sysctls = _read_sysctls(node)
            needed = [
                f"{key}={minimum}"
                for key, minimum in CHAINS[workload.role].deployment.required_sysctls.items()
                if not sysctls.get(key, "").isdecimal() or int(sysctls[key]) < minimum
            ]
            if needed:
                yield (
                    f"{workload.name} will not start on {name}: set at least {', '.join(needed)} in the machine's"
                    " `sysctls` or patches"
                )


def _read_sysctls(node: PlannedNode) -> dict[str, str]:
    documents = list_node_documents([node])
    layers = [
        node.sysctls,
        *(read_path(document, "machine.sysctls") for document in documents),
        *(document.get("params") for document in documents if document.get("kind") == "SysctlConfig"),
    ]
    merged: dict[str, Any] = {}
    for layer in filter(None, layers):
        merged = {} if is_deletion(layer) else {**merged, **layer}
    return {key.lstrip("/").replace("/", "."): str(value).strip() for key, value in merged.items()}
