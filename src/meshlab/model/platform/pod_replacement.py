"""Why Kubernetes does not replace some pods of an unreachable node.

Evicted pods stay Terminating until their kubelet confirms the deletion. A ReplicaSet replaces them anyway, but
a StatefulSet does not, and an attached volume is not detached. Both wait for the node to return or to be
deleted, or for the ``node.kubernetes.io/out-of-service`` taint (Kubernetes documentation, "Node Shutdowns").
"""

from meshlab.model.components import Workload

REASONS = {
    "node-bound": "the pod belongs to its node",
    "no-controller": "no controller recreates the pod",
    "local-volume": "the pod's volume is on that node",
    "not-evicted": "the pod tolerates an unreachable node indefinitely",
    "statefulset": "a StatefulSet does not replace a pod on an unreachable node",
    "attached-volume": "the pod's volume stays attached to the unreachable node",
    "webhook": "a fail-closed admission webhook is down, so no replacement pod is created",
    "control-plane": "the control plane cannot reschedule pods",
    "evictions-suspended": "evictions are suspended because most nodes of the zone are down",
}
"""Why a pod is not replaced, by cause id."""


def find_failover_blocker(workload: Workload) -> str:
    """Return the id in `REASONS` that keeps a workload's pods on an unreachable node; empty if they are replaced.

    Examples
    --------
    >>> find_failover_blocker(Workload(name="web")), find_failover_blocker(Workload(name="db", volume="zonal"))
    ('', 'attached-volume')
    """
    if workload.controller in ("daemonset", "static"):
        return "node-bound"
    if workload.controller == "none":
        return "no-controller"
    if workload.mobility == "none":
        return "local-volume"
    if not workload.evictable:
        return "not-evicted"
    if workload.controller == "statefulset" or workload.is_managed:  # meshlab deploys StatefulSets.
        return "statefulset"
    return "attached-volume" if workload.has_attached_volume else ""
