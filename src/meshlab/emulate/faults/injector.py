"""Inject faults into the emulated cluster, track the active ones and heal them.

Requests come from ``meshlab emulate`` commands through the supervisor's control API. The tables below map each
fault name to its handler.

Power and link faults can overlap, so their combined effect is computed here.
"""

import asyncio
import json
import math
import signal
import time
from collections.abc import Awaitable, Callable
from dataclasses import asdict, dataclass, replace
from functools import partial
from typing import Any

from meshlab.emulate.cluster import EmulatedCluster
from meshlab.emulate.faults import disks, etcd_members, hardware, machines, objects, processes, symptoms
from meshlab.emulate.faults.interface import (
    FaultHandler,
    FaultRequest,
    InjectedFault,
    require_name,
    require_powered_machine,
)
from meshlab.emulate.network.emulated_network import OUTSIDE
from meshlab.emulate.network.links import LinkPolicy
from meshlab.emulate.processes.tasks import cancel_and_wait
from meshlab.model import Discovery, MeshlabError, Orchestrator, RaftGroup
from meshlab.model.components import Service, Workload

PROCESS_FAULTS: dict[str, FaultHandler] = {
    "fail": processes.kill_process,
    "restart": processes.kill_process,
    "pause": processes.pause_process,
    "throttle": processes.throttle_process,
}
"""Handlers for requests that name a `machine` as well as a component."""
COMPONENT_FAULTS: dict[str, FaultHandler] = {
    "restart": machines.reboot_machine,
    "lose-disk": machines.wipe_data_disks,
    "pull-disk": disks.remove_data_disks,
    "replace-hardware": hardware.replace_hardware,
    "skew": machines.skew_clock,
    "unlink": machines.cut_siderolink,
    "delete-node": machines.delete_node,
    "no-capacity": machines.exhaust_zone_capacity,
    "weather": machines.set_api_fault_seed,
    "stall-disk": processes.stall_etcd_disk,
    "halt": processes.halt_chain,
    "fill": etcd_members.raise_nospace_alarm,
    "remove": etcd_members.remove_member,
    "learner": etcd_members.rejoin_as_stuck_learner,
    "hide-metrics": etcd_members.hide_metrics,
    "spoil": etcd_members.corrupt_wal,
    "forget": etcd_members.lose_acknowledged_writes,
    "expire": etcd_members.use_expired_certificate,
    "early": etcd_members.use_future_certificate,
    "misname": etcd_members.use_wrong_address_certificate,
    "disown": etcd_members.use_untrusted_certificate,
    "misjoin": etcd_members.rejoin_with_wrong_members,
    "bootstrap": etcd_members.bootstrap_separate_cluster,
    "wipe": etcd_members.wipe_ephemeral,
    "ghost": etcd_members.add_dead_voter,
    "fill-disk": processes.fill_etcd_disk,
    "remove-peer": processes.record_vault_peer_removal,
    "cordon": objects.cordon_node,
    "restrict": objects.restrict_namespace,
    "say": symptoms.inject_symptom,
}
_PROCESS_COMPONENT_TYPES = (RaftGroup, Service, Workload)
LINK_FAULTS = ("partition", "degrade", "narrow")
"""Cut a link, add latency and loss to it, or drop its large packets (an MTU black hole)."""
BLACK_HOLE_MAX_BYTES = 1200
"""The largest payload that passes an MTU black hole. TCP sends larger ones at the tunnel's MTU of 1420."""
REPEATABLE_FAULTS = ("skew", "say", "fill", "no-capacity")
"""Faults that may be injected again while already active."""
UNDO_WAIT_S = 5.0
"""How long healing waits for each undo. A slower one may depend on another, so it continues in the background."""


@dataclass(frozen=True)
class ActiveFault:
    """An active fault and its parameters. `since` is the Unix time of injection."""

    fault: str
    components: tuple[str, ...]
    text: str
    since: float
    direction: str = "both"
    """For link faults: ``both``, or ``forward`` for only the first component to the second."""
    latency: float = 0.0
    """Added one-way delay in seconds."""
    loss: float = 0.0
    machine: str = ""
    """For a fault of a single process, its machine. Otherwise empty."""


class ClusterFaultInjector:
    """Inject and heal faults in an emulated cluster, recording the ground truth in ``truth.jsonl``."""

    def __init__(self, cluster: EmulatedCluster) -> None:
        self.cluster = cluster
        self.active: list[ActiveFault] = []
        self.replaced_machines: list[str] = []
        self._undo: dict[ActiveFault, Callable[[], Awaitable[object]]] = {}
        self._undo_tasks: dict[tuple[str, tuple[str, ...]], asyncio.Task[Any]] = {}
        """Undo operations that may still be running, by (fault, components)."""

    async def inject(self, request: FaultRequest) -> str:
        """Execute a fault or heal request and return a description of the result.

        Raises
        ------
        MeshlabError
            The component or fault is unknown, or the fault does not apply to the component.
        """
        match request.get("fault"):
            case str(fault) if fault in PROCESS_FAULTS and request.get("machine") is not None:
                return await self._run_handler(PROCESS_FAULTS[fault], request)
            case "replace-hardware":
                description = await self._run_handler(hardware.replace_hardware, request)
                self.replaced_machines.append(request["component"])
                await self._heal(request["component"])  # The old server's faults have gone with it.
                return description
            case str(fault) if fault in COMPONENT_FAULTS:
                return await self._run_handler(COMPONENT_FAULTS[fault], request)
            case "fail" if isinstance(
                self.cluster.topology[require_name(request, "component")], _PROCESS_COMPONENT_TYPES
            ):
                return await self._run_handler(processes.kill_component, request)
            case "fail":
                return await self._fail(require_name(request, "component"))
            case "pause":
                description = await self._run_handler(_pause_machine, request)
                self._apply_links(self.active)
                return description
            case str(fault) if fault in LINK_FAULTS:
                return self._inject_link_fault(fault, request)
            case "heal":
                return await self._heal(request.get("component"))
            case unknown_fault:
                known_faults = ", ".join(
                    ("fail", "pause", "throttle", *COMPONENT_FAULTS, *LINK_FAULTS, "heal")
                )
                raise MeshlabError(f"unknown fault {unknown_fault!r}; available: {known_faults}")

    async def _run_handler(self, handler: FaultHandler, request: FaultRequest) -> str:
        fault = request["fault"]
        targets = tuple(str(request[key]) for key in ("component", "machine") if request.get(key))
        if fault not in REPEATABLE_FAULTS:
            for entry in self.active:
                if entry.components == targets and (entry.fault == fault or entry.machine):
                    raise MeshlabError(f"fault already active: {entry.text}; run `meshlab emulate heal`")
        await cancel_and_wait(self._undo_tasks.pop((fault, targets), None))
        injected = await handler(self.cluster, request)
        entry = ActiveFault(
            fault, injected.components, injected.text, time.time(), machine=request.get("machine") or ""
        )
        if injected.undo is not None:
            self.active.append(entry)
            self._undo[entry] = injected.undo
        self._log_ground_truth(entry)
        return injected.text

    async def _fail(self, name: str) -> str:
        component = self.cluster.topology[name]
        if isinstance(component, Orchestrator):
            await self.cluster.stop_omni()
            return self._record_outage(name, f"{name} is unreachable")
        if isinstance(component, Discovery):
            self.cluster.discovery.stop()
            return self._record_outage(name, f"{name} is unreachable")
        affected_machines = [m.name for m in self.cluster.topology.machines_in(name)]
        if not affected_machines:
            raise MeshlabError(
                f"cannot fail {name}, a {component.kind}; name a machine, zone, site, process, omni or discovery"
            )
        description = self._record_outage(
            name,
            f"{name} lost power"
            + (f": {', '.join(affected_machines)}" if affected_machines != [name] else ""),
        )
        for machine in affected_machines:
            await machines.set_power(self.cluster, machine, powered=False)
        return description

    def _inject_link_fault(self, fault: str, request: FaultRequest) -> str:
        source = require_name(request, "a")
        target = require_name(request, "b")
        direction = str(request.get("direction", "both"))
        if direction not in ("both", "forward"):
            raise MeshlabError(f"direction must be both or forward, got {direction!r}")
        if not self._list_machine_pairs(source, target, direction):
            raise MeshlabError(f"{source} and {target} must cover at least two different machines")
        latency = _validate_latency(request.get("latency", 0.0))
        loss = _validate_loss(request.get("loss", 0.0))
        endpoints = f"between {source} and {target}" if direction == "both" else f"from {source} to {target}"
        degradation = f"slower by {latency * 1000:g} ms with {loss:.1%} loss"
        effect = {"partition": "cut", "narrow": "losing large packets"}.get(fault, degradation)
        entry = ActiveFault(
            fault,
            (source, target),
            f"the link {endpoints} is {effect}",
            time.time(),
            direction,
            latency,
            loss,
        )
        self._apply_links([*self.active, entry])
        self.active.append(entry)
        self._log_ground_truth(entry)
        return entry.text

    def _list_machine_pairs(self, source: str, target: str, direction: str) -> set[tuple[str, str]]:
        forward_pairs = {
            (sender.name, receiver.name)
            for sender in self.cluster.topology.machines_in(source)
            for receiver in self.cluster.topology.machines_in(target)
            if sender.name != receiver.name
        }
        return forward_pairs | (
            {(receiver, sender) for sender, receiver in forward_pairs} if direction == "both" else set()
        )

    def _apply_links(self, active_faults: list[ActiveFault]) -> None:
        """Recompute every directed link's policy from the spec and the active faults."""
        policies: dict[tuple[str, str], LinkPolicy] = {}
        for sender in self.cluster.topology.machines:
            for receiver in self.cluster.topology.machines:
                if sender.name != receiver.name:
                    policies[sender.name, receiver.name] = self.cluster.base_policy(
                        sender.name, receiver.name
                    )
        for entry in active_faults:
            if entry.fault in LINK_FAULTS:
                for pair in self._list_machine_pairs(
                    entry.components[0], entry.components[1], entry.direction
                ):
                    policy = policies[pair]
                    policies[pair] = replace(
                        policy,
                        cut=policy.cut or entry.fault == "partition",
                        largest_bytes=BLACK_HOLE_MAX_BYTES
                        if entry.fault == "narrow"
                        else policy.largest_bytes,
                        delay_s=policy.delay_s + entry.latency,
                        loss=1 - (1 - policy.loss) * (1 - entry.loss),
                    )
        paused_machines = {
            entry.components[0] for entry in active_faults if entry.fault == "pause" and not entry.machine
        }
        for machine in self.cluster.topology.machines:
            policies[OUTSIDE, machine.name] = policies[machine.name, OUTSIDE] = LinkPolicy()
        for (source, target), policy in policies.items():
            policy = replace(policy, cut=True) if paused_machines & {source, target} else policy
            if self.cluster.network.link(source, target) != policy:
                self.cluster.network.set_link(source, target, policy)

    async def _heal(self, name: str | None) -> str:
        if name is not None:
            # Raises if the component is unknown.
            self.cluster.topology[name]
        healed_faults = [
            active_fault for active_fault in self.active if name is None or name in active_fault.components
        ]
        self.active = [active_fault for active_fault in self.active if active_fault not in healed_faults]
        self._apply_links(self.active)
        outages = [
            active_fault
            for active_fault in self.active
            if active_fault.fault == "fail" and not active_fault.machine
        ]
        machines_still_off = {
            m.name
            for active_fault in outages
            for m in self._list_affected_machines(active_fault.components[0])
        }
        for entry in healed_faults:
            if entry in self._undo:
                undo_task = asyncio.ensure_future(self._undo.pop(entry)())
                self._undo_tasks[entry.fault, entry.components] = undo_task
                finished, _ = await asyncio.wait([undo_task], timeout=UNDO_WAIT_S)
                if finished:
                    undo_task.result()
            elif entry.fault == "fail":
                await self._restore_component(entry.components[0], machines_still_off)
        descriptions = [
            active_fault.text for active_fault in healed_faults
        ] + await self._power_on_shut_down_machines(name, machines_still_off)
        description = "healed: " + ("; ".join(descriptions) or "no active faults")
        self._log_ground_truth(ActiveFault("heal", (name,) if name else (), description, time.time()))
        return description

    async def _power_on_shut_down_machines(self, name: str | None, machines_still_off: set[str]) -> list[str]:
        """Power on machines that shut themselves down, for example after `talosctl shutdown`."""
        descriptions = []
        affected_machines = (
            self.cluster.topology.machines if name is None else self._list_affected_machines(name)
        )
        for machine_spec in affected_machines:
            machine = self.cluster.site.machines.get(machine_spec.name)
            if machine is None or machine.powered or machine_spec.name in machines_still_off:
                continue
            instance = machine.hardware.instance_id
            if not instance:
                await machines.set_power(self.cluster, machine_spec.name, powered=True)
            elif name == machine_spec.name and self.cluster.cloud.instances.state(instance) == "stopped":
                self.cluster.cloud.instances.start([instance])
            else:
                continue  # The instance may have been stopped on purpose.
            descriptions.append(f"{machine_spec.name} was powered off")
        return descriptions

    async def _restore_component(self, name: str, machines_still_off: set[str]) -> None:
        component = self.cluster.topology[name]
        if isinstance(component, Orchestrator):
            await self.cluster.start_omni()
        elif isinstance(component, Discovery):
            self.cluster.discovery.start()
        for machine in self._list_affected_machines(name):
            if machine.name not in machines_still_off:
                await machines.set_power(self.cluster, machine.name, powered=True)

    def _list_affected_machines(self, name: str) -> tuple[Any, ...]:
        component = self.cluster.topology[name]
        return (
            ()
            if isinstance(component, (Orchestrator, Discovery))
            else self.cluster.topology.machines_in(name)
        )

    def _record_outage(self, name: str, text: str) -> str:
        entry = ActiveFault("fail", (name,), text, time.time())
        if not any(
            (active_fault.fault, active_fault.components) == ("fail", (name,)) for active_fault in self.active
        ):
            self.active.append(entry)
        self._log_ground_truth(entry)
        return text

    def _log_ground_truth(self, entry: ActiveFault) -> None:
        with (self.cluster.state / "truth.jsonl").open("a", encoding="utf-8") as file:
            file.write(json.dumps(asdict(entry)) + "\n")

    def status(self) -> list[dict[str, Any]]:
        """Return the active faults as dictionaries."""
        return [asdict(entry) for entry in self.active]


async def _pause_machine(cluster: EmulatedCluster, request: FaultRequest) -> InjectedFault:
    """Suspend a machine's processes. The injector also cuts its links, which silences its in-process services."""
    name = require_name(request, "component")
    require_powered_machine(cluster, name)
    children = cluster.processes.running(name)
    await processes.send_signal(cluster, children, signal.SIGSTOP)
    return InjectedFault(
        (name,), f"{name} hangs", partial(processes.send_signal, cluster, children, signal.SIGCONT)
    )


_MAX_LATENCY_S = 3600.0


def _validate_latency(value: Any) -> float:
    """Return a latency in seconds. Raise `MeshlabError` unless it is between 0 and one hour."""
    number = _validate_number(value, "latency")
    if not 0 <= number <= _MAX_LATENCY_S:
        raise MeshlabError(f"latency must be from 0 to 1 h, got {number * 1000:g} ms")
    return number


def _validate_loss(value: Any) -> float:
    """Return a loss probability. Raise `MeshlabError` unless it is in [0, 1)."""
    number = _validate_number(value, "loss")
    if not 0 <= number < 1:
        raise MeshlabError(
            f"packet loss must be from 0% to below 100%, got {number:.0%}; use partition to drop all packets"
        )
    return number


def _validate_number(value: Any, name: str) -> float:
    if isinstance(value, bool) or not isinstance(value, (int, float)) or not math.isfinite(value):
        raise MeshlabError(f"the fault's {name} must be a number, got {value!r}")
    return float(value)
