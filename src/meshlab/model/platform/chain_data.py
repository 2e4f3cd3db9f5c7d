"""The data that a chain replica stores, which decides whether it is a copy of another, and what an edit costs.

A mode, such as ``full`` or ``archive``, says roughly how much a node keeps. A client's options can refine that for each
kind of `History`, which has a `usual` amount and is `complete_in` some modes.
"""

import hashlib
import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path

from meshlab.base.errors import InputError
from meshlab.base.parsing.files import read_bytes
from meshlab.base.parsing.limits import Limits
from meshlab.model.components.workload import Workload
from meshlab.model.data_files import data_file
from meshlab.model.profiles import CHAINS, MAIN_NETWORKS
from meshlab.model.profiles.clients import get_deployment
from meshlab.model.profiles.deployment import (
    DATA_PATH,
    EXTRA_VOLUMES_PATH,
    MAINNET,
    PRIVATE_NETWORK,
    ChainClient,
    ChainDeployment,
    NodeSettings,
)
from meshlab.model.profiles.options import Options, format_options
from meshlab.model.profiles.storage import (
    ALL,
    PRUNED_ARCHIVE,
    ClientStorage,
    History,
    get_value,
    resolve_folder,
)

_FILE_LIMITS = Limits(size=32 * 2.0**20)
_MODES_BY_HISTORY = ("lite", "expiry", "full", PRUNED_ARCHIVE, "archive")
"""A node in one of these modes stores everything that a node in an earlier one does."""


@dataclass(frozen=True)
class ChainData:
    """What a replica stores. Replicas whose data is equal answer the same kind of requests.

    Attributes
    ----------
    network_id
        What tells one private network from another.
    storage
        The details, by program. They are not compared, because they may differ within a Service.
    earlier_limits
        By subject, the lower amounts of history with which a replica wrote a part of this data.

    Examples
    --------
    >>> full, archive = ChainData("ethereum", "mainnet", "full"), ChainData("ethereum", "mainnet", "archive")
    >>> archive.holds(full), full.holds(archive)
    (True, False)
    """

    role: str
    network: str
    mode: str
    network_id: str = ""
    storage: Mapping[str, ClientStorage] = field(default_factory=dict, compare=False, repr=False)
    earlier_limits: Mapping[str, float] = field(default_factory=dict, compare=False, repr=False)

    @property
    def network_name(self) -> str:
        """Such as ``hoodi`` or ``private 1337``."""
        return f"{self.network} {self.network_id}".strip()

    @property
    def network_label(self) -> str:
        """The network as a label value. A private network's ID can be too long for that, and so is hashed."""
        if self.network_id:
            return f"{self.network}-{hashlib.sha256(self.network_id.encode()).hexdigest()[:8]}"
        return self.network

    @property
    def digest(self) -> str:
        """A hash of all of it, including the details."""
        return hashlib.sha256(repr((self, self.storage)).encode()).hexdigest()[:16]

    def shares_network(self, other: ChainData) -> bool:
        return (self.role, self.network_name) == (other.role, other.network_name)

    def holds(self, other: ChainData) -> bool:
        """Return whether a synced replica with this data has everything that one with the `other` has."""
        return self.covers_mode(other) and all(kind.is_index for kind in self.list_missing_history(other))

    def covers_mode(self, other: ChainData) -> bool:
        """Return whether a replica with this data answers every kind of request that one with the `other` does."""
        if not self.shares_network(other):
            return False
        if self.mode in _MODES_BY_HISTORY and other.mode in _MODES_BY_HISTORY:
            return _MODES_BY_HISTORY.index(self.mode) >= _MODES_BY_HISTORY.index(other.mode)
        return self.mode == other.mode

    def list_missing_history(self, other: ChainData) -> list[History]:
        """Return the kinds of history of which this data has less than the `other`."""
        kinds = dict.fromkeys((*self._history, *other._history))
        return [kind for kind in kinds if self._get_amount(kind) < other._get_amount(kind)]

    def find_raised_limits(self, other: ChainData) -> dict[str, float]:
        """Return the `earlier_limits` that this data has once it gets the settings of the `other`."""
        kinds = self.list_missing_history(other)
        return {kind.subject: self._get_amount(kind) for kind in kinds if not kind.is_index}

    def select(self, program: str) -> ChainData:
        """Return this data with the details of only one program."""
        return replace(self, storage={name: item for name, item in self.storage.items() if name == program})

    @property
    def _history(self) -> dict[History, float]:
        return {kind: amount for storage in self.storage.values() for kind, amount in storage.history.items()}

    def _get_amount(self, kind: History) -> float:
        amount = self._history.get(kind, ALL if self.mode in kind.complete_in else kind.usual)
        return min(amount, self.earlier_limits.get(kind.subject, ALL))

    def can_become(self, other: ChainData, client: ChainClient | None = None) -> bool:
        """Return whether a restart of the `client` turns this data into the `other`, without a resync."""
        client = client or CHAINS[self.role].deployment.client
        is_pruned = (self.mode, other.mode) in client.pruned_in_place
        return self.shares_network(other) and (self.mode == other.mode or is_pruned)

    def __str__(self) -> str:
        return f"{self.network_name} in mode {self.mode}"


def describe_data(workload: Workload, folder: Path) -> ChainData:
    """Return what a workload's replicas store. Its `files` are in `folder`."""
    deployment, network = get_deployment(workload), get_network(workload)
    stated = ChainData(workload.role, network, workload.mode or deployment.mode)
    try:
        return _read_configured_data(stated, workload, folder)
    except InputError, ValueError:
        # `review` and plans report the error. Until then, no other workload counts as being on its private network.
        return replace(stated, network_id=f"of {workload.name}") if network == PRIVATE_NETWORK else stated


def _read_configured_data(stated: ChainData, workload: Workload, folder: Path) -> ChainData:
    deployment = get_deployment(workload)
    if stated.network not in deployment.networks or stated.mode not in deployment.list_modes():
        raise ValueError("the clients cannot be configured")
    settings = read_settings(workload, folder)
    defaults = deployment.configure(settings)
    volumes = [volume.name for volume in workload.extra_volumes]
    options = {
        client.name: client.merge_options(settings, defaults, client.select_volume_options(volumes))
        for client in deployment.containers
    }
    files = {**settings.files, **{name: text.encode() for name, text in defaults.files.items()}}
    return read_data(replace(stated, network_id=defaults.network_id), deployment, options, files)


def read_data(
    stated: ChainData, deployment: ChainDeployment, options: Mapping[str, Options], files: Mapping[str, bytes]
) -> ChainData:
    """Return what a replica stores, given the final `options` of each container and the mounted `files`.

    The `stated` data gives the network, and the mode if the settings do not show it. Raises `ValueError` if a
    client's configuration file is invalid.
    """
    storage = {
        client.program: read_client_storage(client, options.get(client.name, {}), files)
        for client in deployment.containers
    }
    client = deployment.client
    arguments = " ".join(format_options(options.get(client.name, {}), joins_values=False))
    mode = storage[client.program].mode or detect_mode(stated.role, arguments, client) or stated.mode
    return replace(stated, mode=mode, storage=storage)


def read_client_storage(client: ChainClient, options: Options, files: Mapping[str, bytes]) -> ClientStorage:
    """Call a client's reader. For a plug-in that has none, return the paths on volumes that its options name."""
    if client.read_storage:
        return client.read_storage(options, files)
    folders = {}
    for option in options:
        path = resolve_folder("", get_value(options, option))
        if f"{path}/".startswith((f"{DATA_PATH}/", f"{EXTRA_VOLUMES_PATH}/")):
            folders[f"data of {option}"] = path
    return ClientStorage(folders=folders)


def detect_mode(role: str, settings: str, client: ChainClient | None = None) -> str:
    """Return the mode that a client's arguments or configuration select; empty if they select none."""
    patterns = (client or CHAINS[role].deployment.client).mode_patterns
    return next((mode for mode, pattern in patterns.items() if re.search(pattern, settings)), "")


def get_network(workload: Workload) -> str:
    """Return the name of a chain's network. All spellings of the main one give `MAINNET`."""
    return MAINNET if workload.chain_network in MAIN_NETWORKS else workload.chain_network


def find_files_folder(origin: str) -> Path:
    """Return the folder to which `files` are relative: the spec's, or the working directory for a bundled spec."""
    folder = Path(origin).parent
    return Path() if folder == data_file("reference.yaml").parent else folder


def read_settings(workload: Workload, folder: Path) -> NodeSettings:
    """Return what a workload states for all of its replicas. Raises `InputError` if a file cannot be read."""
    deployment = get_deployment(workload)
    files = {
        Path(name).name: read_bytes(folder / Path(name).expanduser(), _FILE_LIMITS) for name in workload.files
    }
    options = {
        client.name: dict(workload.consensus_args if client.is_consensus else workload.args)
        for client in deployment.containers
    }
    return NodeSettings(
        get_network(workload),
        workload.mode or deployment.mode,
        files,
        options,
        has_initial_data=workload.initial_data is not None,
    )
