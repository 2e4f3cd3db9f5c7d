"""Validate the keyword arguments of `Cluster.plan` and convert them to a plan request."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from dataclasses import fields, replace
from pathlib import Path
from typing import Any

from meshlab.api.arguments import resolve_names
from meshlab.model import InputError, Topology
from meshlab.provision.request import PlanRequest

_REQUEST_DEFAULTS = {field.name: field.default for field in fields(PlanRequest)}
_TEXT_FORMS = {"rekey": "threshold/shares, such as '3/5'", "resync": "one replica, as WORKLOAD@MACHINE"}
_CHOICES = {
    "only": ("workloads",),
    "mode": ("omni", "direct"),
    "upgrade": ("talos", "kubernetes"),
    "rotate_ca": ("talos", "kubernetes"),
    "recover": ("etcd", "vault"),
}


def build_request(topology: Topology, options: Mapping[str, Any]) -> PlanRequest:
    """Return the request for these options. Errors name Python arguments, not command-line flags."""
    dropped = _list_dropped_machines(topology, options.get("retire"))
    values = {
        name: _check_option(topology, name, value, dropped)
        for name, value in options.items()
        if value is not None
    }
    values.pop("mode", None)
    try:
        return PlanRequest(**values)
    except InputError as error:
        raise InputError(
            replace(
                problem,
                file=flags_to_keywords(problem.file),
                message=flags_to_keywords(problem.message),
                hint=flags_to_keywords(problem.hint),
            )
            for problem in error.problems
        ) from None


def flags_to_keywords(text: str) -> str:
    """Spell the command-line flags in a message as keyword arguments. Commands in backticks stay unchanged.

    Examples
    --------
    >>> flags_to_keywords("add --recover etcd or --leave-out")
    "add recover='etcd' or leave_out="
    """
    flags = "|".join(name.replace("_", "-") for name in ("mode", *_REQUEST_DEFAULTS))
    values = "|".join(value for choices in _CHOICES.values() for value in choices)

    def to_keyword(match: re.Match[str]) -> str:
        flag, value = match.groups()
        return f"{flag.replace('-', '_')}={repr(value) if value else ''}"

    def to_machine_list(match: re.Match[str]) -> str:
        machines = match[0].split()[1::2]  # every second word is the repeated flag
        return f" leave_out={machines}"

    def translate(part: str) -> str:
        if part.startswith("`") and not part.startswith("`--"):
            return part
        part = part.replace("--no-drain", "drain=False")
        part = re.sub(r"(?: --leave-out \S+)+$", to_machine_list, part)
        return re.sub(rf"--({flags})(?![\w-])(?: ({values}|MACHINE)(?![\w-]))?", to_keyword, part)

    return "".join(map(translate, re.split(r"(`[^`]*`)", text)))


def _list_dropped_machines(topology: Topology, retire: object) -> list[str]:
    """Return the names to retire that the spec does not have. The plan looks them up in the live cluster."""
    names = retire if isinstance(retire, (list, tuple)) else [retire]
    return [name for name in names if isinstance(name, str) and name not in topology]


def _check_option(topology: Topology, name: str, value: Any, dropped: Collection[str]) -> Any:
    if name in _CHOICES:
        if value not in _CHOICES[name]:
            hint = "the version is taken from the design: cluster.update('versions', talos=...)"
            message = f"must be {' or '.join(map(repr, _CHOICES[name]))}, got {value!r}"
            raise InputError.single(name, message, hint if name == "upgrade" else "")
        return value
    is_switch = name == "drain" or _REQUEST_DEFAULTS[name] is False
    if is_switch:
        if not isinstance(value, bool):
            raise InputError.single(name, f"must be True or False, got {value!r}")
        return value
    if name == "installer_image":
        if isinstance(value, Mapping):
            return tuple(f"{machine}={image}" for machine, image in value.items())
        if not isinstance(value, str):
            raise InputError.single(name, f"must be an image or a dict of images by machine, got {value!r}")
        return (value,)
    if name == "snapshot":
        return Path(str(value)).expanduser()
    if name in _TEXT_FORMS:
        if not (isinstance(value, str) and value):
            raise InputError.single(name, f"must be {_TEXT_FORMS[name]}, got {value!r}")
        return value
    return _check_machines(topology, name, value, dropped)


def _check_machines(
    topology: Topology, name: str, value: Any, dropped: Collection[str]
) -> str | tuple[str, ...]:
    """Return the machine, or the machines, that an option names."""
    machines = tuple(
        machine if machine in dropped else topology.machine(machine).name
        for machine in resolve_names(topology, value, others=dropped)
    )
    # An empty selection must not turn into the default operation, a bring-up.
    if not machines and name not in ("lost", "leave_out"):
        raise InputError.single(name, "no machine was given")
    if name == "wipe_ephemeral":
        if len(machines) > 1:
            raise InputError.single(name, f"takes one machine, got {len(machines)}")
        return machines[0]
    return machines
