"""Inject the logs and events of faults that the emulator cannot cause.

These faults need root or a program that is only emulated (kubelet, blockchain node, Auto Scaling). Only their
symptoms are written. Inject the effect, such as a crash or power loss, as a separate fault.
"""

import asyncio
from contextlib import suppress
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any

from meshlab.emulate.cluster import EmulatedCluster
from meshlab.emulate.faults.interface import (
    FaultRequest,
    InjectedFault,
    require_name,
    require_powered_machine,
)
from meshlab.emulate.faults.log_templates import list_injectable_logs, render
from meshlab.emulate.faults.objects import list_statefulset_pods, open_admin_client
from meshlab.emulate.kubernetes.controllers.base import KubeEventRecorder
from meshlab.emulate.kubernetes.objects.resources import get_resource
from meshlab.emulate.processes.tasks import cancel_and_wait
from meshlab.incident.catalogue.interface import InjectedLog
from meshlab.model import MeshlabError

INSTANCE_IMPAIRED, TERMINATED_BY_ASG = "instance-impaired", "terminated-by-asg"
"""Symptoms that appear in AWS APIs instead of logs."""


def list_symptoms() -> list[str]:
    """Return the IDs of all injectable symptoms."""
    return sorted((*list_injectable_logs(), INSTANCE_IMPAIRED, TERMINATED_BY_ASG))


async def inject_symptom(cluster: EmulatedCluster, request: FaultRequest) -> InjectedFault:
    """Make a machine, one of its programs or AWS report a fault."""
    name = require_name(request, "component")
    # "word" holds the symptom ID.
    symptom = require_name(request, "word")
    if symptom not in list_symptoms():
        raise MeshlabError(f"unknown log symptom {symptom!r}; available: {', '.join(list_symptoms())}")
    machine = require_powered_machine(cluster, name)
    text = f"{name} reports symptoms of {symptom}"
    if symptom not in list_injectable_logs():
        return _inject_aws_symptom(cluster, machine, symptom, text)
    template = list_injectable_logs()[symptom]
    await _emit_log(cluster, name, template)
    if not template.every:
        return InjectedFault((name,), text)

    async def repeat() -> None:
        while True:
            await asyncio.sleep(template.every)
            with suppress(MeshlabError):  # The machine may be down.
                await _emit_log(cluster, name, template)

    text += f", every {template.every:g} s"
    return InjectedFault((name,), text, partial(cancel_and_wait, asyncio.create_task(repeat(), name=text)))


async def _emit_log(cluster: EmulatedCluster, name: str, template: InjectedLog) -> None:
    machine = require_powered_machine(cluster, name)
    render_lines = partial(render, template, datetime.now(UTC), machine=name)
    # `by` names the program that logs the lines.
    match template.by:
        case "kernel":
            for line in render_lines():
                machine.kernel.write_raw(line, "user" if line.startswith("[talos]") else "kern", "err")
        case "kubelet":
            if "kubelet" not in machine.services.logs:
                raise MeshlabError(f"no kubelet runs on {name}: Talos has no configuration yet")
            machine.services.logs["kubelet"].extend(render_lines())
        case "etcd":
            if machine.etcd is None or not cluster.hooks.get_etcd_log_path(machine).exists():
                raise MeshlabError(f"this log message comes from etcd, which does not run on {name}")
            _append(cluster.hooks.get_etcd_log_path(machine), render_lines())
        case "events":
            await _record_events(cluster, machine, template)
        case program:
            other_machines = [spec.name for spec in cluster.topology.machines if spec.name != name]
            pod, log = _find_container_log(
                cluster, program, [name, *other_machines] if template.anywhere else [name]
            )
            peer = pod
            if template.by_peer:
                peer, log = _find_container_log(cluster, program, other_machines)
            _append(log, render_lines(pod=pod, peer=peer))


def _find_container_log(cluster: EmulatedCluster, program: str, machines: list[str]) -> tuple[str, Path]:
    """Return the pod name and log path of the first container that runs `program` on the given machines."""
    for machine in machines:
        for key, container in cluster.pods.containers(machine):
            if program in (container.name, container.kind):
                return key.partition("/")[2], container.log
    raise MeshlabError(f"this message comes from {program}, which does not run on {' or '.join(machines)}")


def _append(log: Path, lines: list[str]) -> None:
    with log.open("a", encoding="utf-8") as file:
        file.writelines(f"{line}\n" for line in lines)


async def _record_events(cluster: EmulatedCluster, machine: Any, template: InjectedLog) -> None:
    async with open_admin_client(cluster, machine) as client:
        if template.about == "Node":
            involved_object = await client.get(get_resource("nodes"), "", machine.hostname)
        else:
            involved_object, *_ = await list_statefulset_pods(client, machine)
        recorder = KubeEventRecorder(client, "kubelet", machine.hostname)
        for line in render(
            template, datetime.now(UTC), machine=machine.name, pod=involved_object["metadata"]["name"]
        ):
            reason, _, message = line.partition(": ")
            await recorder.record(involved_object, "Warning", reason, message)


def _inject_aws_symptom(cluster: EmulatedCluster, machine: Any, symptom: str, text: str) -> InjectedFault:
    instance = machine.hardware.instance_id
    if not instance:
        raise MeshlabError(f"{machine.name} is not an EC2 instance")
    if symptom == TERMINATED_BY_ASG:
        cluster.cloud.log.record_autoscaling_termination(instance, cluster.cloud.settings.region)
        return InjectedFault((machine.name,), text)
    cluster.cloud.instances.impair(instance)

    async def undo() -> None:
        if instance in cluster.cloud.instances:
            cluster.cloud.instances.impair(instance, False)

    return InjectedFault((machine.name,), text, undo)
