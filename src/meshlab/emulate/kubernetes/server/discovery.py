"""Build the version, discovery and OpenAPI documents of the emulated Kubernetes API server.

Clients such as kubectl read them to learn which API groups and resources exist.
"""

import hashlib
import json
from functools import cache

from meshlab.emulate.kubernetes.objects import schemas
from meshlab.emulate.kubernetes.objects.resources import RESOURCES, ApiResource, list_api_groups
from meshlab.emulate.kubernetes.objects.status import Object

PATCH_CONTENT_TYPES = (
    "application/apply-patch+yaml",
    "application/json-patch+json",
    "application/merge-patch+json",
    "application/strategic-merge-patch+json",
)


@cache
def build_version_info() -> Object:
    """The body of ``/version``."""
    text = schemas.get_version()
    major, minor, _ = text.removeprefix("v").split(".")
    return {
        "major": major,
        "minor": minor,
        "emulationMajor": major,
        "emulationMinor": minor,
        "minCompatibilityMajor": major,
        "minCompatibilityMinor": str(int(minor) - 1),
        "gitVersion": f"{text}+meshlab",
        "gitCommit": "",
        "gitTreeState": "clean",
        "buildDate": "1970-01-01T00:00:00Z",
        "goVersion": "",
        "compiler": "",
        "platform": "linux/amd64",
    }


def _list_versions(group: str) -> list[str]:
    return sorted({resource.version for resource in RESOURCES if resource.group == group})


def _build_group_entry(group: str) -> Object:
    versions = [{"groupVersion": f"{group}/{v}", "version": v} for v in _list_versions(group)]
    return {"name": group, "versions": versions, "preferredVersion": versions[0]}


def build_api_versions(address: str) -> Object:
    """The body of ``/api``."""
    return {
        "kind": "APIVersions",
        "versions": ["v1"],
        "serverAddressByClientCIDRs": [{"clientCIDR": "0.0.0.0/0", "serverAddress": address}],
    }


@cache
def build_group_list() -> Object:
    """The body of ``/apis``."""
    return {
        "kind": "APIGroupList",
        "apiVersion": "v1",
        "groups": [_build_group_entry(g) for g in list_api_groups()],
    }


def build_api_group(group: str) -> Object | None:
    """The body of ``/apis/GROUP``."""
    if group not in list_api_groups():
        return None
    return {"kind": "APIGroup", "apiVersion": "v1", **_build_group_entry(group)}


def build_resource_list(group: str, version: str) -> Object | None:
    """The body of ``/api/v1`` or ``/apis/GROUP/VERSION``."""
    if (group and group not in list_api_groups()) or (version not in _list_versions(group)):
        return None
    entries: list[Object] = []
    for resource in (
        candidate for candidate in RESOURCES if (candidate.group, candidate.version) == (group, version)
    ):
        entry: Object = {
            "name": resource.plural,
            "singularName": resource.singular_name,
            "namespaced": resource.namespaced,
            "kind": resource.kind,
            "verbs": list(resource.verbs),
        }
        if resource.short_names:
            entry["shortNames"] = list(resource.short_names)
        if resource.categories:
            entry["categories"] = list(resource.categories)
        entries.append(entry)
        for name, verbs, (sub_group, sub_version, kind) in resource.subresources:
            subresource_entry: Object = {
                "name": f"{resource.plural}/{name}",
                "singularName": "",
                "namespaced": resource.namespaced,
                "kind": kind,
                "verbs": list(verbs),
            }
            if (sub_group, sub_version) != (resource.group, resource.version):
                subresource_entry |= {"group": sub_group, "version": sub_version}
            entries.append(subresource_entry)
    return {
        "kind": "APIResourceList",
        "apiVersion": "v1",
        "groupVersion": f"{group}/{version}" if group else version,
        "resources": entries,
    }


def _build_operation(resource: ApiResource, action: str, method: str) -> Object:
    reference = f"#/components/schemas/{_find_schema_name(resource)}"
    parameters = [
        {"name": n, "in": "query", "schema": {"type": "string", "uniqueItems": True}}
        for n in ("dryRun", "fieldManager", "fieldValidation")
    ]
    operation: Object = {
        "operationId": f"{method}{resource.kind}{action}",
        "responses": {
            "200": {"description": "OK", "content": {"application/json": {"schema": {"$ref": reference}}}}
        },
        "x-kubernetes-action": action,
        "x-kubernetes-group-version-kind": {
            "group": resource.group,
            "version": resource.version,
            "kind": resource.kind,
        },
    }
    if method in ("post", "put", "patch"):
        operation["parameters"] = parameters
    if method == "patch":
        patch = {"schema": {"$ref": "#/components/schemas/io.k8s.apimachinery.pkg.apis.meta.v1.Patch"}}
        operation["requestBody"] = {"content": dict.fromkeys(PATCH_CONTENT_TYPES, patch), "required": True}
    return operation


def _find_schema_name(resource: ApiResource) -> str:
    gvk = {"group": resource.group, "version": resource.version, "kind": resource.kind}
    for name, schema in schemas.get_group_schemas(resource.path).items():
        if gvk in schema.get("x-kubernetes-group-version-kind", ()) and not name.endswith("List"):
            return name
    raise LookupError(f"no schema for {gvk}")


def _build_paths(path: str) -> Object:
    paths: Object = {}
    for resource in (candidate for candidate in RESOURCES if candidate.path == path):
        base = f"/{path}/namespaces/{{namespace}}/" if resource.namespaced else f"/{path}/"
        collection: Object = {}
        if "list" in resource.verbs:
            collection["get"] = _build_operation(resource, "list", "get")
        if "create" in resource.verbs:
            collection["post"] = _build_operation(resource, "post", "post")
        paths[base + resource.plural] = collection
        if "patch" in resource.verbs:
            paths[base + resource.plural + "/{name}"] = {
                method: _build_operation(resource, action, method)
                for method, action in (
                    ("get", "get"),
                    ("put", "put"),
                    ("patch", "patch"),
                    ("delete", "delete"),
                )
            }
    return paths


@cache
def build_openapi_v3(path: str) -> bytes | None:
    """The OpenAPI v3 document of one group version (``apis/apps/v1``), as JSON."""
    if path not in schemas.list_group_versions():
        return None
    document = {
        "openapi": "3.0.0",
        "info": {"title": "Kubernetes", "version": schemas.get_version()},
        "paths": _build_paths(path),
        "components": {"schemas": schemas.get_group_schemas(path)},
    }
    return json.dumps(document, separators=(",", ":")).encode()


@cache
def build_openapi_index() -> Object:
    """The body of ``/openapi/v3``: the URL of each group version's document, including its hash."""
    paths = {}
    for path in schemas.list_group_versions():
        document = build_openapi_v3(path) or b""
        digest = hashlib.sha512(document).hexdigest().upper()
        paths[path] = {"serverRelativeURL": f"/openapi/v3/{path}?hash={digest}"}
    return {"paths": paths}
