"""etcd without a quorum comes back from what one master still has, through the machine's API, as on real Talos."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path

import pytest

from fakes.talos_site import Cluster, call, cluster, shared_bundle, until
from meshlab.live.talos.client import TalosClient
from support.clock import PATIENCE_S

SUBNET = 92
DATABASE = "/var/lib/etcd/member/snap/db"


def snapshot(client: TalosClient) -> bytes:
    return b"".join(client.etcd_snapshot())


def copied(client: TalosClient) -> bytes:
    """The bare database, once etcd has committed what it has applied.

    A key's bytes are in the file before the page that points to them is, so seeing them proves nothing. etcd commits
    before it gives a snapshot.
    """
    snapshot(client)
    return client.read(DATABASE)


@pytest.mark.long
@pytest.mark.parametrize(("save", "skip"), [(snapshot, False), (copied, True)])
def test_the_keys_of_the_last_master_found_a_new_cluster(
    save: Callable[[TalosClient], bytes], skip: bool, tmp_path: Path
) -> None:
    async def story(site: Cluster) -> None:
        masters = await site.control_planes(3)
        await masters[0].wait_for("booting", PATIENCE_S)
        client = site.client(11)
        await until(lambda: (s := masters[0].services.get("etcd")) and s.state == "Preparing", "etcd waits")
        await call(client.bootstrap)
        for machine in masters:
            await machine.wait_for("running", PATIENCE_S)
        await site.hooks.clients["master-1"].put(b"/registry/kept", b"yes")
        for lost in masters[1:]:
            await lost.power_off()
        saved = await call(save, client)

        await call(client.reset, graceful=False, wipe=("EPHEMERAL",))
        await until(
            lambda: (
                masters[0].boots == 2 and (s := masters[0].services.get("etcd")) and s.state == "Preparing"
            ),
            "etcd waits again",
        )
        await recover(client, saved, skip=skip)
        await masters[0].wait_for("running", PATIENCE_S)
        found = await site.hooks.clients["master-1"].range(b"/registry/kept")
        assert [item.value for item in found.kvs] == [b"yes"]
        assert len(await call(client.etcd_member_list, query_local=True)) == 1

    async def run() -> None:
        async with cluster(tmp_path / "site", shared_bundle(), SUBNET + skip) as site:
            await story(site)

    asyncio.run(run())


async def recover(client: TalosClient, saved: bytes, *, skip: bool) -> None:
    pieces = [saved[start : start + 65536] for start in range(0, len(saved), 65536)]
    await call(client.etcd_recover, pieces)
    await call(client.bootstrap, recover_etcd=True, recover_skip_hash_check=skip)
