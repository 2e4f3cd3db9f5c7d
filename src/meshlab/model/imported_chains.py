"""Recognise the chain nodes that were imported as applications, so that they still get their chain's forecasts.

An import marks such a node with "gaps", which are ``field: reason`` notes on what it had to assume or leave out.
"""

from meshlab.model.components.workload import Workload
from meshlab.model.image_names import split_base_name
from meshlab.model.profiles import CHAINS
from meshlab.model.topology import Topology


def describe_lost_role(reason: str, network: str, role: str = "") -> tuple[str, ...]:
    """Return the gaps of a server that is imported without its profile. `network` is empty for mainnet.

    Pass `role` if the profile only lacks the machines.
    """
    gap = f"role: {reason}; imported as an application"
    if role in CHAINS and not network:
        gap += f"; to make it a chain, move it to `workloads` with `role: {role}` and `machines`"
    return (gap, f"chain-network: its growth on {network} is unknown") if network else (gap,)


def find_chain_role(workload: Workload) -> str:
    """Return the chain whose mainnet an application follows, or an empty string.

    A tool with the server's image lacks the gaps of `describe_lost_role`.
    """
    fields = {gap.partition(":")[0] for gap in workload.gaps}
    if "role" not in fields or "chain-network" in fields:
        return ""
    image, _ = split_base_name(workload.image)
    return next((role for role, profile in CHAINS.items() if image in profile.images), "")


def list_chains(topology: Topology) -> list[Workload]:
    """Return the blockchain workloads, including those that were imported as applications."""
    return [
        workload for workload in topology.all_workloads if workload.is_blockchain or find_chain_role(workload)
    ]
