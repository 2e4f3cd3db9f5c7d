"""Restore a snapshot with etcdutl, as the first member of a new etcd cluster."""

import asyncio
from pathlib import Path

from meshlab.base.errors import LiveError
from meshlab.emulate.processes import binaries


async def restore(snapshot: Path, data_dir: Path, name: str, peer_url: str, *, skip_hash_check: bool) -> None:
    """Create the data directory of member `name` from a snapshot. The directory must not exist.

    Parameters
    ----------
    skip_hash_check
        Required for a database file copied from a member, which has no trailing checksum.

    Raises
    ------
    LiveError
        The snapshot or its checksum is invalid. The message includes etcdutl's output.
    """
    argv = ["snapshot", "restore", str(snapshot), "--name", name, "--data-dir", str(data_dir)]
    argv += ["--initial-cluster", f"{name}={peer_url}", "--initial-advertise-peer-urls", peer_url]
    argv += ["--skip-hash-check"] if skip_hash_check else []
    process = await asyncio.create_subprocess_exec(
        str(binaries.find("etcdutl")), *argv, stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.STDOUT
    )
    output, _ = await process.communicate()
    if process.returncode != 0:
        raise LiveError(
            f"error recovering from the snapshot: {output.decode(errors='replace').strip()[-400:]}"
        )
