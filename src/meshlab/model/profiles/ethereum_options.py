"""What all Ethereum clients share, so that any execution client pairs with any consensus client.

The two meet at `ENGINE_URL` with the secret in `JWT_FILE`. The Service has the same ports for all clients.
"""

import codecs
import hashlib
import json
from typing import Any

from meshlab.model.profiles.deployment import MAINNET, PRIVATE_NETWORK, ApiPort, NodeDefaults, NodeSettings
from meshlab.model.profiles.options import Options, get_key, list_values
from meshlab.model.profiles.storage import ALL, PRUNED_ARCHIVE, History

EXECUTION = "ethereum"
"""The name of an execution client's container."""
ENGINE_URL = "http://127.0.0.1:8551"
JWT_FILE = "/jwt/jwt.hex"
RPC_PORT = 8545
WEBSOCKET_API = ApiPort("websocket", 8546, "ws", "--ws")
BEACON_API = ApiPort("beacon", 5052, "http")
CHECKPOINT_URLS = {
    MAINNET: "https://mainnet.checkpoint.sigp.io",
    "sepolia": "https://checkpoint-sync.sepolia.ethpandaops.io",
    "hoodi": "https://hoodi.checkpoint.sigp.io",
}
"""By public network."""
GENESIS = "genesis.json"
DEFAULT_NAMESPACES = "eth,net,web3"
_ORDINARY_NAMESPACES = ("eth", "net", "web3", "txpool", "rpc")

# The history that several clients can keep. The usual amounts are those of the default clients.
STATES = History("state history", 90_000, complete_in=("archive",))
"""In blocks."""
OLD_BLOCKS = History("old blocks", 0)
"""The number of the first block, negated."""
MERGE_BLOCK = 15_537_393
TRANSACTION_INDEX = History("transaction index", 2_350_000, ("archive", PRUNED_ARCHIVE), is_index=True)
"""In blocks."""
BLOBS = History("blobs", 4096)
"""In epochs. The protocol requires the usual amount."""
BEACON_BLOCKS = History("beacon blocks", ALL)
"""In epochs."""
PRUNED_IN_PLACE = (("archive", "full"), ("archive", PRUNED_ARCHIVE), (PRUNED_ARCHIVE, "full"))

# Why an option is reserved.
FOR_NETWORK = "`chain-network` selects the network for both clients"
FOR_DATA = "the data must be on the replica's volume, where a resync and `initial-data` expect it"
FOR_ENGINE = (
    "the clients use the Engine API inside their pod, with a generated secret, and it is never exposed"
)
FOR_API = "the Service and the probes depend on this API's address"
FOR_PEERS = "the host ports and the firewall rules are for the default peer ports"


def get_stated_options(settings: NodeSettings, container: str) -> Options:
    """Return the user's options for a container, each with two dashes."""
    return {f"--{get_key(option)}": value for option, value in settings.options.get(container, {}).items()}


def get_peer_address(settings: NodeSettings) -> str:
    """Return the address to advertise; empty if the client has to find out its public one."""
    return settings.address or ("$(HOST_IP)" if settings.network == PRIVATE_NETWORK else "")


def configure_network(settings: NodeSettings) -> NodeDefaults:
    """Identify a private network by its genesis. Raise `ValueError` if that file is missing, invalid or unused."""
    if settings.network != PRIVATE_NETWORK:
        if GENESIS in settings.files:
            raise ValueError(
                f"the client ignores {GENESIS} on {settings.network}: set `chain-network: private`, or remove it"
                " from `files`"
            )
        return NodeDefaults()
    genesis = _parse_genesis(settings)
    # The fork schedule in `config` may change on existing data. The other fields define the first block.
    block = json.dumps(genesis | {"config": None}, sort_keys=True)
    digest = hashlib.sha256(block.encode()).hexdigest()[:8]
    return NodeDefaults(network_id=f"{get_chain_id(settings)}-{digest}")


def get_chain_id(settings: NodeSettings) -> str:
    """Return the chain ID in a private network's genesis; empty if it has none."""
    return str(_parse_genesis(settings).get("config", {}).get("chainId", ""))


def is_before_merge(settings: NodeSettings) -> bool:
    """Return whether a private network's genesis has no transition to proof of stake."""
    return _parse_genesis(settings).get("config", {}).get("terminalTotalDifficulty") is None


def list_missing_genesis_fields(settings: NodeSettings) -> list[str]:
    """Return the fields that a private network's genesis lacks for a start after the Merge."""
    genesis = _parse_genesis(settings)
    config = genesis.get("config", {})
    return [
        *(name for name in ("gasLimit", "difficulty", "alloc") if name not in genesis),
        *(f"config.{name}" for name in ("chainId", "terminalTotalDifficulty") if name not in config),
    ]


def require_plain_text(settings: NodeSettings, name: str) -> None:
    """Raise `ValueError` if one of the `files` starts with a byte order mark."""
    if settings.files.get(name, b"").startswith((codecs.BOM_UTF8, codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        raise ValueError(f"the client cannot read {name}: save it as UTF-8 without a byte order mark")


def require_ordinary_namespaces(
    program: str, stated: Options, *, others: tuple[str, ...] = (), debug_reason: str = ""
) -> None:
    """Raise `ValueError` if an execution client would serve an admin API. `others` are its own ordinary namespaces."""
    ordinary = (*_ORDINARY_NAMESPACES, *others)
    for option in ("--http.api", "--ws.api"):
        values = list_values(stated.get(option, DEFAULT_NAMESPACES))
        lists = [[name.strip() for name in value.split(",") if name.strip()] for value in values]
        remedy = f"Set {option} in `args` to some of {','.join(ordinary)}"
        if not lists or not all(lists):
            raise ValueError(f"without a list in {option}, {program} can serve its admin API. {remedy}")
        for name in (name for names in lists for name in names if name not in ordinary):
            reason = "the Service has no authentication, and carries only the ordinary APIs"
            if name == "debug":
                reason = debug_reason or reason
            raise ValueError(f"{option} cannot include {name!r}: {reason}. {remedy}")


def _parse_genesis(settings: NodeSettings) -> dict[str, Any]:
    if GENESIS not in settings.files:
        raise ValueError(f"a private network needs its genesis: add a file named {GENESIS} to `files`")
    require_plain_text(settings, GENESIS)
    remedy = "supply the file that the network's other nodes use"
    try:
        genesis = json.loads(settings.files[GENESIS].decode())
    except (ValueError, RecursionError) as error:
        raise ValueError(f"{GENESIS} is not JSON in UTF-8 ({error}): {remedy}") from None
    config = genesis.get("config", {}) if isinstance(genesis, dict) else None
    if not isinstance(config, dict) or type(config.get("chainId", 0)) is not int:
        raise ValueError(f"{GENESIS} must be an object whose config.chainId is an integer: {remedy}")
    return dict(genesis)
