"""Run the processes of a Kubernetes API validation experiment.

Each member of a real etcd cluster gets one API server, either kube-apiserver or meshlab's emulated one.
"""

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
from meshlab.validation.experiment import Experiment


class ApiProcesses:
    """An etcd cluster, its API servers (indexed by member) and their clients."""

    def __init__(self, experiment: Experiment, folder: Path) -> None:
        self.experiment = experiment
        self.folder = folder
        self.etcd = EtcdProcesses(experiment, folder)
        self.ports = [free_port() for _ in range(experiment.members)]
        self.keys_dir = folder / "keys"
        self._tls = _create_certificates(self.keys_dir)
        self._uses_kube_apiserver = experiment.server == "kube-apiserver"
        self._servers: dict[int, ApiServerProcess] = {}

    async def start(self) -> None:
        """Start etcd, the servers and the clients, without waiting for requests to succeed."""
        await self.etcd.start()
        await asyncio.gather(*(self.start_server(member) for member in range(self.experiment.members)))
        config = api_clients.ApiClientsConfig(
            self.ports, str(self.keys_dir), str(self.request_log), self.experiment.client_timeout
        )
        await self.etcd.processes.spawn(
            "clients", api_clients.build_command(config), log=self.folder / "clients.log"
        )

    @property
    def request_log(self) -> Path:
        return self.folder / "requests"

    async def start_server(self, member: int) -> None:
        host, port = self.etcd.client_address(member)
        url = f"http://{host}:{port}"
        if self._uses_kube_apiserver:
            pod = StaticPod(self.etcd.processes, f"api-{member}", self.folder / f"api-{member}")
            server = ApiServerProcess(EtcdAccess(url), self._tls, pod, port=self.ports[member])
            self._servers[member] = server
            await server.start()
            return
        config = api_server.ServerProcessConfig(url, self.ports[member], str(self.keys_dir))
        await self.etcd.processes.spawn(
            f"api-{member}", api_server.build_command(config), log=self.folder / f"api-{member}.log"
        )

    async def kill_server(self, member: int) -> None:
        """Kill a server abruptly, as a power failure would."""
        if self._uses_kube_apiserver:
            await self._servers.pop(member).kill()
        else:
            await self.etcd.processes.kill(f"api-{member}")

    async def close(self) -> None:
        """Terminate all processes."""
        for member in list(self._servers):
            await self.kill_server(member)
        await self.etcd.close()


def _create_certificates(folder: Path) -> ServingTls:
    """Create a CA with server and admin certificates, and write them for the subprocesses."""
    ca = pki.create_ca("ecdsa", common_name="validation")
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
    api_server.write_tls_files(tls, folder)
    admin_pem = folder / "admin.pem"
    admin_pem.touch(mode=0o600)
    admin_pem.write_text(admin.certificate + admin.key.reveal())
    return tls
