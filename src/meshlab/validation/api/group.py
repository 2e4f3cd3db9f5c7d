"""Run an API server, either kube-apiserver or the emulator, on each member of a real etcd cluster."""

from __future__ import annotations

import asyncio
from pathlib import Path

from meshlab.emulate.kubernetes.server.apiserver import ServingTls
from meshlab.emulate.kubernetes.upstream.server import ApiServerProcess, EtcdAccess
from meshlab.emulate.kubernetes.upstream.static_pod import StaticPod
from meshlab.emulate.network.ports import free_port
from meshlab.live.talos import pki
from meshlab.validation.api import clients as api_clients
from meshlab.validation.api import server as api_server
from meshlab.validation.etcd.group import EtcdProcesses
from meshlab.validation.experiment import Setting


class ApiProcesses:
    """An etcd cluster, its API servers (indexed by member) and their clients."""

    def __init__(self, setting: Setting, folder: Path) -> None:
        self.setting = setting
        self.folder = folder
        self.etcd = EtcdProcesses(setting, folder)
        self.ports = [free_port() for _ in range(setting.members)]
        self.keys = folder / "keys"
        self._tls = _certificates(self.keys)
        self._real = setting.server == "kube-apiserver"
        self._servers: dict[int, ApiServerProcess] = {}

    async def start(self) -> None:
        """Start etcd, the servers and the clients, without waiting for requests to succeed."""
        await self.etcd.start()
        await asyncio.gather(*(self.start_server(i) for i in range(self.setting.members)))
        config = api_clients.Orders(
            self.ports, str(self.keys), str(self.requests), self.setting.client_timeout
        )
        await self.etcd.table.spawn("clients", api_clients.command(config), log=self.folder / "clients.log")

    @property
    def requests(self) -> Path:
        return self.folder / "requests"

    async def start_server(self, i: int) -> None:
        host, port = self.etcd.client_address(i)
        url = f"http://{host}:{port}"
        if self._real:
            pod = StaticPod(self.etcd.table, f"api-{i}", self.folder / f"api-{i}")
            server = ApiServerProcess(EtcdAccess(url), self._tls, pod, port=self.ports[i])
            self._servers[i] = server
            await server.start()
            return
        config = api_server.Orders(url, self.ports[i], str(self.keys))
        await self.etcd.table.spawn(f"api-{i}", api_server.command(config), log=self.folder / f"api-{i}.log")

    async def kill_server(self, i: int) -> None:
        """Kill a server abruptly, as a power failure would."""
        if self._real:
            await self._servers.pop(i).kill()
        else:
            await self.etcd.table.kill(f"api-{i}")

    async def close(self) -> None:
        """Terminate all processes."""
        for i in list(self._servers):
            await self.kill_server(i)
        await self.etcd.close()


def _certificates(folder: Path) -> ServingTls:
    """Create a CA with server and admin certificates, and write them for the subprocesses."""
    ca = pki.new_authority("ecdsa", common_name="validation")
    serving = pki.issue(
        ca, usage="server", common_name="kube-apiserver", addresses=["127.0.0.1"], names=["localhost"]
    )
    admin = pki.issue(ca, usage="client", organizations=["system:masters"], common_name="admin")
    tls = ServingTls(
        serving.certificate.encode(),
        serving.key.reveal().encode(),
        ca.certificate.encode(),
        pki.standard_key_pem(ca.key).reveal().encode(),
    )
    api_server.keep(tls, folder)
    admin_pem = folder / "admin.pem"
    admin_pem.touch(mode=0o600)
    admin_pem.write_text(admin.certificate + admin.key.reveal())
    return tls
