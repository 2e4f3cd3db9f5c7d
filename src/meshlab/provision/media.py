"""Boot settings with which bare-metal machines join Omni, before or during a bring-up."""

from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

from meshlab.base.folders import add_files
from meshlab.live import yaml_text
from meshlab.live.secret import Secret
from meshlab.live.target import Target
from meshlab.model import LiveError, Topology
from meshlab.model.spec.talos_options import list_cluster_extensions
from meshlab.provision.observed_state import ObservedState
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.plan import Plan
from meshlab.provision.planner import build_plan
from meshlab.provision.run.kept_versions import with_running_versions
from meshlab.provision.state.connections import JOIN_TOKEN
from meshlab.provision.systems.omni.joining import find_stored_token, is_valid
from meshlab.provision.systems.omni.steps import add_join_token_steps
from meshlab.provision.systems.session import open_context


@dataclass(frozen=True)
class BootMedia:
    """The files that were written, the Talos version to build an image of, and when their join token expires."""

    files: tuple[Path, ...]
    talos: str
    expires: datetime

    def __repr__(self) -> str:
        return (
            f"wrote {', '.join(map(str, self.files))}\n"
            f"Build a Talos {self.talos} image from schematic.yaml with Omni's Image Factory, and boot each bare-metal"
            " machine from it. Before Omni 1.13, arguments added at the boot menu or by PXE are lost at installation.\n"
            f"The join token expires at {self.expires:%Y-%m-%d %H:%M} UTC. A bring-up extends it if necessary, and"
            " revokes it once all machines are installed."
        )


def plan_media(topology: Topology, target: Target) -> Plan:
    """Return the plan that creates or extends the cluster's join token and changes nothing else."""

    def add_steps(builder: PlanBuilder, _: ObservedState) -> None:
        add_join_token_steps(builder, media=True)

    try:
        return build_plan(topology, target, f"Create boot media for {topology.name}", add_steps, mode="omni")
    except CannotPlan:
        raise CannotPlan(f"{topology.name} is configured directly: boot a standard Talos image") from None


def write_media(
    topology: Topology,
    target: Target,
    folder: Path,
    run: Callable[[Plan], object],
    *,
    overwrite: bool = False,
) -> BootMedia:
    """Write the Image Factory schematic and its kernel arguments, with file mode 0600.

    Parameters
    ----------
    run
        Approves and runs a plan. Called only if the cluster has no valid join token.
    overwrite
        Replace files that the user wrote or edited, and keep backups.

    Raises
    ------
    InputError
        The folder cannot be written.
    LiveError
        Omni is unreachable or refuses a call.
    """
    topology = with_running_versions(topology, target)
    join_settings = _read_join_arguments(topology, target)
    if join_settings is None:
        run(plan_media(topology, target))
        join_settings = _read_join_arguments(topology, target)
    if join_settings is None:
        raise LiveError(f"{topology.name} has no valid Omni join token yet: see `meshlab status`")
    secret_arguments, expires = join_settings
    arguments = secret_arguments.reveal()
    extensions = list(list_cluster_extensions(topology))
    extension_settings = {"systemExtensions": {"officialExtensions": extensions}} if extensions else {}
    schematic = {"customization": {"extraKernelArgs": arguments.split(), **extension_settings}}
    files = {"kernel-arguments": arguments + "\n", "schematic.yaml": yaml_text.dump(schematic)}
    paths = add_files(folder, files, overwrite=overwrite, private=True)
    return BootMedia(tuple(paths), topology.versions.talos, expires)


def _read_join_arguments(topology: Topology, target: Target) -> tuple[Secret[str], datetime] | None:
    with open_context(target, topology.name) as context, context.connections.omni() as omni:
        token = find_stored_token(context, omni)
        if token is None or not is_valid(token):
            return None
        expires = token.spec.expiration_time.ToDatetime(tzinfo=UTC)
        return omni.join_arguments(Secret(token.id, name=JOIN_TOKEN)), expires
