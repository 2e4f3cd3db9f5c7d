"""Keep a workload's `extra-ports` away from the ports that applications must not reach."""

import re
from collections.abc import Iterator, Mapping, Sequence

from meshlab.model.components.workload import Workload
from meshlab.model.platform.chain_service import list_apis
from meshlab.model.profiles.deployment import ChainDeployment

_PRIVATE_OPTION_PATTERN = re.compile(
    r"(?<!\S)\{?(-\S*?(?:admin|authrpc|engine|pprof|debug|metrics|jmx|jdwp)\S*?(?:port|addr|address))"
    r"[= ](?:\S*:)?(\d+)\b",
    re.IGNORECASE,
)
"""An option that moves an administrative server to a port, such as ``--pprof.port 7070``."""


def require_ordinary_ports(
    workload: Workload, deployment: ChainDeployment, arguments: Mapping[str, Sequence[str]]
) -> None:
    """Raise `ValueError` if an extra port has the name or number of another. `arguments` are by container."""
    if not workload.extra_ports:
        return
    names = {api.name for api in list_apis(workload.role)}
    owners = dict(_list_taken_ports(workload.role, deployment, arguments))
    for entry in workload.extra_ports:
        if entry.name in names:
            raise ValueError(f"the Service already has a port named {entry.name}: rename it in `extra-ports`")
        if entry.port in owners:
            raise ValueError(f"TCP {entry.port} is for {owners[entry.port]}: remove it from `extra-ports`")


def _list_taken_ports(
    role: str, deployment: ChainDeployment, arguments: Mapping[str, Sequence[str]]
) -> Iterator[tuple[int, str]]:
    for words in arguments.values():
        for option, port in _PRIVATE_OPTION_PATTERN.findall(" ".join(words)):
            yield int(port), f"{option}, which is never exposed"
    for port, api_name in deployment.admin_ports.items():
        yield port, f"{api_name}, which is never exposed"
    for client in deployment.containers:
        if client.metrics:
            yield client.metrics.port, "metrics, which `monitoring` opens to Prometheus"
    for protocol, first, last in deployment.peer_port_ranges:
        if protocol == "TCP":
            yield from ((port, "the chain's peers") for port in range(first, last + 1))
    for api in list_apis(role):
        yield api.port, f"the API {api.name}, which needs no entry"
