"""Run a real ``kube-controller-manager`` and ``kube-scheduler`` alongside a real API server.

Flags, users and files follow Talos v1.13.9 (``controllers/k8s/control_plane_static_pod.go``,
``render_secrets_static_pod.go``, ``controllers/secrets/kubernetes.go``).
"""

import asyncio
import json
from collections.abc import Callable
from pathlib import Path

from meshlab.emulate.kubernetes.server.credentials import ClientKeyPair, ControlPlaneTls, build_kubeconfig
from meshlab.emulate.kubernetes.upstream.server import ApiServerProcess
from meshlab.emulate.kubernetes.upstream.static_pod import StaticPod
from meshlab.emulate.network.ports import free_port
from meshlab.emulate.processes.binaries import MissingBinary, find, version
from meshlab.emulate.processes.tasks import cancel_and_wait

MANAGER = "kube-controller-manager"
SCHEDULER = "kube-scheduler"


def find_manager_binaries(api_server: Path | None) -> dict[str, Path]:
    """Return both binaries by name, or an empty dict unless both exist and match the API server's minor version."""
    if api_server is None:
        return {}
    try:
        programs = {name: find(name) for name in (MANAGER, SCHEDULER)}
    except MissingBinary:
        return {}
    same_minor_version = all(version(program)[:2] == version(api_server)[:2] for program in programs.values())
    return programs if same_minor_version else {}


class ManagerProcesses:
    """The real controller manager and scheduler of one machine.

    They connect only to the local API server, so they lose access when its etcd member is isolated. A process
    that loses its leader lease exits and is restarted.

    Parameters
    ----------
    programs
        The result of :func:`find_manager_binaries`.
    create_pod
        Returns the static pod for a program name.
    signer
        The cluster CA and its key, with which the controller manager signs certificates.
    pod_network, service_network
        The cluster's CIDRs. Each node is allocated a subnet of the pod network.
    """

    def __init__(
        self,
        programs: dict[str, Path],
        create_pod: Callable[[str], StaticPod],
        server: ApiServerProcess,
        tls: ControlPlaneTls,
        signer: ClientKeyPair,
        *,
        pod_network: str,
        service_network: str,
    ) -> None:
        self._programs = programs
        self._manager = create_pod(MANAGER)
        self._scheduler = create_pod(SCHEDULER)
        self._server = server
        self._tls = tls
        self._signer = signer
        self._pod_network = pod_network
        self._service_network = service_network
        self._start_task: asyncio.Task[None] | None = None

    async def start(self) -> None:
        """Start both processes once the API server is ready.

        Talos starts them immediately and lets them crash until then. On a busy host, the restart backoff would
        grow to minutes.
        """
        self._start_task = asyncio.create_task(
            self._start_when_server_ready(), name=f"start of {self._manager.name}"
        )

    async def _start_when_server_ready(self) -> None:
        while not await self._server.is_ready():  # noqa: ASYNC110 - polls another process
            await asyncio.sleep(0.5)
        await self._manager.start(self._build_manager_argv())
        await self._scheduler.start(self._build_scheduler_argv())

    def _build_manager_argv(self) -> list[str]:
        pod = self._manager
        kubeconfig = self._write_kubeconfig(pod, self._tls.manager)
        ca_file = pod.write_file("ca.crt", self._signer.certificate)
        service_account_key_file = pod.write_file(
            "service-account.key", self._tls.serving.service_account_key
        )
        return [
            str(self._programs[MANAGER]),
            *_build_common_flags(kubeconfig),
            f"--kubeconfig={kubeconfig}",
            "--use-service-account-credentials",
            "--allocate-node-cidrs=true",
            f"--cluster-cidr={self._pod_network}",
            f"--service-cluster-ip-range={self._service_network}",
            f"--cluster-signing-cert-file={ca_file}",
            f"--cluster-signing-key-file={pod.write_file('ca.key', self._signer.key)}",
            "--controllers=*,tokencleaner",
            "--configure-cloud-routes=false",
            f"--root-ca-file={ca_file}",
            f"--service-account-private-key-file={service_account_key_file}",
            # Talos does not set this. Without it, the program creates a directory under the host's /usr/libexec.
            f"--flex-volume-plugin-dir={pod.folder / 'volume-plugins'}",
        ]

    def _build_scheduler_argv(self) -> list[str]:
        pod = self._scheduler
        kubeconfig = self._write_kubeconfig(pod, self._tls.scheduler)
        config = {
            "apiVersion": "kubescheduler.config.k8s.io/v1",
            "kind": "KubeSchedulerConfiguration",
            "clientConnection": {"kubeconfig": kubeconfig},
        }
        return [
            str(self._programs[SCHEDULER]),
            *_build_common_flags(kubeconfig),
            f"--config={pod.write_file('scheduler-config.yaml', json.dumps(config).encode())}",
            "--authentication-tolerate-lookup-failure=false",
        ]

    def _write_kubeconfig(self, pod: StaticPod, pair: ClientKeyPair) -> str:
        cluster = {
            "server": f"https://127.0.0.1:{self._server.port}",
            "certificate-authority": pod.write_file("accepted.crt", self._tls.serving.client_ca),
        }
        user = {
            "client-certificate": pod.write_file("client.crt", pair.certificate),
            "client-key": pod.write_file("client.key", pair.key),
        }
        document = build_kubeconfig("local", cluster, "own", user)
        return pod.write_file("kubeconfig", json.dumps(document).encode())

    async def stop(self) -> None:
        """Stop both processes gracefully and remove their keys."""
        await cancel_and_wait(self._start_task)
        await asyncio.gather(self._manager.stop(), self._scheduler.stop())

    async def kill(self) -> None:
        """Kill both processes to simulate a power loss, and remove their keys."""
        await cancel_and_wait(self._start_task)
        await asyncio.gather(self._manager.kill(), self._scheduler.kill())


def _build_common_flags(kubeconfig: str) -> list[str]:
    return [
        f"--authentication-kubeconfig={kubeconfig}",
        f"--authorization-kubeconfig={kubeconfig}",
        "--bind-address=127.0.0.1",
        f"--secure-port={free_port()}",
        "--leader-elect=true",
        "--profiling=false",
        "--tls-min-version=VersionTLS13",
    ]
