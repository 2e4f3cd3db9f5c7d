"""Solana's validator does not start with Linux's own limits."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding, stated

SOURCES = ("https://docs.anza.xyz/operations/setup-a-validator",)
NEEDS = {"net.core.rmem_max": 134217728, "net.core.wmem_max": 134217728, "vm.max_map_count": 1000000}


def look(topology: Topology) -> Iterator[Finding]:
    for workload in (w for w in topology.workloads if w.role == "solana"):
        for name in (name for name in workload.machines if name in topology):
            machine = topology.machine(name)
            given = dict(line.replace(" ", "").partition("=")[::2] for line in machine.sysctls)
            short = [
                f"{key}={least}"
                for key, least in NEEDS.items()
                if not given.get(key, "0").isdecimal() or int(given.get(key, "0")) < least
            ]
            if not machine.sysctls or not short or not stated(machine, "sysctls"):
                continue
            yield Finding(
                "solana-sysctls",
                "error",
                (workload.name, name),
                f"{workload.name} will not start on {name}: sysctl limits are too low",
                "The Solana validator exits at startup if the kernel limits on network buffers or "
                "memory-mapped files are too low.",
                f"machines {name}: sysctls {', '.join(machine.sysctls)}",
                f"Set machine.sysctls: {', '.join(short)}.",
            )
