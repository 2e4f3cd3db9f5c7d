"""The server-side cluster health checks behind ``talosctl health``."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import TYPE_CHECKING, Any

from meshlab.emulate.etcd.wire import EtcdError, EtcdUnavailable
from meshlab.emulate.kubernetes.objects.selectors import get_labels
from meshlab.emulate.kubernetes.system_manifests import CONTROL_PLANE_PODS, NAMESPACE
from meshlab.emulate.talos.api.errors import TalosRpcError
from meshlab.emulate.talos.api.tls import TalosCaller
from meshlab.emulate.talos.etcd import EtcdNotRunningError
from meshlab.live._generated import cluster_pb2
from meshlab.live.kubernetes import is_ready
from meshlab.live.talos import resources as types

if TYPE_CHECKING:
    from meshlab.emulate.talos.environment import MachineProtocol

pb: Any = cluster_pb2
POLL_S = 0.5
DEFAULT_WAIT_S = 300.0
MIN_MEMORY_MIB = (1698, 874)
"""For a control-plane node and a worker, respectively (``pkg/minimal``)."""
MIN_EPHEMERAL_BYTES = int(3.8 * 2**30)

Check = Callable[[list["MachineProtocol"], list["MachineProtocol"]], Awaitable[str]]
"""Takes (control-plane nodes, workers) and returns the problem, or an empty string."""


class ClusterCalls:
    """``cluster.ClusterService``, with the default checks of Talos (v1.13.9 ``pkg/cluster/check/default.go``).

    Each check returns a description of the problem, or an empty string if it passes.
    """

    def __init__(self, machine: MachineProtocol) -> None:
        self._machine = machine

    async def HealthCheck(self, request: Any, caller: TalosCaller) -> AsyncIterator[Any]:
        """Run the checks in order, retrying each until it passes or the timeout expires."""
        machine = self._machine
        if machine.config is None or not machine.config.is_control_plane:
            raise TalosRpcError("PERMISSION_DENIED", "health checks require a control-plane node")
        timeout_s = request.wait_timeout.ToTimedelta().total_seconds() or DEFAULT_WAIT_S
        deadline = asyncio.get_running_loop().time() + timeout_s
        control_planes, workers = self._resolve_nodes(request)
        names = (
            [node.hardware.address for node in control_planes],
            [node.hardware.address for node in workers],
        )
        yield pb.HealthCheckProgress(
            message=f"discovered nodes: {names[0]!r} (control plane), {names[1]!r} (worker)"
        )
        with_kubernetes = await machine.site.hooks.list_objects(machine, "nodes") is not None
        for title, check in (
            *self._list_talos_checks(),
            *(self._list_kubernetes_checks() if with_kubernetes else ()),
        ):
            last_problem = ""
            while True:
                problem = await check(control_planes, workers)
                if problem != last_problem or not problem:
                    yield pb.HealthCheckProgress(message=f"waiting for {title}: {problem or 'OK'}")
                last_problem = problem
                if not problem:
                    break
                if asyncio.get_running_loop().time() > deadline:
                    raise TalosRpcError("DEADLINE_EXCEEDED", f"{title}: {problem}")
                await asyncio.sleep(POLL_S)

    def _resolve_nodes(self, request: Any) -> tuple[list[MachineProtocol], list[MachineProtocol]]:
        site = self._machine.site
        info = request.cluster_info
        if info.control_plane_nodes or info.worker_nodes:
            names = list(info.control_plane_nodes), list(info.worker_nodes)
        else:
            members = self._machine.store.specs(types.MEMBER).values()
            # Machine type 2 is a control-plane node and 3 is a worker.
            names = (
                [spec.hostname for spec in members if spec.machine_type == 2],
                [spec.hostname for spec in members if spec.machine_type == 3],
            )
        groups: tuple[list[MachineProtocol], list[MachineProtocol]] = ([], [])
        for group, group_names in zip(groups, names, strict=True):
            for name in group_names:
                machine = site.find(name)
                if machine is None:
                    raise TalosRpcError("INVALID_ARGUMENT", f"unknown node {name}")
                group.append(machine)
        return groups

    def _list_talos_checks(self) -> list[tuple[str, Check]]:
        return [
            ("etcd to be healthy", self._check_etcd_healthy),
            ("etcd members to be consistent across nodes", self._check_etcd_consistent),
            ("etcd members to be control plane nodes", self._check_etcd_members),
            ("apid to be ready", self._check_apid),
            ("all nodes memory sizes", self._check_memory),
            ("all nodes disk sizes", self._check_disks),
            ("no diagnostics", self._check_diagnostics),
            ("kubelet to be healthy", self._check_kubelet),
            ("all nodes to finish boot sequence", self._check_booted),
        ]

    def _list_kubernetes_checks(self) -> list[tuple[str, Check]]:
        return [
            ("all k8s nodes to report", self._make_node_check(lambda node: True, "missing")),
            ("all control plane static pods to be running", self._check_static_pods),
            ("all control plane components to be ready", self._check_components),
            ("all k8s nodes to report ready", self._make_node_check(is_ready, "not ready")),
            ("kube-proxy to report ready", self._make_workload_check("daemonsets", "kube-proxy")),
            ("coredns to report ready", self._make_workload_check("deployments", "kube-dns")),
            (
                "all k8s nodes to report schedulable",
                self._make_node_check(_is_schedulable, "not schedulable"),
            ),
        ]

    async def _list_objects(self, plural: str, app: str = "") -> list[Any]:
        objects = (
            await self._machine.site.hooks.list_objects(self._machine, plural, NAMESPACE if app else "") or []
        )
        return [item for item in objects if not app or get_labels(item).get("k8s-app") == app]

    async def _check_pods_ready(self, app: str, expected: int) -> str:
        pods = [
            pod for pod in await self._list_objects("pods", app) if "deletionTimestamp" not in pod["metadata"]
        ]
        if unready_pods := [pod["metadata"]["name"] for pod in pods if not is_ready(pod)]:
            return f"some pods are not ready: [{' '.join(unready_pods)}]"
        return (
            ""
            if pods and len(pods) == expected
            else f"expected {expected} ready pods of {app}, got {len(pods)}"
        )

    def _make_workload_check(self, plural: str, app: str) -> Check:
        async def check(control_planes: list[MachineProtocol], workers: list[MachineProtocol]) -> str:
            # At most one workload matches. The check passes if it is not deployed.
            for workload in await self._list_objects(plural, app):
                expected = workload["spec"].get("replicas") or workload.get("status", {}).get(
                    "desiredNumberScheduled", 0
                )
                return await self._check_pods_ready(app, expected)
            return ""

        return check

    async def _check_components(
        self, control_planes: list[MachineProtocol], workers: list[MachineProtocol]
    ) -> str:
        problems = [await self._check_pods_ready(app, len(control_planes)) for app in CONTROL_PLANE_PODS]
        return next(filter(None, problems), "")

    async def _check_memory(
        self, control_planes: list[MachineProtocol], workers: list[MachineProtocol]
    ) -> str:
        for machines, minimum_mib in ((control_planes, MIN_MEMORY_MIB[0]), (workers, MIN_MEMORY_MIB[1])):
            for machine in machines:
                if (actual_mib := machine.hardware.memory_bytes // 2**20) < minimum_mib:
                    return (
                        f'node "{machine.hardware.address}" does not meet memory requirements: expected at least'
                        f" {minimum_mib} MiB, actual {actual_mib} MiB"
                    )
        return ""

    async def _check_disks(
        self, control_planes: list[MachineProtocol], workers: list[MachineProtocol]
    ) -> str:
        for machine in (*control_planes, *workers):
            volume = machine.store.specs(types.VOLUME_STATUS).get("EPHEMERAL")
            if volume is None or volume.size < MIN_EPHEMERAL_BYTES:
                return f'ephemeral partition for node "{machine.hardware.address}" is too small'
        return ""

    async def _check_diagnostics(
        self, control_planes: list[MachineProtocol], workers: list[MachineProtocol]
    ) -> str:
        affected_addresses = [
            machine.hardware.address
            for machine in (*control_planes, *workers)
            if machine.store.specs(types.DIAGNOSTIC)
        ]
        return f"active diagnostics: {', '.join(affected_addresses)}" if affected_addresses else ""

    def _make_node_check(self, predicate: Callable[[Any], bool], failure_label: str) -> Check:
        async def check(control_planes: list[MachineProtocol], workers: list[MachineProtocol]) -> str:
            nodes = await self._list_objects("nodes")
            passing_nodes = {node["metadata"]["name"] for node in nodes if predicate(node)}
            failing_nodes = [
                machine.hostname
                for machine in (*control_planes, *workers)
                if machine.hostname not in passing_nodes
            ]
            return f"some nodes are {failure_label}: [{' '.join(failing_nodes)}]" if failing_nodes else ""

        return check

    async def _check_static_pods(
        self, control_planes: list[MachineProtocol], workers: list[MachineProtocol]
    ) -> str:
        for machine in control_planes:
            if self._is_unreachable(machine) or len(machine.store.specs(types.STATIC_POD_STATUS)) < len(
                CONTROL_PLANE_PODS
            ):
                return f"missing static pods on node {machine.hardware.address}"
        return ""

    def _is_unreachable(self, machine: MachineProtocol) -> bool:
        return machine is not self._machine and not machine.site.can_connect(self._machine.name, machine.name)

    def _check_service(self, machines: list[MachineProtocol], service: str) -> str:
        for machine in machines:
            if self._is_unreachable(machine):
                return f"{machine.hardware.address}: no answer"
            status = machine.services.get(service)
            if status is None or status.state != "Running" or not status.healthy:
                return f"{machine.hardware.address}: service {service!r} is not healthy"
        return ""

    async def _fetch_etcd_members(self, machine: MachineProtocol) -> dict[str, str]:
        if self._is_unreachable(machine) or machine.etcd is None:
            raise EtcdUnavailable("no answer")
        return {member.name: member.peer_urls[0] for member in await machine.etcd.client().member_list()}

    async def _check_etcd_healthy(
        self, control_planes: list[MachineProtocol], workers: list[MachineProtocol]
    ) -> str:
        return self._check_service(control_planes, "etcd")

    async def _check_etcd_consistent(
        self, control_planes: list[MachineProtocol], workers: list[MachineProtocol]
    ) -> str:
        views = []
        for machine in control_planes:
            try:
                views.append(await self._fetch_etcd_members(machine))
            except (EtcdUnavailable, EtcdError, EtcdNotRunningError) as error:
                return f"{machine.hardware.address}: {error}"
        return "" if all(view == views[0] for view in views) else "etcd member lists differ"

    async def _check_etcd_members(
        self, control_planes: list[MachineProtocol], workers: list[MachineProtocol]
    ) -> str:
        try:
            members = set(await self._fetch_etcd_members(self._machine))
        except (EtcdUnavailable, EtcdError, EtcdNotRunningError) as error:
            return str(error)
        expected = {machine.name for machine in control_planes}
        return (
            ""
            if members == expected
            else f"members are {sorted(members)}, control planes are {sorted(expected)}"
        )

    async def _check_apid(self, control_planes: list[MachineProtocol], workers: list[MachineProtocol]) -> str:
        return self._check_service([*control_planes, *workers], "apid")

    async def _check_kubelet(
        self, control_planes: list[MachineProtocol], workers: list[MachineProtocol]
    ) -> str:
        return self._check_service([*control_planes, *workers], "kubelet")

    async def _check_booted(
        self, control_planes: list[MachineProtocol], workers: list[MachineProtocol]
    ) -> str:
        pending_addresses = [
            machine.hardware.address
            for machine in (*control_planes, *workers)
            if self._is_unreachable(machine) or machine.stage != "running"
        ]
        return f"{', '.join(pending_addresses)} not running yet" if pending_addresses else ""


def _is_schedulable(node: Any) -> bool:
    return not node["spec"].get("unschedulable")
