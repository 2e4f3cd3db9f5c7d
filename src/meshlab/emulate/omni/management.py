"""The methods of Omni's ``management.ManagementService`` that meshlab and its users call."""

from __future__ import annotations

import secrets
from collections.abc import AsyncIterator, Callable
from typing import TYPE_CHECKING, Any

from meshlab.emulate.kubernetes.server.credentials import build_kubeconfig
from meshlab.emulate.omni.middleware import get_metadata
from meshlab.emulate.talos.api.errors import TalosRpcError
from meshlab.emulate.talos.disk import BASE62
from meshlab.live import yaml_text
from meshlab.live._generated import common_pb2, omni_management_pb2, omni_specs_pb2
from meshlab.live.omni import resources as types
from meshlab.live.secret import Secret
from meshlab.live.talos.secrets_bundle import encode

if TYPE_CHECKING:
    from meshlab.emulate.cosi.store import ResourceStore
    from meshlab.emulate.omni.audit import AuditLog
    from meshlab.emulate.omni.kubernetes_proxy import KubernetesProxy
    from meshlab.emulate.omni.machines import MachineRegistry

management: Any = omni_management_pb2
common: Any = common_pb2
specs: Any = omni_specs_pb2
EVENT_SINK = "[fdae:41e4:649b:9303::1]:8090"
MAX_TOKEN_NAME_LENGTH = 16
MAX_TTL_S = 10 * 365 * 86400


def create_join_token(store: ResourceStore, name: str, expiration: Any = None) -> Secret[str]:
    """Create and store a join token. Like Omni's, it has 32 bytes of entropy."""
    # 43 base-62 digits hold 256 bits.
    token = "".join(secrets.choice(BASE62) for _ in range(43))
    spec = specs.JoinTokenSpec(name=name)
    if expiration is not None:
        spec.expiration_time.CopyFrom(expiration)
    store.put(types.JOIN_TOKEN, token, spec)
    return Secret(token, name="Omni join token")


class ManagementService:
    """Handlers for client credentials, join tokens, logs and configuration validation.

    `url` returns Omni's current URL. `default_token` is used for join configurations that specify no token.
    """

    signed = True
    """Calls must be signed by a service account."""

    def __init__(
        self,
        store: ResourceStore,
        proxy: KubernetesProxy,
        url: Callable[[], str],
        default_token: Secret[str],
        log: AuditLog,
        machines: MachineRegistry,
    ) -> None:
        self._store = store
        self._proxy = proxy
        self._url = url
        self._default_token = default_token
        self._log = log
        self._machines = machines

    def _get_cluster_name(self, context: Any) -> str:
        metadata = get_metadata(context)
        name = (metadata.get("cluster") or metadata.get("context") or [""])[0]
        if name and self._store.get(types.CLUSTER, name) is None:
            raise TalosRpcError("NOT_FOUND", f"cluster {name!r} does not exist")
        return name

    async def Talosconfig(self, request: Any, context: Any, identity: str) -> Any:
        cluster = self._get_cluster_name(context)
        name = f"meshlab-{cluster}" if cluster else "meshlab"
        entry: dict[str, Any] = {"endpoints": [self._url()], "auth": {"siderov1": {"identity": identity}}}
        entry |= {"cluster": cluster} if cluster else {}
        text = yaml_text.dump({"context": name, "contexts": {name: entry}})
        return management.TalosconfigResponse(talosconfig=text.encode())

    async def Kubeconfig(self, request: Any, context: Any, identity: str) -> Any:
        cluster = self._get_cluster_name(context)
        user = request.service_account_user
        if not request.service_account:
            raise TalosRpcError(
                "UNIMPLEMENTED", "the emulated Omni does not support user sign-in: request a service account"
            )
        if not cluster:
            raise TalosRpcError("INVALID_ARGUMENT", "cluster name is not in context")
        if not user:
            raise TalosRpcError("INVALID_ARGUMENT", "service account user name is not set")
        ttl_s = request.service_account_ttl.ToSeconds()
        if not 0 < ttl_s <= MAX_TTL_S:
            raise TalosRpcError("INVALID_ARGUMENT", "service account ttl is not set, or too long")
        name = f"meshlab-{cluster}-{user}"
        token = self._proxy.issue_token(cluster, user, list(request.service_account_groups), ttl_s)
        server = {
            "server": f"https://127.0.0.1:{self._proxy.port}",
            "certificate-authority-data": encode(self._proxy.ca_certificate),
        }
        document = build_kubeconfig(name, server, name, {"token": token})
        return management.KubeconfigResponse(kubeconfig=yaml_text.dump(document).encode())

    async def CreateJoinToken(self, request: Any, context: Any, identity: str) -> Any:
        if not request.name:
            raise TalosRpcError("INVALID_ARGUMENT", "token name cannot be empty")
        if len(request.name) > MAX_TOKEN_NAME_LENGTH:
            raise TalosRpcError(
                "INVALID_ARGUMENT", f"token name cannot be longer than {MAX_TOKEN_NAME_LENGTH} symbols"
            )
        expiration = request.expiration_time if request.HasField("expiration_time") else None
        return management.CreateJoinTokenResponse(
            id=create_join_token(self._store, request.name, expiration).reveal()
        )

    async def GetMachineJoinConfig(self, request: Any, context: Any, identity: str) -> Any:
        url = f"{self._url()}?jointoken={request.join_token or self._default_token.reveal()}"
        documents = [
            {"apiVersion": "v1alpha1", "kind": "SideroLinkConfig", "apiUrl": url},
            {"apiVersion": "v1alpha1", "kind": "EventSinkConfig", "endpoint": EVENT_SINK},
        ]
        return management.GetMachineJoinConfigResponse(
            kernel_args=[f"siderolink.api={url}", f"talos.events.sink={EVENT_SINK}"],
            config=yaml_text.dump_all(documents),
        )

    async def ReadAuditLog(self, request: Any, context: Any, identity: str) -> AsyncIterator[Any]:
        for line in self._log.read(request.start_time, request.end_time, identity):
            yield management.ReadAuditLogResponse(audit_log=line)

    async def MachineLogs(self, request: Any, context: Any, identity: str) -> AsyncIterator[Any]:
        if not request.machine_id:
            raise TalosRpcError("INVALID_ARGUMENT", "machine id is required")
        if request.machine_id not in self._machines:
            raise TalosRpcError(
                "NOT_FOUND", f"resource Machines.omni.sidero.dev({request.machine_id}) doesn't exist"
            )
        lines = self._machines.get_log(request.machine_id)
        for line in lines[-request.tail_lines :] if request.tail_lines > 0 else lines:
            yield common.Data(bytes=line)

    async def ValidateConfig(self, request: Any, context: Any, identity: str) -> Any:
        from google.protobuf.empty_pb2 import Empty

        from meshlab.live.talos.config_schema.validation import ConfigError, validate

        try:
            validate(request.config)
        except ConfigError as error:
            raise TalosRpcError("INVALID_ARGUMENT", str(error)) from None
        return Empty()
