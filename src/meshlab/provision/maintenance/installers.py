"""Choose each machine's installer image for a Talos upgrade, so that it loses no system extension by accident.

A schematic is the Talos Image Factory's recipe for an image: its extensions, kernel arguments and overlay. Its id is a
part of the installer's name. In direct mode meshlab chooses the installer; in Omni mode, Omni does.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from meshlab.base.messages.sanitize import join_truncated
from meshlab.live.talos import image_factory
from meshlab.live.talos.extensions import get_short_names, parse_schematic_id, read_extensions
from meshlab.model import InputError, Machine, Topology
from meshlab.model.spec.talos_options import resolve_talos_options
from meshlab.provision.plan.builder import CannotPlan, Mode, PlanBuilder
from meshlab.provision.plan.durations import StepDuration
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.omni.upgrading import NON_FACTORY_IMAGE_MESSAGE
from meshlab.provision.systems.retries import query_each
from meshlab.provision.systems.talos.calls import probe_talos
from meshlab.provision.systems.talos.installer import (
    Installation,
    VerifyExtensions,
    list_schematic_extensions,
    spec_installer_image,
)

INSTALLER_FLAG = "--installer-image"
VERIFY_DURATION = StepDuration(1.0, 0.5, 0.3)
_IMAGE_REFERENCE_PATTERN = re.compile(
    r"[\w.-]+(?::\d+)?(?:/[a-z0-9._-]+)+(?::(?P<tag>[\w.-]+))?(?P<digest>@sha256:[0-9a-f]{64})?", re.ASCII
)


def parse_installer_images(topology: Topology, values: Sequence[str]) -> dict[str, str]:
    """Return the image by machine for values of the form ``[MACHINE=]IMAGE``. A named machine takes precedence."""
    images: dict[str, str] = {}
    for value in values:
        name, _, image = value.rpartition("=")
        if name in images:
            problem = f"two images were given for {name or 'all machines'}"
            raise InputError.single(
                INSTALLER_FLAG, problem, "use MACHINE=IMAGE once for each machine that differs"
            )
        if name:
            # Raises if the machine is not in the spec.
            topology.machine(name)
        images[name] = _ensure_version_tag(image, topology.versions.talos)
    if default := images.pop("", ""):  # The value that names no machine.
        return {machine.name: images.get(machine.name, default) for machine in topology.machines}
    return images


def _ensure_version_tag(image: str, version: str) -> str:
    reference = _IMAGE_REFERENCE_PATTERN.fullmatch(image)
    if reference is None:
        raise InputError.single(INSTALLER_FLAG, "is not an image reference", "use REGISTRY/REPOSITORY[:TAG]")
    tag = reference["tag"] or ""
    if not tag and not reference["digest"]:
        return f"{image}:{version}"
    if tag != version and not tag.startswith(f"{version}-"):
        problem = f"{image} is not tagged with the spec's Talos version"
        raise InputError.single(INSTALLER_FLAG, problem, f"use the tag {version}, or change `versions.talos`")
    return image


def read_installations(
    context: OperationContext, machines: Sequence[Machine], mode: Mode
) -> dict[str, Installation]:
    """Read what each machine has installed. Raises `CannotPlan` if one does not respond."""

    def read(machine: Machine) -> Installation:
        with probe_talos(
            context, machine.address, f"reading the system extensions of {machine.name}"
        ) as client:
            # Omni selects the installer itself and denies access to the machine config.
            return Installation(read_extensions(client)) if mode == "omni" else Installation.read(client)

    responses = zip(machines, query_each(read, machines), strict=True)
    installations = {
        machine.name: installation for machine, installation in responses if installation is not None
    }
    if unread := [machine.name for machine in machines if machine.name not in installations]:
        raise CannotPlan(
            f"{join_truncated(unread)}: the system extensions could not be read, so an upgrade could remove them;"
            " check `meshlab status`"
        )
    return installations


@dataclass(frozen=True)
class InstallerChoice:
    """The installer of one machine.

    Attributes
    ----------
    installation
        What the machine runs; None in an offline preview.
    image
        The image that the user chose, directly or through `extensions`; empty to keep the running schematic.
    schematic_extensions
        The extensions from which meshlab derived `image`.
    """

    installation: Installation | None = None
    image: str = ""
    schematic_extensions: tuple[str, ...] = ()

    @property
    def changes_schematic(self) -> bool:
        """Whether the machine must be reinstalled even if it runs the right Talos version."""
        if self.installation is None or not image_factory.is_factory_installer(self.image):
            return False
        return parse_schematic_id(self.image) != self.installation.extensions.schematic


def choose_installer(
    topology: Topology, machine: Machine, installation: Installation | None, explicit_image: str
) -> InstallerChoice:
    """Prefer the image of the command line, then the spec's image or extensions, then the running schematic."""
    extensions = list_schematic_extensions(topology, machine)
    if explicit_image or not extensions:
        return InstallerChoice(installation, explicit_image or spec_installer_image(topology, machine))
    if installation is None or not installation.platform:
        return InstallerChoice(installation, spec_installer_image(topology, machine), tuple(extensions))
    if installation.runs_exactly(extensions):
        # The running schematic may also have kernel arguments or an overlay.
        return InstallerChoice(installation)
    image = image_factory.format_installer(
        image_factory.compute_schematic_id(extensions),
        topology.versions.talos,
        installation.platform,
        secure_boot=installation.secure_boot,
    )
    return InstallerChoice(installation, image, tuple(extensions))


def add_extension_check(
    builder: PlanBuilder, machine: Machine, choice: InstallerChoice, *prerequisites: str
) -> str:
    """Add the check that an upgraded machine runs the extensions of its installer, or those that it ran before."""
    running = choice.installation.extensions if choice.installation else None
    names = get_short_names(resolve_talos_options(builder.topology, machine).extensions)
    if running is not None and not choice.image:
        names = names or list(running.names)
    schematic = ""
    # Omni builds its own schematic, with its kernel arguments.
    if builder.mode == "direct":
        schematic = running.schematic if running and not choice.image else parse_schematic_id(choice.image)
    return builder.add(
        f"talos/extensions-{machine.name}",
        VerifyExtensions(address=machine.address, schematic=schematic, extension_names=names),
        title=f"Verify the system extensions of {machine.name}",
        why="A node without its storage or network drivers can be Ready and still fail its pods.",
        duration=VERIFY_DURATION,
        needs=prerequisites,
        intent="check",
    )


def refuse_lost_extensions(
    installations: Mapping[str, Installation], explicit_images: Mapping[str, str], version: str, mode: Mode
) -> None:
    """Raise `CannotPlan` for the machines whose default installer is not known to keep their extensions."""
    refusals: dict[str, list[str]] = {}
    for name, installation in installations.items():
        extensions = installation.extensions
        if mode == "omni" and extensions.names and not extensions.schematic:
            refusal = f"the upgrade would remove {extensions}. {NON_FACTORY_IMAGE_MESSAGE}"
            refusals.setdefault(refusal, []).append(name)
        elif mode == "direct" and name not in explicit_images and installation.select_image(version) is None:
            refusals.setdefault(installation.refusal, []).append(name)
    if not refusals:
        return
    lines = [f"{join_truncated(names)}: {refusal}" for refusal, names in refusals.items()]
    if mode == "direct" and len({installation.extensions for installation in installations.values()}) > 1:
        lines.append("The machines run different extensions: give each image as MACHINE=IMAGE")
    raise CannotPlan("\n".join(lines))


def format_extension_warning(name: str, choice: InstallerChoice) -> str:
    """Return a warning if the user's image is not known to keep what a machine runs."""
    installation = choice.installation
    if not choice.image or installation is None or installation.is_preserved_by(choice.image):
        return ""
    if not choice.schematic_extensions:
        return f"{name} loses {installation.extensions} unless {choice.image} contains the same."
    lost = sorted(set(installation.extensions.names) - set(get_short_names(choice.schematic_extensions)))
    lost_names = f"{', '.join(lost)} and " if lost else ""
    return (
        f"{name} gets only the spec's `extensions`. It loses {lost_names}any kernel arguments or overlay of its"
        " current image; to keep those, set `installer-image`."
    )
