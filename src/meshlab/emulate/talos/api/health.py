"""The server-side cluster health checks behind ``talosctl health``."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial
from typing import Any

from meshlab.emulate.etcd.wire import EtcdError, EtcdUnavailable
from meshlab.emulate.kubernetes.objects.selectors import get_labels
from meshlab.emulate.kubernetes.system_manifests import CONTROL_PLANE_PODS, NAMESPACE
from meshlab.emulate.talos.api.errors import TalosRpcError
from meshlab.emulate.talos.api.tls import TalosCaller
from meshlab.emulate.talos.environment import MachineProtocol
from meshlab.emulate.talos.etcd import EtcdNotRunningError
from meshlab.live._generated import cluster_pb2
from meshlab.live.kubernetes import is_ready
from meshlab.live.talos import resources as types

pb: Any = cluster_pb2
POLL_S = 0.5
DEFAULT_WAIT_S = 300.0
MIN_MEMORY_MIB = (1698, 874)
"""For a control-plane node and a worker, respectively (``pkg/minimal``)."""
MIN_EPHEMERAL_BYTES = int(3.8 * 2**30)

Check = Callable[[], Awaitable[str]]
"""Returns a description of the problem, or an empty string if the check passes."""


class ClusterCalls:
    """``cluster.ClusterService``."""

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
        names = [[node.hardware.address for node in group] for group in (control_planes, workers)]
        yield pb.HealthCheckProgress(
            message=f"discovered nodes: {names[0]!r} (control plane), {names[1]!r} (worker)"
        )
        for title, check in await _HealthChecks(machine, control_planes, workers).list_checks():
            last_problem = ""
            while True:
                problem = await check()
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


class _HealthChecks:
    """The default checks of Talos (v1.13.9 ``pkg/cluster/check/default.go``), as one machine runs them."""

    def __init__(
        self, machine: MachineProtocol, control_planes: list[MachineProtocol], workers: list[MachineProtocol]
    ) -> None:
        self._machine = machine
        self._control_planes = control_planes
        self._workers = workers
        self._nodes = [*control_planes, *workers]

    async def list_checks(self) -> list[tuple[str, Check]]:
        """Return the title and function of each check, in order."""
        checks: list[tuple[str, Check]] = [
            ("etcd to be healthy", partial(self._check_service, self._control_planes, "etcd")),
            ("etcd members to be consistent across nodes", self._check_etcd_consistent),
            ("etcd members to be control plane nodes", self._check_etcd_members),
            ("apid to be ready", partial(self._check_service, self._nodes, "apid")),
            ("all nodes memory sizes", self._check_memory),
            ("all nodes disk sizes", self._check_disks),
            ("no diagnostics", self._check_diagnostics),
            ("kubelet to be healthy", partial(self._check_service, self._nodes, "kubelet")),
            ("all nodes to finish boot sequence", self._check_booted),
        ]

        if await self._machine.site.hooks.list_objects(self._machine, "nodes") is None:
            return checks
        return [
            *checks,
            ("all k8s nodes to report", partial(self._check_nodes, lambda node: True, "missing")),
            ("all control plane static pods to be running", self._check_static_pods),
            ("all control plane components to be ready", self._check_components),
            ("all k8s nodes to report ready", partial(self._check_nodes, is_ready, "not ready")),
            ("kube-proxy to report ready", partial(self._check_workload, "daemonsets", "kube-proxy")),
            ("coredns to report ready", partial(self._check_workload, "deployments", "kube-dns")),
            (
                "all k8s nodes to report schedulable",
                partial(self._check_nodes, _is_schedulable, "not schedulable"),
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

    async def _check_workload(self, plural: str, app: str) -> str:
        # At most one workload matches. The check passes if it is not deployed.
        for workload in await self._list_objects(plural, app):
            scheduled = workload.get("status", {}).get("desiredNumberScheduled", 0)
            return await self._check_pods_ready(app, workload["spec"].get("replicas") or scheduled)
        return ""

    async def _check_components(self) -> str:
        problems = [
            await self._check_pods_ready(app, len(self._control_planes)) for app in CONTROL_PLANE_PODS
        ]
        return next(filter(None, problems), "")

    async def _check_memory(self) -> str:
        for machines, minimum_mib in (
            (self._control_planes, MIN_MEMORY_MIB[0]),
            (self._workers, MIN_MEMORY_MIB[1]),
        ):
            for machine in machines:
                if (actual_mib := machine.hardware.memory_bytes // 2**20) < minimum_mib:
                    return (
                        f'node "{machine.hardware.address}" does not meet memory requirements: expected at least'
                        f" {minimum_mib} MiB, actual {actual_mib} MiB"
                    )
        return ""

    async def _check_disks(self) -> str:
        for machine in self._nodes:
            volume = machine.store.specs(types.VOLUME_STATUS).get("EPHEMERAL")
            if volume is None or volume.size < MIN_EPHEMERAL_BYTES:
                return f'ephemeral partition for node "{machine.hardware.address}" is too small'
        return ""

    async def _check_diagnostics(self) -> str:
        affected_addresses = [
            machine.hardware.address for machine in self._nodes if machine.store.specs(types.DIAGNOSTIC)
        ]
        return f"active diagnostics: {', '.join(affected_addresses)}" if affected_addresses else ""

    async def _check_nodes(self, predicate: Callable[[Any], bool], failure_label: str) -> str:
        passing = {node["metadata"]["name"] for node in await self._list_objects("nodes") if predicate(node)}
        failing = [machine.hostname for machine in self._nodes if machine.hostname not in passing]
        return f"some nodes are {failure_label}: [{' '.join(failing)}]" if failing else ""

    async def _check_static_pods(self) -> str:
        for machine in self._control_planes:
            if self._is_unreachable(machine) or len(machine.store.specs(types.STATIC_POD_STATUS)) < len(
                CONTROL_PLANE_PODS
            ):
                return f"missing static pods on node {machine.hardware.address}"
        return ""

    def _is_unreachable(self, machine: MachineProtocol) -> bool:
        return machine is not self._machine and not machine.site.can_connect(self._machine.name, machine.name)

    async def _check_service(self, machines: list[MachineProtocol], service: str) -> str:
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

    async def _check_etcd_consistent(self) -> str:
        views = []
        for machine in self._control_planes:
            try:
                views.append(await self._fetch_etcd_members(machine))
            except (EtcdUnavailable, EtcdError, EtcdNotRunningError) as error:
                return f"{machine.hardware.address}: {error}"
        return "" if all(view == views[0] for view in views) else "etcd member lists differ"

    async def _check_etcd_members(self) -> str:
        try:
            members = set(await self._fetch_etcd_members(self._machine))
        except (EtcdUnavailable, EtcdError, EtcdNotRunningError) as error:
            return str(error)
        expected = {machine.name for machine in self._control_planes}
        return (
            ""
            if members == expected
            else f"members are {sorted(members)}, control planes are {sorted(expected)}"
        )

    async def _check_booted(self) -> str:
        pending_addresses = [
            machine.hardware.address
            for machine in self._nodes
            if self._is_unreachable(machine) or machine.stage != "running"
        ]
        return f"{', '.join(pending_addresses)} not running yet" if pending_addresses else ""


def _is_schedulable(node: Any) -> bool:
    return not node["spec"].get("unschedulable")
