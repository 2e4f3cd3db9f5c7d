"""Bootstrap etcd on three emulated Talos nodes and wait for a leader."""

from __future__ import annotations

import asyncio
from contextlib import suppress

from fakes.talos_site import TalosTestSite, call, until
from meshlab.emulate.etcd.client import EtcdUnavailable
from support.clock import WAIT_TIMEOUT_S

MASTERS = ("master-1", "master-2", "master-3")


async def bootstrap_cluster(site: TalosTestSite) -> None:
    masters = await site.control_planes(3)
    await until(
        lambda: all((s := m.services.get("apid")) and s.state == "Running" for m in masters), "the Talos APIs"
    )
    await call(site.client(11).bootstrap)
    for master in masters:
        await master.wait_for("running", WAIT_TIMEOUT_S)


async def wait_for_leader(
    site: TalosTestSite, names: set[str], *, after: int = 0
) -> tuple[str, int, dict[str, str]]:
    """Wait until the members agree on a leader. Return its name, its term, and machine names by hex member id.

    The term must exceed ``after``, because members report a new leader before its first entry updates their term.
    """
    async with asyncio.timeout(WAIT_TIMEOUT_S):
        while True:
            with suppress(EtcdUnavailable):
                statuses = {name: await site.hooks.clients[name].status() for name in sorted(names)}
                ids = {status.member_id: name for name, status in statuses.items()}
                (leader, term), *others = {(status.leader, status.raft_term) for status in statuses.values()}
                if not others and leader in ids and term > after:
                    return ids[leader], term, {f"{member:x}": name for member, name in ids.items()}
            await asyncio.sleep(0.1)
