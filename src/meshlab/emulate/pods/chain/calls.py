"""HTTP and JSON-RPC replies of the emulated blockchain nodes, which serve the calls that probes and operators use.

The handlers are pure functions from a request and a `SyncState` to an HTTP response.
"""

import json
from collections.abc import Callable
from typing import Any

from meshlab.emulate.pods.chain.head import SyncState

HttpReply = tuple[int, str, bytes]
"""HTTP status, content type, body."""

JSON_TYPE = "application/json"
_METHOD_NOT_FOUND = -32601
_UNKNOWN_METHOD = "the method {} does not exist/is not available"


class RpcError(Exception):
    def __init__(self, code: int, message: str, data: object = None) -> None:
        super().__init__(message)
        self.body = {"code": code, "message": message} | ({} if data is None else {"data": data})


def reply_json(data: object, status: int = 200) -> HttpReply:
    return status, JSON_TYPE, json.dumps(data).encode()


def reply_text(text: str, status: int = 200) -> HttpReply:
    return status, "text/plain", text.encode()


def handle_rpc(
    state: SyncState,
    body: bytes,
    methods: dict[str, Callable[[SyncState], object]],
    unknown_method: str = _UNKNOWN_METHOD,
) -> HttpReply:
    """Handle a single or batch JSON-RPC 2.0 request. `unknown_method` is the template of that error's message."""
    try:
        request = json.loads(body)
    except ValueError:
        return reply_json({"jsonrpc": "2.0", "id": None, "error": {"code": -32700, "message": "parse error"}})
    if isinstance(request, list):
        return reply_json([_dispatch_rpc(state, item, methods, unknown_method) for item in request])
    return reply_json(_dispatch_rpc(state, request, methods, unknown_method))


def _dispatch_rpc(
    state: SyncState, request: Any, methods: dict[str, Callable[[SyncState], object]], unknown_method: str
) -> dict[str, object]:
    if not isinstance(request, dict) or "method" not in request:
        return {"jsonrpc": "2.0", "id": None, "error": {"code": -32600, "message": "invalid request"}}
    reply: dict[str, object] = {"jsonrpc": "2.0", "id": request.get("id")}
    call = methods.get(str(request["method"]))
    try:
        if call is None:
            raise RpcError(_METHOD_NOT_FOUND, unknown_method.format(request["method"]))
        reply["result"] = call(state)
    except RpcError as error:
        reply["error"] = error.body
    return reply
