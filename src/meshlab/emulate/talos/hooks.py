"""Start and stop the etcd members, control-plane components and kubelets of emulated machines."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from meshlab.emulate.etcd.client import EtcdClient
from meshlab.emulate.etcd.member import EtcdMember
from meshlab.emulate.kubernetes.client.client import KubeClient, KubeError
from meshlab.emulate.kubernetes.control_plane import (
    API_PORT,
    ControlPlane,
    Programs,
    Server,
    emulated_managers,
)
from meshlab.emulate.kubernetes.node.in_cluster import InCluster
from meshlab.emulate.kubernetes.node.kubelet import Kubelet, NodeFacts
from meshlab.emulate.kubernetes.node.pod_network import PodNetwork
from meshlab.emulate.kubernetes.node.serving import KubeletTls
from meshlab.emulate.kubernetes.objects.resources import resource_named
from meshlab.emulate.kubernetes.objects.status import Object
from meshlab.emulate.kubernetes.own_objects import make_missing, manifests, static_pods
from meshlab.emulate.kubernetes.server.apiserver import ApiServer, ServingTls
from meshlab.emulate.kubernetes.server.credentials import ControlPlaneTls, Pair, client_context
from meshlab.emulate.kubernetes.storage.etcd_store import EtcdStorage
from meshlab.emulate.kubernetes.upstream import server as real
from meshlab.emulate.kubernetes.upstream.managers import MANAGER, SCHEDULER, ManagerProcesses, beside
from meshlab.emulate.kubernetes.upstream.server import ApiServerProcess, EtcdAccess
from meshlab.emulate.kubernetes.upstream.static_pod import StaticPod
from meshlab.emulate.network.addresses import loopback
from meshlab.emulate.network.fabric import Fabric
from meshlab.emulate.pods.pods import Pods
from meshlab.emulate.processes.processes import ProcessTable
from meshlab.emulate.processes.tasks import end
from meshlab.emulate.talos import pki as machine_pki
from meshlab.emulate.talos.environment import Running
from meshlab.emulate.talos.node_apply import NodeApply, NodeSpec
from meshlab.emulate.talos.node_facts import folder_of, node_facts
from meshlab.live.talos import pki
from meshlab.live.talos.pki import CertificateAndKey
from meshlab.model.components import Networks

if TYPE_CHECKING:
    from meshlab.emulate.talos.environment import Host, Site

KUBELET_PORT = 10250
SHUTDOWN_GRACE_S = 5.0
"""The pods' grace period during a graceful machine shutdown (30 s in Talos)."""
_LEAVING = ("shutting down", "resetting")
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
        fabric: Fabric,
        processes: ProcessTable,
        pods: Pods,
        *,
        service_network: str = "10.96.0.0/12",
        cores: Mapping[str, int] | None = None,
        extra_manifests: Sequence[Object] = (),
    ) -> None:
        self._extra_manifests = extra_manifests
        self._fabric = fabric
        self._processes = processes
        self._pods = pods
        self._service_network = service_network
        self._cores = dict(cores or {})
        self._members: dict[str, EtcdMember] = {}
        self._clients: dict[str, EtcdClient] = {}
        self._control_planes: dict[str, ControlPlane] = {}
        self._static: dict[str, list[Object]] = {}
        self._making: dict[str, asyncio.Task[None]] = {}
        self._kubelets: dict[str, Kubelet] = {}
        self._in_cluster: dict[str, InCluster] = {}
        self._networks: dict[str, PodNetwork] = {}
        self._node_settings: dict[str, NodeApply] = {}
        self._node_certificates: dict[str, CertificateAndKey] = {}
        self._real = real.available()  # chosen once: real and emulated servers use different etcd formats
        self._real_managers = beside(self._real)
        self.api_server = real.described(self._real)
        self.controller_manager = real.described(self._real_managers.get(MANAGER))
        self.scheduler = real.described(self._real_managers.get(SCHEDULER))
        self.site: Site | None = None

    # --- etcd

    async def start_etcd(self, machine: Host, bootstrap: bool) -> None:
        assert machine.etcd is not None
        tls = machine_pki.etcd_tls(machine, machine.disk.state / "etcd-tls")
        member = EtcdMember(
            machine.name,
            machine.hardware.address,
            data_dir=machine.etcd.data_dir,
            client_tls=tls,
            peer_tls=tls,
            processes=self._processes,
            fabric=self._fabric,
            log=self.etcd_log(machine),
            flags=machine.etcd.flags,
        )
        self._members[machine.name] = member
        cluster = machine.etcd.initial_cluster or {machine.name: member.peer_url}
        await member.start(cluster, state="new" if bootstrap else "existing")
        self._clients[machine.name] = member.client(loopback(machine.hardware.address))

    async def stop_etcd(self, machine: Host, wipe: bool) -> None:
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

    async def offer_etcd_metrics(self, machine: Host, offered: bool) -> None:
        """Enable or disable etcd's metrics endpoint. Restarting etcd enables it again."""
        if (member := self._members.get(machine.name)) is not None:
            await member.offer_metrics(offered)

    def etcd_ended(self, machine: Host) -> bool:
        member = self._members.get(machine.name)
        return member is not None and not member.running

    def etcd(self, machine: Host) -> EtcdClient | None:
        return self._clients.get(machine.name)

    def etcd_log(self, machine: Host) -> Path:
        """Return the path of the etcd log, which is wiped with the machine's disk."""
        return folder_of(machine, "/var/log") / "etcd.log"

    def service_log(self, machine: Host, service: str) -> Path | None:
        """Return the log file for etcd, and None for any other service."""
        return self.etcd_log(machine) if service == "etcd" else None

    # --- control plane

    async def start_control_plane(self, machine: Host) -> None:
        tls = self._control_plane_tls(machine)
        server = self._api_server(machine, tls.serving)
        control_plane = ControlPlane(machine.name, server, self._managers(machine, server, tls), self._fabric)
        self._control_planes[machine.name] = control_plane
        await control_plane.start()
        assert machine.config is not None
        self._static[machine.name] = static_pods(machine.config)
        create_manifests = make_missing(
            self.admin(machine), [*manifests(machine.config), *self._extra_manifests]
        )
        self._making[machine.name] = asyncio.create_task(
            create_manifests, name=f"manifests of {machine.name}"
        )

    def _api_server(self, machine: Host, tls: ServingTls) -> Server:
        """Create an API server backed by the local etcd member. Use the real binary if available."""
        member = self._members[machine.name]
        address = machine.hardware.address
        if self._real is not None:
            assert machine.config is not None
            files = member.client_tls
            return ApiServerProcess(
                EtcdAccess(member.client_url, files.ca, files.cert, files.key),
                tls,
                self._static_pod(machine, "kube-apiserver"),
                advertise=address,
                service_network=self._service_network,
                front_proxy_ca=(machine.config.certificate("cluster.aggregatorCA") or "").encode(),
            )
        return ApiServer(
            EtcdStorage(member.client(loopback(address))),
            tls,
            advertise=address,
            endpoints=[peer.hardware.address for peer in self._control_plane_machines(machine)],
            service_network=self._service_network,
            weather=machine.site.weather,
        )

    def _managers(self, machine: Host, server: Server, tls: ControlPlaneTls) -> Programs:
        """Create the controller manager and scheduler. Use the real binaries if available."""
        if not self._real_managers:
            return emulated_managers(machine.name, machine.hardware.address, tls)
        config = machine.config
        assert config is not None and isinstance(server, ApiServerProcess)
        signer = config.authority("cluster.ca")
        assert signer is not None
        return ManagerProcesses(
            self._real_managers,
            partial(self._static_pod, machine),
            server,
            tls,
            _pair(signer),
            pod_network=",".join(config.at("cluster.network.podSubnets") or [Networks().pods]),
            service_network=self._service_network,
        )

    def _static_pod(self, machine: Host, program: str) -> StaticPod:
        return StaticPod(
            self._processes,
            f"{program}-{machine.name}",
            machine.disk.state / program,
            machine=machine.name,
            hostname=machine.hostname,
            log=folder_of(machine, "/var/log") / f"{program}.log",
        )

    async def stop_control_plane(self, machine: Host) -> None:
        plane = self._control_planes.pop(machine.name, None)
        self._static.pop(machine.name, None)
        await end(self._making.pop(machine.name, None))
        if plane is not None:
            await (plane.stop() if machine.powered else plane.kill())

    async def listed(self, machine: Host, plural: str, namespace: str = "") -> list[dict[str, Any]] | None:
        """List Kubernetes objects from a control-plane node. Return an empty list if the request fails."""
        client = self.admin(machine)
        try:
            return list((await client.list(resource_named(plural), namespace))["items"])
        except KubeError:
            return []
        finally:
            await client.close()

    async def delete_node(self, machine: Host) -> None:
        """Delete a machine's Node object as an administrator."""
        client = self.admin(machine)
        try:
            await client.delete(resource_named("nodes"), "", machine.hostname)
        finally:
            await client.close()

    def api_servers(self) -> tuple[str, ...]:
        """Return the names of the machines that run an API server."""
        return tuple(sorted(self._control_planes))

    def _control_plane_machines(self, machine: Host) -> list[Host]:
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

    def _control_plane_tls(self, machine: Host) -> ControlPlaneTls:
        assert machine.config is not None

        def issue_client_pair(user: str, *groups: str) -> Pair:
            return _pair(machine_pki.kubernetes_certificate(machine, user, list(groups), "client"))

        manager = f"system:{MANAGER}"
        scheduler = f"system:{SCHEDULER}"
        return ControlPlaneTls(
            self._serving_tls(machine),
            (machine.config.certificate("cluster.ca") or "").encode(),
            # Emulated controllers share one user, which needs the permissions of all their service accounts.
            issue_client_pair(manager, manager if self._real_managers else "system:masters"),
            issue_client_pair(scheduler, scheduler),
        )

    def _serving_tls(self, machine: Host) -> ServingTls:
        config = machine.config
        assert config is not None
        names, _ = machine_pki.names_and_addresses(
            [str(name) for name in config.at("cluster.apiServer.certSANs") or []]
        )
        names = [
            *names,
            machine.hostname,
            "kubernetes",
            "kubernetes.default",
            "kubernetes.default.svc",
            "localhost",
        ]
        serving = machine_pki.kubernetes_certificate(
            machine, "kube-apiserver", [], "server", names=tuple(names)
        )
        kubelet = machine_pki.kubernetes_certificate(
            machine, "apiserver-kubelet-client", ["system:masters"], "client"
        )
        signing_key = config.pem_secret("cluster.serviceAccount.key")
        assert signing_key is not None
        return ServingTls(
            certificate=serving.certificate.encode(),
            key=serving.key.reveal().encode(),
            client_ca=self._trusted(machine),
            service_account_key=signing_key.reveal().encode(),
            kubelet_certificate=kubelet.certificate.encode(),
            kubelet_key=kubelet.key.reveal().encode(),
        )

    def _trusted(self, machine: Host) -> bytes:
        assert machine.config is not None
        return machine.config.trusted("cluster").encode()

    def _kube_client(self, machine: Host, user: str, issued: CertificateAndKey) -> KubeClient:
        """Create a client that connects from the machine's address and may use any control-plane node."""
        urls = [
            f"https://{loopback(peer.hardware.address)}:{API_PORT}"
            for peer in self._control_plane_machines(machine)
        ]
        context = client_context(self._trusted(machine), _pair(issued))
        return KubeClient(urls, context, local_addr=loopback(machine.hardware.address), agent=user)

    def admin(self, machine: Host) -> KubeClient:
        """Create a cluster-admin client on a machine. The caller must close it."""
        certificate = machine_pki.kubernetes_certificate(
            self._issuer(machine), "admin", ["system:masters"], "client"
        )
        return self._kube_client(machine, "admin", certificate)

    # --- kubelet

    async def start_kubelet(self, machine: Host) -> None:
        await self._signer_known(machine)
        assert machine.config is not None
        if machine.name not in self._in_cluster:
            self._in_cluster[machine.name] = InCluster(
                machine.name,
                self._pods,
                lambda: self.admin(machine),
                lambda: self._serving_tls(self._issuer(machine)).serving_context(),
            )
        user, certificate = self._node_certificate(machine)
        kubelet = Kubelet(
            self._node_facts(machine),
            self._kube_client(machine, user, certificate),
            self._pods,
            lambda path: folder_of(machine, path),
            self._kubelet_tls(machine),
            weather=machine.site.weather,
            static=lambda: self._static.get(machine.name, ()),
            network=self._network(machine),
        )
        self._kubelets[machine.name] = kubelet
        await kubelet.start()
        await self._fabric.expose(machine.name, KUBELET_PORT, ("127.0.0.1", kubelet.port))
        if machine.config.is_control_plane:
            user = "admin"
            certificate = machine_pki.kubernetes_certificate(machine, user, ["system:masters"], "client")
        spec = NodeSpec.of(machine.config)
        client = self._kube_client(machine, user, certificate)
        controller = NodeApply(client, machine.hostname, spec, machine.kernel.write)
        self._node_settings[machine.name] = controller
        controller.start()

    def _network(self, machine: Host) -> PodNetwork:
        """Return the machine's pod network, creating it if needed. It survives kubelet restarts."""
        if machine.name not in self._networks:
            folder = folder_of(machine, "/etc/cni/net.d")
            admin = partial(self.admin, machine)
            network = PodNetwork(machine.name, self._pods, folder, admin, partial(machine.node_is, True))
            self._networks[machine.name] = network
            self._fabric.filters[machine.name] = network.admits
            machine.node_is(network.configured)
        return self._networks[machine.name]

    def _node_certificate(self, machine: Host) -> tuple[str, CertificateAndKey]:
        """Return the kubelet's user name and certificate. Reissue the certificate if its CA is no longer trusted.

        Source: v1.13.9 ``controllers/k8s/kubelet_service.go``, refreshKubeletCerts.
        """
        user = f"system:node:{machine.hostname}"
        certificate = self._node_certificates.get(user)
        if certificate is None or not pki.made_by(certificate.certificate, self._trusted(machine).decode()):
            certificate = machine_pki.kubernetes_certificate(
                self._issuer(machine), user, ["system:nodes"], "client"
            )
            self._node_certificates[user] = certificate
        return user, certificate

    async def restart_kubelet(self, machine: Host) -> None:
        """Restart the kubelet without stopping its pods."""
        await self.end_kubelet(machine)
        await self.start_kubelet(machine)

    def running(self, machine: Host) -> list[Running]:
        """Return the machine's etcd and container processes."""
        pids = {child.name: child.pid for child in self._processes.running(machine.name)}
        member = self._members.get(machine.name)
        processes = []
        if member and member.process_name in pids:
            processes.append(Running("etcd", pids[member.process_name]))
        for exited in (False, True):
            for pod, container in self._pods.containers(machine.name, exited=exited):
                pid = pids.get(container.process_name, 0)
                processes.append(Running(container.name, pid, pod, container.image, container.log, exited))
        return processes

    def _node_facts(self, machine: Host) -> NodeFacts:
        return node_facts(machine, self._cores.get(machine.name) or 4)

    def node_changed(self, machine: Host) -> None:
        """Update the Node's labels, taints and version from the machine configuration."""
        kubelet = self._kubelets.get(machine.name)
        controller = self._node_settings.get(machine.name)
        if kubelet is not None:
            kubelet.describe(self._node_facts(machine))
        if controller is not None and machine.config is not None:
            controller.describe(NodeSpec.of(machine.config, cordoned=machine.stage in _LEAVING))

    async def end_kubelet(self, machine: Host) -> bool:
        """Stop the kubelet but not its pods. Return False if it was not running."""
        kubelet = self._kubelets.pop(machine.name, None)
        if kubelet is None:
            return False
        if (controller := self._node_settings.pop(machine.name, None)) is not None:
            await controller.stop()
        await kubelet.stop()
        await self._fabric.withdraw(machine.name, KUBELET_PORT)
        return True

    async def stop_kubelet(self, machine: Host) -> None:
        if (in_cluster := self._in_cluster.pop(machine.name, None)) is not None:
            await in_cluster.close()
        if (network := self._networks.pop(machine.name, None)) is not None:
            del self._fabric.filters[machine.name]
            await network.close()
        if await self.end_kubelet(machine) and machine.powered:
            pods = self._pods.running(machine.name)
            await asyncio.gather(*(self._pods.stop(machine.name, key, SHUTDOWN_GRACE_S) for key in pods))

    async def _signer_known(self, machine: Host) -> None:
        """Wait until a control-plane node is configured and can sign the kubelet's certificate."""
        while not self._control_plane_machines(machine):  # noqa: ASYNC110 - polls external state
            await asyncio.sleep(machine.site.timings.trustd_retry_s)

    def _kubelet_tls(self, machine: Host) -> KubeletTls:
        issuer = self._issuer(machine)
        pair = machine_pki.kubernetes_certificate(
            issuer, f"system:node:{machine.hostname}", ["system:nodes"], "server", names=(machine.hostname,)
        )
        return KubeletTls(pair.certificate.encode(), pair.key.reveal().encode(), self._trusted(machine))

    def _issuer(self, machine: Host) -> Host:
        """Return the machine itself if it is a control-plane node, otherwise its cluster's first one."""
        is_control_plane = machine.config is not None and machine.config.is_control_plane
        return machine if is_control_plane else self._control_plane_machines(machine)[0]

    # --- power

    async def power_lost(self, machine: Host) -> None:
        """Disconnect a machine, then kill its processes, so that peers do not see connections close."""
        self._fabric.power(machine.name, False)
        await self.stop_kubelet(machine)  # first, or it would query pods that no longer exist
        await self._pods.lose_power(machine.name)  # before the kill below, to prevent restarts
        await self.stop_control_plane(machine)  # likewise
        for child in self._processes.running(machine.name):
            with contextlib.suppress(ProcessLookupError):
                await self._processes.kill(child.name)


def _pair(issued: CertificateAndKey) -> Pair:
    return Pair(issued.certificate.encode(), issued.key.reveal().encode())
