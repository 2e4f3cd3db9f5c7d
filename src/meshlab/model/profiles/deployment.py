"""How a blockchain node runs on Kubernetes: its containers, ports, probes and Secret.

The commands follow the vendors' guides. A test compares them with each chain's `programs.csv` and `images.csv`.
"""

import re
from collections.abc import Callable, Collection, Mapping
from typing import NamedTuple

from meshlab.model.profiles.options import (
    Options,
    OptionValue,
    escape_variables,
    merge_options,
    parse_options,
)
from meshlab.model.profiles.snapshots import SnapshotSource
from meshlab.model.profiles.storage import ClientStorage

ROLE_LABEL = "app.kubernetes.io/name"
KIND_LABELS = {"meshlab/kind": "chain"}
"""With `ROLE_LABEL`, the labels of a chain's pods."""
CHAIN_NAMESPACE = "chains"
WORKLOAD_LABEL = "meshlab/workload"
"""The name of a pod's workload. Pods that release 0.4.0 or earlier deployed lack it."""
SERVICE_LABEL = "meshlab/service"
"""It marks the pods of a Service that neither their role nor their workload tells from other pods."""
PLACEHOLDER_SIZE = "1Mi"
"""What the claims of an export request. Their local volumes have the real size."""
LOST_NODE_TAINTS = ("node.kubernetes.io/not-ready:NoExecute", "node.kubernetes.io/unreachable:NoExecute")
"""The taints that evict the pods of a node which has lost its link to the control plane."""
MAINNET = "mainnet"
PRIVATE_NETWORK = "private"
CONSENSUS = "consensus"
"""The name of a consensus client's container."""
DATA_PATH = "/data"
"""The mount path of the data volume."""
EXTRA_VOLUMES_PATH = "/volumes"
"""The folder in which each extra volume is mounted under its name."""
FILES_PATH = "/config"
"""The read-only folder that has a node's `files` and the generated ones."""
PROBE_PERIOD_S = 10
"""The time between readiness probes, and the kubelet's timeout for each."""
PROBE_FAILURE_THRESHOLD = 3
HEAD_REQUEST_TIMEOUT_S = 8
"""How long a request of the probe waits for an answer."""
MIN_CONNECTIONS = 10_000
"""The lowest connection limit that a client gets. java-tron's own is 50, and Reth's 500."""
_SINGLE_DASH_ASSIGNMENT = re.compile(r"-[A-Za-z][\w.-]*=")


class NodeSettings(NamedTuple):
    """What a spec states about one node.

    Parameters
    ----------
    files
        The content of the user's files, by base name.
    options
        The user's options, by container name.
    address
        The address at which peers can reach the node's machine; empty if the spec has none.
    version, consensus_version
        The version in the tag of each client's image; empty if it has none.
    extra_ports
        The numbers of the workload's `extra-ports`.
    image
        The workload's `image`.
    max_connections
        How many connections a client must accept on its RPC port, if it has a limit.
    """

    network: str
    mode: str
    files: Mapping[str, bytes]
    options: Mapping[str, Options]
    address: str = ""
    has_initial_data: bool = False
    version: tuple[int, ...] = ()
    serves_metrics: bool = False
    consensus_version: tuple[int, ...] = ()
    extra_ports: tuple[int, ...] = ()
    image: str = ""
    max_connections: int = MIN_CONNECTIONS


class NodeDefaults(NamedTuple):
    """What a profile adds for a node's settings.

    Parameters
    ----------
    options
        By container name. They replace those in `ChainClient.args`, and the user's replace both. A value may use
        the variables ``$(POD_IP)`` and ``$(HOST_IP)``.
    files
        The text of generated files, by base name.
    network_id
        What tells one private network from another, such as its chain ID. Data cannot follow a change of it.
    notes
        What the node still lacks to follow its network. A plan and an export show them.
    pruning_hazard
        Why a stop before its first pruning has ended would corrupt its data, with the remedy. A plan then refuses to
        start it empty on a private network or on an archive node's data, and to stop it before it has pruned.
    """

    options: Mapping[str, Options] = {}
    files: Mapping[str, str] = {}
    network_id: str = ""
    notes: tuple[str, ...] = ()
    pruning_hazard: str = ""


class ApiPort(NamedTuple):
    """An API that applications may use. If `option` is set, the client serves it only with that option."""

    name: str
    port: int
    scheme: str
    option: str = ""


class OutsideDependency(NamedTuple):
    """A server that a client contacts. `address` is an option's value, such as a URL or ``HOST:PORT``."""

    program: str
    option: str
    address: str
    purpose: str


class MetricsEndpoint(NamedTuple):
    """Where a program serves metrics with `monitoring`, and the `options` for that.

    The metric table has the rows of a bundled `program`. A plug-in gives the `names` of its metrics by quantity, of
    which the alerts need ``height``.
    """

    program: str
    port: int
    path: str = "/metrics"
    options: Options = {}
    names: Mapping[str, str] = {}

    @property
    def port_name(self) -> str:
        return f"metrics-{self.port}"


def _add_no_defaults(settings: NodeSettings) -> NodeDefaults:
    return NodeDefaults()


class ChainClient(NamedTuple):
    """One client program, and how it runs in a container of a chain's replica.

    Parameters
    ----------
    name
        The container's name: the chain's role, or `CONSENSUS`. Clients of the same name can replace each other.
    args
        The arguments that do not depend on the spec. If one has the form ``-option=value``, with a single dash, every
        value is attached to its option, also those of the spec.
    port, startup_path
        The RPC port, and an HTTP path that responds once the program serves, even if it is not in sync. Without
        a path, it has started once the port accepts connections.
    head_command
        A shell pipeline that prints the height of the client's head and its age in whole seconds, on one line.
        The readiness probe is built from it.
    height_command
        A shell pipeline that prints one line with the height of its head, without waiting behind the users' calls.
        It keeps a replica Ready that is too busy to answer `head_command`; see `readiness`.
    peer_ports
        The protocol and number of each peer-to-peer port. These are also host ports.
    image
        The default image of a consensus client. Empty for the container that runs the workload's `image`.
    pre_stop_command
        The command that stops a client which ignores SIGTERM. Its image needs ``sh`` and ``sleep``.
    io_uring
        Whether it needs io_uring, which the runtime's default seccomp profile denies.
    service_links
        False if it would take the variables that Kubernetes sets for a Service for its own.
    size_java_heap
        For a Java program, returns its initial and its maximum heap for a memory limit, all in MiB.
    volume_options
        By name of an extra volume, the option that moves part of the data to it.
    reserved_options
        The options that a spec may neither set nor remove, each with the reason.
    api_ports
        Its APIs in the chain's Service, besides the node's RPC port.
    comma_separated_options
        The options that take a list in one value, and of which the client would keep only one repeat.
    joins_values
        Whether its parser accepts ``--option=value``.
    working_directory
        Replaces the image's, for a program that writes files there.
    java_options
        Options of the Java runtime, besides the heap size.
    program
        Its name in the spec's key `client` or `consensus-client`, and in the tables.
    images
        The names that identify it in an image's path.
    role
        The chain that a plug-in's client follows.
    configure
        Returns its defaults for a node's settings. It raises `ValueError`, with the remedy, if it could not start.
    outside_options
        The options whose values name a server outside the cluster, each with what the client needs it for.
    minimums
        For a plug-in, the ``memory`` in bytes and the ``cores`` that it needs on mainnet. A bundled client has them
        in its chain's `needs.csv`, with their sources.
    cache_options
        The options that set the size of a cache in MiB, each with its default. A larger one raises the minimum.
    data_path
        The folder that has all its data.
    modes
        The node modes that it can run; empty for all those of its chain.
    mode_patterns
        For each mode that `read_storage` does not return, a regular expression that finds it in the arguments or the
        generated files.
    pruned_in_place
        The changes from one mode to another that it makes on existing data. All others need a resync.
    archive_path, archive_marker
        The folder into which `initial-data` is unpacked, and the folder that must then be in it. Without a marker,
        it cannot start from an archive.
    archive_patterns
        For a mode whose archives suit no other mode, a regular expression that finds it in their file names.
    read_storage
        Returns what it stores, given its final options and its files by base name. Without it, each option that names
        a path on a volume counts as a folder of its data.
    refills_folders
        Whether it starts with an empty folder in place of one of its `ClientStorage.folders`, and fills that again.
    max_cache_share
        The share of its memory limit to which it cuts a larger value of its `cache_options`; 0 if it cuts none.
    snapshots
        For a bundled client, its maker's snapshots, which `initial-data` may name in place of an archive.
    probes_rpc_port
        Whether `head_command` calls the RPC port, where it waits behind the users' requests.
    repository
        Where its maker publishes images, if `image` does not say so. Without either, `explore` does not propose it.
    has_measured_queueing
        Whether the defaults of `queueing` and `abandoned-requests` were measured on it. Otherwise they are assumed.
    """

    name: str
    args: tuple[str, ...]
    port: int
    startup_path: str
    head_command: str = ""
    command: tuple[str, ...] = ()
    peer_ports: tuple[tuple[str, int], ...] = ()
    image: str = ""
    pre_stop_command: tuple[str, ...] = ()
    io_uring: bool = False
    size_java_heap: Callable[[int], tuple[int, int]] | None = None
    volume_options: Mapping[str, str] = {}
    reserved_options: Mapping[str, str] = {}
    api_ports: tuple[ApiPort, ...] = ()
    joins_values: bool = True
    comma_separated_options: tuple[str, ...] = ()
    working_directory: str = ""
    java_options: tuple[str, ...] = ()
    metrics: MetricsEndpoint | None = None
    program: str = ""
    images: tuple[str, ...] = ()
    role: str = ""
    configure: Callable[[NodeSettings], NodeDefaults] = _add_no_defaults
    outside_options: Mapping[str, str] = {}
    minimums: Mapping[str, float] = {}
    cache_options: Mapping[str, int] = {}
    data_path: str = DATA_PATH
    modes: tuple[str, ...] = ()
    mode_patterns: Mapping[str, str] = {}
    pruned_in_place: tuple[tuple[str, str], ...] = ()
    archive_path: str = ""
    archive_marker: str = ""
    archive_patterns: Mapping[str, str] = {}
    service_links: bool = True
    read_storage: Callable[[Options, Mapping[str, bytes]], ClientStorage] | None = None
    refills_folders: bool = False
    max_cache_share: float = 0.0
    snapshots: SnapshotSource | None = None
    probes_rpc_port: bool = True
    repository: str = ""
    has_measured_queueing: bool = False
    height_command: str = ""

    @property
    def is_consensus(self) -> bool:
        return self.name == CONSENSUS

    @property
    def always_joins_values(self) -> bool:
        """Whether its `args` have the form ``-option=value``. Such a parser may not accept a separate value."""
        return any(_SINGLE_DASH_ASSIGNMENT.match(word) for word in self.args)

    def select_image(self, image: str, consensus_image: str) -> str:
        """Return this container's image, given those of the workload."""
        return (consensus_image or self.image) if self.is_consensus else image

    def select_volume_options(self, extra_volumes: Collection[str]) -> Options:
        """Return the options that move parts of its data to these volumes."""
        return {
            self.volume_options[name]: f"{EXTRA_VOLUMES_PATH}/{name}"
            for name in extra_volumes
            if name in self.volume_options
        }

    def merge_options(
        self, settings: NodeSettings, defaults: NodeDefaults, volume_options: Options
    ) -> dict[str, OptionValue]:
        """Return its final options."""
        stated = settings.options[self.name]
        return merge_options(
            parse_options(self.args),
            defaults.options.get(self.name, {}),
            volume_options,
            {name: escape_variables(value) for name, value in stated.items()},
            self.metrics.options if settings.serves_metrics and self.metrics else {},
        )


class ChainSecret(NamedTuple):
    """A Secret that meshlab generates for a node. In the names and the title, ``{node}`` is the node's name.

    Parameters
    ----------
    volume
        The volume's name, which is also the directory that it is mounted at.
    name, stored_name
        Its names in Kubernetes and in the secret store.
    operation, title, reason
        The plan step that creates it.
    """

    volume: str
    name: str
    stored_name: str
    operation: str
    title: str
    reason: str


class ChainDeployment(NamedTuple):
    """How a chain's node is run. The profile's has the default clients; `get_deployment` returns a workload's.

    Parameters
    ----------
    mode, modes
        The default node mode, and all that can be deployed if there are several.
    containers
        The client that runs the workload's `image`, and then the consensus client if the chain has one.
    other_clients
        The bundled clients that can replace a default one. They serve its APIs on the same ports.
    networks, refused_networks
        The values of `chain-network` that can be deployed, and why some well-known others cannot.
    configure_network
        Like `ChainClient.configure`, for what does not depend on the clients.
    user
        The ID of the user and group that run its clients and get access to its volumes; 0 is root.
    must_own_files
        Whether its client fails on files of another user, even with write access.
    grace_s
        The default termination grace period, as the vendor recommends.
    required_sysctls, recommended_sysctls
        Kernel limits that are set on its machine. The client does not start below a required one.
    inbound_ports
        The protocol, first and last port of each range on which peers must reach the client for it to start.
    admin_ports
        The name of each API that `extra-ports` may never list, by port.
    exporter
        The program that the user can run to get metrics of a client that serves none.
    """

    mode: str
    containers: tuple[ChainClient, ...]
    grace_s: int
    host_network: bool = False
    secret: ChainSecret | None = None
    required_sysctls: Mapping[str, int] = {}
    recommended_sysctls: Mapping[str, int] = {}
    inbound_ports: tuple[tuple[str, int, int], ...] = ()
    modes: tuple[str, ...] = ()
    networks: tuple[str, ...] = (MAINNET,)
    refused_networks: Mapping[str, str] = {}
    other_clients: tuple[ChainClient, ...] = ()
    configure_network: Callable[[NodeSettings], NodeDefaults] = _add_no_defaults
    user: int = 0
    must_own_files: bool = False
    exporter: MetricsEndpoint | None = None
    admin_ports: Mapping[int, str] = {}

    @property
    def client(self) -> ChainClient:
        """The client that runs the workload's `image`."""
        return self.containers[0]

    @property
    def programs(self) -> tuple[str, ...]:
        return tuple(client.program for client in self.containers)

    @property
    def archive_path(self) -> str:
        return self.client.archive_path

    @property
    def archive_marker(self) -> str:
        return self.client.archive_marker

    @property
    def archive_patterns(self) -> Mapping[str, str]:
        return self.client.archive_patterns

    @property
    def peer_port_ranges(self) -> tuple[tuple[str, int, int], ...]:
        """The protocol, first and last port of each range on which peers connect to the machine."""
        host_ports = (peer for container in self.containers for peer in container.peer_ports)
        return (*self.inbound_ports, *((protocol, port, port) for protocol, port in host_ports))

    @property
    def port(self) -> int:
        """The node's RPC port."""
        return self.containers[0].port

    @property
    def consensus_image(self) -> str:
        """The default image of the consensus client; empty if the chain has none."""
        return next((container.image for container in self.containers if container.image), "")

    def list_modes(self) -> tuple[str, ...]:
        """Return the modes in which its clients can be deployed."""
        return self.client.modes or self.modes or (self.mode,)

    def configure(self, settings: NodeSettings) -> NodeDefaults:
        """Return the defaults of the network and of each client. Raise `ValueError` if the node could not start."""
        parts = [
            self.configure_network(settings),
            *(client.configure(settings) for client in self.containers),
        ]
        options: dict[str, Options] = {}
        files: dict[str, str] = {}
        network_id = hazard = ""
        notes: tuple[str, ...] = ()
        for part in parts:
            options.update(part.options)
            files.update(part.files)
            network_id = network_id or part.network_id
            notes += part.notes
            hazard = hazard or part.pruning_hazard
        return NodeDefaults(options, files, network_id, notes, hazard)


def reserve_options(options_by_reason: Mapping[str, str]) -> dict[str, str]:
    """Return `ChainClient.reserved_options`, given the options for each reason, separated by spaces."""
    return {option: reason for reason, options in options_by_reason.items() for option in options.split()}


def repeat_option(option: str, *values: str) -> tuple[str, ...]:
    """Return command-line arguments that pass an option once for each value."""
    return tuple(word for value in values for word in (option, value))
