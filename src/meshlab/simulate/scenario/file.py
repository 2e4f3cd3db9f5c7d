"""Parse and validate scenario files, reporting all problems at once.

A scenario has a horizon, the time to simulate, and a list of faults such as ``{at: 5m, fail: master-1, for: 10m}``.
The key ``fail`` is the fault's kind. A target may be a role selector, such as ``$worker.all``, which expands to names.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping
from datetime import timedelta
from itertools import product
from pathlib import Path
from typing import TYPE_CHECKING, Any, cast

from meshlab.base.errors import InputError, Problem
from meshlab.base.formats import check_format
from meshlab.base.parsing import YAML_LIMITS, parse_yaml, read_text
from meshlab.base.parsing.invisible import parse_or_name_invisible
from meshlab.model.components import Component
from meshlab.model.data_files import data_file
from meshlab.model.hints import suggest_or
from meshlab.model.network.internet import expand_uplink_name
from meshlab.model.spec.bundled import file_or_bundled
from meshlab.model.topology import Topology
from meshlab.simulate.scenario.checks import (
    SCENARIO_INDEX,
    ScenarioIssue,
    check_faults,
    check_initial_leaders,
    check_scenario,
)
from meshlab.simulate.scenario.kinds.interface import FaultEntry
from meshlab.simulate.scenario.kinds.table import KINDS
from meshlab.simulate.scenario.scenario import FOREVER, Fault, Scenario
from meshlab.simulate.scenario.selectors import InvalidSelector, NoMatch, is_selector, select

if TYPE_CHECKING:
    from meshlab.model.spec.validation.source_map import YamlSourceMap

_Path = tuple[str | int, ...]
"""The location of a value in the document, such as ``("faults", 0, "at")``."""

_TOP_LEVEL_KEYS = ("name", "horizon", "faults", "leaders", "meshlab")
# A kind that takes all its targets together, such as a rolling reboot, cannot `stagger` them.
_FAULT_KEYS = {
    name: ("at", name, *kind.keys, *(() if kind.takes_all_targets else ("stagger",)))
    for name, kind in KINDS.items()
}
_ALL_FAULT_KEYS = sorted({key for keys in _FAULT_KEYS.values() for key in keys})


class NotApplicable(InputError):
    """A scenario selects a role that this cluster does not have. `reason` names the missing role."""

    def __init__(self, problems: Iterable[Problem], reason: str = "") -> None:
        super().__init__(problems)
        self.reason = reason


def bundled_files() -> dict[str, Path]:
    """Return the files of the bundled scenarios, sorted by scenario name."""
    return dict(sorted((file.stem, file) for file in data_file("scenarios").glob("*.yaml")))


def load_scenario(path: str | Path | Mapping[str, Any] | Scenario, topology: Topology) -> Scenario:
    """Load a scenario and resolve its role selectors against a cluster.

    Parameters
    ----------
    path
        A scenario file, the same content as a dict, the name of a bundled scenario such as ``"lose-zone"``, or a
        `Scenario` to check.
    topology
        The cluster that the scenario will run on.

    Raises
    ------
    NotApplicable
        The scenario selects a role that the cluster does not have. A subclass of `InputError`.
    InputError
        The file cannot be read or is invalid. Lists every problem with its line.

    Examples
    --------
    >>> from meshlab.model.spec import reference
    >>> load_scenario("lose-master", reference()).faults[0].targets
    ('master-1',)
    """
    from meshlab.model.spec.validation.source_map import YamlSourceMap

    # Callers may pass anything. The casts keep mypy from calling the type checks redundant.
    if not isinstance(cast("object", topology), Topology):
        raise InputError.single("topology", f"must be a cluster, got {type(topology).__name__}")
    if isinstance(path, Scenario):
        check_scenario(path, topology)
        return path
    if isinstance(path, Mapping):
        parser = _ScenarioParser(YamlSourceMap("scenario", None), "scenario", topology)
        return parser.parse_document(_to_plain_data(path))
    if not isinstance(cast("object", path), str | os.PathLike) or "\0" in str(path):
        raise InputError.single(
            "path", f"must be a file, a scenario name or a dict, got {type(path).__name__}"
        )
    file = file_or_bundled(path, bundled_files(), "scenario")
    return parse_scenario(read_text(file, YAML_LIMITS), topology, str(path))


def _to_plain_data(value: Any) -> Any:
    """Convert Python values to what a scenario file holds."""
    if isinstance(value, Mapping):
        return {str(key): _to_plain_data(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [_to_plain_data(item) for item in value]
    if isinstance(value, timedelta):
        return f"{value.total_seconds()}s"
    return value.name if isinstance(value, Component) else value


def parse_scenario(text: str, topology: Topology, file: str = "<scenario>") -> Scenario:
    """Parse a scenario from YAML text. `file` is the name used in error messages."""
    return parse_or_name_invisible(lambda content: _parse_scenario(content, topology, file), text, file)


def _parse_scenario(text: str, topology: Topology, file: str) -> Scenario:
    from meshlab.model.spec.validation.source_map import YamlSourceMap

    root = parse_yaml(text, file)
    if not isinstance(root, dict):
        raise InputError.single(
            file, "a scenario must be a mapping", "start it with `name:` and `horizon:`", line=1
        )
    return _ScenarioParser(YamlSourceMap(file, root), file, topology).parse_document(root)


class _ScenarioParser:
    """Parses one document and collects its problems."""

    def __init__(self, source_map: YamlSourceMap, file: str, topology: Topology) -> None:
        self.source_map = source_map
        self.file = file
        self.topology = topology
        self.problems: list[Problem] = []
        self.unmatched_selectors: dict[str, Problem] = {}
        """Role selectors, such as ``$worker``, that match nothing in this cluster, keyed by the reason."""

    def parse_document(self, root: dict[str, Any]) -> Scenario:
        line, _ = self.source_map.locate(("meshlab",))
        if "meshlab" in root and check_format("scenario", root["meshlab"], self.file, line) is None:
            self.add_problem(("meshlab",), "unknown scenario format", "write `meshlab: v1`")
        self._check_keys(root, _TOP_LEVEL_KEYS, ())
        horizon = self._open_entry(root, ()).duration("horizon")
        if "horizon" not in root:
            self.add_problem(
                (), "'horizon' is missing in the scenario", "add the time to simulate, as in horizon: 30m"
            )
        elif horizon == 0.0 and not self.problems:
            self.add_problem(
                ("horizon",), "the horizon (simulated time) must be positive", "for example horizon: 30m"
            )
        faults: list[Fault] = []
        fault_paths: list[_Path] = []
        entries = root.get("faults") or []
        if not isinstance(entries, list):
            self.add_problem(
                ("faults",), "'faults' must be a list", "write each fault as - {at: 5m, fail: master-1}"
            )
            entries = []
        for index, item in enumerate(entries):
            for fault in self._parse_faults(item, ("faults", index)):
                faults.append(fault)
                fault_paths.append(("faults", index))
        leaders = self._parse_leaders(root.get("leaders") or {})
        scenario = Scenario(str(root.get("name") or Path(self.file).stem), horizon, tuple(faults), leaders)
        if horizon > 0:
            for issue in check_faults(scenario, self.topology):
                self._add_issue(issue, fault_paths[issue.index] if issue.index != SCENARIO_INDEX else ())
        for issue in check_initial_leaders(scenario, self.topology):
            self._add_issue(issue, ("leaders",))
        if self.problems:
            raise InputError({*self.problems, *self.unmatched_selectors.values()})
        if self.unmatched_selectors:
            raise NotApplicable(self.unmatched_selectors.values(), "; ".join(self.unmatched_selectors))
        return scenario

    def _parse_leaders(self, mapping: Any) -> dict[str, str]:
        if not isinstance(mapping, dict):
            self.add_problem(
                ("leaders",), "'leaders' must be a mapping", "for example leaders: {etcd: master-1}"
            )
            return {}
        leaders = {}
        for key, value in mapping.items():
            path = ("leaders", key)
            # A leader is an initial condition: a cluster without that group can still run the scenario.
            for group in self._select(key, path, required=False):
                machines = self._select(value, path)
                if len(machines) > 1:
                    self.add_problem(path, f"{group} can have only one leader", "replace .all with .first")
                elif machines:
                    leaders[str(group)] = str(machines[0])
        return leaders

    def _select(self, value: Any, path: _Path, required: bool = True) -> list[Any]:
        """Return the values that `value` expands to; empty if a selector in it is invalid or matches nothing."""
        if isinstance(value, list):  # A list stays one value, such as a side of a partition.
            expansions = [self._select(part, path) for part in value]
            names = [name for part in expansions for name in part]
            return [names] if all(expansions) else []
        if not is_selector(value):
            return expand_uplink_name(self.topology, value) if isinstance(value, str) else [value]
        try:
            return list(select(value, self.topology))
        except InvalidSelector as error:
            self.add_problem(path, str(error), "")
        except NoMatch as error:
            if required:
                message = f"the scenario does not apply to {self.topology.name}: {error}"
                problem = Problem(
                    self.file, *self.source_map.locate(path), message, f"nothing matches {value}"
                )
                self.unmatched_selectors.setdefault(str(error), problem)
        return []

    def _parse_faults(self, item: Any, path: _Path) -> list[Fault]:
        """Return the faults of one list entry: one per selected target, `stagger` apart."""
        if not isinstance(item, dict):
            self.add_problem(
                path, "a fault must be a mapping", "for example {at: 5m, fail: master-1, for: 10m}"
            )
            return []
        problem_count = len(self.problems)
        kinds = [kind for kind in _FAULT_KEYS if kind in item]
        if len(kinds) != 1:
            self._check_keys(item, _ALL_FAULT_KEYS, path)
            valid_keys = ", ".join(_FAULT_KEYS)
            present_kinds = " and ".join(kinds) if kinds else "none"
            self.add_problem(
                path, f"a fault needs exactly one kind, got {present_kinds}", f"one of: {valid_keys}"
            )
            return []
        kind = kinds[0]
        self._check_keys(item, _FAULT_KEYS[kind], path)
        if "at" not in item:
            self.add_problem(path, "'at' is missing in the fault", "add a start time such as at: 5m")
        entry = self._open_entry(item, path)
        at = entry.duration("at")
        lasts = entry.duration("for", FOREVER)
        if "for" in item and lasts == 0 and len(self.problems) == problem_count:
            self.add_problem((*path, "for"), "the fault's duration is zero", "increase `for` or omit it")
        stagger = entry.duration("stagger")
        keys = [key for key in (kind, "machine") if key in item]  # Those whose values may be selectors.
        if KINDS[kind].takes_all_targets:
            item = {**item, kind: item[kind] if isinstance(item[kind], list) else [item[kind]]}
        elif "stagger" in item and not any(is_selector(item[key]) and ".all" in item[key] for key in keys):
            self.add_problem(
                (*path, "stagger"),
                "'stagger' is the delay between machines, but this fault has only one target",
                "select all machines of a role, as in `restart: $worker.all`",
            )
        faults: list[Fault] = []
        for values in product(*(self._select(item[key], (*path, key)) for key in keys)):
            resolved = {**item, **dict(zip(keys, values, strict=True))}
            fields = KINDS[kind].read(self._open_entry(resolved, path))
            if fields is None or len(self.problems) > problem_count:
                return []
            defaults: dict[str, Any] = {"kind": kind, "at": at + len(faults) * stagger, "lasts": lasts}
            faults.append(Fault(**(defaults | fields)))
        return faults

    def _open_entry(self, values: dict[str, Any], path: _Path) -> FaultEntry:
        return FaultEntry(values, path, self.add_problem)

    def _check_keys(self, item: dict[str, Any], valid_keys: Any, path: _Path) -> None:
        for key in item:
            if key not in valid_keys:
                hint = suggest_or(str(key), valid_keys, f"valid keys: {', '.join(valid_keys)}")
                self.add_problem((*path, key), f"unknown key {str(key)[:60]!r}", hint)

    def add_problem(self, path: _Path, message: str, hint: str) -> None:
        line, column = self.source_map.locate(path)
        self.problems.append(Problem(self.file, line, column, message, hint))

    def _add_issue(self, issue: ScenarioIssue, path: _Path) -> None:
        self.add_problem((*path, issue.key) if issue.key else path, issue.message, issue.hint)
