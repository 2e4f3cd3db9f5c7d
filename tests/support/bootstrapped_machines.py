"""Helpers that test_collect_machines.py shares with other tests."""

from __future__ import annotations

import asyncio

from fakes.talos_site import Cluster, call, until
from support.clock import PATIENCE_S

MASTERS = ("master-1", "master-2", "master-3")


async def founded(site: Cluster) -> None:
    masters = await site.control_planes(3)
    await until(
        lambda: all((s := m.services.get("apid")) and s.state == "Running" for m in masters), "the Talos APIs"
    )
    await call(site.client(11).bootstrap)
    for master in masters:
        await master.wait_for("running", PATIENCE_S)


async def led(site: Cluster, names: set[str], *, after: int = 0) -> tuple[str, int, dict[str, str]]:
    """The machine that all members named follow, its term, and the machine of each member id as raft writes it.

    Members know a new leader before they tell its term, which they take from its first entry: ``after`` is a term
    that must be over.
    """
    async with asyncio.timeout(PATIENCE_S):
        while True:
            told = {name: await site.hooks.clients[name].status() for name in sorted(names)}
            ids = {status.member_id: name for name, status in told.items()}
            leaders = {(status.leader, status.raft_term) for status in told.values()}
            (leader, term), *others = leaders
            if not others and leader in ids and term > after:
                return ids[leader], term, {f"{member:x}": name for member, name in ids.items()}
            await asyncio.sleep(0.1)
