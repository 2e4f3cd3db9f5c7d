"""Test an emulated machine that runs the real kube-apiserver, controller manager and scheduler, if installed."""

from __future__ import annotations

import asyncio
import json
import subprocess
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import datetime
from pathlib import Path

import psutil
import pytest

from fakes.talos_site import TalosTestSite, call, shared_bundle, start_talos_site, until
from meshlab.emulate.kubernetes.upstream.managers import MANAGER, SCHEDULER, find_manager_binaries
from meshlab.emulate.kubernetes.upstream.server import find_api_server_binary
from meshlab.emulate.network.addresses import loopback
from meshlab.emulate.network.emulated_network import EmulatedNetwork
from meshlab.emulate.pods.pods import LocalPodRuntime
from meshlab.emulate.processes.binaries import find
from meshlab.emulate.processes.processes import ProcessTable
from meshlab.emulate.talos import pki as machine_pki
from meshlab.emulate.talos.hooks import ClusterHooks
from meshlab.emulate.talos.machine import Machine
from meshlab.simulate.parameters import Parameters
from support.addresses import network
from support.clock import WAIT_TIMEOUT_S
from support.needs import format_skip_reason

pytestmark = [
    pytest.mark.vendor,
    pytest.mark.skipif(find_api_server_binary() is None, reason=format_skip_reason("kube-apiserver")),
]
PROCESS = "kube-apiserver-master-1"
GET_LEASE_RENEW_TIME = (
    "get",
    "lease",
    "master-1",
    "-n",
    "kube-node-lease",
    "-o",
    "jsonpath={.spec.renewTime}",
)
POD = {
    "apiVersion": "v1",
    "kind": "Pod",
    "metadata": {"name": "seen"},
    "spec": {"nodeName": "master-1", "containers": [{"name": "a", "image": "example/one"}]},
}


class ControlPlaneDriver:
    """One emulated control plane, driven with kubectl."""

    def __init__(
        self, site: TalosTestSite, machine: Machine, hooks: ClusterHooks, processes: ProcessTable
    ) -> None:
        self.site = site
        self.machine = machine
        self.hooks = hooks
        self.processes = processes
        self._kubeconfig = site.directory / "kubeconfig"

    async def kubectl(self, *arguments: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        if not self._kubeconfig.exists():
            self._kubeconfig.write_text(machine_pki.build_admin_kubeconfig(self.machine).reveal())
        server = f"https://{loopback(self.machine.hardware.address)}:6443"
        argv = [str(find("kubectl")), f"--kubeconfig={self._kubeconfig}", f"--server={server}", *arguments]
        result: subprocess.CompletedProcess[str] = await call(
            subprocess.run,
            argv,
            input=stdin,
            capture_output=True,
            text=True,
            timeout=WAIT_TIMEOUT_S,
            check=False,
        )
        return result

    async def retry_kubectl(
        self, *arguments: str, stdin: str = "", deadline_s: float = WAIT_TIMEOUT_S
    ) -> str:
        """Retry a command until it succeeds and return its output."""
        last_error = ""
        try:
            async with asyncio.timeout(deadline_s):
                while True:
                    result = await self.kubectl(*arguments, stdin=stdin)
                    if result.returncode == 0:
                        return result.stdout
                    last_error = result.stderr
                    await asyncio.sleep(0.3)
        except TimeoutError:
            raise AssertionError(f"kubectl {' '.join(arguments)}: {last_error}") from None


@asynccontextmanager
async def start_control_plane_node(folder: Path) -> AsyncIterator[ControlPlaneDriver]:
    async with start_talos_site(folder, shared_bundle(), 14, network=network(2)) as site:
        addresses = {"master-1": site.address(11), "worker-1": site.address(21)}
        links = EmulatedNetwork(addresses)
        processes = ProcessTable(folder / "processes", links)
        pods = LocalPodRuntime(links, processes, folder / "pods", addresses)
        hooks = ClusterHooks(links, processes, pods)
        hooks.site = site.site
        site.site.hooks = hooks
        site.site.exposure = links
        try:
            (machine,) = await site.control_planes(1)
            await until(lambda: (s := machine.services.get("apid")) and s.state == "Running", "apid")
            await call(site.client(11).bootstrap)
            yield ControlPlaneDriver(site, machine, hooks, processes)
        finally:
            for machine in site.site.machines.values():
                await machine.power_off()
            await pods.close()
            await processes.close()
            await links.close()


def test_real_api_server_serves_logs_and_restarts(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with start_control_plane_node(tmp_path) as master:
            version = json.loads(await master.retry_kubectl("version", "-o", "json"))
            server_version = version["serverVersion"]["gitVersion"]
            assert master.hooks.api_server.startswith(f"kube-apiserver {server_version.partition('-')[0]}")
            await master.retry_kubectl("get", "serviceaccount", "default")
            await master.retry_kubectl("apply", "-f", "-", stdin=json.dumps(POD))
            await master.retry_kubectl("wait", "--for=condition=Ready", "pod/seen", "--timeout=300s")
            logs = await master.retry_kubectl("logs", "seen")
            assert logs.endswith("] example/one: emulator placeholder; runs nothing\n")

            renew_time = await master.retry_kubectl(*GET_LEASE_RENEW_TIME)
            async with asyncio.timeout(WAIT_TIMEOUT_S):  # renewed each 10 s
                while await master.retry_kubectl(*GET_LEASE_RENEW_TIME) == renew_time:  # noqa: ASYNC110 - polls kubectl
                    await asyncio.sleep(1.0)

            first = master.processes.get(PROCESS)
            assert first is not None
            await master.processes.kill(PROCESS)
            await until(lambda: master.processes.get(PROCESS) is not first, "the process to be started again")
            assert await master.retry_kubectl("get", "pod", "seen", "-o", "name") == "pod/seen\n"

            await master.machine.power_off()
            assert master.processes.running("master-1") == []
            assert list(master.machine.disk.state.glob("kube-*")) == []  # The keys were removed.

    asyncio.run(scenario())


@pytest.mark.skipif(
    not find_manager_binaries(find_api_server_binary()),
    reason=format_skip_reason("kube-controller-manager and kube-scheduler"),
)
def test_real_managers_match_simulated_node_failure_timing(
    tmp_path: Path,
) -> None:
    async def scenario() -> None:
        async with start_control_plane_node(tmp_path) as master:
            worker = await master.site.worker()
            await master.retry_kubectl("create", "deployment", "placed", "--image=example/one")
            await master.retry_kubectl("rollout", "status", "deployment/placed", "--timeout=300s")
            assert master.hooks.controller_manager.startswith(f"{MANAGER} v1.")
            for program in (MANAGER, SCHEDULER):
                holder = "jsonpath={.spec.holderIdentity}"
                holder_identity = await master.retry_kubectl(
                    "get", "lease", program, "-n", "kube-system", "-o", holder
                )
                assert holder_identity.startswith("master-1_")
            for child in master.processes.running("master-1"):
                sockets = psutil.Process(child.pid).net_connections()
                listening = {entry.laddr.ip for entry in sockets if entry.status == psutil.CONN_LISTEN}
                assert listening and all(address.startswith("127.") for address in listening), child
            # Each controller has a separate service account.
            await master.retry_kubectl("get", "serviceaccount", "deployment-controller", "-n", "kube-system")

            await worker.power_off()
            tainted = (
                "--for=jsonpath={.spec.taints[?(@.effect=='NoExecute')].key}=node.kubernetes.io/unreachable"
            )
            await master.retry_kubectl("wait", "node/worker-1", tainted, "--timeout=300s")
            node = json.loads(await master.retry_kubectl("get", "node", "worker-1", "-o", "json"))
            renewed_at = _parse_timestamp(
                await master.retry_kubectl(
                    *(argument.replace("master-1", "worker-1") for argument in GET_LEASE_RENEW_TIME)
                )
            )
            (ready,) = (entry for entry in node["status"]["conditions"] if entry["type"] == "Ready")
            (taint,) = (entry for entry in node["spec"]["taints"] if entry["effect"] == "NoExecute")
            unknown_at = _parse_timestamp(ready["lastTransitionTime"])

            parameters = Parameters.defaults()
            grace_s = parameters.value("node.grace")
            monitor_period_s = parameters.distribution("node.monitor").b
            assert ready["status"] == "Unknown"
            # Timestamps are whole seconds. A busy host may miss one or two monitor periods, and a conflicting
            # taint update loses its eviction slot.
            assert grace_s - 1 < unknown_at - renewed_at < grace_s + 3 * monitor_period_s
            assert (
                0
                <= _parse_timestamp(taint["timeAdded"]) - unknown_at
                < 1 / parameters.value("node.eviction-rate") + 2 * monitor_period_s
            )
            tolerations = "jsonpath={.items[0].spec.tolerations[*].tolerationSeconds}"
            tolerated = (await master.retry_kubectl("get", "pods", "-o", tolerations)).split()
            assert {float(seconds) for seconds in tolerated} == {parameters.value("node.toleration")}

    asyncio.run(scenario())


def _parse_timestamp(timestamp: str) -> float:
    return datetime.fromisoformat(timestamp).timestamp()
