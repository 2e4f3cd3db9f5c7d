"""Check, when a Talos upgrade is planned, that no machine loses system extensions unless the user chose its image."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence

from meshlab.live.talos.extensions import read_extensions
from meshlab.model import InputError, Machine, Topology
from meshlab.model.sanitize import join_truncated
from meshlab.provision.observed_state import query_each
from meshlab.provision.plan.builder import CannotPlan, Mode
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.omni.upgrading import NON_FACTORY_IMAGE_MESSAGE
from meshlab.provision.systems.talos.calls import PROBE_TIMEOUT_S, translate_talos_errors
from meshlab.provision.systems.talos.installer import Installation

INSTALLER_FLAG = "--installer-image"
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
    if default := images.pop("", ""):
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
        with (
            translate_talos_errors(f"reading the system extensions of {machine.name}"),
            context.connections.talos(machine.address, timeout_s=PROBE_TIMEOUT_S) as client,
        ):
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


def refuse_lost_extensions(
    installations: Mapping[str, Installation], explicit_images: Mapping[str, str], version: str, mode: Mode
) -> None:
    """Raise `CannotPlan` for the machines whose default installer is not known to keep their extensions."""
    refusals: dict[str, list[str]] = {}
    for name, installation in installations.items():
        extensions = installation.extensions
        if mode == "omni" and extensions.names and not extensions.schematic:
            refusals.setdefault(
                f"the upgrade would remove {extensions}. {NON_FACTORY_IMAGE_MESSAGE}", []
            ).append(name)
        elif mode == "direct" and name not in explicit_images and installation.select_image(version) is None:
            refusals.setdefault(installation.refusal, []).append(name)
    if not refusals:
        return
    lines = [f"{join_truncated(names)}: {refusal}" for refusal, names in refusals.items()]
    if mode == "direct" and len({installation.extensions for installation in installations.values()}) > 1:
        lines.append("The machines run different extensions: give each image as MACHINE=IMAGE")
    raise CannotPlan("\n".join(lines))


def format_extension_warning(name: str, installation: Installation | None, explicit_image: str) -> str:
    """Return a warning if an explicit image is not known to keep a machine's extensions."""
    if not explicit_image or installation is None or installation.is_preserved_by(explicit_image):
        return ""
    return f"{name} loses {installation.extensions} unless {explicit_image} contains the same."
