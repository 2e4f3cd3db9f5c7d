"""Dispatch Kubernetes input to the matching parser, by the start of a line or the keys of an object."""

from collections.abc import Iterable, Mapping

from meshlab.importers.snapshot.files.export import kind_of_resource
from meshlab.importers.snapshot.files.internal_layout import convert_list
from meshlab.incident.parse.parsers.interface import Item, LogParser, LogRecord
from meshlab.incident.parse.parsers.kubernetes import audit, events, klog, objects, tables
from meshlab.incident.parse.parsers.kubernetes.fields import get_mapping
from meshlab.incident.parse.parsers.shapes import LineShape

_WATCH_EVENT_TYPES = ("ADDED", "MODIFIED", "DELETED")


class KubernetesParser(LogParser):
    """Logs, events, audit entries and objects of Kubernetes, and the tables of kubectl."""

    name = "kubernetes"

    def parse_line(self, text: str) -> LogRecord | None:
        first_character = text[:1]
        if first_character in "IWEF" and (record := klog.parse_text_line(text)):
            return record
        if first_character.isdigit() and " [" in text[19:31] and (record := klog.parse_coredns_line(text)):
            return record
        if first_character.isdigit():
            if text[4:5] in ("-", "/"):
                return klog.parse_go_line(text) if text[10:11] == " " else klog.parse_console_line(text)
            return events.parse_event_line(text) or klog.parse_console_line(text)
        if first_character.isspace():
            return (
                events.parse_event_line(text)
                or objects.parse_condition_line(text)
                or klog.parse_coredns_line(text.lstrip())
            )
        if first_character in "IWEF" and (record := klog.parse_go_line(text)):
            return record
        if first_character == "[" or text[:8] in ("CoreDNS-", "linux/am", "linux/ar"):
            return klog.parse_coredns_line(text) or tables.parse_health_check(text)
        if first_character == "E" and (record := events.parse_logged_event(text)):
            return record
        return tables.parse_kubectl_message(text)

    def parse_item(self, item: Item) -> Iterable[LogRecord] | None:
        if "auditID" in item or str(item.get("apiVersion", "")).startswith("audit.k8s.io/"):
            return (audit.parse_audit_entry(item),) if "verb" in item else None
        if "selfLink" in item and "name" in item:
            item = _convert_internal_object(item)
        if "involvedObject" in item or "regarding" in item:
            return tuple(events.parse_event_object(item))
        if isinstance(text := item.get("description"), str) and len(item) == 1 and text.startswith("Name:"):
            return objects.parse_description(text)
        if "ts" in item and "msg" in item and "level" not in item and ("v" in item or "caller" in item):
            return (klog.parse_json_line(item),)
        if "logger" in item and "message" in item and "level" in item and "time" in item:
            return (klog.parse_controller_item(item),)
        if item.get("type") in _WATCH_EVENT_TYPES and (watched_object := get_mapping(item, "object")):
            return (
                objects.parse_watch_event(str(item["type"]), watched_object)
                if "involvedObject" not in watched_object
                else self.parse_item(watched_object)
            )
        return objects.parse_object(item)

    def parse_row(self, cells: Mapping[str, str]) -> LogRecord | None:
        return events.parse_event_row(cells) or tables.parse_resource_row(cells)

    def detect_shape(self, text: str) -> LineShape | None:
        return klog.detect_shape(text, self.name) if text[:1] in "IWEF" else None


def _convert_internal_object(item: Item) -> Item:
    """Return an object from the dump of an old kubectl in the layout of the API. Its link names its kind."""
    resource = str(item["selfLink"]).rpartition("/")[0].rpartition("/")[2]
    (converted,) = convert_list({"Items": [item]})["items"]
    return {**converted, "kind": kind_of_resource(resource)}
