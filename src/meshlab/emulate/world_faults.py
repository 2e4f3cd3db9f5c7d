"""Faults in the embedded world, and their healing: power, processes, ways, providers, disks."""

from __future__ import annotations

import asyncio
import json
import math
import time
from collections.abc import Awaitable, Callable
from dataclasses import asdict, dataclass, replace
from functools import partial
from typing import Any

from meshlab.emulate.etcd.client import EtcdClient
from meshlab.emulate.etcd.wire import Alarm, EtcdError, EtcdUnavailable
from meshlab.emulate.network.fabric import LinkPolicy
from meshlab.emulate.processes.tasks import again_and_again, end
from meshlab.emulate.talos.request import Request
from meshlab.emulate.world import World
from meshlab.model import Discovery, MeshlabError, Orchestrator, RaftGroup, Zone
from meshlab.model.components import Service, Workload
from meshlab.simulate.scenario.kinds.interface import KUBELET, process_name
from meshlab.simulate.scenario.kinds.processes import no_process
from meshlab.simulate.scenario.kinds.table import KINDS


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
        self._endings: dict[tuple[str, ...], asyncio.Task[None]] = {}
        self._disarming: asyncio.Task[None] | None = None

    async def inject(self, body: dict[str, Any]) -> str:
        """Does what was asked; gives it in words.

        Raises
        ------
        MeshlabError
            There is no such component or fault, or it cannot fail in this way.
        """
        match body.get("fault"):
            case "fail" | "restart" as fault if body.get("machine") is not None:
                return await self._end_process(fault, _named(body, "component"), _named(body, "machine"))
            case "fail":
                return await self._fail(_named(body, "component"))
            case "restart":
                return await self._restart(_named(body, "component"))
            case "lose-disk":
                return await self._lose_disk(_named(body, "component"))
            case "fill":
                return await self._fill(_named(body, "component"))
            case "skew":
                return self._skew(_named(body, "component"), body.get("seconds"))
            case "no-capacity":
                return self._no_capacity(_named(body, "component"))
            case "weather":
                return self._weather(body.get("seed"))
            case "partition":
                return self._link_fault("partition", body)
            case "degrade":
                return self._link_fault("degrade", body)
            case "heal":
                return await self._heal(body.get("component"))
            case other:
                raise MeshlabError(
                    f"there is no fault {other!r}; known: fail, restart, lose-disk, fill, skew, no-capacity,"
                    " weather, partition, degrade, heal"
                )

    async def _fail(self, name: str) -> str:
        component = self.world.topology[name]
        if isinstance(component, Orchestrator):
            await self.world.omni_down()
            return self._enter("fail", (name,), f"{name} is unreachable")
        if isinstance(component, Discovery):
            self.world.discovery.stop()
            return self._enter("fail", (name,), f"{name} is unreachable")
        machines = [m.name for m in self.world.topology.machines_in(name)]
        if not machines:
            raise MeshlabError(
                f"{name} is a {component.kind}; take down a machine, zone, site, omni or discovery"
            )
        said = self._enter(
            "fail", (name,), f"{name} lost power" + (f": {', '.join(machines)}" if machines != [name] else "")
        )
        for machine in machines:
            await self._power_off(machine)
        return said

    async def _end_process(self, fault: str, component: str, machine: str) -> str:
        """Ends one process of a machine that lives; one that fails is ended again whenever it is started."""
        key = (component, machine)
        if key in self._endings:
            raise MeshlabError(
                f"{process_name(*key)} ends whenever it is started; `meshlab emulate heal` stops that"
            )
        ends, text = self._ending(component, machine), f"{process_name(*key)} ended"
        if fault == "fail":
            text += ", and does whenever it is started"
            self._endings[key] = asyncio.create_task(again_and_again(ends), name=text)
            self.in_force.append(InForce(fault, key, text, time.time(), machine=machine))
        await ends()
        if fault == "restart" and component == KUBELET:
            await self._machine(machine).restart_kubelet()
        self._note(InForce(fault, key, text, time.time(), machine=machine))
        return text

    def _ending(self, component: str, machine: str) -> Callable[[], Awaitable[None]]:
        """Gives what ends a process of a machine, if it runs."""
        if component == KUBELET:
            host = self._machine(machine)
            if host.services.get(KUBELET) is None:
                raise MeshlabError(f"no kubelet runs on {machine}: it has no configuration yet")
            return partial(self._end_kubelet, host)
        return partial(self.world.processes.kill, self._process(component, machine))

    async def _end_kubelet(self, machine: Any) -> None:
        await self.world.hooks.end_kubelet(machine)
        said = 'Error running Containerd(kubelet), going to restart forever: task "kubelet" failed'
        machine.services.set(KUBELET, "Waiting", said, healthy=False)

    def _process(self, component: str, machine: str) -> str:
        """Gives the name in the table of processes of what runs of a component on a machine."""
        topology = self.world.topology
        found, _ = topology[component], topology.machine(machine)
        objection = no_process(component, machine, topology)
        if objection:
            raise MeshlabError("; ".join(filter(None, objection)))
        if isinstance(found, RaftGroup) and found.engine == "etcd":
            name = f"etcd-{machine}"
        elif isinstance(found, Service):
            name = f"kube-apiserver-{machine}"
        else:
            kind = found.role if isinstance(found, Workload) else "vault"
            own = (one for _, one in self.world.pods.containers(machine) if one.kind.value == kind)
            name = next((one.process_name for one in own), "")
        child = self.world.processes.get(name)
        if child is None or not child.running:
            server = isinstance(found, Service) and machine in self.world.hooks.api_servers()
            why = f": it is a {self.world.hooks.api_server} within the supervisor" if server else ""
            raise MeshlabError(f"no process of {component} runs on {machine}{why}")
        return name

    async def _power_off(self, name: str) -> None:
        self.world.fabric.power(name, False)
        machine = self.world.site.machines.get(name)
        if machine is not None:
            await machine.power_off()

    async def _power_on(self, name: str) -> None:
        self.world.fabric.power(name, True)
        machine = self.world.site.machines.get(name)
        if machine is not None:
            await machine.power_on()

    async def _restart(self, name: str) -> str:
        machine = self._machine(name)
        machine.request(Request("reboot"))
        return self._enter("restart", (name,), f"{name} restarts", keep=False)

    def _skew(self, name: str, seconds: object) -> str:
        if not isinstance(seconds, int | float) or not abs(seconds) < 1e9:
            raise MeshlabError(f"a clock is off by a number of seconds, not by {seconds!r}")
        self._machine(name).clock_ahead_s = float(seconds)
        return self._enter("skew", (name,), f"{name} says that its clock is off, until it boots", keep=False)

    def _no_capacity(self, name: str) -> str:
        if not isinstance(self.world.topology[name], Zone):
            raise MeshlabError(f"{name} is no zone: it is zones that run out of machines")
        self.world.cloud.faults.insufficient_capacity(name)
        return self._enter("no-capacity", (name,), f"{name} launches and starts no instance")

    def _weather(self, seed: object) -> str:
        """Lets calls fail by a seed from now on, or none; healing leaves the weather as it is."""
        if seed is not None and type(seed) is not int:
            raise MeshlabError(f"the weather is drawn from a whole number, not from {seed!r}")
        self.world.weather.change(seed)
        said = "the weather is fair" if seed is None else f"some calls fail, by the seed {seed}"
        return self._enter("weather", (), said, keep=False)

    async def _lose_disk(self, name: str) -> str:
        machine = self._machine(name)
        said = self._enter("lose-disk", (name,), f"{name} lost the data of its pods", keep=False)
        await self._power_off(name)
        for volume in machine.directory.glob("u-*"):
            _empty(volume)
        await self._power_on(name)
        return said

    async def _fill(self, name: str) -> str:
        """Raises the alarm that a database at its quota raises: etcd then refuses writes for real."""
        group = self.world.topology[name]
        objection = KINDS["fill"].objection(group, self.world.topology)
        if objection:
            raise MeshlabError("; ".join(filter(None, objection)))
        await end(self._disarming)
        try:
            client = self._member_of(name)
            await client.arm(Alarm((await client.status()).member_id, "NOSPACE"))
        except (EtcdUnavailable, EtcdError) as error:
            raise MeshlabError(f"{name} takes no alarm now: {error}") from None
        return self._enter("fill", (name,), f"{name} refuses writes: NOSPACE")

    async def _disarm(self, name: str) -> None:
        """Takes the alarms back as soon as a quorum can: machines may still boot."""
        while True:
            try:
                client = self._member_of(name)
                for alarm in await client.alarms():
                    await client.disarm(alarm)
                return
            except (EtcdUnavailable, EtcdError):
                await asyncio.sleep(0.5)

    def _member_of(self, name: str) -> EtcdClient:
        """Gives a client of a member of etcd that runs."""
        machines = (self.world.site.machines.get(v) for v in self.world.topology.raft_group(name).voters)
        clients = (self.world.hooks.etcd(machine) for machine in machines if machine is not None)
        for client in clients:
            if client is not None:
                return client
        raise EtcdUnavailable("no member runs")

    def _machine(self, name: str) -> Any:
        self.world.topology.machine(name)
        machine = self.world.site.machines.get(name)
        if machine is None or not machine.powered:
            raise MeshlabError(f"{name} has no power; `meshlab emulate heal {name}` gives it back")
        return machine

    def _link_fault(self, fault: str, body: dict[str, Any]) -> str:
        a, b = _named(body, "a"), _named(body, "b")
        direction = str(body.get("direction", "both"))
        if direction not in ("both", "forward"):
            raise MeshlabError(f"{direction!r} is not a direction; say both or forward")
        if not self._pairs(a, b, direction):
            raise MeshlabError(f"no two different machines are in {a} and {b}")
        latency, loss = _latency(body.get("latency", 0.0)), _probability(body.get("loss", 0.0))
        way = f"between {a} and {b}" if direction == "both" else f"from {a} to {b}"
        what = "cut" if fault == "partition" else f"slower by {latency * 1000:g} ms with {loss:.1%} loss"
        entry = InForce(fault, (a, b), f"the way {way} is {what}", time.time(), direction, latency, loss)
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
            if entry.fault in ("partition", "degrade"):
                for pair in self._pairs(entry.components[0], entry.components[1], entry.direction):
                    policy = changes[pair]
                    changes[pair] = replace(
                        policy,
                        cut=policy.cut or entry.fault == "partition",
                        delay_s=policy.delay_s + entry.latency,
                        loss=1 - (1 - policy.loss) * (1 - entry.loss),
                    )
        for (source, target), policy in changes.items():
            if self.world.fabric.link(source, target) != policy:
                self.world.fabric.set_link(source, target, policy)

    async def _heal(self, name: str | None) -> str:
        if name is not None:
            self.world.topology[name]
        healed = [f for f in self.in_force if name is None or name in f.components]
        self.in_force = [f for f in self.in_force if f not in healed]
        self._apply_links(self.in_force)
        still_off = {
            m.name for f in self.in_force if f.fault == "fail" for m in self._powered_by(f.components[0])
        }
        for entry in healed:
            if entry.machine:
                await end(self._endings.pop(entry.components, None))
                machine = self.world.site.machines.get(entry.machine) if KUBELET in entry.components else None
                if machine is not None and machine.powered and machine.services.get(KUBELET):
                    await machine.restart_kubelet()
            elif entry.fault == "fill":
                self._disarming = asyncio.create_task(self._disarm(entry.components[0]), name="disarm")
            elif entry.fault == "no-capacity":
                self.world.cloud.faults.enough_capacity(entry.components[0])
            elif entry.fault == "fail":
                await self._bring_back(entry.components[0], still_off)
        told = [f.text for f in healed] + await self._switch_on(name, still_off)
        said = "healed: " + ("; ".join(told) or "nothing was broken")
        self._note(InForce("heal", (name,) if name else (), said, time.time()))
        return said

    async def _switch_on(self, name: str | None, still_off: set[str]) -> list[str]:
        """Gives power to machines that switched themselves off, as `talosctl shutdown` has them do."""
        told = []
        within = self.world.topology.machines if name is None else self._powered_by(name)
        for planned in within:
            machine = self.world.site.machines.get(planned.name)
            if machine is None or machine.powered or planned.name in still_off:
                continue
            instance = machine.hardware.instance_id
            if not instance:
                await self._power_on(planned.name)
            elif name == planned.name and self.world.cloud.instances.state(instance) == "stopped":
                self.world.cloud.instances.start([instance])
            else:
                continue  # whoever stopped an instance may want it so
            told.append(f"{planned.name} was switched off")
        return told

    async def _bring_back(self, name: str, still_off: set[str]) -> None:
        component = self.world.topology[name]
        if isinstance(component, Orchestrator):
            await self.world.omni_up()
        elif isinstance(component, Discovery):
            self.world.discovery.start()
        for machine in self._powered_by(name):
            if machine.name not in still_off:
                await self._power_on(machine.name)

    def _powered_by(self, name: str) -> tuple[Any, ...]:
        component = self.world.topology[name]
        return (
            () if isinstance(component, (Orchestrator, Discovery)) else self.world.topology.machines_in(name)
        )

    def _enter(self, fault: str, components: tuple[str, ...], text: str, *, keep: bool = True) -> str:
        entry = InForce(fault, components, text, time.time())
        if keep and not any(f.fault == fault and f.components == components for f in self.in_force):
            self.in_force.append(entry)
        self._note(entry)
        return text

    def _note(self, entry: InForce) -> None:
        with (self.world.state / "truth.jsonl").open("a", encoding="utf-8") as file:
            file.write(json.dumps(asdict(entry)) + "\n")

    def status(self) -> list[dict[str, Any]]:
        """Gives the faults in force."""
        return [asdict(entry) for entry in self.in_force]


_LONGEST_S = 3600.0


def _named(body: dict[str, Any], key: str) -> str:
    found = body.get(key)
    if not isinstance(found, str):
        raise MeshlabError(f"the fault {body.get('fault')} needs a name as its {key}")
    return found


def _latency(value: Any) -> float:
    """Gives the latency of a fault.

    Raises
    ------
    MeshlabError
        It is none that a link can have.
    """
    found = _number(value, "latency")
    if not 0 <= found <= _LONGEST_S:
        raise MeshlabError(f"a latency of {found * 1000:g} ms cannot be added: say one from 0 to 1 h")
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
            f"a loss of {found:.0%} cannot be: say one from 0% to below 100%, for example 2%; partition cuts the way"
        )
    return found


def _number(value: Any, name: str) -> float:
    if isinstance(value, bool) or not isinstance(value, (int, float)) or not math.isfinite(value):
        raise MeshlabError(f"the {name} of a fault is a number, not {value!r}")
    return float(value)


def _empty(folder: Any) -> None:
    import shutil

    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(mode=0o700)
