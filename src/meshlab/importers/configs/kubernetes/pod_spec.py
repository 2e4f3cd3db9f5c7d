"""Convert a pod spec to the requests and scheduling constraints of a workload."""

from collections.abc import Iterator
from typing import Any

from meshlab.base.parsing.coercion import as_mapping, as_mappings, as_string, as_strings, dig
from meshlab.importers.configs.kubernetes.objects import (
    Index,
    parse_count,
    parse_quantity,
    require_resolved,
)
from meshlab.importers.snapshot.revisions import iter_containers
from meshlab.model.constraints import (
    TOPOLOGY_KEYS,
    Container,
    ContainerType,
    PodAffinity,
    TopologySpread,
    format_selector,
    parse_selector,
    tolerates,
)
from meshlab.model.scheduling.requests import pod_requests

Spec = dict[str, Any]
REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
PREFERRED = "preferredDuringSchedulingIgnoredDuringExecution"
_SHORT_TOPOLOGY = {label: name for name, label in TOPOLOGY_KEYS.items()}
_SYSTEM_PRIORITIES = {"system-cluster-critical": 2_000_000_000, "system-node-critical": 2_000_001_000}
_UNREACHABLE = "node.kubernetes.io/unreachable:NoExecute"


def apply_admission_defaults(spec: Spec, namespace: str, index: Index) -> Spec:
    """Return a template's spec after the LimitRanger, RuntimeClass and Priority admission plugins."""
    defaults: dict[str, Any] = {}
    default_limits: dict[str, Any] = {}
    for limit_range in reversed(index.get_records("LimitRange", namespace)):
        for limit in as_mappings(limit_range.get("spec", "limits")):
            if limit.get("type") == "Container":
                # The API server defaults `default` from `max`, and `defaultRequest` from `default`, then `min`.
                for key in ("min", "max", "default", "defaultRequest"):
                    defaults |= as_mapping(limit.get(key))
                default_limits |= as_mapping(limit.get("max")) | as_mapping(limit.get("default"))
    spec = dict(spec)
    for key in ("containers", "initContainers"):
        spec[key] = [
            {
                **entry,
                "resources": {
                    "requests": defaults | _get_requested_amounts(entry),
                    "limits": default_limits | as_mapping(dig(entry, "resources", "limits")),
                },
            }
            for entry in as_mappings(spec.get(key))
        ]
    if runtime := index.find("RuntimeClass", "", spec.get("runtimeClassName")):
        spec.setdefault("overhead", runtime.get("overhead", "podFixed"))
        spec["nodeSelector"] = as_mapping(spec.get("nodeSelector")) | as_mapping(
            runtime.get("scheduling", "nodeSelector")
        )
        spec["tolerations"] = as_mappings(spec.get("tolerations")) + as_mappings(
            runtime.get("scheduling", "tolerations")
        )
    name = as_string(spec.get("priorityClassName"))
    for entry in index.get_records("PriorityClass"):
        if entry.name == name or (not name and entry.get("globalDefault")):
            spec |= {"priority": entry.get("value"), "preemptionPolicy": entry.get("preemptionPolicy")}
    return spec


def _get_requested_amounts(pod_or_container: Spec) -> dict[str, Any]:
    limits_and_requests = (
        *as_mapping(dig(pod_or_container, "resources", "limits")).items(),
        *as_mapping(dig(pod_or_container, "resources", "requests")).items(),
    )
    return {name: value for name, value in limits_and_requests if value is not None}


def requests(spec: Spec) -> dict[str, Any]:
    """Return the effective requests of one pod as workload fields; raise ValueError for an invalid quantity."""
    for pod_or_container in (spec, *iter_containers(spec)):
        for value in _get_requested_amounts(pod_or_container).values():
            parse_quantity(value)
    total = dict(pod_requests(spec))
    return {
        "cores": round(total.pop("cpu", 0.0), 3),
        "memory": total.pop("memory", 0.0),
        "ephemeral_storage": total.pop("ephemeral-storage", 0.0),
        "extended_resources": tuple(sorted((name, value) for name, value in total.items() if value)),
    }


def with_allocated_resources(spec: Spec, status: Spec) -> Spec:
    """Return a pod's spec with the requests that kube-scheduler counts during an in-place resize.

    These are the largest of the desired, allocated and actual requests. An infeasible resize is ignored.
    """
    is_infeasible = any(
        entry.get("reason") == "Infeasible" for entry in as_mappings(status.get("conditions"))
    )
    for key, status_key in (("containers", "containerStatuses"), ("initContainers", "initContainerStatuses")):
        states = {as_string(state.get("name")): state for state in as_mappings(status.get(status_key))}
        containers = list(as_mappings(spec.get(key))) if states else []
        for position, container in enumerate(containers):
            state = states.get(as_string(container.get("name")), {})
            resources = as_mapping(container.get("resources"))
            desired = as_mapping(resources.get("requests"))
            held = [
                *as_mapping(state.get("allocatedResources")).items(),
                *as_mapping(dig(state, "resources", "requests")).items(),
            ]
            if any(desired.get(name) != amount for name, amount in held):
                held += [] if is_infeasible else desired.items()
                largest = dict(sorted(held, key=lambda pair: parse_quantity(pair[1])))
                containers[position] = container | {"resources": resources | {"requests": desired | largest}}
                spec = spec | {key: containers}
    return spec


def list_containers(spec: Spec) -> tuple[Container, ...]:
    """Return the named containers in the order in which they start, and then any pod-level resources."""
    entries: list[tuple[ContainerType, Spec]] = [
        ("sidecar" if entry.get("restartPolicy") == "Always" else "init", entry)
        for entry in as_mappings(spec.get("initContainers"))
    ]
    entries += [("app", entry) for entry in as_mappings(spec.get("containers"))]
    if _get_requested_amounts(spec):
        entries.append(("pod", {"name": "(pod)", "resources": spec["resources"]}))
    containers = []
    for container_type, entry in entries:
        if name := as_string(entry.get("name")):
            # A missing pod-level request defaults to the containers' sum, not to the limit.
            requested = (
                dig(entry, "resources", "requests")
                if container_type == "pod"
                else _get_requested_amounts(entry)
            )
            cores, memory, cpu_limit, memory_limit = (
                round(parse_quantity(dig(amounts, resource)), 3)
                for amounts in (requested, dig(entry, "resources", "limits"))
                for resource in ("cpu", "memory")
            )
            containers.append(Container(name, cores, memory, cpu_limit, memory_limit, container_type))
    return tuple(containers)


def convert_selector(value: Any) -> str:
    """Return a label selector or node selector term as text; raise ValueError if it is invalid."""
    labels = {
        k: str(v).lower() if isinstance(v, bool) else "" if v is None else v
        for k, v in as_mapping(dig(value, "matchLabels")).items()
    }
    formatted: str = require_resolved(format_selector(as_mapping(value) | {"matchLabels": labels}))
    parse_selector(formatted)
    return formatted


def parse_constraints(spec: Spec) -> dict[str, Any]:
    """Return the workload fields that restrict where a pod runs and when it is evicted."""
    terms = as_mappings(dig(spec, "affinity", "nodeAffinity", REQUIRED, "nodeSelectorTerms"))
    priority = require_resolved(spec.get("priority")) or _SYSTEM_PRIORITIES.get(
        as_string(spec.get("priorityClassName")), 0
    )
    return {
        "node_selector": convert_selector({"matchLabels": spec.get("nodeSelector")}).strip("*"),
        "node_affinity": tuple(convert_selector(term) for term in terms if term),
        "affinity": tuple(_pod_affinity(dig(spec, "affinity", "podAffinity"))),
        "anti_affinity": tuple(_pod_affinity(dig(spec, "affinity", "podAntiAffinity"))),
        "spread": tuple(_spread(spec)),
        "host_ports": tuple(dict.fromkeys(_host_ports(spec))),
        "priority": int(priority),
        "preempts": spec.get("preemptionPolicy") != "Never",
        "grace_period": float(parse_count(spec.get("terminationGracePeriodSeconds"), 0)),
        **_tolerations(spec),
    }


def _topology(term: Spec) -> str:
    key: str = require_resolved(as_string(term.get("topologyKey")))
    if not key:
        raise ValueError("`topologyKey` is missing")
    return _SHORT_TOPOLOGY.get(key, key)


def _pod_affinity(rules: Any) -> Iterator[PodAffinity]:
    terms = [(term, True) for term in as_mappings(dig(rules, REQUIRED))]
    terms += [
        (as_mapping(entry.get("podAffinityTerm")), False) for entry in as_mappings(dig(rules, PREFERRED))
    ]
    for term, required in terms:
        if term.get("labelSelector") is None:  # matches no pod
            continue
        namespaces = as_strings(term.get("namespaces"))
        if term.get("namespaceSelector") is not None:
            requirements = parse_selector(convert_selector(term["namespaceSelector"]))
            selected_namespaces = [
                name
                for entry in requirements
                if entry[:2] == ("kubernetes.io/metadata.name", "In")
                for name in entry.values
            ]
            namespaces = [*namespaces, *selected_namespaces] if selected_namespaces else ["*"]
        yield PodAffinity(
            _topology(term), convert_selector(term["labelSelector"]), tuple(namespaces), required
        )


def _spread(spec: Spec) -> Iterator[TopologySpread]:
    for term in as_mappings(spec.get("topologySpreadConstraints")):
        if term.get("labelSelector") is not None:
            pod_selector = convert_selector(term["labelSelector"])
            yield TopologySpread(
                _topology(term),
                "" if pod_selector == "*" and term.get("matchLabelKeys") else pod_selector,
                max_skew=parse_count(term.get("maxSkew"), 1),
                min_domains=parse_count(term.get("minDomains"), 1),
                required=term.get("whenUnsatisfiable") != "ScheduleAnyway",
                honor_node_affinity=term.get("nodeAffinityPolicy") != "Ignore",
                honor_taints=term.get("nodeTaintsPolicy") == "Honor",
            )


def _host_ports(spec: Spec) -> Iterator[str]:
    sidecars = [
        entry for entry in as_mappings(spec.get("initContainers")) if entry.get("restartPolicy") == "Always"
    ]
    for container in (*as_mappings(spec.get("containers")), *sidecars):
        for port in as_mappings(container.get("ports")):
            number = port.get("hostPort") or (port.get("containerPort") if spec.get("hostNetwork") else 0)
            if parse_count(number, 0):
                address = require_resolved(as_string(port.get("hostIP")))
                protocol = as_string(port.get("protocol")) or "TCP"
                endpoint = f"{address}:{number}" if address else number
                yield f"{endpoint}/{protocol}".lower().removesuffix("/tcp")


def _tolerations(spec: Spec) -> dict[str, Any]:
    permanent_tolerations: list[str] = []
    delays = []
    for entry in as_mappings(spec.get("tolerations")):
        key, value, effect = (
            require_resolved(as_string(entry.get(name))) for name in ("key", "value", "effect")
        )
        formatted = f"{key}={value}" if key and entry.get("operator") != "Exists" else key or "*"
        formatted += f":{effect}" if effect else ""
        tolerates_unreachable = tolerates([formatted], _UNREACHABLE)
        if entry.get("tolerationSeconds") is None:
            permanent_tolerations.append(formatted)
        elif tolerates_unreachable:
            delays.append(max(0.0, float(require_resolved(entry["tolerationSeconds"]))))
    return {
        "tolerations": tuple(dict.fromkeys(permanent_tolerations)),
        "eviction_delay": next(iter(delays), 300.0),  # Kubernetes' default tolerationSeconds
    }
