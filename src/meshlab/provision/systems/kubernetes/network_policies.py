"""Require that NetworkPolicies are enforced, and announce the traffic that a running cluster loses to new ones."""

from collections.abc import Iterator, Sequence

from meshlab.base.messages.sanitize import join_names
from meshlab.live.checks import CheckResult
from meshlab.model import Topology
from meshlab.model.firewall.rules import uses_host_network
from meshlab.provision.manifests.vault import Manifest
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.systems.kubernetes.objects import format_path, list_manifests
from meshlab.review.network import UNISOLATED_PODS_RISK, check_pod_isolation


def check_enforcement(topology: Topology) -> Iterator[CheckResult]:
    """Fail if nothing isolates Vault and the chains from other pods, unless the spec accepts that."""
    accepted = {risk.rule for risk in topology.accepted_risks}
    for finding in check_pod_isolation(topology):
        if finding.rule not in accepted:
            fix = f"{finding.fix} Or list `{finding.rule}` under `accepted-risks`, with a reason"
            yield CheckResult("network.policies", "fail", finding.message, fix)


def is_enforcement_assumed(builder: PlanBuilder) -> bool:
    """Return whether only the default says that flannel enforces policies, in a cluster that meshlab did not create."""
    versions = builder.topology.versions
    is_foreign = builder.only_workloads and "talos/etcd-voters" not in builder.completed_steps
    return is_foreign and versions.cni == "flannel" and versions.flannel_policies is None


def explain_unknown_enforcement(builder: PlanBuilder) -> Iterator[str]:
    """Yield a refusal of ``--only workloads`` unless the spec states what enforces policies, or accepts the risk."""
    topology = builder.topology
    if any(risk.rule == UNISOLATED_PODS_RISK for risk in topology.accepted_risks):
        return
    if topology.versions.enforces_network_policies and not is_enforcement_assumed(builder):
        return
    deployed = (workload for workload in topology.workloads if workload.role and workload.machines)
    if names := [workload.name for workload in deployed if not uses_host_network(workload)]:
        yield (
            f"nothing is known to enforce NetworkPolicies, so any pod could reach every port of {join_names(names)}."
            " State what does in `versions`: `cni: cilium`, `cni: calico` or `flannel-policies: true`. The run then"
            f" tests it. Or list `{UNISOLATED_PODS_RISK}` under `accepted-risks`, with a reason"
        )


def describe_new_policies(plan: Plan) -> Iterator[str]:
    """Say which callers the policies that a plan creates cut off from pods that already run."""
    creations = [step for step in plan if plan.actions.get(step.id) is Action.CREATE]
    existing = [step for step in plan if plan.actions.get(step.id) in (Action.UNCHANGED, Action.CHANGE)]
    return describe_added_policies(list_manifests(existing), list_manifests(creations))


def describe_added_policies(existing: Sequence[Manifest], desired: Sequence[Manifest]) -> Iterator[str]:
    """Say which callers the `desired` policies cut off from the `existing` objects, unless they are among them."""
    running = [item for item in existing if item["kind"] == "StatefulSet"]
    known = {format_path(item) for item in existing if item["kind"] == "NetworkPolicy"}
    for policy in desired:
        if policy["kind"] != "NetworkPolicy" or format_path(policy) in known:
            continue
        if any(_selects(policy, stateful_set) for stateful_set in running):
            yield (
                f"the new NetworkPolicy {format_path(policy)} cuts off the callers of all ports of its pods except"
                f" {_format_open_ports(policy)}. Prometheus needs `monitoring`, and another port of a chain needs"
                " `extra-ports`"
            )


def _selects(policy: Manifest, stateful_set: Manifest) -> bool:
    selector: dict[str, str] = policy["spec"]["podSelector"]["matchLabels"]
    labels: dict[str, str] = stateful_set["spec"]["template"]["metadata"]["labels"]
    is_same_namespace: bool = policy["metadata"]["namespace"] == stateful_set["metadata"]["namespace"]
    return is_same_namespace and selector.items() <= labels.items()


def _format_open_ports(policy: Manifest) -> str:
    ports = (
        f"{port['protocol']} {port['port']}{' (from listed sources)' if 'from' in rule else ''}"
        for rule in policy["spec"]["ingress"]
        for port in rule["ports"]
    )
    return join_names(list(dict.fromkeys(ports)))
