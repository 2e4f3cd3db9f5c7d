"""Request, response and error types of etcd's JSON gateway.

Bytes are encoded as base64 and 64-bit integers as strings. Fields with zero values are omitted.
"""

import base64
from dataclasses import dataclass
from typing import Any, Literal

_UNAVAILABLE_CODES = frozenset({1, 4, 14})
"""gRPC CANCELLED, DEADLINE_EXCEEDED and UNAVAILABLE: no leader, a timeout, or a stopping member."""
_OUT_OF_RANGE = 11


class EtcdUnavailable(RuntimeError):
    """etcd is unreachable, has no leader or timed out. A write may or may not have been applied."""


class EtcdError(RuntimeError):
    """etcd rejected the request.

    Attributes
    ----------
    code
        gRPC status code (3 invalid argument, 5 not found, 9 failed precondition, 11 out of range, ...).
    message
        etcd's error message.
    """

    def __init__(self, code: int, message: str) -> None:
        super().__init__(f"{message} (code {code})")
        self.code = code
        self.message = message


class Compacted(EtcdError):
    """The requested revision was compacted. ``revision`` is the oldest available one, or 0 if unknown."""

    def __init__(self, revision: int, message: str = "mvcc: required revision has been compacted") -> None:
        super().__init__(_OUT_OF_RANGE, message)
        self.revision = revision


@dataclass(frozen=True, slots=True)
class KeyValue:
    """One key at one revision; ``lease`` 0 means none."""

    key: bytes
    value: bytes
    create_revision: int
    mod_revision: int
    version: int
    lease: int


@dataclass(frozen=True, slots=True)
class RangeResult:
    """The result of a range read. ``more`` is true if the limit truncated it; ``count`` is the total."""

    kvs: list[KeyValue]
    revision: int
    more: bool
    count: int


@dataclass(frozen=True, slots=True)
class Compare:
    """A transaction condition that compares ``target`` of ``key`` with ``value``, using the operator ``result``."""

    key: bytes
    target: Literal["VERSION", "CREATE", "MOD", "VALUE", "LEASE"]
    result: Literal["EQUAL", "GREATER", "LESS", "NOT_EQUAL"]
    value: int | bytes

    def as_json(self) -> dict[str, Any]:
        field = {"CREATE": "create_revision", "MOD": "mod_revision"}.get(self.target, self.target.lower())
        value = b64(self.value) if isinstance(self.value, bytes) else str(self.value)
        return {"key": b64(self.key), "target": self.target, "result": self.result, field: value}


@dataclass(frozen=True, slots=True)
class Op:
    """A transaction operation. Create one with :meth:`put`, :meth:`get` or :meth:`delete`."""

    kind: Literal["put", "range", "delete_range"]
    request: dict[str, Any]

    @staticmethod
    def put(key: bytes, value: bytes, *, lease: int = 0) -> Op:
        """Write a key."""
        return Op("put", encode_put(key, value, lease))

    @staticmethod
    def get(key: bytes, range_end: bytes | None = None, *, limit: int = 0, keys_only: bool = False) -> Op:
        """Read a key, or the keys in [key, range_end)."""
        return Op("range", encode_key_range(key, range_end) | {"limit": str(limit), "keys_only": keys_only})

    @staticmethod
    def delete(key: bytes, range_end: bytes | None = None) -> Op:
        """Delete a key, or the keys in [key, range_end)."""
        return Op("delete_range", encode_key_range(key, range_end))


@dataclass(frozen=True, slots=True)
class PutResponse:
    """The result of a put in a transaction."""


@dataclass(frozen=True, slots=True)
class DeleteResponse:
    """The number of keys that a delete in a transaction removed."""

    deleted: int


@dataclass(frozen=True, slots=True)
class TxnResult:
    """The result of a transaction, with one response per operation. ``succeeded`` means all conditions held."""

    succeeded: bool
    revision: int
    responses: list[RangeResult | PutResponse | DeleteResponse]


@dataclass(frozen=True, slots=True)
class WatchEvent:
    """One change of a key; a deletion has key and revision in ``kv``, the last value in ``prev_kv``."""

    type: Literal["PUT", "DELETE"]
    kv: KeyValue
    prev_kv: KeyValue | None


@dataclass(frozen=True, slots=True)
class WatchBatch:
    """Changes up to ``revision``. A batch without events is a progress notification."""

    revision: int
    events: list[WatchEvent]


@dataclass(frozen=True, slots=True)
class EtcdMemberInfo:
    """An entry of the member list. The name is empty if the member has never started."""

    id: int
    name: str
    peer_urls: list[str]
    client_urls: list[str]
    is_learner: bool


@dataclass(frozen=True, slots=True)
class EtcdStatusResponse:
    """A member's status. ``leader`` is a member ID, or 0 without a leader. Sizes are in bytes."""

    version: str
    db_size: int
    db_in_use: int
    leader: int
    raft_index: int
    raft_term: int
    raft_applied_index: int
    is_learner: bool
    errors: list[str]
    member_id: int


@dataclass(frozen=True, slots=True)
class Alarm:
    """An alarm raised by a member: NOSPACE or CORRUPT."""

    member_id: int
    alarm: str


def prefix_end(prefix: bytes) -> bytes:
    """The end of the range of all keys with ``prefix`` (``b"\\0"``, every key, for the empty prefix)."""
    for i in range(len(prefix) - 1, -1, -1):
        if prefix[i] < 0xFF:
            return prefix[:i] + bytes([prefix[i] + 1])
    return b"\0"


def b64(data: bytes) -> str:
    return base64.b64encode(data).decode()


def encode_key_range(key: bytes, range_end: bytes | None) -> dict[str, Any]:
    key_range = {"key": b64(key)}
    if range_end is not None:
        key_range["range_end"] = b64(range_end)
    return key_range


def encode_put(key: bytes, value: bytes, lease: int) -> dict[str, Any]:
    return {"key": b64(key), "value": b64(value), "lease": str(lease)}


def parse_key_value(data: dict[str, Any]) -> KeyValue:
    return KeyValue(
        base64.b64decode(data.get("key", "")),
        base64.b64decode(data.get("value", "")),
        int(data.get("create_revision", 0)),
        int(data.get("mod_revision", 0)),
        int(data.get("version", 0)),
        int(data.get("lease", 0)),
    )


def parse_revision(data: dict[str, Any]) -> int:
    return int(data.get("header", {}).get("revision", 0))


def parse_range_result(data: dict[str, Any]) -> RangeResult:
    kvs = [parse_key_value(kv) for kv in data.get("kvs", [])]
    return RangeResult(kvs, parse_revision(data), bool(data.get("more", False)), int(data.get("count", 0)))


def parse_txn_response(data: dict[str, Any]) -> RangeResult | PutResponse | DeleteResponse:
    if "response_range" in data:
        return parse_range_result(data["response_range"])
    if "response_delete_range" in data:
        return DeleteResponse(int(data["response_delete_range"].get("deleted", 0)))
    return PutResponse()


def parse_watch_event(data: dict[str, Any]) -> WatchEvent:
    prev = data.get("prev_kv")
    return WatchEvent(
        data.get("type", "PUT"), parse_key_value(data["kv"]), parse_key_value(prev) if prev else None
    )


def parse_member(data: dict[str, Any]) -> EtcdMemberInfo:
    return EtcdMemberInfo(
        int(data["ID"]),
        data.get("name", ""),
        list(data.get("peerURLs", [])),
        list(data.get("clientURLs", [])),
        bool(data.get("isLearner", False)),
    )


def build_error(code: int, message: str) -> EtcdUnavailable | EtcdError:
    if code == _OUT_OF_RANGE and "compacted" in message:
        return Compacted(0, message)
    if code in _UNAVAILABLE_CODES:
        return EtcdUnavailable(message)
    return EtcdError(code, message)
