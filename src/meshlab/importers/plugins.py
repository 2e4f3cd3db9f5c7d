"""Importers from the entry point group ``meshlab.importers``."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from meshlab.importers.interface import Importer
from meshlab.importers.partial_spec import PartialSpec
from meshlab.model.errors import InputError, MeshlabError
from meshlab.model.plugins import PLUGIN_ERRORS, Plugin, load_plugins, require_type


def find_plugin_importer(file: str, text: str) -> Importer | None:
    """Return the first plug-in that recognises a file."""
    plugins = load_plugins("meshlab.importers", _to_importer)
    importers = (_PluginImporter(plugin, plugin.value) for plugin in plugins if plugin.value)
    return next((importer for importer in importers if importer.recognises(file, text)), None)


def _to_importer(value: Any) -> Importer:
    if not all(hasattr(value, member) for member in ("name", "recognises", "read")):
        raise MeshlabError("an importer needs `name`, `recognises` and `read`")
    importer: Importer = value
    return importer


class _PluginImporter:
    """Attributes an importer's unexpected errors to its plug-in."""

    def __init__(self, plugin: Plugin[Importer], importer: Importer) -> None:
        self.name = importer.name
        self._plugin = plugin
        self._importer = importer

    def recognises(self, file: str, text: str) -> bool:
        try:
            return self._importer.recognises(file, text)
        except PLUGIN_ERRORS as error:
            self._plugin.report(error)
            return False

    def read(self, text: str, file: str, element_kinds: Mapping[str, str]) -> PartialSpec:
        try:
            return require_type(self._importer.read(text, file, element_kinds), PartialSpec)
        except InputError:
            raise
        except PLUGIN_ERRORS as error:
            self._plugin.report(error)
            raise InputError.single(file, self._plugin.failure, "update or uninstall its package") from None
