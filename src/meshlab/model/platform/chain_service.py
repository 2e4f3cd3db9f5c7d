"""The one description of a chain's Service: the replicas that stand in for each other.

Workloads share a Service if they have the same role, network, mode and `expose`. Their clients and versions may
differ. Two terms follow from this:

- A "spare" serves the same requests as a replica, so it is in the same Service.
- A "copy" holds at least the same data (`ChainData.holds`), in whichever Service it is.

A "designed" chain is one that meshlab deploys, as opposed to one that was imported from a running cluster.

Get the Services from ``topology.platform.chain_services``, or one from ``topology.platform.get_service(workload)``.
"""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, replace
from functools import cache
from ipaddress import ip_network
from pathlib import Path

from meshlab.model.components.workload import MAX_EXTRA_PORTS, Exposure, ExtraPort, Workload
from meshlab.model.constraints import DisruptionBudget
from meshlab.model.data_files import load_chain_parameters
from meshlab.model.platform.chain_data import ChainData, describe_data
from meshlab.model.profiles import CHAINS
from meshlab.model.profiles.deployment import MAINNET, ApiPort

EXTERNAL_SUFFIX = "-external"
_FIRST_NODE_PORT = 30010
"""Kubernetes assigns the node ports up to 30085 to other Services only after it has used all the others."""
_NODE_PORTS_PER_CHAIN = 10


@dataclass(frozen=True)
class ChainService:
    """The workloads whose replicas answer the same requests, at ``NAME.chains.svc``.

    Attributes
    ----------
    workloads
        Its members. The first is the main one, whose name stands for the Service in results, consents and budgets.
    aliases
        Further names under which Kubernetes has it.

    Examples
    --------
    >>> import meshlab
    >>> service = meshlab.load("hardened").topology.platform.get_service("solana")
    >>> service.machines, service.needed, service.max_head_age_s
    (('worker-1', 'worker-4'), 1, 32)
    """

    name: str
    workloads: tuple[Workload, ...]
    data: ChainData
    aliases: tuple[str, ...] = ()

    @property
    def main(self) -> Workload:
        return self.workloads[0]

    @property
    def names(self) -> tuple[str, ...]:
        return (self.name, *self.aliases)

    @property
    def exposed_names(self) -> tuple[str, ...]:
        """The `names` that also have a Service for outside clients. A node port can belong to only one."""
        if self.expose is None:
            return ()
        return self.names if self.expose.type == "LoadBalancer" else (self.name,)

    @property
    def role(self) -> str:
        return self.data.role

    @property
    def expose(self) -> Exposure | None:
        return self.main.expose

    @property
    def extra_ports(self) -> tuple[ExtraPort, ...]:
        """Each of its workloads has these or none."""
        return next((workload.extra_ports for workload in self.workloads if workload.extra_ports), ())

    @property
    def workload_names(self) -> tuple[str, ...]:
        return tuple(workload.name for workload in self.workloads)

    @property
    def machines(self) -> tuple[str, ...]:
        return tuple(machine for workload in self.workloads for machine in workload.machines)

    @property
    def replica_count(self) -> int:
        return sum(len(workload.bound) for workload in self.workloads)

    @property
    def needed(self) -> int:
        """How many of its replicas must serve: the largest `min-ready` of its workloads."""
        return max(workload.min_ready for workload in self.workloads)

    @property
    def max_head_age_s(self) -> int:
        return get_max_head_age_s(self.role)

    @property
    def budget(self) -> DisruptionBudget | None:
        """The disruption budget of all its pods: one at a time, unless a workload states another limit.

        The limit is always a minimum number of pods. Each replica is its own StatefulSet, and Kubernetes would
        resolve any other limit against only those whose pod exists. A syncing pod can always be evicted.
        """
        if not self.main.is_designed_chain:
            return self.main.disruption_budget
        replicas = len(self.machines)
        stated = [workload.disruption_budget for workload in self.workloads if workload.disruption_budget]
        if not stated and replicas < 2:
            return None
        minimum = max((budget.count_desired_pods(replicas) for budget in stated), default=replicas - 1)
        if self.needed > 1:
            # A budget for every replica would block all drains. A plan states that outage instead.
            minimum = max(minimum, min(self.needed, replicas - 1))
        return DisruptionBudget(min_available=minimum, evicts_unhealthy=True)


def group_workloads(
    workloads: Iterable[Workload], folder: Path, incumbents: Collection[str] = ()
) -> tuple[ChainService, ...]:
    """Return the Services of the chains among these workloads, in the order of the spec.

    A workload that was imported, or has no machine yet, is a Service by itself. For the chains of a running cluster,
    `part_of` identifies the Service that selects their pods, and `expose` does not matter. A spec cannot set it.

    Parameters
    ----------
    folder
        The folder to which their `files` are relative.
    incumbents
        The workloads that a running cluster serves under the name of their role.
    """
    groups: dict[tuple[ChainData, Exposure | str | None, str], list[Workload]] = {}
    for workload in workloads:
        if workload.is_blockchain:
            own_name = "" if _is_deployed(workload) else workload.name
            endpoint = workload.part_of or workload.expose
            groups.setdefault((describe_data(workload, folder), endpoint, own_name), []).append(workload)
    services = [build_service(members, data) for (data, _, _), members in groups.items()]
    return tuple(_assign_names(service, services, incumbents) for service in services)


def build_service(workloads: Iterable[Workload], data: ChainData) -> ChainService:
    """Return a Service under the name of its main workload: the one named after the role, or else the first by name."""
    members = sorted(workloads, key=lambda workload: (workload.name != workload.role, workload.name))
    return ChainService(members[0].name, tuple(members), data)


def _is_deployed(workload: Workload) -> bool:
    return workload.is_designed_chain and bool(workload.machines)


def _assign_names(
    service: ChainService, services: Sequence[ChainService], incumbents: Collection[str]
) -> ChainService:
    """Give one Service of each role the role's name. The others keep the name of their main workload.

    The name goes to the Service whose main workload has it, else to one that has it in the running cluster, else to one
    on mainnet. Among Services that differ only in mode, any network qualifies, and the default mode is preferred.
    """
    if not _is_deployed(service.main):
        return service
    role = service.role
    same_role = [other for other in services if other.role == role and _is_deployed(other.main)]
    differ_only_in_mode = len({(other.data.network_name, other.expose) for other in same_role}) == 1
    same_role.sort(key=lambda other: other.name)
    if differ_only_in_mode:
        same_role.sort(key=lambda other: other.data.mode != CHAINS[role].deployment.mode)
    serving = [other for other in same_role if any(name in incumbents for name in other.workload_names)]
    named_like_role = [other for other in same_role if other.name == role]
    serving_mainnet = [other for other in serving if other.data.network == MAINNET]
    newcomers = [other for other in same_role if differ_only_in_mode or other.data.network == MAINNET]
    candidates = [*named_like_role, *serving_mainnet, *serving, *newcomers]
    name = role if candidates and candidates[0] is service else service.name
    # With several networks or exposures, release 0.5.0 gave each workload an address of its own.
    aliases = () if differ_only_in_mode else service.workload_names[1:]
    return replace(service, name=name, aliases=aliases)


@cache
def get_max_head_age_s(role: str) -> int:
    """Return the head age at which a replica stops serving: its parameter ``health-limit``, in seconds.

    A client's own sync status is not used, because an isolated node reports that it is synced.
    """
    blocks = load_chain_parameters(role)[f"{role}.health-limit"].value.mean
    return round(blocks * CHAINS[role].block_interval)


def list_apis(role: str, extra_ports: Iterable[ExtraPort] = ()) -> list[ApiPort]:
    """Return the ordinary APIs that a chain's clients can serve. Admin and Engine APIs are never among them."""
    deployment = CHAINS[role].deployment
    others = (api for client in deployment.containers for api in client.api_ports)
    return [ApiPort("rpc", deployment.port, "http"), *others, *list_extra_apis(extra_ports)]


def select_exposed_apis(role: str, exposure: Exposure, apis: Iterable[ApiPort]) -> list[ApiPort]:
    """Return those of a chain's APIs that outside clients may use.

    A consensus client's is among them only on request, because Lighthouse serves maintenance calls on that port.
    """
    clients = CHAINS[role].deployment.containers
    consensus_apis = [api for client in clients if client.is_consensus for api in client.api_ports]
    return [api for api in apis if exposure.beacon_api or api not in consensus_apis]


def list_extra_apis(extra_ports: Iterable[ExtraPort]) -> list[ApiPort]:
    return [ApiPort(entry.name, entry.port, "tcp") for entry in extra_ports]


def get_node_port(role: str, exposure: Exposure, api: ApiPort, extra_ports: Iterable[ExtraPort]) -> int:
    """Return an API's node port. It does not depend on other workloads, or on which ordinary APIs are enabled."""
    first = exposure.node_port or _FIRST_NODE_PORT + _NODE_PORTS_PER_CHAIN * list(CHAINS).index(role)
    if api in (extra_apis := list_extra_apis(extra_ports)):  # These take the end of the chain's range.
        return first + _NODE_PORTS_PER_CHAIN - MAX_EXTRA_PORTS + extra_apis.index(api)
    return first + list_apis(role).index(api)


def list_sources(exposure: Exposure) -> tuple[str, ...]:
    """Return the sources in the canonical form that Kubernetes and EC2 require."""
    return tuple(sorted({str(ip_network(source, strict=False)) for source in exposure.sources}))
