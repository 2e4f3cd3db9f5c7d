"""Change the tag of one image in a machine config, leaving the rest of the config unchanged."""

import re
from dataclasses import dataclass
from typing import Any

from meshlab.live import yaml_text
from meshlab.live.secret import Secret
from meshlab.live.talos.config_schema.minors import LEGACY_INSTALLER, get_default_installer
from meshlab.live.talos.config_text import with_scalar
from meshlab.live.talos.config_view import ConfigView
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.plan.settings import setting
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.talos.calls import MachineOperation, probe_talos, translate_talos_errors

INSTALLER_IMAGE_PATH = "machine.install.image"


@dataclass(kw_only=True)
class ImageVersion(MachineOperation):
    """Set the version of an image in a machine config, keeping its registry, name and variant.

    Attributes
    ----------
    config_path
        The image's dotted path in the config.
    image
        If set, the whole reference that replaces it.
    """

    name = "talos.image"
    repeatable = True
    destroys = Destroys.NOTHING

    config_path: str = setting(key="place")
    version: str
    image: str = ""

    def probe(self, context: OperationContext) -> Probe:
        with probe_talos(context, self.address, self.step.title) as client:
            image = read_config_value(client, self.config_path)
        desired = self._get_desired_image(image)
        if not image and self.config_path == INSTALLER_IMAGE_PATH:
            return Found(Result(message="the machine config names no installer image"))
        if not image:
            return Absent(f"the machine config does not set {self.config_path}")
        return Found(
            Result(details={"image": image}),
            () if image == desired else (FieldDiff(self.config_path, image, desired),),
        )

    def _get_desired_image(self, current: str) -> str:
        return self.image or retag_installer(current, self.version)

    def prepare(self, client: Any, image: str, context: OperationContext) -> None:
        """Hook for subclasses that must succeed before the config is changed."""

    def perform(self, context: OperationContext) -> Result:
        path = self.config_path
        with translate_talos_errors(self.step.title, mutating=True), self.connect(context) as client:
            config = client.machine_configuration()
            image = read_config_value(client, path, config)
            if not image:
                raise StepFailed(f"{self.step.title}: the machine config has no image at {path}")
            desired = self._get_desired_image(image)
            if image != desired:
                edited = with_scalar(config, path, desired)
                self.prepare(client, desired, context)
                client.apply_configuration(edited, mode="no-reboot")
        return Result(details={"image": desired})


def read_config_value(client: Any, path: str, config: Secret[str] | None = None) -> str:
    """Return the value at a dotted path of the machine config; empty if it is not set."""
    text = config or client.machine_configuration()
    documents = [document for document in yaml_text.load_all(text.reveal()) if document]
    return str(ConfigView(documents).get_value(path) or "")


def retag_image(image: str, version: str) -> str:
    """Return the image reference with a new version tag, keeping a variant suffix such as ``-slim``."""
    name, _, tag = image.partition("@")[0].rpartition(":")
    if not name or "/" in tag:  # no tag: any colon belongs to the registry's port
        return f"{image.partition('@')[0]}:{version}"
    variant = re.search(r"-(?:fat|slim)$", tag)
    return f"{name}:{version}{variant[0] if variant else ''}"


def retag_installer(image: str, version: str) -> str:
    """Like `retag_image`, but the stock installer follows Talos to the repository that publishes that version."""
    is_stock = image.partition("@")[0].partition(":")[0] == LEGACY_INSTALLER
    return get_default_installer(version) if is_stock else retag_image(image, version)
