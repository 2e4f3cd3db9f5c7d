"""Faults injected through the Kubernetes API. The scheduler and admission control produce the symptoms."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import Any

from meshlab.emulate.cluster import World
from meshlab.emulate.faults.interface import Asked, Struck, named, powered
from meshlab.emulate.kubernetes.client.client import KubeClient, KubeError
from meshlab.emulate.kubernetes.objects.resources import resource_named
from meshlab.emulate.kubernetes.objects.status import Object
from meshlab.emulate.kubernetes.storage.podsecurity import ENFORCE, level_of, violations
from meshlab.model import MeshlabError

AGAIN_S = 0.5
PODS = resource_named("pods")


async def cordoned(world: World, asked: Asked) -> Struck:
    """Cordon a node and delete the pods bound to its disks, leaving their replacements unschedulable."""
    machine = powered(world, named(asked, "component"))
    async with administrator(world, machine) as client:
        pods = await pods_of_sets(client, machine)
        await client.patch(resource_named("nodes"), "", machine.hostname, {"spec": {"unschedulable": True}})
        await _delete(client, pods)
    undo = partial(_patch, world, machine, "nodes", machine.hostname, {"spec": {"unschedulable": None}})
    return Struck((machine.name,), f"{machine.name} is cordoned and its pods are unschedulable", undo)


async def restricted(world: World, asked: Asked) -> Struck:
    """Enforce the restricted Pod Security level and delete a violating pod, so that it cannot be recreated."""
    machine = powered(world, named(asked, "component"))
    async with administrator(world, machine) as client:
        violating_pods = [
            pod for pod in await pods_of_sets(client, machine) if violations(pod["spec"], "restricted")
        ]
        if not violating_pods:
            raise MeshlabError(
                f"the pods on {machine.name} already pass PodSecurity 'restricted': choose another machine"
            )
        namespace = violating_pods[0]["metadata"]["namespace"]
        original_level = level_of(await client.get(resource_named("namespaces"), "", namespace), namespace)
        if original_level == "restricted":
            raise MeshlabError(
                f"cannot inject this fault: namespace {namespace} already enforces PodSecurity 'restricted'; "
                "undo earlier faults with `meshlab emulate heal`"
            )
        await client.patch(resource_named("namespaces"), "", namespace, _enforced("restricted"))
        await _delete(client, violating_pods[:1])
    text = f"PodSecurity 'restricted' in namespace {namespace} rejects the pod on {machine.name}"
    return Struck(
        (machine.name,),
        text,
        partial(_patch, world, machine, "namespaces", namespace, _enforced(original_level)),
    )


@asynccontextmanager
async def administrator(world: World, machine: Any) -> AsyncIterator[KubeClient]:
    """Yield a cluster-admin client on a machine, converting API errors to `MeshlabError`."""
    if machine.config is None or not world.hooks.api_servers():
        raise MeshlabError(f"{machine.name} has no Kubernetes API connection")
    client = world.hooks.admin(machine)
    try:
        yield client
    except KubeError as error:
        raise MeshlabError(f"the Kubernetes API request failed: {error}") from None
    finally:
        await client.close()


async def pods_of_sets(client: KubeClient, machine: Any) -> list[Object]:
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


def _enforced(level: str) -> Object:
    return {"metadata": {"labels": {ENFORCE: level}}}


async def _delete(client: KubeClient, pods: list[Object]) -> None:
    for pod in pods:
        await client.delete(PODS, pod["metadata"]["namespace"], pod["metadata"]["name"])


async def _patch(world: World, machine: Any, plural: str, name: str, change: Object) -> None:
    """Patch an object, retrying because the API may still be recovering from another fault."""
    while True:
        with suppress(MeshlabError):
            async with administrator(world, machine) as client:
                await client.patch(resource_named(plural), "", name, change)
            return
        await asyncio.sleep(AGAIN_S)
