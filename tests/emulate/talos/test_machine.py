"""Boot stages, lifecycle operations and API responses of emulated Talos machines."""

from __future__ import annotations

import asyncio
import socket
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace

import pytest

from fakes.talos_site import call, fan_out, hold_shutdown, read_next, shared_bundle, start_talos_site, until
from meshlab.emulate.faults.processes import stop_api_server
from meshlab.emulate.talos.log import pb
from meshlab.emulate.talos.node_facts import to_host_path
from meshlab.live.secret import Secret
from meshlab.live.talos.errors import TalosError
from meshlab.live.talos.patch import apply_patches
from meshlab.live.talos.secrets_bundle import SecretsBundle
from meshlab.live.talos.talosconfig import Talosconfig
from support import clock
from support.addresses import network, to_loopback_prefix
from support.clock import WAIT_TIMEOUT_S
from support.talos_calls import check_health, list_disks


@pytest.fixture(scope="module")
def bundle() -> SecretsBundle:
    return shared_bundle()


def test_bare_metal_installs_from_maintenance_mode(tmp_path: Path, bundle: SecretsBundle) -> None:
    async def scenario() -> None:
        async with start_talos_site(tmp_path, bundle, 1) as site:
            await site.control_planes(1)
            worker = site.machine("worker-1", 21)
            await worker.power_on()
            await worker.wait_for("maintenance", WAIT_TIMEOUT_S)
            insecure = site.insecure(21)
            assert (await call(insecure.version)).version.tag == "v1.13.9"
            assert (await call(list_disks, insecure))[1].device_name == "/dev/nvme0n1"
            first_boot = worker.boot_id
            await call(insecure.apply_configuration, site.config("worker-1", "worker"))
            await worker.wait_for("running", WAIT_TIMEOUT_S)
            assert worker.boot_id != first_boot and worker.boots == 2 and worker.disk.installed
            services = await call(site.client(21).service_list)
            assert services["kubelet"].state == "Running" and "etcd" not in services

    asyncio.run(scenario())


def test_maintenance_mode_rejects_privileged_calls(tmp_path: Path, bundle: SecretsBundle) -> None:
    async def scenario() -> None:
        async with start_talos_site(tmp_path, bundle, 2) as site:
            machine = site.machine("worker-1", 21)
            await machine.power_on()
            await machine.wait_for("maintenance", WAIT_TIMEOUT_S)
            insecure = site.insecure(21)
            for method in (insecure.bootstrap, insecure.reset, insecure.kubeconfig):
                with pytest.raises(TalosError) as caught:
                    await call(method)
                assert caught.value.code == "PERMISSION_DENIED"
            with pytest.raises(TalosError) as caught:
                await call(insecure.apply_configuration, "machine: {}")
            assert caught.value.code == "INVALID_ARGUMENT"
            assert machine.stage == "maintenance"

    asyncio.run(scenario())


def test_configured_machine_enforces_mtls_and_roles(tmp_path: Path, bundle: SecretsBundle) -> None:
    async def scenario() -> None:
        async with start_talos_site(tmp_path, bundle, 3) as site:
            (machine,) = await site.control_planes(1)
            await until(
                lambda: machine.services.get("apid") and machine.services.get("apid").state == "Running",
                "apid",
            )
            with pytest.raises(TalosError) as caught:
                await call(site.insecure(11).version)
            assert caught.value.code == "UNAVAILABLE" and "certificate required" in caught.value.message
            untrusted = Talosconfig.issue(SecretsBundle.generate(), "other")
            with pytest.raises(TalosError, match=r"certificate of .* is refused"):
                await call(site.client(11, untrusted).version)
            reader = site.client(11, Talosconfig.issue(bundle, "test", roles=["os:reader"]))
            assert await call(reader.hostname) == "master-1"
            with pytest.raises(TalosError, match="not authorized"):
                await call(reader.reboot)
            with pytest.raises(TalosError, match="not authorized"):
                await call(reader.get, "KubeSpanIdentities", "local")

    asyncio.run(scenario())


def test_control_plane_is_unready_without_api_server(tmp_path: Path, bundle: SecretsBundle) -> None:
    async def scenario() -> None:
        async with start_talos_site(tmp_path, bundle, 4) as site:
            (control_plane,) = await site.control_planes(1)
            client = site.client(11)
            await until(lambda: (s := control_plane.services.get("apid")) and s.state == "Running", "apid")
            await until(lambda: control_plane.services.get("etcd"), "etcd")
            await call(client.bootstrap)
            await until(
                lambda: ("start control plane", "master-1") in site.hooks.calls and control_plane.ready,
                "it is ready",
            )
            await stop_api_server(SimpleNamespace(hooks=site.hooks), control_plane)
            status = (await call(client.get, "MachineStatuses", "machine")).data["status"]
            (unmet,) = status["unmetConditions"]
            assert unmet["name"] == "staticPods" and not control_plane.ready
            assert "kube-system/kube-apiserver-master-1 not ready" in unmet["reason"]
            control_plane.start_control_plane(control_plane.etcd)
            await until(lambda: control_plane.ready, "it is ready again")

    asyncio.run(scenario())


def test_bootstrap_works_once_and_only_on_control_plane(tmp_path: Path, bundle: SecretsBundle) -> None:
    async def scenario() -> None:
        async with start_talos_site(tmp_path, bundle, 4) as site:
            (control_plane,) = await site.control_planes(1)
            await site.worker()
            with pytest.raises(TalosError) as on_worker:
                await call(site.client(21).bootstrap)
            assert on_worker.value.code == "UNIMPLEMENTED"
            client = site.client(11)
            services = await call(client.service_list)
            assert services["etcd"].state == "Preparing" and control_plane.stage == "booting"
            with pytest.raises(TalosError) as no_etcd:
                await call(client.etcd_member_list)
            assert no_etcd.value.code == "UNAVAILABLE"
            await call(client.bootstrap)
            await control_plane.wait_for("running", WAIT_TIMEOUT_S)
            with pytest.raises(TalosError) as again:
                await call(client.bootstrap)
            assert again.value.code == "ALREADY_EXISTS"
            assert "etcd data directory is not empty" in again.value.message
            status = await call(client.etcd_status)
            assert status.leader == status.member_id != 0
            await until(
                lambda: ("start control plane", "master-1") in site.hooks.calls, "the control plane starts"
            )

    asyncio.run(scenario())


@pytest.mark.long
def test_control_planes_join_as_learners_and_are_promoted(tmp_path: Path, bundle: SecretsBundle) -> None:
    async def scenario() -> None:
        async with start_talos_site(tmp_path, bundle, 5) as site:
            machines = await site.control_planes(3)
            await until(lambda: all(m.services.get("etcd") for m in machines), "etcd prepares everywhere")
            client = site.client(11)
            await until(lambda: machines[0].services.get("apid").state == "Running", "apid")
            await call(client.bootstrap)
            for machine in machines:
                await machine.wait_for("running", WAIT_TIMEOUT_S)
            members = await call(client.etcd_member_list)
            assert sorted(m.hostname for m in members) == ["master-1", "master-2", "master-3"]
            assert not any(member.is_learner for member in members)
            assert sorted(m.peer_urls[0] for m in members) == [
                f"https://{network(1)}.5.{n}:2380" for n in (11, 12, 13)
            ]
            lines = await call(lambda: list(check_health(client, wait_s=int(WAIT_TIMEOUT_S))))
            assert lines[-1] == "waiting for all nodes to finish boot sequence: OK"

            def agree_on_leader() -> bool:
                replies = fan_out(client, "EtcdStatus", [site.address(12), site.address(13)])
                leaders = {reply.member_status.leader for reply in replies.values()}
                return leaders == {client.etcd_status().leader} != {0}

            def forfeit_leadership() -> bool:
                with suppress(TalosError):  # Raft aborts a transfer that exceeds the election timeout.
                    return client.etcd_forfeit_leadership() in ("", "master-2", "master-3")
                return False

            await call(clock.until, agree_on_leader, "a common leader")
            await call(clock.until, forfeit_leadership, "another leader", pause_s=0.1)
            snapshot = await call(lambda: b"".join(client.etcd_snapshot()))
            assert len(snapshot) > 10_000

            await machines[2].power_off()
            replies = await call(fan_out, client, "Version", [site.address(11), site.address(13)])
            unreachable = replies[site.address(13)]
            assert isinstance(unreachable, TalosError) and unreachable.code == "UNAVAILABLE"
            assert replies[site.address(11)].version.tag == "v1.13.9"
            await machines[2].power_on()
            await machines[2].wait_for("running", WAIT_TIMEOUT_S)

            before = {m.hostname: m.id for m in await call(client.etcd_member_list)}
            await call(site.client(12).reset, wipe=["STATE", "EPHEMERAL"])
            await until(lambda: machines[1].boots == 2, "master-2 boots again")
            await machines[1].wait_for("running", WAIT_TIMEOUT_S)
            after = {m.hostname: m.id for m in await call(client.etcd_member_list)}
            assert after["master-1"] == before["master-1"] and after["master-2"] != before["master-2"]

    asyncio.run(scenario())


def test_reboot_changes_boot_id_and_reports_actor(tmp_path: Path, bundle: SecretsBundle) -> None:
    async def scenario() -> None:
        async with start_talos_site(tmp_path, bundle, 6) as site:
            await site.control_planes(1)
            worker = await site.worker()
            client = site.client(21)
            before = await call(client.boot_id)
            events = client.events(tail=0, timeout_s=WAIT_TIMEOUT_S)
            hello = await read_next(events)
            assert hello.kind == "hello"
            sequences = []
            with hold_shutdown(worker):
                actor = await call(client.reboot)
                while len(sequences) < 2:
                    event = await read_next(events)
                    if event.kind == "SequenceEvent":
                        sequences.append((event.payload.action, event.actor_id))
            assert sequences == [(pb.SequenceEvent.START, actor), (pb.SequenceEvent.STOP, actor)]
            with pytest.raises(TalosError):  # the stream is cut when the machine goes down
                while True:
                    assert (await read_next(events)).kind != "SequenceEvent"
            await until(lambda: worker.boots == 2 and worker.stage == "running", "it is back")
            assert await call(client.boot_id) != before

    asyncio.run(scenario())


def test_config_changes_are_applied_staged_or_rejected(tmp_path: Path, bundle: SecretsBundle) -> None:
    async def scenario() -> None:
        async with start_talos_site(tmp_path, bundle, 7) as site:
            await site.control_planes(1)
            worker = await site.worker()
            client = site.client(21)
            labels = site.config("worker-1", "worker", labels={"a": "b"})
            plan = await call(client.apply_configuration, labels, dry_run=True)
            assert (
                "without a reboot" in plan.mode_details
                and worker.config.get_value("machine.nodeLabels") is None
            )
            await call(client.apply_configuration, labels)
            assert worker.config.get_value("machine.nodeLabels") == {"a": "b"} and worker.boots == 1
            proxied = Secret(
                apply_patches(labels.reveal(), ["machine: {env: {http_proxy: x}}"]), name="changed"
            )
            with pytest.raises(TalosError) as caught:
                await call(client.apply_configuration, proxied, mode="no-reboot")
            assert caught.value.code == "INVALID_ARGUMENT" and "machine.env" in caught.value.message
            await call(client.apply_configuration, proxied, mode="staged")
            assert worker.config.get_value("machine.env") is None
            await call(client.reboot)
            await until(lambda: worker.boots == 2 and worker.stage == "running", "it is back")
            assert worker.config.get_value("machine.env") == {"http_proxy": "x"}
            sysctls = site.config("worker-1", "worker", sysctls={"vm.max_map_count": "1000000"})
            revert_plan = await call(client.apply_configuration, sysctls, dry_run=True)
            assert "with a reboot" in revert_plan.mode_details and "+  sysctls:" in revert_plan.mode_details

    asyncio.run(scenario())


def test_unresponsive_machine_fails_within_deadline(tmp_path: Path, bundle: SecretsBundle) -> None:
    async def scenario() -> None:
        async with start_talos_site(tmp_path, bundle, 8) as site:
            # This socket accepts connections but never responds.
            with socket.create_server((f"{to_loopback_prefix(network(1))}.8.99", 50000)):
                client = site.client(99, timeout_s=0.5)
                with pytest.raises(TalosError) as caught:
                    await call(client.version)
                assert (
                    caught.value.code in ("DEADLINE_EXCEEDED", "UNAVAILABLE") and caught.value.outcome_unknown
                )

    asyncio.run(scenario())


def test_upgrade_boots_new_version(tmp_path: Path, bundle: SecretsBundle) -> None:
    async def scenario() -> None:
        async with start_talos_site(tmp_path, bundle, 9) as site:
            await site.control_planes(1)
            worker = await site.worker()
            client = site.client(21)
            await call(client.upgrade, "ghcr.io/siderolabs/installer:v1.13.10")
            assert (await call(client.version)).version.tag == "v1.13.9"
            await call(client.reboot)
            await until(lambda: worker.boots == 2 and worker.stage == "running", "it is back")
            assert (await call(client.version)).version.tag == "v1.13.10"

    asyncio.run(scenario())


def test_only_mesh_changes_restart_mesh(tmp_path: Path, bundle: SecretsBundle) -> None:
    async def scenario() -> None:
        async with start_talos_site(tmp_path, bundle, 10) as site:
            await site.control_planes(1)
            worker = await site.worker()
            mesh = worker.mesh
            await call(
                site.client(21).apply_configuration, site.config("worker-1", "worker", labels={"a": "b"})
            )
            assert worker.mesh is mesh
            endpoints = ("192.0.2.1:51820",)
            changed = site.config("worker-1", "worker", extra_announced_endpoints=endpoints)
            await call(site.client(21).apply_configuration, changed)
            await until(lambda: worker.mesh is not None and worker.mesh is not mesh, "the mesh begins anew")
            assert worker.mesh.affiliate.endpoints[-1] == "192.0.2.1:51820"

    asyncio.run(scenario())


@pytest.mark.parametrize("path", ["/var/mnt/x/../../../etc", "/var/../..", "/../x", "../x"])
def test_machine_path_cannot_escape_disk(tmp_path: Path, bundle: SecretsBundle, path: str) -> None:
    async def scenario() -> None:
        async with start_talos_site(tmp_path, bundle, 12) as site:
            machine = site.machine("worker-1", 21)
            with pytest.raises(ValueError, match="must not contain"):
                to_host_path(machine, path)
            assert to_host_path(machine, "/var/mnt/x/y") == machine.directory / "u-x" / "y"

    asyncio.run(scenario())


def test_address_in_use_is_reported(tmp_path: Path, bundle: SecretsBundle) -> None:
    async def scenario() -> None:
        async with start_talos_site(tmp_path, bundle, 11) as site:
            with socket.create_server((f"{to_loopback_prefix(network(1))}.11.21", 50000)):
                machine = site.machine("worker-1", 21)
                await machine.power_on()
                await until(lambda: "50000" in machine.problem, "the address to be found taken")
                await machine.wait_for("off", WAIT_TIMEOUT_S)
                assert not machine.powered

    asyncio.run(scenario())
