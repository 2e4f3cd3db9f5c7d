"""Checks of the chains' Services and of the names that are derived for them. They need the built topology."""

import re
from collections.abc import Iterator

from meshlab.model.components import Workload
from meshlab.model.platform.chain_data import find_files_folder
from meshlab.model.platform.chain_names import MAX_NAME_LENGTH, get_pod_name, name_replicas
from meshlab.model.platform.chain_service import EXTERNAL_SUFFIX, ChainService, group_workloads
from meshlab.model.spec.schemas.cluster import Spec
from meshlab.model.spec.validation.violation import SpecViolation
from meshlab.model.topology import Topology

_LABEL = r"[a-z0-9]([-a-z0-9]*[a-z0-9])?"
_NAME_RULES = {
    "StatefulSet": (_LABEL, MAX_NAME_LENGTH, "lowercase letters, digits and inner '-'"),
    "Service": (rf"(?=[a-z]){_LABEL}", 63, "lowercase letters, digits and inner '-', starting with a letter"),
    "PodDisruptionBudget": (rf"{_LABEL}(\.{_LABEL})*", 253, "lowercase letters, digits and inner '-' or '.'"),
    "label value": (r".*[A-Za-z0-9]", 63, "characters, ending with a letter or digit"),
}
"""By kind, the pattern of a name, its greatest length, and the rule in words."""


def check_chain_services(spec: Spec, topology: Topology) -> Iterator[SpecViolation]:
    """A Service has the replicas that it needs, and each of its objects has a valid name of its own."""
    positions = {workload.name: position for position, workload in enumerate(spec.workloads)}
    owners: dict[tuple[str, str], str] = {}
    for service in group_workloads(topology.workloads, find_files_folder(topology.origin)):
        for workload in service.workloads:
            path = ("workloads", positions[workload.name])
            if workload.min_ready > max(service.replica_count, 1):
                message = (
                    f"`min-ready` of {workload.name} is {workload.min_ready}, which exceeds its Service's replica count"
                    f" of {service.replica_count}"
                )
                yield SpecViolation((*path, "min-ready"), message, "lower `min-ready`")
            if workload.extra_ports not in ((), service.extra_ports):
                message = f"{workload.name} has other `extra-ports` than another workload of the Service {service.name}"
                yield SpecViolation(
                    (*path, "extra-ports"), message, "list the same ones in the same order, or none"
                )
            for kind, name in _iter_derived_names(service, workload):
                if problem := _describe_problem(kind, name, owners.get((kind, name), "")):
                    key, hint = "name", "rename the workload"
                    if kind == "StatefulSet" and workload.replica_names:
                        key, hint = "replica-names", "choose another name in `replica-names`"
                    yield SpecViolation(
                        (*path, key), f"{workload.name} needs the {kind} {name}, {problem}", hint
                    )
                    break
                owners[kind, name] = workload.name


def _iter_derived_names(service: ChainService, workload: Workload) -> Iterator[tuple[str, str]]:
    """Yield the kind and the name of what meshlab deploys for a workload."""
    if not (workload.is_designed_chain and workload.machines):
        return
    for replica in name_replicas(workload).values():
        yield "StatefulSet", replica
        for volume in dict.fromkeys(claim.name for claim in workload.claims):  # `review` reports a repeat.
            yield "PersistentVolumeClaim", f"{volume}-{get_pod_name(replica)}"
    yield "label value", workload.name
    name = service.name if workload is service.main else workload.name
    if name in service.names:
        yield "Service", name
    if name in service.exposed_names:
        yield "Service", name + EXTERNAL_SUFFIX
    if workload is service.main and service.budget:
        yield "PodDisruptionBudget", workload.name


def _describe_problem(kind: str, name: str, owner: str) -> str:
    if owner:
        return f"but {owner} already has one of that name"
    if kind not in _NAME_RULES:
        return ""
    pattern, max_length, rule = _NAME_RULES[kind]
    if len(name) > max_length or not re.fullmatch(pattern, name):
        return f"but Kubernetes allows at most {max_length} {rule}"
    return ""
