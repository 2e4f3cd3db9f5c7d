"""Keep the pods that are not Ready in an imported workload."""

import re

from meshlab.base.parsing.coercion import as_string
from meshlab.importers.configs.kubernetes.drafts import WorkloadDraft
from meshlab.importers.configs.normalize import normalize_name
from meshlab.importers.snapshot import Record, Snapshot

_UNMODELLED_BLOCKER_PATTERN = re.compile(
    r"persistent ?volume|volume node affinity|volume count|scheduling gates|resourceclaim", re.IGNORECASE
)


def apply_readiness(snapshot: Snapshot, draft: WorkloadDraft) -> None:
    """Set `not_ready` and `not_started`. The pods of a NotReady node are left out: they recover with it or move."""
    if draft.group.controller == "job":
        return
    not_ready = []
    not_started = []
    for pod in draft.pods:
        if pod.health.state != "down":
            continue
        node = snapshot.find("Node", "", pod.node)
        machine = normalize_name(pod.node)
        if not machine:
            if not _waits_for_capacity(pod):
                not_started.append("")
        elif machine in draft.fields["machines"] and (node is None or node.health.state != "down"):
            if pod.get("status", "phase") == "Pending":
                not_started.append(machine)
            else:
                not_ready.append(machine)
    owner = draft.group.owner
    # A quota or a webhook rejects the missing pods.
    is_rejected = owner and str(owner.condition("ReplicaFailure").get("status")) == "True"
    if owner and is_rejected and snapshot.covers("Pod", owner.namespace):
        not_started += [""] * (draft.fields["replicas"] - len(draft.pods))
    draft.fields |= {"not_ready": tuple(not_ready), "not_started": tuple(not_started)}


def _waits_for_capacity(pod: Record) -> bool:
    """Return whether meshlab's scheduler can tell if a pod without a node will run, for example on an added node."""
    message = as_string(pod.condition("PodScheduled").get("message"))
    return pod.health.reason == "Pending" and not _UNMODELLED_BLOCKER_PATTERN.search(message)
