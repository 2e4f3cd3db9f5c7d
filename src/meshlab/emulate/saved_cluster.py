"""Serve an incident as a read-only Kubernetes API for `kubectl get events -A`, k9s and stern.

The server listens on loopback and requires the token from its kubeconfig.
"""

from __future__ import annotations

import asyncio
import base64
import json
import os
import secrets
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING

from meshlab.emulate.kubernetes.objects import protobuf, selectors, status
from meshlab.emulate.kubernetes.objects.status import ApiError, Object
from meshlab.emulate.kubernetes.server import tables
from meshlab.emulate.kubernetes.server.answers import JSON, answer, document, dumps, wanted_table
from meshlab.emulate.kubernetes.server.requestinfo import RequestInfo, is_resource_path, parse
from meshlab.emulate.kubernetes.server.watching import INITIAL_END
from meshlab.emulate.kubernetes.storage.events import as_new_event
from meshlab.emulate.saved_logs import Asked, count, said, wished
from meshlab.emulate.saved_objects import objects, programs
from meshlab.incident.record import Incident
from meshlab.live.key_pair import load_pair
from meshlab.live.talos.pki import issue, new_authority
from meshlab.model import MeshlabError

if TYPE_CHECKING:
    from aiohttp import web

HOST = "127.0.0.1"
LONGEST_WATCH_S = 300.0
MAY_I = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews"
"""The only path that accepts POST. k9s shows a resource only after an access review allows it."""
_UNCHANGING = "this cluster is a read-only snapshot of an incident"


class SavedCluster:
    """A read-only API server for the objects and logs of one incident."""

    def __init__(self, incident: Incident) -> None:
        self.token = secrets.token_urlsafe(32)
        self._authority = new_authority("ecdsa", common_name="incident")
        self._incident = incident
        self._programs = programs(incident)
        self._objects = objects(incident, self._programs)

    @asynccontextmanager
    async def served(self, port: int = 0) -> AsyncIterator[str]:
        """Serve the API for the duration of the context and yield its URL.

        Raises
        ------
        MeshlabError
            The port is in use or privileged.
        """
        from aiohttp import web

        app = web.Application()
        app.router.add_route("*", "/{path:.*}", self.handle)
        runner = web.AppRunner(app, access_log=None, handler_cancellation=True, shutdown_timeout=1.0)
        await runner.setup()
        try:
            try:
                await web.TCPSite(runner, HOST, port, ssl_context=self._tls()).start()
            except OSError as error:
                reason = os.strerror(error.errno) if error.errno else error
                raise MeshlabError(f"cannot listen on {HOST}:{port}: {reason}") from None
            yield f"https://{HOST}:{runner.addresses[0][1]}"
        finally:
            await runner.cleanup()

    def _tls(self) -> ssl.SSLContext:
        """Create the server's TLS context. kubectl sends bearer tokens only over TLS."""
        key_pair = issue(self._authority, usage="server", common_name="incident", addresses=[HOST])
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        load_pair(context, key_pair.certificate.encode(), key_pair.key.reveal().encode())
        return context

    def kubeconfig(self, address: str) -> Object:
        """Return a kubeconfig for this server."""
        name = "incident"
        ca_data = base64.b64encode(self._authority.certificate.encode()).decode()
        return {
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": name,
            "clusters": [
                {"name": name, "cluster": {"server": address, "certificate-authority-data": ca_data}}
            ],
            "users": [{"name": name, "user": {"token": self.token}}],
            "contexts": [{"name": name, "context": {"cluster": name, "user": name}}],
        }

    async def handle(self, request: web.Request) -> web.StreamResponse:
        """Handle a request. API errors are returned as Status objects."""
        from aiohttp import web

        try:
            return await self._answered(request)
        except ApiError as error:
            return web.Response(status=error.code, body=dumps(error.status), content_type=JSON)

    async def _answered(self, request: web.Request) -> web.StreamResponse:
        token = request.headers.get("Authorization", "").removeprefix("Bearer ")
        if not secrets.compare_digest(token.encode(), self.token.encode()):
            raise status.unauthorized()
        if (request.method, request.path) == ("POST", MAY_I):
            return answer(_reviewed(await request.read()), 201)
        if request.method not in ("GET", "HEAD"):
            raise ApiError(405, "MethodNotAllowed", _UNCHANGING)
        if not is_resource_path(request.path):
            return document(request, request.path.rstrip("/"), HOST)
        info = parse(request.rel_url.raw_path, request.method, request.query)
        if info.subresource == "log":
            return await self._log(request, info)
        matches = self._found(request, info)
        if info.name and not info.watch:
            if not matches:
                raise status.not_found(info.resource.plural, info.resource.group, info.name)
            table_mode = wanted_table(request)
            return answer(matches[0] if table_mode is None else _table(info, matches, table_mode))
        if info.watch:
            return await self._watch(request, info, matches)
        if (table_mode := wanted_table(request)) is not None:
            return answer(_table(info, matches, table_mode))
        kind = {"kind": f"{info.resource.kind}List", "apiVersion": info.resource.api_version}
        return answer({**kind, "metadata": {"resourceVersion": "1"}, "items": matches})

    def _found(self, request: web.Request, info: RequestInfo) -> list[Object]:
        by_label = selectors.label_query(request.query.get("labelSelector", ""))
        by_field = selectors.field_query(request.query.get("fieldSelector", ""), info.resource.plural)
        return [
            obj if info.resource.storage is None else as_new_event(obj)
            for obj in self._objects.get(info.resource.plural, ())
            if info.namespace in ("", obj["metadata"].get("namespace"))
            and info.name in ("", obj["metadata"]["name"])
            and by_label(selectors.labels_of(obj))
            and by_field(obj)
        ]

    async def _watch(
        self, request: web.Request, info: RequestInfo, found: list[Object]
    ) -> web.StreamResponse:
        """Send the initial events if the client needs them, then stay idle until the watch times out."""
        from aiohttp import web

        timeout_s = min(count(request.query, "timeoutSeconds") or LONGEST_WATCH_S, LONGEST_WATCH_S)
        response = web.StreamResponse(headers={"Content-Type": JSON})
        await response.prepare(request)
        send_initial_events = wished(request.query, "sendInitialEvents")
        table_mode = wanted_table(request)
        if send_initial_events or request.query.get("resourceVersion", "") in ("", "0"):
            for obj in found:
                item = obj if table_mode is None else _table(info, [obj], table_mode)
                await response.write(dumps({"type": "ADDED", "object": item}))
        if send_initial_events:
            # client-go uses this instead of a list request, and shows nothing until the bookmark arrives.
            metadata = {"resourceVersion": "1", "annotations": {INITIAL_END: "true"}}
            bookmark = {
                "kind": info.resource.kind,
                "apiVersion": info.resource.api_version,
                "metadata": metadata,
            }
            item = bookmark if table_mode is None else tables.table(info.resource, [], metadata, table_mode)
            await response.write(dumps({"type": "BOOKMARK", "object": item}))
        await asyncio.sleep(timeout_s)
        await response.write_eof()
        return response

    async def _log(self, request: web.Request, info: RequestInfo) -> web.StreamResponse:
        from aiohttp import web

        log_source = self._programs.get((info.namespace, info.name))
        if log_source is None:
            raise status.not_found("pods", "", info.name)
        if wished(request.query, "previous"):
            raise status.bad_request(
                f'no previous log for pod "{info.name}": all saved lines are in its current log'
            )
        options = Asked.of(request.query)
        body = await asyncio.to_thread(lambda: options.cut(said(self._incident, log_source)))
        return web.Response(body=body, content_type="text/plain", charset="utf-8")


def _reviewed(body: bytes) -> Object:
    """Answer a SelfSubjectAccessReview, allowing only read verbs."""
    try:
        spec = (protobuf.decode(body) if body.startswith(protobuf.MAGIC) else json.loads(body))["spec"]
        attributes = spec.get("resourceAttributes") or spec["nonResourceAttributes"]
        is_read = attributes.get("verb") in ("get", "list", "watch")
    except (ValueError, KeyError, TypeError, AttributeError, RecursionError):
        raise status.bad_request("invalid SelfSubjectAccessReview: attributes are missing") from None
    verdict = {"allowed": True} if is_read else {"allowed": False, "denied": True, "reason": _UNCHANGING}
    return {
        "kind": "SelfSubjectAccessReview",
        "apiVersion": "authorization.k8s.io/v1",
        "spec": spec,
        "status": verdict,
    }


def _table(info: RequestInfo, found: list[Object], how: str) -> Object:
    return tables.table(info.resource, found, {"resourceVersion": "1"}, how)
