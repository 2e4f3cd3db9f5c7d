"""Dispatch fault requests, track active faults and heal them.

Power and link faults can overlap, so their combined effect is computed here.
"""

from __future__ import annotations

import asyncio
import json
import math
import signal
import time
from collections.abc import Awaitable, Callable
from dataclasses import asdict, dataclass, replace
from functools import partial
from typing import Any

from meshlab.emulate.cluster import World
from meshlab.emulate.faults import disks, machines, members, objects, processes, told
from meshlab.emulate.faults.interface import Asked, Strike, Struck, named, powered
from meshlab.emulate.network.fabric import OUTSIDE, LinkPolicy
from meshlab.emulate.processes.tasks import end
from meshlab.model import Discovery, MeshlabError, Orchestrator, RaftGroup
from meshlab.model.components import Service, Workload

OF_PROCESSES: dict[str, Strike] = {
    "fail": processes.ends,
    "restart": processes.ends,
    "pause": processes.hangs,
    "throttle": processes.throttled,
}
"""Handlers for requests that name a `machine` as well as a component."""
OTHERS: dict[str, Strike] = {
    "restart": machines.restarts,
    "lose-disk": machines.loses_disk,
    "pull-disk": disks.pulled,
    "skew": machines.skewed,
    "unlink": machines.loses_omni,
    "delete-node": machines.loses_node,
    "no-capacity": machines.no_capacity,
    "weather": machines.weather,
    "stall-disk": processes.stalls,
    "halt": processes.halts,
    "fill": members.fills,
    "remove": members.removed,
    "learner": members.stays_a_learner,
    "hide-metrics": members.unmeasured,
    "spoil": members.spoilt,
    "forget": members.forgets,
    "expire": members.expires,
    "early": members.too_early,
    "misname": members.misnamed,
    "disown": members.disowned,
    "misjoin": members.misjoins,
    "bootstrap": members.founds_another,
    "wipe": members.comes_back_empty,
    "ghost": members.gets_a_dead_voter,
    "fill-disk": processes.has_no_room,
    "remove-peer": processes.is_no_peer,
    "cordon": objects.cordoned,
    "restrict": objects.restricted,
    "say": told.says,
}
_OF_PROGRAMS = (RaftGroup, Service, Workload)
OF_WAYS = ("partition", "degrade", "narrow")
NARROW_BYTES = 1200
"""The largest payload that passes an MTU black hole. TCP sends larger ones at the tunnel's MTU of 1420."""
AGAIN = ("skew", "say", "fill", "no-capacity")
"""Faults that may be injected again while already active."""
UNDONE_S = 5.0
"""How long healing waits for each undo. A slower one may depend on another, so it continues in the background."""


@dataclass(frozen=True)
class InForce:
    """An active fault and its parameters. `since` is the Unix time of injection."""

    fault: str
    components: tuple[str, ...]
    text: str
    since: float
    direction: str = "both"
    latency: float = 0.0
    loss: float = 0.0
    machine: str = ""


class Faults:
    """Inject and heal faults in an emulated cluster, recording the ground truth in ``truth.jsonl``."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.in_force: list[InForce] = []
        self._undo: dict[InForce, Callable[[], Awaitable[object]]] = {}
        self._undoing: dict[tuple[str, tuple[str, ...]], asyncio.Task[Any]] = {}

    async def inject(self, body: Asked) -> str:
        """Execute a fault or heal request and return a description of the result.

        Raises
        ------
        MeshlabError
            The component or fault is unknown, or the fault does not apply to the component.
        """
        match body.get("fault"):
            case str(fault) if fault in OF_PROCESSES and body.get("machine") is not None:
                return await self._strike(OF_PROCESSES[fault], body)
            case str(fault) if fault in OTHERS:
                return await self._strike(OTHERS[fault], body)
            case "fail" if isinstance(self.world.topology[named(body, "component")], _OF_PROGRAMS):
                return await self._strike(processes.all_end, body)
            case "fail":
                return await self._fail(named(body, "component"))
            case "pause":
                description = await self._strike(_hangs, body)
                self._apply_links(self.in_force)
                return description
            case str(fault) if fault in OF_WAYS:
                return self._link_fault(fault, body)
            case "heal":
                return await self._heal(body.get("component"))
            case other:
                known = ", ".join(("fail", "pause", "throttle", *OTHERS, *OF_WAYS, "heal"))
                raise MeshlabError(f"unknown fault {other!r}; available: {known}")

    async def _strike(self, strike: Strike, body: Asked) -> str:
        fault = body["fault"]
        targets = tuple(str(body[key]) for key in ("component", "machine") if body.get(key))
        if fault not in AGAIN:
            for entry in self.in_force:
                if entry.components == targets and (entry.fault == fault or entry.machine):
                    raise MeshlabError(f"fault already active: {entry.text}; run `meshlab emulate heal`")
        await end(self._undoing.pop((fault, targets), None))
        injected = await strike(self.world, body)
        entry = InForce(
            fault, injected.components, injected.text, time.time(), machine=body.get("machine") or ""
        )
        if injected.undo is not None:
            self.in_force.append(entry)
            self._undo[entry] = injected.undo
        self._note(entry)
        return injected.text

    async def _fail(self, name: str) -> str:
        component = self.world.topology[name]
        if isinstance(component, Orchestrator):
            await self.world.omni_down()
            return self._enter(name, f"{name} is unreachable")
        if isinstance(component, Discovery):
            self.world.discovery.stop()
            return self._enter(name, f"{name} is unreachable")
        affected = [m.name for m in self.world.topology.machines_in(name)]
        if not affected:
            raise MeshlabError(
                f"cannot fail {name}, a {component.kind}; name a machine, zone, site, process, omni or discovery"
            )
        description = self._enter(
            name, f"{name} lost power" + (f": {', '.join(affected)}" if affected != [name] else "")
        )
        for machine in affected:
            await machines.power(self.world, machine, on=False)
        return description

    def _link_fault(self, fault: str, body: Asked) -> str:
        a = named(body, "a")
        b = named(body, "b")
        direction = str(body.get("direction", "both"))
        if direction not in ("both", "forward"):
            raise MeshlabError(f"direction must be both or forward, got {direction!r}")
        if not self._pairs(a, b, direction):
            raise MeshlabError(f"{a} and {b} must cover at least two different machines")
        latency = _latency(body.get("latency", 0.0))
        loss = _probability(body.get("loss", 0.0))
        endpoints = f"between {a} and {b}" if direction == "both" else f"from {a} to {b}"
        slower = f"slower by {latency * 1000:g} ms with {loss:.1%} loss"
        effect = {"partition": "cut", "narrow": "losing large packets"}.get(fault, slower)
        entry = InForce(
            fault, (a, b), f"the link {endpoints} is {effect}", time.time(), direction, latency, loss
        )
        self._apply_links([*self.in_force, entry])
        self.in_force.append(entry)
        self._note(entry)
        return entry.text

    def _pairs(self, a: str, b: str, direction: str) -> set[tuple[str, str]]:
        forward = {
            (x.name, y.name)
            for x in self.world.topology.machines_in(a)
            for y in self.world.topology.machines_in(b)
            if x.name != y.name
        }
        return forward | ({(y, x) for x, y in forward} if direction == "both" else set())

    def _apply_links(self, in_force: list[InForce]) -> None:
        """Recompute every directed link's policy from the spec and the active faults."""
        changes: dict[tuple[str, str], LinkPolicy] = {}
        for a in self.world.topology.machines:
            for b in self.world.topology.machines:
                if a.name != b.name:
                    changes[a.name, b.name] = self.world.base_policy(a.name, b.name)
        for entry in in_force:
            if entry.fault in OF_WAYS:
                for pair in self._pairs(entry.components[0], entry.components[1], entry.direction):
                    policy = changes[pair]
                    changes[pair] = replace(
                        policy,
                        cut=policy.cut or entry.fault == "partition",
                        largest_bytes=NARROW_BYTES if entry.fault == "narrow" else policy.largest_bytes,
                        delay_s=policy.delay_s + entry.latency,
                        loss=1 - (1 - policy.loss) * (1 - entry.loss),
                    )
        hanging = {entry.components[0] for entry in in_force if entry.fault == "pause" and not entry.machine}
        for machine in self.world.topology.machines:
            changes[OUTSIDE, machine.name] = changes[machine.name, OUTSIDE] = LinkPolicy()
        for (source, target), policy in changes.items():
            policy = replace(policy, cut=True) if hanging & {source, target} else policy
            if self.world.fabric.link(source, target) != policy:
                self.world.fabric.set_link(source, target, policy)

    async def _heal(self, name: str | None) -> str:
        if name is not None:
            self.world.topology[name]
        healed = [
            active_fault for active_fault in self.in_force if name is None or name in active_fault.components
        ]
        self.in_force = [active_fault for active_fault in self.in_force if active_fault not in healed]
        self._apply_links(self.in_force)
        outages = [
            active_fault
            for active_fault in self.in_force
            if active_fault.fault == "fail" and not active_fault.machine
        ]
        still_off = {m.name for active_fault in outages for m in self._powered_by(active_fault.components[0])}
        for entry in healed:
            if entry in self._undo:
                undo_task = asyncio.ensure_future(self._undo.pop(entry)())
                self._undoing[entry.fault, entry.components] = undo_task
                finished, _ = await asyncio.wait([undo_task], timeout=UNDONE_S)
                if finished:
                    undo_task.result()
            elif entry.fault == "fail":
                await self._bring_back(entry.components[0], still_off)
        descriptions = [active_fault.text for active_fault in healed] + await self._switch_on(name, still_off)
        description = "healed: " + ("; ".join(descriptions) or "no active faults")
        self._note(InForce("heal", (name,) if name else (), description, time.time()))
        return description

    async def _switch_on(self, name: str | None, still_off: set[str]) -> list[str]:
        """Power on machines that shut themselves down, for example after `talosctl shutdown`."""
        descriptions = []
        affected = self.world.topology.machines if name is None else self._powered_by(name)
        for machine_spec in affected:
            machine = self.world.site.machines.get(machine_spec.name)
            if machine is None or machine.powered or machine_spec.name in still_off:
                continue
            instance = machine.hardware.instance_id
            if not instance:
                await machines.power(self.world, machine_spec.name, on=True)
            elif name == machine_spec.name and self.world.cloud.instances.state(instance) == "stopped":
                self.world.cloud.instances.start([instance])
            else:
                continue  # The instance may have been stopped on purpose.
            descriptions.append(f"{machine_spec.name} was powered off")
        return descriptions

    async def _bring_back(self, name: str, still_off: set[str]) -> None:
        component = self.world.topology[name]
        if isinstance(component, Orchestrator):
            await self.world.omni_up()
        elif isinstance(component, Discovery):
            self.world.discovery.start()
        for machine in self._powered_by(name):
            if machine.name not in still_off:
                await machines.power(self.world, machine.name, on=True)

    def _powered_by(self, name: str) -> tuple[Any, ...]:
        component = self.world.topology[name]
        return (
            () if isinstance(component, (Orchestrator, Discovery)) else self.world.topology.machines_in(name)
        )

    def _enter(self, name: str, text: str) -> str:
        entry = InForce("fail", (name,), text, time.time())
        if not any(
            (active_fault.fault, active_fault.components) == ("fail", (name,))
            for active_fault in self.in_force
        ):
            self.in_force.append(entry)
        self._note(entry)
        return text

    def _note(self, entry: InForce) -> None:
        with (self.world.state / "truth.jsonl").open("a", encoding="utf-8") as file:
            file.write(json.dumps(asdict(entry)) + "\n")

    def status(self) -> list[dict[str, Any]]:
        """Return the active faults as dictionaries."""
        return [asdict(entry) for entry in self.in_force]


async def _hangs(world: World, asked: Asked) -> Struck:
    """Suspend a machine's processes. The injector also cuts its links, which silences its in-process services."""
    name = named(asked, "component")
    powered(world, name)
    children = world.processes.running(name)
    await processes.tell(world, children, signal.SIGSTOP)
    return Struck((name,), f"{name} hangs", partial(processes.tell, world, children, signal.SIGCONT))


_LONGEST_S = 3600.0


def _latency(value: Any) -> float:
    """Return a latency in seconds. Raise `MeshlabError` unless it is between 0 and one hour."""
    number = _number(value, "latency")
    if not 0 <= number <= _LONGEST_S:
        raise MeshlabError(f"latency must be from 0 to 1 h, got {number * 1000:g} ms")
    return number


def _probability(value: Any) -> float:
    """Return a loss probability. Raise `MeshlabError` unless it is in [0, 1)."""
    number = _number(value, "loss")
    if not 0 <= number < 1:
        raise MeshlabError(
            f"packet loss must be from 0% to below 100%, got {number:.0%}; use partition to drop all packets"
        )
    return number


def _number(value: Any, name: str) -> float:
    if isinstance(value, bool) or not isinstance(value, (int, float)) or not math.isfinite(value):
        raise MeshlabError(f"the fault's {name} must be a number, got {value!r}")
    return float(value)
