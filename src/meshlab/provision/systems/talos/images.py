"""Images that a machine's configuration names: another version of one, and nothing else of the configuration."""

from __future__ import annotations

import re
from typing import Any

from meshlab.live import yaml_text
from meshlab.live.secret import Secret
from meshlab.live.talos.config_text import with_scalar
from meshlab.provision.plan.field_diff import Edit
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Operation
from meshlab.provision.systems.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.systems.talos.calls import LOOK_S, talos_errors

INSTALLER = "machine.install.image"


class ImageVersion(Operation):
    """Makes a machine's configuration name another version of an image; name, registry and variant stay.

    Settings: `address`, `place` (a dotted path of the configuration), `version`.
    """

    name = "talos.image"
    repeatable = True

    def probe(self, context: Context) -> Probe:
        with talos_errors(self.step.title), self._talos(context, timeout_s=LOOK_S) as client:
            image = text_at(client, str(self.settings["place"]))
        wanted = retagged(image, str(self.settings["version"]))
        if not image and self.settings["place"] == INSTALLER:
            return Found({"said": "the machine config names no installer image"})
        if not image:
            return Absent(f"the machine config does not set {self.settings['place']}")
        return Found(
            {"image": image}, () if image == wanted else (Edit(str(self.settings["place"]), image, wanted),)
        )

    def _talos(self, context: Context, **how: Any) -> Any:
        return context.connections.talos(str(self.settings["address"]), **how)

    def before(self, client: Any, image: str, context: Context) -> None:
        """Does what must have ended well before the configuration names the image; nothing here."""

    def perform(self, context: Context) -> Result:
        place = str(self.settings["place"])
        with talos_errors(self.step.title, changing=True), self._talos(context) as client:
            config = client.machine_configuration()
            image = text_at(client, place, config)
            if not image:
                raise StepFailed(f"{self.step.title}: the machine config has no image at {place}")
            wanted = retagged(image, str(self.settings["version"]))
            if image != wanted:
                edited = with_scalar(config, place, wanted)
                self.before(client, wanted, context)
                client.apply_configuration(edited, mode="no-reboot")
        return {"image": wanted}


def text_at(client: Any, place: str, config: Secret[str] | None = None) -> str:
    """Gives what a machine's configuration names at a place; empty where it names nothing."""
    from meshlab.live.talos.config_view import ConfigView

    text = config or client.machine_configuration()
    documents = [document for document in yaml_text.load_all(text.reveal()) if document]
    return str(ConfigView(documents).at(place) or "")


def retagged(image: str, version: str) -> str:
    """Gives an image with the tag of another version; a variant that the old tag names (``-slim``) stays."""
    name, _, tag = image.partition("@")[0].rpartition(":")
    if not name or "/" in tag:  # there is no tag: the colon, if any, was that of a registry's port
        return f"{image.partition('@')[0]}:{version}"
    variant = re.search(r"-(?:fat|slim)$", tag)
    return f"{name}:{version}{variant[0] if variant else ''}"


OPERATIONS = (ImageVersion,)
