"""The emulated Omni: joining, cluster templates, the Talos proxy and audit logs."""

from __future__ import annotations

import asyncio
import json
import threading
import time
from collections.abc import Iterator
from dataclasses import replace
from datetime import date, timedelta
from pathlib import Path
from typing import Any

import pytest

from fakes import talos_site
from fakes.omni_site import joined, patiently
from fakes.storm import Storm
from fakes.talos_site import call, shared_bundle, until
from meshlab.emulate.network.api_faults import Trouble
from meshlab.emulate.omni.clusters.etcd_audit import EtcdAudit
from meshlab.emulate.omni.joining import join
from meshlab.emulate.talos.api.errors import Fault
from meshlab.live.access.ways import Ways
from meshlab.live.errors import NoWay
from meshlab.live.omni import clusters
from meshlab.live.omni import resources as types
from meshlab.live.omni.authors import authors
from meshlab.live.omni.client import OmniClient, OmniError
from meshlab.live.omni.door import through_omni
from meshlab.live.omni.signature import ServiceAccount
from meshlab.live.secret import Secret
from meshlab.live.talos.errors import TalosError
from meshlab.live.talos.machine_config import machine_config
from meshlab.live.talos.secrets_bundle import SecretsBundle
from meshlab.live.talos.talosconfig import Talosconfig
from meshlab.live.target import Target
from support.clock import PATIENCE_S


def test_a_template_turns_joined_machines_into_a_cluster(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with joined(tmp_path, 41) as env:
            assert len(await call(env.client.machines)) == 2
            changes = await call(clusters.changes, env.client, env.template)
            assert str(changes[0]) == "create Clusters reference" and len(changes) == 8
            assert [change.kind for change in changes[-2:]] == [types.MACHINE_SET_NODE] * 2, (
                "patches come before machines"
            )
            await env.bring_up()
            assert await call(clusters.changes, env.client, env.template) == []
            config = env.worker.config
            assert config is not None
            assert config.at("machine.nodeLabels") == {"topology.kubernetes.io/zone": "dc-1"}
            assert config.kubespan.get("enabled") is True
            assert env.site.hooks.calls.count(("bootstrap etcd", "master-1")) == 1
            await call(clusters.delete, env.client, "reference", patiently)
            assert env.worker.config is None and env.master.config is None

    asyncio.run(scenario())


def test_bad_weather_strikes_calls_to_omni_before_and_after_they_are_carried_out(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with joined(tmp_path, 41) as env:
            env.site.site.weather = storm = Storm()
            before = len(await call(env.client.resources, types.JOIN_TOKEN))
            for fault, created in ((Trouble.THROTTLED, 0), (Trouble.FAILED, 0), (Trouble.UNANSWERED, 1)):
                storm.trouble = fault
                with pytest.raises(OmniError):
                    await call(env.client.create_join_token, "struck", timedelta(days=1))
                assert len(await call(env.client.resources, types.JOIN_TOKEN)) == before + created
            storm.trouble = Trouble.FAILED
            assert await call(env.client.machines)  # reads are retried
            assert storm.trouble is None

    asyncio.run(scenario())


def test_who_is_no_machine_of_the_cluster_any_more_is_taken_out_of_etcd_and_a_dead_master_is_not(
    tmp_path: Path,
) -> None:
    async def scenario() -> None:
        async with talos_site.cluster(tmp_path, shared_bundle(), 47) as site:
            nodes = await site.control_planes(3)
            await until(lambda: (s := nodes[0].services.get("etcd")) and s.state == "Preparing", "etcd waits")
            await call(site.client(11).bootstrap)
            for machine in nodes:
                await machine.wait_for("running", PATIENCE_S)
            now = [0.0]
            period = site.site.timings.omni_orphan_s
            audit = EtcdAudit(lambda: now[0])
            await nodes[2].power_off()
            for _ in range(3):
                await audit.look(nodes)
                assert audit.orphans == set(), "a dead master is one all the same"
                now[0] += period
            async with asyncio.timeout(PATIENCE_S):  # the stopped node may have been the leader
                while len(await call(site.client(11).etcd_member_list, query_local=True)) == 3:
                    await audit.look(nodes[:2])
                    now[0] += period
            assert nodes[0].ready and nodes[1].ready

    asyncio.run(scenario())


def test_a_configuration_is_written_once_and_never_while_the_traffic_waits(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Rendering at every reconcile would block the event loop for over a second, and etcd would lose its leader."""
    written = []

    def record_render(bundle: SecretsBundle, *of: Any) -> Secret[str]:
        written.append((repr(of), threading.current_thread()))
        return machine_config(bundle, *of)

    monkeypatch.setattr("meshlab.emulate.omni.clusters.cluster.machine_config", record_render)

    async def scenario() -> None:
        async with joined(tmp_path, 49) as env:
            await env.bring_up()
            status = env.omni.store.get(types.CLUSTER_STATUS, "reference")
            await env.omni._reconcile()
            assert env.omni.store.get(types.CLUSTER_STATUS, "reference") == status

    asyncio.run(scenario())
    assert len(written) >= 2
    assert len({inputs for inputs, _ in written}) == len(written)
    assert threading.current_thread() not in [thread for _, thread in written]


def test_machines_are_read_through_omni_and_configured_by_it_alone(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with joined(tmp_path, 42) as env:
            await env.bring_up()
            talosconfig = Talosconfig.from_yaml(await call(env.client.talosconfig, "reference"))
            assert (
                talosconfig.through_omni
                and talosconfig.cluster == "reference"
                and talosconfig.identity == env.account.identity
            )
            for name in (env.worker.hardware.address, env.worker.hardware.uuid):
                proxy = through_omni(
                    talosconfig.endpoints[0], env.account, "reference", name, timeout_s=PATIENCE_S
                )
                with proxy as client:
                    assert await call(client.hostname) == "worker-1"
                    assert await call(client.talos_version) == "v1.13.9"
                    assert await call(client.boot_id) == env.worker.boot_id
                    with pytest.raises(TalosError) as rejected:
                        await call(client.reset)
                    assert rejected.value.code == "PERMISSION_DENIED"
            await env.worker.power_off()
            with through_omni(env.omni.url, env.account, "reference", "worker-1", timeout_s=10.0) as client:
                with pytest.raises(TalosError) as unreachable:
                    await call(client.hostname)
                assert unreachable.value.silent
                await env.omni.stop()
                with pytest.raises(NoWay, match="Omni does not answer"):
                    await call(client.hostname)

    asyncio.run(scenario())


def test_a_token_lets_machines_in_until_it_is_revoked_and_then_only_those_that_were_in(
    tmp_path: Path,
) -> None:
    async def scenario() -> None:
        async with joined(tmp_path, 43) as env:
            token = await call(env.client.create_join_token, "for a test", timedelta(hours=1))
            arguments = (await call(env.client.join_arguments, token)).reveal().split()
            late = env.site.machine("worker-2", 22, installed=True, kernel_arguments=tuple(arguments))
            await late.power_on()
            await until(lambda: late.joined, "it has joined")
            await call(env.client.revoke_join_token, token)
            await late.power_off()
            await late.power_on()
            await until(lambda: late.joined, "it has joined again")
            with pytest.raises(Fault, match="unauthorized"):
                await join(env.site.machine("worker-3", 23), env.omni.url, token)

    asyncio.run(scenario())


def test_omni_refuses_strangers_and_what_it_would_not_write(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with joined(tmp_path, 44) as env:
            unknown_client = OmniClient(env.omni.url, ServiceAccount.generate("meshlab"))
            with unknown_client, pytest.raises(OmniError) as caught:
                await call(unknown_client.machines)
            assert caught.value.code == "UNAUTHENTICATED"
            with pytest.raises(Fault, match="unauthorized"):
                await join(env.site.machine("worker-3", 23), env.omni.url, Secret("wrong"))
            for right, wrong, message in (
                ("v1.36.3", "v1.20.0", "is not compatible with talos version"),
                ("v1.13.9", "v1.9.9", "invalid talos version"),
                ("kind: KubeSpanConfig, enabled: true", "cluster: {id: mine}", "overriding"),
            ):
                bad = env.template.replace(right, wrong).replace("apiVersion: v1alpha1, cluster", "cluster")
                changes = await call(clusters.changes, env.client, bad)
                with pytest.raises(OmniError, match=message) as rejected:
                    await call(clusters.sync, env.client, changes, patiently)
                assert rejected.value.code == "INVALID_ARGUMENT"

    asyncio.run(scenario())


def test_omni_remembers_who_changed_what_and_what_machines_wrote(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with joined(tmp_path, 47) as env:
            await env.bring_up()
            uuid = env.worker.hardware.uuid
            yesterday = date.today() - timedelta(days=1)
            author = (await call(authors, env.client))[types.MACHINE_SET_NODE.name, uuid]
            assert (
                author.who == env.account.identity and abs(author.time.timestamp() - time.time()) < PATIENCE_S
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


def test_a_machine_is_reached_through_omni_by_every_address_that_it_has(tmp_path: Path) -> None:
    """Omni resolves only a node's first address, so the client must map the others."""

    async def scenario() -> None:
        async with joined(tmp_path, 54) as env:
            env.worker.hardware = replace(env.worker.hardware, other_addresses=("192.0.2.7",))
            await env.bring_up()
            talosconfig = Talosconfig.from_yaml(await call(env.client.talosconfig, "reference"))
            proxy = through_omni(env.omni.url, env.account, "reference", "192.0.2.7", timeout_s=PATIENCE_S)
            with proxy as client, pytest.raises(TalosError, match="node not found"):
                await call(client.hostname)
            routes = Ways(env.led_to(Target.for_loopback(tmp_path / "state")), "reference")
            for address in (env.worker.hardware.address, "192.0.2.7"):
                with routes.talos(address, talosconfig, timeout_s=PATIENCE_S) as client:
                    assert await call(client.hostname) == "worker-1"
            routes.close()

    asyncio.run(scenario())


def test_omni_calls_a_machine_connected_for_a_while_after_its_last_sign_of_life(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with joined(tmp_path, 55) as env:

            def set_peer_timeout(seconds: float) -> None:
                timings = env.site.site.timings
                kubespan = replace(timings.kubespan, peer_down_s=seconds)
                env.site.site.timings = replace(timings, kubespan=kubespan)

            uuid = env.worker.hardware.uuid
            set_peer_timeout(1e9)
            await until(lambda: env.omni.machines.connected(uuid), "Omni has heard of it")
            await env.worker.power_off()
            assert env.omni.machines.connected(uuid)
            set_peer_timeout(0.0)
            assert not env.omni.machines.connected(uuid)

    asyncio.run(scenario())


def test_a_machine_without_its_tunnel_runs_on_and_omni_reaches_nothing_of_it(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with joined(tmp_path, 55) as env:
            await env.bring_up()
            env.master.tunnel_cut = True
            with through_omni(env.omni.url, env.account, "reference", "master-1", timeout_s=10.0) as client:
                with pytest.raises(TalosError) as unreachable:
                    await call(client.hostname)
                assert unreachable.value.silent and env.master.ready
                env.master.tunnel_cut = False
                assert await call(client.hostname) == "master-1"

    asyncio.run(scenario())
