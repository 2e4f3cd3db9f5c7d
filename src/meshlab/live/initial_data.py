"""Read how far a chain replica's init container has come with downloading its `initial-data`."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from meshlab.model.chains.replicas import NAMESPACE
from meshlab.model.errors import LiveError
from meshlab.model.parsing.coercion import dig
from meshlab.model.units import humanize_bytes, humanize_duration

if TYPE_CHECKING:
    from meshlab.live.kubernetes import KubernetesApi

CONTAINER = "initial-data"
_REJECTED_STATUS = 3
_PROGRESS_PATTERN = re.compile(r"downloaded (\d+) of (\d+|unknown) bytes in (\d+) s(?:; (.*))?")


@dataclass(frozen=True)
class ArchiveDownload:
    """An unfinished download. A number is None if it is unknown.

    Attributes
    ----------
    remaining_s
        The time left at the average rate so far.
    problem
        Why it has failed or is delayed, or why its progress is unknown.
    has_failed
        Whether its last attempt failed.
    is_rejected
        Whether the failure is final: this pod does not download the archive again.
    """

    downloaded_bytes: int | None = None
    total_bytes: int | None = None
    remaining_s: float | None = None
    problem: str = ""
    has_failed: bool = False
    is_rejected: bool = False

    def describe(self) -> str:
        """Return the status as text for the user."""
        if self.is_rejected:
            return (
                f"its initial data was refused: {self.problem}. Correct `initial-data` and apply again, or delete"
                " the pod to download the same archive again"
            )
        if self.has_failed:
            return f"its initial data failed: {self.problem}"
        text = "downloading its initial data"
        if self.downloaded_bytes is not None:
            text += f": {humanize_bytes(self.downloaded_bytes)}"
            if self.total_bytes:
                percent = 100 * self.downloaded_bytes // self.total_bytes
                text += f" of {humanize_bytes(self.total_bytes)} ({percent}%)"
        if self.remaining_s is not None:
            text += f", about {humanize_duration(self.remaining_s)} left"
        return f"{text}; {self.problem}" if self.problem else text


def read_download(api: KubernetesApi, pod: Mapping[str, Any]) -> ArchiveDownload | None:
    """Return the state of a pod's download; None unless it is running or has failed."""
    statuses = dig(pod, "status", "initContainerStatuses") or ()
    status = next((entry for entry in statuses if entry.get("name") == CONTAINER), None)
    exit_code = None
    if dig(status, "state", "running") is None:
        termination = dig(status, "state", "terminated") or dig(status, "lastState", "terminated") or {}
        if not (exit_code := termination.get("exitCode")):
            return None
    try:
        log = api.pod_logs(NAMESPACE, pod["metadata"]["name"], container=CONTAINER, tail=1)
    except LiveError as error:
        problem = f"the log of container {CONTAINER} could not be read: {error}"
    else:
        line = "".join(filter(str.isprintable, log))[:400]
        if not exit_code and (progress := _PROGRESS_PATTERN.fullmatch(line)):
            return _parse_progress(progress)
        problem = line.removeprefix("error: ") if line.startswith("error: ") else ""
    if not exit_code:
        return ArchiveDownload(problem=problem)
    return ArchiveDownload(
        problem=problem or f"container {CONTAINER} exited with status {exit_code}",
        has_failed=True,
        is_rejected=exit_code == _REJECTED_STATUS,
    )


def _parse_progress(line: re.Match[str]) -> ArchiveDownload:
    downloaded, seconds = int(line[1]), int(line[3])
    total = None if line[2] == "unknown" else int(line[2])
    remaining_s = seconds * (total - downloaded) / downloaded if total and downloaded and seconds else None
    return ArchiveDownload(downloaded, total, remaining_s, line[4] or "")
