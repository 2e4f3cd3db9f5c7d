"""Inject the logs and events of faults that the emulator cannot cause.

These faults need root or a program that is only emulated (kubelet, blockchain node, Auto Scaling). Only their
symptoms are written. Inject the effect, such as a crash or power loss, as a separate fault.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any

from meshlab.emulate.cluster import World
from meshlab.emulate.faults.interface import Asked, Struck, named, powered
from meshlab.emulate.faults.objects import administrator, pods_of_sets
from meshlab.emulate.faults.said import render, sayings
from meshlab.emulate.kubernetes.controllers.base import Recorder
from meshlab.emulate.kubernetes.objects.resources import resource_named
from meshlab.emulate.processes.tasks import end
from meshlab.incident.catalogue.interface import InjectedLog
from meshlab.model import MeshlabError

IMPAIRED, ENDED = "instance-impaired", "terminated-by-asg"
"""Symptoms that appear in AWS APIs instead of logs."""


def words() -> list[str]:
    """Return the IDs of all injectable symptoms."""
    return sorted((*sayings(), IMPAIRED, ENDED))


async def says(world: World, asked: Asked) -> Struck:
    """Make a machine, one of its programs or AWS report a fault."""
    name = named(asked, "component")
    symptom = named(asked, "word")
    if symptom not in words():
        raise MeshlabError(f"unknown log symptom {symptom!r}; available: {', '.join(words())}")
    machine = powered(world, name)
    text = f"{name} reports symptoms of {symptom}"
    if symptom not in sayings():
        return _by_the_cloud(world, machine, symptom, text)
    template = sayings()[symptom]
    await _say(world, name, template)
    if not template.every:
        return Struck((name,), text)

    async def repeat() -> None:
        while True:
            await asyncio.sleep(template.every)
            with suppress(MeshlabError):  # The machine may be down.
                await _say(world, name, template)

    text += f", every {template.every:g} s"
    return Struck((name,), text, partial(end, asyncio.create_task(repeat(), name=text)))


async def _say(world: World, name: str, saying: InjectedLog) -> None:
    machine = powered(world, name)
    render_lines = partial(render, saying, datetime.now(UTC), machine=name)
    match saying.by:
        case "kernel":
            for line in render_lines():
                machine.kernel.put(line, "user" if line.startswith("[talos]") else "kern", "err")
        case "kubelet":
            if "kubelet" not in machine.services.logs:
                raise MeshlabError(f"no kubelet runs on {name}: Talos has no configuration yet")
            machine.services.logs["kubelet"].extend(render_lines())
        case "etcd":
            if machine.etcd is None or not world.hooks.etcd_log(machine).exists():
                raise MeshlabError(f"this log message comes from etcd, which does not run on {name}")
            _append(world.hooks.etcd_log(machine), render_lines())
        case "events":
            await _record(world, machine, saying)
        case program:
            others = [spec.name for spec in world.topology.machines if spec.name != name]
            pod, log = _container(world, program, [name, *others] if saying.anywhere else [name])
            peer = pod
            if saying.by_peer:
                peer, log = _container(world, program, others)
            _append(log, render_lines(pod=pod, peer=peer))


def _container(world: World, program: str, machines: list[str]) -> tuple[str, Path]:
    """Return the pod name and log path of the first container that runs `program` on the given machines."""
    for machine in machines:
        for key, container in world.pods.containers(machine):
            if program in (container.name, container.kind.value):
                return key.partition("/")[2], container.log
    raise MeshlabError(f"this message comes from {program}, which does not run on {' or '.join(machines)}")


def _append(log: Path, lines: list[str]) -> None:
    with log.open("a", encoding="utf-8") as file:
        file.writelines(f"{line}\n" for line in lines)


async def _record(world: World, machine: Any, saying: InjectedLog) -> None:
    async with administrator(world, machine) as client:
        if saying.about == "Node":
            involved_object = await client.get(resource_named("nodes"), "", machine.hostname)
        else:
            involved_object, *_ = await pods_of_sets(client, machine)
        recorder = Recorder(client, "kubelet", machine.hostname)
        for line in render(
            saying, datetime.now(UTC), machine=machine.name, pod=involved_object["metadata"]["name"]
        ):
            reason, _, message = line.partition(": ")
            await recorder.event(involved_object, "Warning", reason, message)


def _by_the_cloud(world: World, machine: Any, word: str, text: str) -> Struck:
    instance = machine.hardware.instance_id
    if not instance:
        raise MeshlabError(f"{machine.name} is not an EC2 instance")
    if word == ENDED:
        world.cloud.log.ended_by_group(instance, world.cloud.settings.region)
        return Struck((machine.name,), text)
    world.cloud.instances.impair(instance)

    async def undo() -> None:
        if instance in world.cloud.instances:
            world.cloud.instances.impair(instance, False)

    return Struck((machine.name,), text, undo)
