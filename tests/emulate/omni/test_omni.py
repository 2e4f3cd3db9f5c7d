"""The emulated Omni: joining, cluster templates, the Talos proxy and audit logs."""

from __future__ import annotations

import asyncio
import json
import threading
import time
from collections.abc import Iterator
from contextlib import nullcontext
from dataclasses import replace
from datetime import date, timedelta
from pathlib import Path
from typing import Any

import pytest

from fakes import talos_site
from fakes.omni_site import start_omni_site, wait_for_cleanup
from fakes.scripted_faults import ScriptedFaultInjector
from fakes.talos_site import call, shared_bundle, until
from meshlab.emulate.network.api_faults import ApiFault
from meshlab.emulate.omni.clusters.etcd_audit import EtcdAudit
from meshlab.emulate.omni.joining import join
from meshlab.emulate.talos.api.errors import TalosRpcError
from meshlab.live.access.router import AccessRouter
from meshlab.live.errors import NoRouteError
from meshlab.live.omni import clusters
from meshlab.live.omni import resources as types
from meshlab.live.omni.authors import read_authors
from meshlab.live.omni.client import OmniClient, OmniError
from meshlab.live.omni.signature import ServiceAccount
from meshlab.live.omni.talos_proxy import connect_through_omni
from meshlab.live.secret import Secret
from meshlab.live.talos.errors import TalosError
from meshlab.live.talos.machine_config import generate_machine_config
from meshlab.live.talos.secrets_bundle import SecretsBundle
from meshlab.live.talos.talosconfig import Talosconfig
from meshlab.live.target import Target
from support.clock import WAIT_TIMEOUT_S
from support.omni_templates import diff_template


def test_template_creates_cluster_from_joined_machines(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with start_omni_site(tmp_path, 41) as env:
            assert len(await call(env.client.machines)) == 2
            changes = await call(diff_template, env.client, env.template)
            assert str(changes[0]) == "create Clusters reference" and len(changes) == 8
            assert [change.kind for change in changes[-2:]] == [types.MACHINE_SET_NODE] * 2, (
                "patches come before machines"
            )
            await env.bring_up()
            assert await call(diff_template, env.client, env.template) == []
            config = env.worker.config
            assert config is not None
            assert config.get_value("machine.nodeLabels") == {"topology.kubernetes.io/zone": "dc-1"}
            assert config.kubespan.get("enabled") is True
            assert env.site.hooks.calls.count(("bootstrap etcd", "master-1")) == 1
            await call(clusters.delete, env.client, "reference", wait_for_cleanup)
            assert env.worker.config is None and env.master.config is None

    asyncio.run(scenario())


def test_faults_are_injected_before_and_after_execution(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with start_omni_site(tmp_path, 41) as env:
            env.site.site.api_faults = storm = ScriptedFaultInjector()
            before = len(await call(env.client.resources, types.JOIN_TOKEN))
            for fault, created in (
                (ApiFault.THROTTLED, 0),
                (ApiFault.ERROR_BEFORE_COMMIT, 0),
                (ApiFault.LOST_REPLY, 1),
            ):
                storm.trouble = fault
                with pytest.raises(OmniError):
                    await call(env.client.create_join_token, "struck", timedelta(days=1))
                assert len(await call(env.client.resources, types.JOIN_TOKEN)) == before + created
            storm.trouble = ApiFault.ERROR_BEFORE_COMMIT
            assert await call(env.client.machines)  # reads are retried
            assert storm.trouble is None

    asyncio.run(scenario())


def test_etcd_audit_removes_orphans_but_keeps_down_nodes(
    tmp_path: Path,
) -> None:
    async def scenario() -> None:
        async with talos_site.start_talos_site(tmp_path, shared_bundle(), 47) as site:
            nodes = await site.control_planes(3)
            await until(lambda: (s := nodes[0].services.get("etcd")) and s.state == "Preparing", "etcd waits")
            await call(site.client(11).bootstrap)
            for machine in nodes:
                await machine.wait_for("running", WAIT_TIMEOUT_S)
            now = [0.0]
            period = site.site.timings.omni_orphan_s
            audit = EtcdAudit(lambda: now[0])
            await nodes[2].power_off()
            for _ in range(3):
                await audit.reconcile(nodes)
                assert audit.orphans == set(), "a dead master is one all the same"
                now[0] += period
            async with asyncio.timeout(WAIT_TIMEOUT_S):  # the stopped node may have been the leader
                while len(await call(site.client(11).etcd_member_list, query_local=True)) == 3:
                    await audit.reconcile(nodes[:2])
                    now[0] += period
            assert nodes[0].ready and nodes[1].ready

    asyncio.run(scenario())


def test_config_is_rendered_once_outside_event_loop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Rendering at every reconcile would block the event loop for over a second, and etcd would lose its leader."""
    written = []

    def record_render(bundle: SecretsBundle, *inputs: Any) -> Secret[str]:
        written.append((repr(inputs), threading.current_thread()))
        return generate_machine_config(bundle, *inputs)

    monkeypatch.setattr("meshlab.emulate.omni.clusters.cluster.generate_machine_config", record_render)

    async def scenario() -> None:
        async with start_omni_site(tmp_path, 49) as env:
            await env.bring_up()
            status = env.omni.store.get(types.CLUSTER_STATUS, "reference")
            await env.omni._reconcile()
            assert env.omni.store.get(types.CLUSTER_STATUS, "reference") == status

    asyncio.run(scenario())
    assert len(written) >= 2
    assert len({inputs for inputs, _ in written}) == len(written)
    assert threading.current_thread() not in [thread for _, thread in written]


def test_talos_proxy_allows_reads_and_denies_reset(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with start_omni_site(tmp_path, 42) as env:
            await env.bring_up()
            talosconfig = Talosconfig.from_yaml(await call(env.client.talosconfig, "reference"))
            assert (
                talosconfig.through_omni
                and talosconfig.cluster == "reference"
                and talosconfig.identity == env.account.identity
            )
            for name in (env.worker.hardware.address, env.worker.hardware.uuid):
                proxy = connect_through_omni(
                    talosconfig.endpoints[0], env.account, "reference", name, timeout_s=WAIT_TIMEOUT_S
                )
                with proxy as client:
                    assert await call(client.hostname) == "worker-1"
                    assert await call(client.talos_version) == "v1.13.9"
                    assert await call(client.boot_id) == env.worker.boot_id
                    with pytest.raises(TalosError) as rejected:
                        await call(client.reset)
                    assert rejected.value.code == "PERMISSION_DENIED"
            await env.worker.power_off()
            with connect_through_omni(
                env.omni.url, env.account, "reference", "worker-1", timeout_s=10.0
            ) as client:
                with pytest.raises(TalosError) as unreachable:
                    await call(client.hostname)
                assert unreachable.value.unresponsive
                await env.omni.stop()
                with pytest.raises(NoRouteError, match="Omni does not answer"):
                    await call(client.hostname)

    asyncio.run(scenario())


def test_revoked_token_admits_only_known_machines(
    tmp_path: Path,
) -> None:
    async def scenario() -> None:
        async with start_omni_site(tmp_path, 43) as env:
            token = await call(env.client.create_join_token, "for a test", timedelta(hours=1))
            arguments = (await call(env.client.join_arguments, token)).reveal().split()
            late = env.site.machine("worker-2", 22, installed=True, kernel_arguments=tuple(arguments))
            await late.power_on()
            await until(lambda: late.siderolink_address, "it has joined")
            await call(env.client.revoke_join_token, token)
            await late.power_off()
            await late.power_on()
            await until(lambda: late.siderolink_address, "it has joined again")
            with pytest.raises(TalosRpcError, match="unauthorized"):
                await join(env.site.machine("worker-3", 23), env.omni.url, token)

    asyncio.run(scenario())


def test_bad_credentials_and_resources_are_rejected(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with start_omni_site(tmp_path, 44) as env:
            unknown_client = OmniClient(env.omni.url, ServiceAccount.generate("meshlab"))
            with unknown_client, pytest.raises(OmniError) as caught:
                await call(unknown_client.machines)
            assert caught.value.code == "UNAUTHENTICATED"
            with pytest.raises(TalosRpcError, match="unauthorized"):
                await join(env.site.machine("worker-3", 23), env.omni.url, Secret("wrong"))
            for right, wrong, message in (
                ("v1.36.3", "v1.20.0", "is not compatible with talos version"),
                ("v1.13.9", "v1.9.9", "invalid talos version"),
                ("kind: KubeSpanConfig, enabled: true", "cluster: {id: mine}", "overriding"),
            ):
                bad = env.template.replace(right, wrong).replace("apiVersion: v1alpha1, cluster", "cluster")
                changes = await call(diff_template, env.client, bad)
                with pytest.raises(OmniError, match=message) as rejected:
                    await call(clusters.sync, env.client, changes, wait_for_cleanup)
                assert rejected.value.code == "INVALID_ARGUMENT"

    asyncio.run(scenario())


@pytest.mark.parametrize(
    ("release", "changes", "is_accepted"),
    [
        ("v1.12.4", {"talos_version": "1.13.9", "kubernetes_version": "1.36.3"}, True),
        ("v1.13.0", {"talos_version": "1.13.9", "kubernetes_version": "1.36.3"}, False),
        ("v1.13.0", {"talos_version": "1.13.9"}, True),
        ("v1.13.0", {"features": {"disk_encryption": True}}, False),
    ],
)
def test_a_cluster_takes_only_the_updates_that_omni_allows(
    release: str, changes: dict[str, Any], is_accepted: bool, tmp_path: Path
) -> None:
    versions = {"talos_version": "1.13.8", "kubernetes_version": "1.35.1"}

    async def scenario() -> None:
        async with start_omni_site(tmp_path, 44) as env:
            env.omni.set_version(release)
            await call(env.client.create, types.CLUSTER, "lab", types.CLUSTER.spec_class(**versions))
            cluster = await call(env.client.get, types.CLUSTER, "lab")
            with nullcontext() if is_accepted else pytest.raises(OmniError, match=r"same time|encryption"):
                await call(env.client.update, cluster, types.CLUSTER.spec_class(**versions | changes))

    asyncio.run(scenario())


def test_audit_and_machine_logs_are_retained(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with start_omni_site(tmp_path, 47) as env:
            await env.bring_up()
            uuid = env.worker.hardware.uuid
            yesterday = date.today() - timedelta(days=1)
            author = (await call(read_authors, env.client))[types.MACHINE_SET_NODE.name, uuid]
            assert (
                author.user == env.account.identity
                and abs(author.time.timestamp() - time.time()) < WAIT_TIMEOUT_S
            )
            events = [json.loads(line) for line in await call(read, env.client.audit_log(yesterday))]
            patch = next(event for event in events if event.get("resource_type") == types.CONFIG_PATCH.name)
            assert patch["event_data"]["config_patch"]["cluster_id"] == "reference"
            assert events[-1]["event_type"] == "audit_log_access"
            before = await call(read, env.client.machine_log(uuid))
            await env.worker.power_off()
            assert (await call(read, env.client.machine_log(uuid)))[: len(before)] == before
            assert {"msg", "talos-time", "talos-level", "facility"} <= json.loads(before[0]).keys()

    asyncio.run(scenario())


def read(lines: Iterator[bytes]) -> list[bytes]:
    return list(lines)


def test_machine_is_reachable_by_secondary_address(tmp_path: Path) -> None:
    """Omni resolves only a node's first address, so the client must map the others."""

    async def scenario() -> None:
        async with start_omni_site(tmp_path, 54) as env:
            env.worker.hardware = replace(env.worker.hardware, other_addresses=("192.0.2.7",))
            await env.bring_up()
            talosconfig = Talosconfig.from_yaml(await call(env.client.talosconfig, "reference"))
            proxy = connect_through_omni(
                env.omni.url, env.account, "reference", "192.0.2.7", timeout_s=WAIT_TIMEOUT_S
            )
            with proxy as client, pytest.raises(TalosError, match="node not found"):
                await call(client.hostname)
            routes = AccessRouter(env.configure_target(Target.for_loopback(tmp_path / "state")), "reference")
            for address in (env.worker.hardware.address, "192.0.2.7"):
                with routes.talos(address, talosconfig, timeout_s=WAIT_TIMEOUT_S) as client:
                    assert await call(client.hostname) == "worker-1"
            routes.close()

    asyncio.run(scenario())


def test_machine_stays_connected_until_peer_timeout(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with start_omni_site(tmp_path, 55) as env:

            def set_peer_timeout(seconds: float) -> None:
                timings = env.site.site.timings
                kubespan = replace(timings.kubespan, peer_down_s=seconds)
                env.site.site.timings = replace(timings, kubespan=kubespan)

            uuid = env.worker.hardware.uuid
            set_peer_timeout(1e9)
            await until(lambda: env.omni.machines.is_connected(uuid), "Omni has heard of it")
            await env.worker.power_off()
            assert env.omni.machines.is_connected(uuid)
            set_peer_timeout(0.0)
            assert not env.omni.machines.is_connected(uuid)

    asyncio.run(scenario())


def test_cut_tunnel_blocks_proxy_but_machine_stays_ready(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with start_omni_site(tmp_path, 55) as env:
            await env.bring_up()
            env.master.tunnel_cut = True
            with connect_through_omni(
                env.omni.url, env.account, "reference", "master-1", timeout_s=10.0
            ) as client:
                with pytest.raises(TalosError) as unreachable:
                    await call(client.hostname)
                assert unreachable.value.unresponsive and env.master.ready
                env.master.tunnel_cut = False
                assert await call(client.hostname) == "master-1"

    asyncio.run(scenario())
