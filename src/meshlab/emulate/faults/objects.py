"""Faults injected through the Kubernetes API. The scheduler and admission control produce the symptoms."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import Any

from meshlab.emulate.cluster import EmulatedCluster
from meshlab.emulate.faults.interface import (
    FaultRequest,
    InjectedFault,
    require_name,
    require_powered_machine,
)
from meshlab.emulate.kubernetes.client.client import KubeClient, KubeError
from meshlab.emulate.kubernetes.objects.resources import get_resource
from meshlab.emulate.kubernetes.objects.status import Object
from meshlab.emulate.kubernetes.storage.podsecurity import ENFORCE_LABEL, find_violations, get_enforced_level
from meshlab.model import MeshlabError

RETRY_INTERVAL_S = 0.5
PODS = get_resource("pods")


async def cordon_node(cluster: EmulatedCluster, request: FaultRequest) -> InjectedFault:
    """Cordon a node and delete the pods bound to its disks, leaving their replacements unschedulable."""
    machine = require_powered_machine(cluster, require_name(request, "component"))
    async with open_admin_client(cluster, machine) as client:
        pods = await list_statefulset_pods(client, machine)
        await client.patch(get_resource("nodes"), "", machine.hostname, {"spec": {"unschedulable": True}})
        await _delete(client, pods)
    undo = partial(
        _patch_with_retry, cluster, machine, "nodes", machine.hostname, {"spec": {"unschedulable": None}}
    )
    return InjectedFault((machine.name,), f"{machine.name} is cordoned and its pods are unschedulable", undo)


async def restrict_namespace(cluster: EmulatedCluster, request: FaultRequest) -> InjectedFault:
    """Enforce the restricted Pod Security level and delete a violating pod, so that it cannot be recreated."""
    machine = require_powered_machine(cluster, require_name(request, "component"))
    async with open_admin_client(cluster, machine) as client:
        violating_pods = [
            pod
            for pod in await list_statefulset_pods(client, machine)
            if find_violations(pod["spec"], "restricted")
        ]
        if not violating_pods:
            raise MeshlabError(
                f"the pods on {machine.name} already pass PodSecurity 'restricted': choose another machine"
            )
        namespace = violating_pods[0]["metadata"]["namespace"]
        original_level = get_enforced_level(
            await client.get(get_resource("namespaces"), "", namespace), namespace
        )
        if original_level == "restricted":
            raise MeshlabError(
                f"cannot inject this fault: namespace {namespace} already enforces PodSecurity 'restricted'; "
                "undo earlier faults with `meshlab emulate heal`"
            )
        await client.patch(get_resource("namespaces"), "", namespace, _build_enforce_patch("restricted"))
        await _delete(client, violating_pods[:1])
    text = f"PodSecurity 'restricted' in namespace {namespace} rejects the pod on {machine.name}"
    return InjectedFault(
        (machine.name,),
        text,
        partial(
            _patch_with_retry, cluster, machine, "namespaces", namespace, _build_enforce_patch(original_level)
        ),
    )


@asynccontextmanager
async def open_admin_client(cluster: EmulatedCluster, machine: Any) -> AsyncIterator[KubeClient]:
    """Yield a cluster-admin client on a machine, converting API errors to `MeshlabError`."""
    if machine.config is None or not cluster.hooks.api_servers():
        raise MeshlabError(f"{machine.name} has no Kubernetes API connection")
    client = cluster.hooks.create_admin_client(machine)
    try:
        yield client
    except KubeError as error:
        raise MeshlabError(f"the Kubernetes API request failed: {error}") from None
    finally:
        await client.close()


async def list_statefulset_pods(client: KubeClient, machine: Any) -> list[Object]:
    """Return the StatefulSet pods on a machine. Raise `MeshlabError` if none exist."""
    pod_list = await client.list(PODS, query={"fieldSelector": f"spec.nodeName={machine.hostname}"})
    pods = [
        pod
        for pod in pod_list["items"]
        if any(owner["kind"] == "StatefulSet" for owner in pod["metadata"].get("ownerReferences") or ())
    ]
    if not pods:
        raise MeshlabError(f"no StatefulSet pod runs on {machine.name}")
    return pods


def _build_enforce_patch(level: str) -> Object:
    return {"metadata": {"labels": {ENFORCE_LABEL: level}}}


async def _delete(client: KubeClient, pods: list[Object]) -> None:
    for pod in pods:
        await client.delete(PODS, pod["metadata"]["namespace"], pod["metadata"]["name"])


async def _patch_with_retry(
    cluster: EmulatedCluster, machine: Any, plural: str, name: str, change: Object
) -> None:
    """Patch an object, retrying because the API may still be recovering from another fault."""
    while True:
        with suppress(MeshlabError):
            async with open_admin_client(cluster, machine) as client:
                await client.patch(get_resource(plural), "", name, change)
            return
        await asyncio.sleep(RETRY_INTERVAL_S)
