"""Parse the Kubernetes API server's audit log (audit.k8s.io/v1 and v1beta1)."""

import re
from collections.abc import Mapping
from typing import Any

from meshlab.incident.parse.parsers.classifier import GENERIC_ERROR_CLASSIFIER
from meshlab.incident.parse.parsers.interface import Item, LogRecord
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

    kind = ""
    level = "info"
    is_error = code >= 400
    reason = str(response.get("message") or response.get("reason") or "")
    if stage == "RequestReceived":
        level = "debug"
    elif is_error:
        level = "warning" if code != 404 else "info"
        failure = GENERIC_ERROR_CLASSIFIER.classify(reason)
        if code == 429:
            kind = "overload"
        elif code == 504:
            kind = "timeout"
        elif code >= 500:
            kind = failure.kind
    elif subresource in ("exec", "attach", "portforward"):
        kind = "command"
        level = "notice"
    elif subresource == "eviction":
        kind = "evicted"
        level = "notice"
    elif verb in ("delete", "deletecollection") and resource not in _ROUTINE_RESOURCES:
        kind = "deleted"
        level = "notice"
    elif (
        verb in _WRITE_VERBS
        and resource not in _ROUTINE_RESOURCES
        and subresource not in _ROUTINE_SUBRESOURCES
    ):
        kind = "change"
        level = "notice"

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
    fields = {key: value for key, value in candidates.items() if value}
    return LogRecord(
        text,
        completed or received_at,
        level,
        "kube-apiserver",
        format_subject(singular, name),
        kind,
        fields,
        max(duration_s, 0.0),
    )
