"""Find the chain APIs that a plan without machine steps would open on a host, where no NetworkPolicy applies."""

from collections.abc import Iterator

from meshlab.base.messages.sanitize import join_names
from meshlab.model.firewall.rules import uses_host_network
from meshlab.model.platform.chain_service import list_apis
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.systems.chains.deployed import get_deployed
from meshlab.provision.systems.chains.running import DeployedReplica
from meshlab.review.table import HOST_API_RISK


def explain_open_host_ports(builder: PlanBuilder, *, is_own_cluster: bool) -> Iterator[str]:
    """Yield a refusal for each chain whose APIs no firewall of meshlab's closes, unless the spec accepts that."""
    if any(risk.rule == HOST_API_RISK for risk in builder.topology.accepted_risks):
        return
    for workload in builder.list_chain_workloads():
        if not (workload.machines and uses_host_network(workload)):
            continue
        ports = {api.port for api in list_apis(workload.role, workload.extra_ports)}
        if is_own_cluster:
            # A full apply gives a machine its firewall together with the volume that a replica needs.
            replicas = (get_deployed(builder).find(workload.role, name) for name in workload.machines)
            extra_ports = {entry.port for entry in workload.extra_ports}
            ports = {port for item in replicas if item for port in extra_ports - _list_ports(item)}
        if ports:
            remedy = "Omit --only, or close" if is_own_cluster else "Close"
            yield (
                f"{workload.name} would serve TCP {join_names(list(map(str, sorted(ports))))} without authentication on"
                f" the addresses of {join_names(workload.machines)}, and --only workloads sets no firewall. {remedy}"
                f" these ports in your own firewall and list `{HOST_API_RISK}` under `accepted-risks`, with a reason"
            )


def _list_ports(replica: DeployedReplica) -> set[int]:
    containers = replica.stateful_set["spec"]["template"]["spec"]["containers"]
    return {port["containerPort"] for container in containers for port in container.get("ports") or ()}
