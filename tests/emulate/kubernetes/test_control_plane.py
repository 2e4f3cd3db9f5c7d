"""Test a control plane on its machine's address, started the way the emulated cluster starts it."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock

from fakes.kubelab import LONG_TIMEOUTS, KubeLab, wait_for
from fakes.pki import get_shared_ca
from meshlab.emulate.etcd.client import EtcdClient
from meshlab.emulate.kubernetes.control_plane import ControlPlane, create_emulated_managers
from meshlab.emulate.kubernetes.controllers.managers import EmulatedManagers, _run_controllers
from meshlab.emulate.kubernetes.server.apiserver import ApiServer
from meshlab.emulate.kubernetes.server.credentials import ClientKeyPair, ControlPlaneTls
from meshlab.emulate.kubernetes.storage.etcd_store import EtcdStorage
from meshlab.emulate.network.addresses import loopback
from meshlab.emulate.network.emulated_network import EmulatedNetwork
from support.addresses import network

ADDRESS = f"{network(3)}.20.1"
HOST = loopback(ADDRESS)


def issue_key_pair(user: str) -> ClientKeyPair:
    issued = get_shared_ca().issue(user)
    return ClientKeyPair(issued.certificate, issued.key)


def test_control_plane_serves_and_acquires_leases(tmp_path: Path) -> None:
    with KubeLab(tmp_path / "c", nodes=()) as lab:
        lab.stop_managers()
        tls = ControlPlaneTls(
            get_shared_ca().issue_serving_tls(HOST, ADDRESS),
            get_shared_ca().certificate,
            issue_key_pair("system:kube-controller-manager"),
            issue_key_pair("system:kube-scheduler"),
        )

        async def start() -> tuple[ControlPlane, EmulatedManagers, EmulatedNetwork]:
            network = EmulatedNetwork({"master-1": ADDRESS})
            server = ApiServer(EtcdStorage(EtcdClient(lab.etcd_url)), tls.serving, advertise=ADDRESS)
            managers = create_emulated_managers(
                "master-1", ADDRESS, tls, times=LONG_TIMEOUTS.managers, balancer=LONG_TIMEOUTS.balancer
            )
            plane = ControlPlane("master-1", server, managers, network)
            await plane.start()
            return plane, managers, network

        plane, managers, network = lab.run(start())
        try:
            wait_for(
                lambda: managers.manager_elector.leading and managers.scheduler_elector.leading,
                "both leases to be taken",
            )
            server = f"--server=https://{HOST}:6443"
            leases = json.loads(lab.kubectl(server, "get", "lease", "-n", "kube-system", "-o", "json"))
            assert {lease["spec"]["holderIdentity"] for lease in leases["items"]} == {"master-1"}
            lab.kubectl(server, "create", "namespace", "seen")
            wait_for(
                lambda: lab.try_kubectl(server, "get", "sa", "default", "-n", "seen").returncode == 0,
                "the controllers to give the namespace its account",
            )
        finally:
            lab.run(plane.stop())
            lab.run(network.close())


def test_informers_stop_although_the_manager_is_cancelled_twice() -> None:
    async def cancel_twice() -> AsyncMock:
        running, stopping = asyncio.Event(), asyncio.Event()

        async def wait_and_set(event: asyncio.Event) -> None:
            event.set()
            await asyncio.Event().wait()

        async def stop_slowly() -> None:
            try:
                await wait_and_set(running)
            finally:
                await wait_and_set(stopping)

        async def stop_at_once() -> None:
            await asyncio.Event().wait()

        informers = AsyncMock()
        controllers = [SimpleNamespace(name="a", run=run) for run in (stop_at_once, stop_slowly)]
        manager = asyncio.create_task(_run_controllers(informers, controllers))
        await running.wait()
        manager.cancel()
        await stopping.wait()
        while not manager.done():
            await asyncio.sleep(0)
            manager.cancel()
        return informers

    asyncio.run(cancel_twice()).stop.assert_called_once()
