"""A second operator restores real etcd from the bucket, on Talos 1.14 with dedicated partitions."""

from __future__ import annotations

import asyncio
import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from fakes.talos_site import call, shared_bundle, start_talos_site, until
from meshlab.api.live.backup_status import read_backup_status
from meshlab.live.secret import Secret
from meshlab.live.state_location import StateLocation
from meshlab.live.talos.system_volumes import DEDICATED_MOUNTS, list_runtime_partitions
from meshlab.model import Topology
from meshlab.provision.maintenance.recovery import etcd
from meshlab.provision.maintenance.snapshots import plan_snapshot
from meshlab.provision.run import handover
from meshlab.provision.state.connections import TALOSCONFIG
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.talos.maintenance.stored_files import read_stored_files
from support.clock import WAIT_TIMEOUT_S
from support.s3_server import make_environment, run_s3_server

SUBNET = 94
PARTITIONS = "".join(
    f"\n---\n{{apiVersion: v1alpha1, kind: VolumeConfig, name: {name}, provisioning: {{maxSize: 1GB}}}}\n"
    for name in DEDICATED_MOUNTS
)


@pytest.mark.long
@pytest.mark.parametrize(
    "taken", ["after sharing", pytest.param("before sharing", marks=pytest.mark.nightly)]
)
def test_snapshot_outlives_the_laptop(cluster, target, tmp_path, monkeypatch, taken):
    def log_in(operator):
        for name, value in make_environment(operator, tmp_path / operator).items():
            monkeypatch.setenv(name, value)
        timeouts = replace(target.timeouts, machine_running=WAIT_TIMEOUT_S, etcd_voters=WAIT_TIMEOUT_S)
        state = StateLocation(**server.get_state("prod"))
        return replace(target, directory=tmp_path / operator, state=state, timeouts=timeouts)

    def back_up(topology, talosconfig):
        alice = log_in("alice")
        with open_context(
            alice if taken == "after sharing" else replace(alice, state=None), "hybrid"
        ) as context:
            context.secret_store.put(TALOSCONFIG, talosconfig)
            [step] = plan_snapshot(topology, replace(alice, state=None), "etcd")
            create_operation(step).perform(context)
        assert bool(server.read_all_versions("prod/hybrid/snapshots/")) == (taken == "after sharing")
        handover.share_state(topology, alice)
        shutil.rmtree(alice.directory)

    def restore(topology):
        bob = log_in("bob")
        handover.download_state(bob, "hybrid")
        backup = read_backup_status(topology, bob).etcd
        assert backup.location == "bucket"
        # A single member always has quorum, which would make the planner refuse.
        monkeypatch.setattr(etcd, "_select_survivors", lambda nodes, _: nodes)
        plan = etcd.plan_recovery(topology, bob, snapshot=Path(backup.name))
        with open_context(bob, "hybrid") as context:
            for step in ("etcd/empty-master-1", "etcd/recover"):
                create_operation(plan[step]).perform(context)

    async def scenario():
        async with start_talos_site(tmp_path / "site", shared_bundle(), SUBNET) as site:
            site.settings = replace(site.settings, talos_version="v1.14.1")
            config = Secret(site.config("master-1").reveal() + PARTITIONS)
            node = site.machine("master-1", 11, user_data=config, installed=True, platform="aws")
            await node.power_on()
            await until(
                lambda: (service := node.services.get("etcd")) and service.state == "Preparing", "etcd"
            )
            client = site.client(11)
            await call(client.bootstrap)
            await node.wait_for("running", WAIT_TIMEOUT_S)
            assert await call(list_runtime_partitions, client) == (
                "EPHEMERAL",
                "ETCD",
                "CRI",
                "KUBELET",
                "LOG",
            )
            assert (await call(read_stored_files, client, ())).other_mounts == ()
            machine = replace(cluster.machine("master-1"), address=site.address(11), site="dc-1", zone="")
            topology = Topology("hybrid", (cluster["dc-1"], machine))

            await site.hooks.clients["master-1"].put(b"/registry/canary", b"before")
            await call(back_up, topology, site.talosconfig.to_yaml())
            await site.hooks.clients["master-1"].put(b"/registry/canary", b"after")
            await call(restore, topology)

            restored = await site.hooks.clients["master-1"].range(b"/registry/canary")
            assert [item.value for item in restored.kvs] == [b"before"]

    with run_s3_server() as server:
        asyncio.run(scenario())
        assert b"/registry/canary" not in b"".join(server.read_all_versions("prod/"))
