"""How the files of a chain replica are stored in a ConfigMap, and which files cannot be."""

import gzip
import re
from collections.abc import Mapping
from pathlib import PurePath

from meshlab.base.messages.sanitize import join_truncated
from meshlab.model.chains.replicas import ChainReplica
from meshlab.model.chains.settings import UnsupportedChainSettings

_CONTROL_PATTERN = re.compile(r"[\x01-\x08\x0e-\x1f]")
_MAX_CONFIG_MAP_BYTES = 2**20
_MAX_PLAIN_BYTES = 128 * 1024
"""Larger files are compressed. `kubectl apply` copies an object into an annotation, which is limited to 256 KiB."""


def require_deployable(replica: ChainReplica) -> None:
    """Raise `UnsupportedChainSettings` if a replica cannot be configured, or its files do not suit a ConfigMap."""
    from meshlab.base.masking.settings import find_secret_lines

    name = replica.workload.name
    if (size := sum(map(len, list_stored_files(replica).values()))) > _MAX_CONFIG_MAP_BYTES:
        raise UnsupportedChainSettings(
            f"{name}: `files` take {size / 2**20:.1f} MiB even when compressed, but a ConfigMap holds 1 MiB: put the"
            " largest into the client's image"
        )
    for file in replica.workload.files:
        file_name = PurePath(file).name
        if numbers := find_secret_lines(_decode_readable_lines(replica.files[file_name]), file_name):
            raise UnsupportedChainSettings(
                f"{name}: {file} seems to hold a secret, but `files` are stored in plans, exports and a ConfigMap."
                f" Delete these lines: {join_truncated(list(map(str, numbers)), 8)}"
            )


def is_compressed(replica: ChainReplica) -> bool:
    """Return whether a replica's files are stored with gzip."""
    return sum(map(len, replica.files.values())) > _MAX_PLAIN_BYTES


def list_stored_files(replica: ChainReplica) -> Mapping[str, bytes]:
    """Return the content of a replica's ConfigMap, by file name."""
    if not is_compressed(replica):
        return replica.files
    return {name: gzip.compress(content, compresslevel=6, mtime=0) for name, content in replica.files.items()}


def decode_text(content: bytes) -> str | None:
    """Return a file's text; None if it is not UTF-8 text."""
    try:
        return None if b"\0" in content else content.decode()
    except UnicodeDecodeError:
        return None


def _decode_readable_lines(content: bytes) -> str:
    """Return the lines of a file that may show a secret. Binary lines are left empty, because they look like keys."""
    if (text := decode_text(content)) is not None:
        return text
    lines = content.replace(b"\0", b"").decode(errors="replace").split("\n")
    return "\n".join("" if _CONTROL_PATTERN.search(line) else line for line in lines)
