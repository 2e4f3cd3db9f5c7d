"""The methods of Omni's ``management.ManagementService`` that meshlab and its users call."""

from __future__ import annotations

import secrets
from collections.abc import AsyncIterator, Callable
from typing import TYPE_CHECKING, Any

from meshlab.emulate.omni.signed import metadata_of
from meshlab.emulate.talos.api.errors import Fault
from meshlab.emulate.talos.disk import BASE62
from meshlab.live import yaml_text
from meshlab.live._generated import common_pb2, omni_management_pb2, omni_specs_pb2
from meshlab.live.omni import resources as types
from meshlab.live.secret import Secret

if TYPE_CHECKING:
    from meshlab.emulate.cosi.store import ResourceStore
    from meshlab.emulate.omni.audit import AuditLog
    from meshlab.emulate.omni.kubernetes_proxy import KubernetesDoor
    from meshlab.emulate.omni.machines import Machines

management: Any = omni_management_pb2
common: Any = common_pb2
specs: Any = omni_specs_pb2
EVENT_SINK = "[fdae:41e4:649b:9303::1]:8090"
LONGEST_NAME = 16
LONGEST_TTL_S = 10 * 365 * 86400


def new_token(store: ResourceStore, name: str, expiration: Any = None) -> Secret[str]:
    """Create and store a join token. Like Omni's, it has 32 bytes of entropy."""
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

    def __init__(
        self,
        store: ResourceStore,
        door: KubernetesDoor,
        url: Callable[[], str],
        default_token: Secret[str],
        log: AuditLog,
        machines: Machines,
    ) -> None:
        self._store = store
        self._door = door
        self._url = url
        self._default_token = default_token
        self._log = log
        self._machines = machines

    def _cluster(self, context: Any) -> str:
        metadata = metadata_of(context)
        name = (metadata.get("cluster") or metadata.get("context") or [""])[0]
        if name and self._store.get(types.CLUSTER, name) is None:
            raise Fault("NOT_FOUND", f"cluster {name!r} does not exist")
        return name

    async def Talosconfig(self, request: Any, context: Any, identity: str) -> Any:
        cluster = self._cluster(context)
        name = f"meshlab-{cluster}" if cluster else "meshlab"
        entry: dict[str, Any] = {"endpoints": [self._url()], "auth": {"siderov1": {"identity": identity}}}
        entry |= {"cluster": cluster} if cluster else {}
        text = yaml_text.dump({"context": name, "contexts": {name: entry}})
        return management.TalosconfigResponse(talosconfig=text.encode())

    async def Kubeconfig(self, request: Any, context: Any, identity: str) -> Any:
        cluster = self._cluster(context)
        user = request.service_account_user
        if not request.service_account:
            raise Fault(
                "UNIMPLEMENTED", "the emulated Omni does not support user sign-in: request a service account"
            )
        if not cluster:
            raise Fault("INVALID_ARGUMENT", "cluster name is not in context")
        if not user:
            raise Fault("INVALID_ARGUMENT", "service account user name is not set")
        ttl_s = request.service_account_ttl.ToSeconds()
        if not 0 < ttl_s <= LONGEST_TTL_S:
            raise Fault("INVALID_ARGUMENT", "service account ttl is not set, or too long")
        from meshlab.live.talos.secrets_bundle import encode

        name = f"meshlab-{cluster}-{user}"
        token = self._door.token(cluster, user, list(request.service_account_groups), ttl_s)
        server = {
            "server": f"https://127.0.0.1:{self._door.port}",
            "certificate-authority-data": encode(self._door.authority),
        }
        document = {
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": name,
            "clusters": [{"name": name, "cluster": server}],
            "contexts": [{"name": name, "context": {"cluster": name, "namespace": "default", "user": name}}],
            "users": [{"name": name, "user": {"token": token}}],
        }
        return management.KubeconfigResponse(kubeconfig=yaml_text.dump(document).encode())

    async def CreateJoinToken(self, request: Any, context: Any, identity: str) -> Any:
        if not request.name:
            raise Fault("INVALID_ARGUMENT", "token name cannot be empty")
        if len(request.name) > LONGEST_NAME:
            raise Fault("INVALID_ARGUMENT", f"token name cannot be longer than {LONGEST_NAME} symbols")
        expiration = request.expiration_time if request.HasField("expiration_time") else None
        return management.CreateJoinTokenResponse(
            id=new_token(self._store, request.name, expiration).reveal()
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
            raise Fault("INVALID_ARGUMENT", "machine id is required")
        if request.machine_id not in self._machines:
            raise Fault("NOT_FOUND", f"resource Machines.omni.sidero.dev({request.machine_id}) doesn't exist")
        lines = self._machines.log(request.machine_id)
        for line in lines[-request.tail_lines :] if request.tail_lines > 0 else lines:
            yield common.Data(bytes=line)

    async def ValidateConfig(self, request: Any, context: Any, identity: str) -> Any:
        from google.protobuf.empty_pb2 import Empty

        from meshlab.live.talos.config_schema.validation import ConfigError, validate

        try:
            validate(request.config)
        except ConfigError as error:
            raise Fault("INVALID_ARGUMENT", str(error)) from None
        return Empty()
