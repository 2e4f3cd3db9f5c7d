"""Combine a chain's defaults with the network, mode, arguments and files that a spec states.

A `ChainDeployment` describes how meshlab runs a chain's node. Each of its `containers` is a `ChainClient`, such as Geth
or Lighthouse.
"""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from urllib.parse import unquote, urlsplit

from meshlab.base.errors import MeshlabError
from meshlab.base.messages.sanitize import join_names
from meshlab.base.messages.suggestions import suggest_names
from meshlab.model.components.workload import Workload
from meshlab.model.image_names import identify_program, parse_image_version
from meshlab.model.platform.chain_data import get_network, read_client_storage, read_settings
from meshlab.model.platform.chain_service import list_apis, list_extra_apis
from meshlab.model.profiles import CHAINS
from meshlab.model.profiles.client_plugins import list_plugin_failures
from meshlab.model.profiles.clients import get_deployment, list_deployable_clients
from meshlab.model.profiles.deployment import (
    DATA_PATH,
    EXTRA_VOLUMES_PATH,
    FILES_PATH,
    MAINNET,
    MIN_CONNECTIONS,
    ApiPort,
    ChainClient,
    ChainDeployment,
    NodeSettings,
    OutsideDependency,
)
from meshlab.model.profiles.options import Options, format_options, list_values, parse_options
from meshlab.model.tables.loading import load_clients

_OTHER_ARCHIVE_SUFFIXES = (".lz4", ".xz", ".bz2", ".zip", ".7z")

_PRIVATE_OPTION_PATTERN = re.compile(
    r"(?<!\S)\{?(-\S*?(?:admin|authrpc|engine|pprof|debug|metrics|jmx|jdwp)\S*?(?:port|addr|address))"
    r"[= ](?:\S*:)?(\d+)\b",
    re.IGNORECASE,
)
"""An option that moves an administrative server to a port, such as ``--pprof.port 7070``."""


class UnsupportedChainSettings(MeshlabError):
    """A chain workload can be analysed as it is, but meshlab cannot deploy it."""


class UnsupportedClient(UnsupportedChainSettings):
    """The workload's client or mode is one that capacity planning knows, but that meshlab does not deploy."""


@dataclass(frozen=True)
class NodeConfiguration:
    """What the clients of one replica run with.

    Attributes
    ----------
    arguments
        By container. Kubernetes expands the variables in the defaults; the user's values are escaped.
    files
        By base name, the user's files and the generated ones.
    endpoints
        The ordinary APIs that the arguments enable, and then the `extra-ports`. The RPC port is first.
    network_id
        What tells one private network from another; empty for a public one.
    notes
        Why the node may not work, each with its remedy.
    dependencies
        The servers outside the cluster that the arguments name.
    pruning_hazard
        See `NodeDefaults`.
    """

    arguments: Mapping[str, tuple[str, ...]]
    files: Mapping[str, bytes]
    endpoints: tuple[ApiPort, ...]
    network_id: str = ""
    notes: tuple[str, ...] = ()
    dependencies: tuple[OutsideDependency, ...] = ()
    pruning_hazard: str = ""


def configure_node(
    workload: Workload,
    folder: Path,
    address: str = "",
    volume_options: Mapping[str, Options] | None = None,
    *,
    serves_metrics: bool = False,
    max_connections: int = MIN_CONNECTIONS,
) -> NodeConfiguration:
    """Return the configuration of a replica. `folder` is that of the spec, and `address` the one to advertise.

    Raises
    ------
    UnsupportedChainSettings
        The client, network or mode is not supported, or the settings cannot work together.
    InputError
        One of the workload's `files` cannot be read.
    """
    deployment = get_deployment(workload)
    settings = read_settings(workload, folder)._replace(
        address=address,
        version=parse_image_version(workload.image),
        consensus_version=parse_image_version(workload.consensus_image or deployment.consensus_image),
        serves_metrics=serves_metrics,
        extra_ports=tuple(entry.port for entry in workload.extra_ports),
        image=workload.image,
        max_connections=max_connections,
    )
    files = dict(settings.files)
    _require_supported_client(workload, deployment, settings.mode)
    try:
        _require_supported_network(workload, deployment, settings.network)
        _require_supported_archive(workload, deployment)
        defaults = deployment.configure(settings)
        if taken := sorted(defaults.files.keys() & files.keys()):
            raise ValueError(f"meshlab generates a file named {taken[0]}: rename yours")
    except ValueError as error:
        raise UnsupportedChainSettings(f"{workload.name}: {error}") from None
    files |= {name: text.encode() for name, text in defaults.files.items()}
    arguments = {}
    dependencies: list[OutsideDependency] = []
    notes = list(defaults.notes)
    endpoints = [ApiPort("rpc", deployment.port, "http")]
    for client in deployment.containers:
        options = client.merge_options(settings, defaults, (volume_options or {}).get(client.name, {}))
        dependencies += [
            OutsideDependency(client.program, option, address, purpose)
            for option, purpose in client.outside_options.items()
            for address in filter(None, list_values(options.get(option)))
        ]
        for name in options.keys() & client.comma_separated_options:
            if values := list_values(options[name]):
                options[name] = ",".join(values)
        notes += _list_misplaced_files(client, settings, files)
        arguments[client.name] = format_options(
            options, joins_values=client.joins_values, always_joins=client.always_joins_values
        )
        endpoints += [api for api in client.api_ports if not api.option or api.option in options]
    try:
        require_ordinary_ports(workload, deployment, arguments)
        for client in deployment.containers:
            _require_mounted_folders(workload, client, parse_options(arguments[client.name]), files)
    except ValueError as error:
        raise UnsupportedChainSettings(f"{workload.name}: {error}") from None
    endpoints += list_extra_apis(workload.extra_ports)
    return NodeConfiguration(
        arguments,
        files,
        endpoints=tuple(endpoints),
        network_id=defaults.network_id,
        notes=tuple(notes),
        dependencies=tuple(dependencies),
        pruning_hazard=defaults.pruning_hazard,
    )


def _require_mounted_folders(
    workload: Workload, client: ChainClient, options: Options, files: Mapping[str, bytes]
) -> None:
    """Raise `ValueError` if a part of a client's data would be on no volume."""
    mounts = [DATA_PATH, *(f"{EXTRA_VOLUMES_PATH}/{volume.name}" for volume in workload.extra_volumes)]
    for subject, folder in read_client_storage(client, options, files).folders.items():
        path = PurePosixPath(folder)
        if any(map(path.is_relative_to, mounts)):
            continue
        # A client that refills a folder can do so in the container at every start, but not in a missing volume.
        if path.is_relative_to(EXTRA_VOLUMES_PATH) or not client.refills_folders:
            raise ValueError(
                f"{client.program} would keep its {subject} in {folder}, which is on no volume. Use a folder in"
                f" {join_names(mounts, 'or')}, or list the volume under `extra-volumes`"
            )


def _list_misplaced_files(
    client: ChainClient, settings: NodeSettings, files: Collection[str]
) -> Iterator[str]:
    """Describe the options that name a file in the wrong place."""
    for option, value in settings.options[client.name].items():
        for text in list_values(value):
            if text in files:
                yield f"{option} does not find {text} where the client starts: write {FILES_PATH}/{text}"
            elif text.startswith(f"{FILES_PATH}/") and Path(text).name not in files and Path(text).suffix:
                yield f"{option} names a file that is not in {FILES_PATH}: add it to `files`"


def _require_supported_archive(workload: Workload, deployment: ChainDeployment) -> None:
    if workload.initial_data is None:
        return
    if not deployment.archive_marker:
        raise ValueError(
            f"{deployment.client.program} cannot start from an archive, and gets its data from its peers: remove"
            " `initial-data`"
        )
    if workload.initial_data.is_snapshot:
        _require_usable_snapshot(workload, deployment.client, workload.initial_data.url)
    elif (suffix := Path(urlsplit(workload.initial_data.url).path).suffix) in _OTHER_ARCHIVE_SUFFIXES:
        raise ValueError(f"`initial-data` cannot unpack {suffix}: use a tar file, plain or with gzip or zstd")


def _require_usable_snapshot(workload: Workload, client: ChainClient, url: str) -> None:
    if not (client.snapshots and client.snapshots.recognizes(url)):
        raise ValueError(
            f"{client.program} cannot download another client's snapshot: set `initial-data` to a tar archive"
        )
    if get_network(workload) != MAINNET:
        raise ValueError("snapshots are supported only on mainnet: set `initial-data` to a tar archive")
    for option, value in workload.args:
        if value and option in client.snapshots.conflicting_options:
            raise ValueError(
                f"{client.program} would not find the data of `initial-data`: remove {option} from `args`"
            )


def describe_other_mode(role: str, mode: str, url: str, served_name: str = "") -> str:
    """Say that an archive's file name is that of another mode, with the remedy; empty if it is not."""
    file_names = (unquote(urlsplit(url).path).rpartition("/")[2], served_name)
    for other, pattern in CHAINS[role].deployment.archive_patterns.items():
        if other != mode and any(re.search(pattern, name) for name in file_names):
            return (
                f"is named as a {other} archive, but the mode is {mode}. Set `initial-data` to a {mode} archive, or"
                f" set `mode: {other}`"
            )
    return ""


def _require_supported_network(workload: Workload, deployment: ChainDeployment, network: str) -> None:
    if network in deployment.networks:
        return
    reason = deployment.refused_networks.get(network)
    suggestions = [] if reason else suggest_names(network, list(deployment.networks))
    explanation = f": {reason}" if reason else ""
    choices = join_names(suggestions[:1] or deployment.networks, "or")
    raise ValueError(
        f"meshlab cannot deploy the {workload.role} network {network!r}{explanation}. Set `chain-network` to {choices}"
    )


def _require_supported_client(workload: Workload, deployment: ChainDeployment, mode: str) -> None:
    """Accept any image, unless it is stated or named to be another client, which would reject the arguments."""
    if workload.consensus_image and not deployment.consensus_image:
        titles = join_names((chain.title for chain in CHAINS.values() if chain.consensus_programs), "or")
        raise UnsupportedChainSettings(
            f"{workload.name}: only {titles} has a consensus client; remove `consensus-image`"
        )
    if workload.expose and workload.expose.beacon_api and not deployment.consensus_image:
        raise UnsupportedChainSettings(
            f"{workload.name} has no Beacon API: remove `beacon-api` from `expose`"
        )
    names = (workload.client, workload.consensus_client)
    images = (workload.image, workload.consensus_image)
    for client, name, image in zip(deployment.containers, names, images, strict=False):
        prefix = "consensus-" if client.is_consensus else ""
        choices = [
            item.program for item in list_deployable_clients(workload.role) if item.name == client.name
        ]
        if name and name != client.program:
            raise UnsupportedClient(
                f"{workload.name}: meshlab can analyse {name}, but deploys only {join_names(choices)}. Set"
                f" `{prefix}client` to {join_names(choices, 'or')}, or remove this workload from the spec"
                " that you deploy"
            )
        found = identify_program(image, load_clients())
        if found and found.name != client.program:
            expected = name or join_names(choices, "or")
            raise UnsupportedClient(
                f"{workload.name}: unsupported {workload.role} image {image}: its name is that of {found.name}, but"
                f" meshlab runs {expected}. Set `{prefix}image` to an image of {expected}"
            )
        is_guessed = image and not name and not identify_program(image, [client])
        if is_guessed and (failures := list_plugin_failures()):
            raise UnsupportedChainSettings(
                f"{workload.name}: the image {image} may belong to a plug-in, and {failures[0]}. Update or"
                f" uninstall its package, or set `{prefix}client: {client.program}` if the image has that client"
            )
    modes = deployment.list_modes()
    if mode not in modes:
        raise UnsupportedClient(
            f"{workload.name}: {workload.role} nodes can only be provisioned in mode {join_names(modes, 'or')}, not"
            f" {mode}: set `mode: {deployment.mode}` on this blockchain workload in the spec"
        )


def require_ordinary_ports(
    workload: Workload, deployment: ChainDeployment, arguments: Mapping[str, Sequence[str]]
) -> None:
    """Raise `ValueError` if an extra port has the name or number of another. `arguments` are by container."""
    if not workload.extra_ports:
        return
    names = {api.name for api in list_apis(workload.role)}
    owners = dict(_list_taken_ports(workload.role, deployment, arguments))
    for entry in workload.extra_ports:
        if entry.name in names:
            raise ValueError(f"the Service already has a port named {entry.name}: rename it in `extra-ports`")
        if entry.port in owners:
            raise ValueError(f"TCP {entry.port} is for {owners[entry.port]}: remove it from `extra-ports`")


def _list_taken_ports(
    role: str, deployment: ChainDeployment, arguments: Mapping[str, Sequence[str]]
) -> Iterator[tuple[int, str]]:
    for words in arguments.values():
        for option, port in _PRIVATE_OPTION_PATTERN.findall(" ".join(words)):
            yield int(port), f"{option}, which is never exposed"
    for port, api_name in deployment.admin_ports.items():
        yield port, f"{api_name}, which is never exposed"
    for client in deployment.containers:
        if client.metrics:
            yield client.metrics.port, "metrics, which `monitoring` opens to Prometheus"
    for protocol, first, last in deployment.peer_port_ranges:
        if protocol == "TCP":
            yield from ((port, "the chain's peers") for port in range(first, last + 1))
    for api in list_apis(role):
        yield api.port, f"the API {api.name}, which needs no entry"
