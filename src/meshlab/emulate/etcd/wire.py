"""Request, response and error types of etcd's JSON gateway.

Bytes are encoded as base64 and 64-bit integers as strings. Fields with zero values are omitted.
"""

import base64
from dataclasses import dataclass
from typing import Any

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
    """The requested revision was compacted."""

    def __init__(self) -> None:
        super().__init__(_OUT_OF_RANGE, "mvcc: required revision has been compacted")


@dataclass(frozen=True, slots=True)
class KeyValue:
    """A key and the revision of its last change. In a watch, the value of a deleted key is None."""

    key: bytes
    value: bytes | None
    mod_revision: int


@dataclass(frozen=True, slots=True)
class RangeResult:
    """The result of a range read. ``count`` includes the keys beyond the limit."""

    kvs: list[KeyValue]
    revision: int
    count: int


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


def parse_key_value(data: dict[str, Any], *, deleted: bool = False) -> KeyValue:
    value = None if deleted else base64.b64decode(data.get("value", ""))
    return KeyValue(base64.b64decode(data["key"]), value, int(data["mod_revision"]))


def parse_revision(data: dict[str, Any]) -> int:
    return int(data.get("header", {}).get("revision", 0))


def parse_range_result(data: dict[str, Any]) -> RangeResult:
    kvs = [parse_key_value(kv) for kv in data.get("kvs", [])]
    return RangeResult(kvs, parse_revision(data), int(data.get("count", 0)))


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
        return Compacted()
    if code in _UNAVAILABLE_CODES:
        return EtcdUnavailable(message)
    return EtcdError(code, message)
