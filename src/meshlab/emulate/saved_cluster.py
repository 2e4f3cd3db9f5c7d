"""Serve the saved evidence of an incident as a read-only Kubernetes API, so that kubectl, k9s and stern can
browse its events and logs.

The server listens on loopback and requires the token from its kubeconfig.
"""

import asyncio
import base64
import json
import os
import secrets
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from aiohttp import web

from meshlab.emulate.kubernetes.objects import protobuf, selectors, status
from meshlab.emulate.kubernetes.objects.status import ApiError, Object
from meshlab.emulate.kubernetes.server import tables
from meshlab.emulate.kubernetes.server.credentials import build_kubeconfig
from meshlab.emulate.kubernetes.server.requestinfo import RequestInfo, is_resource_path, parse_request
from meshlab.emulate.kubernetes.server.responses import (
    JSON,
    build_error_response,
    build_response,
    encode_json,
    get_table_include_policy,
    serve_discovery,
)
from meshlab.emulate.kubernetes.server.watching import INITIAL_EVENTS_END
from meshlab.emulate.kubernetes.storage.events import to_events_v1
from meshlab.emulate.network.https import create_server_context
from meshlab.emulate.saved_logs import SavedLogOptions, parse_count, parse_flag, read_log_rows
from meshlab.emulate.saved_objects import build_objects, map_pods_to_log_sources
from meshlab.incident.record import Incident
from meshlab.live.talos.pki import create_ca, issue
from meshlab.model import MeshlabError

HOST = "127.0.0.1"
MAX_WATCH_S = 300.0
ACCESS_REVIEW_PATH = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews"
"""The only path that accepts POST. k9s shows a resource only after an access review allows it."""
_READ_ONLY_MESSAGE = "this cluster is a read-only snapshot of an incident"


class SavedCluster:
    """A read-only API server for the objects and logs of one incident."""

    def __init__(self, incident: Incident) -> None:
        self.token = secrets.token_urlsafe(32)
        self._ca = create_ca("ecdsa", common_name="incident")
        self._incident = incident
        self._log_sources = map_pods_to_log_sources(incident)
        self._objects = build_objects(incident, self._log_sources)

    @asynccontextmanager
    async def serve(self, port: int = 0) -> AsyncIterator[str]:
        """Serve the API for the duration of the context and yield its URL.

        Raises
        ------
        MeshlabError
            The port is in use or privileged.
        """
        app = web.Application()
        app.router.add_route("*", "/{path:.*}", self.handle)
        runner = web.AppRunner(app, access_log=None, handler_cancellation=True, shutdown_timeout=1.0)
        await runner.setup()
        try:
            try:
                await web.TCPSite(runner, HOST, port, ssl_context=self._create_tls_context()).start()
            except OSError as error:
                reason = os.strerror(error.errno) if error.errno else error
                raise MeshlabError(f"cannot listen on {HOST}:{port}: {reason}") from None
            yield f"https://{HOST}:{runner.addresses[0][1]}"
        finally:
            await runner.cleanup()

    def _create_tls_context(self) -> ssl.SSLContext:
        """Create the server's TLS context. kubectl sends bearer tokens only over TLS."""
        key_pair = issue(self._ca, usage="server", common_name="incident", addresses=[HOST])
        return create_server_context(key_pair.certificate.encode(), key_pair.key.reveal_bytes())

    def kubeconfig(self, address: str) -> Object:
        """Return a kubeconfig for this server."""
        ca_data = base64.b64encode(self._ca.certificate.encode()).decode()
        cluster = {"server": address, "certificate-authority-data": ca_data}
        return build_kubeconfig("incident", cluster, "incident", {"token": self.token})

    async def handle(self, request: web.Request) -> web.StreamResponse:
        """Handle a request. API errors are returned as Status objects."""
        try:
            return await self._dispatch(request)
        except ApiError as error:
            return build_error_response(error)

    async def _dispatch(self, request: web.Request) -> web.StreamResponse:
        token = request.headers.get("Authorization", "").removeprefix("Bearer ")
        if not secrets.compare_digest(token.encode(), self.token.encode()):
            raise status.unauthorized()
        if (request.method, request.path) == ("POST", ACCESS_REVIEW_PATH):
            return build_response(_review_access(await request.read()), 201)
        if request.method not in ("GET", "HEAD"):
            raise ApiError(405, "MethodNotAllowed", _READ_ONLY_MESSAGE)
        if not is_resource_path(request.path):
            return serve_discovery(request.path.rstrip("/"), HOST)
        info = parse_request(request.rel_url.raw_path, request.method, request.query)
        if info.subresource == "log":
            return await self._serve_log(request, info)
        matches = self._select_objects(request, info)
        if info.name and not info.watch:
            if not matches:
                raise status.not_found(info.resource.plural, info.resource.group, info.name)
            table_mode = get_table_include_policy(request)
            return build_response(
                matches[0] if table_mode is None else _build_table(info, matches, table_mode)
            )
        if info.watch:
            return await self._watch(request, info, matches)
        if (table_mode := get_table_include_policy(request)) is not None:
            return build_response(_build_table(info, matches, table_mode))
        kind = {"kind": f"{info.resource.kind}List", "apiVersion": info.resource.api_version}
        return build_response({**kind, "metadata": {"resourceVersion": "1"}, "items": matches})

    def _select_objects(self, request: web.Request, info: RequestInfo) -> list[Object]:
        by_label = selectors.parse_label_selector(request.query.get("labelSelector", ""))
        by_field = selectors.parse_field_selector(
            request.query.get("fieldSelector", ""), info.resource.plural
        )
        return [
            # Only events.k8s.io events are stored as another resource (core events).
            obj if info.resource.storage is None else to_events_v1(obj)
            for obj in self._objects.get(info.resource.plural, ())
            if info.namespace in ("", obj["metadata"].get("namespace"))
            and info.name in ("", obj["metadata"]["name"])
            and by_label(selectors.get_labels(obj))
            and by_field(obj)
        ]

    async def _watch(
        self, request: web.Request, info: RequestInfo, matches: list[Object]
    ) -> web.StreamResponse:
        """Send the initial events if the client needs them, then stay idle until the watch times out."""
        timeout_s = min(parse_count(request.query, "timeoutSeconds") or MAX_WATCH_S, MAX_WATCH_S)
        response = web.StreamResponse(headers={"Content-Type": JSON})
        await response.prepare(request)
        send_initial_events = parse_flag(request.query, "sendInitialEvents")
        table_mode = get_table_include_policy(request)
        if send_initial_events or request.query.get("resourceVersion", "") in ("", "0"):
            for obj in matches:
                item = obj if table_mode is None else _build_table(info, [obj], table_mode)
                await response.write(encode_json({"type": "ADDED", "object": item}))
        if send_initial_events:
            # client-go uses this instead of a list request, and shows nothing until the bookmark arrives.
            metadata = {"resourceVersion": "1", "annotations": {INITIAL_EVENTS_END: "true"}}
            bookmark = {
                "kind": info.resource.kind,
                "apiVersion": info.resource.api_version,
                "metadata": metadata,
            }
            item = (
                bookmark
                if table_mode is None
                else tables.build_table(info.resource, [], metadata, table_mode)
            )
            await response.write(encode_json({"type": "BOOKMARK", "object": item}))
        await asyncio.sleep(timeout_s)
        await response.write_eof()
        return response

    async def _serve_log(self, request: web.Request, info: RequestInfo) -> web.StreamResponse:
        log_source = self._log_sources.get((info.namespace, info.name))
        if log_source is None:
            raise status.not_found("pods", "", info.name)
        if parse_flag(request.query, "previous"):
            raise status.bad_request(
                f'no previous log for pod "{info.name}": all saved lines are in its current log'
            )
        options = SavedLogOptions.from_query(request.query)
        body = await asyncio.to_thread(lambda: options.render(read_log_rows(self._incident, log_source)))
        return web.Response(body=body, content_type="text/plain", charset="utf-8")


def _review_access(body: bytes) -> Object:
    """Answer a SelfSubjectAccessReview, allowing only read verbs."""
    try:
        spec = (protobuf.decode(body) if body.startswith(protobuf.MAGIC) else json.loads(body))["spec"]
        attributes = spec.get("resourceAttributes") or spec["nonResourceAttributes"]
        is_read = attributes.get("verb") in ("get", "list", "watch")
    except ValueError, KeyError, TypeError, AttributeError, RecursionError:
        raise status.bad_request("invalid SelfSubjectAccessReview: attributes are missing") from None
    verdict = (
        {"allowed": True} if is_read else {"allowed": False, "denied": True, "reason": _READ_ONLY_MESSAGE}
    )
    return {
        "kind": "SelfSubjectAccessReview",
        "apiVersion": "authorization.k8s.io/v1",
        "spec": spec,
        "status": verdict,
    }


def _build_table(info: RequestInfo, matches: list[Object], table_mode: str) -> Object:
    return tables.build_table(info.resource, matches, {"resourceVersion": "1"}, table_mode)
