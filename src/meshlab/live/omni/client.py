"""A gRPC client for Omni's resources, logs, credentials and join tokens."""

import time
from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, date, datetime, timedelta
from typing import Any

from meshlab.base.errors import LiveError
from meshlab.base.messages.call_log import log_call
from meshlab.live import permission, rpc
from meshlab.live.omni import resources as types
from meshlab.live.omni.connection import open_channel
from meshlab.live.omni.signature import ServiceAccount
from meshlab.live.secret import Secret
from meshlab.live.talos.resources import Resource, ResourceType, from_message

UNKNOWN_OUTCOME_CODES = ("UNAVAILABLE", "DEADLINE_EXCEEDED", "CANCELLED", "UNKNOWN", "INTERNAL")
"""gRPC codes for which the call may or may not have taken effect."""

READ_RETRY_DELAYS_S = (0.05, 0.2)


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
        return self.code in UNKNOWN_OUTCOME_CODES

    @property
    def unresponsive(self) -> bool:
        """Whether Omni was unreachable or timed out."""
        return self.code in ("UNAVAILABLE", "DEADLINE_EXCEEDED")


class OmniClient:
    """An Omni API client. Every method raises `OmniError` if its call fails.

    Parameters
    ----------
    endpoint
        ``https://account.omni.siderolabs.io``, or ``http://host:port`` / ``grpc://host:port`` for plaintext.
    account
        The service account that signs each call.
    """

    def __init__(self, endpoint: str, account: ServiceAccount, *, timeout_s: float = 15.0) -> None:
        from meshlab.live._generated import cosi_resource_pb2, omni_management_pb2

        self._channel = open_channel(endpoint)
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
        """Close the connection."""
        self._channel.close()

    def _call(self, service: str, method: str, request: Any, metadata: Sequence[tuple[str, str]] = ()) -> Any:
        """Make a call, retrying lost or throttled reads so that one failure among dozens does not abort a plan."""
        for pause_s in READ_RETRY_DELAYS_S if method in ("Get", "List") else ():
            try:
                return self._call_once(service, method, request, metadata)
            except OmniError as error:
                if error.code not in ("UNAVAILABLE", "RESOURCE_EXHAUSTED"):
                    raise
            time.sleep(pause_s)
        return self._call_once(service, method, request, metadata)

    def _call_once(self, service: str, method: str, request: Any, metadata: Sequence[tuple[str, str]]) -> Any:
        import grpc

        permission.check_allowed()
        stub = self._state if service == "cosi.resource.State" else self._manager
        signed_metadata = [*metadata, *self._account.sign(f"/{service}/{method}", metadata)]
        try:
            with log_call("omni", method, str(getattr(request, "type", ""))):
                reply = getattr(stub, method)(
                    request,
                    timeout=self._timeout_s,
                    metadata=signed_metadata,
                    compression=grpc.Compression.Gzip,
                )
                return list(reply) if method == "List" else reply
        except grpc.RpcError as error:
            raise OmniError(error.code().name, error.details() or "no answer", method) from None

    def _manage(self, method: str, request: Any, cluster: str = "") -> Any:
        metadata = [("cluster", cluster)] if cluster else []
        return self._call("management.ManagementService", method, request, metadata)

    def _stream(self, method: str, request: Any) -> Iterator[Any]:
        """Yield the responses of a streaming ManagementService call."""
        import grpc

        signed_metadata = self._account.sign(f"/management.ManagementService/{method}", ())
        call = getattr(self._manager, method)(request, timeout=self._timeout_s, metadata=signed_metadata)
        try:
            with log_call("omni", method):
                yield from call
        except grpc.RpcError as error:
            raise OmniError(error.code().name, error.details() or "no answer", method) from None
        finally:
            call.cancel()

    # --- logs

    def audit_log(self, start_date: date) -> Iterator[bytes]:
        """Stream the audit log as JSON lines, starting on `start_date` by Omni's clock."""
        request = self._management.ReadAuditLogRequest(start_time=str(start_date))
        return (item.audit_log for item in self._stream("ReadAuditLog", request))

    def machine_log(self, machine: str) -> Iterator[bytes]:
        """Stream the logs that Omni has stored for a machine ID. The machine may be offline."""
        # A `tail_lines` of -1 requests the whole log.
        request = self._management.MachineLogsRequest(machine_id=machine, tail_lines=-1)
        return (item.bytes.rstrip(b"\n") + b"\n" for item in self._stream("MachineLogs", request))

    # --- resources

    def resources(self, kind: ResourceType, labels: Mapping[str, str] | None = None) -> list[Resource]:
        """Return the resources of a type that have all of `labels`, sorted by ID."""
        request = self._cosi.ListRequest(namespace=kind.namespace, type=kind.name, options={})
        if labels:
            equal = self._cosi.LabelTerm.Operation.EQUAL
            terms = [{"key": key, "op": equal, "value": [value]} for key, value in labels.items()]
            request.options.label_query.add(terms=terms)
        replies = self._call("cosi.resource.State", "List", request)
        return sorted(
            (from_message(item.resource, types.OMNI_TYPES) for item in replies), key=lambda item: item.id
        )

    def get(self, kind: ResourceType, id: str) -> Resource:
        """Return a resource, or fail with ``NOT_FOUND``."""
        request = self._cosi.GetRequest(namespace=kind.namespace, type=kind.name, id=id, options={})
        reply = self._call("cosi.resource.State", "Get", request)
        return from_message(reply.resource, types.OMNI_TYPES)

    def find(self, kind: ResourceType, id: str) -> Resource | None:
        """Return a resource, or None if it does not exist."""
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
        """Create a resource, or fail with ``ALREADY_EXISTS``."""
        resource = self._build_resource(
            kind, id, "1", spec, labels=labels or {}, annotations=annotations or {}
        )
        self._call("cosi.resource.State", "Create", self._cosi.CreateRequest(resource=resource, options={}))

    def update(
        self,
        existing: Resource,
        spec: Any,
        labels: Mapping[str, str] | None = None,
        annotations: Mapping[str, str] | None = None,
        *,
        phase: str = "running",
    ) -> None:
        """Update a resource. Fails with ``FAILED_PRECONDITION`` if it has changed since it was read."""
        kind = types.OMNI_TYPES[existing.type]
        labels = existing.labels if labels is None else labels
        annotations = existing.annotations if annotations is None else annotations
        resource = self._build_resource(
            kind, existing.id, existing.version, spec, labels=labels, annotations=annotations
        )
        resource.metadata.finalizers.extend(existing.finalizers)
        resource.metadata.phase = phase
        request = self._cosi.UpdateRequest(new_resource=resource, options={})
        self._call("cosi.resource.State", "Update", request)

    def _build_resource(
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
        """Tear down a resource and destroy it if possible. Return whether it is gone.

        Call this repeatedly until Omni's controllers have removed their finalizers.
        """
        try:
            if not self._teardown(kind, id):
                return False
            request = self._cosi.DestroyRequest(namespace=kind.namespace, type=kind.name, id=id, options={})
            self._call("cosi.resource.State", "Destroy", request)
        except OmniError as error:
            if error.code != "NOT_FOUND":
                raise
        return True

    def _teardown(self, kind: ResourceType, id: str) -> bool:
        """Start tearing down a resource and return whether it has no finalizers left."""
        request = self._cosi.TeardownRequest(namespace=kind.namespace, type=kind.name, id=id, options={})
        try:
            return bool(self._call("cosi.resource.State", "Teardown", request).destroy_ready)
        except OmniError as error:
            if error.code != "UNIMPLEMENTED":
                raise
        existing = self.get(kind, id)  # older versions, such as 1.6, lack Teardown: set the phase directly
        if existing.phase == "running":
            self.update(existing, existing.spec, phase="tearingDown")
        return not existing.finalizers

    def machines(self) -> list[Resource]:
        """Return the ``MachineStatuses`` of all machines that have joined."""
        return self.resources(types.MACHINE_STATUS)

    # --- credentials

    def talosconfig(self, cluster: str) -> str:
        """Return a talosconfig for access through Omni. It has no key, because calls are signed instead."""
        reply = self._manage("Talosconfig", self._management.TalosconfigRequest(), cluster)
        return str(reply.talosconfig.decode())

    def kubeconfig(self, cluster: str, user: str, groups: Sequence[str], lifetime: timedelta) -> Secret[str]:
        """Return a service account kubeconfig for access through Omni, with an expiring token."""
        request = self._management.KubeconfigRequest(
            service_account=True, service_account_user=user, service_account_groups=groups
        )
        request.service_account_ttl.FromTimedelta(lifetime)
        reply = self._manage("Kubeconfig", request, cluster)
        return Secret(reply.kubeconfig.decode(), name="kubeconfig")

    # --- joining

    def create_join_token(self, name: str, lifetime: timedelta) -> Secret[str]:
        """Create a join token that expires after `lifetime`."""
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
        """Set a token's expiry and make it valid, or revoke it if `valid_until` is None."""
        try:
            existing = self.find(types.JOIN_TOKEN, token.reveal())
            if existing is not None and (valid_until or not existing.spec.revoked):
                existing.spec.revoked = valid_until is None
                if valid_until:
                    existing.spec.expiration_time.FromDatetime(valid_until)
                self.update(existing, existing.spec)
        except OmniError as error:  # errors quote the resource ID, which is the token
            message = error.message.replace(token.reveal(), Secret.mask(token))
            raise OmniError(error.code, message, error.method) from None

    def join_config(self, token: Secret[str] | None = None) -> Secret[str]:
        """Return the machine config documents for joining Omni, with `token` or the account's default token."""
        reply = self._join_config(token)
        return Secret(str(reply.config), name="Omni join configuration")

    def join_arguments(self, token: Secret[str] | None = None) -> Secret[str]:
        """Return the kernel arguments for joining Omni, for custom boot media."""
        return Secret(" ".join(self._join_config(token).kernel_args), name="Omni kernel arguments")

    def _join_config(self, token: Secret[str] | None) -> Any:
        request = self._management.GetMachineJoinConfigRequest(join_token=token.reveal() if token else "")
        return self._manage("GetMachineJoinConfig", request)
