"""The Omni emulator's server and reconciliation loop.

One plaintext gRPC port serves the COSI state, part of ManagementService, SideroLink provisioning and the
proxied Talos API. All calls except provisioning must be signed (:mod:`meshlab.live.omni.signature`). The
Kubernetes proxy uses a separate port.
"""

import asyncio
import logging
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

from meshlab.emulate.cosi.store import RESOURCE_DEFINITION, ResourceStore, render_definition_yaml
from meshlab.emulate.cosi.yaml import spec_to_dict
from meshlab.emulate.image_catalog import EXTENSIONS
from meshlab.emulate.network.api_faults import ApiFault
from meshlab.emulate.network.ports import free_port
from meshlab.emulate.network.unix_proxy import UnixSocketProxy
from meshlab.emulate.omni.access import authorize
from meshlab.emulate.omni.accounts import AccountService
from meshlab.emulate.omni.audit import AuditLog
from meshlab.emulate.omni.clusters.cluster import OmniCluster
from meshlab.emulate.omni.clusters.nodes import OmniNodeClient
from meshlab.emulate.omni.joining import ProvisionService
from meshlab.emulate.omni.kubernetes_proxy import KubernetesBackend, KubernetesProxy
from meshlab.emulate.omni.machines import MachineRegistry
from meshlab.emulate.omni.management import ManagementService, create_join_token
from meshlab.emulate.omni.middleware import get_metadata, wrap_service
from meshlab.emulate.omni.resource_types import RESOURCE_TYPES
from meshlab.emulate.omni.state import StateService
from meshlab.emulate.omni.talos_proxy import TalosProxy
from meshlab.emulate.omni.versions import DEFAULT_OMNI_VERSION, iter_supported_versions, read_release
from meshlab.emulate.processes.tasks import cancel_and_wait
from meshlab.emulate.talos.api.errors import TalosRpcError
from meshlab.emulate.talos.environment import Site
from meshlab.live import rpc, yaml_text
from meshlab.live._generated import cosi_resource_pb2, omni_management_pb2, omni_specs_pb2, siderolink_pb2
from meshlab.live.omni import resources as types
from meshlab.live.omni.signature import InvalidSignature, ServiceAccount, verify
from meshlab.review.compatibility import parse_version

specs: Any = omni_specs_pb2

CLUSTER_RESOURCE_TYPES = (
    types.CLUSTER_STATUS,
    types.CLUSTER_BOOTSTRAP_STATUS,
    types.TALOS_UPGRADE_STATUS,
    types.ROTATION_STATUS,
    *types.CA_ROTATION_TYPES.values(),
    types.KUBERNETES_UPGRADE_STATUS,
)
"""Per-cluster resources that are deleted with the cluster."""

_LOG = logging.getLogger(__name__)


class Omni:
    """An emulated Omni instance.

    Parameters
    ----------
    site
        The site whose machines may join.
    accounts
        The initial service accounts, all with the Admin role.
    folder
        The parent of the internal socket directory. Defaults to the temporary directory.
    """

    def __init__(
        self,
        site: Site,
        accounts: Iterable[ServiceAccount],
        *,
        folder: Path | None = None,
    ) -> None:
        self.site = site
        self._socket_parent = folder
        self._tcp_proxy: UnixSocketProxy | None = None
        self.store = ResourceStore(RESOURCE_TYPES, yaml=_render_omni_yaml)
        self.machines = MachineRegistry(self.store)
        self.log = AuditLog()
        self.join_token = create_join_token(self.store, "initial token")
        self.kubernetes = KubernetesProxy(self._get_kubernetes_backend)
        self.nodes: Callable[[KubernetesProxy, str], OmniNodeClient] = OmniNodeClient
        """Creates the Kubernetes node client for a cluster, given its name."""
        self.url = ""
        self.accounts = AccountService(accounts)
        self._clusters: dict[str, OmniCluster] = {}
        self._server: Any = None
        self._task: asyncio.Task[None] | None = None
        self.problem = ""
        """The error of the last reconciliation. Empty if it succeeded."""
        self._publish_initial_resources()

    def _publish_initial_resources(self) -> None:
        self.set_version(DEFAULT_OMNI_VERSION)
        # A new account has no bucket. Omni still accepts a backup interval but takes no backups (s3store.go).
        backup_store_status = specs.EtcdBackupStoreStatusSpec(
            configuration_name="s3", configuration_error="not initialized"
        )
        self.store.put(types.BACKUP_STORE, types.BACKUP_STORE_ID, backup_store_status)

    def set_version(self, version: str) -> None:
        """Behave as another release: from 1.11, the install disk is a resource. omnictl must match the API version."""
        api = types.INSTALL_DISK_API_VERSION if parse_version(version) >= (1, 11) else 2
        spec = specs.SysVersionSpec(backend_version=version, instance_name="meshlab", backend_api_version=api)
        self.store.put(types.SYS_VERSION, "current", spec)
        catalog = specs.TalosExtensionsSpec(
            items=[{"name": f"siderolabs/{name}"} for name in sorted(EXTENSIONS)]
        )
        for talos, kubernetes_versions in iter_supported_versions(version):
            version_spec = specs.TalosVersionSpec(
                version=talos, compatible_kubernetes_versions=kubernetes_versions
            )
            self.store.put(types.TALOS_VERSION, talos, version_spec)
            self.store.put(types.TALOS_EXTENSIONS, talos, catalog)

    def configure_backup_store(self) -> None:
        """Report a working S3 store, so that a cluster may ask for etcd backups. None is ever taken."""
        status = specs.EtcdBackupStoreStatusSpec(configuration_name="s3")
        self.store.put(types.BACKUP_STORE, types.BACKUP_STORE_ID, status)

    async def start(self, host: str = "127.0.0.1", port: int = 0) -> str:
        """Start serving and return the URL.

        The ports are outside the ephemeral range, so that no outgoing connection takes one while Omni is stopped.
        """
        import grpc.aio

        self._server = grpc.aio.server(options=[("grpc.so_reuseport", 0)])
        talos_proxy = TalosProxy(self.machines)
        management = ManagementService(
            self.store, self.kubernetes, lambda: self.url, self.join_token, self.log, self.machines
        )
        services = (
            (
                cosi_resource_pb2.DESCRIPTOR.services_by_name["State"],
                StateService(self.store, talos_proxy, self.log, self.accounts.roles),
            ),
            (omni_management_pb2.DESCRIPTOR.services_by_name["ManagementService"], management, self.accounts),
            (
                siderolink_pb2.DESCRIPTOR.services_by_name["ProvisionService"],
                ProvisionService(self.site, self.machines),
            ),
            *talos_proxy.build_services(),
        )
        handlers = [
            rpc.create_handler(
                service, wrap_service(self.admit, self._sample_fault, service, *implementations)
            )
            for service, *implementations in services
        ]
        self._server.add_generic_rpc_handlers(tuple(handlers))
        self._tcp_proxy = UnixSocketProxy(self._socket_parent)
        self._server.add_insecure_port(f"unix:{self._tcp_proxy.server}")
        await self._server.start()
        self.url = f"http://{host}:{self._tcp_proxy.start(host, port or free_port(host))}"
        await self.kubernetes.start(host, self.kubernetes.port or free_port(host))
        self._task = asyncio.create_task(self._run(), name="omni")
        return self.url

    async def stop(self) -> None:
        """Stop serving and reconciling. The machines keep running."""
        await cancel_and_wait(self._task)
        self._task = None
        for cluster in self._clusters.values():
            await cluster.stop()
        await self.kubernetes.stop()
        if self._tcp_proxy is not None:
            await self._tcp_proxy.stop()
            self._tcp_proxy = None
        if self._server is not None:
            await self._server.stop(None)
            self._server = None

    def _sample_fault(self) -> ApiFault | None:
        return self.site.api_faults.draw_fault("omni")

    def _get_kubernetes_backend(self, name: str) -> KubernetesBackend | None:
        cluster = self._clusters.get(name)
        return cluster.get_kubernetes_backend() if cluster is not None else None

    async def _run(self) -> None:
        while True:
            try:
                await self._reconcile()
                self.problem = ""
            except Exception as error:  # retried in the next iteration
                previous_problem, self.problem = self.problem, f"{type(error).__name__}: {error}"
                if self.problem != previous_problem:
                    _LOG.exception("the emulated Omni failed to reconcile")
            await asyncio.sleep(self.site.timings.omni_poll_s)

    async def _reconcile(self) -> None:
        self.machines.refresh()
        desired_clusters = set(self.store.specs(types.CLUSTER))
        for name in set(self._clusters) - desired_clusters:
            await self._clusters.pop(name).stop()
            for kind in CLUSTER_RESOURCE_TYPES:
                self.store.remove(kind, name)
        for name in sorted(desired_clusters):
            if name not in self._clusters:
                self._clusters[name] = OmniCluster(
                    name, self.store, self.machines, self.nodes(self.kubernetes, name)
                )
            await self._clusters[name].reconcile()

    def admit(self, path: str, request: Any, context: Any) -> str:
        """Check a call's signature and role, and return the caller's identity."""
        metadata = [
            (key, value) for key, value in context.invocation_metadata() or () if isinstance(value, str)
        ]
        try:
            identity = verify(path, metadata, self.accounts.keys)
        except InvalidSignature as error:
            raise TalosRpcError("UNAUTHENTICATED", str(error)) from None
        authorize(
            self.accounts.roles[identity], path, request, get_metadata(context), read_release(self.store)
        )
        return identity


def _render_omni_yaml(kind: Any, spec: Any) -> str:
    if kind.name == RESOURCE_DEFINITION.name:
        return render_definition_yaml(spec)
    data = spec_to_dict(spec, keep_names=True)
    return yaml_text.dump({key.replace("_", ""): value for key, value in data.items()})
