"""Some ranges are in use on every machine that people work with, or are no addresses for machines at all."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.addresses.ranges import ranges
from meshlab.review.interface import Finding, Severity, names

SOURCES = (
    "https://docs.docker.com/engine/network/drivers/bridge/",
    "https://docs.aws.amazon.com/vpc/latest/userguide/vpc-cidr-blocks.html",
    "https://www.iana.org/assignments/iana-ipv4-special-registry/",
)
TAKEN: tuple[tuple[str, Severity, str], ...] = (
    ("172.17.0.0/16", "warning", "Docker's default bridge and some AWS services"),
    ("127.0.0.0/8", "error", "loopback interfaces"),
    ("169.254.0.0/16", "error", "link-local addresses and cloud metadata services"),
    ("224.0.0.0/3", "error", "multicast and reserved addresses"),
)


def look(topology: Topology) -> Iterator[Finding]:
    everybody = tuple(machine.name for machine in topology.machines)
    for text, severity, whose in TAKEN:
        taken = ipaddress.ip_network(text)
        found = [
            one
            for one in ranges(topology)
            if one.network.version == taken.version and one.network.overlaps(taken)
        ]
        if found:
            words = names([one.words for one in found])
            yield Finding(
                "range-taken-elsewhere",
                severity,
                tuple(one.owner for one in found if one.owner) or everybody,
                f"{text} is used by {whose}, and overlaps {words}",
                "Hosts that use this range locally do not route it, so they cannot reach nodes or APIs in it.",
                words,
                "Choose a private CIDR that does not overlap this range.",
            )
