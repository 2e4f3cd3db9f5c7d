"""The schema of the keys that configure a chain's clients, and the checks of their values."""

import re
from collections import Counter
from pathlib import PurePath
from typing import Annotated, Any, Literal
from urllib.parse import urlsplit

from pydantic import AfterValidator, BeforeValidator, Field, PlainValidator, WithJsonSchema, model_validator

from meshlab.base.parsing import PlainScalar, parse_yaml_documents
from meshlab.model.components.workload import MAX_EXTRA_PORTS, Arguments
from meshlab.model.profiles.clients import find_snapshot_source
from meshlab.model.profiles.options import OPTION_PATTERN, OptionValue, get_key
from meshlab.model.spec.schemas.base import SpecModel
from meshlab.model.spec.schemas.values import Duration, Frequency, Prefix, wrap_in_list

ARGUMENT_KEYS = ("args", "consensus-args")
_DIGEST_LENGTHS = {"md5": 32, "sha256": 64}
_FILE_NAME_PATTERN = re.compile(r"(?!\.\.)[\w.-]{1,253}", re.ASCII)
"""The keys of a ConfigMap."""
_PORT_NAME_PATTERN = re.compile(r"(?=.{1,15}$)(?=.*[a-z])[a-z0-9]+(-[a-z0-9]+)*")
"""Kubernetes' rule for the name of a container port."""
_NODE_PORTS = {
    "etcd": range(2379, 2384),
    "the Kubernetes API": (6443, 7445),
    "a Kubernetes component": range(10248, 10260),
    "the Talos API": (50000, 50001),
    "the range of node ports": range(30000, 32768),
}
"""An extra port can be opened in the machine's firewall, where it must not open one of these."""


def capture_arguments(spec: dict[str, Any], text: str, file: str) -> None:
    """Give the arguments in the data of a spec the spelling that they have in its `text`.

    The first pass has read ``0x10`` as 16, ``1.10`` as 1.1 and ``off`` as false.
    """
    workloads = spec.get("workloads")
    if not isinstance(workloads, list):
        return
    owners = [
        (index, key)
        for index, workload in enumerate(workloads)
        for key in ARGUMENT_KEYS
        if isinstance(workload, dict) and isinstance(workload.get(key), dict)
    ]
    if owners:
        verbatim_spec = parse_yaml_documents(text, file, verbatim=True)[0]
        originals = verbatim_spec["workloads"]
        for index, key in owners:
            options = {str(name): _convert_verbatim(value) for name, value in originals[index][key].items()}
            spec["workloads"][index][key] = options


def _convert_verbatim(value: Any) -> Any:
    if isinstance(value, PlainScalar):
        return {"true": True, "false": False}.get(value.lower(), str(value))
    return list(map(_convert_verbatim, value)) if isinstance(value, list) else value


def _parse_arguments(options: Any) -> Arguments:
    """Errors do not quote a value, which can contain a password."""
    if not isinstance(options, dict):
        raise ValueError("expected a mapping from option to value, such as {--cache: 8192, --ws: false}")
    for name, value in options.items():
        if value is None and not str(name).startswith("-"):
            raise ValueError("a comma inside `{...}` starts the next option; quote a value that contains one")
    for name in map(str, options):
        if not OPTION_PATTERN.fullmatch(name):
            written = re.split("[= ]", name)[0][:60]
            option = OPTION_PATTERN.match(name if name.startswith("-") else f"--{name}")
            example = option[0][:60] if option else "--option"
            raise ValueError(
                f"{written!r} must be only the name of an option, with its dashes; write `{example}: VALUE`"
            )
    if repeated := [key for key, count in Counter(map(get_key, options)).items() if count > 1]:
        raise ValueError(f"--{repeated[0]} is stated twice; to repeat an option, give it a list")
    return tuple((name, _parse_value(name, value)) for name, value in options.items())


def _parse_value(name: str, value: Any) -> OptionValue:
    if isinstance(value, bool):
        return value
    items = value if isinstance(value, list | tuple) else [value]
    if not items or not all(isinstance(item, str | int | float | PurePath) for item in items):
        raise ValueError(
            f"{name} needs a value, a list of values, `true` for no value, or `false` to remove it"
        )
    texts = tuple(str(item).lower() if isinstance(item, bool) else str(item) for item in items)
    if any("\0" in text for text in texts):
        raise ValueError(f"the value of {name} contains a NUL character; remove it")
    return texts if isinstance(value, list | tuple) else texts[0]


def _check_files(files: tuple[str, ...]) -> tuple[str, ...]:
    names = [PurePath(file).name for file in files]
    for file, name in zip(files, names, strict=True):
        if not _FILE_NAME_PATTERN.fullmatch(name) or "\\" in file or "\0" in file:
            raise ValueError(
                f"{file[:60]!r} cannot be mounted; use `/` between folders, and only letters, digits, `.`, `-` and"
                " `_` in the file's name"
            )
        if names.count(name) > 1:
            raise ValueError(f"two files are named {name}, and all are mounted in one folder; rename one")
    return files


def _check_url(url: str) -> str:
    """Errors do not quote the URL, which can contain a password."""
    try:
        parts = urlsplit(url)
        is_valid = parts.scheme in ("http", "https") and bool(parts.hostname) and parts.port != 0
    except ValueError:
        is_valid = False
    if not is_valid or not re.fullmatch(r"[!-~]+", url):
        raise ValueError(
            "expected an http:// or https:// URL; percent-encode spaces and letters outside ASCII"
        )
    return url


def _parse_checksum(value: Any) -> str:
    algorithm, _, digest = (part.strip() for part in str(value).lower().partition(":"))
    if algorithm not in _DIGEST_LENGTHS:
        raise ValueError("expected `md5:` or `sha256:`, followed by the archive's hexadecimal digest")
    if not re.fullmatch(rf"[0-9a-f]{{{_DIGEST_LENGTHS[algorithm]}}}", digest):
        raise ValueError(
            f"write `{algorithm}:` and {_DIGEST_LENGTHS[algorithm]} hexadecimal digits, and nothing else"
        )
    return f"{algorithm}:{digest}"


_SCALAR_TYPES = ["string", "number", "boolean"]
ArgumentMap = Annotated[
    Arguments,
    PlainValidator(_parse_arguments),
    WithJsonSchema({"type": "object", "additionalProperties": {"type": [*_SCALAR_TYPES, "array"]}}),
]
Files = Annotated[tuple[str, ...], BeforeValidator(wrap_in_list), AfterValidator(_check_files)]
RequestRate = Annotated[float, Field(ge=0, le=1e12, strict=True, allow_inf_nan=False)]


Retries = Annotated[int, Field(ge=0, le=10, strict=True)]


class ProxySpec(SpecModel):
    max_in_flight: Annotated[int, Field(ge=1, le=1_000_000, strict=True)] | None = Field(
        None, description="Requests that it sends to each replica at once; default: no limit."
    )
    retries: Retries = Field(0, description="How often it sends a failed request to another replica.")
    health_check: Duration | None = Field(
        None, description="Time between its checks of each replica; default: 2s."
    )
    monthly_cost: Annotated[float, Field(ge=0, le=1e9, strict=True, allow_inf_nan=False)] | None = Field(
        None, description="USD per month; default: the price table's."
    )
    outages: Frequency | None = Field(
        None, description="How often it fails for all callers, such as 0.1/y; `0/y`: never. Default: 0.5/y."
    )

    @model_validator(mode="after")
    def _check_interval(self) -> ProxySpec:
        if self.health_check is not None and not 0.01 <= self.health_check <= 3600:
            raise ValueError("`health-check` must be from 10ms to 1h; without the key, it is 2s")
        return self


class ExposureSpec(SpecModel):
    type: Literal["NodePort", "LoadBalancer"] = Field(description="Type of the Service.")
    sources: Annotated[tuple[Prefix, ...], BeforeValidator(wrap_in_list)] = Field(
        min_length=1, description="Address ranges that may connect, such as 10.50.0.0/24."
    )
    node_port: Annotated[int, Field(ge=30000, le=32758)] | None = Field(
        None, description="First of up to 10 consecutive node ports. Each chain has its own default."
    )
    beacon_api: bool = Field(
        False,
        description="Also expose the consensus client's Beacon API, which can include maintenance calls.",
    )

    @model_validator(mode="after")
    def _check_node_port(self) -> ExposureSpec:
        if self.node_port and self.type != "NodePort":
            raise ValueError("a LoadBalancer gets no node ports; remove `node-port`")
        return self


def _check_port_name(name: str) -> str:
    if not _PORT_NAME_PATTERN.fullmatch(name):
        raise ValueError("expected at most 15 lowercase letters, digits and single inner '-', with a letter")
    if name.startswith(("peers-", "metrics-")):
        raise ValueError("meshlab names its own ports `peers-` and `metrics-`; choose another name")
    return name


def _check_extra_port(port: int) -> int:
    for owner, ports in _NODE_PORTS.items():
        if port in ports:
            raise ValueError(f"on a node, TCP {port} belongs to {owner}; give the API another port")
    return port


class ExtraPortSpec(SpecModel):
    name: Annotated[str, AfterValidator(_check_port_name)] = Field(description="Its name in the Service.")
    port: Annotated[int, Field(ge=1024, le=65535, strict=True), AfterValidator(_check_extra_port)] = Field(
        description="TCP port on which the client listens, at the pod's address."
    )


def _check_extra_ports(entries: tuple[ExtraPortSpec, ...]) -> tuple[ExtraPortSpec, ...]:
    if len(entries) > MAX_EXTRA_PORTS:
        raise ValueError(f"a chain can have at most {MAX_EXTRA_PORTS} extra ports")
    uses = Counter(value for entry in entries for value in (entry.name, entry.port))
    if repeated := [value for value, count in uses.items() if count > 1]:
        raise ValueError(f"{repeated[0]} is listed twice; give each entry its own name and port")
    return entries


ExtraPorts = Annotated[tuple[ExtraPortSpec, ...], AfterValidator(_check_extra_ports)]


class InitialDataSpec(SpecModel):
    url: Annotated[str, AfterValidator(_check_url)] = Field(
        description="HTTP or HTTPS address of a tar archive, or of a snapshot that the client downloads."
    )
    checksum: str = Field(
        "", description="A tar archive's digest, as md5:HEX or sha256:HEX. A snapshot has none."
    )

    @model_validator(mode="before")
    @classmethod
    def _normalize_checksum(cls, fields: Any) -> Any:
        """The loader drops a field that its own validator refuses, and would then also report it as missing."""
        if isinstance(fields, dict) and fields.get("checksum"):
            return {**fields, "checksum": _parse_checksum(fields["checksum"])}
        return fields

    @model_validator(mode="after")
    def _check_source(self) -> InitialDataSpec:
        if not find_snapshot_source(self.url):
            if not self.checksum:
                raise ValueError("a tar archive needs `checksum`: add its digest as md5:HEX or sha256:HEX")
            return self
        if self.checksum:
            raise ValueError("the client checks a snapshot's files against its manifest: remove `checksum`")
        parts = urlsplit(self.url)
        if parts.query or "@" in parts.netloc:
            raise ValueError("the client logs a snapshot's URL: use one without a login or a query")
        return self
