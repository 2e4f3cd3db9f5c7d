"""The emulated Talos API: access through the emulated network, forwarding, injected faults and error codes."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from fakes.scripted_faults import ScriptedFaultInjector
from fakes.talos_site import TalosTestSite, call, shared_bundle, start_talos_site, until
from meshlab.emulate.network.api_faults import ApiFault
from meshlab.emulate.network.emulated_network import EmulatedNetwork
from meshlab.live.talos.errors import TalosError
from support.clock import WAIT_TIMEOUT_S


async def bootstrap_control_plane(site: TalosTestSite) -> None:
    (control_plane,) = await site.control_planes(1)
    await until(
        lambda: control_plane.etcd and (s := control_plane.services.get("apid")) and s.state == "Running",
        "apid",
    )
    await call(site.client(11).bootstrap)
    await control_plane.wait_for("running", WAIT_TIMEOUT_S)


def test_api_times_out_through_network_without_power(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with start_talos_site(tmp_path, shared_bundle(), 51) as site:
            network = EmulatedNetwork({"worker-1": site.address(21)})
            site.site.exposure = network
            try:
                worker = site.machine("worker-1", 21)
                await worker.power_on()
                await worker.wait_for("maintenance", WAIT_TIMEOUT_S)
                insecure = site.insecure(21)
                assert (await call(insecure.version)).version.tag == "v1.13.9"
                network.power("worker-1", False)
                with pytest.raises(TalosError) as caught:
                    await call(insecure.version, timeout_s=0.5)
                assert caught.value.code == "DEADLINE_EXCEEDED"
                await worker.power_off()
                network.power("worker-1", True)
                await worker.power_on()
                await worker.wait_for("maintenance", WAIT_TIMEOUT_S)
                # The same client reconnects.
                assert (await call(insecure.version)).version.tag == "v1.13.9"
            finally:
                await network.close()

    asyncio.run(scenario())


def test_only_control_planes_forward_calls(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with start_talos_site(tmp_path, shared_bundle(), 52) as site:
            await bootstrap_control_plane(site)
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


def test_injected_fault_masks_error_response(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with start_talos_site(tmp_path, shared_bundle(), 56) as site:
            site.site.api_faults = storm = ScriptedFaultInjector()
            machine = site.machine("worker-1", 21)
            await machine.power_on()
            await machine.wait_for("maintenance", WAIT_TIMEOUT_S)
            client = site.insecure(21)
            for fault, code in ((ApiFault.ERROR_AFTER_COMMIT, "UNAVAILABLE"), (None, "INVALID_ARGUMENT")):
                storm.trouble = fault
                with pytest.raises(TalosError) as caught:
                    await call(client.apply_configuration, "machine: {}")
                assert caught.value.code == code

    asyncio.run(scenario())


def test_resource_errors_use_talos_status_codes(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with start_talos_site(tmp_path, shared_bundle(), 53) as site:
            await bootstrap_control_plane(site)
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


def test_kubeconfig_grants_admin_at_cluster_endpoint(tmp_path: Path) -> None:
    async def scenario() -> None:
        from meshlab.live import yaml_text
        from meshlab.live.talos import pki

        async with start_talos_site(tmp_path, shared_bundle(), 54) as site:
            await bootstrap_control_plane(site)
            secret = await call(site.client(11).kubeconfig)
            assert "PRIVATE KEY" not in repr(secret)
            config = yaml_text.load(secret.reveal())
            assert config["clusters"][0]["cluster"]["server"] == f"https://{site.address(11)}:6443"
            import base64

            certificate = base64.b64decode(config["users"][0]["user"]["client-certificate-data"]).decode()
            assert pki.get_organizations(pki.load_certificate(certificate)) == ["system:masters"]

    asyncio.run(scenario())
