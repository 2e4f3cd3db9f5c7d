"""Requests that the API server forwards: logs, exec and port-forward to kubelets, and the proxy subresource."""

import asyncio
import ssl
from collections.abc import Callable

import aiohttp
from aiohttp import web
from yarl import URL

from meshlab.emulate.kubernetes.objects import meta, status
from meshlab.emulate.kubernetes.objects.resources import get_resource
from meshlab.emulate.kubernetes.objects.status import ApiError, Object
from meshlab.emulate.kubernetes.server.requestinfo import RequestInfo
from meshlab.emulate.kubernetes.storage.registry import ObjectRegistry
from meshlab.emulate.network.http_proxy import is_websocket_request, proxy_websocket, relay_response
from meshlab.emulate.network.https import create_client_session

Dial = Callable[[str, int], tuple[str, int]]
"""A function that maps a cluster address and port to the local host and port that serve it."""

_STRIPPED_HEADERS = {
    "connection",
    "keep-alive",
    "proxy-authenticate",
    "proxy-authorization",
    "te",
    "trailers",
    "transfer-encoding",
    "upgrade",
    "host",
    "content-length",
    "authorization",
    "accept-encoding",
}
CONNECT_TIMEOUT_S = 30.0
"""kube-apiserver's dial timeout for kubelets, pods and services."""
_LOG_QUERY = ("follow", "previous", "sinceSeconds", "sinceTime", "timestamps", "tailLines", "limitBytes")


def split_target(name: str) -> tuple[str, str, str]:
    """Split a proxy target ``[scheme:]name[:port]`` into (scheme, name, port)."""
    parts = name.split(":")
    if len(parts) == 3:
        return parts[0] or "http", parts[1], parts[2]
    if len(parts) == 2:
        return "http", parts[0], parts[1]
    return "http", name, ""


class BackendProxy:
    """The connections from one API server to kubelets, pods and services.

    Parameters
    ----------
    dial
        Maps a cluster address and port to the host and port to connect to.
    local_addr
        The source address: the loopback address of the API server's machine.
    kubelet_context
        The TLS context with the API server's kubelet client certificate.
    """

    def __init__(
        self,
        registry: ObjectRegistry,
        dial: Dial,
        local_addr: str | None,
        kubelet_context: ssl.SSLContext | None,
    ) -> None:
        self._registry = registry
        self._dial = dial
        self._local_addr = local_addr
        self._kubelet_context = kubelet_context
        self._session: aiohttp.ClientSession | None = None

    def _get_session(self) -> aiohttp.ClientSession:
        if self._session is None:
            timeout = aiohttp.ClientTimeout(total=None, sock_connect=CONNECT_TIMEOUT_S)
            self._session = create_client_session(self._local_addr, timeout=timeout, auto_decompress=False)
        return self._session

    async def close(self) -> None:
        """Close all outgoing connections."""
        if self._session is not None:
            await self._session.close()

    async def stream_log(self, request: web.Request, info: RequestInfo) -> web.StreamResponse:
        """Stream a container's log from the kubelet of its node."""
        pod = await self._registry.get(get_resource("pods"), info.namespace, info.name)
        container = _select_container(pod, request.query.get("container", ""))
        node_name = pod["spec"].get("nodeName")
        if not node_name:
            return web.Response(body=b"", content_type="text/plain")
        address, port = await self._get_kubelet_address(node_name)
        host, real_port = self._dial(address, port)
        url = f"https://{host}:{real_port}/containerLogs/{info.namespace}/{info.name}/{container}"
        query = {k: request.query[k] for k in _LOG_QUERY if k in request.query}
        try:
            async with self._get_session().get(
                url, params=query, ssl=self._kubelet_context or False
            ) as backend_response:
                if backend_response.status != 200:
                    text = await backend_response.text()
                    raise ApiError(
                        backend_response.status,
                        "BadRequest" if backend_response.status == 400 else "NotFound",
                        text,
                    )
                return await relay_response(request, backend_response, {"Content-Type": "text/plain"})
        except (aiohttp.ClientError, TimeoutError) as error:
            detail = f'Get "https://{address}:{port}/containerLogs/{info.namespace}/{info.name}/{container}": {error}'
            raise ApiError(500, "InternalError", f"Internal error occurred: {detail}") from None

    async def _get_kubelet_address(self, node_name: str) -> tuple[str, int]:
        """Return the cluster address and port of a node's kubelet."""
        node = await self._registry.get(get_resource("nodes"), "", node_name)
        address = next(
            (a["address"] for a in node["status"].get("addresses") or () if a["type"] == "InternalIP"), ""
        )
        port = (node["status"].get("daemonEndpoints") or {}).get("kubeletEndpoint", {}).get("Port", 10250)
        return address, port

    async def proxy_websocket(self, request: web.Request, info: RequestInfo) -> web.StreamResponse:
        """Connect the client's WebSocket to the pod's kubelet for exec or port-forward.

        Modelled on ``pkg/registry/core/pod`` of Kubernetes 1.36.
        """
        pod = await self._registry.get(get_resource("pods"), info.namespace, info.name)
        if not is_websocket_request(request):
            raise ApiError(400, "BadRequest", "Upgrade request required: only websockets are served here")
        node_name = pod["spec"].get("nodeName")
        if not node_name:
            raise status.bad_request(f"pod {info.name} does not have a host assigned")
        path = f"/{info.namespace}/{info.name}"
        if info.subresource == "exec":
            path = f"/exec{path}/{_select_container(pod, request.query.get('container', ''))}"
            query = [("command", argument) for argument in request.query.getall("command", [])]
        else:
            path = f"/portForward{path}"
            query = [("port", ",".join(request.query.getall("ports", [])))]
        address, port = await self._get_kubelet_address(node_name)
        host, real_port = self._dial(address, port)
        url = URL.build(scheme="https", host=host, port=real_port, path=path, query=query)
        try:
            return await proxy_websocket(
                request, self._get_session(), url, self._kubelet_context or False, {}
            )
        except (aiohttp.ClientError, TimeoutError, OSError) as error:
            reason = _format_dial_error(error, address, port)
            raise ApiError(500, "InternalError", f"error dialing backend: {reason}") from None

    async def _resolve_target(self, info: RequestInfo) -> tuple[str, str, int]:
        scheme, name, requested_port = split_target(info.name)
        if info.resource.plural == "services":
            return scheme, *await self._resolve_service(info.namespace, name, requested_port)
        if info.resource.plural == "nodes":
            address, port = await self._get_kubelet_address(name)
            return "https", address, int(requested_port or port)
        pod = await self._registry.get(get_resource("pods"), info.namespace, name)
        address = pod["status"].get("podIP")
        if not address:
            raise status.bad_request("address not allowed")
        if not requested_port:
            ports = [p["containerPort"] for c in pod["spec"]["containers"] for p in c.get("ports") or ()]
            requested_port = str(ports[0] if ports else 80)
        return scheme, address, int(requested_port)

    async def _resolve_service(self, namespace: str, name: str, requested_port: str) -> tuple[str, int]:
        service = await self._registry.get(get_resource("services"), namespace, name)
        ports = service["spec"].get("ports") or []
        port = next((p for p in ports if requested_port in ("", p.get("name"), str(p["port"]))), None)
        unavailable_error = ApiError(
            503, "ServiceUnavailable", f'no endpoints available for service "{name}"'
        )
        if port is None:
            raise unavailable_error
        try:
            endpoints = await self._registry.get(get_resource("endpoints"), namespace, name)
        except ApiError:
            raise unavailable_error from None
        for subset in endpoints.get("subsets") or ():
            for entry in subset.get("ports") or ():
                if entry.get("name", "") == port.get("name", "") and subset.get("addresses"):
                    return subset["addresses"][0]["ip"], entry["port"]
        raise unavailable_error

    async def proxy(self, request: web.Request, info: RequestInfo) -> web.StreamResponse:
        """Forward an HTTP request to a pod, service or node and stream the response back."""
        scheme, address, port = await self._resolve_target(info)
        host, real_port = self._dial(address, port)
        url = URL(f"{scheme}://{host}:{real_port}/{info.tail}", encoded=True)
        if request.query_string:
            url = URL(f"{url}?{request.rel_url.raw_query_string}", encoded=True)
        headers = {k: v for k, v in request.headers.items() if k.lower() not in _STRIPPED_HEADERS}
        headers["X-Forwarded-For"] = request.remote or ""
        headers["Host"] = f"{address}:{port}"
        body = await request.read()
        tls = self._kubelet_context if info.resource.plural == "nodes" else False
        try:
            async with self._get_session().request(
                request.method,
                url,
                headers=headers,
                data=body or None,
                ssl=tls or False,
                allow_redirects=False,
            ) as backend_response:
                response_headers = {
                    k: v for k, v in backend_response.headers.items() if k.lower() not in _STRIPPED_HEADERS
                }
                return await relay_response(request, backend_response, response_headers)
        except (aiohttp.ClientError, TimeoutError, asyncio.IncompleteReadError, OSError) as error:
            reason = _format_dial_error(error, address, port)
            raise ApiError(503, "ServiceUnavailable", f"error trying to reach service: {reason}") from None


def _format_dial_error(error: BaseException, address: str, port: int) -> str:
    if isinstance(error, TimeoutError):
        return f"dial tcp {address}:{port}: i/o timeout"
    cause = getattr(error, "os_error", error)
    if isinstance(cause, ConnectionRefusedError):
        return f"dial tcp {address}:{port}: connect: connection refused"
    return str(error) or type(error).__name__


def _select_container(pod: Object, requested_name: str) -> str:
    names = [container["name"] for container in pod["spec"]["containers"]]
    init_names = [container["name"] for container in pod["spec"].get("initContainers") or ()]
    name = meta.get_name(pod)
    if requested_name:
        if requested_name not in names + init_names:
            raise status.bad_request(f"container {requested_name} is not valid for pod {name}")
        return requested_name
    if len(names) > 1:
        default = (pod["metadata"].get("annotations") or {}).get("kubectl.kubernetes.io/default-container")
        if default in names:
            return str(default)
        choices = " ".join(names)
        raise status.bad_request(
            f"a container name must be specified for pod {name}, choose one of: [{choices}]"
        )
    return str(names[0])
