"""JSON responses, content negotiation and discovery routing for the emulated Kubernetes API server."""

import json
from typing import Any

from aiohttp import web
from multidict import CIMultiDict

from meshlab.emulate.kubernetes.objects import status
from meshlab.emulate.kubernetes.objects.status import ApiError, Object
from meshlab.emulate.kubernetes.server import discovery, openapi_v2

JSON = "application/json"


def encode_json(body: Any) -> bytes:
    """Encode an object as compact JSON with a trailing newline, like kube-apiserver."""
    return json.dumps(body, separators=(",", ":")).encode() + b"\n"


def build_response(body: Any, code: int = 200, warnings: list[str] | None = None) -> web.Response:
    """Build a JSON response with one ``Warning`` header per warning."""
    headers: CIMultiDict[str] = CIMultiDict({"Cache-Control": "no-cache, private"})
    for text in warnings or ():
        quoted = text.replace("\\", "\\\\").replace('"', '\\"')
        headers.add("Warning", f'299 - "{quoted}"')
    return web.Response(status=code, body=encode_json(body), content_type=JSON, headers=headers)


def build_error_response(error: ApiError) -> web.Response:
    response = build_response(error.status, error.code)
    if error.retry_after_s is not None:
        response.headers["Retry-After"] = str(error.retry_after_s)
    return response


def serve_discovery(path: str, address: str) -> web.StreamResponse:
    """Serve a version, discovery or OpenAPI document. Clients that prefer aggregated discovery fall back to these."""
    if path == "/version":
        return build_response(discovery.build_version_info())
    if path == "/api":
        return build_response(discovery.build_api_versions(address))
    if path == "/apis":
        return build_response(discovery.build_group_list())
    if path == "/openapi/v3":
        return build_response(discovery.build_openapi_index())
    if path.startswith("/openapi/v3/"):
        document = discovery.build_openapi_v3(path.removeprefix("/openapi/v3/"))
        if document is not None:
            return web.Response(body=document, content_type=JSON)
    if path == "/openapi/v2":
        return web.Response(body=openapi_v2.encode_document(), content_type=openapi_v2.CONTENT_TYPE)
    segments = path.strip("/").split("/")
    listing: Object | None = None
    if segments[0] == "api" and len(segments) == 2:
        listing = discovery.build_resource_list("", segments[1])
    elif segments[0] == "apis" and len(segments) == 3:
        listing = discovery.build_resource_list(segments[1], segments[2])
    elif segments[0] == "apis" and len(segments) == 2:
        listing = discovery.build_api_group(segments[1])
    if listing is None:
        raise status.no_such_path()
    return build_response(listing)


def get_table_include_policy(request: web.Request) -> str | None:
    """Return the ``includeObject`` policy if the client requested a Table, otherwise None."""
    accept = request.headers.get("Accept", "")
    return request.query.get("includeObject", "Metadata") if _accepts_table(accept) else None


def _accepts_table(accept: str) -> bool:
    preferred_type = accept.split(",")[0]
    return "as=Table" in preferred_type and "v=v1;" in preferred_type + ";"
