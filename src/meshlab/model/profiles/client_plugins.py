"""Chain clients from the entry point group ``meshlab.chain_clients``."""

import math
import re
from functools import cache, partial

from meshlab.base.environment.plugins import PLUGIN_ERRORS, Plugin, load_plugins, require_type
from meshlab.base.errors import MeshlabError
from meshlab.model.profiles.deployment import DATA_PATH, ChainClient, NodeDefaults, NodeSettings
from meshlab.model.profiles.table import CHAINS

_NAME_PATTERN = re.compile(r"[a-z][a-z0-9-]{0,29}")


def _load() -> tuple[Plugin[ChainClient], ...]:
    return load_plugins("meshlab.chain_clients", _to_client)


def list_plugin_failures() -> list[str]:
    """Return why plug-ins were left out or have failed."""
    load_plugin_clients()
    return [plugin.failure for plugin in _load() if plugin.failure]


@cache
def load_plugin_clients() -> tuple[ChainClient, ...]:
    """Return the clients of the installed plug-ins. One that cannot be used is reported and left out."""
    bundled = [
        client
        for chain in CHAINS.values()
        for client in (*chain.deployment.containers, *chain.deployment.other_clients)
    ]
    added: list[ChainClient] = []
    for plugin in _load():
        if client := plugin.value:
            if conflict := _find_conflict(client, [*bundled, *added]):
                plugin.report(MeshlabError(conflict))
            else:
                added.append(client._replace(configure=partial(_configure, plugin, client)))
    return tuple(added)


def _to_client(value: object) -> ChainClient:
    client = require_type(value, ChainClient)
    if problem := _find_problem(client):
        raise MeshlabError(problem)
    return client._replace(images=client.images or (client.program,))


def _find_problem(client: ChainClient) -> str:
    """Return why a client could not take the place of its chain's default; empty if it could."""
    if client.role not in CHAINS:
        return f"`role` must be one of {', '.join(CHAINS)}"
    defaults = {default.name: default for default in CHAINS[client.role].deployment.containers}
    if client.name not in defaults:
        return f"`name` must be one of {', '.join(defaults)}"
    default = defaults[client.name]
    apis = {(api.name, api.port) for api in client.api_ports}
    default_apis = {(api.name, api.port) for api in default.api_ports}
    has_own_folder = re.fullmatch(rf"{DATA_PATH}/\w[\w-]*", client.data_path, re.ASCII)
    ports = f"port={default.port}, api_ports={default.api_ports!r}"
    requirements = {  # Whether each is met, by its message
        "`program` must be a short name in lower case": _NAME_PATTERN.fullmatch(client.program),
        "`images` must be a tuple of names": isinstance(client.images, tuple),
        f"`port` and `api_ports` must be those of {default.program}, because they share a Service: {ports}": (
            client.port == default.port and apis == default_apis
        ),
        "a consensus client needs a default `image`, and no other has one": (
            bool(client.image) == client.is_consensus
        ),
        "`head_command` is needed, or a replica that is behind would be Ready": (
            client.head_command or not default.head_command
        ),
        f"`data_path` must be a folder of its own in {DATA_PATH}": has_own_folder or len(defaults) == 1,
        "`metrics` must have the name of the metric for `height`, which the alerts need": (
            "height" in client.metrics.names if client.metrics else not default.metrics
        ),
        "`metrics` must have the same `program`": (
            not client.metrics or client.metrics.program == client.program
        ),
        "`minimums` takes positive amounts of `memory` and `cores`": all(
            name in ("memory", "cores") and 0 < amount < math.inf for name, amount in client.minimums.items()
        ),
    }
    return next((text for text, is_met in requirements.items() if not is_met), "")


def _find_conflict(client: ChainClient, others: list[ChainClient]) -> str:
    for other in others:
        if other.program == client.program or set(other.images) & set(client.images):
            return f"its `program` or one of its `images` already selects {other.program}"
        if other.data_path == client.data_path != DATA_PATH:
            return f"its `data_path` is that of {other.program}"
        # A PodMonitor tells a chain's clients apart by the name of this port.
        if other.metrics and client.metrics and other.metrics.port == client.metrics.port:
            return f"its metrics port is that of {other.program}"
    return ""


def _configure(plugin: Plugin[ChainClient], client: ChainClient, settings: NodeSettings) -> NodeDefaults:
    """Call a plug-in's `configure`. If that fails, the replica must not be deployed without its options."""
    try:
        return require_type(client.configure(settings), NodeDefaults)
    except ValueError:
        raise
    except PLUGIN_ERRORS as error:
        plugin.report(error)
        raise ValueError(f"{plugin.failure}. Update its package") from None
