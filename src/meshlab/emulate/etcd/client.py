"""An etcd client for the emulated API server and Talos machines, using etcd's JSON gateway.

The gateway is part of every etcd since 3.0 (``/v3/...``, JSON over HTTP); its streams are lines of
``{"result": ...}``.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import json
import ssl
from collections.abc import AsyncGenerator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from meshlab.emulate.etcd.wire import (
    Alarm,
    Compacted,
    Compare,
    EtcdError,
    EtcdMemberInfo,
    EtcdStatusResponse,
    EtcdUnavailable,
    Op,
    RangeResult,
    TxnResult,
    WatchBatch,
    build_error,
    encode_key_range,
    encode_put,
    parse_member,
    parse_range_result,
    parse_revision,
    parse_txn_response,
    parse_watch_event,
    prefix_end,
)
from meshlab.emulate.network.sockets import create_client_socket

if TYPE_CHECKING:
    import aiohttp

__all__ = [
    "Compacted",
    "Compare",
    "EtcdClient",
    "EtcdError",
    "EtcdUnavailable",
    "Op",
    "RangeResult",
    "WatchBatch",
    "prefix_end",
]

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
        self._ssl = ssl_context
        self._local_addr = local_addr
        self._timeout_s = timeout_s
        self._session: aiohttp.ClientSession | None = None

    def _get_session(self) -> aiohttp.ClientSession:
        import aiohttp

        if self._session is None or self._session.closed:
            connector = aiohttp.TCPConnector(
                ssl=self._ssl if self._ssl is not None else True,
                local_addr=None if self._local_addr is None else (self._local_addr, 0),
                socket_factory=create_client_socket,
                limit=0,
            )
            self._session = aiohttp.ClientSession(connector=connector, trust_env=False)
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
        import aiohttp

        timeout = aiohttp.ClientTimeout(total=timeout_s or self._timeout_s)
        try:
            async with self._get_session().post(
                self.base_url + path, json=body, timeout=timeout, headers=headers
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
        import aiohttp

        timeout = aiohttp.ClientTimeout(total=None, sock_connect=self._timeout_s, sock_read=idle_s)
        try:  # a member that loses its leader ends the stream
            async with self._get_session().post(
                self.base_url + path, json=body, timeout=timeout, headers=REQUIRE_LEADER_HEADERS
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
        self,
        key: bytes,
        range_end: bytes | None = None,
        *,
        limit: int = 0,
        revision: int = 0,
        serializable: bool = False,
        keys_only: bool = False,
        count_only: bool = False,
    ) -> RangeResult:
        """Read a key, or the keys in [key, range_end) in key order.

        Parameters
        ----------
        limit
            The maximum number of keys, or 0 for all.
        revision
            The revision to read at, or 0 for the latest.
        serializable
            Read the member's local copy. This works without a leader, but may be stale.

        Raises
        ------
        Compacted
            The revision is older than the last compaction.
        """
        body = encode_key_range(key, range_end) | {
            "limit": str(limit),
            "revision": str(revision),
            "serializable": serializable,
            "keys_only": keys_only,
            "count_only": count_only,
        }
        return parse_range_result(await self._call("/v3/kv/range", body))

    async def put(self, key: bytes, value: bytes, *, lease: int = 0) -> int:
        """Write a key and return the new revision."""
        return parse_revision(await self._call("/v3/kv/put", encode_put(key, value, lease)))

    async def delete(self, key: bytes, range_end: bytes | None = None) -> tuple[int, int]:
        """Delete a key, or the keys in [key, range_end). Return (deleted count, revision)."""
        data = await self._call("/v3/kv/deleterange", encode_key_range(key, range_end))
        return int(data.get("deleted", 0)), parse_revision(data)

    async def txn(
        self, compare: Sequence[Compare], success: Sequence[Op], failure: Sequence[Op] = ()
    ) -> TxnResult:
        """Atomically run ``success`` if all conditions hold, and ``failure`` otherwise."""
        body = {
            "compare": [condition.as_json() for condition in compare],
            "success": [{f"request_{op.kind}": op.request} for op in success],
            "failure": [{f"request_{op.kind}": op.request} for op in failure],
        }
        data = await self._call("/v3/kv/txn", body)
        responses = [parse_txn_response(response) for response in data.get("responses", [])]
        return TxnResult(bool(data.get("succeeded", False)), parse_revision(data), responses)

    async def watch(
        self,
        key: bytes,
        range_end: bytes | None = None,
        *,
        start_revision: int = 0,
        prev_kv: bool = True,
        progress: bool = False,
        idle_s: float | None = None,
    ) -> AsyncGenerator[WatchBatch]:
        """Yield changes to a key, or to [key, range_end), from ``start_revision`` (0 means now).

        To continue from a read without gaps, start at its revision + 1.

        Parameters
        ----------
        progress
            Also yield empty batches at the server's progress notification interval.
        idle_s
            Idle timeout, or None to wait forever. A partition raises no socket error, so enable ``progress``
            and set this to a few progress intervals.

        Raises
        ------
        Compacted
            The start revision is older than the last compaction.
        EtcdUnavailable
            The connection broke or timed out, or the member lost its leader. Resume at the last revision + 1.
        """
        request = encode_key_range(key, range_end) | {
            "start_revision": str(start_revision),
            "prev_kv": prev_kv,
            "progress_notify": progress,
        }
        stream = self._stream("/v3/watch", {"create_request": request}, idle_s)
        async with contextlib.aclosing(stream):
            async for result in stream:
                if int(result.get("compact_revision", 0)):
                    raise Compacted(int(result["compact_revision"]))
                if result.get("canceled", False):
                    raise EtcdUnavailable(
                        f"watch cancelled: {result.get('cancel_reason', 'no reason given')}"
                    )
                events = [parse_watch_event(event) for event in result.get("events", [])]
                if events or (progress and not result.get("created", False)):
                    yield WatchBatch(parse_revision(result), events)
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

    async def member_promote(self, member_id: int) -> list[EtcdMemberInfo]:
        """Promote a learner to a voter. Fails with FAILED_PRECONDITION (9) while it lags behind the leader."""
        data = await self._call("/v3/cluster/member/promote", {"ID": str(member_id)})
        return [parse_member(member) for member in data.get("members", [])]

    async def member_remove(self, member_id: int) -> list[EtcdMemberInfo]:
        """Remove a member and return the remaining ones."""
        data = await self._call("/v3/cluster/member/remove", {"ID": str(member_id)})
        return [parse_member(member) for member in data.get("members", [])]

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
        """Deactivate an alarm."""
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
        """Return whether a quorum read succeeds. Unlike `health`, this passes during a NOSPACE alarm."""
        try:
            await self._call("/v3/kv/range", encode_key_range(key, None), headers=REQUIRE_LEADER_HEADERS)
        except EtcdUnavailable, EtcdError:
            return False
        return True

    async def health(self) -> bool:
        """Return whether the member reports that it has a leader and can commit."""
        import aiohttp

        timeout = aiohttp.ClientTimeout(total=self._timeout_s)
        try:
            async with self._get_session().get(self.base_url + "/health", timeout=timeout) as response:
                return bool(json.loads(await response.text()).get("health") == "true")
        except TimeoutError, aiohttp.ClientError, OSError, ValueError:
            return False

    async def wait_healthy(self, deadline_s: float = 30.0) -> None:
        """Wait until the member is healthy. Raise `EtcdUnavailable` after ``deadline_s`` seconds."""
        loop = asyncio.get_running_loop()
        end = loop.time() + deadline_s
        while not await self.health():
            if loop.time() > end:
                raise EtcdUnavailable(f"{self.base_url} is not healthy after {deadline_s:g} s")
            await asyncio.sleep(0.05)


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
