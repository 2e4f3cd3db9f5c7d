"""Faults in etcd membership, data and certificates. The real etcd processes produce the symptoms."""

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
    """Activate the NOSPACE alarm, so that etcd rejects writes as if it had reached its quota."""
    name = named(asked, "component")
    refuse(KINDS["fill"].objection(world.topology[name], world.topology))
    try:
        client = _member(world)
        await client.arm(Alarm((await client.status()).member_id, "NOSPACE"))
    except (EtcdUnavailable, EtcdError) as error:
        raise MeshlabError(f"could not raise the NOSPACE alarm on {name}: {error}") from None
    return Struck((name,), f"{name} refuses writes: NOSPACE", partial(_disarm, world))


async def removed(world: World, asked: Asked) -> Struck:
    """Remove a running member from the cluster, as a controller or operator might by mistake."""
    machine = await _taken_out(world, asked)
    return Struck((machine.name,), f"{machine.name} was removed from etcd", partial(_join_anew, machine))


async def stays_a_learner(world: World, asked: Asked) -> Struck:
    """Rejoin a member as a learner and block its promotion."""
    machine = await _taken_out(world, asked)
    await _join_anew(machine)
    service = machine.etcd
    service.promoted = False

    async def undo() -> None:
        service.promoted = True

    return Struck((machine.name,), f"{machine.name} rejoined etcd and is stuck as a learner", undo)


async def unmeasured(world: World, asked: Asked) -> Struck:
    """Refuse connections to the metrics port of a healthy member."""
    machine = _runs(world, asked)
    set_exposed = partial(world.hooks.offer_etcd_metrics, machine)
    await set_exposed(False)
    return Struck((machine.name,), f"etcd on {machine.name} exposes no metrics", partial(set_exposed, True))


async def spoilt(world: World, asked: Asked) -> Struck:
    """Kill a member and overwrite part of its write-ahead log."""
    machine = _runs(world, asked)
    await world.processes.kill(f"etcd-{machine.name}")
    with min(machine.etcd.data_dir.glob("member/wal/*.wal")).open("r+b") as log:
        log.seek(4096)
        log.write(b"\x55" * 64)
    return Struck((machine.name,), f"the etcd WAL on {machine.name} is corrupt", partial(_join_anew, machine))


async def forgets(world: World, asked: Asked) -> Struck:
    """Kill a member and roll back its data by two seconds, like a disk that ignores fsync."""
    machine = _runs(world, asked)
    process = f"etcd-{machine.name}"
    data_dir = machine.etcd.data_dir
    backup_dir = data_dir.with_name("etcd.before")
    await world.processes.pause(process)
    await asyncio.to_thread(shutil.copytree, data_dir, backup_dir)
    await world.processes.resume(process)
    await asyncio.sleep(2.0)  # Lease renewals produce writes during this time.
    await world.processes.kill(process)
    shutil.rmtree(data_dir)
    backup_dir.rename(data_dir)
    text = f"etcd on {machine.name} lost its last acknowledged writes"
    return Struck((machine.name,), text, partial(_join_anew, machine))


async def expires(world: World, asked: Asked) -> Struck:
    """Restart a member with an expired certificate."""
    return await _certified(world, asked, Flaw(ahead=-YEAR - timedelta(seconds=1)), "has expired")


async def too_early(world: World, asked: Asked) -> Struck:
    """Restart a member with a certificate that is not yet valid, as if the issuer's clock were ahead."""
    return await _certified(world, asked, Flaw(ahead=timedelta(days=1)), "is not valid yet")


async def misnamed(world: World, asked: Asked) -> Struck:
    """Restart a member with a certificate issued for another address."""
    return await _certified(world, asked, Flaw(misnamed=True), "was issued for another address")


async def disowned(world: World, asked: Asked) -> Struck:
    """Restart a member with a certificate from an unknown CA."""
    return await _certified(world, asked, Flaw(foreign=True), "is signed by another CA")


async def _certified(world: World, asked: Asked, flaw: Flaw, how: str) -> Struck:
    machine = _runs(world, asked)
    service = machine.etcd

    async def restart_with(flaw: Flaw) -> None:
        service.flaw = flaw
        await world.processes.kill(f"etcd-{machine.name}")

    await restart_with(flaw)
    text = f"the certificate of etcd on {machine.name} {how}"
    return Struck((machine.name,), text, partial(restart_with, Flaw()))


async def misjoins(world: World, asked: Asked) -> Struck:
    """Restart a member without data and with an extra entry in its initial cluster."""
    machine = _runs(world, asked)
    try:
        members = await machine.etcd.client().member_list()
    except (EtcdUnavailable, EtcdError) as error:
        raise MeshlabError(f"could not list the etcd members: {error}") from None
    peer_urls = {member.name: member.peer_urls[0] for member in members if member.name}
    machine.etcd.initial_cluster = peer_urls | {"gone": NOWHERE}
    await world.processes.kill(f"etcd-{machine.name}")
    shutil.rmtree(machine.etcd.data_dir, ignore_errors=True)
    text = f"etcd on {machine.name} starts with a mismatched member list"
    return Struck((machine.name,), text, partial(_join_anew, machine))


async def founds_another(world: World, asked: Asked) -> Struck:
    """Wipe a member and bootstrap it while the other members still list it.

    Its API server is stopped, because kubelets that query it would treat their pods as deleted. The machine
    that originally bootstrapped the cluster derives the same cluster ID again, so it appears as a member that
    has lost its log.
    """
    machine = _runs(world, asked)
    await end_api_server(world, machine)
    await _join_anew(machine, bootstrap=True)

    async def undo() -> None:
        await _join_anew(machine)
        await start_api_server(world, machine)

    return Struck((machine.name,), f"{machine.name} bootstrapped a separate etcd cluster", undo)


async def comes_back_empty(world: World, asked: Asked) -> Struck:
    """Reboot a control-plane node with EPHEMERAL wiped, without leaving etcd first. It rejoins automatically."""
    machine = _runs(world, asked)
    await power(world, machine.name, on=False)
    machine.disk.wipe(frozenset({"EPHEMERAL"}))
    await power(world, machine.name, on=True)
    return Struck((machine.name,), f"{machine.name} reboots with EPHEMERAL wiped")


async def gets_a_dead_voter(world: World, asked: Asked) -> Struck:
    """Add a voting member that never starts."""
    machine = _runs(world, asked)
    try:
        added = await machine.etcd.client().member_add([NOWHERE], learner=False)
    except (EtcdUnavailable, EtcdError) as error:
        raise MeshlabError(f"could not add an etcd voter: {error}") from None

    async def undo() -> None:
        while True:
            with suppress(EtcdUnavailable, EtcdError):
                client = _member(world)
                if any(member.id == added.id for member in await client.member_list()):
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
        member_id = (await machine.etcd.client().status()).member_id
        await _member(world, but=machine.name).member_remove(member_id)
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
    """Clear all alarms, retrying until there is a quorum, because machines may still be booting."""
    while True:
        try:
            client = _member(world)
            for alarm in await client.alarms():
                await client.disarm(alarm)
            return
        except (EtcdUnavailable, EtcdError):
            await asyncio.sleep(AGAIN_S)


def _member(world: World, but: str = "") -> EtcdClient:
    """Return a client for a running member."""
    for name, machine in sorted(world.site.machines.items()):
        if name != but and (client := world.hooks.etcd(machine)) is not None:
            return client
    raise EtcdUnavailable("no etcd member is running")
