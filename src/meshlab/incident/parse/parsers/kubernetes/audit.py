"""The audit log of the API server: who did what to which object, and what came of it (audit.k8s.io/v1 and v1beta1)."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from meshlab.incident.parse.parsers.classifier import FAILURES
from meshlab.incident.parse.parsers.interface import Item, LogRecord
from meshlab.incident.parse.parsers.kubernetes.fields import about, number, part, when

_DONE = {
    "create": "created",
    "update": "updated",
    "patch": "patched",
    "delete": "deleted",
    "deletecollection": "deleted all",
    "get": "read",
    "list": "listed",
    "watch": "watched",
}
_WRITES = frozenset(("create", "update", "patch"))
_QUIET = frozenset(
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
"""What is written all the time without anything being changed."""
_REPORTS = frozenset(("status", "token", "binding"))
_PATH = re.compile(
    r"/apis?/(?:[^/]+/)?v\d\w*/(?:namespaces/(?P<namespace>[^/?]+)/)?(?P<resource>[^/?]+)(?:/(?P<name>[^/?]+))?"
)


def entry(item: Item) -> LogRecord:
    """Gives an entry; of one that was cut, what is whole."""
    user = part(item, "user")
    concerned = part(item, "objectRef")
    answer = part(item, "responseStatus")
    path = _PATH.match(str(item.get("requestURI", "")))
    told: Mapping[str, Any] = {**(path.groupdict() if path else {}), **concerned}
    verb = str(item.get("verb", ""))
    stage = str(item.get("stage", ""))
    resource = str(told.get("resource") or "")
    name = str(told.get("name") or "")
    within = str(told.get("subresource") or "")
    actor = str(user.get("username") or item.get("username") or "somebody")
    code = number(answer.get("code") or item.get("code")) or 0
    asked = when(item.get("requestReceivedTimestamp"))
    ended = when(item.get("stageTimestamp"))
    took = ended.seconds - asked.seconds if asked and ended and verb != "watch" else 0.0

    kind = ""
    level = "info"
    refused = code >= 400
    reason = str(answer.get("message") or answer.get("reason") or "")
    if stage == "RequestReceived":
        level = "debug"
    elif refused:
        level = "warning" if code != 404 else "info"
        failure = FAILURES.of(reason)
        kind = (
            "overload" if code == 429 else "timeout" if code == 504 else failure.kind if code >= 500 else ""
        )
    elif within in ("exec", "attach", "portforward"):
        kind = "command"
        level = "notice"
    elif within == "eviction":
        kind = "evicted"
        level = "notice"
    elif verb in ("delete", "deletecollection") and resource not in _QUIET:
        kind = "deleted"
        level = "notice"
    elif verb in _WRITES and resource not in _QUIET and within not in _REPORTS:
        kind = "change"
        level = "notice"

    single = resource.removesuffix("s")
    what = f"{single} {name}" if name else resource or str(item.get("requestURI", ""))
    text = f"{actor} {'asked to ' + verb if refused or not ended else _DONE.get(verb, verb)} {what}"
    text += f"/{within}" if within else ""
    text += f" in {told['namespace']}" if told.get("namespace") and told["namespace"] != name else ""
    if refused:
        text += f": refused with {code} {reason}".rstrip()
    fields = {
        key: value
        for key, value in {
            "actor": actor,
            "verb": verb,
            "resource": resource,
            "name": name,
            "namespace": told.get("namespace"),
            "code": code,
            "agent": item.get("userAgent"),
            "from": next(iter(item.get("sourceIPs") or ()), None)
            if isinstance(item.get("sourceIPs"), list)
            else None,
            "id": item.get("auditID"),
        }.items()
        if value
    }
    return LogRecord(
        text, ended or asked, level, "kube-apiserver", about(single, name), kind, fields, max(took, 0.0)
    )
