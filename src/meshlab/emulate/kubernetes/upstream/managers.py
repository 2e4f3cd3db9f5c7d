"""A real ``kube-controller-manager`` and ``kube-scheduler`` instead of the emulated ones, beside a real API server.

Their flags, users and files are those of Talos v1.13.9 (``controllers/k8s/control_plane_static_pod.go``,
``render_secrets_static_pod.go``, ``controllers/secrets/kubernetes.go``).
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable
from pathlib import Path

from meshlab.emulate.kubernetes.server.credentials import ControlPlaneTls, Pair
from meshlab.emulate.kubernetes.upstream.server import ApiServerProcess
from meshlab.emulate.kubernetes.upstream.static_pod import StaticPod
from meshlab.emulate.network.ports import free_port
from meshlab.emulate.processes.binaries import MissingBinary, find, version
from meshlab.emulate.processes.tasks import end

MANAGER = "kube-controller-manager"
SCHEDULER = "kube-scheduler"


def beside(api_server: Path | None) -> dict[str, Path]:
    """Both programs by name, where both are there and of the real API server's minor release; else none."""
    if api_server is None:
        return {}
    try:
        programs = {name: find(name) for name in (MANAGER, SCHEDULER)}
    except MissingBinary:
        return {}
    alike = all(version(program)[:2] == version(api_server)[:2] for program in programs.values())
    return programs if alike else {}


class ManagerProcesses:
    """The real controller manager and scheduler of one machine: candidates for their leases, like those of the others.

    They ask the API server of their own machine and no other, so they are cut off when its etcd is. One that loses its
    lease ends, and is started again.

    Parameters
    ----------
    programs
        As :func:`beside` gives them.
    pod_of
        Gives the static pod for the name of a program.
    signer
        The cluster's authority with its key: the controller manager signs certificates with it.
    pod_network, service_network
        Of the cluster (CIDR); each node is given a part of the first.
    """

    def __init__(
        self,
        programs: dict[str, Path],
        pod_of: Callable[[str], StaticPod],
        server: ApiServerProcess,
        tls: ControlPlaneTls,
        signer: Pair,
        *,
        pod_network: str,
        service_network: str,
    ) -> None:
        self._programs = programs
        self._manager = pod_of(MANAGER)
        self._scheduler = pod_of(SCHEDULER)
        self._server = server
        self._tls = tls
        self._signer = signer
        self._pod_network = pod_network
        self._service_network = service_network
        self._starting: asyncio.Task[None] | None = None

    async def start(self) -> None:
        """Starts both as soon as their API server is ready.

        Talos starts them at once, and they end until it is. On a busy machine their back-off would grow to minutes.
        """
        self._starting = asyncio.create_task(self._start_when_served(), name=f"start of {self._manager.name}")

    async def _start_when_served(self) -> None:
        while not await self._server.ready():  # noqa: ASYNC110 - another process, which tells nobody
            await asyncio.sleep(0.5)
        await self._manager.start(self._manager_argv())
        await self._scheduler.start(self._scheduler_argv())

    def _manager_argv(self) -> list[str]:
        pod = self._manager
        kubeconfig = self._kubeconfig(pod, self._tls.manager)
        authority = pod.file("ca.crt", self._signer.certificate)
        accounts = pod.file("service-account.key", self._tls.serving.service_account_key)
        return [
            str(self._programs[MANAGER]),
            *_of_both(kubeconfig),
            f"--kubeconfig={kubeconfig}",
            "--use-service-account-credentials",
            "--allocate-node-cidrs=true",
            f"--cluster-cidr={self._pod_network}",
            f"--service-cluster-ip-range={self._service_network}",
            f"--cluster-signing-cert-file={authority}",
            f"--cluster-signing-key-file={pod.file('ca.key', self._signer.key)}",
            "--controllers=*,tokencleaner",
            "--configure-cloud-routes=false",
            f"--root-ca-file={authority}",
            f"--service-account-private-key-file={accounts}",
            # Not of Talos: the program makes this folder, by default below /usr/libexec of whoever runs it.
            f"--flex-volume-plugin-dir={pod.folder / 'volume-plugins'}",
        ]

    def _scheduler_argv(self) -> list[str]:
        pod = self._scheduler
        kubeconfig = self._kubeconfig(pod, self._tls.scheduler)
        config = {
            "apiVersion": "kubescheduler.config.k8s.io/v1",
            "kind": "KubeSchedulerConfiguration",
            "clientConnection": {"kubeconfig": kubeconfig},
        }
        return [
            str(self._programs[SCHEDULER]),
            *_of_both(kubeconfig),
            f"--config={pod.file('scheduler-config.yaml', json.dumps(config).encode())}",
            "--authentication-tolerate-lookup-failure=false",
        ]

    def _kubeconfig(self, pod: StaticPod, pair: Pair) -> str:
        cluster = {
            "server": f"https://127.0.0.1:{self._server.port}",
            "certificate-authority": pod.file("accepted.crt", self._tls.serving.client_ca),
        }
        user = {
            "client-certificate": pod.file("client.crt", pair.certificate),
            "client-key": pod.file("client.key", pair.key),
        }
        document = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "local", "cluster": cluster}],
            "users": [{"name": "own", "user": user}],
            "contexts": [{"name": "default", "context": {"cluster": "local", "user": "own"}}],
            "current-context": "default",
        }
        return pod.file("kubeconfig", json.dumps(document).encode())

    async def stop(self) -> None:
        """Ends both in order and removes their keys."""
        await end(self._starting)
        await asyncio.gather(self._manager.stop(), self._scheduler.stop())

    async def kill(self) -> None:
        """Ends both at once, as a loss of power does, and removes their keys."""
        await end(self._starting)
        await asyncio.gather(self._manager.kill(), self._scheduler.kill())


def _of_both(kubeconfig: str) -> list[str]:
    return [
        f"--authentication-kubeconfig={kubeconfig}",
        f"--authorization-kubeconfig={kubeconfig}",
        "--bind-address=127.0.0.1",
        f"--secure-port={free_port()}",
        "--leader-elect=true",
        "--profiling=false",
        "--tls-min-version=VersionTLS13",
    ]
