"""The short form in which a component prints. It leaves out whatever may hold a secret, such as patches and URLs."""

from collections.abc import Callable
from typing import Any

from meshlab.base.messages.sanitize import join_truncated
from meshlab.base.units import UNITS, humanize_bandwidth, humanize_duration, humanize_size

_MAX_NAMES = 4


def _format_names(names: Any) -> str:
    return f"[{join_truncated(list(names), _MAX_NAMES)}]"


def _format_sizes(items: Any) -> str:
    return _format_names(f"{item.name} {humanize_size(item.size)}" for item in items)


_FORMATS: dict[str, Callable[[Any], str]] = {
    **dict.fromkeys(("role", "engine", "technology", "hosted", "mode", "chain_network", "place"), str),
    **dict.fromkeys(("region", "network", "subnet", "address", "instance_type", "replicas"), str),
    **dict.fromkeys(("machines", "voters", "members", "targets", "needs"), _format_names),
    "cores": "{:g}".format,
    "memory": humanize_size,
    "storage": humanize_size,
    "disks": _format_sizes,
    "extra_volumes": _format_sizes,
    "latency": lambda latency: f"{1000 * latency.quantile(0.5):.3g} ms",
    "bandwidth": humanize_bandwidth,
    "loss": lambda loss: f"{100 * loss:.3g} %",
    "election": humanize_duration,
    "requests_per_second": "{:g}".format,
    "rules": lambda rules: str(len(rules)),
    "monthly_cost": "{:g} USD".format,
}


def format_component(component: Any) -> str:
    """Return a component's class, name and main values, with units.

    Examples
    --------
    >>> from meshlab.model.spec import reference
    >>> reference()["us-east-1--dc-1"]
    Link('us-east-1--dc-1', latency=4 ms, bandwidth=1 Gbps, loss=0.05 %, fails=3/y)
    """
    parts = [repr(component.name)]
    for name, format_value in _FORMATS.items():
        if value := getattr(component, name, None):
            try:
                parts.append(f"{name}={format_value(value)}")
            except TypeError, ValueError, AttributeError:  # `dataclasses.replace` accepts any value
                parts.append(f"{name}={value!r}")
    if component.reliability:
        parts.append(f"fails={component.reliability.rate / UNITS['frequency']['/y']:.3g}/y")
    return f"{type(component).__name__}({', '.join(parts)})"
