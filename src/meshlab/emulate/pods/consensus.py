"""Pair the emulated Ethereum execution and consensus clients of a pod.

A real execution client follows the blockchain only while a consensus client drives it through the Engine API.
Both must have the same JWT secret.
"""

import hashlib
from collections.abc import Sequence
from pathlib import Path

from meshlab.emulate.pods.chain.table import CLIENT_BY_KIND
from meshlab.emulate.pods.pod_spec import Spec, resolve_host_path


def build_engine_args(
    kind: str, container: Spec, mounts: list[tuple[str, Path]], shared_dir: Path
) -> list[str]:
    """Return the chain node argument that emulates the Engine API, or nothing for other kinds of container.

    The argument names a file in `shared_dir`, which all containers of the pod share. Both clients get the same
    file only if their JWT secrets match.
    """
    option = CLIENT_BY_KIND[kind].engine_option
    if not option:
        return []
    secret = _read_jwt_secret([*container.get("command", []), *container.get("args", [])], mounts)
    file_name = hashlib.sha256(secret).hexdigest()[:16] if secret else f"none-of-{kind}"
    shared_dir.mkdir(parents=True, exist_ok=True, mode=0o700)
    return [f"{option}={shared_dir / file_name}"]


def _read_jwt_secret(argv: Sequence[str], mounts: list[tuple[str, Path]]) -> bytes:
    """Read the file named by any option containing ``jwt``, since the option's name varies by client."""
    for index, argument in enumerate(argv):
        name, _, value = argument.partition("=")
        if name.startswith("-") and "jwt" in name.lower():
            path = value or (argv[index + 1] if index + 1 < len(argv) else "")
            host_path = resolve_host_path(path, mounts) if path.startswith("/") else None
            if host_path is not None and host_path.is_file():
                return host_path.read_bytes().strip()
    return b""
