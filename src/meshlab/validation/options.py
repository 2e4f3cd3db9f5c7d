"""Build an experiment from the options of ``meshlab validate``."""

from typing import Any

from meshlab.base.units import UnitError, parse_with_unit
from meshlab.emulate.processes import binaries
from meshlab.validation.experiment import CannotValidate, Experiment

_DEFAULT_DURATIONS: dict[str, dict[str, str]] = {
    "etcd": {"heartbeat": "100ms", "election": "1s", "poll": "10ms", "client_timeout": "1s", "cut": "0s"},
    "vault": {"heartbeat": "5s", "election": "5s", "poll": "50ms", "client_timeout": "1s", "cut": "0s"},
    "api": {"heartbeat": "100ms", "election": "1s", "poll": "10ms", "client_timeout": "10s", "cut": "0s"},
    "mesh": {"heartbeat": "100ms", "election": "1s", "poll": "100ms", "client_timeout": "1s", "cut": "200s"},
}
"""These follow the defaults of etcd, Vault and KubeSpan, where those exist."""
_DEFAULT_MEASURE = {"etcd": "leadership", "vault": "leadership", "api": "outage", "mesh": "traffic"}
_DEFAULT_FAULT = {"mesh": "partition"}
_INAPPLICABLE_OPTIONS = {
    "vault": ("clients", "client_timeout"),
    "api": ("clients",),
    "mesh": ("members", "heartbeat", "election", "clients", "client_timeout"),
}
_REQUIRED_BINARIES = {"etcd": ("etcd",), "vault": ("bao",), "api": ("etcd",), "mesh": ()}


def build_experiment(system: str, **options: Any) -> Experiment:
    """Build an experiment from command options. Durations are strings with a unit.

    Raises
    ------
    CannotValidate
        An option is wrong.
    MissingBinary
        The program to validate against is not installed.
    """
    defaults = _DEFAULT_DURATIONS[system]
    _reject_inapplicable_options(system, options)
    for name in ("link_delay", "jitter", *defaults):
        text = options.get(name) or defaults.get(name, "0s")
        try:
            options[name] = parse_with_unit(text, "duration")
        except UnitError as error:
            raise CannotValidate(f"--{name.replace('_', '-')} {text}: {error}") from error
    options["measure"] = options.get("measure") or _DEFAULT_MEASURE[system]
    options["fault"] = options.get("fault") or _DEFAULT_FAULT.get(system, "kill")
    if system == "mesh":
        options["members"] = 2
    elif options.get("members") is None:
        options["members"] = 3
    options["clients"] = 1 if options.get("clients") is None else options["clients"]
    options["server"] = options.get("server") or ""
    if system == "api":
        options["server"] = _choose_api_server(options["server"])
    for program in ("vault",) if system == options["server"] == "vault" else _REQUIRED_BINARIES[system]:
        binaries.find(program)
    return Experiment(system=system, **options)


def _reject_inapplicable_options(system: str, options: dict[str, Any]) -> None:
    for name in _INAPPLICABLE_OPTIONS.get(system, ()):
        if options.get(name) not in (None, ""):
            raise CannotValidate(f"--{name.replace('_', '-')} does not apply to {system}; omit it")
    if options.get("clients") is not None and options.get("measure") != "commit":
        raise CannotValidate("--clients applies only to --measure commit")


def _choose_api_server(requested: str) -> str:
    """Return the requested API server. The default is kube-apiserver if it is installed."""
    from meshlab.emulate.kubernetes.upstream.server import find_api_server_binary

    if requested == "kube-apiserver":
        binaries.find(requested)
    return requested or ("kube-apiserver" if find_api_server_binary() is not None else "stand-in")
