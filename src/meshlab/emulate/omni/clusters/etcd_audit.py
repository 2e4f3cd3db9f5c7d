"""Members of etcd that are no machine of the cluster any more: Omni takes them out.

After v1.10.4 ``omni/controllers/omni/machine_set_etcd_audit.go``: whoever is found twice, a minute apart.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Iterable
from typing import TYPE_CHECKING

from meshlab.emulate.etcd.wire import EtcdError, EtcdUnavailable
from meshlab.emulate.network.addresses import loopback
from meshlab.emulate.talos.etcd import EtcdNotHere

if TYPE_CHECKING:
    from meshlab.emulate.talos.environment import Host


class EtcdAudit:
    """The audit of one cluster's etcd."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self.orphans: set[int] = set()
        """Members of no machine at the last look."""
        self._next = 0.0

    async def look(self, masters: Collection[Host]) -> None:
        """Look at the members, at times, and remove those that were orphans at the last look too."""
        serving = next((one for one in masters if one.etcd is not None and one.etcd.voting.is_set()), None)
        now = self._clock()
        if serving is None or serving.etcd is None or now < self._next:
            return
        self._next = now + serving.site.timings.omni_orphan_s
        try:
            client = serving.etcd.client()
            members = {member.id: member.peer_urls for member in await client.member_list()}
            orphans = {id for id, urls in members.items() if not _any(urls, masters)}
            for id in orphans & self.orphans:
                async with serving.site.etcd_membership:
                    await client.member_remove(id)
            self.orphans = orphans
        except (EtcdError, EtcdUnavailable, EtcdNotHere):
            return  # without a quorum nobody is taken out


def _any(urls: Iterable[str], masters: Collection[Host]) -> bool:
    return any(f"//{loopback(one.hardware.address)}:" in url for one in masters for url in urls)
