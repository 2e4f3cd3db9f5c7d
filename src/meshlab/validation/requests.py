"""Build an experiment from the options of ``meshlab validate``."""

from __future__ import annotations

from typing import Any

from meshlab.emulate.processes import binaries
from meshlab.model.units import UnitError, parse
from meshlab.validation.experiment import CannotValidate, Setting

_USUAL: dict[str, dict[str, str]] = {
    "etcd": {"heartbeat": "100ms", "election": "1s", "poll": "10ms", "client_timeout": "1s", "cut": "0s"},
    "vault": {"heartbeat": "5s", "election": "5s", "poll": "50ms", "client_timeout": "1s", "cut": "0s"},
    "api": {"heartbeat": "100ms", "election": "1s", "poll": "10ms", "client_timeout": "10s", "cut": "0s"},
    "mesh": {"heartbeat": "100ms", "election": "1s", "poll": "100ms", "client_timeout": "1s", "cut": "200s"},
}
"""These follow the defaults of etcd, Vault and KubeSpan, where those exist."""
_MEASURE = {"etcd": "leadership", "vault": "leadership", "api": "outage", "mesh": "traffic"}
_FAULT = {"mesh": "partition"}
_MEANS_NOTHING = {
    "vault": ("clients", "client_timeout"),
    "api": ("clients",),
    "mesh": ("members", "heartbeat", "election", "clients", "client_timeout"),
}
_NEEDS = {"etcd": ("etcd",), "vault": ("bao",), "api": ("etcd",), "mesh": ()}


def setting_of(system: str, **told: Any) -> Setting:
    """Build an experiment from command options. Durations are strings with a unit.

    Raises
    ------
    CannotValidate
        An option is wrong.
    MissingBinary
        The program to validate against is not installed.
    """
    defaults = _USUAL[system]
    _refuse_idle(system, told)
    for name in ("link_delay", "jitter", *defaults):
        text = told.get(name) or defaults.get(name, "0s")
        try:
            told[name] = parse(text, "duration")
        except UnitError as error:
            raise CannotValidate(f"--{name.replace('_', '-')} {text}: {error}") from error
    told["measure"] = told.get("measure") or _MEASURE[system]
    told["fault"] = told.get("fault") or _FAULT.get(system, "kill")
    if system == "mesh":
        told["members"] = 2
    elif told.get("members") is None:
        told["members"] = 3
    told["clients"] = 1 if told.get("clients") is None else told["clients"]
    told["server"] = told.get("server") or ""
    if system == "api":
        told["server"] = _server(told["server"])
    for program in ("vault",) if system == told["server"] == "vault" else _NEEDS[system]:
        binaries.find(program)
    return Setting(system=system, **told)


def _refuse_idle(system: str, told: dict[str, Any]) -> None:
    for name in _MEANS_NOTHING.get(system, ()):
        if told.get(name) not in (None, ""):
            raise CannotValidate(f"--{name.replace('_', '-')} does not apply to {system}; omit it")
    if told.get("clients") is not None and told.get("measure") != "commit":
        raise CannotValidate("--clients applies only to --measure commit")


def _server(asked: str) -> str:
    """Return the requested API server. The default is kube-apiserver if it is installed."""
    from meshlab.emulate.kubernetes.upstream.server import available

    if asked == "kube-apiserver":
        binaries.find(asked)
    return asked or ("kube-apiserver" if available() is not None else "stand-in")
