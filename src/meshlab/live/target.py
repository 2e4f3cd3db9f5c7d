"""Targets: where a cluster's systems are and how to connect to them.

A target holds endpoints, access rules and timeouts. It describes either real infrastructure or the embedded
cluster, which is an emulated cluster that a supervisor process runs on this host's loopback addresses.
"""

import ipaddress
import json
import os
import re
import sys
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field, fields, replace
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from meshlab.base.environment.extras import UnsupportedPlatform
from meshlab.base.errors import InputError, LiveError, MeshlabError
from meshlab.base.folders import replace_file
from meshlab.base.formats import check_document, make_format_marker
from meshlab.base.keywords import accepts_keywords
from meshlab.base.parsing import read_json
from meshlab.live.clients import Clients
from meshlab.live.state_location import StateLocation

DEFAULT_REGION = "us-east-1"
"""The AWS region if neither the target nor the spec has one."""


class NoTarget(MeshlabError):
    """The target does not exist, or none was chosen."""


class NotRunning(LiveError):
    """The embedded cluster's supervisor has exited."""


_SUPERVISOR_LOCK_FILE = "running"
"""A file in an emulated cluster's directory that is locked while the supervisor runs."""


def acquire_supervisor_lock(directory: Path) -> None:
    """Mark this process as the supervisor of the emulated cluster in `directory`, until it exits."""
    if sys.platform == "win32":
        raise UnsupportedPlatform("the emulator")
    import fcntl

    descriptor = os.open(directory / _SUPERVISOR_LOCK_FILE, os.O_RDWR | os.O_CREAT, 0o600)
    fcntl.flock(descriptor, fcntl.LOCK_EX)  # never closed: process exit releases the lock


def has_supervisor_exited(directory: Path) -> bool:
    """Return whether the directory's supervisor has exited. False if none was ever started."""
    if sys.platform == "win32":
        return False
    import fcntl

    try:
        with (directory / _SUPERVISOR_LOCK_FILE).open("rb") as file:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
            return True
    except OSError:
        return False


def state_root() -> Path:
    """Return the directory for journals, secret stores and emulated clusters.

    ``$MESHLAB_STATE``, else ``~/.local/state/meshlab`` on every platform. ``$XDG_STATE_HOME`` is ignored: a
    shell and a scheduled job must find the same journal.
    """
    override = os.environ.get("MESHLAB_STATE")
    return Path(override).expanduser() if override else Path.home() / ".local" / "state" / "meshlab"


@dataclass(frozen=True)
class DialRule:
    """Rewrites addresses of one network to the same host part in another one (`10.0.0.0/8` to `127.0.0.0/8`).

    Examples
    --------
    >>> DialRule("10.0.0.0/8", "127.0.0.0/8").apply("10.20.1.11")
    '127.20.1.11'
    >>> DialRule("10.0.0.0/8", "127.0.0.0/8").apply("192.0.2.1") is None
    True
    """

    source: str
    to: str

    def apply(self, address: str) -> str | None:
        """Return the translated address, or None if the rule does not match."""
        try:
            host = ipaddress.ip_address(address)
        except ValueError:
            return None
        source = ipaddress.ip_network(self.source)
        destination = ipaddress.ip_network(self.to)
        if host not in source:
            return None
        offset = int(host) - int(source.network_address)
        return str(destination.network_address + offset)


@dataclass(frozen=True)
class ReachRule:
    """The access method `by` for the machines in the network `source`. See `meshlab.live.access`.

    - ``private``: connect to the cluster address, over a VPN, peering or local network.
    - ``public``: connect to the instance's current public address in AWS.
    - ``jump``: tunnel through the SSH host in `through` (``user@host[:port]``).
    - ``endpoint``: proxy Talos calls through the comma-separated control-plane nodes in `through`.
    """

    source: str
    by: str = "private"
    through: str = ""

    def matches(self, address: str) -> bool:
        """Return whether the address is in the rule's network."""
        try:
            return ipaddress.ip_address(address) in ipaddress.ip_network(self.source)
        except ValueError:
            return False


@dataclass(frozen=True)
class TargetTimeouts:
    """Polling intervals and timeouts for live operations, in seconds.

    The defaults suit real systems: an AMI boots in 40-90 s, a bare-metal install takes minutes, and an etcd
    learner is promoted within 10 min.

    `poll` is the polling interval and `call` the timeout of one request. `read_lag` is how long a new resource may
    be missing from reads, and `retries` how long transient errors are retried. Every other field limits the wait
    for the state that it names: `chains_ready`, for example, for blockchain nodes to become ready.
    """

    poll: float = 5.0
    call: float = 30.0
    read_lag: float = 30.0
    instance_running: float = 600.0
    machine_maintenance: float = 900.0
    machine_running: float = 1800.0
    etcd_voters: float = 1200.0
    kubernetes_api: float = 900.0
    mesh: float = 600.0
    """The wait for KubeSpan peers to connect."""
    nodes_ready: float = 900.0
    pods_running: float = 900.0
    vault_voters: float = 300.0
    chains_ready: float = 14400.0
    deletion: float = 900.0
    retries: float = 120.0
    replicas_healthy: float = 3600.0
    """The wait for applications and storage to recover before the next node goes down."""

    @classmethod
    def short(cls) -> TargetTimeouts:
        """Return timeouts for an emulated cluster, which needs seconds when idle and minutes on a busy host."""
        return cls(
            poll=0.25,
            call=10.0,
            read_lag=3.0,
            instance_running=300.0,
            machine_maintenance=300.0,
            machine_running=300.0,
            etcd_voters=300.0,
            kubernetes_api=300.0,
            mesh=300.0,
            nodes_ready=300.0,
            pods_running=300.0,
            vault_voters=300.0,
            chains_ready=300.0,
            deletion=300.0,
            replicas_healthy=300.0,
        )

    @classmethod
    def from_dict(cls, data: Mapping[str, Any]) -> TargetTimeouts:
        """Override the defaults from a mapping. Raise `ValueError` for an unknown name or invalid duration."""
        if not isinstance(data, Mapping):
            raise ValueError(f"`patience` must map timeout names to seconds, got {str(data)[:60]!r}")
        known_names = {f.name for f in fields(cls)}
        for name, value in data.items():
            if name not in known_names:
                raise ValueError(
                    f"unknown `patience` timeout {name[:40]!r}; known: {', '.join(sorted(known_names))}"
                )
            if isinstance(value, bool) or not isinstance(value, (int, float)) or not 0 < value < 1e9:
                raise ValueError(f"timeout patience.{name} must be seconds above 0, got {str(value)[:40]!r}")
        return replace(cls(), **{name: float(value) for name, value in data.items()})


class _Inferred:
    """The default of `Target.real`, replaced by a bool when the target is created."""

    def __repr__(self) -> str:
        return "<inferred>"


_INFERRED: Any = _Inferred()


@dataclass(frozen=True)
class Target:
    """The location of the live systems and how to connect to them. Contains no secrets.

    Parameters
    ----------
    name
        ``embedded``, ``live`` or the stem of a file.
    directory
        Directory for each cluster's journal and secret store.
    region, aws_profile, aws_endpoint, omni_endpoint
        AWS region and profile, the URL of an AWS emulator, and Omni's URL. An empty region means that of the spec.
    dial_rules, timeouts
        Address translations between networks; polling intervals and timeouts in seconds.
    real
        Whether this is real infrastructure. If False, only loopback addresses are contacted.
        If omitted, the target is real unless it has the embedded cluster's name, dial rule and loopback endpoints.
    reach
        Access method per network. The first matching rule applies; other machines are contacted directly.
    mode
        Default bring-up mode, ``omni`` or ``direct``. If empty, the spec decides.
    fingerprints
        Console certificate fingerprints, or UUIDs in Omni mode, by address. A machine that differs is not configured.
    kubeconfig, vault_token_file
        Files with restricted credentials, used instead of those in the secret store.
    clients
        The user's own client objects, used instead of clients built from this target. They exist only in this
        process: they are not saved, shown or compared.
    registry_auth_file
        A Docker ``config.json`` whose logins of the registries in use are written to the machine configs.
    state
        The bucket of a team's shared state, of which `directory` then holds a copy. None for local state.
    """

    name: str
    directory: Path
    region: str = ""
    aws_endpoint: str = ""
    aws_profile: str = ""
    dial_rules: tuple[DialRule, ...] = ()
    timeouts: TargetTimeouts = TargetTimeouts()
    omni_endpoint: str = ""
    real: bool = _INFERRED
    reach: tuple[ReachRule, ...] = ()
    fingerprints: Mapping[str, str] = field(default_factory=dict)
    mode: str = ""
    kubeconfig: str = ""
    vault_token_file: str = ""
    clients: Clients | None = field(default=None, repr=False, compare=False)
    registry_auth_file: str = ""
    state: StateLocation | None = None

    def __post_init__(self) -> None:
        if self.real is _INFERRED:
            object.__setattr__(self, "real", not _is_embedded(self))

    def dial(self, address: str) -> str:
        """Return a machine's address after `dial_rules`; raise `NoTarget` if it leaves an embedded cluster."""
        dial_address = next(
            (candidate for rule in self.dial_rules if (candidate := rule.apply(address)) is not None), address
        )
        if not self.real and not _is_loopback(dial_address):
            raise NoTarget(f"refusing to connect to {address}: outside the embedded cluster")
        return dial_address

    def get_reach_rule(self, address: str) -> ReachRule:
        """Return the `reach` rule for an address."""
        return next((rule for rule in self.reach if rule.matches(address)), ReachRule("0.0.0.0/0"))

    def cluster_directory(self, cluster: str) -> Path:
        """Return the directory of a cluster's journal, secret store and runs on this target."""
        return self.directory / "clusters" / cluster

    @classmethod
    def embedded(cls, state_dir: str | Path | None = None) -> Target:
        """Return the embedded cluster's target from ``target.json`` in `state_dir`; raise `NoTarget` if absent."""
        directory = Path(state_dir) if state_dir else state_root() / "embedded"
        path = directory / "target.json"
        if not path.exists():
            raise NoTarget(
                f"no embedded cluster is up in {directory}: start one with `meshlab emulate up`. Or select a real"
                " cluster with --target"
            )
        return cls.load(path)

    @classmethod
    def live(cls, *, region: str = "", profile: str = "") -> Target:
        """Return a target for real infrastructure, using the AWS `profile` and untranslated addresses."""
        return cls(name="live", directory=state_root() / "live", region=region, aws_profile=profile)

    @classmethod
    def named(cls, name: str, *, region: str = "") -> Target:
        """Return the target for a ``--target`` value: ``embedded``, ``live`` (in `region`) or a file path."""
        if name == "embedded":
            return cls.embedded()
        if name == "live":
            return cls.live(region=region)
        path = Path(name)
        if not path.exists():
            raise NoTarget(f"unknown target {name!r}: use `embedded`, `live`, or the path of a target file")
        return cls.load(path)

    @classmethod
    def load(cls, path: str | Path) -> Target:
        """Read a target from a JSON file.

        Raises
        ------
        InputError
            The file is not a valid target.
        NotRunning
            The file describes an embedded cluster whose supervisor has exited.
        """
        target = cls._read(Path(path))
        if not target.real and has_supervisor_exited(target.directory):
            raise NotRunning(
                f"the embedded cluster in {target.directory} is not running: its supervisor exited unexpectedly; run"
                " `meshlab emulate up` to start a new one, or `meshlab emulate down` to clean up"
            )
        return target

    @classmethod
    def _read(cls, path: Path) -> Target:
        hint = "see docs/reference/target.md; `meshlab emulate up` writes an example"
        data = read_json(path, hint)
        version = check_document("target", data, path)
        try:
            if not isinstance(data, dict):
                raise ValueError("expected a JSON object with a `name` key")
            if "format" in data and version is None:
                raise ValueError(f"unknown format {str(data['format'])[:40]!r}")
            known_keys = [
                *(_FILE_KEYS.get(f.name, f.name) for f in fields(cls) if f.name != "clients"),
                "format",
            ]
            for key in data:
                if key not in known_keys:
                    raise ValueError(f"unknown key {key[:40]!r}; known: {', '.join(known_keys)}")
            target = cls(
                name=_parse_text(data, "name", _NAME_PATTERN),
                directory=Path(_parse_text(data, "directory", _TEXT_PATTERN, "") or path.parent),
                region=_parse_text(data, "region", _REGION_PATTERN, ""),
                aws_endpoint=_parse_text(data, "aws_endpoint", _URL_PATTERN, ""),
                aws_profile=_parse_text(data, "aws_profile", _TEXT_PATTERN, ""),
                dial_rules=tuple(_parse_dial_rule(rule) for rule in _parse_list(data, "dial_rules")),
                timeouts=TargetTimeouts.from_dict(data.get("patience", {})),
                omni_endpoint=_parse_text(data, "omni_endpoint", _URL_PATTERN, ""),
                real=_INFERRED if data.keys() == _FORMAT_1_KEYS else _parse_bool(data, "real", True),
                reach=tuple(_parse_reach_rule(rule) for rule in _parse_list(data, "reach")),
                fingerprints=_parse_fingerprints(data.get("fingerprints", {})),
                mode=_parse_text(data, "mode", _MODE_PATTERN, ""),
                kubeconfig=_parse_path(data, "kubeconfig", path),
                vault_token_file=_parse_path(data, "vault_token_file", path),
                registry_auth_file=_parse_path(data, "registry_auth_file", path),
                state=StateLocation.parse(data["state"], path.parent) if "state" in data else None,
            )
            _require_loopback_if_emulated(target)
            return target
        except ValueError as error:
            raise InputError.single(path, f"not a target file: {error}", hint) from None

    def save(self, path: str | Path) -> None:
        """Write the target to a JSON file atomically."""
        path = Path(path)
        data = {
            _FILE_KEYS.get(name, name): value for name, value in asdict(replace(self, clients=None)).items()
        }
        data["directory"] = str(self.directory)
        del data["clients"]
        if self.state is None:
            del data["state"]
        if registry_auth_file := data.pop("registry_auth_file"):
            data["registry_auth_file"] = str(Path(registry_auth_file).expanduser().absolute())
        data["format"] = make_format_marker("target")
        replace_file(path, json.dumps(data, indent=2))

    @classmethod
    def for_loopback(cls, directory: Path, **settings: Any) -> Target:
        """Return an embedded target with short timeouts that maps 10.0.0.0/8 to 127.0.0.0/8."""
        defaults: dict[str, Any] = {
            "name": "embedded",
            "region": DEFAULT_REGION,
            "dial_rules": (DialRule("10.0.0.0/8", "127.0.0.0/8"),),
            "timeouts": TargetTimeouts.short(),
            "real": False,
        }
        return cls(directory=directory, **(defaults | settings))


accepts_keywords(setting.name for setting in fields(Target))(vars(Target)["for_loopback"].__func__)

_FILE_KEYS = {"timeouts": "patience"}
"""The fields of `Target` that have another name in a target file."""
_FORMAT_1_KEYS = frozenset(
    {"name", "directory", "region", "aws_endpoint", "aws_profile", "dial_rules", "patience", "omni_endpoint"}
)
"""Format 1 always wrote exactly these keys. It had neither ``format`` nor ``real``."""
_MODE_PATTERN = re.compile(r"|omni|direct")
_TEXT_PATTERN = re.compile(r"[^\0]*")
_NAME_PATTERN = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,62}")
_REGION_PATTERN = re.compile(r"|[a-z]{2,4}(?:-[a-z]+)+-\d{1,2}")
_URL_PATTERN = re.compile(r"|https?://[^\s/?#]+[^\s]*")
_FINGERPRINT_PATTERN = re.compile(r"[A-Za-z0-9+/]{43}=|[0-9A-Fa-f]{8}(?:-[0-9A-Fa-f]{4}){3}-[0-9A-Fa-f]{12}")
_HOST_PATTERN = re.compile(r"[A-Za-z0-9][A-Za-z0-9.:-]*")
_SSH_HOST_PATTERN = re.compile(r"|(?:[A-Za-z0-9._][A-Za-z0-9._-]*@)?[A-Za-z0-9][A-Za-z0-9.-]*(?::\d{1,5})?")


def _parse_text(
    data: Mapping[str, Any], key: str, pattern: re.Pattern[str], default: str | None = None
) -> str:
    value = data.get(key, default)
    if value is None:
        raise ValueError(f"missing key {key}")
    if not isinstance(value, str) or not pattern.fullmatch(value):
        raise ValueError(f"invalid {key}: {str(value)[:60]!r}")
    return value


def _parse_path(data: Mapping[str, Any], key: str, target_file: Path) -> str:
    """Resolve a path relative to the target file. Return an empty string if the key is unset."""
    value = _parse_text(data, key, _TEXT_PATTERN, "")
    return str(target_file.parent.absolute() / Path(value).expanduser()) if value else ""


def _parse_bool(data: Mapping[str, Any], key: str, default: bool) -> bool:
    value = data.get(key, default)
    if not isinstance(value, bool):
        raise ValueError(f"{key} must be true or false, got {str(value)[:60]!r}")
    return value


def _parse_list(data: Mapping[str, Any], key: str) -> list[Any]:
    value = data.get(key, [])
    if not isinstance(value, list):
        raise ValueError(f"{key} must be a list, got {str(value)[:60]!r}")
    return value


def _parse_dial_rule(value: Any) -> DialRule:
    if not isinstance(value, dict) or set(value) != {"source", "to"}:
        raise ValueError(f"each of `dial_rules` needs exactly `source` and `to`, got {str(value)[:60]!r}")
    source, destination = (ipaddress.ip_network(str(value[key])) for key in ("source", "to"))
    if source.version != destination.version or source.num_addresses > destination.num_addresses:
        raise ValueError(f"`dial_rules`: network {destination} cannot hold every address of {source}")
    return DialRule(str(value["source"]), str(value["to"]))


def _parse_reach_rule(value: Any) -> ReachRule:
    if not isinstance(value, dict) or not {"source", "by"} <= set(value) <= {"source", "by", "through"}:
        raise ValueError(
            f"a `reach` rule needs the keys `source` (the machines' CIDR) and `by` (how to connect: "
            f"private, public, jump or endpoint); jump and endpoint also need `through` (the hosts to "
            f"connect through); got {str(value)[:60]!r}"
        )
    rule = ReachRule(
        str(ipaddress.ip_network(str(value["source"]))), str(value["by"]), str(value.get("through", ""))
    )
    if rule.by not in ("private", "public", "jump", "endpoint"):
        raise ValueError(f"reach.by must be private, public, jump or endpoint, got {rule.by[:40]!r}")
    if rule.by == "endpoint":
        if not all(map(_HOST_PATTERN.fullmatch, rule.through.split(","))):
            raise ValueError("`by: endpoint` needs comma-separated control-plane hosts in `through`")
    elif (rule.by == "jump") != bool(rule.through) or not _SSH_HOST_PATTERN.fullmatch(rule.through):
        raise ValueError("`by: jump` needs `through: user@host[:port]`; private and public take no `through`")
    return rule


def _parse_fingerprints(value: Any) -> dict[str, str]:
    if not isinstance(value, dict):
        raise ValueError(f"`fingerprints` must map IP addresses to fingerprints, got {str(value)[:60]!r}")
    for address, fingerprint in value.items():
        if not _is_address(address):
            raise ValueError(f"`fingerprints` key {address[:40]!r} is not an IP address")
        if not isinstance(fingerprint, str) or not _FINGERPRINT_PATTERN.fullmatch(fingerprint):
            raise ValueError(
                f"the fingerprint of {address} must be the base64 SHA-256 from its console (its UUID in Omni mode),"
                f" got {str(fingerprint)[:60]!r}"
            )
    return value


def _is_address(text: str) -> bool:
    try:
        ipaddress.ip_address(text)
    except ValueError:
        return False
    return True


def _is_loopback(address: str) -> bool:
    try:
        return ipaddress.ip_address(address).is_loopback
    except ValueError:
        return address == "localhost"


def _is_embedded(target: Target) -> bool:
    """Whether a target that does not specify ``real`` describes the embedded cluster.

    Dial rules alone do not prove it: a tunnel to real machines uses them too.
    """
    endpoints = [target.aws_endpoint, *filter(None, [target.omni_endpoint])]
    return (
        target.name == "embedded"
        and tuple(target.dial_rules) == (DialRule("10.0.0.0/8", "127.0.0.0/8"),)
        and all(_is_loopback(urlsplit(url).hostname or "") for url in endpoints)
        and not (target.aws_profile or target.reach or target.kubeconfig or target.vault_token_file)
        and target.clients is None
    )


def _require_loopback_if_emulated(target: Target) -> None:
    """Reject a target that is marked as emulated but could contact a remote host."""
    if target.real:
        return
    hosts = [str(ipaddress.ip_network(rule.to).network_address) for rule in target.dial_rules]
    urls = (target.aws_endpoint, target.omni_endpoint, target.state.endpoint if target.state else "")
    hosts += [urlsplit(url).hostname or "" for url in urls if url]
    # Talos endpoints need no check here, because `dial` rejects remote addresses.
    hosts += [rule.through.rpartition("@")[2].partition(":")[0] for rule in target.reach if rule.by == "jump"]
    remote_hosts = [host for host in hosts if not _is_loopback(host)]
    if remote_hosts:
        raise ValueError(f"`real` is false, but {remote_hosts[0]} is not a loopback address")
    if not target.aws_endpoint:
        raise ValueError("`real` is false, but without aws_endpoint a real AWS account would be used")
