"""A minimal gRPC client for etcd's Put and Status calls.

Field numbers: etcd's ``rpc.proto`` (etcdserverpb: PutRequest, StatusResponse, ResponseHeader).
"""

from __future__ import annotations

import os
from dataclasses import dataclass
from functools import cache
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    import grpc.aio

_CHANNEL_OPTIONS = [("grpc.use_local_subchannel_pool", 1), ("grpc.enable_http_proxy", 0)]
_FAST_RECONNECT_OPTIONS = [
    ("grpc.initial_reconnect_backoff_ms", 20),
    ("grpc.min_reconnect_backoff_ms", 20),
    ("grpc.max_reconnect_backoff_ms", 100),
]
"""Reconnect quickly to a restarted local member. The 20 ms minimum backoff is also the connect timeout."""


@dataclass(frozen=True)
class EtcdProbeStatus:
    """A member's ID, its leader's ID (0 without a leader), its term and its applied index."""

    member: int
    leader: int
    term: int
    applied: int

    @property
    def is_leader(self) -> bool:
        return self.leader == self.member != 0


@cache
def _build_message_classes() -> dict[str, Any]:
    """Build protobuf classes with only the fields in use. Parsing ignores the others."""
    from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

    descriptor = descriptor_pb2.FieldDescriptorProto
    fields = {
        "Header": {"member_id": (2, descriptor.TYPE_UINT64)},
        "Put": {"key": (1, descriptor.TYPE_BYTES), "value": (2, descriptor.TYPE_BYTES)},
        # "Done" stands for PutResponse and "Ask" for StatusRequest.
        "Done": {},
        "Ask": {},
        "Status": {
            "header": (1, descriptor.TYPE_MESSAGE),
            "leader": (4, descriptor.TYPE_UINT64),
            "raft_term": (6, descriptor.TYPE_UINT64),
            "raft_applied_index": (7, descriptor.TYPE_UINT64),
        },
    }
    file = descriptor_pb2.FileDescriptorProto(
        name="meshlab_validation.proto", package="meshlab.validation", syntax="proto3"
    )
    for message, message_fields in fields.items():
        message_proto = file.message_type.add(name=message)
        for field, (number, type_) in message_fields.items():
            field_proto = message_proto.field.add(
                name=field, number=number, type=type_, label=descriptor.LABEL_OPTIONAL
            )
            if type_ == descriptor.TYPE_MESSAGE:
                field_proto.type_name = ".meshlab.validation.Header"
    pool = descriptor_pool.DescriptorPool()
    pool.Add(file)
    return {
        name: message_factory.GetMessageClass(pool.FindMessageTypeByName(f"meshlab.validation.{name}"))
        for name in fields
    }


class EtcdProbeClient:
    """An async connection to one member's client port. Set ``relayed`` if the link adds delay."""

    def __init__(self, host: str, port: int, *, relayed: bool = False) -> None:
        # Child processes exec immediately, so gRPC's fork handlers are unnecessary.
        os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")
        import grpc.aio

        self._channel: grpc.aio.Channel = grpc.aio.insecure_channel(
            f"{host}:{port}",
            options=_CHANNEL_OPTIONS if relayed else _CHANNEL_OPTIONS + _FAST_RECONNECT_OPTIONS,
        )
        messages = _build_message_classes()
        self._put = self._channel.unary_unary(
            "/etcdserverpb.KV/Put",
            request_serializer=messages["Put"].SerializeToString,
            response_deserializer=messages["Done"].FromString,
        )
        self._status = self._channel.unary_unary(
            "/etcdserverpb.Maintenance/Status",
            request_serializer=messages["Ask"].SerializeToString,
            response_deserializer=messages["Status"].FromString,
        )

    async def put(self, key: bytes, value: bytes, timeout_s: float) -> bool:
        """Put a key and return whether it was acknowledged in time."""
        import grpc

        try:
            await self._put(_build_message_classes()["Put"](key=key, value=value), timeout=timeout_s)
        except grpc.RpcError:
            return False
        return True

    async def fetch_status(self, timeout_s: float = 0.25) -> EtcdProbeStatus | None:
        """Return the member's status, or None if the call fails or times out."""
        import grpc

        try:
            response = await self._status(_build_message_classes()["Ask"](), timeout=timeout_s)
        except grpc.RpcError:
            return None
        return EtcdProbeStatus(
            response.header.member_id, response.leader, response.raft_term, response.raft_applied_index
        )

    async def close(self) -> None:
        await self._channel.close(None)
