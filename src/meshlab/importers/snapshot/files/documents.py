"""Read Kubernetes objects and lists from JSON and YAML documents.

The objects are added to an `Export`. An intact list also becomes a `Listing`, which is evidence that no other object of
its kind exists. A damaged or partial list is recorded as a failed read instead.
"""

import re
from collections.abc import Iterator
from itertools import pairwise
from typing import Any

from meshlab.base.errors import InputError
from meshlab.base.parsing import JSON_LIMITS, YamlMap, parse_json, parse_yaml, strip_positions
from meshlab.base.parsing.coercion import as_mappings, as_string, dig
from meshlab.base.parsing.problems import redact_parse_error
from meshlab.importers.snapshot.files.export import (
    EXPORT_HINT,
    Export,
    Listing,
    kind_of_file,
    kind_of_resource,
)
from meshlab.importers.snapshot.files.internal_layout import convert_list
from meshlab.importers.snapshot.files.objects import DISCARDED_KINDS, kind_by_shape, object_record
from meshlab.importers.snapshot.kinds import KUBERNETES_KINDS
from meshlab.importers.snapshot.records import Record

HELM_HINT = "render the chart with `helm template NAME CHART -n NAMESPACE -f VALUES` and import the output"
JSON_START = re.compile(r'\s*(?:\[\s*)?\{\s*"')

_JSON_BOUNDARY = re.compile(r"\}(?:(?<=\n\})(?=\s*\{)|(?=\s*^\{))", re.MULTILINE)
_JSON_FIRST_ITEM = re.compile(r'"items": ?\[(\n[ \t]*\{)')
_YAML_BOUNDARY = re.compile(r"^(?:---(?=\s|$)|apiVersion:|kind:|items:)", re.MULTILINE)
_YAML_KIND = re.compile(r"""^kind: +["']?(\w+)""", re.MULTILINE)
_KIND_FIELD_PATTERN = re.compile(
    r'^(?:[ -]{0,2}kind|(?: {0,6}| {12})"kind"): +"?(\w+?)(?:List)?\b', re.MULTILINE
)
_LIVE_FIELD = re.compile(r'\b(?:uid|resourceVersion)"?:|^ {0,4}"?items"?:', re.MULTILINE)
_HELM_TEMPLATE_PATTERN = re.compile(
    r"\{\{-?\s*(?:\.Values|\.Release|\.Chart|include|if|range|with|toYaml|template)\b"
)
_SELF_LINK = re.compile(r"/(?:api|apis/[^/]+)/[^/]+(?:/namespaces/(?P<namespace>[^/]+))?/(?P<resource>\w+)")


def read_documents(content: str, export: Export, offset: int = 0) -> None:
    """Add the documents of a text that starts after line `offset`. A damaged one does not hide the others."""
    is_json = bool(JSON_START.match(content))
    standalone_records: list[Record] = []
    timer = JSON_LIMITS.with_env_overrides().start_timer(export.file)
    for document_text in _split_json_documents(content) if is_json else _split_yaml_documents(content):
        try:
            timer.check(offset + 1)
        except InputError as error:
            export.add_error(error, _mentioned_kinds(content))
            break
        try:
            if is_json:
                document = parse_json(document_text, export.file, EXPORT_HINT)
            else:
                document = _parse_yaml(document_text, export.file)
        except InputError as error:
            error = redact_parse_error(error, offset)
            if is_json or _LIVE_FIELD.search(document_text):
                export.add_error(error, _mentioned_kinds(document_text))
            else:
                export.errors.append(error)  # A manifest has no coverage to lose.
        else:
            standalone_records += _read_document(document, document_text, export, offset)
        offset += document_text.count("\n")
    export.add_unlisted(standalone_records)
    export.records.sort(key=lambda record: record.line)


def _mentioned_kinds(content: str) -> set[str]:
    """Return the kinds of the objects and lists in a damaged text. The indentation excludes references."""
    kinds = _KIND_FIELD_PATTERN.findall(content) or re.findall(r'"kind": ?"(\w+?)(?:List)?"', content)
    return KUBERNETES_KINDS.keys() & kinds


def _split_json_documents(content: str) -> Iterator[str]:
    ends = [match.end() for match in _JSON_BOUNDARY.finditer(content)]
    return (content[start:end] for start, end in pairwise([0, *ends, len(content)]))


def _split_yaml_documents(content: str) -> Iterator[str]:
    """Split at ``---``, and where outputs were concatenated without it."""
    start = 0
    seen = set[str]()
    for boundary in _YAML_BOUNDARY.finditer(content):
        if boundary[0] == "---" or boundary[0] in seen:
            yield content[start : boundary.start()]
            start = boundary.start()
            seen = set()
        seen.add(boundary[0])
    yield content[start:]


def _parse_yaml(document_text: str, file: str) -> Any:
    kind = _YAML_KIND.search(document_text)
    if document_text.startswith("%") or (kind and DISCARDED_KINDS.fullmatch(kind[1])):
        return None
    try:
        # Charts often repeat a label, and kubectl accepts that.
        return parse_yaml(document_text, file, JSON_LIMITS, unique=False)
    except InputError:
        if kind and kind[1] == "ConfigMap":  # Often a template. Its users have unknown dependencies.
            return None
        if template := _HELM_TEMPLATE_PATTERN.search(document_text):
            line = document_text.count("\n", 0, template.start()) + 1
            raise InputError.single(file, "is an unrendered Helm template", HELM_HINT, line) from None
        raise


def _read_document(document: Any, document_text: str, export: Export, offset: int) -> list[Record]:
    """Add the lists of a document to the export, and return the objects that are in no list."""
    line = offset + document_text.count("\n", 0, len(document_text) - len(document_text.lstrip())) + 1
    if isinstance(document, list):
        document = {"kind": "List", "items": document}
    if not isinstance(document, dict):
        return []
    kind = as_string(document.get("kind"))
    if _is_list(document):
        _read_list(document, document_text, export, offset, line)
    elif "Items" in document:
        _read_list(convert_list(document), "", export, offset, line)
    elif kind == "Status":
        failed_kind = kind_of_resource(as_string(dig(document, "details", "kind")))
        detail = f"{export.file}:{line}: is an error response of the API server"
        export.notes.append(detail)
        if not dig(document, "details", "name"):
            export.add_failed_reads([failed_kind], detail, denied=document.get("code") in (401, 403))
    elif kind and (record := _build_record(kind, document, export.file, offset, line)):
        return [record]
    return []


def _is_list(document: dict[str, Any]) -> bool:
    kind = as_string(document.get("kind"))
    return "items" in document and (not kind or kind.endswith("List"))


def _read_list(document: dict[str, Any], document_text: str, export: Export, offset: int, line: int) -> None:
    file = export.file
    self_link = _SELF_LINK.fullmatch(as_string(dig(document, "metadata", "selfLink")))
    item_kind = as_string(document.get("kind")).removesuffix("List")
    fallback_kind = ""
    if "kind" not in document:
        fallback_kind = kind_of_resource(self_link["resource"]) if self_link else kind_of_file(file)
    scope = None
    if self_link:
        scope = self_link["namespace"] or ""  # Empty means all namespaces.
    listing = Listing(file, scope=scope, typed=bool(item_kind))
    items = as_mappings(document["items"])
    has_invalid_items = items != (document["items"] or [])
    for item, item_line in zip(items, _item_lines(document_text, len(items), offset, line), strict=True):
        if item_kind and "apiVersion" in document:
            item.setdefault("apiVersion", document["apiVersion"])
        kind = as_string(item.get("kind")) or item_kind or kind_by_shape(item) or fallback_kind
        if _is_list(item):
            _read_list(item, "", export, offset, item_line)
        elif not kind:
            has_invalid_items = True
        elif record := _build_record(kind, item, file, offset, item_line):
            listing.records.append(record)
            listing.kinds.add(record.kind)
    export.records += listing.records
    if not items and (kind := item_kind or fallback_kind):
        # The API group tells Longhorn's NodeList from the built-in one.
        if example := object_record(kind, {"apiVersion": document.get("apiVersion")}, file):
            listing.kinds.add(example.kind)
    elif not items:
        export.notes.append(f"{file}:{line}: the list is empty and does not state its kind")

    if has_invalid_items:
        defect = "the list has items that are not objects of a known kind"
    elif dig(document, "metadata", "continue"):
        defect = "is only one page of a list (it has a continue token)"
    elif isinstance(document, YamlMap) and not document.keys() & {"kind", "metadata"}:
        # These keys sort after `items`, and truncated YAML is usually still valid.
        defect = "the list has no closing `kind` or `metadata`; it may be truncated"
    else:
        _add_listing(export, listing)
        return
    detail = f"{file}:{line}: {defect}"
    export.notes.append(detail)
    export.add_failed_reads(sorted(listing.kinds), detail, scope or "")


def _add_listing(export: Export, listing: Listing) -> None:
    """Join the typed lists of one namespace of a dump, so that an empty list has the scope of its neighbours."""
    if export.listings and _can_join(export.listings[-1], listing):
        previous = export.listings[-1]
        previous.kinds |= listing.kinds
        previous.records = [*previous.records, *listing.records]
    else:
        export.listings.append(listing)


def _can_join(previous: Listing, listing: Listing) -> bool:
    if not (previous.typed and listing.typed):
        return False
    if previous.scope != listing.scope or previous.kinds & listing.kinds:
        return False
    namespaces = {record.namespace for record in (*previous.records, *listing.records)} - {""}
    return len(namespaces) <= 1


def _item_lines(document_text: str, count: int, offset: int, list_line: int) -> list[int]:
    """Return the line of each item of an indented JSON list. In other layouts it is the line of the list."""
    lines = []
    if first_item := _JSON_FIRST_ITEM.search(document_text):
        line = offset + 1
        position = 0
        for opening in re.compile(re.escape(first_item[1])).finditer(document_text, first_item.start()):
            line += document_text.count("\n", position, opening.end())
            position = opening.end()
            lines.append(line)
    return lines if len(lines) == count else [list_line] * count


def _build_record(kind: str, data: dict[str, Any], file: str, offset: int, line: int) -> Record | None:
    if isinstance(data, YamlMap):
        line = min((offset + key_line for key_line, _ in data.places.values()), default=line)
        data = strip_positions(data)  # Masking works in place, and YAML aliases share values.
    return object_record(kind, data, file, line)
