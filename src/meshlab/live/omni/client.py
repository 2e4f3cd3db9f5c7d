"""A client of Omni: its resources, its machines, and credentials (facts: talos-omni-kubespan §6.4, §7.3)."""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, date, datetime, timedelta
from typing import Any

from meshlab.live import permission, rpc
from meshlab.live.omni import resources as types
from meshlab.live.omni.connection import connected
from meshlab.live.omni.signature import ServiceAccount
from meshlab.live.secret import Secret
from meshlab.live.talos.resources import Resource, ResourceType, from_message
from meshlab.model.errors import LiveError

LOST = ("UNAVAILABLE", "DEADLINE_EXCEEDED", "CANCELLED", "UNKNOWN", "INTERNAL")
"""gRPC codes after which nobody knows whether a call had its effect."""

AGAIN_S = (0.05, 0.2)
"""Pauses before a read is asked again."""


class OmniError(LiveError):
    """A call to Omni failed; ``code`` is the gRPC code by name."""

    def __init__(self, code: str, message: str, method: str) -> None:
        self.message = " ".join(message.split())  # Omni lists its reasons line by line
        super().__init__(f"Omni: {method}: {self.message} ({code})")
        self.code = code
        self.method = method

    @property
    def outcome_unknown(self) -> bool:
        """Whether the call may have had its effect although it failed here."""
        return self.code in LOST

    @property
    def silent(self) -> bool:
        """Whether nobody answered."""
        return self.code in ("UNAVAILABLE", "DEADLINE_EXCEEDED")


class OmniClient:
    """Omni as a service account sees it.

    Parameters
    ----------
    endpoint
        ``https://account.omni.siderolabs.io``, or ``http://host:port`` / ``grpc://host:port`` for plaintext.
    account
        Whose key signs each call.

    Raises
    ------
    OmniError
        Every method, when the call fails.
    """

    def __init__(self, endpoint: str, account: ServiceAccount, *, timeout_s: float = 15.0) -> None:
        from meshlab.live._generated import cosi_resource_pb2, omni_management_pb2

        self._channel = connected(endpoint)
        self.endpoint = endpoint
        self._account = account
        self._timeout_s = timeout_s
        self._cosi: Any = cosi_resource_pb2
        self._management: Any = omni_management_pb2
        self._state = rpc.Stub(self._channel, cosi_resource_pb2.DESCRIPTOR.services_by_name["State"])
        manager = omni_management_pb2.DESCRIPTOR.services_by_name["ManagementService"]
        self._manager = rpc.Stub(self._channel, manager)

    @property
    def account(self) -> ServiceAccount:
        """The service account that signs the calls."""
        return self._account

    def __enter__(self) -> OmniClient:
        return self

    def __exit__(self, *exc: object) -> None:
        self.close()

    def close(self) -> None:
        """End the connection."""
        self._channel.close()

    def _call(self, service: str, method: str, request: Any, metadata: Sequence[tuple[str, str]] = ()) -> Any:
        """Make a call. A plan's look is dozens of reads: one that is lost or throttled is asked again at once."""
        for pause_s in AGAIN_S if method in ("Get", "List") else ():
            try:
                return self._once(service, method, request, metadata)
            except OmniError as error:
                if error.code not in ("UNAVAILABLE", "RESOURCE_EXHAUSTED"):
                    raise
            time.sleep(pause_s)
        return self._once(service, method, request, metadata)

    def _once(self, service: str, method: str, request: Any, metadata: Sequence[tuple[str, str]]) -> Any:
        import grpc

        permission.insist()
        stub = self._state if service == "cosi.resource.State" else self._manager
        signed = [*metadata, *self._account.sign(f"/{service}/{method}", metadata)]
        try:
            reply = getattr(stub, method)(
                request, timeout=self._timeout_s, metadata=signed, compression=grpc.Compression.Gzip
            )
            return list(reply) if method == "List" else reply
        except grpc.RpcError as error:
            raise OmniError(error.code().name, error.details() or "no answer", method) from None

    def _manage(self, method: str, request: Any, cluster: str = "") -> Any:
        metadata = [("cluster", cluster)] if cluster else []
        return self._call("management.ManagementService", method, request, metadata)

    def _stream(self, method: str, request: Any) -> Iterator[Any]:
        """Give the items of a streamed answer of the management service as they come."""
        import grpc

        signed = self._account.sign(f"/management.ManagementService/{method}", ())
        call = getattr(self._manager, method)(request, timeout=self._timeout_s, metadata=signed)
        try:
            yield from call
        except grpc.RpcError as error:
            raise OmniError(error.code().name, error.details() or "no answer", method) from None
        finally:
            call.cancel()

    # --- what it remembers

    def audit_log(self, first: date) -> Iterator[bytes]:
        """Give who did what through Omni since a day, by its own clock: JSON, an event a line."""
        request = self._management.ReadAuditLogRequest(start_time=str(first))
        return (item.audit_log for item in self._stream("ReadAuditLog", request))

    def machine_log(self, machine: str) -> Iterator[bytes]:
        """Give what a machine sent to Omni of its logs, also when it is silent now; `machine` is its id there."""
        request = self._management.MachineLogsRequest(machine_id=machine, tail_lines=-1)
        return (item.bytes.rstrip(b"\n") + b"\n" for item in self._stream("MachineLogs", request))

    # --- resources

    def resources(self, kind: ResourceType, labels: Mapping[str, str] | None = None) -> list[Resource]:
        """Give every resource of a type, by id; with `labels` those that carry them all."""
        request = self._cosi.ListRequest(namespace=kind.namespace, type=kind.name, options={})
        if labels:
            equal = self._cosi.LabelTerm.Operation.EQUAL
            terms = [{"key": key, "op": equal, "value": [value]} for key, value in labels.items()]
            request.options.label_query.add(terms=terms)
        found = self._call("cosi.resource.State", "List", request)
        return sorted(
            (from_message(item.resource, types.OMNI_TYPES) for item in found), key=lambda item: item.id
        )

    def get(self, kind: ResourceType, id: str) -> Resource:
        """Give one resource; ``NOT_FOUND`` when it is not there."""
        request = self._cosi.GetRequest(namespace=kind.namespace, type=kind.name, id=id, options={})
        reply = self._call("cosi.resource.State", "Get", request)
        return from_message(reply.resource, types.OMNI_TYPES)

    def find(self, kind: ResourceType, id: str) -> Resource | None:
        """Give one resource; None when it is not there."""
        try:
            return self.get(kind, id)
        except OmniError as error:
            if error.code != "NOT_FOUND":
                raise
            return None

    def create(
        self,
        kind: ResourceType,
        id: str,
        spec: Any,
        labels: Mapping[str, str] | None = None,
        annotations: Mapping[str, str] | None = None,
    ) -> None:
        """Make a resource; ``ALREADY_EXISTS`` when it is there."""
        resource = self._resource(kind, id, "1", spec, labels or {}, annotations or {})
        self._call("cosi.resource.State", "Create", self._cosi.CreateRequest(resource=resource, options={}))

    def update(
        self,
        there: Resource,
        spec: Any,
        labels: Mapping[str, str] | None = None,
        annotations: Mapping[str, str] | None = None,
        *,
        phase: str = "running",
    ) -> None:
        """Change a resource as it was read; ``FAILED_PRECONDITION`` when somebody else changed it since."""
        kind = types.OMNI_TYPES[there.type]
        labels = there.labels if labels is None else labels
        annotations = there.annotations if annotations is None else annotations
        resource = self._resource(kind, there.id, there.version, spec, labels, annotations)
        resource.metadata.finalizers.extend(there.finalizers)
        resource.metadata.phase = phase
        request = self._cosi.UpdateRequest(new_resource=resource, options={})
        self._call("cosi.resource.State", "Update", request)

    def _resource(
        self,
        kind: ResourceType,
        id: str,
        version: str,
        spec: Any,
        labels: Mapping[str, str],
        annotations: Mapping[str, str],
    ) -> Any:
        metadata = {
            "namespace": kind.namespace,
            "type": kind.name,
            "id": id,
            "version": version,
            "phase": "running",
            "labels": dict(labels),
            "annotations": dict(annotations),
        }
        return self._cosi.Resource(metadata=metadata, spec={"proto_spec": spec.SerializeToString()})

    def remove(self, kind: ResourceType, id: str) -> bool:
        """Take a resource one step nearer to its end; True when it is gone.

        Omni's own controllers hold what they still have to clean up after: it is gone once they let go.
        """
        try:
            if not self._teardown(kind, id):
                return False
            gone = self._cosi.DestroyRequest(namespace=kind.namespace, type=kind.name, id=id, options={})
            self._call("cosi.resource.State", "Destroy", gone)
        except OmniError as error:
            if error.code != "NOT_FOUND":
                raise
        return True

    def _teardown(self, kind: ResourceType, id: str) -> bool:
        """Mark a resource as going; True when nobody holds it any more."""
        request = self._cosi.TeardownRequest(namespace=kind.namespace, type=kind.name, id=id, options={})
        try:
            return bool(self._call("cosi.resource.State", "Teardown", request).destroy_ready)
        except OmniError as error:
            if error.code != "UNIMPLEMENTED":
                raise
        there = self.get(kind, id)  # an Omni before that call came (1.6, say): its phase is written
        if there.phase == "running":
            self.update(there, there.spec, phase="tearingDown")
        return not there.finalizers

    def machines(self) -> list[Resource]:
        """Give ``MachineStatuses``: one for each machine that has ever joined."""
        return self.resources(types.MACHINE_STATUS)

    # --- credentials

    def talosconfig(self, cluster: str) -> str:
        """Give a talosconfig that reaches the cluster through Omni (no key inside: calls are signed)."""
        reply = self._manage("Talosconfig", self._management.TalosconfigRequest(), cluster)
        return str(reply.talosconfig.decode())

    def kubeconfig(self, cluster: str, user: str, groups: Sequence[str], lifetime: timedelta) -> Secret[str]:
        """Give a kubeconfig for a program: it reaches the Kubernetes API through Omni, with a token that ends."""
        request = self._management.KubeconfigRequest(
            service_account=True, service_account_user=user, service_account_groups=groups
        )
        request.service_account_ttl.FromTimedelta(lifetime)
        reply = self._manage("Kubeconfig", request, cluster)
        return Secret(reply.kubeconfig.decode(), name="kubeconfig")

    # --- joining

    def create_join_token(self, name: str, lifetime: timedelta) -> Secret[str]:
        """Make a token by which machines may join until it ends or is revoked."""
        request = self._management.CreateJoinTokenRequest(name=name)
        request.expiration_time.FromDatetime(datetime.now(UTC) + lifetime)
        return Secret(str(self._manage("CreateJoinToken", request).id), name="Omni join token")

    def revoke_join_token(self, token: Secret[str]) -> None:
        """Revoke a token. Only machines that have connected since Talos was installed can do without it."""
        self._update_join_token(token, None)

    def renew_join_token(self, token: Secret[str], lifetime: timedelta) -> None:
        """Make an expired or revoked token valid for `lifetime` from now."""
        self._update_join_token(token, datetime.now(UTC) + lifetime)

    def _update_join_token(self, token: Secret[str], valid_until: datetime | None) -> None:
        try:
            there = self.find(types.JOIN_TOKEN, token.reveal())
            if there is not None and (valid_until or not there.spec.revoked):
                there.spec.revoked = valid_until is None
                if valid_until:
                    there.spec.expiration_time.FromDatetime(valid_until)
                self.update(there, there.spec)
        except OmniError as error:  # a resource is called by its id, and this one's is the token
            said = error.message.replace(token.reveal(), Secret.mask(token))
            raise OmniError(error.code, said, error.method) from None

    def join_config(self, token: Secret[str] | None = None) -> Secret[str]:
        """Give the configuration documents by which a machine joins; they hold the join token.

        Without a token they hold the account's default one.
        """
        reply = self._join_config(token)
        return Secret(str(reply.config), name="Omni join configuration")

    def join_arguments(self, token: Secret[str] | None = None) -> Secret[str]:
        """Give the same as arguments of the kernel, for a machine that boots from media of its own."""
        return Secret(" ".join(self._join_config(token).kernel_args), name="Omni kernel arguments")

    def _join_config(self, token: Secret[str] | None) -> Any:
        request = self._management.GetMachineJoinConfigRequest(join_token=token.reveal() if token else "")
        return self._manage("GetMachineJoinConfig", request)
