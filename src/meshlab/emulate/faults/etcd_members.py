"""Faults in etcd membership, data and certificates. The real etcd processes produce the symptoms."""

import asyncio
import shutil
from contextlib import suppress
from datetime import timedelta
from functools import partial
from typing import Any

from meshlab.emulate.cluster import EmulatedCluster
from meshlab.emulate.etcd.client import EtcdClient
from meshlab.emulate.etcd.wire import Alarm, EtcdError, EtcdUnavailable
from meshlab.emulate.faults.interface import (
    FaultRequest,
    InjectedFault,
    raise_if_invalid,
    require_name,
    require_powered_machine,
)
from meshlab.emulate.faults.machines import set_power
from meshlab.emulate.faults.processes import get_etcd_process, start_api_server, stop_api_server
from meshlab.emulate.talos.environment import CertificateDefect
from meshlab.emulate.talos.etcd import EtcdService
from meshlab.emulate.talos.pki import YEAR
from meshlab.model import MeshlabError
from meshlab.simulate.scenario.kinds.table import KINDS

RETRY_INTERVAL_S = 0.5
UNREACHABLE_PEER_URL = "https://127.255.255.254:2380"


async def raise_nospace_alarm(cluster: EmulatedCluster, request: FaultRequest) -> InjectedFault:
    """Activate the NOSPACE alarm, so that etcd rejects writes as if it had reached its quota."""
    name = require_name(request, "component")
    raise_if_invalid(KINDS["fill"].check_target(cluster.topology[name], cluster.topology))
    try:
        client = _get_any_client(cluster)
        await client.arm(Alarm((await client.status()).member_id, "NOSPACE"))
    except (EtcdUnavailable, EtcdError) as error:
        raise MeshlabError(f"could not raise the NOSPACE alarm on {name}: {error}") from None
    return InjectedFault((name,), f"{name} refuses writes: NOSPACE", partial(_clear_alarms, cluster))


async def remove_member(cluster: EmulatedCluster, request: FaultRequest) -> InjectedFault:
    """Remove a running member from the cluster, as a controller or operator might by mistake."""
    machine = await _remove_from_cluster(cluster, request)
    return InjectedFault(
        (machine.name,), f"{machine.name} was removed from etcd", partial(_wipe_and_rejoin, machine)
    )


async def rejoin_as_stuck_learner(cluster: EmulatedCluster, request: FaultRequest) -> InjectedFault:
    """Rejoin a member as a learner and block its promotion."""
    machine = await _remove_from_cluster(cluster, request)
    await _wipe_and_rejoin(machine)
    service = machine.etcd
    service.allow_promotion = False

    async def undo() -> None:
        service.allow_promotion = True

    return InjectedFault((machine.name,), f"{machine.name} rejoined etcd and is stuck as a learner", undo)


async def hide_metrics(cluster: EmulatedCluster, request: FaultRequest) -> InjectedFault:
    """Refuse connections to the metrics port of a healthy member."""
    machine = _require_etcd_machine(cluster, request)
    set_exposed = partial(cluster.hooks.set_etcd_metrics_enabled, machine)
    await set_exposed(False)
    return InjectedFault(
        (machine.name,), f"etcd on {machine.name} exposes no metrics", partial(set_exposed, True)
    )


async def corrupt_wal(cluster: EmulatedCluster, request: FaultRequest) -> InjectedFault:
    """Kill a member and overwrite part of its write-ahead log."""
    machine = _require_etcd_machine(cluster, request)
    await cluster.processes.kill(f"etcd-{machine.name}")
    with min(machine.etcd.data_dir.glob("member/wal/*.wal")).open("r+b") as log:
        log.seek(4096)
        log.write(b"\x55" * 64)
    return InjectedFault(
        (machine.name,), f"the etcd WAL on {machine.name} is corrupt", partial(_wipe_and_rejoin, machine)
    )


async def lose_acknowledged_writes(cluster: EmulatedCluster, request: FaultRequest) -> InjectedFault:
    """Kill a member and roll back its data by two seconds, like a disk that ignores fsync."""
    machine = _require_etcd_machine(cluster, request)
    process = f"etcd-{machine.name}"
    data_dir = machine.etcd.data_dir
    backup_dir = data_dir.with_name("etcd.before")
    await cluster.processes.pause(process)
    await asyncio.to_thread(shutil.copytree, data_dir, backup_dir)
    await cluster.processes.resume(process)
    await asyncio.sleep(2.0)  # Lease renewals produce writes during this time.
    await cluster.processes.kill(process)
    shutil.rmtree(data_dir)
    backup_dir.rename(data_dir)
    text = f"etcd on {machine.name} lost its last acknowledged writes"
    return InjectedFault((machine.name,), text, partial(_wipe_and_rejoin, machine))


async def use_expired_certificate(cluster: EmulatedCluster, request: FaultRequest) -> InjectedFault:
    """Restart a member with an expired certificate."""
    return await _inject_certificate_defect(
        cluster, request, CertificateDefect(issuer_clock_skew=-YEAR - timedelta(seconds=1)), "has expired"
    )


async def use_future_certificate(cluster: EmulatedCluster, request: FaultRequest) -> InjectedFault:
    """Restart a member with a certificate that is not yet valid, as if the issuer's clock were ahead."""
    return await _inject_certificate_defect(
        cluster, request, CertificateDefect(issuer_clock_skew=timedelta(days=1)), "is not valid yet"
    )


async def use_wrong_address_certificate(cluster: EmulatedCluster, request: FaultRequest) -> InjectedFault:
    """Restart a member with a certificate issued for another address."""
    return await _inject_certificate_defect(
        cluster, request, CertificateDefect(wrong_address=True), "was issued for another address"
    )


async def use_untrusted_certificate(cluster: EmulatedCluster, request: FaultRequest) -> InjectedFault:
    """Restart a member with a certificate from an unknown CA."""
    return await _inject_certificate_defect(
        cluster, request, CertificateDefect(untrusted_ca=True), "is signed by another CA"
    )


async def _inject_certificate_defect(
    cluster: EmulatedCluster, request: FaultRequest, defect: CertificateDefect, description: str
) -> InjectedFault:
    machine = _require_etcd_machine(cluster, request)
    service = machine.etcd

    async def restart_with(defect: CertificateDefect) -> None:
        service.certificate_defect = defect
        await cluster.processes.kill(f"etcd-{machine.name}")

    await restart_with(defect)
    text = f"the certificate of etcd on {machine.name} {description}"
    return InjectedFault((machine.name,), text, partial(restart_with, CertificateDefect()))


async def rejoin_with_wrong_members(cluster: EmulatedCluster, request: FaultRequest) -> InjectedFault:
    """Restart a member without data and with an extra entry in its initial cluster."""
    machine = _require_etcd_machine(cluster, request)
    try:
        members = await machine.etcd.client().member_list()
    except (EtcdUnavailable, EtcdError) as error:
        raise MeshlabError(f"could not list the etcd members: {error}") from None
    peer_urls = {member.name: member.peer_urls[0] for member in members if member.name}
    machine.etcd.initial_cluster = peer_urls | {"gone": UNREACHABLE_PEER_URL}
    await cluster.processes.kill(f"etcd-{machine.name}")
    shutil.rmtree(machine.etcd.data_dir, ignore_errors=True)
    text = f"etcd on {machine.name} starts with a mismatched member list"
    return InjectedFault((machine.name,), text, partial(_wipe_and_rejoin, machine))


async def bootstrap_separate_cluster(cluster: EmulatedCluster, request: FaultRequest) -> InjectedFault:
    """Wipe a member and bootstrap it while the other members still list it.

    Its API server is stopped, because kubelets that query it would treat their pods as deleted. The machine
    that originally bootstrapped the cluster derives the same cluster ID again, so it appears as a member that
    has lost its log.
    """
    machine = _require_etcd_machine(cluster, request)
    await stop_api_server(cluster, machine)
    await _wipe_and_rejoin(machine, bootstrap=True)

    async def undo() -> None:
        await _wipe_and_rejoin(machine)
        await start_api_server(cluster, machine)

    return InjectedFault((machine.name,), f"{machine.name} bootstrapped a separate etcd cluster", undo)


async def wipe_ephemeral(cluster: EmulatedCluster, request: FaultRequest) -> InjectedFault:
    """Reboot a control-plane node with EPHEMERAL wiped, without leaving etcd first. It rejoins automatically."""
    machine = _require_etcd_machine(cluster, request)
    await set_power(cluster, machine.name, powered=False)
    machine.disk.wipe(frozenset({"EPHEMERAL", "ETCD"}))
    await set_power(cluster, machine.name, powered=True)
    return InjectedFault((machine.name,), f"{machine.name} reboots with EPHEMERAL wiped")


async def add_dead_voter(cluster: EmulatedCluster, request: FaultRequest) -> InjectedFault:
    """Add a voting member that never starts."""
    machine = _require_etcd_machine(cluster, request)
    try:
        new_member = await machine.etcd.client().member_add([UNREACHABLE_PEER_URL], learner=False)
    except (EtcdUnavailable, EtcdError) as error:
        raise MeshlabError(f"could not add an etcd voter: {error}") from None

    async def undo() -> None:
        while True:
            with suppress(EtcdUnavailable, EtcdError):
                client = _get_any_client(cluster)
                if any(member.id == new_member.id for member in await client.member_list()):
                    await client.member_remove(new_member.id)
                return
            await asyncio.sleep(RETRY_INTERVAL_S)

    return InjectedFault((machine.name,), f"{machine.name} added an etcd voter that never starts", undo)


def _require_etcd_machine(cluster: EmulatedCluster, request: FaultRequest) -> Any:
    name = require_name(request, "component")
    get_etcd_process(cluster, name)
    return require_powered_machine(cluster, name)


async def _remove_from_cluster(cluster: EmulatedCluster, request: FaultRequest) -> Any:
    machine = _require_etcd_machine(cluster, request)
    try:
        member_id = (await machine.etcd.client().status()).member_id
        await _get_any_client(cluster, exclude=machine.name).member_remove(member_id)
    except (EtcdUnavailable, EtcdError) as error:
        raise MeshlabError(f"could not remove {machine.name} from etcd: {error}") from None
    return machine


async def _wipe_and_rejoin(machine: Any, *, bootstrap: bool = False) -> None:
    if machine.etcd is not None:
        await machine.etcd.stop(wipe=True)
        shutil.rmtree(machine.etcd.data_dir, ignore_errors=True)
        machine.etcd = EtcdService(machine)
        if bootstrap:
            machine.etcd.bootstrap()
        machine.etcd.start()


async def _clear_alarms(cluster: EmulatedCluster) -> None:
    """Clear all alarms, retrying until there is a quorum, because machines may still be booting."""
    while True:
        try:
            client = _get_any_client(cluster)
            for alarm in await client.alarms():
                await client.disarm(alarm)
            return
        except EtcdUnavailable, EtcdError:
            await asyncio.sleep(RETRY_INTERVAL_S)


def _get_any_client(cluster: EmulatedCluster, exclude: str = "") -> EtcdClient:
    """Return a client for a running member."""
    for name, machine in sorted(cluster.site.machines.items()):
        if name != exclude and (client := cluster.hooks.get_etcd_client(machine)) is not None:
            return client
    raise EtcdUnavailable("no etcd member is running")
