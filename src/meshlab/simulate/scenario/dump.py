"""Serialise a scenario to YAML."""

from typing import Any

from meshlab.simulate.scenario.kinds.table import KINDS
from meshlab.simulate.scenario.scenario import FOREVER, Fault, Scenario


def dump_scenario(scenario: Scenario) -> str:
    """Return YAML that `parse_scenario` reads back as the same scenario, with times rounded to microseconds."""
    import yaml

    leaders = {"leaders": dict(scenario.initial)} if scenario.initial else {}
    header = {"meshlab": "v1", "name": scenario.name, "horizon": _dump_duration(scenario.horizon), **leaders}
    faults = [dump_fault(fault) for fault in scenario.faults]
    text: str = yaml.safe_dump(
        {**header, "faults": faults}, sort_keys=False, default_flow_style=None, allow_unicode=True
    )
    return text


def dump_fault(fault: Fault) -> dict[str, Any]:
    """Return a fault as an entry of a scenario file."""
    entry = {"at": _dump_duration(fault.at), fault.kind: _dump_target(fault)}
    options = [  # The key, whether it differs from its default, and its value.
        ("machine", bool(fault.machine), fault.machine),
        ("for", fault.lasts not in (0.0, FOREVER), _dump_duration(fault.lasts)),
        ("direction", fault.direction != "both", fault.direction),
        ("latency", fault.latency != 0, _dump_duration(fault.latency)),
        ("loss", fault.loss != 0, fault.loss),
        ("times", "times" in KINDS[fault.kind].keys, fault.times),
        ("share", fault.share != 0, fault.share),
        ("by", fault.rewind_s != 0, _dump_duration(fault.rewind_s)),
        ("timeout", fault.timeout != FOREVER, _dump_duration(fault.timeout)),
        ("on-timeout", fault.on_timeout != "stop", fault.on_timeout),
        ("parallel", fault.parallel != 1, fault.parallel),
        ("delay", fault.delay != 0, _dump_duration(fault.delay)),
    ]
    return entry | {key: value for key, is_set, value in options if is_set and value}


def _dump_target(fault: Fault) -> Any:
    if fault.kind in ("degrade", "narrow"):  # These take two endpoints, not two groups.
        return [group[0] for group in fault.groups]
    if len(fault.targets) > 1:
        return list(fault.targets)
    if fault.groups:
        return [list(group) for group in fault.groups]
    return fault.targets[0]


def _dump_duration(seconds: float) -> str:
    return f"{seconds:.6f}".rstrip("0").rstrip(".") + "s"
