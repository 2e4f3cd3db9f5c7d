"""An etcd client for the emulated API server and Talos machines, using etcd's JSON gateway.

The gateway is part of every etcd since 3.0 (``/v3/...``, JSON over HTTP); its streams are lines of
``{"result": ...}``.
"""

import base64
import contextlib
import json
import ssl
from collections.abc import AsyncGenerator, Mapping, Sequence
from typing import Any

import aiohttp

from meshlab.emulate.etcd.wire import (
    Alarm,
    Compacted,
    EtcdError,
    EtcdMemberInfo,
    EtcdStatusResponse,
    EtcdUnavailable,
    KeyValue,
    RangeResult,
    b64,
    build_error,
    encode_key_range,
    parse_key_value,
    parse_member,
    parse_range_result,
    parse_revision,
    prefix_end,
)
from meshlab.emulate.network.https import create_client_session

REQUIRE_LEADER_HEADERS = {"Grpc-Metadata-hasleader": "true"}
"""Headers that make a member without a leader fail immediately instead of waiting."""


class EtcdClient:
    """A client for one member of an etcd cluster.

    Parameters
    ----------
    base_url
        Client URL of the member, such as ``https://127.20.1.11:2379``.
    ssl_context
        A context with etcd's CA and a client certificate. None for plain HTTP.
    local_addr
        Loopback address of the calling machine, which identifies the source to the emulated network.
    timeout_s
        Request timeout. etcd's own is 5 s plus two election timeouts (7 s).
    """

    def __init__(
        self,
        base_url: str,
        ssl_context: ssl.SSLContext | None = None,
        local_addr: str | None = None,
        *,
        timeout_s: float = 10.0,
    ) -> None:
        self.base_url = base_url.rstrip("/")
        self._ssl = ssl_context or True
        self._local_addr = local_addr
        self._timeout_s = timeout_s
        self._session: aiohttp.ClientSession | None = None

    def _get_session(self) -> aiohttp.ClientSession:
        if self._session is None:
            self._session = create_client_session(self._local_addr)
        return self._session

    async def close(self) -> None:
        """Close all connections, including open watches."""
        if self._session is not None:
            await self._session.close()
            self._session = None

    async def __aenter__(self) -> EtcdClient:
        return self

    async def __aexit__(self, *exc: object) -> None:
        await self.close()

    async def _call(
        self,
        path: str,
        body: dict[str, Any],
        *,
        timeout_s: float | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> dict[str, Any]:
        timeout = aiohttp.ClientTimeout(total=timeout_s or self._timeout_s)
        try:
            async with self._get_session().post(
                self.base_url + path, json=body, ssl=self._ssl, timeout=timeout, headers=headers
            ) as response:
                text = await response.text()
                status = response.status
        except TimeoutError as error:
            raise EtcdUnavailable(
                f"{self.base_url}: no answer to {path} within {timeout.total:g} s"
            ) from error
        except (aiohttp.ClientError, OSError) as error:
            raise EtcdUnavailable(f"{self.base_url}: {error}") from error
        return self._parse_response(status, text, path)

    def _parse_response(self, status: int, text: str, path: str) -> dict[str, Any]:
        try:
            data = json.loads(text)
        except ValueError as error:
            raise EtcdUnavailable(
                f"{self.base_url}: {path} answered HTTP {status}: {text[:200]!r}"
            ) from error
        if status != 200 or "code" in data:
            # The default, 2, is the gRPC code UNKNOWN.
            raise build_error(
                int(data.get("code", 2)), str(data.get("message", data.get("error", text[:200])))
            )
        return dict(data)

    async def _stream(
        self, path: str, body: dict[str, Any], idle_s: float | None
    ) -> AsyncGenerator[dict[str, Any]]:
        """Yield the results of a streaming call. Raise `EtcdUnavailable` after ``idle_s`` seconds without data."""
        timeout = aiohttp.ClientTimeout(total=None, sock_connect=self._timeout_s, sock_read=idle_s)
        try:  # a member that loses its leader ends the stream
            async with self._get_session().post(
                self.base_url + path,
                json=body,
                ssl=self._ssl,
                timeout=timeout,
                headers=REQUIRE_LEADER_HEADERS,
            ) as response:
                if response.status != 200:
                    self._parse_response(response.status, await response.text(), path)
                async for line in _iter_lines(response.content):
                    message = json.loads(line)
                    if "error" in message:
                        error = message["error"]
                        code = int(error.get("grpc_code", error.get("code", 2)))
                        raise build_error(code, str(error.get("message", error)))
                    yield message["result"]
        except TimeoutError as error:
            raise EtcdUnavailable(f"{self.base_url}: {path} sent no data for {idle_s} s") from error
        except (aiohttp.ClientError, OSError) as error:
            raise EtcdUnavailable(f"{self.base_url}: {error}") from error

    async def range(
        self, key: bytes, range_end: bytes | None = None, *, limit: int = 0, revision: int = 0
    ) -> RangeResult:
        """Read a key, or the keys in [key, range_end) in key order. By default, read all at the latest revision.

        Raises
        ------
        Compacted
            The revision is older than the last compaction.
        """
        body = encode_key_range(key, range_end) | {"limit": str(limit), "revision": str(revision)}
        return parse_range_result(await self._call("/v3/kv/range", body))

    async def put(self, key: bytes, value: bytes) -> int:
        """Write a key and return the new revision."""
        return parse_revision(await self._call("/v3/kv/put", {"key": b64(key), "value": b64(value)}))

    async def delete(self, key: bytes, range_end: bytes | None = None) -> tuple[int, int]:
        """Delete a key, or the keys in [key, range_end). Return (deleted count, revision)."""
        data = await self._call("/v3/kv/deleterange", encode_key_range(key, range_end))
        return int(data.get("deleted", 0)), parse_revision(data)

    async def compare_and_swap(
        self, key: bytes, expected: int, value: bytes | None, *, lease: int = 0
    ) -> int | None:
        """Write a key, or delete it if `value` is None, provided that it was last changed at revision `expected`.

        A key that does not exist has revision 0. Return the new revision, or None if the condition does not hold.
        """
        condition = {"key": b64(key), "target": "MOD", "result": "EQUAL", "mod_revision": str(expected)}
        if value is None:
            operation = {"request_delete_range": {"key": b64(key)}}
        else:
            operation = {"request_put": {"key": b64(key), "value": b64(value), "lease": str(lease)}}
        data = await self._call("/v3/kv/txn", {"compare": [condition], "success": [operation]})
        return parse_revision(data) if data.get("succeeded") else None

    async def watch(self, prefix: bytes, start_revision: int) -> AsyncGenerator[list[KeyValue]]:
        """Yield batches of changes to the keys with a prefix. To continue from a read, start at its revision + 1.

        Raises
        ------
        Compacted
            The start revision is older than the last compaction.
        EtcdUnavailable
            The connection broke, or the member lost its leader. Resume at the last revision + 1.
        """
        request = encode_key_range(prefix, prefix_end(prefix)) | {"start_revision": str(start_revision)}
        stream = self._stream("/v3/watch", {"create_request": request}, None)
        async with contextlib.aclosing(stream):
            async for result in stream:
                if int(result.get("compact_revision", 0)):
                    raise Compacted
                if result.get("canceled", False):
                    raise EtcdUnavailable(
                        f"watch cancelled: {result.get('cancel_reason', 'no reason given')}"
                    )
                if events := result.get("events"):
                    yield [
                        parse_key_value(event["kv"], deleted=event.get("type") == "DELETE")
                        for event in events
                    ]
        raise EtcdUnavailable(f"{self.base_url}: the watch stream ended")

    async def compact(self, revision: int) -> None:
        """Discard history before ``revision`` and wait for the physical compaction."""
        await self._call("/v3/kv/compaction", {"revision": str(revision), "physical": True})

    async def lease_grant(self, ttl_s: int) -> int:
        """Create a lease with the given TTL and return its ID."""
        return int((await self._call("/v3/lease/grant", {"TTL": str(ttl_s)}))["ID"])

    async def member_list(self) -> list[EtcdMemberInfo]:
        """Return the members sorted by ID. The read is linearizable and fails immediately without a leader."""
        data = await self._call(
            "/v3/cluster/member/list", {"linearizable": True}, headers=REQUIRE_LEADER_HEADERS
        )
        return sorted(
            (parse_member(member) for member in data.get("members", [])), key=lambda member: member.id
        )

    async def member_add(self, peer_urls: Sequence[str], *, learner: bool = True) -> EtcdMemberInfo:
        """Add a member, by default as a non-voting learner."""
        body = {"peerURLs": list(peer_urls), "isLearner": learner}
        return parse_member((await self._call("/v3/cluster/member/add", body))["member"])

    async def member_promote(self, member_id: int) -> None:
        """Promote a learner to a voter. Fails with FAILED_PRECONDITION (9) while it lags behind the leader."""
        await self._call("/v3/cluster/member/promote", {"ID": str(member_id)})

    async def member_remove(self, member_id: int) -> None:
        await self._call("/v3/cluster/member/remove", {"ID": str(member_id)})

    async def status(self) -> EtcdStatusResponse:
        """Return this member's status."""
        data = await self._call("/v3/maintenance/status", {})
        return EtcdStatusResponse(
            str(data.get("version", "")),
            int(data.get("dbSize", 0)),
            int(data.get("dbSizeInUse", 0)),
            int(data.get("leader", 0)),
            int(data.get("raftIndex", 0)),
            int(data.get("raftTerm", 0)),
            int(data.get("raftAppliedIndex", 0)),
            bool(data.get("isLearner", False)),
            [str(error) for error in data.get("errors", [])],
            int(data["header"]["member_id"]),
        )

    async def move_leader(self, target_id: int) -> None:
        """Transfer leadership to another member. Raise `EtcdError` if this member is not the leader."""
        await self._call("/v3/maintenance/transfer-leadership", {"targetID": str(target_id)})

    async def alarms(self) -> list[Alarm]:
        """Return the active alarms."""
        data = await self._call("/v3/maintenance/alarm", {"action": "GET"})
        return [Alarm(int(a.get("memberID", 0)), str(a.get("alarm", ""))) for a in data.get("alarms", [])]

    async def arm(self, alarm: Alarm) -> None:
        """Activate an alarm. NOSPACE makes all members reject writes, as if the quota were exceeded."""
        request = {"action": "ACTIVATE", "memberID": str(alarm.member_id), "alarm": alarm.alarm}
        await self._call("/v3/maintenance/alarm", request)

    async def disarm(self, alarm: Alarm) -> None:
        """Deactivate an alarm, like ``etcdctl alarm disarm``."""
        request = {"action": "DEACTIVATE", "memberID": str(alarm.member_id), "alarm": alarm.alarm}
        await self._call("/v3/maintenance/alarm", request)

    async def defragment(self) -> None:
        """Release this member's free database pages to the filesystem. The member blocks meanwhile."""
        await self._call("/v3/maintenance/defragment", {}, timeout_s=120.0)

    async def snapshot(self) -> AsyncGenerator[bytes]:
        """Yield the member's database in chunks, followed by etcd's SHA-256 checksum."""
        stream = self._stream("/v3/maintenance/snapshot", {}, self._timeout_s)
        async with contextlib.aclosing(stream):
            async for result in stream:
                blob = base64.b64decode(result.get("blob", ""))
                if blob:
                    yield blob

    async def can_read(self, key: bytes) -> bool:
        """Return whether a quorum read succeeds. Unlike ``/health``, this passes during a NOSPACE alarm."""
        try:
            await self._call("/v3/kv/range", encode_key_range(key, None), headers=REQUIRE_LEADER_HEADERS)
        except EtcdUnavailable, EtcdError:
            return False
        return True


async def _iter_lines(content: aiohttp.StreamReader) -> AsyncGenerator[bytes]:
    """Yield lines of any length. Snapshot chunks exceed aiohttp's line limit."""
    line_fragments: list[bytes] = []
    async for chunk in content.iter_any():
        *line_endings, rest = chunk.split(b"\n")
        for fragment in line_endings:
            line_fragments.append(fragment)
            line = b"".join(line_fragments)
            line_fragments = []
            if line.strip():
                yield line
        if rest:
            line_fragments.append(rest)
    if line_fragments:
        yield b"".join(line_fragments)
