"""Parse the URL and method of a Kubernetes API request into a resource, object name and verb."""

from collections.abc import Mapping
from dataclasses import dataclass
from urllib.parse import unquote

from meshlab.emulate.kubernetes.objects import status
from meshlab.emulate.kubernetes.objects.resources import RESOURCES_BY_PATH, ApiResource
from meshlab.emulate.kubernetes.server.identity import AccessAttributes


@dataclass(frozen=True)
class RequestInfo:
    """The target of a resource request. ``tail`` is the path after the ``proxy`` subresource."""

    resource: ApiResource
    namespace: str
    name: str
    subresource: str
    tail: str
    method: str
    watch: bool

    @property
    def verb(self) -> str:
        """The Kubernetes verb of this request."""
        if self.method in ("GET", "HEAD"):
            if self.subresource == "proxy" or self.name:
                return "get"
            return "watch" if self.watch else "list"
        if self.method == "DELETE" and not self.name:
            return "deletecollection"
        return {"POST": "create", "PUT": "update", "PATCH": "patch", "DELETE": "delete"}.get(
            self.method, "get"
        )

    @property
    def attributes(self) -> AccessAttributes:
        """The attributes used to authorize this request."""
        plural = self.resource.plural + (f"/{self.subresource}" if self.subresource else "")
        return AccessAttributes(self.verb, self.resource.group, plural, self.namespace, self.name)


def is_resource_path(path: str) -> bool:
    """Whether a path lies below a group version (``/api/v1/...`` or ``/apis/GROUP/VERSION/...``)."""
    segments = path.strip("/").split("/")
    return (segments[0] == "api" and len(segments) > 2) or (segments[0] == "apis" and len(segments) > 3)


def parse_request(raw_path: str, method: str, query: Mapping[str, str]) -> RequestInfo:
    """Parse the URL of a resource request.

    Raises
    ------
    ApiError
        404, for a path that is not served.
    """
    raw_segments = raw_path.lstrip("/").split("/")
    group, version, raw_resource_segments = (
        ("", raw_segments[1], raw_segments[2:])
        if raw_segments[0] == "api"
        else (raw_segments[1], raw_segments[2], raw_segments[3:])
    )
    watch = query.get("watch", "").lower() in ("1", "true")
    segments = [unquote(p) for p in raw_resource_segments]
    if segments and segments[0] == "watch":
        segments = segments[1:]
        raw_resource_segments = raw_resource_segments[1:]
        watch = True
    namespace = ""
    if len(segments) >= 3 and segments[0] == "namespaces" and segments[2] not in ("status", "finalize"):
        namespace = segments[1]
        segments = segments[2:]
        raw_resource_segments = raw_resource_segments[2:]
    if segments and not segments[-1] and "proxy" not in segments:
        segments = segments[:-1]
    # The remaining segments are resource/name/subresource, followed by any proxied path.
    resource = RESOURCES_BY_PATH.get((group, version, segments[0])) if segments else None
    if resource is None or (namespace and not resource.namespaced):
        raise status.no_such_path()
    name = segments[1] if len(segments) > 1 else ""
    subresource = segments[2] if len(segments) > 2 else ""
    if subresource and not resource.has_subresource(subresource):
        raise status.no_such_path()
    if len(segments) > 3 and subresource != "proxy":
        raise status.no_such_path()
    if resource.namespaced and not namespace and (name or method == "POST") and "get" in resource.verbs:
        raise status.no_such_path()
    return RequestInfo(
        resource, namespace, name, subresource, "/".join(raw_resource_segments[3:]), method, watch
    )
