"""The emulated Omni's etcd audit, which removes members that no longer belong to a machine of the cluster.

Based on v1.10.4 ``omni/controllers/omni/machine_set_etcd_audit.go``, which removes a member found orphaned in
two checks a minute apart.
"""

import time
from collections.abc import Callable, Collection, Iterable

from meshlab.emulate.etcd.wire import EtcdError, EtcdUnavailable
from meshlab.emulate.network.addresses import loopback
from meshlab.emulate.talos.environment import MachineProtocol
from meshlab.emulate.talos.etcd import EtcdNotRunningError


class EtcdAudit:
    """Removes one cluster's orphaned etcd members."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self.orphans: set[int] = set()
        """The IDs of the members that had no machine at the last check."""
        self._next_check_at = 0.0

    async def reconcile(self, control_planes: Collection[MachineProtocol]) -> None:
        """If a check is due, remove the members that were also orphaned at the previous check."""
        voter = next(
            (
                machine
                for machine in control_planes
                if machine.etcd is not None and machine.etcd.voting.is_set()
            ),
            None,
        )
        now = self._clock()
        if voter is None or voter.etcd is None or now < self._next_check_at:
            return
        self._next_check_at = now + voter.site.timings.omni_orphan_s
        try:
            client = voter.etcd.client()
            members = {member.id: member.peer_urls for member in await client.member_list()}
            orphans = {id for id, urls in members.items() if not _has_machine(urls, control_planes)}
            for id in orphans & self.orphans:
                async with voter.site.etcd_membership:
                    await client.member_remove(id)
            self.orphans = orphans
        except EtcdError, EtcdUnavailable, EtcdNotRunningError:
            return  # removal needs quorum


def _has_machine(urls: Iterable[str], control_planes: Collection[MachineProtocol]) -> bool:
    return any(
        f"//{loopback(machine.hardware.address)}:" in url for machine in control_planes for url in urls
    )
