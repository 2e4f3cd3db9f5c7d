"""Importers from the entry point group ``meshlab.importers``."""

from collections.abc import Mapping
from functools import cache
from types import GenericAlias
from typing import Any, get_type_hints

from pydantic import ConfigDict, TypeAdapter, ValidationError

from meshlab.base.environment.plugins import PLUGIN_ERRORS, Plugin, load_plugins, require_type
from meshlab.base.errors import InputError, MeshlabError
from meshlab.importers.interface import Importer
from meshlab.importers.partial_spec import PartialComponent, PartialSpec
from meshlab.model.components.settings import ControlPlane, Networks, Versions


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


def _check_fields(partial: PartialSpec) -> None:
    """Raise `MeshlabError` for a field that the model lacks, or whose value has another type."""
    for part in (require_type(part, PartialComponent) for part in partial.components):
        _check_values(part.name, part.kind, part.fields)
    _check_values("versions", Versions, partial.versions)
    _check_values("networks", Networks, partial.networks)
    _check_values("settings", ControlPlane, partial.settings)


def _check_values(owner: str, kind: type, values: Mapping[str, Any]) -> None:
    for name, value in values.items():
        try:
            _build_validator(kind, name).validate_python((value,))
        except KeyError:
            raise MeshlabError(f"{owner}: {kind.__name__} has no field {name!r}") from None
        except ValidationError as error:
            reason = error.errors()[0]["msg"].lower()
            raise MeshlabError(
                f"{owner}: {name}: {reason}; quantities are numbers of bytes or seconds"
            ) from None


@cache
def _build_validator(kind: type, name: str) -> TypeAdapter[Any]:
    """The value is wrapped in a tuple, because a dataclass cannot be given a configuration."""
    config = ConfigDict(strict=True, revalidate_instances="always", arbitrary_types_allowed=True)
    wrapped_type: Any = GenericAlias(tuple, get_type_hints(kind)[name])
    return TypeAdapter(wrapped_type, config=config)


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
            partial = require_type(self._importer.read(text, file, element_kinds), PartialSpec)
            _check_fields(partial)
            return partial
        except InputError:
            raise
        except PLUGIN_ERRORS as error:
            self._plugin.report(error)
            raise InputError.single(file, self._plugin.failure, "update or uninstall its package") from None
