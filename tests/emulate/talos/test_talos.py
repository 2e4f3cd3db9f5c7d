"""The emulated Talos API: access through the fabric, forwarding, injected faults and error codes."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from fakes.storm import Storm
from fakes.talos_site import Cluster, call, cluster, shared_bundle, until
from meshlab.emulate.network.api_faults import Trouble
from meshlab.emulate.network.fabric import Fabric
from meshlab.live.talos.errors import TalosError
from support.clock import PATIENCE_S


async def one_control_plane(site: Cluster) -> None:
    (control_plane,) = await site.control_planes(1)
    await until(
        lambda: control_plane.etcd and (s := control_plane.services.get("apid")) and s.state == "Running",
        "apid",
    )
    await call(site.client(11).bootstrap)
    await control_plane.wait_for("running", PATIENCE_S)


def test_a_machine_answers_through_the_fabric_and_is_silent_without_power(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with cluster(tmp_path, shared_bundle(), 51) as site:
            fabric = Fabric({"worker-1": site.address(21)})
            site.site.exposure = fabric
            try:
                worker = site.machine("worker-1", 21)
                await worker.power_on()
                await worker.wait_for("maintenance", PATIENCE_S)
                insecure = site.insecure(21)
                assert (await call(insecure.version)).version.tag == "v1.13.9"
                fabric.power("worker-1", False)
                with pytest.raises(TalosError) as caught:
                    await call(insecure.version, timeout_s=0.5)
                assert caught.value.code == "DEADLINE_EXCEEDED"
                await worker.power_off()
                fabric.power("worker-1", True)
                await worker.power_on()
                await worker.wait_for("maintenance", PATIENCE_S)
                # The same client reconnects.
                assert (await call(insecure.version)).version.tag == "v1.13.9"
            finally:
                await fabric.close()

    asyncio.run(scenario())


def test_a_control_plane_forwards_and_a_worker_does_not(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with cluster(tmp_path, shared_bundle(), 52) as site:
            await one_control_plane(site)
            await site.worker()
            proxied = site.client(11, node=site.address(21))
            assert await call(proxied.hostname) == "worker-1"
            assert (await call(proxied.get, "MachineStatuses", "machine")).data["stage"] == "running"
            with pytest.raises(TalosError, match="no request forwarding"):
                await call(site.client(21, node=site.address(11)).hostname)
            site.cuts.add(("master-1", "worker-1"))
            with pytest.raises(TalosError) as caught:
                await call(proxied.hostname)
            assert caught.value.code == "UNAVAILABLE"

    asyncio.run(scenario())


def test_bad_weather_keeps_a_refusal_from_the_caller_too(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with cluster(tmp_path, shared_bundle(), 56) as site:
            site.site.weather = storm = Storm()
            machine = site.machine("worker-1", 21)
            await machine.power_on()
            await machine.wait_for("maintenance", PATIENCE_S)
            client = site.insecure(21)
            for fault, code in ((Trouble.DONE_AND_FAILED, "UNAVAILABLE"), (None, "INVALID_ARGUMENT")):
                storm.trouble = fault
                with pytest.raises(TalosError) as caught:
                    await call(client.apply_configuration, "machine: {}")
                assert caught.value.code == code

    asyncio.run(scenario())


def test_resources_that_are_not_there_or_not_allowed_have_talos_codes(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with cluster(tmp_path, shared_bundle(), 53) as site:
            await one_control_plane(site)
            client = site.client(11)
            for arguments, code in (
                (("Members", "nobody"), "NOT_FOUND"),
                (("Nonsense.talos.dev", "x", "runtime"), "PERMISSION_DENIED"),
                (("Members", "master-1", "nowhere"), "PERMISSION_DENIED"),
            ):
                with pytest.raises(TalosError) as caught:
                    await call(client.get, *arguments)
                assert caught.value.code == code

    asyncio.run(scenario())


def test_a_kubeconfig_is_an_admins_for_the_endpoint(tmp_path: Path) -> None:
    async def scenario() -> None:
        from meshlab.live import yaml_text
        from meshlab.live.talos import pki

        async with cluster(tmp_path, shared_bundle(), 54) as site:
            await one_control_plane(site)
            secret = await call(site.client(11).kubeconfig)
            assert "PRIVATE KEY" not in repr(secret)
            config = yaml_text.load(secret.reveal())
            assert config["clusters"][0]["cluster"]["server"] == f"https://{site.address(11)}:6443"
            import base64

            certificate = base64.b64decode(config["users"][0]["user"]["client-certificate-data"]).decode()
            assert pki.organizations(pki.load_certificate(certificate)) == ["system:masters"]

    asyncio.run(scenario())
