"""Start and stop an embedded cluster: a local emulator of a cluster's machines and cloud services.

These functions implement `Cluster.emulate` and `Cluster.stop_emulator`.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Literal

from meshlab.base.environment.extras import require_modules
from meshlab.model import MeshlabError, Topology

if TYPE_CHECKING:
    from meshlab.live.target import Target


def start(
    topology: Topology,
    *,
    state_dir: str | Path | None = None,
    mode: Literal["omni", "direct"] | None = None,
    progress: Callable[[str], None] | None = print,
) -> Target:
    """Start the emulator of a cluster, or attach to the one that already emulates it.

    A new emulator has an empty AWS account, Omni, and the bare-metal machines in maintenance mode; applying a plan
    brings the cluster up. It outlives this process. A running emulator is reused if it has the cluster's name,
    networks and machines. Other edits, such as a new version, do not prevent that; emulated hardware and link
    latencies stay as they were when it started. If the CNI is not flannel, a placeholder for it is installed.

    Parameters
    ----------
    topology
        The cluster. Its machines need private IPv4 addresses, which are served on loopback.
    state_dir
        The emulator's own directory, which `stop` removes. By default it is under ``MESHLAB_STATE``, where
        ``meshlab emulate status`` and ``bind("embedded")`` look for it.
    mode
        Whether machines are configured through Omni or directly. By default a running emulator keeps its mode, and
        a new one uses Omni if the cluster has an orchestrator.
    progress
        Called with a line of text at each stage of the start; None for no output.

    Returns
    -------
    Target
        The emulator's endpoints.

    Raises
    ------
    CannotEmulate
        The spec is not supported; the message lists what to change.
    EmulatorConflict
        Another emulator has the addresses or the directory; the message gives the command that stops it.

    Examples
    --------
    >>> import meshlab
    >>> target = start(meshlab.reference())  # doctest: +SKIP
    """
    if mode not in (None, "omni", "direct"):
        raise MeshlabError(f"mode must be 'omni' or 'direct', got {mode!r}")
    require_modules("moto", "aiohttp")
    from meshlab.emulate import lifecycle

    state_path = None if state_dir is None else Path(state_dir).expanduser()
    return lifecycle.attach(topology, state=state_path, mode=mode) or lifecycle.up(
        topology,
        state=state_path,
        progress=progress,
        mode=mode or ("omni" if topology.orchestrator else "direct"),
        install_cni=True,
    )


def stop(topology: Topology, target: Target | None = None) -> bool:
    """Stop the emulator of a cluster and delete its state, including its journal and secret store.

    Parameters
    ----------
    topology
        The cluster. Emulators of other clusters are never stopped.
    target
        What `start` returned. By default the emulator is looked up under ``MESHLAB_STATE``.

    Returns
    -------
    bool
        Whether there was anything to stop.

    Raises
    ------
    MeshlabError
        The target is a real one.

    Examples
    --------
    >>> stop(Topology("never-started", []))
    False
    """
    if target is not None and target.real:
        raise MeshlabError(f"{topology.name} is bound to the real target {target.name}, not to an emulator")
    from meshlab.emulate import lifecycle, running

    if target is None:
        emulator = running.find(topology)
        return emulator is not None and lifecycle.down(emulator.directory)
    # State directories are reused: the one in an old target may belong to another cluster by now.
    emulator = running.Emulator.from_directory(target.directory)
    return (emulator is None or emulator.belongs_to(topology)) and lifecycle.down(target.directory)
