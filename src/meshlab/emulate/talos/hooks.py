"""Start and stop the etcd members, control-plane components and kubelets of emulated machines."""

import asyncio
import contextlib
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any

from meshlab.emulate.etcd.client import EtcdClient
from meshlab.emulate.etcd.member import EtcdMember
from meshlab.emulate.kubernetes.client.client import KubeClient, KubeError
from meshlab.emulate.kubernetes.control_plane import (
    API_PORT,
    ApiServerComponent,
    ControlPlane,
    ControlPlaneComponent,
    create_emulated_managers,
)
from meshlab.emulate.kubernetes.node.in_cluster import InClusterProxy
from meshlab.emulate.kubernetes.node.kubelet import KUBELET_PORT, Kubelet, NodeFacts
from meshlab.emulate.kubernetes.node.kubelet_server import KubeletTls
from meshlab.emulate.kubernetes.node.pod_network import PodNetwork
from meshlab.emulate.kubernetes.objects.resources import get_resource
from meshlab.emulate.kubernetes.objects.status import Object
from meshlab.emulate.kubernetes.server.apiserver import ApiServer, ServingTls
from meshlab.emulate.kubernetes.server.credentials import (
    ClientKeyPair,
    ControlPlaneTls,
    create_client_context,
)
from meshlab.emulate.kubernetes.storage.etcd_store import EtcdStorage
from meshlab.emulate.kubernetes.system_manifests import (
    build_bootstrap_manifests,
    build_static_pods,
    create_missing_objects,
)
from meshlab.emulate.kubernetes.upstream import server as upstream_server
from meshlab.emulate.kubernetes.upstream.managers import (
    MANAGER,
    SCHEDULER,
    ManagerProcesses,
    find_manager_binaries,
)
from meshlab.emulate.kubernetes.upstream.server import ApiServerProcess, EtcdAccess
from meshlab.emulate.kubernetes.upstream.static_pod import StaticPod
from meshlab.emulate.network.addresses import loopback
from meshlab.emulate.network.emulated_network import EmulatedNetwork
from meshlab.emulate.pods.pods import LocalPodRuntime
from meshlab.emulate.processes.processes import ProcessTable
from meshlab.emulate.processes.tasks import cancel_and_wait
from meshlab.emulate.talos import pki as machine_pki
from meshlab.emulate.talos.environment import MachineProcess, MachineProtocol, Site
from meshlab.emulate.talos.node_apply import NodeApplyController, NodeSpec
from meshlab.emulate.talos.node_facts import build_node_facts, to_host_path
from meshlab.live.talos import pki
from meshlab.live.talos.config_schema.minors import get_minor
from meshlab.live.talos.pki import CertificateAndKey
from meshlab.model.components import Networks

SHUTDOWN_GRACE_S = 5.0
"""The pods' grace period during a graceful machine shutdown (30 s in Talos)."""
_CORDON_STAGES = ("shutting down", "resetting")
"""The stages in which Talos cordons its node (v1.13.9 ``controllers/k8s/node_cordoned_spec.go``); not a reboot."""


class ClusterHooks:
    """The `MachineHooks` implementation shared by all machines of an emulated cluster.

    Parameters
    ----------
    service_network
        The cluster's service CIDR.
    cores
        CPU cores by machine name.
    extra_manifests
        Objects that control-plane nodes create in kube-system in addition to those of Talos.

    Attributes
    ----------
    api_server
        The implementation in use: ``kube-apiserver`` with its version, or ``stand-in`` for the emulator.
    controller_manager, scheduler
        As for `api_server`. Real binaries run only with a real API server of the same minor version.
    """

    def __init__(
        self,
        network: EmulatedNetwork,
        processes: ProcessTable,
        pods: LocalPodRuntime,
        *,
        service_network: str = "10.96.0.0/12",
        cores: Mapping[str, int] | None = None,
        extra_manifests: Sequence[Object] = (),
    ) -> None:
        self._extra_manifests = extra_manifests
        self._network = network
        self._processes = processes
        self._pods = pods
        self._service_network = service_network
        self._cores = dict(cores or {})
        self._members: dict[str, EtcdMember] = {}
        self._clients: dict[str, EtcdClient] = {}
        self._control_planes: dict[str, ControlPlane] = {}
        self._static_pods: dict[str, list[Object]] = {}
        self._manifest_tasks: dict[str, asyncio.Task[None]] = {}
        self._kubelets: dict[str, Kubelet] = {}
        self._in_cluster_proxies: dict[str, InClusterProxy] = {}
        self._pod_networks: dict[str, PodNetwork] = {}
        self._node_controllers: dict[str, NodeApplyController] = {}
        self._node_certificates: dict[str, CertificateAndKey] = {}
        # Choose once, because real and emulated servers store objects in etcd in different formats.
        self._real_api_server = upstream_server.find_api_server_binary()
        self._real_managers = find_manager_binaries(self._real_api_server)
        self.api_server = upstream_server.describe_program(self._real_api_server)
        self.controller_manager = upstream_server.describe_program(self._real_managers.get(MANAGER))
        self.scheduler = upstream_server.describe_program(self._real_managers.get(SCHEDULER))
        self.site: Site | None = None

    # --- etcd

    async def start_etcd(self, machine: MachineProtocol, bootstrap: bool) -> None:
        assert machine.etcd is not None
        tls = machine_pki.write_etcd_tls(machine, machine.disk.state / "etcd-tls")
        member = EtcdMember(
            machine.name,
            machine.hardware.address,
            data_dir=machine.etcd.data_dir,
            client_tls=tls,
            peer_tls=tls,
            processes=self._processes,
            network=self._network,
            log=self.get_etcd_log_path(machine),
            flags=machine.etcd.flags,
            http_port=get_minor(machine.talos_version).etcd_http_port,
        )
        self._members[machine.name] = member
        cluster = machine.etcd.initial_cluster or {machine.name: member.peer_url}
        await member.start(cluster, state="new" if bootstrap else "existing")
        self._clients[machine.name] = member.client(loopback(machine.hardware.address))

    async def stop_etcd(self, machine: MachineProtocol, wipe: bool) -> None:
        client = self._clients.pop(machine.name, None)
        if client is not None:
            await client.close()
        member = self._members.pop(machine.name, None)
        if member is None:
            return
        if machine.powered:
            await member.stop()
        else:
            await member.kill()
        if wipe:
            member.wipe()

    async def set_etcd_metrics_enabled(self, machine: MachineProtocol, enabled: bool) -> None:
        """Enable or disable etcd's metrics endpoint. Restarting etcd enables it again."""
        if (member := self._members.get(machine.name)) is not None:
            await member.set_metrics_exposed(enabled)

    def has_etcd_exited(self, machine: MachineProtocol) -> bool:
        member = self._members.get(machine.name)
        return member is not None and not member.running

    def get_etcd_client(self, machine: MachineProtocol) -> EtcdClient | None:
        return self._clients.get(machine.name)

    def get_etcd_log_path(self, machine: MachineProtocol) -> Path:
        """Return the path of the etcd log, which is wiped with the machine's disk."""
        return to_host_path(machine, "/var/log") / "etcd.log"

    def get_service_log_path(self, machine: MachineProtocol, service: str) -> Path | None:
        """Return the log file for etcd, and None for any other service."""
        return self.get_etcd_log_path(machine) if service == "etcd" else None

    # --- control plane

    async def start_control_plane(self, machine: MachineProtocol) -> None:
        tls = self._build_control_plane_tls(machine)
        server = self._create_api_server(machine, tls.serving)
        control_plane = ControlPlane(
            machine.name, server, self._create_managers(machine, server, tls), self._network
        )
        self._control_planes[machine.name] = control_plane
        await control_plane.start()
        assert machine.config is not None
        self._static_pods[machine.name] = build_static_pods(machine.config)
        create_manifests = create_missing_objects(
            self.create_admin_client(machine),
            [*build_bootstrap_manifests(machine.config), *self._extra_manifests],
        )
        self._manifest_tasks[machine.name] = asyncio.create_task(
            create_manifests, name=f"manifests of {machine.name}"
        )

    def _create_api_server(self, machine: MachineProtocol, tls: ServingTls) -> ApiServerComponent:
        """Create an API server backed by the local etcd member. Use the real binary if available."""
        member = self._members[machine.name]
        address = machine.hardware.address
        if self._real_api_server is not None:
            assert machine.config is not None
            files = member.client_tls
            return ApiServerProcess(
                EtcdAccess(member.client_url, files.ca, files.cert, files.key),
                tls,
                self._create_static_pod(machine, "kube-apiserver"),
                advertise=address,
                service_network=self._service_network,
                front_proxy_ca=(machine.config.certificate("cluster.aggregatorCA") or "").encode(),
            )
        return ApiServer(
            EtcdStorage(member.client(loopback(address))),
            tls,
            advertise=address,
            endpoints=[peer.hardware.address for peer in self._list_control_planes(machine)],
            service_network=self._service_network,
            fault_injector=machine.site.api_faults,
        )

    def _create_managers(
        self, machine: MachineProtocol, server: ApiServerComponent, tls: ControlPlaneTls
    ) -> ControlPlaneComponent:
        """Create the controller manager and scheduler. Use the real binaries if available."""
        if not self._real_managers:
            return create_emulated_managers(machine.name, machine.hardware.address, tls)
        config = machine.config
        assert config is not None and isinstance(server, ApiServerProcess)
        signer = config.get_ca("cluster.ca")
        assert signer is not None
        return ManagerProcesses(
            self._real_managers,
            partial(self._create_static_pod, machine),
            server,
            tls,
            _encode_pair(signer),
            pod_network=",".join(config.get_value("cluster.network.podSubnets") or [Networks().pods]),
            service_network=self._service_network,
        )

    def _create_static_pod(self, machine: MachineProtocol, program: str) -> StaticPod:
        return StaticPod(
            self._processes,
            f"{program}-{machine.name}",
            machine.disk.state / program,
            machine=machine.name,
            hostname=machine.hostname,
            log=to_host_path(machine, "/var/log") / f"{program}.log",
        )

    async def stop_control_plane(self, machine: MachineProtocol) -> None:
        control_plane = self._control_planes.pop(machine.name, None)
        self._static_pods.pop(machine.name, None)
        await cancel_and_wait(self._manifest_tasks.pop(machine.name, None))
        if control_plane is not None:
            await (control_plane.stop() if machine.powered else control_plane.kill())

    async def list_objects(
        self, machine: MachineProtocol, plural: str, namespace: str = ""
    ) -> list[dict[str, Any]] | None:
        """List Kubernetes objects from a control-plane node. Return an empty list if the request fails."""
        client = self.create_admin_client(machine)
        try:
            return list((await client.list(get_resource(plural), namespace))["items"])
        except KubeError:
            return []
        finally:
            await client.close()

    async def delete_node(self, machine: MachineProtocol) -> None:
        """Delete a machine's Node object as an administrator."""
        client = self.create_admin_client(machine)
        try:
            await client.delete(get_resource("nodes"), "", machine.hostname)
        finally:
            await client.close()

    def api_servers(self) -> tuple[str, ...]:
        """Return the names of the machines that run an API server."""
        return tuple(sorted(self._control_planes))

    def _list_control_planes(self, machine: MachineProtocol) -> list[MachineProtocol]:
        """Return the control-plane nodes of a machine's cluster, sorted by name."""
        assert self.site is not None
        cluster_id = machine.config.cluster_id if machine.config else ""
        members = (
            peer
            for peer in self.site.machines.values()
            if peer.config and peer.config.cluster_id == cluster_id
        )
        return sorted(
            (peer for peer in members if peer.config and peer.config.is_control_plane),
            key=lambda peer: peer.name,
        )

    def _build_control_plane_tls(self, machine: MachineProtocol) -> ControlPlaneTls:
        assert machine.config is not None

        def issue_client_pair(user: str, *groups: str) -> ClientKeyPair:
            return _encode_pair(
                machine_pki.issue_kubernetes_certificate(machine, user, list(groups), "client")
            )

        manager = f"system:{MANAGER}"
        scheduler = f"system:{SCHEDULER}"
        return ControlPlaneTls(
            self._build_serving_tls(machine),
            (machine.config.certificate("cluster.ca") or "").encode(),
            # Emulated controllers share one user, which needs the permissions of all their service accounts.
            issue_client_pair(manager, manager if self._real_managers else "system:masters"),
            issue_client_pair(scheduler, scheduler),
        )

    def _build_serving_tls(self, machine: MachineProtocol) -> ServingTls:
        config = machine.config
        assert config is not None
        names, _ = machine_pki.split_sans(
            [str(name) for name in config.get_value("cluster.apiServer.certSANs") or []]
        )
        names = [
            *names,
            machine.hostname,
            "kubernetes",
            "kubernetes.default",
            "kubernetes.default.svc",
            "localhost",
        ]
        serving_certificate = machine_pki.issue_kubernetes_certificate(
            machine, "kube-apiserver", [], "server", names=tuple(names)
        )
        kubelet = machine_pki.issue_kubernetes_certificate(
            machine, "apiserver-kubelet-client", ["system:masters"], "client"
        )
        signing_key = config.pem_secret("cluster.serviceAccount.key")
        assert signing_key is not None
        return ServingTls(
            certificate=serving_certificate.certificate.encode(),
            key=serving_certificate.key.reveal().encode(),
            client_ca=self._get_ca_bundle(machine),
            service_account_key=signing_key.reveal().encode(),
            kubelet_certificate=kubelet.certificate.encode(),
            kubelet_key=kubelet.key.reveal().encode(),
        )

    def _get_ca_bundle(self, machine: MachineProtocol) -> bytes:
        assert machine.config is not None
        return machine.config.get_trusted_cas("cluster").encode()

    def _create_kube_client(
        self, machine: MachineProtocol, user: str, certificate: CertificateAndKey
    ) -> KubeClient:
        """Create a client that connects from the machine's address and may use any control-plane node."""
        urls = [
            f"https://{loopback(peer.hardware.address)}:{API_PORT}"
            for peer in self._list_control_planes(machine)
        ]
        context = create_client_context(self._get_ca_bundle(machine), _encode_pair(certificate))
        return KubeClient(urls, context, local_addr=loopback(machine.hardware.address), agent=user)

    def create_admin_client(self, machine: MachineProtocol) -> KubeClient:
        """Create a cluster-admin client on a machine. The caller must close it."""
        certificate = machine_pki.issue_kubernetes_certificate(
            self._find_issuer(machine), "admin", ["system:masters"], "client"
        )
        return self._create_kube_client(machine, "admin", certificate)

    # --- kubelet

    async def start_kubelet(self, machine: MachineProtocol) -> None:
        await self._wait_for_issuer(machine)
        assert machine.config is not None
        if machine.name not in self._in_cluster_proxies:
            self._in_cluster_proxies[machine.name] = InClusterProxy(
                machine.name,
                self._pods,
                lambda: self.create_admin_client(machine),
                lambda: self._build_serving_tls(self._find_issuer(machine)).create_serving_context(),
            )
        user, certificate = self._ensure_node_certificate(machine)
        kubelet = Kubelet(
            self._build_node_facts(machine),
            self._create_kube_client(machine, user, certificate),
            self._pods,
            lambda path: to_host_path(machine, path),
            self._build_kubelet_tls(machine),
            fault_injector=machine.site.api_faults,
            get_static_pods=lambda: self._static_pods.get(machine.name, ()),
            network=self._ensure_pod_network(machine),
        )
        self._kubelets[machine.name] = kubelet
        await kubelet.start()
        await self._network.expose(machine.name, KUBELET_PORT, ("127.0.0.1", kubelet.port))
        if machine.config.is_control_plane:
            user = "admin"
            certificate = machine_pki.issue_kubernetes_certificate(
                machine, user, ["system:masters"], "client"
            )
        spec = NodeSpec.from_config(machine.config)
        client = self._create_kube_client(machine, user, certificate)
        controller = NodeApplyController(client, machine.hostname, spec, machine.kernel.write)
        self._node_controllers[machine.name] = controller
        controller.start()

    def _ensure_pod_network(self, machine: MachineProtocol) -> PodNetwork:
        """Return the machine's pod network, creating it if needed. It survives kubelet restarts."""
        if machine.name not in self._pod_networks:
            folder = to_host_path(machine, "/etc/cni/net.d")
            create_admin_client = partial(self.create_admin_client, machine)
            pod_network = PodNetwork(
                machine.name, self._pods, folder, create_admin_client, partial(machine.set_node_ready, True)
            )
            self._pod_networks[machine.name] = pod_network
            self._network.filters[machine.name] = pod_network.admits
            machine.set_node_ready(pod_network.configured)
        return self._pod_networks[machine.name]

    def _ensure_node_certificate(self, machine: MachineProtocol) -> tuple[str, CertificateAndKey]:
        """Return the kubelet's user name and certificate. Reissue the certificate if its CA is no longer trusted.

        Source: v1.13.9 ``controllers/k8s/kubelet_service.go``, refreshKubeletCerts.
        """
        user = f"system:node:{machine.hostname}"
        certificate = self._node_certificates.get(user)
        if certificate is None or not pki.is_issued_by(
            certificate.certificate, self._get_ca_bundle(machine).decode()
        ):
            certificate = machine_pki.issue_kubernetes_certificate(
                self._find_issuer(machine), user, ["system:nodes"], "client"
            )
            self._node_certificates[user] = certificate
        return user, certificate

    async def restart_kubelet(self, machine: MachineProtocol) -> None:
        """Restart the kubelet without stopping its pods."""
        await self.stop_kubelet_only(machine)
        await self.start_kubelet(machine)

    def list_processes(self, machine: MachineProtocol) -> list[MachineProcess]:
        """Return the machine's etcd and container processes."""
        pids = {child.name: child.pid for child in self._processes.running(machine.name)}
        member = self._members.get(machine.name)
        processes = []
        if member and member.process_name in pids:
            processes.append(MachineProcess("etcd", pids[member.process_name]))
        for exited in (False, True):
            for pod, container in self._pods.containers(machine.name, exited=exited):
                pid = pids.get(container.process_name, 0)
                processes.append(
                    MachineProcess(container.name, pid, pod, container.image, container.log, exited)
                )
        return processes

    def _build_node_facts(self, machine: MachineProtocol) -> NodeFacts:
        return build_node_facts(machine, self._cores.get(machine.name) or 4)

    def sync_node(self, machine: MachineProtocol) -> None:
        """Update the Node's labels, taints and version from the machine configuration."""
        kubelet = self._kubelets.get(machine.name)
        controller = self._node_controllers.get(machine.name)
        if kubelet is not None:
            kubelet.update_facts(self._build_node_facts(machine))
        if controller is not None and machine.config is not None:
            controller.set_spec(
                NodeSpec.from_config(machine.config, cordoned=machine.stage in _CORDON_STAGES)
            )

    async def stop_kubelet_only(self, machine: MachineProtocol) -> bool:
        """Stop the kubelet but not its pods. Return False if it was not running."""
        kubelet = self._kubelets.pop(machine.name, None)
        if kubelet is None:
            return False
        if (controller := self._node_controllers.pop(machine.name, None)) is not None:
            await controller.stop()
        await kubelet.stop()
        await self._network.withdraw(machine.name, KUBELET_PORT)
        return True

    async def stop_kubelet(self, machine: MachineProtocol) -> None:
        if (proxy := self._in_cluster_proxies.pop(machine.name, None)) is not None:
            await proxy.close()
        if (pod_network := self._pod_networks.pop(machine.name, None)) is not None:
            del self._network.filters[machine.name]
            await pod_network.close()
        if await self.stop_kubelet_only(machine) and machine.powered:
            pods = self._pods.running(machine.name)
            await asyncio.gather(*(self._pods.stop(machine.name, key, SHUTDOWN_GRACE_S) for key in pods))

    async def _wait_for_issuer(self, machine: MachineProtocol) -> None:
        """Wait until a control-plane node is configured and can sign the kubelet's certificate."""
        while not self._list_control_planes(machine):  # noqa: ASYNC110 - polls external state
            await asyncio.sleep(machine.site.timings.trustd_retry_s)

    def _build_kubelet_tls(self, machine: MachineProtocol) -> KubeletTls:
        issuer = self._find_issuer(machine)
        pair = machine_pki.issue_kubernetes_certificate(
            issuer, f"system:node:{machine.hostname}", ["system:nodes"], "server", names=(machine.hostname,)
        )
        return KubeletTls(pair.certificate.encode(), pair.key.reveal().encode(), self._get_ca_bundle(machine))

    def _find_issuer(self, machine: MachineProtocol) -> MachineProtocol:
        """Return the machine itself if it is a control-plane node, otherwise its cluster's first one."""
        is_control_plane = machine.config is not None and machine.config.is_control_plane
        return machine if is_control_plane else self._list_control_planes(machine)[0]

    # --- power

    async def power_lost(self, machine: MachineProtocol) -> None:
        """Disconnect a machine, then kill its processes, so that peers do not see connections close."""
        self._network.power(machine.name, False)
        await self.stop_kubelet(machine)  # first, or it would query pods that no longer exist
        await self._pods.lose_power(machine.name)  # before the kill below, to prevent restarts
        await self.stop_control_plane(machine)  # likewise
        for child in self._processes.running(machine.name):
            with contextlib.suppress(ProcessLookupError):
                await self._processes.kill(child.name)


def _encode_pair(certificate: CertificateAndKey) -> ClientKeyPair:
    return ClientKeyPair(certificate.certificate.encode(), certificate.key.reveal().encode())
