"""A scenario as the file that says it."""

from __future__ import annotations

from typing import Any

from meshlab.simulate.scenario.scenario import FOREVER, Fault, Scenario


def dump_scenario(scenario: Scenario) -> str:
    """Gives the YAML of which `parse_scenario` makes the same scenario; times are in seconds, to the microsecond."""
    import yaml

    leaders = {"leaders": dict(scenario.initial)} if scenario.initial else {}
    said = {"meshlab": "v1", "name": scenario.name, "horizon": _seconds(scenario.horizon), **leaders}
    faults = [_fault(one) for one in scenario.faults]
    text: str = yaml.safe_dump(
        {**said, "faults": faults}, sort_keys=False, default_flow_style=None, allow_unicode=True
    )
    return text


def _fault(fault: Fault) -> dict[str, Any]:
    on: Any = [list(group) for group in fault.groups] if fault.groups else fault.targets[0]
    more = {
        "machine": fault.machine,
        "for": fault.lasts not in (0.0, FOREVER) and _seconds(fault.lasts),
        "direction": fault.direction != "both" and fault.direction,
        "latency": fault.latency and _seconds(fault.latency),
        "loss": fault.loss,
        "by": fault.back and _seconds(fault.back),
    }
    on = [group[0] for group in on] if fault.kind in ("degrade", "narrow") else on
    return {"at": _seconds(fault.at), fault.kind: on, **{key: value for key, value in more.items() if value}}


def _seconds(seconds: float) -> str:
    return f"{seconds:.6f}".rstrip("0").rstrip(".") + "s"
