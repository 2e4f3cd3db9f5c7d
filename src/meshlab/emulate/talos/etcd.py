"""The etcd service of an emulated Talos control-plane node.

It bootstraps a cluster, or joins one as a learner (a non-voting member) and is then promoted. It also handles
leaving the cluster.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterable
from pathlib import Path
from typing import TYPE_CHECKING, Any

from meshlab.emulate.etcd.restore import restore
from meshlab.emulate.etcd.wire import EtcdError, EtcdUnavailable
from meshlab.emulate.network.addresses import cluster_address, loopback
from meshlab.emulate.processes.tasks import cancel_and_wait
from meshlab.emulate.talos.environment import CertificateDefect
from meshlab.emulate.talos.node_facts import to_host_path
from meshlab.live._generated import talos_etcd_pb2
from meshlab.live.talos import resources as types

if TYPE_CHECKING:
    from meshlab.emulate.etcd.client import EtcdClient
    from meshlab.emulate.talos.environment import MachineProtocol

etcd_pb: Any = talos_etcd_pb2

PEER_PORT = 2380

_TUNING_FLAGS = frozenset(
    (
        *("heartbeat-interval", "election-timeout", "pre-vote", "quota-backend-bytes", "max-request-bytes"),
        *("snapshot-count", "auto-compaction-mode", "auto-compaction-retention"),
    )
)
"""Other flags, such as ``listen-metrics-urls`` or ``data-dir``, would open ports or write files on the host."""


class EtcdNotRunningError(Exception):
    """The call needs a running etcd on this machine."""


class EtcdService:
    """The etcd service of one control-plane node.

    Attributes
    ----------
    initial_cluster
        Peer URL by member name, for the process that is about to start.
    allow_promotion
        Whether a learner gets promoted to a voting member. Used for fault injection.
    certificate_defect
        The defects to inject into this member's certificate.
    """

    def __init__(self, machine: MachineProtocol) -> None:
        self._machine = machine
        self._task: asyncio.Task[None] | None = None
        self._bootstrap_requested = asyncio.Event()
        self._bootstrap = self._recover = self._skip_hash_check = False
        self.initial_cluster: dict[str, str] = {}
        self.running = False
        self.allow_promotion = True
        self.certificate_defect = CertificateDefect()
        self.voting = asyncio.Event()
        """Set once the member has passed a health check as a voter, and cleared when the service stops."""

    @property
    def peer_url(self) -> str:
        return f"https://{loopback(self._machine.hardware.address)}:{PEER_PORT}"

    @property
    def flags(self) -> dict[str, str]:
        """The flags from ``cluster.etcd.extraArgs`` that are safe for an etcd that runs on this host."""
        extra_args = (
            self._machine.config.get_value("cluster.etcd.extraArgs")
            if self._machine.config is not None
            else None
        )
        return {str(flag): str(value) for flag, value in (extra_args or {}).items() if flag in _TUNING_FLAGS}

    @property
    def data_dir(self) -> Path:
        """The member's directory on the ETCD or EPHEMERAL partition, ``/var/lib/etcd``."""
        return to_host_path(self._machine, "/var/lib/etcd")

    @property
    def has_data(self) -> bool:
        """Whether the data directory is non-empty, meaning that the member has been part of a cluster."""
        return self.data_dir.is_dir() and any(self.data_dir.iterdir())

    def client(self) -> EtcdClient:
        """Return a client for the local member. Raise `EtcdNotRunningError` if it is not running."""
        client = self._machine.site.hooks.get_etcd_client(self._machine) if self.running else None
        if client is None:
            raise EtcdNotRunningError("etcd is not running on this machine")
        return client

    def any_client(self) -> EtcdClient:
        """Return a client for a call that any member may serve.

        Talos shuffles the known control-plane nodes. The emulator always prefers a remote member, to expose
        callers that wrongly assume the local one.
        """
        for _, client in self._list_voting_peers():
            return client
        return self.client()

    def start(self) -> None:
        """Start from existing data, or else wait for a bootstrap request or a cluster to join."""
        self._task = asyncio.create_task(self._run(), name=f"etcd-{self._machine.name}")

    @property
    def snapshot(self) -> Path:
        """The path of the snapshot uploaded for recovery."""
        return to_host_path(self._machine, "/var/lib/etcd.snapshot")

    def bootstrap(self, *, recover: bool = False, skip_hash_check: bool = False) -> None:
        """Bootstrap the cluster on this machine, from the uploaded snapshot if ``recover`` is set."""
        self._bootstrap = True
        self._recover = recover
        self._skip_hash_check = skip_hash_check
        self._bootstrap_requested.set()

    async def stop(self, *, wipe: bool = False) -> None:
        """Stop the service and its process."""
        await cancel_and_wait(self._task)
        self._task = None
        await self._machine.site.hooks.stop_etcd(self._machine, wipe)
        self.running = False
        self.voting.clear()
        self._machine.store.remove(types.ETCD_MEMBER, "local")

    async def _run(self) -> None:
        try:
            await self._serve()
        except Exception as error:
            self._machine.services.set("etcd", "Failed", f"{type(error).__name__}: {error}", healthy=False)
            raise

    async def _serve(self) -> None:
        self._machine.services.set("etcd", "Preparing", "Running pre state")
        if self.has_data:
            await self._launch(bootstrap=False)
        else:
            while not self.running:
                if self._bootstrap:
                    self.initial_cluster = {self._machine.name: self.peer_url}
                    if self._recover:
                        await self._restore()
                    await self._launch(bootstrap=True)
                elif not await self._join():
                    with contextlib.suppress(TimeoutError):
                        async with asyncio.timeout(self._machine.site.timings.etcd_join_retry_s):
                            await self._bootstrap_requested.wait()
        await self._watch_health()

    async def _restore(self) -> None:
        name = self._machine.name
        skip_hash_check = self._skip_hash_check
        await restore(self.snapshot, self.data_dir, name, self.peer_url, skip_hash_check=skip_hash_check)
        self.snapshot.unlink()

    async def _launch(self, *, bootstrap: bool) -> None:
        self._machine.services.set("etcd", "Starting", "Starting etcd")
        await self._machine.site.hooks.start_etcd(self._machine, bootstrap)
        self.running = True
        self._machine.services.set("etcd", "Running", "Started task etcd")

    def _list_voting_peers(self) -> list[tuple[MachineProtocol, EtcdClient]]:
        """Return the discovered, reachable control-plane nodes that run a voting member, with their clients.

        Learners reject nearly every request, and the real etcd client then tries the next member.
        """
        machine = self._machine
        site = self._machine.site
        # Machine type 2 is a control-plane node.
        discovered_hostnames = {
            spec.hostname for spec in machine.store.specs(types.MEMBER).values() if spec.machine_type == 2
        }
        peers = []
        for peer in sorted(site.machines.values(), key=lambda peer: peer.name):
            if (
                peer is machine
                or peer.hostname not in discovered_hostnames
                or peer.etcd is None
                or not peer.etcd.running
                or not peer.etcd.voting.is_set()
            ):
                continue
            client = site.hooks.get_etcd_client(peer) if site.can_connect(machine.name, peer.name) else None
            if client is not None:
                peers.append((peer, client))
        return peers

    async def _join(self) -> bool:
        for _, client in self._list_voting_peers():
            try:
                async with self._machine.site.etcd_membership:
                    await self._add_as_learner(client)
            except (EtcdUnavailable, EtcdError) as error:
                self._machine.kernel.write(f"etcd join: {error}")
            else:
                await self._launch(bootstrap=False)
                return True
        return False

    async def _add_as_learner(self, client: EtcdClient) -> None:
        members = await client.member_list()
        for member in members:
            if member.name == self._machine.name or self.peer_url in member.peer_urls:
                await client.member_remove(member.id)  # stale entry for this machine
        new_member = await client.member_add([self.peer_url], learner=True)
        members = await client.member_list()
        peer_urls = {}
        for member in members:
            if member.peer_urls and (member.name or member.id == new_member.id):
                # The new member has no name until it starts.
                peer_urls[member.name or self._machine.name] = member.peer_urls[0]
        self.initial_cluster = peer_urls

    async def _watch_health(self) -> None:
        timings = self._machine.site.timings
        while True:
            healthy = False
            if self._machine.site.hooks.has_etcd_exited(self._machine):
                await self._restart()
            try:
                healthy = await self._check_health()
            except (EtcdUnavailable, EtcdError, EtcdNotRunningError, OSError) as error:
                self._machine.services.set("etcd", "Running", str(error), healthy=False)
            else:
                message = "Health check successful" if healthy else "not a voting member yet"
                self._machine.services.set("etcd", "Running", message, healthy=healthy)
            if healthy:
                self.voting.set()
            await asyncio.sleep(timings.etcd_health_period_s if healthy else timings.etcd_promote_retry_s)

    async def _restart(self) -> None:
        """Restart the process after an unexpected exit. Talos retries indefinitely."""
        message = 'Error running Containerd(etcd), going to restart forever: task "etcd" failed'
        self._machine.services.set("etcd", "Waiting", message, healthy=False)
        self.running = False
        await self._machine.site.hooks.stop_etcd(self._machine, False)
        await asyncio.sleep(self._machine.site.timings.service_restart_s)
        await self._launch(bootstrap=False)

    async def _check_health(self) -> bool:
        client = self.client()
        status = await client.status()
        self._machine.store.put(
            types.ETCD_MEMBER, "local", etcd_pb.MemberSpec(member_id=f"{status.member_id:016x}")
        )
        if status.is_learner:
            await self._promote(status.member_id)
            return False
        await client.range(b"health")  # Talos's check: unlike /health, it passes on a full database
        return True

    async def _promote(self, member_id: int) -> None:
        for _, client in self._list_voting_peers() if self.allow_promotion else ():
            try:
                async with self._machine.site.etcd_membership:
                    await client.member_promote(member_id)
                self._machine.kernel.write("etcd: promoted to a voting member")
                return
            except (EtcdUnavailable, EtcdError) as error:
                self._machine.kernel.write(f"etcd promotion: {error}")

    async def leave(self) -> None:
        """Remove this member from the cluster, stop it and delete its data.

        Raises
        ------
        EtcdNotRunningError
            etcd is not running on this machine.
        EtcdUnavailable
            The member could not be removed before the deadline.
        """
        client = self.client()
        member_id = (await client.status()).member_id
        deadline = asyncio.get_running_loop().time() + self._machine.site.timings.etcd_leave_deadline_s
        while True:
            try:
                if len(await client.member_list()) > 1:
                    await client.member_remove(member_id)
                break
            except (EtcdUnavailable, EtcdError) as error:
                if asyncio.get_running_loop().time() > deadline:
                    raise EtcdUnavailable(f"failed to leave etcd: {error}") from None
                await asyncio.sleep(self._machine.site.timings.etcd_join_retry_s)
        await self.stop(wipe=True)
        self._machine.services.set("etcd", "Finished", "left the cluster")


def to_cluster_url(url: str, addresses: Iterable[str] = ()) -> str:
    """Replace a loopback host in a URL with the matching cluster address from `addresses`."""
    scheme, _, rest = url.partition("://")
    host, colon, port = rest.partition(":")
    return f"{scheme}://{cluster_address(host, addresses)}{colon}{port}" if host.startswith("127.") else url
