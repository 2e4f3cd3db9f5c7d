"""Faults that an administrator makes by the API of Kubernetes: scheduler and admission refuse for real."""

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
    """Closes a node and deletes the pods that are bound to its disks: the scheduler finds no place for them."""
    machine = powered(world, named(asked, "component"))
    async with administrator(world, machine) as client:
        pods = await pods_of_sets(client, machine)
        await client.patch(resource_named("nodes"), "", machine.hostname, {"spec": {"unschedulable": True}})
        await _delete(client, pods)
    undo = partial(_patch, world, machine, "nodes", machine.hostname, {"spec": {"unschedulable": None}})
    return Struck((machine.name,), f"{machine.name} is cordoned and its pods are unschedulable", undo)


async def restricted(world: World, asked: Asked) -> Struck:
    """Raises the level of Pod Security for the namespace of a machine's pod, and deletes it: it is not made anew."""
    machine = powered(world, named(asked, "component"))
    async with administrator(world, machine) as client:
        refused = [
            one for one in await pods_of_sets(client, machine) if violations(one["spec"], "restricted")
        ]
        if not refused:
            raise MeshlabError(
                f"the pods on {machine.name} already pass PodSecurity 'restricted': choose another machine"
            )
        name = refused[0]["metadata"]["namespace"]
        before = level_of(await client.get(resource_named("namespaces"), "", name), name)
        if before == "restricted":
            raise MeshlabError(
                f"cannot inject this fault: namespace {name} already enforces PodSecurity 'restricted'; "
                "undo earlier faults with `meshlab emulate heal`"
            )
        await client.patch(resource_named("namespaces"), "", name, _enforced("restricted"))
        await _delete(client, refused[:1])
    text = f"PodSecurity 'restricted' in namespace {name} rejects the pod on {machine.name}"
    return Struck(
        (machine.name,), text, partial(_patch, world, machine, "namespaces", name, _enforced(before))
    )


@asynccontextmanager
async def administrator(world: World, machine: Any) -> AsyncIterator[KubeClient]:
    """Gives a client that may do everything, on a machine; what the API refuses is a `MeshlabError`."""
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
    """Gives the pods of StatefulSets on a machine, at least one."""
    listed = await client.list(PODS, query={"fieldSelector": f"spec.nodeName={machine.hostname}"})
    pods = [
        pod
        for pod in listed["items"]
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
    """Changes an object as soon as the API answers: that may be healed at the same time."""
    while True:
        with suppress(MeshlabError):
            async with administrator(world, machine) as client:
                await client.patch(resource_named(plural), "", name, change)
            return
        await asyncio.sleep(AGAIN_S)
