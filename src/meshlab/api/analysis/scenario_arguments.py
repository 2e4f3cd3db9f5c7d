"""Turn the arguments of `Cluster.simulate` into a scenario."""

from __future__ import annotations

import math
import os
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

from meshlab.api import arguments
from meshlab.api.analysis.failures import resolve_failure_targets
from meshlab.api.arguments import Duration, Names
from meshlab.api.result import format_name_list
from meshlab.base import units
from meshlab.model import InputError, Topology
from meshlab.model.resolved_design import resolve
from meshlab.simulate.scenario.bundled import load_scenario
from meshlab.simulate.scenario.scenario import Fault, Scenario
from meshlab.simulate.verdict.losses import list_proxies

HOUR_S = 3600.0


def build_scenario(
    topology: Topology,
    scenario: Scenario | str | Path | Mapping[str, Any] | None,
    fail: Names = (),
    duration: Duration | float | None = None,
    at: Duration | float | None = None,
    horizon: Duration | float | None = None,
    leaders: Mapping[str, str] | None = None,
) -> Scenario:
    """Build the scenario that the arguments of `Cluster.simulate` describe."""
    topology = resolve(topology).topology
    names = resolve_failure_targets(topology, () if fail is None else fail)
    if proxies := [name for name in names if name in list_proxies(topology)]:
        raise InputError.single(
            "simulate", f"the failure of {proxies[0]} is not simulated", "use fail() for it"
        )
    has_scenario, has_failures = scenario is not None, bool(names)
    if has_scenario == has_failures:
        raise InputError.single("simulate", "pass either a scenario or fail=", "see cluster.scenarios()")
    duration = None if isinstance(duration, float) and duration == math.inf else duration
    duration, at, horizon = (
        f"{time}s" if isinstance(time, float) else time for time in (duration, at, horizon)
    )
    if scenario is None:
        start_s = 60.0 if at is None else arguments.parse_duration("at", at, allow_zero=True)
        title = f"{format_name_list(names)} down"
        if duration is None:
            duration_s = math.inf
            end_s = start_s + HOUR_S
        else:
            duration_s = arguments.parse_duration("duration", duration)
            recovery_s = max(4 * HOUR_S, duration_s)
            end_s = start_s + (duration_s + recovery_s)
            title += f" for {units.humanize_duration(duration_s)}"
        scenario = Scenario(title, end_s, tuple(Fault.fail(name, start_s, duration_s) for name in names))
    elif duration is not None or at is not None:
        raise InputError.single(
            "simulate", "duration= and at= apply to fail= only", "a scenario sets its own fault times"
        )
    elif isinstance(scenario, Mapping):
        scenario = load_scenario(scenario, topology)
    elif not isinstance(scenario, (Scenario, str, Path)) or (
        scenario in topology and not Path(str(scenario)).exists()
    ):
        hint = "to fail components, use simulate(fail=...)"
        raise InputError.single(
            "simulate", f"{getattr(scenario, 'name', scenario)!r} is not a scenario", hint
        )
    elif not isinstance(scenario, Scenario):
        scenario = load_scenario(os.path.expanduser(scenario), topology)  # noqa: PTH111 - keeps names as text
    end_s = scenario.horizon if horizon is None else arguments.parse_duration("horizon", horizon)
    requested_leaders = arguments.check_mapping("leaders", leaders, "{'etcd': machine}")
    initial_leaders = {
        **scenario.initial,
        **{group: arguments.get_name(leader) for group, leader in requested_leaders.items()},
    }
    return replace(scenario, horizon=end_s, initial=initial_leaders)
