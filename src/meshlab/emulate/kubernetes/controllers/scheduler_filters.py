"""The filters with which the emulated kube-scheduler decides whether a pod can run on a node.

The ``_check_*`` functions return kube-scheduler's reasons for rejecting a node, if there are any.
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from meshlab.emulate.kubernetes.objects import meta, selectors
from meshlab.emulate.kubernetes.objects.status import Object
from meshlab.model.scheduling.requests import pod_requests


@dataclass
class SchedulerSnapshot:
    """The scheduler's view of the cluster. A pod carries its node even if the cache does not show the binding yet."""

    nodes: Sequence[Object]
    pods: Sequence[Object]
    volumes: Mapping[str, Object] = field(default_factory=dict)
    claims: Mapping[str, Object] = field(default_factory=dict)
    classes: Mapping[str, Object] = field(default_factory=dict)
    """StorageClasses by name."""

    def list_pods_on(self, node: Object) -> list[Object]:
        """Return the unfinished pods on a node."""
        name = meta.get_name(node)
        return [pod for pod in self.pods if pod["spec"].get("nodeName") == name and not meta.is_finished(pod)]


def _matches_node_term(term: Object, node: Object) -> bool:
    labels = selectors.get_labels(node)
    if not all(
        selectors.expression_matches(expression, labels) for expression in term.get("matchExpressions") or ()
    ):
        return False
    names = {"metadata.name": meta.get_name(node)}
    return all(
        selectors.expression_matches(expression, names) for expression in term.get("matchFields") or ()
    )


def matches_node_selector(selector: Object | None, node: Object) -> bool:
    """Return whether a node matches any term of a NodeSelector. A missing selector matches all nodes."""
    if not selector:
        return True
    return any(_matches_node_term(term, node) for term in selector.get("nodeSelectorTerms") or ())


def tolerates(tolerations: Sequence[Object], taint: Object) -> bool:
    """Return whether any toleration matches the taint."""
    for toleration in tolerations:
        if toleration.get("effect") not in (None, "", taint["effect"]):
            continue
        key = toleration.get("key", "")
        if not key and toleration.get("operator") == "Exists":
            return True
        if key != taint["key"]:
            continue
        matches_any_value = toleration.get("operator", "Equal") == "Exists"
        if matches_any_value or toleration.get("value", "") == taint.get("value", ""):
            return True
    return False


def _check_taints(pod: Object, node: Object) -> str | None:
    tolerations = pod["spec"].get("tolerations") or ()
    taints = list(node["spec"].get("taints") or ())
    if node["spec"].get("unschedulable") and not any(
        t["key"] == "node.kubernetes.io/unschedulable" for t in taints
    ):
        taints.insert(0, {"key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule"})
    for taint in taints:
        if taint["effect"] in ("NoSchedule", "NoExecute") and not tolerates(tolerations, taint):
            if taint["key"] == "node.kubernetes.io/unschedulable":
                return "node(s) were unschedulable"
            return "node(s) had untolerated taint(s)"
    return None


def _check_node_affinity(pod: Object, node: Object) -> str | None:
    spec = pod["spec"]
    labels = selectors.get_labels(node)
    if any(labels.get(k) != v for k, v in (spec.get("nodeSelector") or {}).items()):
        return "node(s) didn't match Pod's node affinity/selector"
    node_affinity = (spec.get("affinity") or {}).get("nodeAffinity") or {}
    required_selector = node_affinity.get("requiredDuringSchedulingIgnoredDuringExecution")
    return (
        None
        if matches_node_selector(required_selector, node)
        else "node(s) didn't match Pod's node affinity/selector"
    )


def _check_resources(pod: Object, node: Object, snapshot: SchedulerSnapshot) -> list[str]:
    allocatable = node.get("status", {}).get("allocatable") or {}
    node_pods = snapshot.list_pods_on(node)
    used_amounts: defaultdict[str, float] = defaultdict(float)
    for other_pod in node_pods:
        for name, amount in pod_requests(other_pod["spec"]).items():
            used_amounts[name] += amount
    reasons = []
    # 110 is the kubelet's default pod limit.
    if len(node_pods) + 1 > int(meta.parse_quantity(allocatable.get("pods", 110))):
        reasons.append("Too many pods")
    for name, amount in pod_requests(pod["spec"]).items():
        free_amount = meta.parse_quantity(allocatable.get(name, 0)) - used_amounts[name]
        if amount and amount > free_amount + 1e-9:
            reasons.append(f"Insufficient {name}")
    return reasons


def _get_required_terms(pod: Object, kind: str) -> list[Object]:
    affinity = (pod["spec"].get("affinity") or {}).get(kind) or {}
    terms: list[Object] = affinity.get("requiredDuringSchedulingIgnoredDuringExecution") or []
    return terms


def _term_selects_pod(term: Object, owner: Object, other_pod: Object) -> bool:
    namespaces = term.get("namespaces") or [meta.get_namespace(owner)]
    # An empty selector matches all namespaces.
    if term.get("namespaceSelector") == {}:
        namespaces = [meta.get_namespace(other_pod)]
    return meta.get_namespace(other_pod) in namespaces and selectors.matches(
        term.get("labelSelector"), selectors.get_labels(other_pod)
    )


def _check_inter_pod_affinity(pod: Object, node: Object, snapshot: SchedulerSnapshot) -> str | None:
    labels_by_node = {meta.get_name(n): selectors.get_labels(n) for n in snapshot.nodes}
    labels = selectors.get_labels(node)
    placed_pods = [
        (other_pod, labels_by_node[other_pod["spec"]["nodeName"]])
        for other_pod in snapshot.pods
        if other_pod["spec"].get("nodeName") in labels_by_node and not meta.is_finished(other_pod)
    ]
    for term in _get_required_terms(pod, "podAffinity"):
        key = term["topologyKey"]
        matching_node_labels = [
            host_labels for other_pod, host_labels in placed_pods if _term_selects_pod(term, pod, other_pod)
        ]
        # The first pod of a group with affinity to itself has no peer to join yet.
        is_first_match = not matching_node_labels and _term_selects_pod(term, pod, pod)
        if key not in labels or not (
            is_first_match or any(peer_labels.get(key) == labels[key] for peer_labels in matching_node_labels)
        ):
            return "node(s) didn't match pod affinity rules"
    for term in _get_required_terms(pod, "podAntiAffinity"):
        key = term["topologyKey"]
        if key in labels and any(
            _term_selects_pod(term, pod, peer) and peer_labels.get(key) == labels[key]
            for peer, peer_labels in placed_pods
        ):
            return "node(s) didn't match pod anti-affinity rules"
    for other_pod, host_labels in placed_pods:
        for term in _get_required_terms(other_pod, "podAntiAffinity"):
            key = term["topologyKey"]
            if (
                key in labels
                and host_labels.get(key) == labels[key]
                and _term_selects_pod(term, other_pod, pod)
            ):
                return "node(s) didn't satisfy existing pods anti-affinity rules"
    return None


def _check_topology_spread(pod: Object, node: Object, snapshot: SchedulerSnapshot) -> str | None:
    for rule in pod["spec"].get("topologySpreadConstraints") or ():
        if rule["whenUnsatisfiable"] != "DoNotSchedule":
            continue
        key = rule["topologyKey"]
        labels = selectors.get_labels(node)
        if key not in labels:
            return "node(s) didn't match pod topology spread constraints (missing required label)"
        eligible_nodes = [
            candidate
            for candidate in snapshot.nodes
            if key in selectors.get_labels(candidate) and _check_node_affinity(pod, candidate) is None
        ]
        counts = {selectors.get_labels(candidate)[key]: 0 for candidate in eligible_nodes}
        domain_by_node = {
            meta.get_name(candidate): selectors.get_labels(candidate)[key] for candidate in eligible_nodes
        }
        for other_pod in snapshot.pods:
            domain = domain_by_node.get(other_pod["spec"].get("nodeName", ""))
            if (
                domain is not None
                and meta.get_namespace(other_pod) == meta.get_namespace(pod)
                and not other_pod["metadata"].get("deletionTimestamp")
                and selectors.matches(rule.get("labelSelector"), selectors.get_labels(other_pod))
            ):
                counts[domain] += 1
        self_match = int(selectors.matches(rule.get("labelSelector"), selectors.get_labels(pod)))
        min_count = min(counts.values(), default=0)
        if counts.get(labels[key], 0) + self_match - min_count > rule["maxSkew"]:
            return "node(s) didn't match pod topology spread constraints"
    return None


def list_claim_keys(pod: Object) -> list[str]:
    """Return the ``namespace/name`` keys of a pod's PersistentVolumeClaims."""
    namespace = meta.get_namespace(pod)
    return [
        f"{namespace}/{volume['persistentVolumeClaim']['claimName']}"
        for volume in pod["spec"].get("volumes") or ()
        if "persistentVolumeClaim" in volume
    ]


def volume_fits(volume: Object, claim: Object) -> bool:
    """Return whether a volume is available to a claim and matches its class, modes, size and selector."""
    spec = volume["spec"]
    claim_spec = claim["spec"]
    if volume["metadata"].get("deletionTimestamp"):
        return False
    reference = spec.get("claimRef")
    if reference and (reference.get("namespace"), reference.get("name")) != (
        meta.get_namespace(claim),
        meta.get_name(claim),
    ):
        return False
    if reference and reference.get("uid") and reference["uid"] != claim["metadata"]["uid"]:
        return False
    if not reference and volume.get("status", {}).get("phase") not in ("Available", "Pending", None):
        return False
    if spec.get("storageClassName", "") != (claim_spec.get("storageClassName") or ""):
        return False
    if not set(claim_spec.get("accessModes") or ()) <= set(spec.get("accessModes") or ()):
        return False
    if spec.get("volumeMode", "Filesystem") != claim_spec.get("volumeMode", "Filesystem"):
        return False
    if claim_spec.get("selector") and not selectors.matches(
        claim_spec["selector"], selectors.get_labels(volume)
    ):
        return False
    size = meta.parse_quantity((claim_spec.get("resources") or {}).get("requests", {}).get("storage", 0))
    return meta.parse_quantity(spec["capacity"]["storage"]) >= size


def build_claim_ref(claim: Object) -> Object:
    """Build the ``claimRef`` that reserves a volume for a claim."""
    identity = {key: claim["metadata"][key] for key in ("namespace", "name", "uid", "resourceVersion")}
    return {"kind": "PersistentVolumeClaim", "apiVersion": "v1", **identity}


def is_claimed_by(volume: Object, claim: Object) -> bool:
    return bool((volume["spec"].get("claimRef") or {}).get("uid") == claim["metadata"]["uid"])


def waits_for_consumer(claim: Object, classes: Mapping[str, Object]) -> bool:
    """Return whether the claim's StorageClass delays binding until a pod is scheduled."""
    storage_class = classes.get(claim["spec"].get("storageClassName") or "")
    return storage_class is not None and storage_class.get("volumeBindingMode") == "WaitForFirstConsumer"


@dataclass(frozen=True)
class NodeFilterResult:
    """The reasons a node was rejected or, if there are none, the (claim key, volume name) pairs to bind."""

    reasons: tuple[str, ...]
    volumes: tuple[tuple[str, str], ...] = ()


def check_pod_claims(pod: Object, snapshot: SchedulerSnapshot) -> str | None:
    """Return the reason if a missing, terminating, lost or unbound claim rules out every node."""
    for key in list_claim_keys(pod):
        claim = snapshot.claims.get(key)
        if claim is None:
            return f'persistentvolumeclaim "{key.split("/")[1]}" not found'
        if claim["metadata"].get("deletionTimestamp"):
            return f'persistentvolumeclaim "{meta.get_name(claim)}" is being deleted'
        if claim.get("status", {}).get("phase") == "Lost":
            pv_name = claim["spec"].get("volumeName", "")
            return f'persistentvolumeclaim "{meta.get_name(claim)}" bound to non-existent persistentvolume "{pv_name}"'
        if not claim["spec"].get("volumeName") and not waits_for_consumer(claim, snapshot.classes):
            return "pod has unbound immediate PersistentVolumeClaims"
    return None


def _select_volumes(pod: Object, node: Object, snapshot: SchedulerSnapshot) -> NodeFilterResult:
    claims_by_volume: dict[str, str] = {}
    for key in list_claim_keys(pod):
        claim = snapshot.claims[key]
        name = claim["spec"].get("volumeName")
        if name:
            volume = snapshot.volumes.get(name)
            affinity = ((volume or {}).get("spec", {}).get("nodeAffinity") or {}).get("required")
            if volume is None:
                return NodeFilterResult(
                    ("node(s) unavailable due to one or more pvc(s) bound to non-existent pv(s)",)
                )
            if not matches_node_selector(affinity, node):
                return NodeFilterResult(("node(s) didn't match PersistentVolume's node affinity",))
            continue
        reserved_volumes = {
            volume_name: candidate
            for volume_name, candidate in snapshot.volumes.items()
            if is_claimed_by(candidate, claim)
        }
        available_volumes = [
            candidate
            for volume_name, candidate in sorted((reserved_volumes or snapshot.volumes).items())
            if volume_name not in claims_by_volume
            and volume_fits(candidate, claim)
            and matches_node_selector((candidate["spec"].get("nodeAffinity") or {}).get("required"), node)
        ]
        if not available_volumes:
            return NodeFilterResult(("node(s) didn't find available persistent volumes to bind",))
        smallest_volume = min(
            available_volumes,
            key=lambda candidate: meta.parse_quantity(candidate["spec"]["capacity"]["storage"]),
        )
        claims_by_volume[meta.get_name(smallest_volume)] = key
    return NodeFilterResult((), tuple((key, name) for name, key in claims_by_volume.items()))


def run_filters(pod: Object, node: Object, snapshot: SchedulerSnapshot) -> NodeFilterResult:
    """Run the filters for one node in kube-scheduler's order and report the first rejection."""
    for reason in (_check_taints(pod, node), _check_node_affinity(pod, node)):
        if reason is not None:
            return NodeFilterResult((reason,))
    shortages = _check_resources(pod, node, snapshot)
    if shortages:
        return NodeFilterResult(tuple(shortages))
    volume_result = _select_volumes(pod, node, snapshot)
    if volume_result.reasons:
        return volume_result
    for reason in (
        _check_topology_spread(pod, node, snapshot),
        _check_inter_pod_affinity(pod, node, snapshot),
    ):
        if reason is not None:
            return NodeFilterResult((reason,))
    return volume_result


def format_scheduling_failure(node_count: int, problem: str) -> str:
    """The FailedScheduling message: ``0/6 nodes are available: 3 node(s) ..., 3 node(s) ....``."""
    if not problem:
        return "no nodes available to schedule pods."
    prefix = f"0/{node_count} nodes are available:"
    return f"{prefix} {problem}. preemption: {prefix} {node_count} Preemption is not helpful for scheduling."
