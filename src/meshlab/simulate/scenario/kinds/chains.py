"""Faults of blockchain networks and nodes."""

from typing import Any

from meshlab.base.units import humanize_duration
from meshlab.model.components import Component, Workload
from meshlab.model.topology import Topology
from meshlab.simulate.scenario.kinds.interface import (
    Effects,
    FaultArguments,
    FaultEntry,
    FaultKind,
    FaultProblem,
)


def check_chain(
    component: Component, topology: Topology, message: str, label: str = "blockchains"
) -> FaultProblem | None:
    """Return a problem with this message unless the component is a chain. Its hint lists the chains."""
    if isinstance(component, Workload) and component.is_blockchain:
        return None
    chains = [workload.name for workload in topology.workloads if workload.is_blockchain]
    return message, f"{label}: {', '.join(chains)}" if chains else "this cluster runs no blockchain"


class Halt(FaultKind):
    """A whole blockchain network stops producing blocks. The cluster's own nodes stay healthy."""

    name = "halt"
    description = "the {component} blockchain halts"

    def check_target(self, component: Component, topology: Topology) -> FaultProblem | None:
        message = f"only a blockchain can halt; {component.name!r} is a {component.kind}"
        return check_chain(component, topology, message)

    def inject(self, fault: FaultArguments, topology: Topology, effects: Effects) -> None:
        cause = f"the {fault.targets[0]} blockchain halted at {humanize_duration(fault.at)}"
        data = topology.platform.get_service(fault.targets[0]).data
        for service in topology.platform.chain_services:
            if service.data.shares_network(data):
                for name in service.workload_names:
                    effects.halted.setdefault(name, []).append((fault.at, fault.until, cause))


class Rewind(FaultKind):
    """A blockchain node is killed before saving its state, and replays from an older block after it restarts.

    The loss ranges from minutes to days, depending on the client and its storage scheme (ethereum/go-ethereum
    issue 26493). The scenario must therefore specify it; the node's log reports the value.
    """

    name = "rewind"
    keys = ("by",)
    # The fault stops its target, so it cannot overlap another fault that does.
    stops = True

    def read(self, item: FaultEntry) -> dict[str, Any] | None:
        if "by" not in item.values:
            item.problem(
                "",
                "'rewind' needs 'by', the age of the blockchain node's last saved state",
                "for example by: 4d",
            )
            return None
        fields = super().read(item)
        return None if fields is None else {**fields, "lasts": 0.0, "rewind_s": item.duration("by")}

    def check_target(self, component: Component, topology: Topology) -> FaultProblem | None:
        message = f"'rewind' applies only to a blockchain node, not to {component.name!r}"
        return check_chain(component, topology, message)

    def inject(self, fault: FaultArguments, topology: Topology, effects: Effects) -> None:
        workload = topology.workload(fault.targets[0])
        effects.rewound.setdefault(workload.name, []).append((fault.at, fault.rewind_s))
        for machine in workload.machines[: workload.replicas]:
            effects.crashed.setdefault((workload.name, machine), []).append(self.window(fault, "was killed"))

    def describe(self, fault: FaultArguments) -> str:
        return (
            f"{fault.targets[0]} is killed and loses the last {humanize_duration(fault.rewind_s)} of blocks"
        )
