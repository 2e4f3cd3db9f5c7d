"""Convert Kubernetes controllers and pods to workloads, with their volumes, autoscalers and disruption budgets.

Each workload is assembled in a mutable draft. Its gaps are "field: reason" notes on values that had to be assumed.
"""

import re
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from itertools import count as numbers
from typing import Any

from meshlab.base.parsing.coercion import as_mapping, as_mappings, as_string, dig
from meshlab.importers.configs.kubernetes import pod_spec
from meshlab.importers.configs.kubernetes.budgets import apply_budgets
from meshlab.importers.configs.kubernetes.chain_replicas import apply_pinned_machine, merge_replicas
from meshlab.importers.configs.kubernetes.controllers import PodSet
from meshlab.importers.configs.kubernetes.dependencies import apply_dependencies
from meshlab.importers.configs.kubernetes.drafts import UNRESOLVED_REASON, WorkloadDraft
from meshlab.importers.configs.kubernetes.nodes import node_labels, node_taints
from meshlab.importers.configs.kubernetes.objects import (
    Index,
    UnresolvedVariableError,
    format_location,
    get_labels,
    parse_count,
    report_malformed,
)
from meshlab.importers.configs.kubernetes.platform import apply_software
from meshlab.importers.configs.kubernetes.readiness import apply_readiness
from meshlab.importers.configs.kubernetes.request_rules import apply_request_rules
from meshlab.importers.configs.kubernetes.software import (
    detect_chain_network,
    detect_profile,
    snapshot_interval,
)
from meshlab.importers.configs.kubernetes.storage import PodVolume, Storage
from meshlab.importers.configs.kubernetes.webhooks import apply_webhooks
from meshlab.importers.configs.normalize import normalize_labels, normalize_name
from meshlab.importers.partial_spec import PartialComponent
from meshlab.importers.snapshot import Detail, Record
from meshlab.model.components import Application, Workload
from meshlab.model.constraints import Volume, matches_selector, parse_selector, tolerates
from meshlab.model.imported_chains import describe_lost_role
from meshlab.model.platform.profiles import ProfileRegistry

_HOSTNAME = "kubernetes.io/hostname"
_GENERATED_LABEL_PATTERN = re.compile(
    r"hash$|chart$|version$|managed-by$|generation$|uid$|pod-name$|pod-index$|^heritage$"
)
_DEFAULTS = Application(name="")
_SELECTING_FIELDS = ("affinity", "anti_affinity", "spread", "webhooks")
_PROFILE_SIZES = ("cores", "memory", "storage", "volume", "grace_period", "image")
"""Kept even at their defaults, so that they are not filled in from the reference cluster."""


def import_workloads(index: Index, groups: list[PodSet]) -> list[PartialComponent]:
    """Return a component for each workload. Environment values, arguments and annotations are never copied."""
    converter = _Converter(index)
    drafts: list[WorkloadDraft] = []
    for group in groups:
        with report_malformed(group.source):
            drafts += converter.build_drafts(group)
    drafts = merge_replicas(drafts)
    apply_budgets(index, drafts)
    apply_webhooks(index, drafts)
    names = list(_generate_unique_names(drafts))
    apply_dependencies(index, drafts, names)
    rules = (rule for draft in drafts for key in _SELECTING_FIELDS for rule in draft.fields.get(key, ()))
    selector_keys = {requirement.key for rule in rules for requirement in parse_selector(rule.selector)}
    components = []
    main_names: dict[int, str] = {}
    for draft, name in zip(drafts, names, strict=True):
        main_name = main_names.setdefault(id(draft.group), name)
        if main_name != name and not draft.profile and draft.group.controller != "job":
            draft.fields["part_of"] = main_name
        labels = {
            k: v
            for k, v in draft.labels.items()
            if k in selector_keys or not _GENERATED_LABEL_PATTERN.search(k)
        }
        fields = draft.fields | {"labels": normalize_labels(labels)}
        always_kept = ("replicas", *(_PROFILE_SIZES if "role" in fields else ()))
        values = {
            key: value
            for key, value in fields.items()
            if key in always_kept or value != getattr(_DEFAULTS, key)
        }
        kind = Workload if "role" in fields else Application
        ids = {"controller": normalize_name(draft.group.name), "profile": draft.profile}
        where, gaps = format_location(draft.group.source), tuple(dict.fromkeys(draft.gaps))
        components.append(PartialComponent(kind, name, values, where, gaps, ids=ids))
    return components


def _generate_unique_names(drafts: list[WorkloadDraft]) -> Iterator[str]:
    namespaces = Counter(name for _, name in {(draft.group.namespace, draft.group.name) for draft in drafts})
    used_names: set[str] = set()
    for draft in drafts:
        group = draft.group
        name = (
            normalize_name(group.name if namespaces[group.name] == 1 else f"{group.namespace}-{group.name}")
            or "pods"
        )
        if draft.fields.get("role") == "vault":
            name = "vault-server"
        if name in used_names:
            name = next(candidate for n in numbers(2) if (candidate := f"{name[:56]}-{n}") not in used_names)
        used_names.add(name)
        yield name


class _Converter:
    def __init__(self, index: Index) -> None:
        self.index = index
        self.registry = ProfileRegistry()
        self.storage = Storage(index, self.registry)
        self.nodes = {
            normalize_name(node.name): (node_labels(node), node_taints(node))
            for node in index.get_records("Node")
        }
        self.counted_claims: set[tuple[str, str]] = set()
        self.has_vault = False
        self._last_size: tuple[list[Any], tuple[Any, ...]] = [], ()
        self.autoscalers = {
            (
                as_string(record.get("spec", "scaleTargetRef", "kind")) or "Deployment",
                record.namespace,
                as_string(record.get("spec", "scaleTargetRef", "name")),
            ): record
            for record in (*index.get_records("ScaledObject"), *index.get_records("HorizontalPodAutoscaler"))
        }

    def build_drafts(self, group: PodSet) -> list[WorkloadDraft]:
        """Return the workloads of a controller: one, unless its pods have different requests."""
        template = pod_spec.apply_admission_defaults(
            as_mapping(dig(group.spec, "template", "spec")), group.namespace, self.index
        )
        from_template = self._prefers_template(group)
        if from_template:
            labels = dict(normalize_labels(dig(group.spec, "template", "metadata", "labels")))
            is_from_describe = group.pods and group.source.detail == Detail.DESCRIBED
            spec = self._with_reported_requests(template, group.pods[0]) if is_from_describe else template
            drafts = [WorkloadDraft(group, group.pods, spec, labels)]
        else:
            drafts = self._split_by_requests(group)
        for draft in drafts:
            draft.fields |= {
                "controller": group.controller,
                "namespace": normalize_name(group.namespace) or "default",
                "replicas": len(draft.pods),
                "machines": tuple(normalize_name(pod.node) for pod in draft.pods if pod.node),
            }
            _read_spec(draft, group.source.detail if from_template else draft.pods[0].detail)
        scaler = self.autoscalers.get((group.kind, group.namespace, group.name))
        self._apply_replica_count(drafts[0], scaler, from_template)
        if group.owner and group.pods and group.owner.detail == Detail.FULL and not group.owner.live:
            pod = group.pods[0]
            if pod.detail > Detail.TABLE and _size(template) != _size(pod.pod_spec):
                chosen_source = "manifest" if from_template else "pods"
                drafts[0].gaps.append(
                    f"conflict: the manifest and the pods have different requests; using the {chosen_source}"
                )
        for draft in drafts:
            if group.controller == "daemonset" and draft.pods and not from_template:
                self._restore_daemonset_affinity(draft, drafts, template)
            elif draft.fields["machines"] and group.controller != "daemonset":
                draft.fields["unscheduled"] = draft.fields["replicas"] - len(draft.fields["machines"])
            if from_template and (node := normalize_name(as_string(template.get("nodeName")))):
                draft.fields["node_affinity"] = (f"{_HOSTNAME}={self._hostname(node)}",)
            apply_request_rules(self.index, draft, template, scaler)
            if not from_template:
                _apply_newer_template(draft, template)
            apply_readiness(self.index.snapshot, draft)
            apply_pinned_machine(draft)
            self._apply_profile(draft)
            self._apply_volumes(draft, from_template)
        apply_software(drafts, self.registry)
        return drafts

    def _prefers_template(self, group: PodSet) -> bool:
        """Pods show injected sidecars and resizes, so they win unless a manifest was given before them."""
        if not group.owner or not group.pods:
            return not group.pods
        owner = group.owner
        pod = group.pods[0]
        position = self.index.position
        manifest_came_first = (
            not owner.live and owner.file != pod.file and position[owner.key] < position[pod.key]
        )
        return owner.detail > pod.detail or (
            manifest_came_first and owner.detail == pod.detail == Detail.FULL
        )

    def _with_reported_requests(self, spec: dict[str, Any], pod: Record) -> dict[str, Any]:
        """A pod's description omits overhead and restart policies; its node's description includes their effect."""
        requests = self.index.reported_requests.get(pod.key, {}) | as_mapping(
            dig(spec, "resources", "requests")
        )
        return spec | {"resources": {"requests": requests}}

    def _split_by_requests(self, group: PodSet) -> list[WorkloadDraft]:
        by_size: dict[Any, WorkloadDraft] = {}
        for pod in sorted(group.pods, key=lambda pod: -pod.detail):
            spec = pod.pod_spec
            labels = get_labels(pod)
            if pod.detail == Detail.DESCRIBED:
                spec = self._with_reported_requests(spec, pod)
            elif not pod.live:
                spec = pod_spec.apply_admission_defaults(spec, group.namespace, self.index)
            else:
                spec = pod_spec.with_allocated_resources(spec, pod.status)
            size = next(iter(by_size), ()) if pod.detail == Detail.TABLE else self._cached_size(spec)
            draft = by_size.setdefault(size, WorkloadDraft(group, [], spec, labels))
            draft.pods.append(pod)
            draft.labels = dict(draft.labels.items() & labels.items())
        drafts = sorted(by_size.values(), key=lambda draft: -len(draft.pods))
        if len(drafts) > 1 and detect_profile(drafts[0].spec)[0] == "vault":  # one Raft group cannot be split
            largest = max(drafts, key=lambda draft: _size(draft.spec)[1:2])  # By memory
            gap = "variants: the pods have different requests; using those of the largest"
            return [WorkloadDraft(group, group.pods, largest.spec, largest.labels, gaps=[gap])]
        for draft in drafts if len(drafts) > 1 else ():
            draft.gaps.append(
                f"variants: the pods of {normalize_name(group.name)} have different requests; "
                "each size is listed separately"
            )
        return drafts

    def _cached_size(self, spec: dict[str, Any]) -> tuple[Any, ...]:
        """Replicas follow each other and repeat their resources, so the last result is kept."""
        inputs = [spec.get("resources"), spec.get("overhead")]
        for key in ("containers", "initContainers"):
            containers = as_mappings(spec.get(key))
            inputs.append([(entry.get("resources"), entry.get("restartPolicy")) for entry in containers])
        if inputs != self._last_size[0]:
            self._last_size = inputs, _size(spec)
        return self._last_size[1]

    def _apply_replica_count(self, draft: WorkloadDraft, scaler: Record | None, from_template: bool) -> None:
        """Apply the controller's replica count and its autoscaler's range."""
        group = draft.group
        running_count = len(draft.group.pods)
        if group.controller == "daemonset" or (group.controller == "job" and running_count):
            draft.fields["replicas"] = len(draft.pods) or 1
            parallelism = group.spec.get("replicas")
            if group.kind == "CronJob" and isinstance(parallelism, int) and parallelism > running_count:
                draft.fields["max_replicas"] = parallelism
            return
        desired = running_count or 1
        try:
            desired = parse_count(group.spec.get("replicas"), desired)
            # An HPA leaves a workload at zero replicas alone, whereas KEDA starts it again.
            if scaler and (desired or "ScaledObject" in (scaler.kind, (scaler.owner or scaler.key)[0])):
                spec = as_mapping(scaler.get("spec"))
                # KEDA defaults to between 0 and 100 replicas; an HPA's minimum defaults to 1.
                low = parse_count(
                    spec.get("minReplicas", spec.get("minReplicaCount")), int(scaler.kind != "ScaledObject")
                )
                high = parse_count(spec.get("maxReplicas", spec.get("maxReplicaCount")), 100)
                desired = min(max(desired, running_count, low), high) if desired else 0
                draft.fields["max_replicas"] = max(0, high - (running_count - len(draft.pods)))
                draft.gaps.append(f"autoscaling: scales from {low} to {high} replicas; counting {desired}")
        except UnresolvedVariableError:
            draft.gaps.append(f"replicas: {UNRESOLVED_REASON}; assuming {desired}")
        if from_template:
            draft.fields |= {"replicas": desired, "machines": draft.fields["machines"][:desired]}
        else:
            draft.fields["replicas"] += max(0, desired - running_count)
        if group.is_between_runs:
            draft.fields |= {"replicas": 0, "max_replicas": desired}
        elif group.controller == "job":
            draft.gaps.append("schedule: a job runs only at times; counted as running")

    def _hostname(self, node: str) -> str:
        return self.nodes[node][0][_HOSTNAME] if node in self.nodes else node

    def _restore_daemonset_affinity(
        self, draft: WorkloadDraft, drafts: list[WorkloadDraft], template: dict[str, Any]
    ) -> None:
        """Restore the node affinity, which the DaemonSet controller replaces with the name of each pod's node."""
        fields = draft.fields
        owner = draft.group.owner
        draft_nodes = set(fields["machines"])
        if draft is not drafts[0]:
            fields["node_affinity"] = (
                f"{_HOSTNAME} in ({', '.join(sorted(map(self._hostname, draft_nodes)))})",
            )
            return
        excluded = {node for other in drafts[1:] for node in other.fields["machines"]}
        terms: tuple[str, ...] = ()
        if owner and owner.detail == Detail.FULL:
            terms = pod_spec.parse_constraints(template)["node_affinity"]
        elif len(draft_nodes) == len(draft.pods):
            excluded |= {
                name
                for name, (labels, taints) in self.nodes.items()
                if name not in draft_nodes
                and matches_selector(fields.get("node_selector", ""), labels)
                and all(
                    "Prefer" in taint or tolerates(fields.get("tolerations", ()), taint) for taint in taints
                )
            }
        if excluded:
            rule = f"{_HOSTNAME} notin ({', '.join(sorted(map(self._hostname, excluded)))})"
            terms = tuple(f"{term}, {rule}" for term in terms) or (rule,)
        fields["node_affinity"] = terms

    def _apply_profile(self, draft: WorkloadDraft) -> None:
        fields = draft.fields
        role, fields["image"] = detect_profile(draft.spec)
        if not role or not fields["replicas"] or draft.group.controller in ("job", "daemonset"):
            return
        draft.profile = role
        network = detect_chain_network(role, draft.spec)
        if role == "vault" and self.has_vault:
            reason = "only one Vault cluster can have the profile"
        elif len(fields["machines"]) != fields["replicas"]:
            reason = f"the {role} profile needs the node of every pod"
        else:
            fields |= {"role": role, "storage": 0.0, "volume": "local"}
            if network:
                fields["chain_network"] = network
            self.has_vault |= role == "vault"
            return
        draft.gaps += describe_lost_role(reason, network, role)
        if role == "vault":
            fields["min_ready"] = fields["replicas"] // 2 + 1
            draft.gaps.append("min-ready: assuming Raft storage, which needs a majority of the pods")

    def _apply_volumes(self, draft: WorkloadDraft, from_template: bool) -> None:
        group = draft.group
        fields = draft.fields
        specs = [draft.spec] if from_template else [pod.pod_spec for pod in draft.pods]
        by_name: dict[str, list[PodVolume]] = {}
        templates = self.storage.size_templates(
            group.name, group.namespace, group.spec.get("volumeClaimTemplates")
        )
        for spec in specs:
            for claim in self.storage.claims(spec, group.namespace, templates):
                by_name.setdefault(claim.name, []).append(claim)
        if group.controller in ("deployment", "statefulset") and "role" not in fields:
            for host_path in self.storage.find_host_paths(draft.spec):
                by_name.setdefault(host_path.name, [host_path])
        volumes = {name: self._build_volume(draft, claims, from_template) for name, claims in by_name.items()}
        if fields.get("role") == "vault":
            if "audit" in volumes:
                fields["audit_storage"] = volumes.pop("audit").size
            interval_s = snapshot_interval(draft.spec)
            if interval_s and "snapshots" in volumes and volumes["snapshots"].size:
                fields |= {"snapshot_storage": volumes.pop("snapshots").size, "snapshot_every": interval_s}
        per_pod_volumes = [
            volume for volume in volumes.values() if (volume.size or "role" in fields) and not volume.shared
        ]
        if data_volume := max(
            per_pod_volumes, key=lambda volume: (volume.name == "data", volume.size), default=None
        ):
            fields |= {"storage": data_volume.size, "volume": volumes.pop(data_volume.name).type}
            fields |= {"storage_driver": data_volume.driver, "storage_replicas": data_volume.replicas}
            fields["storage_medium"] = data_volume.medium
        fields["extra_volumes"] = tuple(volumes.values())

    def _build_volume(self, draft: WorkloadDraft, claims: list[PodVolume], from_template: bool) -> Volume:
        largest = max(claims, key=lambda claim: claim.size)
        fields = draft.fields
        size = largest.size
        key = (draft.group.namespace, largest.claim)
        draft.gaps += largest.gaps
        if len({claim.size for claim in claims}) > 1:
            draft.gaps.append(
                f"storage: volume {largest.name} differs in size between pods; using the largest"
            )
        is_single_claim = bool(largest.claim) and all(claim.claim == largest.claim for claim in claims)
        per_pod = len(claims) == 1 and not from_template and draft.group.controller == "statefulset"
        has_several_pods = fields["replicas"] > 1 or draft.group.controller == "daemonset"
        shared = is_single_claim and has_several_pods and not per_pod
        if is_single_claim and key in self.counted_claims:
            size = 0.0
            shared = True
            draft.gaps.append(
                f"shared-claim: the size of {normalize_name(largest.claim)} is counted at its first user"
            )
        elif fields["replicas"]:
            self.counted_claims.add(key)
        if largest.nodes and is_single_claim and not fields["machines"]:
            terms = fields.get("node_affinity") or ("",)
            fields["node_affinity"] = tuple(
                f"{pod_term}, {volume_term}".lstrip(", ")
                for pod_term in terms
                for volume_term in largest.nodes
            )
        return Volume(
            largest.name, size, largest.type, shared, largest.driver, largest.replicas, largest.medium
        )


def _size(spec: dict[str, Any]) -> tuple[Any, ...]:
    """Return a pod's CPU, memory, ephemeral storage and extended requests; empty if one is a variable."""
    try:
        return tuple(pod_spec.requests(spec).values())
    except UnresolvedVariableError:
        return ()


def _apply_newer_template(draft: WorkloadDraft, template: dict[str, Any]) -> None:
    """A replacement pod is created from the template, so its larger requests and its node rules apply."""
    owner = draft.group.owner
    if not (owner and owner.live and owner.detail == Detail.FULL) or draft.group.controller == "job":
        return
    fields = draft.fields
    with suppress(UnresolvedVariableError):
        requests = pod_spec.requests(template)
        extended = dict(fields["extended_resources"])
        for name, amount in requests.pop("extended_resources"):
            extended[name] = max(amount, extended.get(name, 0.0))
        newer = {key: max(amount, fields[key]) for key, amount in requests.items()}
        newer["extended_resources"] = tuple(sorted(extended.items()))
        if draft.group.controller != "daemonset":
            # Admission may have added to the pod's rules, so only those that the template states are replaced.
            selector = as_mapping(draft.spec.get("nodeSelector")) | as_mapping(template.get("nodeSelector"))
            rules = pod_spec.parse_constraints(template | {"nodeSelector": selector})
            newer |= {key: rules[key] for key in ("node_selector", "node_affinity") if rules[key]}
        if changed := [key.replace("_", "-") for key, value in newer.items() if value != fields.get(key)]:
            fields |= newer
            draft.gaps.append(
                f"template: using the template's {', '.join(changed)}, which a replacement pod gets"
            )


def _read_spec(draft: WorkloadDraft, detail: Detail) -> None:
    unknown_reason = (
        "a kubectl table shows no requests; export with `-o json`" if detail == Detail.TABLE else ""
    )
    try:
        draft.fields |= pod_spec.requests(draft.spec)
    except UnresolvedVariableError:
        draft.fields |= pod_spec.requests({})
        unknown_reason = f"{UNRESOLVED_REASON}; the request is unknown"
    draft.gaps += [f"{name}: {unknown_reason}" for name in ("cores", "memory") if unknown_reason]
    try:
        draft.fields |= pod_spec.parse_constraints(draft.spec)
    except UnresolvedVariableError:
        draft.gaps.append(f"affinity: {UNRESOLVED_REASON}; scheduling constraints were not imported")
    if detail < Detail.FULL:
        is_described = detail == Detail.DESCRIBED
        missing = "affinity or topology spread" if is_described else "scheduling constraints or volumes"
        draft.gaps.append(
            f"affinity: no {missing} can be read from this kubectl output; export with `-o json`"
        )
    if detail < Detail.DESCRIBED and not draft.group.owner:
        draft.gaps.append("controller: inferred from the pod names")
    name = as_string(draft.spec.get("priorityClassName"))
    if name and draft.spec.get("priority") is None and not draft.fields.get("priority"):
        draft.gaps.append(f"priority: PriorityClass {normalize_name(name)} was not imported; assuming 0")
    if not draft.pods and draft.group.source.kind in ("Prometheus", "Alertmanager"):
        draft.gaps.append("sidecars: containers and default requests that the operator adds are not counted")
    runtime = as_string(draft.spec.get("runtimeClassName"))
    if runtime and "overhead" not in draft.spec and not (draft.pods and detail == Detail.FULL):
        draft.gaps.append(
            f"overhead: RuntimeClass {normalize_name(runtime)} may add overhead to the requests"
        )
    if draft.spec.get("resourceClaims"):
        draft.gaps.append("resource-claims: dynamic resource allocation is not modelled")
