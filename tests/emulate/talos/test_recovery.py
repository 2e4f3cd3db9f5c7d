"""Recover etcd after quorum loss from the last control-plane node, through the Talos API."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path

import pytest

from fakes.talos_site import TalosTestSite, call, shared_bundle, start_talos_site, until
from meshlab.live.talos.client import TalosClient
from support.clock import WAIT_TIMEOUT_S

SUBNET = 92
DATABASE = "/var/lib/etcd/member/snap/db"


def take_snapshot(client: TalosClient) -> bytes:
    return b"".join(client.etcd_snapshot())


def copy_database(client: TalosClient) -> bytes:
    """Return the raw database file, after forcing etcd to commit by taking a snapshot.

    Searching the file for a key would prove nothing, because its bytes are written before the page that points
    to them.
    """
    take_snapshot(client)
    return client.read(DATABASE)


@pytest.mark.long
@pytest.mark.parametrize(("save", "skip"), [(take_snapshot, False), (copy_database, True)])
def test_recovery_from_last_member_preserves_keys(
    save: Callable[[TalosClient], bytes], skip: bool, tmp_path: Path
) -> None:
    async def scenario(site: TalosTestSite) -> None:
        nodes = await site.control_planes(3)
        await nodes[0].wait_for("booting", WAIT_TIMEOUT_S)
        client = site.client(11)
        await until(lambda: (s := nodes[0].services.get("etcd")) and s.state == "Preparing", "etcd waits")
        await call(client.bootstrap)
        for machine in nodes:
            await machine.wait_for("running", WAIT_TIMEOUT_S)
        await site.hooks.clients["master-1"].put(b"/registry/kept", b"yes")
        for lost in nodes[1:]:
            await lost.power_off()
        saved = await call(save, client)

        await call(client.reset, graceful=False, wipe=("EPHEMERAL",))
        await until(
            lambda: nodes[0].boots == 2 and (s := nodes[0].services.get("etcd")) and s.state == "Preparing",
            "etcd waits again",
        )
        await recover(client, saved, skip=skip)
        await nodes[0].wait_for("running", WAIT_TIMEOUT_S)
        result = await site.hooks.clients["master-1"].range(b"/registry/kept")
        assert [item.value for item in result.kvs] == [b"yes"]
        assert len(await call(client.etcd_member_list, query_local=True)) == 1

    async def run() -> None:
        async with start_talos_site(tmp_path / "site", shared_bundle(), SUBNET + skip) as site:
            await scenario(site)

    asyncio.run(run())


async def recover(client: TalosClient, saved: bytes, *, skip: bool) -> None:
    chunks = [saved[start : start + 65536] for start in range(0, len(saved), 65536)]
    await call(client.etcd_recover, chunks)
    await call(client.bootstrap, recover_etcd=True, recover_skip_hash_check=skip)
