"""The faults that are in force in the embedded world. Those of power and of ways overlap, and are reckoned here."""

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
"""What a fault is where a `machine` is named beside its component."""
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
"""What a packet still carries on a way that loses large ones: less than the tunnel's MTU of 1420 lets TCP send."""
AGAIN = ("skew", "say", "fill", "no-capacity")
"""Faults that can be given to what has them already."""
UNDONE_S = 5.0
"""What takes longer to undo waits for something else that is being healed, and goes on by itself."""


@dataclass(frozen=True)
class InForce:
    """One fault that is in force: what it was asked to be, and since when (Unix time)."""

    fault: str
    components: tuple[str, ...]
    text: str
    since: float
    direction: str = "both"
    latency: float = 0.0
    loss: float = 0.0
    machine: str = ""


class Faults:
    """The faults of one world. What was injected and when is written to ``truth.jsonl``, for whoever checks."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.in_force: list[InForce] = []
        self._undo: dict[InForce, Callable[[], Awaitable[object]]] = {}
        self._undoing: dict[tuple[str, tuple[str, ...]], asyncio.Task[Any]] = {}

    async def inject(self, body: Asked) -> str:
        """Does what was asked; gives it in words.

        Raises
        ------
        MeshlabError
            There is no such component or fault, or it cannot fail in this way.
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
                said = await self._strike(_hangs, body)
                self._apply_links(self.in_force)
                return said
            case str(fault) if fault in OF_WAYS:
                return self._link_fault(fault, body)
            case "heal":
                return await self._heal(body.get("component"))
            case other:
                known = ", ".join(("fail", "pause", "throttle", *OTHERS, *OF_WAYS, "heal"))
                raise MeshlabError(f"unknown fault {other!r}; available: {known}")

    async def _strike(self, strike: Strike, body: Asked) -> str:
        fault = body["fault"]
        on = tuple(str(body[key]) for key in ("component", "machine") if body.get(key))
        for entry in self.in_force if fault not in AGAIN else ():
            if entry.components == on and (entry.fault == fault or entry.machine):
                raise MeshlabError(f"fault already active: {entry.text}; run `meshlab emulate heal`")
        await end(self._undoing.pop((fault, on), None))
        done = await strike(self.world, body)
        entry = InForce(fault, done.components, done.text, time.time(), machine=body.get("machine") or "")
        if done.undo is not None:
            self.in_force.append(entry)
            self._undo[entry] = done.undo
        self._note(entry)
        return done.text

    async def _fail(self, name: str) -> str:
        component = self.world.topology[name]
        if isinstance(component, Orchestrator):
            await self.world.omni_down()
            return self._enter(name, f"{name} is unreachable")
        if isinstance(component, Discovery):
            self.world.discovery.stop()
            return self._enter(name, f"{name} is unreachable")
        within = [m.name for m in self.world.topology.machines_in(name)]
        if not within:
            raise MeshlabError(
                f"cannot fail {name}, a {component.kind}; name a machine, zone, site, process, omni or discovery"
            )
        said = self._enter(
            name, f"{name} lost power" + (f": {', '.join(within)}" if within != [name] else "")
        )
        for machine in within:
            await machines.power(self.world, machine, on=False)
        return said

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
        way = f"between {a} and {b}" if direction == "both" else f"from {a} to {b}"
        slower = f"slower by {latency * 1000:g} ms with {loss:.1%} loss"
        what = {"partition": "cut", "narrow": "losing large packets"}.get(fault, slower)
        entry = InForce(fault, (a, b), f"the link {way} is {what}", time.time(), direction, latency, loss)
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
        """Gives every directed pair its policy anew: the spec's link, and all that is in force upon it."""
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
        healed = [f for f in self.in_force if name is None or name in f.components]
        self.in_force = [f for f in self.in_force if f not in healed]
        self._apply_links(self.in_force)
        lost = [f for f in self.in_force if f.fault == "fail" and not f.machine]
        still_off = {m.name for f in lost for m in self._powered_by(f.components[0])}
        for entry in healed:
            if entry in self._undo:
                undoing = asyncio.ensure_future(self._undo.pop(entry)())
                self._undoing[entry.fault, entry.components] = undoing
                if (await asyncio.wait([undoing], timeout=UNDONE_S))[0]:
                    undoing.result()
            elif entry.fault == "fail":
                await self._bring_back(entry.components[0], still_off)
        mended = [f.text for f in healed] + await self._switch_on(name, still_off)
        said = "healed: " + ("; ".join(mended) or "no active faults")
        self._note(InForce("heal", (name,) if name else (), said, time.time()))
        return said

    async def _switch_on(self, name: str | None, still_off: set[str]) -> list[str]:
        """Gives power to machines that switched themselves off, as `talosctl shutdown` has them do."""
        mended = []
        within = self.world.topology.machines if name is None else self._powered_by(name)
        for planned in within:
            machine = self.world.site.machines.get(planned.name)
            if machine is None or machine.powered or planned.name in still_off:
                continue
            instance = machine.hardware.instance_id
            if not instance:
                await machines.power(self.world, planned.name, on=True)
            elif name == planned.name and self.world.cloud.instances.state(instance) == "stopped":
                self.world.cloud.instances.start([instance])
            else:
                continue  # whoever stopped an instance may want it so
            mended.append(f"{planned.name} was powered off")
        return mended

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
        if not any((f.fault, f.components) == ("fail", (name,)) for f in self.in_force):
            self.in_force.append(entry)
        self._note(entry)
        return text

    def _note(self, entry: InForce) -> None:
        with (self.world.state / "truth.jsonl").open("a", encoding="utf-8") as file:
            file.write(json.dumps(asdict(entry)) + "\n")

    def status(self) -> list[dict[str, Any]]:
        """Gives the faults in force."""
        return [asdict(entry) for entry in self.in_force]


async def _hangs(world: World, asked: Asked) -> Struck:
    """Stops the processes of a machine; what else it has is silent, for its links are cut while this is in force."""
    name = named(asked, "component")
    powered(world, name)
    children = world.processes.running(name)
    await processes.tell(world, children, signal.SIGSTOP)
    return Struck((name,), f"{name} hangs", partial(processes.tell, world, children, signal.SIGCONT))


_LONGEST_S = 3600.0


def _latency(value: Any) -> float:
    """Gives the latency of a fault.

    Raises
    ------
    MeshlabError
        It is none that a link can have.
    """
    found = _number(value, "latency")
    if not 0 <= found <= _LONGEST_S:
        raise MeshlabError(f"latency must be from 0 to 1 h, got {found * 1000:g} ms")
    return found


def _probability(value: Any) -> float:
    """Gives the loss of a fault.

    Raises
    ------
    MeshlabError
        It is no probability below 1.
    """
    found = _number(value, "loss")
    if not 0 <= found < 1:
        raise MeshlabError(
            f"packet loss must be from 0% to below 100%, got {found:.0%}; use partition to drop all packets"
        )
    return found


def _number(value: Any, name: str) -> float:
    if isinstance(value, bool) or not isinstance(value, (int, float)) or not math.isfinite(value):
        raise MeshlabError(f"the fault's {name} must be a number, got {value!r}")
    return float(value)
