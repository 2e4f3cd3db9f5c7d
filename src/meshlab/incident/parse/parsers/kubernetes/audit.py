"""Parse the Kubernetes API server's audit log (audit.k8s.io/v1 and v1beta1)."""

import re
from collections.abc import Mapping
from typing import Any

from meshlab.incident.parse.parsers.classifier import GENERIC_ERROR_CLASSIFIER
from meshlab.incident.parse.parsers.interface import Item, LogRecord, omit_empty
from meshlab.incident.parse.parsers.kubernetes.fields import (
    format_subject,
    get_mapping,
    parse_integer,
    parse_kubernetes_time,
)

_PAST_TENSE = {
    "create": "created",
    "update": "updated",
    "patch": "patched",
    "delete": "deleted",
    "deletecollection": "deleted all",
    "get": "read",
    "list": "listed",
    "watch": "watched",
}
_WRITE_VERBS = frozenset(("create", "update", "patch"))
_ROUTINE_RESOURCES = frozenset(
    (
        "leases",
        "events",
        "endpoints",
        "endpointslices",
        "tokenreviews",
        "subjectaccessreviews",
        "selfsubjectaccessreviews",
        "selfsubjectreviews",
    )
)
"""Constantly written resources. Writes to them do not count as changes."""
_ROUTINE_SUBRESOURCES = frozenset(("status", "token", "binding"))
_API_PATH_PATTERN = re.compile(
    r"/apis?/(?:[^/]+/)?v\d\w*/(?:namespaces/(?P<namespace>[^/?]+)/)?(?P<resource>[^/?]+)(?:/(?P<name>[^/?]+))?"
)


def parse_audit_entry(item: Item) -> LogRecord:
    """Parse an audit entry, or the fields salvaged from a truncated one."""
    user = get_mapping(item, "user")
    object_ref = get_mapping(item, "objectRef")
    response = get_mapping(item, "responseStatus")
    path = _API_PATH_PATTERN.match(str(item.get("requestURI", "")))
    target: Mapping[str, Any] = {**(path.groupdict() if path else {}), **object_ref}
    verb = str(item.get("verb", ""))
    stage = str(item.get("stage", ""))
    resource = str(target.get("resource") or "")
    name = str(target.get("name") or "")
    subresource = str(target.get("subresource") or "")
    actor = str(user.get("username") or item.get("username") or "somebody")
    code = parse_integer(response.get("code") or item.get("code")) or 0
    received_at = parse_kubernetes_time(item.get("requestReceivedTimestamp"))
    completed = parse_kubernetes_time(item.get("stageTimestamp"))
    duration_s = (
        completed.seconds - received_at.seconds if received_at and completed and verb != "watch" else 0.0
    )

    is_error = code >= 400
    reason = str(response.get("message") or response.get("reason") or "")
    if stage == "RequestReceived":
        kind, level = "", "debug"
    elif is_error:
        level = "warning" if code != 404 else "info"
        server_failure = GENERIC_ERROR_CLASSIFIER.classify(reason).kind if code >= 500 else ""
        kind = {429: "overload", 504: "timeout"}.get(code, server_failure)
    else:
        kind = _classify_request(verb, resource, subresource)
        level = "notice" if kind else "info"

    singular = resource.removesuffix("s")
    description = f"{singular} {name}" if name else resource or str(item.get("requestURI", ""))
    text = f"{actor} {'asked to ' + verb if is_error or not completed else _PAST_TENSE.get(verb, verb)} {description}"
    text += f"/{subresource}" if subresource else ""
    text += f" in {target['namespace']}" if target.get("namespace") and target["namespace"] != name else ""
    if is_error:
        text += f": refused with {code} {reason}".rstrip()
    source_ips = item.get("sourceIPs")
    candidates = {
        "actor": actor,
        "verb": verb,
        "resource": resource,
        "name": name,
        "namespace": target.get("namespace"),
        "code": code,
        "agent": item.get("userAgent"),
        "from": source_ips[0] if isinstance(source_ips, list) and source_ips else None,
        "id": item.get("auditID"),
    }
    timestamp, subject = completed or received_at, format_subject(singular, name)
    fields = omit_empty(candidates)
    return LogRecord(
        text,
        timestamp,
        level,
        "kube-apiserver",
        subject,
        kind=kind,
        fields=fields,
        duration_s=max(duration_s, 0.0),
    )


def _classify_request(verb: str, resource: str, subresource: str) -> str:
    """Return the event kind of a successful request."""
    if subresource in ("exec", "attach", "portforward"):
        return "command"
    if subresource == "eviction":
        return "evicted"
    if resource in _ROUTINE_RESOURCES:
        return ""
    if verb in ("delete", "deletecollection"):
        return "deleted"
    return "change" if verb in _WRITE_VERBS and subresource not in _ROUTINE_SUBRESOURCES else ""
