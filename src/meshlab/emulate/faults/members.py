"""Faults of etcd's members, their data and their certificates: the real etcd says what it makes of each."""

from __future__ import annotations

import asyncio
import shutil
from contextlib import suppress
from datetime import timedelta
from functools import partial
from typing import Any

from meshlab.emulate.cluster import World
from meshlab.emulate.etcd.client import EtcdClient
from meshlab.emulate.etcd.wire import Alarm, EtcdError, EtcdUnavailable
from meshlab.emulate.faults.interface import Asked, Struck, named, powered, refuse
from meshlab.emulate.faults.machines import power
from meshlab.emulate.faults.processes import end_api_server, etcd_of, start_api_server
from meshlab.emulate.talos.environment import Flaw
from meshlab.emulate.talos.etcd import EtcdService
from meshlab.emulate.talos.pki import YEAR
from meshlab.model import MeshlabError
from meshlab.simulate.scenario.kinds.table import KINDS

AGAIN_S = 0.5
NOWHERE = "https://127.255.255.254:2380"


async def fills(world: World, asked: Asked) -> Struck:
    """Raises the alarm that a database at its quota raises: etcd then refuses writes for real."""
    name = named(asked, "component")
    refuse(KINDS["fill"].objection(world.topology[name], world.topology))
    try:
        client = _member(world)
        await client.arm(Alarm((await client.status()).member_id, "NOSPACE"))
    except (EtcdUnavailable, EtcdError) as error:
        raise MeshlabError(f"could not raise the NOSPACE alarm on {name}: {error}") from None
    return Struck((name,), f"{name} refuses writes: NOSPACE", partial(_disarm, world))


async def removed(world: World, asked: Asked) -> Struck:
    """Takes a member that runs out of the members, as a controller or a person does by mistake."""
    machine = await _taken_out(world, asked)
    return Struck((machine.name,), f"{machine.name} was removed from etcd", partial(_join_anew, machine))


async def stays_a_learner(world: World, asked: Asked) -> Struck:
    """Lets a member join anew, and nobody promote it."""
    machine = await _taken_out(world, asked)
    await _join_anew(machine)
    service = machine.etcd
    service.promoted = False

    async def undo() -> None:
        service.promoted = True

    return Struck((machine.name,), f"{machine.name} rejoined etcd and is stuck as a learner", undo)


async def unmeasured(world: World, asked: Asked) -> Struck:
    """Refuses whoever asks a member for its metrics; the member is well."""
    machine = _runs(world, asked)
    offer = partial(world.hooks.offer_etcd_metrics, machine)
    await offer(False)
    return Struck((machine.name,), f"etcd on {machine.name} exposes no metrics", partial(offer, True))


async def spoilt(world: World, asked: Asked) -> Struck:
    """Overwrites a piece of a member's log, and ends it."""
    machine = _runs(world, asked)
    await world.processes.kill(f"etcd-{machine.name}")
    with min(machine.etcd.data_dir.glob("member/wal/*.wal")).open("r+b") as log:
        log.seek(4096)
        log.write(b"\x55" * 64)
    return Struck((machine.name,), f"the etcd WAL on {machine.name} is corrupt", partial(_join_anew, machine))


async def forgets(world: World, asked: Asked) -> Struck:
    """Ends a member, and gives it the data that it had a moment before: as a disk does that lied about a sync."""
    machine = _runs(world, asked)
    process = f"etcd-{machine.name}"
    data = machine.etcd.data_dir
    before = data.with_name("etcd.before")
    await world.processes.pause(process)
    await asyncio.to_thread(shutil.copytree, data, before)
    await world.processes.resume(process)
    await asyncio.sleep(2.0)  # leases are renewed meanwhile
    await world.processes.kill(process)
    shutil.rmtree(data)
    before.rename(data)
    text = f"etcd on {machine.name} lost its last acknowledged writes"
    return Struck((machine.name,), text, partial(_join_anew, machine))


async def expires(world: World, asked: Asked) -> Struck:
    """Starts a member anew with a certificate whose time is over."""
    return await _certified(world, asked, Flaw(ahead=-YEAR - timedelta(seconds=1)), "has expired")


async def too_early(world: World, asked: Asked) -> Struck:
    """Starts a member anew with a certificate whose time has not come, as a signer whose clock is ahead makes it."""
    return await _certified(world, asked, Flaw(ahead=timedelta(days=1)), "is not valid yet")


async def misnamed(world: World, asked: Asked) -> Struck:
    """Starts a member anew with a certificate that is made for another address."""
    return await _certified(world, asked, Flaw(misnamed=True), "was issued for another address")


async def disowned(world: World, asked: Asked) -> Struck:
    """Starts a member anew with a certificate of an authority that nobody knows."""
    return await _certified(world, asked, Flaw(foreign=True), "is signed by another CA")


async def _certified(world: World, asked: Asked, flaw: Flaw, how: str) -> Struck:
    machine = _runs(world, asked)
    service = machine.etcd

    async def certify(flaw: Flaw) -> None:
        service.flaw = flaw
        await world.processes.kill(f"etcd-{machine.name}")

    await certify(flaw)
    text = f"the certificate of etcd on {machine.name} {how}"
    return Struck((machine.name,), text, partial(certify, Flaw()))


async def misjoins(world: World, asked: Asked) -> Struck:
    """Starts a member anew without its data, and with a list of members that has one too many."""
    machine = _runs(world, asked)
    try:
        listed = await machine.etcd.client().member_list()
    except (EtcdUnavailable, EtcdError) as error:
        raise MeshlabError(f"could not list the etcd members: {error}") from None
    machine.etcd.initial_cluster = {one.name: one.peer_urls[0] for one in listed if one.name} | {
        "gone": NOWHERE
    }
    await world.processes.kill(f"etcd-{machine.name}")
    shutil.rmtree(machine.etcd.data_dir, ignore_errors=True)
    text = f"etcd on {machine.name} starts with a mismatched member list"
    return Struck((machine.name,), text, partial(_join_anew, machine))


async def founds_another(world: World, asked: Asked) -> Struck:
    """Wipes a member and bootstraps it, while the others still list it.

    Its API server is stopped meanwhile: kubelets that asked it would take their pods for deleted. The machine that
    founded the cluster gets the same id of a cluster again, and is then a member that has lost its log.
    """
    machine = _runs(world, asked)
    await end_api_server(world, machine)
    await _join_anew(machine, bootstrap=True)

    async def undo() -> None:
        await _join_anew(machine)
        await start_api_server(world, machine)

    return Struck((machine.name,), f"{machine.name} bootstrapped a separate etcd cluster", undo)


async def comes_back_empty(world: World, asked: Asked) -> Struck:
    """Starts a master anew with an empty EPHEMERAL, and without having left etcd; it joins anew by itself."""
    machine = _runs(world, asked)
    await power(world, machine.name, on=False)
    machine.disk.wipe(frozenset({"EPHEMERAL"}))
    await power(world, machine.name, on=True)
    return Struck((machine.name,), f"{machine.name} reboots with EPHEMERAL wiped")


async def gets_a_dead_voter(world: World, asked: Asked) -> Struck:
    """Has a member add a voter that nobody starts."""
    machine = _runs(world, asked)
    try:
        added = await machine.etcd.client().member_add([NOWHERE], learner=False)
    except (EtcdUnavailable, EtcdError) as error:
        raise MeshlabError(f"could not add an etcd voter: {error}") from None

    async def undo() -> None:
        while True:
            with suppress(EtcdUnavailable, EtcdError):
                client = _member(world)
                if any(one.id == added.id for one in await client.member_list()):
                    await client.member_remove(added.id)
                return
            await asyncio.sleep(AGAIN_S)

    return Struck((machine.name,), f"{machine.name} added an etcd voter that never starts", undo)


def _runs(world: World, asked: Asked) -> Any:
    name = named(asked, "component")
    etcd_of(world, name)
    return powered(world, name)


async def _taken_out(world: World, asked: Asked) -> Any:
    machine = _runs(world, asked)
    try:
        own = (await machine.etcd.client().status()).member_id
        await _member(world, but=machine.name).member_remove(own)
    except (EtcdUnavailable, EtcdError) as error:
        raise MeshlabError(f"could not remove {machine.name} from etcd: {error}") from None
    return machine


async def _join_anew(machine: Any, *, bootstrap: bool = False) -> None:
    if machine.etcd is not None:
        await machine.etcd.stop(wipe=True)
        shutil.rmtree(machine.etcd.data_dir, ignore_errors=True)
        machine.etcd = EtcdService(machine)
        if bootstrap:
            machine.etcd.bootstrap()
        machine.etcd.start()


async def _disarm(world: World) -> None:
    """Takes the alarms back as soon as a quorum can: machines may still boot."""
    while True:
        try:
            client = _member(world)
            for alarm in await client.alarms():
                await client.disarm(alarm)
            return
        except (EtcdUnavailable, EtcdError):
            await asyncio.sleep(AGAIN_S)


def _member(world: World, but: str = "") -> EtcdClient:
    """Gives a client of a member that runs."""
    for name, machine in sorted(world.site.machines.items()):
        if name != but and (client := world.hooks.etcd(machine)) is not None:
            return client
    raise EtcdUnavailable("no etcd member is running")
