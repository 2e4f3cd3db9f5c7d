"""Dispatch Kubernetes input to the matching parser, by the start of a line or the keys of an object."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from meshlab.incident.parse.parsers.interface import Family, Item, LogRecord
from meshlab.incident.parse.parsers.kubernetes import audit, events, klog, objects, tables
from meshlab.incident.parse.parsers.kubernetes.fields import part
from meshlab.incident.parse.parsers.shapes import Shape

_WATCHED = ("ADDED", "MODIFIED", "DELETED")


class Kubernetes(Family):
    """Logs, events, audit entries and objects of Kubernetes, and the tables of kubectl."""

    name = "kubernetes"

    def line(self, text: str) -> LogRecord | None:
        first = text[:1]
        if first in "IWEF" and (record := klog.text_line(text)):
            return record
        if first.isdigit() and " [" in text[19:31] and (record := klog.dns_line(text)):
            return record
        if first.isdigit():
            if text[4:5] in ("-", "/"):
                return klog.go_line(text) if text[10:11] == " " else klog.console_line(text)
            return events.listed(text) or klog.console_line(text)
        if first.isspace():
            return events.listed(text) or objects.condition(text) or klog.dns_line(text.lstrip())
        if first in "IWEF" and (record := klog.go_line(text)):
            return record
        if first == "[" or text[:8] in ("CoreDNS-", "linux/am", "linux/ar"):
            return klog.dns_line(text) or tables.checked(text)
        if first == "E" and (record := events.logged(text)):
            return record
        return tables.printed(text)

    def item(self, item: Item) -> Iterable[LogRecord] | None:
        if "auditID" in item or str(item.get("apiVersion", "")).startswith("audit.k8s.io/"):
            return (audit.entry(item),) if "verb" in item else None
        if "involvedObject" in item or "regarding" in item:
            return tuple(events.event(item))
        if isinstance(text := item.get("description"), str) and len(item) == 1 and text.startswith("Name:"):
            return objects.described(text)
        if "ts" in item and "msg" in item and "level" not in item and ("v" in item or "caller" in item):
            return (klog.json_line(item),)
        if "logger" in item and "message" in item and "level" in item and "time" in item:
            return (klog.controller_item(item),)
        if item.get("type") in _WATCHED and (watched := part(item, "object")):
            return (
                objects.watched(str(item["type"]), watched)
                if "involvedObject" not in watched
                else self.item(watched)
            )
        return objects.stated(item)

    def row(self, cells: Mapping[str, str]) -> LogRecord | None:
        return events.row(cells) or tables.row(cells)

    def glance(self, text: str) -> Shape | None:
        return klog.glance(text, self.name) if text[:1] in "IWEF" else None
