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


class Halt(FaultKind):
    """A whole blockchain network stops producing blocks. The cluster's own nodes stay healthy."""

    name = "halt"

    def check_target(self, component: Component, topology: Topology) -> FaultProblem | None:
        if isinstance(component, Workload) and component.is_blockchain:
            return None
        blockchains = [workload.name for workload in topology.workloads if workload.is_blockchain]
        return (
            f"only a blockchain can halt; {component.name!r} is a {component.kind}",
            f"blockchains: {', '.join(blockchains)}" if blockchains else "this cluster runs no blockchain",
        )

    def inject(self, fault: FaultArguments, topology: Topology, effects: Effects) -> None:
        cause = f"the {fault.targets[0]} blockchain halted at {humanize_duration(fault.at)}"
        data = topology.platform.get_service(fault.targets[0]).data
        for service in topology.platform.chain_services:
            if service.data.shares_network(data):
                for name in service.workload_names:
                    effects.halted.setdefault(name, []).append((fault.at, fault.until, cause))

    def describe(self, fault: FaultArguments) -> str:
        return f"the {fault.targets[0]} blockchain halts"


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
        if isinstance(component, Workload) and component.is_blockchain:
            return None
        blockchains = [workload.name for workload in topology.workloads if workload.is_blockchain]
        return (
            f"'rewind' applies only to a blockchain node, not to {component.name!r}",
            f"blockchains: {', '.join(blockchains)}" if blockchains else "this cluster runs no blockchain",
        )

    def inject(self, fault: FaultArguments, topology: Topology, effects: Effects) -> None:
        workload = topology.workload(fault.targets[0])
        effects.rewound.setdefault(workload.name, []).append((fault.at, fault.rewind_s))
        for machine in workload.machines[: workload.replicas]:
            effects.crashed.setdefault((workload.name, machine), []).append(self.window(fault, "was killed"))

    def describe(self, fault: FaultArguments) -> str:
        return (
            f"{fault.targets[0]} is killed and loses the last {humanize_duration(fault.rewind_s)} of blocks"
        )
