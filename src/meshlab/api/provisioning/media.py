"""Write the boot settings with which bare-metal machines join Omni, for `Cluster.media`."""

from __future__ import annotations

from pathlib import Path

from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.media import BootMedia, write_media
from meshlab.provision.run.interactive import run_interactively
from meshlab.provision.state.approval import NotApproved


def write_boot_media(
    topology: Topology, target: Target, output: str | Path, approve: str | None, *, overwrite: bool = False
) -> BootMedia:
    """Write the boot settings; see `Cluster.media`."""

    def check_approval(phrase: str) -> str:
        if str(approve).split() != phrase.split():
            raise NotApproved(
                f"this creates or extends a join token in Omni for two days: pass approve={phrase!r}"
            )
        return phrase

    folder = Path(output).expanduser()
    return write_media(
        topology,
        target,
        folder,
        lambda plan: run_interactively(plan, topology, target, check_approval, lambda _: None),
        overwrite=overwrite,
    )
