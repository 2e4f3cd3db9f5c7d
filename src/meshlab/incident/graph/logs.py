"""Assign each log to the object that wrote it, and read its last errors."""

import math
import re
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import NamedTuple

from meshlab.importers.snapshot import Record
from meshlab.incident.collect.files import EvidenceFile
from meshlab.incident.collect.files.layouts import find_node_folders, infer_node_file_origin
from meshlab.incident.detect.bursts import group_by
from meshlab.incident.detect.capture import iter_container_statuses
from meshlab.incident.detect.interface import Evidence
from meshlab.incident.graph.interface import Line
from meshlab.incident.graph.objects import DEPLOYMENT_POD_PATTERN, ObjectIndex
from meshlab.incident.parse.located import SECTION
from meshlab.incident.parse.parsers.fallback import strip_timestamp
from meshlab.incident.parse.patterns import lazy_regex
from meshlab.incident.store.lines import read_original_lines
from meshlab.incident.store.store import ENTRIES_FILE, is_in, iter_values, read_batches
from meshlab.incident.store.templates import LogTemplate

LAST_LINES = 60
"""An error explains the end of a log only if it is among this many last lines, before any final stack trace."""
MAX_TRACE_LINES = 500
MAX_ERRORS = 3
MAX_NAME_WORDS = 12
ERROR_LEVELS = ("error", "critical")

_SECTION_START = lazy_regex(r"START logs for (?:container (\S+) of pod )?([^\s/]+)/(\S+) ====")
_EXITED_PATTERN = lazy_regex(r"[-_./](?:exited|previous|prev)(?:\.\w+)?$")
_FATAL_PATTERN = lazy_regex(
    r"\b(?:fatal|panic)\b|^Caused by:|^[\w.$]*(?:Error|Exception)(?:s\.\w+)?: ", re.IGNORECASE
)
_NO_LOG_PATTERN = lazy_regex(
    r"Request log error: |Error from server|unable to retrieve container logs|failed to try resolving symlinks"
)
"""What kubectl prints instead of a log that it cannot read."""
_STACK_FRAME_PATTERN = lazy_regex(
    r'\s*(?:at |File "|\.\.\. |--- |/\S+:\d|raise |'
    r"#\d+ |During handling |The above exception |goroutine \d|created by |\S+\(.*\)$|"
    r"(?:\d{4}-\S+)?$)"  # An empty line can share its template with a frame.
)


@dataclass(frozen=True, eq=False)
class ProgramLog:
    """The lines of one container or Talos service: a file, or a section of a cluster dump.

    `owner` is its pod or service, or its controller if the file is named after that. `exited` marks the log of a
    container that is no longer running.
    """

    file: str
    owner: Record | None
    machine: str = ""
    namespace: str = ""
    container: str = ""
    exited: bool = False
    first_line: int = 0
    last_line: float = math.inf


class Message(NamedTuple):
    """The lines of one template in a log, in order, and their times in Unix seconds."""

    template: LogTemplate
    lines: list[int]
    times: list[float]

    @property
    def place(self) -> str:
        """The ``file:line`` of the last one."""
        return f"{self.template.file}:{self.lines[-1]}"

    @property
    def duration_s(self) -> float:
        return self.times[-1] - self.times[0]


class LogStore(NamedTuple):
    """An incident folder, with its files and their message templates."""

    folder: Path
    sources: Sequence[EvidenceFile]
    templates: Sequence[LogTemplate]


class LogIndex:
    """The logs of an evidence store, by the object that wrote them. Without a `store`, there are none."""

    def __init__(self, objects: ObjectIndex, evidence: Evidence, store: LogStore | None = None) -> None:
        self._objects = objects
        self._store = store
        self._templates = group_by(store.templates if store else (), lambda template: template.file)
        finder = _LogFinder(objects, evidence)
        self.logs = list(finder.find_logs(store.folder, store.sources, self._templates)) if store else []
        self._by_file = group_by(self.logs, lambda log: log.file)
        self._by_owner = group_by(self.logs, lambda log: log.owner)
        self._messages: dict[ProgramLog, list[Message]] = {}
        self._last_errors: dict[str, list[Message]] = {}
        self._object_files = {record.file for record in objects.snapshot}

    def read_lines(self, places: Sequence[str]) -> Mapping[str, str]:
        """Return the original text at each ``file:line``."""
        return read_original_lines(self._store.folder, places) if self._store and places else {}

    def find(self, place: str) -> ProgramLog | None:
        """Return the log that contains a ``file:line``."""
        file, _, number = place.rpartition(":")
        logs = self._by_file.get(file, [])
        if not logs or not number.isdecimal():
            return None
        position = bisect_right(logs, int(number), key=lambda log: log.first_line) - 1
        return logs[position] if position >= 0 and int(number) <= logs[position].last_line else None

    def get_logs(self, record: Record) -> list[ProgramLog]:
        """Return the logs of a pod or service. A pod without any has the log that is named after its controller."""
        return self._by_owner.get(record) or self._by_owner.get(self._objects.get_workload(record), [])

    def get_file_logs(self, file: str, pod: str) -> list[ProgramLog]:
        """Return a pod's sections of a cluster dump, or else the whole file, even if it has no owner."""
        logs = self._by_file.get(file) or [ProgramLog(file, None, exited=bool(_EXITED_PATTERN.search(file)))]
        return [log for log in logs if not log.first_line or (log.owner and log.owner.name == pod)]

    def get_messages(self, log: ProgramLog) -> list[Message]:
        """Return the messages of a log in the order of their last lines."""
        if log not in self._messages:
            self._split_file(self._by_file.get(log.file) or [log])
        return self._messages[log]

    def _split_file(self, logs: Sequence[ProgramLog]) -> None:
        import numpy as np

        self._messages.update((log, []) for log in logs)
        starts = np.array([log.first_line for log in logs])
        for template in self._templates[logs[0].file]:
            if _NO_LOG_PATTERN.match(template.example):
                continue
            positions = np.searchsorted(starts, template.lines, side="right") - 1
            for position in np.unique(positions[positions >= 0]):
                log = logs[position]
                # Only the end of a log describes the state at capture.
                rows = np.flatnonzero((positions == position) & (template.lines <= log.last_line))[-1000:]
                if len(rows):
                    message = Message(template, template.lines[rows].tolist(), template.times[rows].tolist())
                    self._messages[log].append(message)
        for log in logs:
            self._messages[log].sort(key=lambda message: message.lines[-1])

    def get_end_time(self, log: ProgramLog) -> float:
        """Return the time of a log's last line, or NaN."""
        messages = self.get_messages(log)
        return messages[-1].times[-1] if messages else math.nan

    def find_last_errors(self, log: ProgramLog) -> list[Message]:
        """Return the errors among the last lines of a log: fatal ones first, then the latest first."""
        return _select_last_errors(self.get_messages(log))

    def find_controller_errors(self, node: str, since: float) -> list[Message]:
        """Return the failures that the Talos controllers of a node have repeated after a time, the latest first."""
        messages = [
            Message(template, template.lines[-2:].tolist(), template.times[-2:].tolist())
            for templates in self._templates.values()
            for template in templates
            if template.component == node and "controller failed" in template.text
            if len(template.times) > 1 and template.times[-1] >= since
        ]
        return sorted(messages, key=lambda message: -message.times[-1])

    def find_later_fatal_line(self, place: str) -> str:
        """Return the ``file:line`` of the fatal error with which a log ends, if that follows `place`."""
        file, _, number = place.rpartition(":")
        if not number.isdecimal() or file in self._object_files:
            return ""
        if file not in self._last_errors:
            messages = (
                Message(template, template.lines[-1:].tolist(), template.times[-1:].tolist())
                for template in self._templates.get(file, ())
            )
            self._last_errors[file] = _select_last_errors(sorted(messages, key=lambda message: message.lines))
        for error in self._last_errors[file][:1]:
            is_later = 0 < error.lines[-1] - int(number) < MAX_TRACE_LINES
            if is_later and is_fatal(error) and self.find(error.place) is self.find(place):
                return error.place
        return ""

    def ends_in_error(self, log: ProgramLog) -> bool:
        """Return whether a log has a fatal error among its last lines, or an error as its last message."""
        errors = self.find_last_errors(log)
        return bool(errors) and (is_fatal(errors[0]) or errors[0] is self.get_messages(log)[-1])


def quote_messages(messages: Iterable[Message]) -> tuple[Line, ...]:
    """Return the places of messages. Their text is an example, until `causes` reads the original lines."""
    return tuple(Line(message.place, message.template.example) for message in messages)


def _select_last_errors(messages: Sequence[Message]) -> list[Message]:
    messages = [message for message in messages if not is_stack_frame(message)]
    errors = [
        message
        for message in reversed(messages)
        if message.lines[-1] > messages[-1].lines[-1] - LAST_LINES
        if message.template.level in ERROR_LEVELS or is_fatal(message)
    ]
    return sorted(errors, key=lambda message: not is_fatal(message))[:MAX_ERRORS]


def is_stack_frame(message: Message) -> bool:
    return bool(_STACK_FRAME_PATTERN.match(strip_timestamp(message.template.example)))


def is_fatal(message: Message) -> bool:
    """Return whether a message is a fatal error or names an exception."""
    template = message.template
    if template.level == "critical":
        return True
    text = strip_timestamp(template.example)
    return bool(_FATAL_PATTERN.search(text, 0, 120)) and (
        template.level in ERROR_LEVELS or bool(_FATAL_PATTERN.match(text))
    )


class _LogFinder:
    """Matches files and sections to objects, by the layout of a bundle or else by the words of a path."""

    def __init__(self, objects: ObjectIndex, evidence: Evidence) -> None:
        self._objects = objects
        self._evidence = evidence
        pods = objects.snapshot.get_records("Pod")
        self._by_name = group_by((*pods, *objects.controllers), lambda record: record.name)
        self._by_container: dict[tuple[str, str, str], list[Record]] = defaultdict(list)
        for pod in objects.pods:
            node = evidence.resolve_name(objects.get_node(pod))
            for status in iter_container_statuses(pod):
                self._by_container[node, pod.namespace, str(status.get("name"))].append(pod)

    def find_logs(
        self, folder: Path, sources: Sequence[EvidenceFile], files_with_messages: Iterable[str]
    ) -> Iterator[ProgramLog]:
        snapshot = self._objects.snapshot
        object_files = {record.file for record in (*snapshot, *snapshot.superseded)}
        node_folders = find_node_folders(source.name for source in sources)
        markers = _read_section_markers(folder) if self._by_name else {}
        candidates = set(files_with_messages)
        for source in (source for source in sources if source.name in candidates):
            if source.name in markers:
                yield from self._split_sections(source.name, markers[source.name])
            elif source.name not in object_files:
                origin = infer_node_file_origin(source.name, node_folders) or source.origin
                log = self._identify_file(source.name, origin)
                if log.owner or log.container:
                    yield log

    def _split_sections(self, file: str, markers: Sequence[tuple[int, str]]) -> Iterator[ProgramLog]:
        for position, (line, text) in enumerate(markers):
            if start := _SECTION_START.search(text):
                container, namespace, name = start.groups("")
                end = markers[position + 1][0] if position + 1 < len(markers) else math.inf
                pod = self._objects.find("Pod", namespace, name)
                yield ProgramLog(file, pod, "", namespace, container, first_line=line, last_line=end)

    def _identify_file(self, file: str, origin: Mapping[str, str]) -> ProgramLog:
        machine = self._evidence.resolve_name(origin["machine"]) if "machine" in origin else ""
        namespace = origin.get("namespace", "")
        container = origin.get("container", "")
        log = ProgramLog(file, None, machine, namespace, container, bool(_EXITED_PATTERN.search(file)))
        if "pod" in origin:
            return replace(log, owner=self._find_by_name(origin["pod"], namespace))
        if container:
            pods = self._by_container.get((machine, namespace, container), [])
            owner = (
                self._find_by_name(container, namespace, "Pod")
                or self._find_by_name(f"{container}-{machine}", namespace, "Pod")
                or (pods[0] if len(pods) == 1 else None)
            )
            return replace(log, owner=owner)
        if machine and "program" in origin:
            service = self._objects.snapshot.find("TalosService", machine, origin["program"])
            return replace(
                log, owner=service or self._find_by_name(f"{origin['program']}-{machine}", "", "Pod")
            )
        return log if "command" in origin else replace(log, owner=self._find_in_path(file))

    def _find_by_name(self, name: str, namespace: str, kind: str = "") -> Record | None:
        records = [record for record in self._by_name.get(name, ()) if kind in ("", record.kind)]
        if len(records) > 1 or (namespace and records and records[0].get("metadata", "namespace")):
            records = [record for record in records if record.namespace == namespace]
        return records[0] if len(records) == 1 else None

    def _find_in_path(self, file: str) -> Record | None:
        """Return the object with the longest name among the words of a file's name, else the one of its folder."""
        *folders, filename = file.split("/")
        if re.search(r"(?:^|[-_ ])(?:get|describe)[-_ ]", filename):
            return None
        words = re.split(r"[-_. ]", filename.rpartition(".")[0] or filename)[:MAX_NAME_WORDS]
        names = [
            "-".join(words[start:end])
            for start in range(len(words))
            for end in range(start + 1, len(words) + 1)
        ]
        # The log of a pod of `cart-worker` is not that of `cart`.
        if pod_name := DEPLOYMENT_POD_PATTERN.fullmatch("-".join(words)):
            names = [name for name in names if pod_name[0].endswith(name) or pod_name[1].endswith(name)]
        for name in (*sorted(names, key=len, reverse=True), *folders[-1:]):
            namespaces = (record.namespace for record in self._by_name.get(name, ()))
            stated = next(
                (namespace for namespace in namespaces if namespace in (*folders, *names, *words)), ""
            )
            if record := self._find_by_name(name, stated):
                return record
        return None


def _read_section_markers(folder: Path) -> dict[str, list[tuple[int, str]]]:
    """Return the line and text of the markers that `kubectl cluster-info dump` writes around logs, by file."""
    markers = defaultdict(list)
    for batch in read_batches(folder / ENTRIES_FILE, ("file", "line", "form", "text")):
        for file, line, text in iter_values(
            batch.filter(is_in(batch["form"], SECTION)), ("file", "line", "text")
        ):
            markers[file].append((line, text))
    return markers
