"""Machines join the emulated Omni, a cluster template makes a cluster of them, and what people do goes through it."""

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
    async def story() -> None:
        async with joined(tmp_path, 41) as here:
            assert len(await call(here.client.machines)) == 2
            wanted = await call(clusters.changes, here.client, here.template)
            assert str(wanted[0]) == "create Clusters reference" and len(wanted) == 8
            assert [one.kind for one in wanted[-2:]] == [types.MACHINE_SET_NODE] * 2, (
                "patches come before machines"
            )
            await here.bring_up()
            assert await call(clusters.changes, here.client, here.template) == []
            config = here.worker.config
            assert config is not None
            assert config.at("machine.nodeLabels") == {"topology.kubernetes.io/zone": "dc-1"}
            assert config.kubespan.get("enabled") is True
            assert here.site.hooks.calls.count(("bootstrap etcd", "master-1")) == 1
            await call(clusters.delete, here.client, "reference", patiently)
            assert here.worker.config is None and here.master.config is None

    asyncio.run(story())


def test_bad_weather_strikes_calls_to_omni_before_and_after_they_are_carried_out(tmp_path: Path) -> None:
    async def story() -> None:
        async with joined(tmp_path, 41) as here:
            here.site.site.weather = storm = Storm()
            before = len(await call(here.client.resources, types.JOIN_TOKEN))
            for trouble, more in ((Trouble.THROTTLED, 0), (Trouble.FAILED, 0), (Trouble.UNANSWERED, 1)):
                storm.trouble = trouble
                with pytest.raises(OmniError):
                    await call(here.client.create_join_token, "struck", timedelta(days=1))
                assert len(await call(here.client.resources, types.JOIN_TOKEN)) == before + more
            storm.trouble = Trouble.FAILED
            assert await call(here.client.machines)  # a read is asked again
            assert storm.trouble is None

    asyncio.run(story())


def test_who_is_no_machine_of_the_cluster_any_more_is_taken_out_of_etcd_and_a_dead_master_is_not(
    tmp_path: Path,
) -> None:
    async def story() -> None:
        async with talos_site.cluster(tmp_path, shared_bundle(), 47) as site:
            masters = await site.control_planes(3)
            await until(
                lambda: (s := masters[0].services.get("etcd")) and s.state == "Preparing", "etcd waits"
            )
            await call(site.client(11).bootstrap)
            for machine in masters:
                await machine.wait_for("running", PATIENCE_S)
            now = [0.0]
            period = site.site.timings.omni_orphan_s
            audit = EtcdAudit(lambda: now[0])
            await masters[2].power_off()
            for _ in range(3):
                await audit.look(masters)
                assert audit.orphans == set(), "a dead master is one all the same"
                now[0] += period
            async with asyncio.timeout(PATIENCE_S):  # etcd may have lost its leader with that master
                while len(await call(site.client(11).etcd_member_list, query_local=True)) == 3:
                    await audit.look(masters[:2])
                    now[0] += period
            assert masters[0].ready and masters[1].ready

    asyncio.run(story())


def test_a_configuration_is_written_once_and_never_while_the_traffic_waits(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Writing all of them anew at each look kept the event loop for over a second: etcd lost its leader."""
    written = []

    def noted(bundle: SecretsBundle, *of: Any) -> Secret[str]:
        written.append((repr(of), threading.current_thread()))
        return machine_config(bundle, *of)

    monkeypatch.setattr("meshlab.emulate.omni.clusters.cluster.machine_config", noted)

    async def story() -> None:
        async with joined(tmp_path, 49) as here:
            await here.bring_up()
            looked = here.omni.store.get(types.CLUSTER_STATUS, "reference")
            await here.omni._reconcile()
            assert here.omni.store.get(types.CLUSTER_STATUS, "reference") == looked

    asyncio.run(story())
    assert len(written) >= 2
    assert len({of for of, _ in written}) == len(written)
    assert threading.current_thread() not in [thread for _, thread in written]


def test_machines_are_read_through_omni_and_configured_by_it_alone(tmp_path: Path) -> None:
    async def story() -> None:
        async with joined(tmp_path, 42) as here:
            await here.bring_up()
            said = Talosconfig.from_yaml(await call(here.client.talosconfig, "reference"))
            assert (
                said.through_omni and said.cluster == "reference" and said.identity == here.account.identity
            )
            for name in (here.worker.hardware.address, here.worker.hardware.uuid):
                door = through_omni(said.endpoints[0], here.account, "reference", name, timeout_s=PATIENCE_S)
                with door as client:
                    assert await call(client.hostname) == "worker-1"
                    assert await call(client.talos_version) == "v1.13.9"
                    assert await call(client.boot_id) == here.worker.boot_id
                    with pytest.raises(TalosError) as refused:
                        await call(client.reset)
                    assert refused.value.code == "PERMISSION_DENIED"
            await here.worker.power_off()
            with through_omni(here.omni.url, here.account, "reference", "worker-1", timeout_s=10.0) as client:
                with pytest.raises(TalosError) as silent:
                    await call(client.hostname)
                assert silent.value.silent
                await here.omni.stop()
                with pytest.raises(NoWay, match="Omni does not answer"):
                    await call(client.hostname)

    asyncio.run(story())


def test_a_token_lets_machines_in_until_it_is_revoked_and_then_only_those_that_were_in(
    tmp_path: Path,
) -> None:
    async def story() -> None:
        async with joined(tmp_path, 43) as here:
            token = await call(here.client.create_join_token, "for a test", timedelta(hours=1))
            said = (await call(here.client.join_arguments, token)).reveal().split()
            late = here.site.machine("worker-2", 22, installed=True, kernel_arguments=tuple(said))
            await late.power_on()
            await until(lambda: late.joined, "it has joined")
            await call(here.client.revoke_join_token, token)
            await late.power_off()
            await late.power_on()
            await until(lambda: late.joined, "it has joined again")
            with pytest.raises(Fault, match="unauthorized"):
                await join(here.site.machine("worker-3", 23), here.omni.url, token)

    asyncio.run(story())


def test_omni_refuses_strangers_and_what_it_would_not_write(tmp_path: Path) -> None:
    async def story() -> None:
        async with joined(tmp_path, 44) as here:
            stranger = OmniClient(here.omni.url, ServiceAccount.generate("meshlab"))
            with stranger, pytest.raises(OmniError) as caught:
                await call(stranger.machines)
            assert caught.value.code == "UNAUTHENTICATED"
            with pytest.raises(Fault, match="unauthorized"):
                await join(here.site.machine("worker-3", 23), here.omni.url, Secret("wrong"))
            for right, wrong, why in (
                ("v1.36.3", "v1.20.0", "is not compatible with talos version"),
                ("v1.13.9", "v1.9.9", "invalid talos version"),
                ("kind: KubeSpanConfig, enabled: true", "cluster: {id: mine}", "overriding"),
            ):
                bad = here.template.replace(right, wrong).replace("apiVersion: v1alpha1, cluster", "cluster")
                changes = await call(clusters.changes, here.client, bad)
                with pytest.raises(OmniError, match=why) as refused:
                    await call(clusters.sync, here.client, changes, patiently)
                assert refused.value.code == "INVALID_ARGUMENT"

    asyncio.run(story())


def test_omni_remembers_who_changed_what_and_what_machines_wrote(tmp_path: Path) -> None:
    async def story() -> None:
        async with joined(tmp_path, 47) as here:
            await here.bring_up()
            uuid = here.worker.hardware.uuid
            yesterday = date.today() - timedelta(days=1)
            by = (await call(authors, here.client))[types.MACHINE_SET_NODE.name, uuid]
            assert by.who == here.account.identity and abs(by.time.timestamp() - time.time()) < PATIENCE_S
            events = [json.loads(line) for line in await call(read, here.client.audit_log(yesterday))]
            patch = next(one for one in events if one.get("resource_type") == types.CONFIG_PATCH.name)
            assert patch["event_data"]["config_patch"]["cluster_id"] == "reference"
            assert events[-1]["event_type"] == "audit_log_access"
            before = await call(read, here.client.machine_log(uuid))
            await here.worker.power_off()
            assert (await call(read, here.client.machine_log(uuid)))[: len(before)] == before
            assert {"msg", "talos-time", "talos-level", "facility"} <= json.loads(before[0]).keys()

    asyncio.run(story())


def read(lines: Iterator[bytes]) -> list[bytes]:
    return list(lines)


def test_a_machine_is_reached_through_omni_by_every_address_that_it_has(tmp_path: Path) -> None:
    """Omni itself knows a node by its first address only."""

    async def story() -> None:
        async with joined(tmp_path, 54) as here:
            here.worker.hardware = replace(here.worker.hardware, other_addresses=("192.0.2.7",))
            await here.bring_up()
            said = Talosconfig.from_yaml(await call(here.client.talosconfig, "reference"))
            asked = through_omni(here.omni.url, here.account, "reference", "192.0.2.7", timeout_s=PATIENCE_S)
            with asked as client, pytest.raises(TalosError, match="node not found"):
                await call(client.hostname)
            ways = Ways(here.led_to(Target.for_loopback(tmp_path / "state")), "reference")
            for address in (here.worker.hardware.address, "192.0.2.7"):
                with ways.talos(address, said, timeout_s=PATIENCE_S) as client:
                    assert await call(client.hostname) == "worker-1"
            ways.close()

    asyncio.run(story())


def test_omni_calls_a_machine_connected_for_a_while_after_its_last_sign_of_life(tmp_path: Path) -> None:
    async def story() -> None:
        async with joined(tmp_path, 55) as here:

            def noticed_after(seconds: float) -> None:
                timings = here.site.site.timings
                kubespan = replace(timings.kubespan, peer_down_s=seconds)
                here.site.site.timings = replace(timings, kubespan=kubespan)

            uuid = here.worker.hardware.uuid
            noticed_after(1e9)
            await until(lambda: here.omni.machines.connected(uuid), "Omni has heard of it")
            await here.worker.power_off()
            assert here.omni.machines.connected(uuid)
            noticed_after(0.0)
            assert not here.omni.machines.connected(uuid)

    asyncio.run(story())


def test_a_machine_without_its_tunnel_runs_on_and_omni_reaches_nothing_of_it(tmp_path: Path) -> None:
    async def story() -> None:
        async with joined(tmp_path, 55) as here:
            await here.bring_up()
            here.master.tunnel_cut = True
            with through_omni(here.omni.url, here.account, "reference", "master-1", timeout_s=10.0) as client:
                with pytest.raises(TalosError) as silent:
                    await call(client.hostname)
                assert silent.value.silent and here.master.ready
                here.master.tunnel_cut = False
                assert await call(client.hostname) == "master-1"

    asyncio.run(story())
