"""Change the tag of one image in a machine config, leaving the rest of the config unchanged."""

from __future__ import annotations

import re
from typing import Any

from meshlab.live import yaml_text
from meshlab.live.secret import Secret
from meshlab.live.talos.config_schema.minors import LEGACY_INSTALLER, get_default_installer
from meshlab.live.talos.config_text import with_scalar
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import Operation
from meshlab.provision.systems.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.systems.talos.calls import PROBE_TIMEOUT_S, translate_talos_errors

INSTALLER_IMAGE_PATH = "machine.install.image"


class ImageVersion(Operation):
    """Set the version of an image in a machine config, keeping its registry, name and variant.

    Settings: `address`, `place` (a dotted config path) and `version`; optionally the whole `image`.
    """

    name = "talos.image"
    repeatable = True

    def probe(self, context: OperationContext) -> Probe:
        with (
            translate_talos_errors(self.step.title),
            self._connect(context, timeout_s=PROBE_TIMEOUT_S) as client,
        ):
            image = read_config_value(client, str(self.settings["place"]))
        desired = self._get_desired_image(image)
        if not image and self.settings["place"] == INSTALLER_IMAGE_PATH:
            return Found({"said": "the machine config names no installer image"})
        if not image:
            return Absent(f"the machine config does not set {self.settings['place']}")
        return Found(
            {"image": image},
            () if image == desired else (FieldDiff(str(self.settings["place"]), image, desired),),
        )

    def _get_desired_image(self, current: str) -> str:
        return str(self.settings.get("image") or retag_installer(current, str(self.settings["version"])))

    def _connect(self, context: OperationContext, **options: Any) -> Any:
        return context.connections.talos(str(self.settings["address"]), **options)

    def prepare(self, client: Any, image: str, context: OperationContext) -> None:
        """Hook for subclasses that must succeed before the config is changed."""

    def perform(self, context: OperationContext) -> Result:
        path = str(self.settings["place"])
        with translate_talos_errors(self.step.title, mutating=True), self._connect(context) as client:
            config = client.machine_configuration()
            image = read_config_value(client, path, config)
            if not image:
                raise StepFailed(f"{self.step.title}: the machine config has no image at {path}")
            desired = self._get_desired_image(image)
            if image != desired:
                edited = with_scalar(config, path, desired)
                self.prepare(client, desired, context)
                client.apply_configuration(edited, mode="no-reboot")
        return {"image": desired}


def read_config_value(client: Any, path: str, config: Secret[str] | None = None) -> str:
    """Return the value at a dotted path of the machine config; empty if it is not set."""
    from meshlab.live.talos.config_view import ConfigView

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


OPERATIONS = (ImageVersion,)
