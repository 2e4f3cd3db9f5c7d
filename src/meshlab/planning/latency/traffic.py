"""How busy the requests of one hop keep each link and network interface."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from meshlab.model import Topology
    from meshlab.planning.latency.network import Connection


@dataclass
class Channel:
    """A link or a network interface. It is full duplex, so only the larger message of a request counts.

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
        self._bits: dict[Connection, float] = {}
        self.channels: dict[str, Channel] = {}

    def add(self, route: int, fraction: float, machines: tuple[str, str], connection: Connection) -> None:
        """Record that a `fraction` of the requests passes between two machines."""
        if connection.is_local:
            return
        if connection not in self._bits:
            self._bits[connection] = connection.request.tcp.count_wire_bits(max(self._payload_bytes))
        rates = [(link.name, link.bandwidth) for link in connection.links]
        rates += [(name, self._topology.machine(name).network_rate) for name in machines]
        for name, rate_bps in rates:
            if not rate_bps:
                continue
            if name not in self.channels:
                label = f"{name}'s network interface" if name in machines else f"link {name}"
                self.channels[name] = Channel(label)
            channel = self.channels[name]
            message_s = self._bits[connection] / rate_bps
            channel.busy_s += fraction * message_s
            channel.message_s = max(channel.message_s, message_s)
            channel.routes.add(route)
