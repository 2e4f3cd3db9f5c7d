"""Read manifests and saved kubectl output, including the prompts and errors that were saved with it.

A text is split at shell prompts into the output of each command, and that into segments of JSON, YAML or printed text.
The result is an `Export`: the objects, and the evidence for their "coverage", that is, for which kinds and namespaces
the text lists every object.
"""

import re
from collections.abc import Iterator
from itertools import pairwise

from meshlab.base.errors import InputError
from meshlab.base.parsing import JSON_LIMITS
from meshlab.importers.snapshot.files.descriptions import DESCRIPTION_START, read_descriptions
from meshlab.importers.snapshot.files.documents import JSON_START, read_documents
from meshlab.importers.snapshot.files.export import (
    Export,
    Listing,
    kind_of_file,
    kind_of_resource,
)
from meshlab.importers.snapshot.files.tables import EVENT_ROW, TABLE_HEADER, read_tables

_API_VERSION = re.compile(r"""^(?:- |\{)?["']?apiVersion["']?: +["']?(?:v1\b|[\w.-]+/v\d)""", re.MULTILINE)
_KINDLESS_LIST = re.compile(r"^items:(?: *\n *- metadata:| (?:\[\]|null)\nmetadata:)", re.MULTILINE)
_PROMPT = re.compile(
    r"\n(?:(?:\[[^]\n]{1,80}\]|\S{1,80})[$%>#]|[$%>+\u276f]) +((?:kubectl|k|helm|kustomize) .*)"
)
_NOISE_LINE_PATTERN = re.compile(
    r"\n(?:Warning: |No resources found|Pulled: |Digest: |```|Cluster info dumped to |[EWI]\d{4} \d\d:\d\d:).*"
)
_KUBECTL_ERROR_PATTERN = re.compile(
    r"\n(?:Error from server(?: \((?P<reason>\w+)\))?:|error: (?:You must|the server|[Mm]etrics)"
    r"|Unable to connect to the server|The connection to the server).*"
)
_LOG_SECTION_PATTERN = re.compile(r"^==== START logs.*?(?:==== END logs[^\n]*|\Z)", re.MULTILINE | re.DOTALL)
_FORMAT_START_PATTERN = re.compile(
    r"\n(?=(?P<json>\{(?:\n *)?\")|(?P<yaml>apiVersion: )|(?P<printed>(?:NAMESPACE|NAME|LAST SEEN|Name:)  ))"
)
_OUTPUT_FILTER_PATTERN = re.compile(
    r" (?:-l|--selector|--field-selector|--for\b|--types)|\| *(?!tee\b|cat\b)\w"
)
_COMMAND_FLAG_PATTERN = re.compile(
    r" (?:-[noL]|--(?:namespace|output|context|kubeconfig|sort-by)) +\S+| -\S+| \d?[>|].*"
)


def has_objects(content: str) -> bool:
    """Return whether a text is a manifest or kubectl output."""
    if not JSON_START.match(content):
        content = _PROMPT.sub("\n", _normalize(content))
        if _KUBECTL_ERROR_PATTERN.match("\n" + content.lstrip()):
            return True
    if JSON_START.match(content):
        if '"kind"' in content and ('"items"' in content or '"metadata"' in content):
            return True
        is_list = '"items"' in content or '"Items"' in content
        return is_list and any(key in content for key in ('"resourceVersion"', '"nodeInfo"', '"containers"'))
    if _API_VERSION.search(content):
        is_kubeconfig = re.search(r"^contexts:", content, re.MULTILINE)
        return bool(re.search(r"kind[\"']?:|\nitems:", content)) and not is_kubeconfig
    return bool(_KINDLESS_LIST.search(content)) or _is_table_or_description(content)


def parse_export(content: str, file: str) -> Export:
    """Return the objects of a text with the evidence for their coverage. Damage is recorded, not raised."""
    export = Export(file)
    timer = JSON_LIMITS.with_env_overrides().start_timer(file)
    before_first_prompt, *rest = _PROMPT.split(_normalize(content))
    commands_and_outputs = [("", before_first_prompt), *zip(rest[::2], rest[1::2], strict=True)]
    offset = -1  # `_normalize` adds a line.
    for command, output in commands_and_outputs:
        section = Export(file)
        for error in _KUBECTL_ERROR_PATTERN.finditer(output):
            _read_error(error, command, section)
        for segment in _split_by_format(_KUBECTL_ERROR_PATTERN.sub("\n", output)):
            try:
                timer.check(offset + 1)
            except InputError as timeout:
                export.add_error(timeout, (record.kind for record in export.records))
                return export
            if JSON_START.match(segment) or _API_VERSION.search(segment) or _KINDLESS_LIST.search(segment):
                read_documents(segment, section, offset)
            else:
                _read_tables_and_descriptions(segment, section, offset)
            offset += segment.count("\n")
        offset += 1
        export.records += section.records
        export.listings += _apply_command_scope(command, section.listings)
        export.reads += section.reads
        export.notes += section.notes
        export.errors += section.errors
    if content.rfind("==== START logs") > content.rfind("==== END logs"):
        export.truncated = True
        export.notes.append(f"{file}: the dump ends inside a log; later namespaces are missing")
    return export


def _read_tables_and_descriptions(content: str, export: Export, offset: int) -> None:
    counts_before = len(export.records), len(export.notes), len(export.errors)
    read_tables(content, export, offset)
    read_descriptions(content, export, offset)
    first_text = re.search(r"^[ \t]*+(?!#|---)\S", content, re.MULTILINE)
    if first_text and counts_before == (len(export.records), len(export.notes), len(export.errors)):
        line = offset + content.count("\n", 0, first_text.start()) + 1
        export.notes.append(f"{export.file}:{line}: no objects found in this output; export with `-o json`")


def _normalize(content: str) -> str:
    """Blank out logs and warnings. A newline is prepended, because patterns that start with one are much faster."""
    content = content.replace("\ufeff", "").replace("\u00a0", " ").replace("\r\n", "\n").replace("\r", "\n")
    if "==== START logs" in content:
        content = _LOG_SECTION_PATTERN.sub(lambda logs: "\n" * logs[0].count("\n"), content)
    return _NOISE_LINE_PATTERN.sub("\n", f"\n{content}")


def _is_table_or_description(content: str) -> bool:
    start = re.sub(r"\A(?:\s*#.*)*\s*", "", content[:10_000])
    header = TABLE_HEADER.match(start)
    if header and re.search(r"\bAGE\b|CPU\(cores\)|LAST SEEN", header[0]) and re.search(r"  |\t", header[0]):
        return True
    return bool(DESCRIPTION_START.match(start) or EVENT_ROW.match(start))


def _split_by_format(output: str) -> Iterator[str]:
    """Split where concatenated output changes between JSON, YAML and printed text, and drop a ``---`` there."""
    starts = [0]
    for previous, current in pairwise(_FORMAT_START_PATTERN.finditer(output)):
        if previous.lastgroup != current.lastgroup:
            position = current.start()
            if output.endswith("\n---", 0, position):
                position -= len("\n---")
            starts.append(position)
    for start, end in pairwise([*starts, len(output)]):
        segment = output[start:end]
        yield segment.replace("---", "", 1) if start and segment.startswith("\n---") else segment


def _read_error(error: re.Match[str], command: str, export: Export) -> None:
    """Record an error of kubectl as a denied or failed read. Its text can quote a URL, so it is not copied."""
    message = error[0]
    reason = error["reason"]
    if reason == "NotFound":
        export.notes.append(f"{export.file}: kubectl did not find an object")
        return
    denied = reason in ("Forbidden", "Unauthorized") or "must be logged in" in message
    detail = f"{export.file}: kubectl {'was denied access' if denied else 'failed'}"
    if reason:
        detail += f" ({reason})"
    if resource := re.search(r": ([\w.-]+) is forbidden|\(get ([\w.-]+)\)", message):
        kinds = [kind_of_resource(resource[1] or resource[2])]
    elif '" is forbidden' in message or "have a resource type" in message:
        kinds = []  # It concerns a single object or an unknown kind.
    elif arguments := _parse_arguments(command):
        kinds = [kind_of_resource(name) for name in arguments[0].split(",")]
    else:
        kinds = [kind_of_file(export.file)]
    namespace = re.search(r'in the namespace "([\w-]+)"', message)
    scope = namespace[1] if namespace else _parse_namespace_flag(command) or ""
    export.notes.append(detail)
    export.add_failed_reads(kinds, detail, scope, denied=denied)


def _parse_arguments(command: str) -> list[str]:
    """Return the resource and object names of a `kubectl get` or `kubectl describe`."""
    words = _COMMAND_FLAG_PATTERN.sub("", command).split()
    return words[2:] if words[1:2] in (["get"], ["describe"]) else []


def _parse_namespace_flag(command: str) -> str | None:
    """Return the namespace that a command selects: empty for all namespaces, and None if it has no such flag."""
    if re.search(r" (?:-A|--all-namespaces(?:=true)?)(?: |$)", command):
        return ""
    namespace = re.search(r" (?:-n[ =]*|--namespace[ =]+)([a-z0-9-]+)", command)
    return namespace[1] if namespace else None


def _apply_command_scope(command: str, listings: list[Listing]) -> list[Listing]:
    """Apply a saved command line to its output. Filtered output proves no coverage."""
    scope = _parse_namespace_flag(command)
    if scope is not None and "cluster-info" not in command and not command.startswith("helm"):
        for listing in listings:
            listing.scope = scope
            for record in listing.records:
                # A table has no NAMESPACE column without -A.
                if scope and record.get("metadata", "namespace") == "":
                    record.data["metadata"]["namespace"] = scope
    arguments = _parse_arguments(command)
    names_objects = len(arguments) > 1 or "/" in "".join(arguments)
    is_filtered = names_objects or _OUTPUT_FILTER_PATTERN.search(command)
    return [] if is_filtered else listings
