"""Old import paths of released modules and names. Each still works and emits a ``DeprecationWarning``.

To move something, add a row to `MOVED`; no file stays at the old location. ``import meshlab`` loads this module, so
it uses only the standard library.
"""

from __future__ import annotations

import sys
import warnings
from collections.abc import Sequence
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import CodeType, ModuleType
from typing import Any

MOVED = {
    "meshlab.incident.causes": "meshlab.incident.rank",
    "meshlab.incident.causes.faults": "meshlab.incident.catalogue",
    "meshlab.incident.clocks.doubts": "meshlab.incident.clocks.uncertainty",
    "meshlab.incident.clocks.telling": "meshlab.incident.clocks.summary",
    "meshlab.incident.clocks.witnesses.settings": "meshlab.incident.clocks.witnesses.clock_steps",
    "meshlab.incident.collect.collectors.alone": "meshlab.incident.collect.collectors.background",
    "meshlab.incident.collect.collectors.given": "meshlab.incident.collect.collectors.local_files",
    "meshlab.incident.collect.collectors.written": "meshlab.incident.collect.collectors.formats",
    "meshlab.incident.collect.files.archives.packings": "meshlab.incident.collect.files.archives.compression",
    "meshlab.incident.collect.files.archives": "meshlab.model.reading.archives",
    "meshlab.incident.collect.files.streams": "meshlab.model.reading.streams",
    "meshlab.incident.collect.files.known": "meshlab.incident.collect.files.content_types",
    "meshlab.incident.collect.files.masking.forms": "meshlab.model.masking.forms",
    "meshlab.incident.collect.files.masking.kubernetes": "meshlab.model.masking.kubernetes",
    "meshlab.incident.collect.files.named": "meshlab.incident.collect.files.walk",
    "meshlab.incident.collect.observe.api_door": "meshlab.incident.collect.observe.api_client",
    "meshlab.incident.parse.parsers.alone": "meshlab.incident.parse.parsers.bare_errors",
    "meshlab.incident.condition": "meshlab.incident.advise.condition",
    "meshlab.incident.evidence.beside": "meshlab.incident.parse.parallel",
    "meshlab.incident.evidence.blocks": "meshlab.incident.parse.blocks",
    "meshlab.incident.evidence.careful": "meshlab.incident.parse.tolerant",
    "meshlab.incident.evidence.clocks": "meshlab.incident.clocks",
    "meshlab.incident.evidence.collect": "meshlab.incident.collect.collection",
    "meshlab.incident.evidence.collectors": "meshlab.incident.collect.collectors",
    "meshlab.incident.evidence.findings": "meshlab.incident.detect",
    "meshlab.incident.evidence.ingest": "meshlab.incident.store.ingest",
    "meshlab.incident.evidence.kept": "meshlab.incident.store",
    "meshlab.incident.evidence.kinds": "meshlab.incident.parse.kinds",
    "meshlab.incident.evidence.layouts": "meshlab.incident.parse.layouts",
    "meshlab.incident.evidence.names": "meshlab.incident.parse.names",
    "meshlab.incident.evidence.pieces": "meshlab.incident.parse.records",
    "meshlab.incident.evidence.reached": "meshlab.incident.collect.systems",
    "meshlab.incident.evidence.readers": "meshlab.incident.parse.parsers",
    "meshlab.incident.evidence.rows": "meshlab.incident.store.rows",
    "meshlab.incident.evidence.seen": "meshlab.incident.store.topology",
    "meshlab.incident.evidence.sources": "meshlab.incident.collect.files",
    "meshlab.incident.evidence.stamps": "meshlab.incident.parse.timestamps",
    "meshlab.incident.evidence.standing": "meshlab.incident.detect.state",
    "meshlab.incident.evidence.timeline": "meshlab.incident.detect.timeline",
    "meshlab.incident.explain": "meshlab.incident.rank.simulation",
    "meshlab.incident.facts": "meshlab.incident.detect.observations",
    "meshlab.incident.gathered": "meshlab.incident.pipeline",
    "meshlab.incident.observe": "meshlab.incident.collect.observe",
    "meshlab.incident.parse.parsers.interface:Said": "meshlab.incident.parse.parsers.interface:LogRecord",
    "meshlab.incident.observed": "meshlab.incident.observe.observed",
    "meshlab.incident.observer": "meshlab.incident.observe.observer",
    "meshlab.incident.rank.watched:document": "meshlab.incident.advise.watched:document",
    "meshlab.incident.replay": "meshlab.incident.explain.replay",
    "meshlab.incident.report.files.known": "meshlab.incident.report.files.summary",
    "meshlab.incident.samples": "meshlab.incident.observe.samples",
    "meshlab.parameters:Parameters.with_file": "meshlab.parameters.measured:with_file",
    "meshlab.planning.cost:PRICED_REGION": "meshlab.planning.tables:PRICED_REGION",
    "meshlab.provision.attach": "meshlab.provision.run.attach",
    "meshlab.provision.preview": "meshlab.provision.plan.preview",
    "meshlab.provision.step": "meshlab.provision.plan.step",
    "meshlab.views.break_panel": "meshlab.views.panels.breaking",
    "meshlab.views.bringup_panel": "meshlab.views.panels.bringup",
    "meshlab.views.failure_panel": "meshlab.views.panels.failures",
    "meshlab.views.front_plot": "meshlab.views.plots.front",
    "meshlab.views.incident_panel": "meshlab.views.panels.incident",
    "meshlab.views.plan_figures": "meshlab.views.plots.plan_figures",
    "meshlab.views.plan_files": "meshlab.views.plots.plan_files",
    "meshlab.views.plots.facts_page": "meshlab.views.plots.log_report",
    "meshlab.views.plots.log_report:facts_written": "meshlab.views.plots.log_report:render_log_report",
    "meshlab.views.report_figures": "meshlab.views.plots.report_figures",
    "meshlab.views.scenario_panel": "meshlab.views.panels.scenarios",
    "meshlab.views.timeline_plot": "meshlab.views.plots.timeline",
    "meshlab.views.topology_plot": "meshlab.views.topology.plot",
    "meshlab.views.validation_panel": "meshlab.views.panels.validation",
    "meshlab.views.whatif_panel": "meshlab.views.panels.whatif",
}
"""Old location to new location, as ``module`` or ``module:name``.

A package's row covers its submodules, and the longest match wins. Rows may form a chain, so a second move does not
change earlier rows. A method (``module:Class.method``) also needs a body that calls `replacement`.
"""

SPLIT = {"meshlab.incident.evidence"}
"""Packages whose modules moved to several places. They import as empty packages."""


def install() -> None:
    """Make the old locations in `MOVED` importable. Calling it again has no effect."""
    if any(isinstance(finder, _Finder) for finder in sys.meta_path):
        return
    # First in line: the default finder would execute a moved package's submodules again under their old names.
    sys.meta_path.insert(0, _Finder())
    for name in _moved_names().keys() & sys.modules.keys():
        _forward_names(sys.modules[name])


def replacement(old: str) -> Any:
    """Return the object that replaces an old location, with a warning attributed to the caller's caller."""
    new = _current(old)
    message = f"{old} is deprecated; use {new} instead".replace(":", ".")
    warnings.warn(message, DeprecationWarning, stacklevel=3)
    module, _, name = new.partition(":")
    return getattr(import_module(module), name) if name else import_module(module)


def _current(location: str) -> str:
    """Follow `MOVED` to where a module or name is now."""
    if location in MOVED:
        return _current(MOVED[location])
    parent = location.partition(":")[0]
    while parent:
        if parent in MOVED:
            return _current(MOVED[parent] + location.removeprefix(parent))
        parent = parent.rpartition(".")[0]
    return location


def _moved_names() -> dict[str, dict[str, str]]:
    """Return the keys of `MOVED` that are module attributes, by current module and attribute."""
    found: dict[str, dict[str, str]] = {}
    for old in MOVED:
        module, _, name = old.partition(":")
        if name.isidentifier():
            found.setdefault(_current(module), {})[name] = old
    return found


def _forward_names(module: ModuleType) -> None:
    names = _moved_names()[module.__name__]
    fallback = vars(module).get("__getattr__")

    def lookup(name: str) -> Any:
        if name in names:
            return replacement(names[name])
        if fallback is not None:
            return fallback(name)
        raise AttributeError(f"module {module.__name__!r} has no attribute {name!r}")

    vars(module)["__getattr__"] = lookup


class _Finder:
    def find_spec(
        self, name: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        if not name.startswith("meshlab."):
            return None
        if name in SPLIT:
            return ModuleSpec(name, None, is_package=True)
        if (new := _current(name)) != name:
            from importlib.util import find_spec

            spec = find_spec(new)
            return spec and ModuleSpec(name, _AliasLoader(new, spec.origin or ""), origin=spec.origin)
        if name in _moved_names() and (spec := PathFinder.find_spec(name, path)):
            if isinstance(spec.loader, SourceFileLoader):
                spec.loader = _ForwardingLoader(name, spec.loader.path)
            return spec
        return None


class _AliasLoader(SourceFileLoader):
    """Binds an old name to the new module itself, so classes, patches and pickles are shared."""

    def exec_module(self, module: ModuleType) -> None:
        old = module.__name__
        sys.modules[old] = replacement(old)
        # Importing a submodule by its old name would overwrite a function of the same name in the package.
        for name, loaded in list(sys.modules.items()):
            alias = old + name.removeprefix(self.name)
            if name.startswith(f"{self.name}.") and _current(alias) == name:
                sys.modules.setdefault(alias, loaded)

    def get_code(self, fullname: str) -> CodeType | None:
        """Support ``python -m OLD_NAME``."""
        return super().get_code(self.name)


class _ForwardingLoader(SourceFileLoader):
    """Loads a module normally, then adds the names that have moved out of it."""

    def exec_module(self, module: ModuleType) -> None:
        super().exec_module(module)
        _forward_names(module)
