"""The HTTP handlers of the emulated Kubernetes API server.

They authenticate and authorize each request, then pass it to the registry, which validates and stores objects.
"""

import json
from collections.abc import Callable
from dataclasses import replace
from typing import Any

from aiohttp import web
from ruamel.yaml import YAML
from ruamel.yaml.error import YAMLError

from meshlab.emulate.kubernetes.objects import patches, protobuf, schemas, selectors, status
from meshlab.emulate.kubernetes.objects.resources import get_resource
from meshlab.emulate.kubernetes.objects.status import ApiError, Object
from meshlab.emulate.kubernetes.objects.validation import invalid_error, required_error
from meshlab.emulate.kubernetes.server import discovery, subresources, tables
from meshlab.emulate.kubernetes.server.identity import (
    HEALTH_PATHS,
    AccessAttributes,
    Authorizer,
    KubeUser,
    ServiceAccountTokens,
    authenticate_certificate,
    impersonate,
)
from meshlab.emulate.kubernetes.server.requestinfo import RequestInfo, is_resource_path, parse_request
from meshlab.emulate.kubernetes.server.responses import (
    JSON,
    build_error_response,
    build_response,
    get_table_include_policy,
    serve_discovery,
)
from meshlab.emulate.kubernetes.server.reviews import ReviewHandler
from meshlab.emulate.kubernetes.server.streams import BackendProxy
from meshlab.emulate.kubernetes.server.watching import WatchStream
from meshlab.emulate.kubernetes.storage import deletion
from meshlab.emulate.kubernetes.storage.admission import check_namespace_deletion
from meshlab.emulate.kubernetes.storage.events import to_core_event, to_events_v1
from meshlab.emulate.kubernetes.storage.ownership import WriteOptions
from meshlab.emulate.kubernetes.storage.registry import ObjectRegistry, WriteResult
from meshlab.emulate.kubernetes.storage.store import KeyChanged, StorageUnavailable
from meshlab.emulate.network.api_faults import ApiFaultInjector

_VERSION_REQUIRED_RESOURCES = ("leases", "poddisruptionbudgets")
"""Resources whose updates must carry a resourceVersion (``AllowUnconditionalUpdate`` is false)."""
_SUCCESS: Object = {"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success"}


def is_meshlab_request(request: web.Request) -> bool:
    """Return whether a request comes from meshlab's client rather than from a cluster component."""
    return request.headers.get("User-Agent", "").startswith("meshlab")


class RestHandler:
    """The request handler of one API server.

    Parameters
    ----------
    address
        The server address reported by ``/api``.
    bookmark_every_s
        The interval between watch bookmarks.
    fault_injector
        Injects faults into the watches of meshlab's client.
    """

    def __init__(
        self,
        registry: ObjectRegistry,
        tokens: ServiceAccountTokens,
        backend_proxy: BackendProxy,
        address: str,
        bookmark_every_s: float,
        fault_injector: ApiFaultInjector,
    ) -> None:
        self._fault_injector = fault_injector
        self._registry = registry
        self._tokens = tokens
        self._backend_proxy = backend_proxy
        self._address = address
        self._bookmark_every_s = bookmark_every_s
        self._authorizer = Authorizer(registry)
        self._reviews = ReviewHandler(registry, self._authorizer, tokens)
        self.ready = False
        """Set by the API server once its bootstrap objects exist. ``/readyz`` fails until then."""

    async def handle(self, request: web.Request) -> web.StreamResponse:
        """Handle a request and convert API and storage errors to Status responses."""
        try:
            return await self._dispatch(request)
        except ApiError as error:
            return build_error_response(error)
        except StorageUnavailable:
            return build_error_response(status.storage_timed_out())

    async def _authenticate(self, request: web.Request) -> KubeUser | None:
        transport = request.transport
        certificate = transport.get_extra_info("peercert") if transport is not None else None
        user = authenticate_certificate(certificate)
        header = request.headers.get("Authorization", "")
        if user is None and header.startswith("Bearer "):
            user = await self._tokens.authenticate(header.removeprefix("Bearer ").strip(), self._registry)
        if user is None:
            return None
        headers = request.headers
        return impersonate(user, headers.get("Impersonate-User", ""), headers.getall("Impersonate-Group", []))

    async def _dispatch(self, request: web.Request) -> web.StreamResponse:
        path = request.path
        user = await self._authenticate(request)
        if user is None:  # Talos disables anonymous requests, even for health checks.
            raise status.unauthorized()
        probe = path.strip("/").split("/")[0]
        if probe in HEALTH_PATHS:
            return await self._serve_health(request, probe)
        if is_resource_path(path):
            info = parse_request(request.rel_url.raw_path, request.method, request.query)
            selector = request.query.get("fieldSelector", "")
            await self._authorizer.authorize(user, replace(info.attributes, selector=selector))
            return await self._serve_resource(request, info, user)
        await self._authorizer.authorize(user, AccessAttributes(request.method.lower(), path=path))
        return serve_discovery(path.rstrip("/"), self._address)

    async def _serve_health(self, request: web.Request, name: str) -> web.Response:
        etcd_healthy = await self._registry.storage.healthy()
        checks = {"ping": True, "log": True, "etcd": etcd_healthy}
        if name == "readyz":
            checks |= {"etcd-readiness": etcd_healthy, "informer-sync": self.ready}
        for excluded in request.query.getall("exclude", []):
            checks.pop(excluded, None)
        healthy = all(checks.values())
        lines = [
            f"[+]{check} ok" if ok else f"[-]{check} failed: reason withheld" for check, ok in checks.items()
        ]
        if healthy and "verbose" not in request.query:
            return web.Response(text="ok")
        text = "\n".join([*lines, f"{name} check {'passed' if healthy else 'failed'}"]) + "\n"
        return web.Response(text=text, status=200 if healthy else 500)

    # --- resources ---------------------------------------------------------------------------------------------

    async def _serve_resource(
        self, request: web.Request, info: RequestInfo, user: KubeUser
    ) -> web.StreamResponse:
        if info.subresource == "proxy":
            return await self._backend_proxy.proxy(request, info)
        if info.subresource == "log":
            return await self._backend_proxy.stream_log(request, info)
        if info.subresource in ("exec", "portforward"):
            await self._authorizer.authorize(user, replace(info.attributes, verb="create"))  # also for a GET
            return await self._backend_proxy.proxy_websocket(request, info)
        if info.subresource == "attach":
            raise ApiError(501, "", "attach is not available on the embedded cluster")
        if info.verb not in info.resource.verbs and not info.subresource:
            raise status.method_not_allowed()
        match info.verb:
            case "get":
                return await self._get(request, info)
            case "list":
                return await self._list(request, info)
            case "watch":
                return await self._watch(request, info)
            case "create":
                return await self._create(request, info, user)
            case "update" | "patch":
                return await self._update_or_patch(request, info, user)
        return await self._delete(request, info, user)

    def _parse_write_options(self, request: web.Request, info: RequestInfo, user: KubeUser) -> WriteOptions:
        query = request.query
        agent = request.headers.get("User-Agent", "unknown").split("/")[0].split(" ")[0]
        manager = query.get("fieldManager") or agent
        if len(manager) > 128:
            raise status.bad_request("fieldManager: Too long: may not be more than 128 bytes")
        return WriteOptions(
            manager=manager,
            dry_run="All" in query.getall("dryRun", []),
            validation=query.get("fieldValidation") or "Warn",
            subresource=info.subresource if info.subresource in ("status", "scale") else "",
            force=query.get("force", "").lower() in ("1", "true"),
            user=user.name,
        )

    async def _read_body(self, request: web.Request) -> Any:
        raw = await request.read()
        content_type = request.content_type
        if raw.startswith(protobuf.MAGIC):
            return protobuf.decode(raw)
        if "protobuf" in content_type or "cbor" in content_type:
            raise status.unsupported_media_type(["application/json", "application/yaml"])
        if not raw:
            return {}
        try:
            return json.loads(raw)
        except ValueError as error:
            if "yaml" not in content_type:
                raise status.bad_request(f"the object provided is not valid JSON: {error}") from None

        try:
            return YAML(typ="safe").load(raw)
        except YAMLError as error:
            raise status.bad_request(f"error decoding YAML: {error}") from None

    def _build_filter(self, request: web.Request, info: RequestInfo) -> Callable[[Object], bool]:
        matches_labels = selectors.parse_label_selector(request.query.get("labelSelector", ""))
        matches_fields = selectors.parse_field_selector(
            request.query.get("fieldSelector", ""), info.resource.plural
        )
        name = info.name

        def matches(item: Object) -> bool:
            if name and item["metadata"]["name"] != name:
                return False
            return matches_labels(selectors.get_labels(item)) and matches_fields(item)

        return matches

    async def _get(self, request: web.Request, info: RequestInfo) -> web.StreamResponse:
        item = await self._registry.get(info.resource, info.namespace, info.name)
        if info.subresource == "scale":
            return build_response(subresources.build_scale(item))
        include_policy = get_table_include_policy(request)
        if include_policy is not None:
            metadata = {"resourceVersion": item["metadata"]["resourceVersion"]}
            return build_response(tables.build_table(info.resource, [item], metadata, include_policy))
        if "as=PartialObjectMetadata" in request.headers.get("Accept", ""):
            return build_response(tables.to_partial_metadata(item))
        return build_response(item)

    async def _list(self, request: web.Request, info: RequestInfo) -> web.StreamResponse:
        query = request.query
        listing = await self._registry.list(
            info.resource,
            info.namespace,
            self._build_filter(request, info),
            limit=int(query.get("limit") or 0),
            token=query.get("continue", ""),
            cached=query.get("resourceVersion") == "0",
        )
        include_policy = get_table_include_policy(request)
        if include_policy is not None:
            return build_response(
                tables.build_table(info.resource, listing["items"], listing["metadata"], include_policy)
            )
        if "as=PartialObjectMetadataList" in request.headers.get("Accept", ""):
            items = [tables.to_partial_metadata(i) for i in listing["items"]]
            kind = {"kind": "PartialObjectMetadataList", "apiVersion": "meta.k8s.io/v1"}
            return build_response({**kind, "metadata": listing["metadata"], "items": items})
        listing["items"] = [
            {k: v for k, v in i.items() if k not in ("kind", "apiVersion")} for i in listing["items"]
        ]
        return build_response(listing)

    async def _watch(self, request: web.Request, info: RequestInfo) -> web.StreamResponse:
        version = request.query.get("resourceVersion", "")
        if version and not version.isdigit():
            cause = invalid_error("resourceVersion", version, "strconv.ParseUint: invalid syntax")
            raise status.invalid("ListOptions", "meta.k8s.io", "", [cause])
        stream = WatchStream(
            self._registry,
            info,
            self._build_filter(request, info),
            get_table_include_policy(request),
            self._bookmark_every_s,
            self._fault_injector if is_meshlab_request(request) else None,
        )
        await self._registry.get_cache(info.resource).wait_ready(7.0)
        response = web.StreamResponse(headers={"Content-Type": JSON, "Cache-Control": "no-cache, private"})
        await response.prepare(request)
        try:
            await stream.serve(response, dict(request.query))
            await response.write_eof()
        except ConnectionError:
            if request.transport is not None:
                request.transport.abort()
        return response

    async def _create(self, request: web.Request, info: RequestInfo, user: KubeUser) -> web.StreamResponse:
        body = await self._read_body(request)
        write_options = self._parse_write_options(request, info, user)
        await self._authorizer.authorize_grant(user, info.attributes, body)
        if info.subresource == "binding":
            await subresources.bind(self._registry, info.namespace, info.name, body)
            return build_response(_SUCCESS | {"code": 201}, 201)
        if info.subresource == "eviction":
            await subresources.evict(self._registry, info.namespace, info.name, body, write_options)
            return build_response(_SUCCESS | {"code": 201}, 201)
        if info.subresource == "token":
            return build_response(await self._reviews.issue_token(info.namespace, info.name, body), 201)
        if info.name:
            raise status.method_not_allowed()
        # Only reviews cannot be listed. They are evaluated instead of stored.
        if "list" not in info.resource.verbs:
            return build_response(
                await self._reviews.evaluate(info.resource, info.namespace, body, user), 201
            )
        # events.k8s.io events are stored as core events.
        if info.resource.storage is not None:
            core_resource = get_resource(info.resource.plural)
            result = await self._registry.create(
                core_resource, info.namespace, to_core_event(body), write_options
            )
            return build_response(to_events_v1(result.item), 201, result.warnings)
        result = await self._registry.create(info.resource, info.namespace, body, write_options)
        return build_response(result.item, 201, result.warnings)

    async def _update_or_patch(
        self, request: web.Request, info: RequestInfo, user: KubeUser
    ) -> web.StreamResponse:
        body = await self._read_body(request)
        write_options = self._parse_write_options(request, info, user)
        if not user.trusted and await self._would_create(request, info):
            await self._authorizer.authorize(user, replace(info.attributes, verb="create"))
        await self._authorizer.authorize_grant(user, info.attributes, body)
        if info.method == "PUT":
            result = await self._put(info, body, write_options)
        else:
            result = await self._patch(request, info, body, write_options)
        return build_response(result.item, 201 if result.created else 200, result.warnings)

    async def _would_create(self, request: web.Request, info: RequestInfo) -> bool:
        """Return whether a server-side apply or PUT targets an object that does not exist."""
        if info.method != "PUT" and request.content_type != "application/apply-patch+yaml":
            return False
        return await self._registry.find(info.resource, info.namespace, info.name) is None

    async def _put(self, info: RequestInfo, body: Object, write_options: WriteOptions) -> WriteResult:
        resource = info.resource
        registry = self._registry
        if info.subresource == "scale":
            return await subresources.rescale(
                registry, resource, info.namespace, info.name, lambda _: body, write_options
            )
        if info.subresource == "finalize":
            finalizers = (body.get("spec") or {}).get("finalizers") or []
            return await self._finalize(info, finalizers)

        def replace_object(live: Object) -> Object:
            if resource.plural in _VERSION_REQUIRED_RESOURCES and not body.get("metadata", {}).get(
                "resourceVersion"
            ):
                cause = invalid_error("metadata.resourceVersion", 0, "must be specified for an update")
                raise status.invalid(resource.plural, resource.group, info.name, [cause])
            return body

        try:
            return await registry.update(
                resource, info.namespace, info.name, replace_object, write_options, retry=False
            )
        except ApiError as error:
            # For these resources, a PUT creates a missing object.
            if error.code == 404 and resource.plural in ("leases", "endpoints") and not info.subresource:
                return await registry.create(resource, info.namespace, body, write_options)
            raise

    async def _finalize(self, info: RequestInfo, finalizers: list[str]) -> WriteResult:
        def set_finalizers(item: Object) -> Object:
            item["spec"] = {**item.get("spec", {}), "finalizers": finalizers}
            return item

        item = await self._registry.update_unchecked(info.resource, "", info.name, set_finalizers)
        if deletion.is_ready_for_removal(item):
            key = info.resource.build_key("", info.name)
            try:
                await self._registry.storage.delete(key, int(item["metadata"]["resourceVersion"]))
            except KeyChanged:
                raise status.conflict("namespaces", "", info.name) from None
        return WriteResult(item, False, [])

    async def _patch(
        self, request: web.Request, info: RequestInfo, body: Any, write_options: WriteOptions
    ) -> WriteResult:
        resource = info.resource
        content_type = request.content_type
        schema = schemas.find_kind_schema(resource.group, resource.version, resource.kind) or {}
        if content_type == "application/apply-patch+yaml":
            if "fieldManager" not in request.query:
                cause = required_error("fieldManager", "is required for apply patch")
                raise status.invalid("PatchOptions", "meta.k8s.io", "", [cause])
            apply_options = replace(write_options, apply=True)
            return await self._registry.apply(resource, info.namespace, info.name, body, apply_options)
        mutate: Callable[[Object], Object]
        if content_type == "application/json-patch+json":
            mutate = lambda item: patches.apply_json_patch(item, body)  # noqa: E731
        elif content_type == "application/merge-patch+json":
            mutate = lambda item: patches.apply_merge_patch(item, body)  # noqa: E731
        elif content_type == "application/strategic-merge-patch+json":
            mutate = lambda item: patches.apply_strategic_merge(item, body, schema)  # noqa: E731
        else:
            raise status.unsupported_media_type(discovery.PATCH_CONTENT_TYPES)
        if info.subresource == "scale":
            return await subresources.rescale(
                self._registry, resource, info.namespace, info.name, mutate, write_options
            )
        if write_options.validation == "Strict" and isinstance(body, dict):
            mutate = _add_strict_validation(mutate, resource.kind, schema)
        return await self._registry.update(resource, info.namespace, info.name, mutate, write_options)

    async def _delete(self, request: web.Request, info: RequestInfo, user: KubeUser) -> web.StreamResponse:
        write_options = self._parse_write_options(request, info, user)
        options = await self._read_body(request)
        query = request.query
        if "gracePeriodSeconds" in query:
            options["gracePeriodSeconds"] = int(query["gracePeriodSeconds"])
        if "propagationPolicy" in query:
            options["propagationPolicy"] = query["propagationPolicy"]
        if "orphanDependents" in query:
            options["orphanDependents"] = query["orphanDependents"] == "true"
        if options.get("dryRun"):
            write_options = replace(write_options, dry_run=True)
        if not info.name:
            listing = await self._registry.list(
                info.resource, info.namespace, self._build_filter(request, info)
            )
            for item in listing["items"]:
                metadata = item["metadata"]
                try:
                    await self._registry.delete(
                        info.resource, metadata.get("namespace", ""), metadata["name"], options, write_options
                    )
                except ApiError as error:
                    if error.code != 404:
                        raise
            return build_response(listing)
        if info.resource.kind == "Namespace" and (refusal := check_namespace_deletion(info.name)):
            raise refusal
        item, removed = await self._registry.delete(
            info.resource, info.namespace, info.name, options, write_options
        )
        if not removed or info.resource.kind == "Pod":
            return build_response(item)
        details: Object = {"name": info.name, "kind": info.resource.plural, "uid": item["metadata"]["uid"]}
        if info.resource.group:
            details["group"] = info.resource.group
        return build_response(_SUCCESS | {"details": details})


def _add_strict_validation(
    mutate: Callable[[Object], Object], kind: str, schema: Object
) -> Callable[[Object], Object]:
    def mutate_and_check(item: Object) -> Object:
        patched_item = mutate(item)
        unknown_fields = schemas.find_unknown_fields(patched_item, schema)
        if unknown_fields:
            details = ", ".join(f'unknown field "{p}"' for p in unknown_fields)
            raise status.bad_request(f"strict decoding error: {details}")
        return patched_item

    return mutate_and_check
