"""The `meshlab incident serve` command, which lets kubectl browse a saved incident through a read-only API."""

from __future__ import annotations

import signal
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from meshlab.base.environment.extras import require_modules, require_posix
from meshlab.base.errors import InputError
from meshlab.commands import ctrl_c
from meshlab.commands.incidents.evidence import Folder, open_masked
from meshlab.commands.output import ensure_writable, print_notice

if TYPE_CHECKING:
    from meshlab.emulate.saved_cluster import SavedCluster


def serve(
    folder: Folder,
    output: Annotated[
        Path, typer.Option("--output", "-o", help="kubeconfig to write; deleted on exit")
    ] = Path("incident-kubeconfig"),
    port: Annotated[int, typer.Option(min=0, max=65535, help="port to listen on (0: any free port)")] = 0,
) -> None:
    """Serve a saved incident to kubectl, k9s and stern, read-only. Example: `meshlab incident serve incident`"""
    from meshlab.incident.pipeline import read_incident
    from meshlab.incident.store.events import require_unchanged_sources

    require_posix("meshlab incident serve")
    if output.exists() or output.is_symlink():
        raise InputError.single(output, "already exists and would be deleted on exit", "name a new file")
    ensure_writable(output)
    with open_masked(folder) as masked:
        incident = read_incident(masked)
        if (masked / "sources.json").exists():
            require_unchanged_sources(masked)
        require_modules("aiohttp")
        from meshlab.emulate.saved_cluster import SavedCluster

        ctrl_c.run(_serve_until_stopped(SavedCluster(incident), output, port))


async def _serve_until_stopped(cluster: SavedCluster, output: Path, port: int) -> None:
    import asyncio

    from meshlab.live import private_file, yaml_text

    async with cluster.serve(port) as address:
        private_file.write(output, yaml_text.dump(cluster.kubeconfig(address)))
        try:
            stopped = asyncio.Event()
            for signum in (signal.SIGINT, signal.SIGTERM):
                asyncio.get_running_loop().add_signal_handler(signum, stopped.set)
            print_notice(f"serving the incident at {address}; press Ctrl-C to stop")
            print_notice(f"kubectl --kubeconfig {output} get events -A")
            await stopped.wait()
        finally:
            output.unlink(missing_ok=True)
