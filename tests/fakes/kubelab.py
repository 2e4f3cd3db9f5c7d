"""A small Kubernetes test cluster: real etcd with emulated API servers, controllers and kubelets."""

from __future__ import annotations

import asyncio
import base64
import json
import subprocess
import threading
import time
from collections.abc import AsyncIterator, Callable, Coroutine, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from fakes import pki
from meshlab.emulate.etcd.client import EtcdClient
from meshlab.emulate.kubernetes.client.client import BalancerTimes, KubeClient
from meshlab.emulate.kubernetes.client.leader import ElectionTimes
from meshlab.emulate.kubernetes.controllers.managers import EmulatedManagers, ManagerTimes
from meshlab.emulate.kubernetes.controllers.nodelifecycle import NodeTimes
from meshlab.emulate.kubernetes.node.kubelet import Kubelet, KubeletTimes, NodeFacts
from meshlab.emulate.kubernetes.node.kubelet_server import KubeletTls
from meshlab.emulate.kubernetes.server.apiserver import ApiServer, dial_loopback
from meshlab.emulate.kubernetes.server.credentials import ClientKeyPair, ControlPlaneTls
from meshlab.emulate.kubernetes.storage.etcd_store import EtcdStorage
from meshlab.emulate.kubernetes.upstream.managers import (
    MANAGER,
    SCHEDULER,
    ManagerProcesses,
    find_manager_binaries,
)
from meshlab.emulate.kubernetes.upstream.server import ApiServerProcess, EtcdAccess, find_api_server_binary
from meshlab.emulate.kubernetes.upstream.static_pod import StaticPod
from meshlab.emulate.network.ports import free_port
from meshlab.emulate.pods.commands import ExecResult
from meshlab.emulate.processes.binaries import find
from meshlab.emulate.processes.output import ContainerLogOptions
from meshlab.emulate.processes.processes import ProcessTable
from support.addresses import network, to_loopback_prefix
from support.clock import WAIT_TIMEOUT_S

ETCD_HOST = f"{to_loopback_prefix(network(3))}.0.1"


@dataclass(frozen=True)
class LabTimings:
    managers: ManagerTimes
    balancer: BalancerTimes
    kubelets: KubeletTimes


LONG_TIMEOUTS = LabTimings(
    ManagerTimes(
        election=ElectionTimes(lease_s=2 * WAIT_TIMEOUT_S, renew_deadline_s=WAIT_TIMEOUT_S),
        nodes=NodeTimes(monitor_s=1.0, grace_s=WAIT_TIMEOUT_S, eviction_per_s=10.0),
        orphan_after_s=0.5,
    ),
    BalancerTimes(
        check_timeout_s=WAIT_TIMEOUT_S, idle_timeout_s=WAIT_TIMEOUT_S, dial_timeout_s=WAIT_TIMEOUT_S
    ),
    KubeletTimes(lease_s=WAIT_TIMEOUT_S, poll_interval_s=0.1),
)
"""No lease expires during a test. A busy machine cannot keep up with renewing short leases."""
SHORT_TIMEOUTS = LabTimings(
    ManagerTimes(
        election=ElectionTimes(lease_s=6.0, renew_deadline_s=4.5, retry_s=0.3),
        nodes=NodeTimes(monitor_s=0.2, grace_s=6.0, eviction_per_s=10.0),
        orphan_after_s=0.5,
    ),
    BalancerTimes(check_interval_s=0.5, check_timeout_s=3.0, idle_timeout_s=4.0, dial_timeout_s=3.0),
    KubeletTimes(lease_s=6.0, renew_s=0.5, status_s=0.5, poll_interval_s=0.1),
)
"""For tests in which a node or leader must time out."""


@dataclass
class FakePodState:
    phase: str = "Running"
    ready: bool = True
    restarts: int = 0
    message: str = ""
    started_at: float | None = 0.0
    names: tuple[str, ...] = ()
    previous_exit_code: int | None = None

    @property
    def containers(self) -> Mapping[str, FakePodState]:
        """Each container shares the pod's state."""
        return dict.fromkeys(self.names, self)

    @property
    def running(self) -> bool:
        return self.phase == "Running"

    @property
    def started(self) -> bool:
        return self.running


@dataclass
class FakeRuntime:
    """A pod runtime without processes. Started pods are Running until a test changes their state."""

    states: dict[str, FakePodState] = field(default_factory=dict)
    seen: dict[str, tuple[Mapping[str, Path], Mapping[str, Mapping[str, bytes]]]] = field(
        default_factory=dict
    )
    lines: dict[str, list[bytes]] = field(default_factory=dict)
    stopped: list[tuple[str, float]] = field(default_factory=list)
    address_of: Callable[[str], str] = lambda key: f"{network(3)}.9.{10 + sum(key.encode()) % 200}"

    async def start(
        self,
        machine: str,
        pod: Mapping[str, Any],
        volumes: Mapping[str, Path],
        config: Mapping[str, Mapping[str, bytes]],
    ) -> None:
        key = f"{pod['metadata']['namespace']}/{pod['metadata']['name']}"
        names = tuple(container["name"] for container in pod["spec"]["containers"])
        self.states[key] = FakePodState(started_at=time.time(), names=names)
        self.seen[key] = (volumes, config)
        self.lines.setdefault(key, []).append(f"hello from {key} on {machine}\n".encode())

    async def stop(self, machine: str, pod_key: str, grace_s: float) -> None:
        self.stopped.append((pod_key, grace_s))
        self.states.pop(pod_key, None)

    def update_config_files(self, pod_key: str, config: Mapping[str, Mapping[str, bytes]]) -> None:
        self.seen[pod_key] = (self.seen[pod_key][0], config)

    def run(self, pod_key: str, container: str, command: Sequence[str]) -> ExecResult:
        """Echo the command. `false` fails with exit code 3."""
        if command[0] == "false":
            return ExecResult(3, errors=b"no\n")
        return ExecResult(output=f"{container}: {' '.join(command)}".encode())

    def state(self, pod_key: str) -> FakePodState:
        return self.states[pod_key]

    async def logs(
        self, pod_key: str, container: str | None, options: ContainerLogOptions
    ) -> AsyncIterator[bytes]:
        lines = self.lines[pod_key]
        for line in lines if options.tail is None else lines[-options.tail :]:
            yield line

    def address(self, pod_key: str) -> str:
        return self.address_of(pod_key)


async def wait_until_ready(server: ApiServer | ApiServerProcess) -> None:
    async with asyncio.timeout(WAIT_TIMEOUT_S):
        while not await server.is_ready():  # noqa: ASYNC110 - there is no event
            await asyncio.sleep(0.05)


def make_node_facts(name: str, zone: str, address: str) -> NodeFacts:
    labels = {"topology.kubernetes.io/zone": zone, "topology.kubernetes.io/region": "lab"}
    return NodeFacts(name, address, labels, provider_id=f"lab:///{zone}/{name}")


class KubeLab:
    """A test cluster whose emulated components share one event loop in a background thread."""

    def __init__(
        self,
        folder: Path,
        nodes: tuple[str, ...] = ("n1", "n2", "n3"),
        servers: int = 1,
        pace: LabTimings = LONG_TIMEOUTS,
    ) -> None:
        self._pace = pace
        self.folder = folder
        self.authority = pki.get_shared_ca()
        self.runtime = FakeRuntime()
        self.kubelets: dict[str, Kubelet] = {}
        self.servers: list[ApiServer] = []
        self._nodes = nodes
        self._wanted_servers = servers
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)
        self._etcd: subprocess.Popen[bytes] | None = None
        self._etcd_clients: list[EtcdClient] = []
        self._managers: list[EmulatedManagers] = []
        self._ports: dict[str, int] = {}

    def run[T](self, work: Coroutine[Any, Any, T], timeout_s: float = WAIT_TIMEOUT_S) -> T:
        return asyncio.run_coroutine_threadsafe(work, self._loop).result(timeout_s)

    # --- etcd

    def start_etcd(self) -> None:
        if not self._ports:
            self._ports = {"client": free_port(ETCD_HOST), "peer": free_port(ETCD_HOST)}
        client, peer = (f"http://{ETCD_HOST}:{self._ports[k]}" for k in ("client", "peer"))
        self._etcd = subprocess.Popen(
            [
                str(find("etcd")),
                f"--data-dir={self.folder / 'etcd'}",
                f"--listen-client-urls={client}",
                f"--advertise-client-urls={client}",
                f"--listen-peer-urls={peer}",
                f"--initial-advertise-peer-urls={peer}",
                f"--initial-cluster=default={peer}",
                "--unsafe-no-fsync",
                "--heartbeat-interval=50",
                "--election-timeout=500",
            ],
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )
        wait_for(lambda: self.run(self._etcd_healthy(client)), "etcd to be healthy")
        self.etcd_url = client

    async def _etcd_healthy(self, url: str) -> bool:
        async with EtcdClient(url, timeout_s=5.0) as client:
            return await client.can_read(b"health")

    def kill_etcd(self) -> None:
        assert self._etcd is not None
        self._etcd.kill()
        self._etcd.wait()

    # --- lifecycle

    def __enter__(self) -> KubeLab:
        self.folder.mkdir(parents=True, exist_ok=True)
        self._thread.start()
        self.start_etcd()
        self.run(self._start())
        (self.folder / "kubeconfig.json").write_text(json.dumps(self.kubeconfig()))
        if self._nodes:
            wait_for(self._admits_pods, "the service accounts without which no pod is admitted")
        return self

    def _admits_pods(self) -> bool:
        accounts = self.get("serviceaccounts", "--all-namespaces")["items"]
        existing = {(account["metadata"]["namespace"], account["metadata"]["name"]) for account in accounts}
        return existing >= {("default", "default"), ("kube-system", "default")}

    def kubeconfig(
        self, user: str = "admin", groups: tuple[str, ...] = ("system:masters",)
    ) -> dict[str, Any]:
        pair = self.authority.issue(user, groups)

        def encode_base64(data: bytes) -> str:
            return base64.b64encode(data).decode()

        cluster = {
            "server": f"https://127.0.0.1:{self.servers[0].port}",
            "certificate-authority-data": encode_base64(self.authority.certificate),
        }
        credentials = {
            "client-certificate-data": encode_base64(pair.certificate),
            "client-key-data": encode_base64(pair.key),
        }
        return {
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": "lab",
            "contexts": [{"name": "lab", "context": {"cluster": "lab", "user": "admin"}}],
            "clusters": [{"name": "lab", "cluster": cluster}],
            "users": [{"name": "admin", "user": credentials}],
        }

    def dial(self, address: str, port: int) -> tuple[str, int]:
        for kubelet in self.kubelets.values():
            if kubelet.facts.address == address and port == 10250:
                return "127.0.0.1", kubelet.port
        return dial_loopback(address, port)

    async def _start(self) -> None:
        for _ in range(self._wanted_servers):
            await self.add_server()
        await self.add_manager("m1")
        for index, name in enumerate(self._nodes):
            await self.add_kubelet(name, f"z{index + 1}", f"{network(3)}.1.{index + 1}")

    async def add_server(self, **options: Any) -> ApiServer:
        client = EtcdClient(self.etcd_url, timeout_s=60.0)
        self._etcd_clients.append(client)
        server = ApiServer(EtcdStorage(client), self.authority.issue_serving_tls(), dial=self.dial, **options)
        await server.start()
        await wait_until_ready(server)
        self.servers.append(server)
        return server

    def urls(self) -> list[str]:
        return [f"https://127.0.0.1:{s.port}" for s in self.servers]

    def client(self, user: str, *groups: str) -> KubeClient:
        context = self.authority.client_context(user, groups)
        return KubeClient(self.urls(), context, agent=user.rpartition(":")[2], times=self._pace.balancer)

    async def add_manager(self, name: str) -> EmulatedManagers:
        managers = EmulatedManagers(
            self.client("system:kube-controller-manager"),
            self.client("system:kube-scheduler"),
            name,
            self.authority.certificate,
            self._pace.managers,
        )
        self._managers.append(managers)
        await managers.start()
        return managers

    def stop_managers(self) -> None:
        while self._managers:
            self.run(self._managers.pop().stop())

    async def add_kubelet(self, name: str, zone: str, address: str) -> Kubelet:
        pair = self.authority.issue(f"system:node:{name}", ("system:nodes",))
        kubelet = Kubelet(
            make_node_facts(name, zone, address),
            self.client(f"system:node:{name}", "system:nodes"),
            self.runtime,
            lambda path: self.folder / name / path.lstrip("/"),
            KubeletTls(pair.certificate, pair.key, self.authority.certificate),
            times=self._pace.kubelets,
        )
        self.kubelets[name] = kubelet
        await kubelet.start()
        return kubelet

    async def _stop(self) -> None:
        for part in (*self.kubelets.values(), *self._managers, *self.servers):
            await part.stop()
        for client in self._etcd_clients:
            await client.close()

    def __exit__(self, *exc: object) -> None:
        try:
            self.run(self._stop())
        finally:
            self.kill_etcd()
            wait_for(lambda: count_connections(self._loop) == 0, "all connections to be closed")
            self._loop.call_soon_threadsafe(self._loop.stop)
            self._thread.join(WAIT_TIMEOUT_S)
            self._loop.close()

    # --- kubectl

    def argv(self, *arguments: str) -> list[str]:
        return [str(find("kubectl")), f"--kubeconfig={self.folder / 'kubeconfig.json'}", *arguments]

    def environment(self) -> dict[str, str]:
        return {"HOME": str(self.folder), "PATH": "/usr/bin:/bin"}

    def try_kubectl(
        self, *arguments: str, stdin: str = "", timeout_s: float = WAIT_TIMEOUT_S
    ) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            self.argv(*arguments),
            input=stdin,
            capture_output=True,
            text=True,
            timeout=timeout_s,
            env=self.environment(),
            check=False,
        )

    def kubectl(self, *arguments: str, stdin: str = "", timeout_s: float = WAIT_TIMEOUT_S) -> str:
        result = self.try_kubectl(*arguments, stdin=stdin, timeout_s=timeout_s)
        assert result.returncode == 0, f"kubectl {' '.join(arguments)}: {result.stdout}{result.stderr}"
        return result.stdout

    def get(self, *arguments: str) -> Any:
        return json.loads(self.kubectl("get", *arguments, "-o", "json"))

    def wait_nodes(self) -> None:
        wait_for(
            lambda: (
                all(is_ready(n) for n in self.get("nodes")["items"])
                and len(self.get("nodes")["items"]) == len(self._nodes)
            ),
            "all nodes to be ready",
        )


class RealKubeLab(KubeLab):
    """A lab with the real API server, controller manager and scheduler. Pod logs are unavailable."""

    async def add_server(self, **options: Any) -> Any:
        self._processes = ProcessTable(self.folder / "state")
        etcd = EtcdAccess(self.etcd_url)
        tls = self.authority.issue_serving_tls()
        server = ApiServerProcess(etcd, tls, self._make_static_pod("kube-apiserver"))
        await server.start()
        self.servers.append(server)  # type: ignore[arg-type]
        await wait_until_ready(server)
        return server

    async def add_manager(self, name: str) -> Any:
        issued = [self.authority.issue(f"system:{program}") for program in (MANAGER, SCHEDULER)]
        pairs = [ClientKeyPair(pair.certificate, pair.key) for pair in issued]
        managers = ManagerProcesses(
            find_manager_binaries(find_api_server_binary()),
            self._make_static_pod,
            self.servers[0],  # type: ignore[arg-type]
            ControlPlaneTls(self.authority.issue_serving_tls(), self.authority.certificate, *pairs),
            ClientKeyPair(self.authority.certificate, self.authority.key),
            pod_network="10.244.0.0/16",
            service_network="10.96.0.0/12",
        )
        self._managers.append(managers)  # type: ignore[arg-type]
        await managers.start()
        return managers

    def _make_static_pod(self, program: str) -> StaticPod:
        return StaticPod(self._processes, program, self.folder / program)


def count_connections(loop: asyncio.AbstractEventLoop) -> int:
    """Count a loop's registered sockets, excluding its wake-up socket."""
    selector: Any = loop._selector  # type: ignore[attr-defined]
    return len(selector.get_map()) - 1


def is_ready(item: Mapping[str, Any]) -> bool:
    conditions = item.get("status", {}).get("conditions") or ()
    return any(c["type"] == "Ready" and c["status"] == "True" for c in conditions)


def wait_for(
    condition: Callable[[], object],
    description: str,
    deadline_s: float = WAIT_TIMEOUT_S,
    every_s: float = 0.1,
) -> None:
    end = time.monotonic() + deadline_s
    while not condition():
        assert time.monotonic() < end, f"waited {deadline_s:g} s in vain for {description}"
        time.sleep(every_s)
