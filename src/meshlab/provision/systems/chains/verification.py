"""Verify after a bring-up that each blockchain ("chain") node serves from the right worker and disk."""

from collections.abc import Iterator

from meshlab.model.chains.replicas import NAMESPACE as CHAINS_NAMESPACE
from meshlab.provision.systems.chains import addresses
from meshlab.provision.systems.chains.pods import (
    POD_STATUS_PERMISSIONS,
    PROXY_PERMISSIONS,
    find_pod_problems,
    get_pinned_hosts,
)
from meshlab.provision.systems.chains.sync_status import measure_sync_status
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import VerificationResult, VerificationSubject
from meshlab.provision.systems.kubernetes.calls import translate_kubernetes_errors
from meshlab.provision.systems.permissions import Permission, allow_kubernetes


def check_chain_nodes(
    context: OperationContext, subject: VerificationSubject
) -> Iterator[VerificationResult]:
    """Each chain node is serving on its worker, with its data on the specified storage."""
    if not subject.expectations["chains"]:
        return
    kube = context.connections.kubernetes
    with translate_kubernetes_errors("reading the chain nodes"):
        problems = find_pod_problems(
            kube, {chain["pod"]: chain["machine"] for chain in subject.expectations["chains"]}
        )
        claims = {
            item["metadata"]["name"]: item
            for item in kube.list("v1", "PersistentVolumeClaim", CHAINS_NAMESPACE)
        }
        volumes = {item["metadata"]["name"]: item for item in kube.list("v1", "PersistentVolume")}
    sync_status = measure_sync_status(
        kube, {chain["pod"]: chain["role"] for chain in subject.expectations["chains"]}
    )
    for chain in subject.expectations["chains"]:
        pod = chain["pod"]
        yield VerificationResult(
            f"{chain['role']} is serving on {chain['machine']}",
            problems[pod] or f"{pod} {sync_status[pod].describe()}",
            not problems[pod],
        )
        claim = claims.get(f"data-{pod}", {})
        volume = volumes.get(claim.get("spec", {}).get("volumeName", ""), {})
        if expected_class := chain.get("storage_class"):
            actual_class = volume.get("spec", {}).get("storageClassName", "no volume")
            yield VerificationResult(
                f"{pod} stores its data in StorageClass {expected_class}",
                actual_class,
                actual_class == expected_class,
            )
            continue
        path = volume.get("spec", {}).get("local", {}).get("path", "")
        yield VerificationResult(
            f"{chain['role']} stores its data on a local disk of {chain['machine']}",
            f"{path or 'no local volume'} on {', '.join(get_pinned_hosts(volume)) or '?'}",
            bool(path) and get_pinned_hosts(volume) == [chain["machine"]],
        )


def get_check_permissions(nodes: list[dict[str, str]]) -> set[Permission]:
    """Return the permissions that the checks need."""
    if not nodes:
        return set()
    volumes = allow_kubernetes("list", "persistentvolumeclaims", CHAINS_NAMESPACE) | allow_kubernetes(
        "list", "persistentvolumes"
    )
    vault_login = allow_kubernetes("create", "serviceaccounts/token", CHAINS_NAMESPACE, "default")
    return volumes.union(POD_STATUS_PERMISSIONS, vault_login, PROXY_PERMISSIONS, addresses.PERMISSIONS)


CHECKS = (check_chain_nodes,)
