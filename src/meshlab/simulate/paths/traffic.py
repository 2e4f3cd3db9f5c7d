"""How busy the requests of one hop keep each link, uplink, network interface and tunnel."""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from meshlab.simulate.paths.network import get_tunnel_rate

if TYPE_CHECKING:
    from meshlab.model import Topology
    from meshlab.simulate.paths.network import Connection


@dataclass
class Channel:
    """A link, uplink, network interface or tunnel. It is full duplex, so only a request's larger message counts.

    `busy_s` is its sending time per request of the hop, including requests that do not use it. `message_s` is the time
    for one message. `routes` identifies the samples that use it.
    """

    name: str
    busy_s: float = 0.0
    message_s: float = 0.0
    routes: set[int] = field(default_factory=set)


class HopTraffic:
    """The channels of one hop that have a stated rate."""

    def __init__(self, topology: Topology, payload_bytes: tuple[float, float]) -> None:
        self._topology = topology
        self._payload_bytes = payload_bytes
        self._tunnel_bps = get_tunnel_rate(topology)
        self._bits: dict[Connection, float] = {}
        self.channels: dict[str, Channel] = {}

    def add(self, route: int, fraction: float, machines: tuple[str, str], connection: Connection) -> None:
        """Record that a `fraction` of the requests passes between two machines."""
        if connection.is_local:
            return
        if connection not in self._bits:
            self._bits[connection] = connection.request.tcp.count_wire_bits(max(self._payload_bytes))
        rates = {f"link {link.name}": link.bandwidth for link in connection.links}
        rates |= {f"the uplink of {site}": rate_bps for site, rate_bps in connection.uplinks}
        for machine in machines:
            rates[f"{machine}'s network interface"] = self._topology.machine(machine).network_rate
            rates[f"KubeSpan on {machine}"] = self._tunnel_bps
        for name, rate_bps in rates.items():
            if not 0 < rate_bps < math.inf:
                continue
            if name not in self.channels:
                self.channels[name] = Channel(name)
            channel = self.channels[name]
            message_s = self._bits[connection] / rate_bps
            channel.busy_s += fraction * message_s
            channel.message_s = max(channel.message_s, message_s)
            channel.routes.add(route)
