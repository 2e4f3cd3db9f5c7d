"""The hops of each built-in kind of request."""

from collections.abc import Callable, Sequence

from meshlab.model import Machine, MeshlabError, RaftGroup, Service, Topology
from meshlab.model.health.serving import kubernetes_api
from meshlab.simulate.paths.notes import describe_unknown_cores
from meshlab.simulate.paths.routing import Selection
from meshlab.simulate.paths.trace import RequestTrace
from meshlab.simulate.requests.model import list_modelled_services
from meshlab.simulate.requests.tracing import trace_chains

_MIN_CONTROL_PLANE_CORES = 2
"""What Talos requires. It is assumed for a voter whose size is unknown."""


class NoSuchRequest(MeshlabError):
    """Nothing in the cluster serves this kind of request."""


def trace_etcd_put(trace: RequestTrace) -> None:
    """A client puts a key through a member that follows the leader. The leader commits and applies it."""
    group = _find_group(trace.topology, "etcd")
    trace.require(group.name)
    with trace.limit_client_time("client-timeout"):
        members = trace.state.list_replicas(group)
        if trace.options.origin:
            write_to_etcd(
                trace, group, trace.call("to an etcd member and back", trace.select_clients(()), members)
            )
        else:
            write_to_etcd(trace, group, trace.select_replicas(members))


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
        _process_in_api(trace, api, "api-read-work")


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
        fsyncs = trace.get_distribution("vault-fsyncs")
        # Concurrent writes overlap on the network, but take turns on the disk of whichever voter leads.
        fsync_s = max(trace.topology.machine(voter).fsync.mean for voter in group.voters)
        if disk_s := trace.table["vault-commits"].mid * fsyncs.mean * fsync_s:
            trace.limit_rate("Vault's storage", 1 / disk_s)
        trace.commit(group, active_pods, fsyncs)


def trace_chain_rpc(trace: RequestTrace) -> None:
    """The usual callers query a replica of any chain. Each chain gets requests in proportion to its replicas."""
    if not (services := list_modelled_services(trace.topology)):
        raise NoSuchRequest("the topology has no chain nodes")
    trace_chains(trace, services)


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


def read_from_api(trace: RequestTrace, api: Service, clients: Selection) -> None:
    """Add the hops of a read from an API server."""
    trace.call("to an API server and back", clients, trace.state.list_replicas(api))
    _process_in_api(trace, api, "api-read-work")


def read_from_vault(trace: RequestTrace, group: RaftGroup, clients: Selection) -> Selection:
    """Add the hops to the active Vault pod and its work, and return that pod."""
    pods = trace.call("to a Vault pod and back", clients, trace.state.list_replicas(group), between_pods=True)
    active_pods = trace.call_leader("forwarded to the active pod", pods, group, between_pods=True)
    trace.process("Vault", "vault-work", _count_voter_cores(trace, group) * trace.table["vault-reads"].mid)
    return active_pods


def _write_to_api(trace: RequestTrace, api: Service, clients: Selection) -> None:
    group = _find_group(trace.topology, "etcd")
    servers = trace.call("to an API server and back", clients, trace.state.list_replicas(api))
    _process_in_api(trace, api, "api-write-work")
    members = servers
    if not set(api.members) <= set(group.voters):
        members = trace.call("to an etcd member and back", servers, trace.state.list_replicas(group))
    write_to_etcd(trace, group, members)


def write_to_etcd(trace: RequestTrace, group: RaftGroup, members: Selection) -> None:
    """Add the hops from etcd members to their leader, which commits and applies the write."""
    with trace.limit_time(trace.table["etcd-timeout"].mid + 2 * group.election, group.name):
        leaders = trace.call_leader("to the leader and back", members, group)
        cores = min(_count_voter_cores(trace, group), trace.table["etcd-cores"].mid)
        trace.process("etcd leader", "etcd-work", cores * trace.table["etcd-writes"].mid)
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


def _process_in_api(trace: RequestTrace, api: Service, quantity: str) -> None:
    """Add the work of the ready API servers. Each has half of its machine's cores, which etcd and other pods share."""
    trace.notes += describe_unknown_cores(trace.topology, api.members)
    servers = (replica.current for replica in trace.state.list_replicas(api) if replica.current)
    cores = max(1, sum(trace.topology.machine(name).cores for name in servers) // 2)
    trace.process("kube-apiserver", quantity, cores / trace.get_distribution(quantity).mean)


def _count_voter_cores(trace: RequestTrace, group: RaftGroup) -> int:
    """Return the cores of the smallest voter, since any of them may lead."""
    trace.notes += describe_unknown_cores(trace.topology, group.voters)
    return min(trace.topology.machine(voter).cores or _MIN_CONTROL_PLANE_CORES for voter in group.voters)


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
