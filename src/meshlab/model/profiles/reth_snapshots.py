"""Reth's modular snapshots, which `reth download` fetches. This follows 2.5.1 (crates/cli/commands/src/download).

A manifest lists components, such as the state or the receipts. Each is one archive, or one for each range of blocks.
Reth checks every unpacked file against the manifest's BLAKE3 digest.
"""

from collections.abc import Callable, Iterator, Mapping
from datetime import UTC, datetime
from typing import Any
from urllib.parse import urlsplit

from meshlab.model.profiles.ethereum_options import MERGE_BLOCK
from meshlab.model.profiles.snapshots import SnapshotContents, SnapshotSource

KEPT_STATES = 10_064
"""Reth needs the states of this many blocks to unwind (crates/prune/types/src/target.rs)."""
LATEST_URL = "https://snapshots.reth.rs"
_MAINNET_ID = 1
_RECENT_STATES = ("--with-state-history-distance", str(KEPT_STATES))
_SELECTION_BY_MODE = {
    "archive": ("--archive",),
    # Reth's own --full has no old receipts.
    "full": ("--with-txs", "--with-receipts", *_RECENT_STATES),
    "expiry": (
        *("--with-txs-since", str(MERGE_BLOCK)),
        *("--with-receipts-since", str(MERGE_BLOCK)),
        *_RECENT_STATES,
    ),
}


def _is_latest(url: str) -> bool:
    return url.removesuffix("/") == LATEST_URL


def _recognizes(url: str) -> bool:
    return _is_latest(url) or urlsplit(url).path.endswith("manifest.json")


def _build_command(url: str, mode: str) -> tuple[str, ...]:
    source = () if _is_latest(url) else ("--manifest-url", url)
    logging = ("--color", "never", "--log.file.max-files", "0")
    return (
        "reth",
        "download",
        "--chain",
        "mainnet",
        *source,
        *_SELECTION_BY_MODE[mode],
        *logging,
        "--datadir",
    )


def _inspect(url: str, mode: str, fetch_json: Callable[[str], Any]) -> SnapshotContents:
    if _is_latest(url):
        url = _find_latest_manifest(fetch_json(f"{LATEST_URL}/api/snapshots"))
    manifest = fetch_json(url)
    if manifest["chain_id"] != _MAINNET_ID:
        return SnapshotContents(mismatch="is not a snapshot of mainnet")
    components = manifest["components"]
    first_blocks = _list_first_blocks(mode, manifest["block"])
    # Reth would skip a missing component, and the replica would silently lack that history.
    if missing := [name for name in first_blocks if name not in components]:
        return SnapshotContents(mismatch=f"lacks {', '.join(missing)}, which the mode {mode} needs")
    if mode == "archive" and "rocksdb_indices" in components:
        first_blocks["rocksdb_indices"] = 0
    sizes = [pair for name, first in first_blocks.items() for pair in _iter_sizes(components[name], first)]
    return SnapshotContents(
        size=sum(int(packed) for packed, _ in sizes),
        unpacked_size=sum(int(unpacked) for _, unpacked in sizes),
        day=datetime.fromtimestamp(manifest["timestamp"], UTC).date(),
    )


def _find_latest_manifest(listing: list[Mapping[str, Any]]) -> str:
    """Choose as Reth does: the modular snapshot of mainnet with the highest block."""
    on_mainnet = (entry for entry in listing if int(entry["chainId"]) == _MAINNET_ID)
    modular = (entry for entry in on_mainnet if entry["metadataUrl"].endswith("manifest.json"))
    return str(max(modular, key=lambda entry: int(entry["block"]))["metadataUrl"])


def _list_first_blocks(mode: str, head: int) -> dict[str, int]:
    """Return the components that `_SELECTION_BY_MODE` needs, each with its first block."""
    first_block = MERGE_BLOCK if mode == "expiry" else 0
    first_state = 0 if mode == "archive" else head - KEPT_STATES
    first_blocks = {
        "state": 0,
        "headers": 0,
        "transactions": first_block,
        "receipts": first_block,
        "account_changesets": first_state,
        "storage_changesets": first_state,
    }
    if mode == "archive":
        first_blocks["transaction_senders"] = 0
    return first_blocks


def _iter_sizes(component: Mapping[str, Any], first_block: int) -> Iterator[tuple[int, int]]:
    """Yield the packed and the unpacked size of each archive from a block on; 0 where the manifest states none."""
    if "file" in component:
        yield component["size"], component.get("decompressed_size", 0)
        return
    unpacked = dict(enumerate(component.get("chunk_decompressed_sizes", ())))
    for index, packed in enumerate(component.get("chunk_sizes", ())):
        if (index + 1) * component["blocks_per_file"] > first_block:
            yield packed, unpacked.get(index, 0)


SNAPSHOTS = SnapshotSource(
    latest_url=LATEST_URL,
    recognizes=_recognizes,
    build_command=_build_command,
    inspect=_inspect,
    conflicting_options=("--datadir.static-files", "--datadir.rocksdb"),
)
