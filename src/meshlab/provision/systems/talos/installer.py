"""Select a machine's installer image, and verify its system extensions after an upgrade.

``machine.install.image`` alone does not show what a machine runs: one that boots a disk image never used it.
A schematic is the Image Factory definition of an image, mainly its system extensions. Its ID is part of the image name.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from meshlab.base.messages.sanitize import join_truncated
from meshlab.live.talos import image_factory
from meshlab.live.talos.config_schema.minors import get_default_installer
from meshlab.live.talos.extensions import (
    OFFICIAL_AMI,
    Extensions,
    get_short_names,
    parse_schematic_id,
    read_extensions,
    read_factory_host,
)
from meshlab.live.talos.resources import PLATFORM_METADATA, SECURITY_STATE
from meshlab.model import Machine, Topology
from meshlab.model.spec.talos_options import resolve_talos_options
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.plan.outcome import Found, Probe, StepFailed
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.settings import setting
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import WaitOperation
from meshlab.provision.systems.talos.calls import MachineOperation, probe_talos
from meshlab.provision.systems.talos.images import (
    INSTALLER_IMAGE_PATH,
    read_config_value,
    retag_image,
    retag_installer,
)


def spec_installer_image(topology: Topology, machine: Machine) -> str:
    """Return the installer that the spec sets or implies for a machine; empty if it has no such setting.

    The tag follows `versions.talos`.

    Raises
    ------
    CannotPlan
        The image is pinned by digest to another version.
    """
    options = resolve_talos_options(topology, machine)
    version = topology.versions.talos
    image = options.installer_image
    if not image and options.extensions:
        platform = "aws" if _is_ec2_instance(topology, machine) else "metal"
        return image_factory.format_installer(
            image_factory.compute_schematic_id(options.extensions), version, platform
        )
    tag = _get_tag(image)
    if not image or tag == version or tag.startswith(f"{version}-"):
        return image
    if "@" in image:
        raise CannotPlan(
            f"the `installer-image` of {machine.name} is pinned by digest but not tagged {version}: pin the image of"
            " that version as REPOSITORY:TAG@DIGEST"
        )
    return retag_image(image, version)


def _get_tag(image: str) -> str:
    """Return the tag of ``HOST[:PORT]/REPOSITORY[:TAG][@DIGEST]``; empty if it has none."""
    without_digest, _, _ = image.partition("@")
    _, _, last_segment = without_digest.rpartition("/")
    _, _, tag = last_segment.partition(":")
    return tag


def list_schematic_extensions(topology: Topology, machine: Machine) -> list[str]:
    """Return the extensions from which meshlab derives a machine's installer; empty if the spec names the image."""
    options = resolve_talos_options(topology, machine)
    return [] if options.installer_image else sorted(options.extensions)


def register_schematic(context: OperationContext, extensions: Sequence[str]) -> None:
    """Upload the schematic to Image Factory, which serves no image for an unknown one.

    A failure is only reported, because the schematic may already exist. The emulator needs no registration.
    """
    if not extensions or not context.target.real:
        return
    if problem := image_factory.upload_schematic(extensions, timeout_s=context.target.timeouts.call):
        context.report_progress(f"could not register the schematic, so the image may not exist: {problem}")


def describe_unapplied_extensions(plan: Plan, topology: Topology) -> list[str]:
    """Return notices about the `installer-image` and `extensions` settings that a bring-up does not put into effect."""
    options = {machine: resolve_talos_options(topology, machine) for machine in topology.machines}
    if plan.mode == "omni":
        names = [machine.name for machine in options if options[machine].installer_image]
        return [format_omni_installer_notice(names)] if names else []
    names = [
        machine.name for machine, option in options.items() if option.installer_image or option.extensions
    ]
    if not names:
        return []
    return [
        f"`installer-image` and `extensions` take effect when Talos is installed ({join_truncated(names, 3)}). EC2"
        " instances and machines that already run Talos get them with `--upgrade talos`"
    ]


def format_omni_installer_notice(machines: Sequence[str]) -> str:
    """Return the notice that Omni ignores the `installer-image` of these machines."""
    return (
        f"Omni builds its own installers and ignores the `installer-image` of {join_truncated(machines, 3)}: list what"
        " the image contains under `extensions`"
    )


def _is_ec2_instance(topology: Topology, machine: Machine) -> bool:
    return any(site.name == machine.site and site.place == "aws-region" for site in topology.sites)


@dataclass(frozen=True)
class Installation:
    """The extensions that a machine runs, the installer image in its configuration, and how it boots.

    `platform` and `secure_boot` select the variant of an Image Factory installer. An empty `platform` means that they
    are unknown.
    """

    extensions: Extensions
    configured_image: str = ""
    platform: str = ""
    secure_boot: bool = False
    factory_host: str = image_factory.PUBLIC_HOST
    """The Image Factory that built the running image."""

    @classmethod
    def read(cls, client: Any) -> Installation:
        """Read them from a machine. A failed read raises `TalosError`."""
        platform = next((entry.data.get("platform") for entry in client.list(PLATFORM_METADATA)), None)
        secure_boot = next((entry.data.get("secureBoot") for entry in client.list(SECURITY_STATE)), None)
        return cls(
            extensions=read_extensions(client),
            configured_image=read_config_value(client, INSTALLER_IMAGE_PATH),
            platform=str(platform) if platform and secure_boot is not None else "",
            secure_boot=bool(secure_boot),
            factory_host=read_factory_host(client) or image_factory.PUBLIC_HOST,
        )

    def select_image(self, version: str) -> str | None:
        """Return an installer of this version that is known to keep the running schematic; None if there is none."""
        image = self.configured_image
        schematic = self.extensions.schematic
        if self.extensions and not schematic:
            return None
        is_stock = not image or retag_installer(image, version) == get_default_installer(version)
        if image_factory.is_factory_installer(image) and not is_stock:
            # This keeps a mirror's address and the image's variant.
            return retag_image(image_factory.with_schematic(image, schematic), version)
        needs_factory_image = schematic or (is_stock and self.secure_boot)
        if not needs_factory_image:
            return retag_installer(image, version) if image else get_default_installer(version)
        platform = "aws" if schematic == OFFICIAL_AMI.schematic else self.platform
        if not platform:
            return None
        return image_factory.format_installer(
            schematic, version, platform, secure_boot=self.secure_boot, host=self.factory_host
        )

    def is_preserved_by(self, image: str) -> bool:
        """Return whether an installer is known to contain all of the machine's extensions."""
        if not self.extensions:
            return True
        return bool(self.extensions.schematic) and parse_schematic_id(image) == self.extensions.schematic

    def runs_exactly(self, extensions: Sequence[str]) -> bool:
        """Return whether the machine runs a schematic with these extensions and no others."""
        if self.extensions.schematic == image_factory.compute_schematic_id(extensions):
            return True
        if not self.extensions.schematic:
            return False
        return set(self.extensions.names) == set(get_short_names(extensions))

    @property
    def refusal(self) -> str:
        """Why `select_image` finds no installer, and which image to specify instead."""
        if not self.configured_image:
            problem = "the machine config names no installer image"
        else:
            problem = (
                f"upgrading with the configured installer"
                f" ({self.configured_image}) could remove {self.extensions}"
            )
        if self.extensions.schematic:
            image = f"{self.factory_host}/installer/{self.extensions.schematic}"
            return (
                f"{problem}. To keep the running schematic, use --installer-image {image}"
                " (adjust it for Secure Boot or your own Image Factory)"
            )
        contents = f" with an image that contains {self.extensions}" if self.extensions else ""
        return f"{problem}. Set `installer-image` in the spec, or use --installer-image{contents}"


@dataclass(kw_only=True)
class VerifyExtensions(MachineOperation, WaitOperation):
    """Check that an upgraded machine runs the expected system extensions.

    If the ID of the expected `schematic` is known, only that is compared, because Image Factory replaces extensions
    that were renamed between Talos versions.
    """

    name = "talos.extensions"

    schematic: str = ""
    extension_names: list[str] = setting(key="names")

    def check(self, context: OperationContext) -> Probe:
        with probe_talos(context, self.address, self.step.title) as client:
            running = read_extensions(client)
        schematic = self.schematic
        missing = sorted(set(self.extension_names) - set(running.names))
        if schematic and running.schematic != schematic:
            problem = (
                f"the machine runs schematic {running.schematic[:12] or 'none'} instead of {schematic[:12]}"
            )
        elif missing and not schematic:
            problem = f"the machine does not run {', '.join(missing)}"
        else:
            summary = f"runs {running}" if running else "runs no extensions"
            return Found.with_details(summary, extensions=list(running.names), schematic=running.schematic)
        raise StepFailed(
            f"{self.step.title}: {problem}. Compare with `talosctl get extensions`, install an image with the right"
            " extensions or run `talosctl rollback`, then resume",
            "needs-you",
        )
