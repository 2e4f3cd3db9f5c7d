"""The hops of each built-in kind of request."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from meshlab.model import MeshlabError, RaftGroup, Service, Topology, Workload
from meshlab.model.assumptions.platform_notes import list_shared_services
from meshlab.model.chains.load import FULL, ChainLoad, build_chain_load, describe_unknown_loads
from meshlab.model.health.serving import kubernetes_api
from meshlab.planning.latency.notes import describe_unknown_cores
from meshlab.planning.latency.state import Replica, SettledState
from meshlab.planning.latency.trace import ReplicaStage, RequestOptions, RequestTrace

if TYPE_CHECKING:
    from meshlab.model import Machine
    from meshlab.planning.latency.routing import Selection
    from meshlab.planning.latency.state import ClusterState


class NoSuchRequest(MeshlabError):
    """Nothing in the cluster serves this kind of request."""


def trace_etcd_put(trace: RequestTrace) -> None:
    """A client puts a key through a member that follows the leader. The leader commits and applies it."""
    group = _find_group(trace.topology, "etcd")
    trace.require(group.name)
    with trace.limit_client_time("client-timeout"):
        write_to_etcd(trace, group, trace.select_replicas(trace.state.list_replicas(group)))


def trace_api_read(trace: RequestTrace) -> None:
    """A client on any node reads one object through KubePrism, from an API server's watch cache."""
    api = _find_api(trace.topology)
    with trace.limit_client_time("api-timeout"):
        read_from_api(trace, api, _select_clients(trace, api.name, trace.topology.machines))


def trace_api_write(trace: RequestTrace) -> None:
    """A client on any node writes one object to an API server, which stores it in etcd."""
    api = _find_api(trace.topology)
    with trace.limit_client_time("api-timeout"):
        _write_to_api(trace, api, _select_clients(trace, api.name, trace.topology.machines))


def trace_kubelet_api(trace: RequestTrace) -> None:
    """A worker's kubelet renews its Lease over the mesh."""
    topology = trace.topology
    if not topology.workers:
        raise NoSuchRequest("the topology has no workers")
    api = _find_api(topology)
    for service in topology.services:
        if service.role == "mesh" and not trace.state.works(service):
            trace.fail(f"{service.name} is unavailable")
    with trace.limit_client_time("kubelet-timeout"):
        _write_to_api(trace, api, _select_clients(trace, api.name, topology.workers))


def trace_kubectl_omni(trace: RequestTrace) -> None:
    """An operator runs `kubectl get` through Omni's proxy, which reaches an API server over SideroLink."""
    topology = trace.topology
    if topology.orchestrator is None:
        raise NoSuchRequest("the topology has no Omni")
    api = _find_api(topology)
    if not trace.state.works(topology.orchestrator):
        trace.fail(f"{topology.orchestrator.name} is down")
    for service in topology.services:
        if service.role == "management" or service is api:
            trace.require(service.name)
    trace.notes.append("The spec has no links to Omni, so loss and payload size do not affect kubectl-omni.")
    table = trace.table
    with trace.limit_client_time("api-timeout"):
        round_trip = 2 * trace.sample_quantity("omni-one-way")
        trace.add_hop("operator to Omni and back", "network", round_trip, table["omni-one-way"].source)
        handshakes = trace.sample_quantity("kubectl-handshakes").round() * round_trip
        trace.add_hop("TCP and TLS handshakes", "network", handshakes, table["kubectl-handshakes"].source)
        trace.add_hop(
            "Omni's proxy", "processor", trace.sample_quantity("omni-work"), table["omni-work"].source
        )
        to_cluster = 2 * trace.sample_quantity("omni-to-cluster")
        trace.add_hop(
            "Omni to the control plane and back", "network", to_cluster, table["omni-to-cluster"].source
        )
        trace.process("kube-apiserver", "api-read-work", _count_api_cores(trace, api))


def trace_vault_read(trace: RequestTrace) -> None:
    """A pod on a worker reads a secret from any Vault pod, which forwards the request to the active one."""
    group = _find_group(trace.topology, "hashicorp")
    with trace.limit_client_time("vault-timeout"):
        read_from_vault(trace, group, _select_vault_clients(trace, group))


def trace_vault_write(trace: RequestTrace) -> None:
    """A pod on a worker writes a secret, which the active Vault pod commits."""
    group = _find_group(trace.topology, "hashicorp")
    with trace.limit_client_time("vault-timeout"):
        active_pods = read_from_vault(trace, group, _select_vault_clients(trace, group))
        trace.commit(group, active_pods, trace.get_distribution("vault-fsyncs"))


def trace_chain_rpc(trace: RequestTrace, only: str = "") -> None:
    """A pod on a worker queries a blockchain node. The requests are spread over the nodes of one or all chains."""
    topology = trace.topology
    services = topology.platform.chain_services
    chains = [s.main for s in services if s.machines and only in ("", *s.workload_names)]
    if not chains:
        raise NoSuchRequest("the topology has no chain nodes")
    trace.notes += list_shared_services(topology)
    nodes: list[Replica] = []
    for chain in chains:
        is_available = trace.state.is_available(chain.name)
        replicas = trace.state.list_replicas(chain) or [
            Replica(chain.name, name, "") for name in chain.bound if name
        ]
        nodes += [replica if is_available else replica._replace(current="") for replica in replicas]
    with trace.limit_client_time("client-timeout"):
        clients = trace.select_clients([machine.name for machine in topology.workers or topology.machines])
        servers = trace.call("to the node and back", clients, nodes, between_pods=True)
        trace.process_on_replicas(servers, _list_chain_stages(trace, chains, nodes))


def _list_chain_stages(
    trace: RequestTrace, chains: Sequence[Workload], nodes: Sequence[Replica]
) -> dict[str, ReplicaStage]:
    """Return a serving replica of each chain. It also takes a part of the requests of those that do not serve."""
    stages = {}
    loads = [build_chain_load(trace.topology, chain) for chain in chains]
    for load in loads:
        replicas = [node for node in nodes if node.service == load.workload.name]
        if serving := sum(bool(replica.current) for replica in replicas):
            share = len(replicas) / len(nodes) / serving
            stages[load.workload.name] = ReplicaStage(share, load.replica_limit, max(round(load.cores), 1))
            trace.notes += _describe_load(load, serving, trace.options.load * share)
    if unknown := describe_unknown_loads(loads, only_limits=True):
        trace.notes.append(f"{unknown}. Until then, no request waits for a replica.")
    return stages


def _describe_load(load: ChainLoad, serving: int, replica_rate: float) -> list[str]:
    """Compare each serving replica's request rate with the chain's peak and with the replica's limit."""
    name = load.workload.name
    notes = []
    if load.is_overloaded(serving):
        notes.append(f"{name} is overloaded at its peak: {load.describe(serving)}.")
    if not (limit := load.replica_limit):
        return notes
    if not replica_rate:
        peak = f"; its peak is {load.get_rate():,.0f} requests per second" if load.get_rate() else ""
        notes.append(f"Without `load`, this is the latency of idle replicas of {name}{peak}.")
    elif replica_rate * FULL >= limit:
        notes.append(
            f"From {limit:,.0f} requests per second on, a replica of {name} still answers at that rate, but its queue "
            "grows without bound, so every request counts as failed. "
            "`chains` and N+1 judge only the rate, and accept 100 %."
        )
    return notes


REQUESTS: dict[str, Callable[[RequestTrace], None]] = {
    "api-read": trace_api_read,
    "api-write": trace_api_write,
    "etcd-put": trace_etcd_put,
    "vault-read": trace_vault_read,
    "vault-write": trace_vault_write,
    "kubectl-omni": trace_kubectl_omni,
    "kubelet-api": trace_kubelet_api,
    "chain-rpc": trace_chain_rpc,
}
"""The built-in kinds of request, in display order."""


def trace_builtin_request(request: str, state: ClusterState, options: RequestOptions) -> RequestTrace:
    """Follow one of `REQUESTS` through a cluster.

    Raises
    ------
    NoSuchRequest
        The kind is unknown, or nothing in the cluster serves it.
    """
    if request not in REQUESTS:
        raise NoSuchRequest(f"unknown request type {request!r}; choose from {', '.join(REQUESTS)}")
    trace = RequestTrace(request, state, options)
    REQUESTS[request](trace)
    return trace


def walk(
    request: str, topology: Topology, *, load: float, down: frozenset[str], samples: int, seed: int
) -> RequestTrace:
    """Return the samples of one of `REQUESTS` in the steady state after failures."""
    options = RequestOptions(load, samples=samples, seed=seed)
    return trace_builtin_request(request, SettledState(topology, down), options)


def read_from_api(trace: RequestTrace, api: Service, clients: Selection) -> None:
    """Add the hops of a read from an API server."""
    trace.call("to an API server and back", clients, trace.state.list_replicas(api))
    trace.process("kube-apiserver", "api-read-work", _count_api_cores(trace, api))


def read_from_vault(trace: RequestTrace, group: RaftGroup, clients: Selection) -> Selection:
    """Add the hops to the active Vault pod and its work, and return that pod."""
    pods = trace.call("to a Vault pod and back", clients, trace.state.list_replicas(group), between_pods=True)
    active_pods = trace.call_leader("forwarded to the active pod", pods, group, between_pods=True)
    trace.notes += describe_unknown_cores(trace.topology, group.voters)
    cores = min(trace.topology.machine(voter).cores for voter in group.voters)
    trace.process("Vault", "vault-work", max(1, cores // 2))
    return active_pods


def _write_to_api(trace: RequestTrace, api: Service, clients: Selection) -> None:
    group = _find_group(trace.topology, "etcd")
    servers = trace.call("to an API server and back", clients, trace.state.list_replicas(api))
    trace.process("kube-apiserver", "api-write-work", _count_api_cores(trace, api))
    members = servers
    if not set(api.members) <= set(group.voters):
        members = trace.call("to an etcd member and back", servers, trace.state.list_replicas(group))
    write_to_etcd(trace, group, members)


def write_to_etcd(trace: RequestTrace, group: RaftGroup, members: Selection) -> None:
    """Add the hops from etcd members to their leader, which commits and applies the write."""
    with trace.limit_time(trace.table["etcd-timeout"].mid + 2 * group.election, group.name):
        leaders = trace.call_leader("to the leader and back", members, group)
        trace.process("etcd leader", "etcd-work", 1)
        trace.commit(group, leaders)
        trace.add_hop(
            "apply", "processor", trace.sample_quantity("etcd-apply"), trace.table["etcd-apply"].source
        )


def _select_clients(trace: RequestTrace, service: str, machines: Sequence[Machine]) -> Selection:
    trace.require(service)
    return trace.select_clients([machine.name for machine in machines])


def _select_vault_clients(trace: RequestTrace, group: RaftGroup) -> Selection:
    topology = trace.topology
    return _select_clients(
        trace, group.name, topology.workers or [topology.machine(name) for name in group.voters]
    )


def _count_api_cores(trace: RequestTrace, api: Service) -> int:
    """Return the cores of the ready API servers: half of each machine's, which etcd and other pods share."""
    trace.notes += describe_unknown_cores(trace.topology, api.members)
    servers = (replica.current for replica in trace.state.list_replicas(api) if replica.current)
    return max(1, sum(trace.topology.machine(name).cores for name in servers) // 2)


def _find_group(topology: Topology, engine: str) -> RaftGroup:
    for group in topology.raft_groups:
        if group.engine == engine:
            return group
    raise NoSuchRequest(f"the topology has no {'Vault' if engine == 'hashicorp' else engine}")


def _find_api(topology: Topology) -> Service:
    api = kubernetes_api(topology)
    if api is None:
        raise NoSuchRequest("the topology has no Kubernetes API")
    return api
