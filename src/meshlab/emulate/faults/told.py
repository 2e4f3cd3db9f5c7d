"""Faults that no process here can be given: what would be said of them is put where evidence is collected.

They need root, or a program that is a stand-in here (a kubelet, a chain node, Auto Scaling). Only the words are made.
What such a fault does (a process ends, a machine loses power) is another fault beside it.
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
"""What AWS says, which has no lines."""


def words() -> list[str]:
    """Gives the faults that can be said."""
    return sorted((*sayings(), IMPAIRED, ENDED))


async def says(world: World, asked: Asked) -> Struck:
    """Lets a machine, one of its programs or its cloud say that it has a fault."""
    name = named(asked, "component")
    word = named(asked, "word")
    if word not in words():
        raise MeshlabError(f"unknown log symptom {word!r}; available: {', '.join(words())}")
    machine = powered(world, name)
    text = f"{name} reports symptoms of {word}"
    if word not in sayings():
        return _by_the_cloud(world, machine, word, text)
    saying = sayings()[word]
    await _say(world, name, saying)
    if not saying.every:
        return Struck((name,), text)

    async def go_on() -> None:
        while True:
            await asyncio.sleep(saying.every)
            with suppress(MeshlabError):  # its machine is away just now
                await _say(world, name, saying)

    text += f", every {saying.every:g} s"
    return Struck((name,), text, partial(end, asyncio.create_task(go_on(), name=text)))


async def _say(world: World, name: str, saying: InjectedLog) -> None:
    machine = powered(world, name)
    lines = partial(render, saying, datetime.now(UTC), machine=name)
    match saying.by:
        case "kernel":
            for line in lines():
                machine.kernel.put(line, "user" if line.startswith("[talos]") else "kern", "err")
        case "kubelet":
            if "kubelet" not in machine.services.logs:
                raise MeshlabError(f"no kubelet runs on {name}: Talos has no configuration yet")
            machine.services.logs["kubelet"].extend(lines())
        case "etcd":
            if machine.etcd is None or not world.hooks.etcd_log(machine).exists():
                raise MeshlabError(f"this log message comes from etcd, which does not run on {name}")
            _append(world.hooks.etcd_log(machine), lines())
        case "events":
            await _record(world, machine, saying)
        case program:
            others = [one.name for one in world.topology.machines if one.name != name]
            pod, log = _container(world, program, [name, *others] if saying.anywhere else [name])
            peer, log = _container(world, program, others) if saying.by_peer else (pod, log)
            _append(log, lines(pod=pod, peer=peer))


def _container(world: World, program: str, machines: list[str]) -> tuple[str, Path]:
    """Gives the pod and the log of the first container of a program on some machines."""
    for machine in machines:
        for key, one in world.pods.containers(machine):
            if program in (one.name, one.kind.value):
                return key.partition("/")[2], one.log
    raise MeshlabError(f"this message comes from {program}, which does not run on {' or '.join(machines)}")


def _append(log: Path, lines: list[str]) -> None:
    with log.open("a", encoding="utf-8") as file:
        file.writelines(f"{line}\n" for line in lines)


async def _record(world: World, machine: Any, saying: InjectedLog) -> None:
    async with administrator(world, machine) as client:
        if saying.about == "Node":
            about = await client.get(resource_named("nodes"), "", machine.hostname)
        else:
            about, *_ = await pods_of_sets(client, machine)
        recorder = Recorder(client, "kubelet", machine.hostname)
        for line in render(saying, datetime.now(UTC), machine=machine.name, pod=about["metadata"]["name"]):
            reason, _, message = line.partition(": ")
            await recorder.event(about, "Warning", reason, message)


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
