"""The fields of a workload profile, and the further fields of a blockchain's."""

from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime
from typing import Any, NamedTuple

from meshlab.model.profiles.deployment import ChainDeployment

MAIN_NETWORKS = ("", "mainnet", "mainnet-beta", "mainnet_archive", "1")
"""The names of the network that the bundled sizes of a blockchain describe."""

RpcCall = Callable[..., Any]
"""Sends a call with its parameters to a node, and returns the JSON reply. See `ChainProfile.build_request`."""


class InboundPeerQuery(NamedTuple):
    """A GET request to a replica, and the function that counts the peers which connected to it in the JSON reply."""

    port: int
    path: str
    parse: Callable[[Any], int]


@dataclass(frozen=True, kw_only=True, eq=False)
class Profile:
    """The sizing, timing and display settings of one kind of software. Durations are in seconds.

    Attributes
    ----------
    title, color
        Its name and badge colour in diagrams.
    mentions
        A regular expression for its name, or a client's, in free text.
    shutdown
        The termination grace period that it needs.
    images
        The names of its server images, without registry, path or tag.
    server_commands, tool_commands
        Regular expressions for the command line of its server, and of tools that share the server's image.
    network_patterns
        Regular expressions for a server's image and arguments. The first group of each names a blockchain network.
    resync_effort
        What a sync from an empty disk involves.
    disk_advice
        The vendor's advice for a node that has a single data disk.
    """

    name: str
    title: str
    color: str
    mentions: str
    shutdown: float
    images: tuple[str, ...] = ()
    server_commands: tuple[str, ...] = ()
    tool_commands: tuple[str, ...] = ()
    network_patterns: tuple[str, ...] = ()
    resync_effort: str = ""
    disk_advice: str = ""

    @property
    def is_blockchain(self) -> bool:
        return isinstance(self, ChainProfile)

    @property
    def is_managed(self) -> bool:
        """Whether meshlab has manifests and a detailed simulation model for this software."""
        return self.is_blockchain or self.name == "vault"


@dataclass(frozen=True, kw_only=True, eq=False)
class ChainProfile(Profile):
    """A blockchain: how its node is deployed, probed and recognised in logs. `name` is also a module name.

    Attributes
    ----------
    block_interval
        The time between blocks on mainnet.
    earlier_block_intervals
        Oldest first, the UTC date on which an earlier interval ended, and that interval.
    finality_step
        The number of slots by which its finalized block advances at a time.
    first_start, emulated_start
        The estimated time until a new real or emulated node answers RPC calls.
    resync_parameter, resync_method
        The parameter that holds the duration of a sync from an empty disk, and how it syncs.
    rpc_method
        ``POST`` if calls are JSON-RPC methods, or ``GET`` if they are HTTP paths.
    fetch_block_time, fetch_height, fetch_peers
        Return the Unix time and the height of the node's latest block, and its peer count. They may raise on a
        malformed reply. `meshlab.live.chains` calls them, and sends identical calls only once.
    inbound_peers
        How `status` learns whether peers can connect to a replica; None if no API for applications says so.
    programs, consensus_programs
        The names of its clients, and of separate consensus clients, in log records and file names.
    common_format_programs
        The clients whose log format other programs share, so that a file name may have to identify them.
    process_pattern
        A regular expression for the start of a word in the name of its process, unit, pod or container.
    runtime_process
        The name under which the kernel reports a client that runs in a virtual machine, such as ``java``.
    height_metrics, lag_metrics, peer_metrics
        The Prometheus metrics that hold the block height, the blocks behind the chain's head, and the peer count.
        They repeat names from its ``metrics.csv``, which is what triage and the alerts read.
    cleanup_datapoint
        A datapoint that the client logs each time it frees memory.
    parse_logs_first
        Whether its log parser must precede the general ones, which would also accept its lines.
    """

    deployment: ChainDeployment
    block_interval: float
    earlier_block_intervals: tuple[tuple[str, float], ...] = ()
    finality_step: int = 1
    first_start: float = 180.0
    emulated_start: float = 8.0
    resync_parameter: str
    resync_method: str

    rpc_method: str = "POST"
    fetch_block_time: Callable[[RpcCall], float]
    fetch_height: Callable[[RpcCall], int] | None = None
    fetch_peers: Callable[[RpcCall], int] | None = None
    inbound_peers: InboundPeerQuery | None = None

    programs: tuple[str, ...]
    consensus_programs: tuple[str, ...] = ()
    common_format_programs: tuple[str, ...] = ()
    process_pattern: str
    runtime_process: str | None = None
    height_metrics: tuple[str, ...] = ()
    cleanup_datapoint: str = ""
    parse_logs_first: bool = False
    lag_metrics: tuple[str, ...] = ()
    peer_metrics: tuple[str, ...] = ()

    @property
    def metrics(self) -> tuple[str, ...]:
        return *self.height_metrics, *self.lag_metrics, *self.peer_metrics

    def get_block_interval(self, unix_time: float) -> float:
        """Return the time between blocks that applied at a given time."""
        for end, interval in self.earlier_block_intervals:
            if unix_time < datetime.fromisoformat(f"{end}T00:00+00:00").timestamp():
                return interval
        return self.block_interval

    def build_request(self, call: str, *parameters: object) -> tuple[str, dict[str, Any] | None]:
        """Return the HTTP path and JSON body of a call."""
        if self.rpc_method == "GET":
            return call, None
        return "/", {"jsonrpc": "2.0", "id": 1, "method": call, "params": list(parameters)}
