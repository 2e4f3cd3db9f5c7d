"""Check that a target with user-supplied clients has every client that a plan needs.

A system (AWS, Omni, Talos, Kubernetes or Vault) is "bound" if the user has passed a client for it to `bind()`.
"""

from collections.abc import Collection

from meshlab.base.messages.sanitize import join_truncated
from meshlab.live.clients import describe_unbound
from meshlab.live.target import Target
from meshlab.model import LiveError
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.plan.plan import Plan
from meshlab.provision.state.connections import Connections


def find_missing_clients(
    plan: Plan, target: Target, steps: Collection[str] | None = None
) -> dict[str, list[str]]:
    """Return the ids of the steps that cannot run, by the unbound system they need. Makes no call.

    Parameters
    ----------
    steps
        The ids of the steps that are about to run. Default: the whole plan.
    """
    if target.clients is None:
        return {}
    with Connections.read_only(target, plan.cluster) as connections:
        # A step can itself issue the credentials of a system, as a bring-up does.
        available = {*connections.systems, *(step.declaration.issues_credentials for step in plan)}
        proxied = connections.through_omni
    if plan.purpose == "destroy":  # what a partial bring-up never created needs no credentials to remove
        available |= {"talos", "kubernetes", "vault"}
    missing: dict[str, list[str]] = {}
    for step in plan:
        if steps is None or step.id in steps:
            needed = step.declaration.systems
            if proxied and "talos" in needed:
                needed = (*needed, "omni")
            for system in needed:
                if system not in available:
                    missing.setdefault(system, []).append(step.id)
    return missing


def require_clients(plan: Plan, target: Target, steps: Collection[str] | None = None) -> None:
    """Refuse to start steps that the bound clients cannot carry out.

    Raises
    ------
    CannotPlan
        A system is not bound, the Omni role is too weak, or a machine to drain has no Node.
    """
    if missing := find_missing_clients(plan, target, steps):
        problems = (
            f"{describe_unbound(system)} (needed by {join_truncated(ids, 1)})"
            for system, ids in missing.items()
        )
        raise CannotPlan("; ".join(problems))
    if target.clients is not None and target.clients.kubernetes is not None:
        _require_node_names(plan, target, steps)
    if plan.mode == "omni" and plan.purpose != "bring-up":  # a bring-up checks the role in its first step
        _require_omni_role(plan, target)


def _require_omni_role(plan: Plan, target: Target) -> None:
    """Refuse a read-only account before a node is drained or a workload deleted, instead of halfway through."""
    from meshlab.live.omni.roles import check_role

    if not any({"omni", "talos"} & set(step.declaration.systems) for step in plan.changes):
        return
    try:
        with Connections.read_only(target, plan.cluster) as connections, connections.omni() as omni:
            role = check_role(omni)
    except LiveError:  # the steps that need Omni retry and report this
        return
    if role.status == "fail":
        raise CannotPlan(str(role))


def _require_node_names(plan: Plan, target: Target, steps: Collection[str] | None) -> None:
    """Refuse to drain a machine whose Node cannot be found, unless the machine leaves the cluster.

    A drain treats a missing Node as drained, so an upgrade would reboot a Node of another name with its pods.
    """
    uncordoned = plan.list_nodes("uncordon")
    drains = [
        step
        for step in plan
        if step.declaration.disruption.node_action == "drain" and (steps is None or step.id in steps)
    ]
    with Connections.read_only(target, plan.cluster) as connections:
        for step in drains:
            name = step.declaration.machine
            if name not in uncordoned or connections.kubernetes.find("v1", "Node", name) is not None:
                continue
            nodes = connections.kubernetes.list("v1", "Node")
            addresses = {
                entry["address"] for node in nodes for entry in node["status"].get("addresses") or ()
            }
            if step.declaration.address not in addresses:
                raise CannotPlan(
                    f"cannot drain {name}: the cluster has no Node of that name or address. Name the machines in the"
                    " spec after their Nodes; status() shows both names"
                )
