"""The emulator faults offered by `BreakPanel`, with their labels."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from meshlab.base.units import humanize_duration
from meshlab.model import Link, Topology

ADDED_LATENCY_S, PACKET_LOSS = 0.2, 0.02
"""Extra one-way latency and packet loss ratio of a degraded link."""


@dataclass(frozen=True)
class FaultOption:
    """A selectable fault: its labels, the request `body` for the emulator, and the `entry` of a statement."""

    title: str
    button_label: str
    body: Mapping[str, object] = field(hash=False)
    entry: Mapping[str, object] = field(hash=False)


def list_fault_options(topology: Topology, machine_name: str) -> tuple[FaultOption, ...]:
    """Return the faults available for a machine and for each inter-site link.

    Raises
    ------
    UnknownComponent
        There is no such machine.
    """
    topology.machine(machine_name)
    options = [
        FaultOption(
            f"{machine_name} loses power",
            f"power off {machine_name}",
            {"fault": "fail", "component": machine_name},
            {"fail": machine_name},
        ),
        FaultOption(
            f"{machine_name} restarts",
            f"restart {machine_name}",
            {"fault": "restart", "component": machine_name},
            {"restart": machine_name},
        ),
    ]
    slowdown = f"{humanize_duration(ADDED_LATENCY_S)} slower"
    for link in topology.get_components(Link):
        if link.a == link.b:
            continue
        endpoints = {"a": link.a, "b": link.b}
        link_name = f"{link.a} - {link.b}"
        options += [
            FaultOption(
                f"link {link_name} is cut",
                f"cut {link_name}",
                {"fault": "partition"} | endpoints,
                {"partition": [[link.a], [link.b]]},
            ),
            FaultOption(
                f"link {link_name} gets {slowdown}, with {PACKET_LOSS:.0%} packet loss",
                f"slow {link_name}",
                {"fault": "degrade", "latency": ADDED_LATENCY_S, "loss": PACKET_LOSS} | endpoints,
                {"degrade": [link.a, link.b], "latency": f"{ADDED_LATENCY_S}s", "loss": f"{PACKET_LOSS:.0%}"},
            ),
        ]
    return tuple(options)
