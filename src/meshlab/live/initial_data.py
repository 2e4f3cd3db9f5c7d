"""Ask a server about a chain's `initial-data` archive, and read how far a replica has come with downloading it."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import date
from functools import cache
from types import ModuleType
from typing import TYPE_CHECKING, Any
from urllib.parse import unquote, urlsplit

from meshlab.base.errors import LiveError
from meshlab.base.parsing.coercion import dig
from meshlab.base.units import humanize_bytes, humanize_duration
from meshlab.model.chains.replicas import NAMESPACE
from meshlab.model.data_files import find_pod_program
from meshlab.model.profiles.snapshots import SnapshotSource

if TYPE_CHECKING:
    from meshlab.live.kubernetes import KubernetesApi

CONTAINER = "initial-data"
REQUEST_TIMEOUT_S = 10.0
_TAR_HEADER_BYTES = 512
_MAX_MANIFEST_BYTES = 2**26
_REJECTED_STATUS = 3
_PROGRESS_PATTERN = re.compile(r"downloaded (\d+) of (\d+|unknown) bytes in (\d+) s(?:; (.*))?")


@dataclass(frozen=True)
class RemoteArchive:
    """What a server states about an archive. A value is None if it is unknown.

    Attributes
    ----------
    file_name
        The name after redirects. It may be a secret, like any part of the URL but the host.
    error
        Why the archive could not be read. It never quotes the URL.
    is_missing
        Whether that error says that there is no such file.
    is_other_format
        Whether the file starts with neither a tar header nor the magic number of gzip or zstd.
    mismatch
        Why a snapshot does not suit the replica.
    """

    size: int | None = None
    modified: date | None = None
    file_name: str = field(default="", repr=False)
    error: str = ""
    is_missing: bool = False
    is_other_format: bool = False
    unpacked_size: int | None = None
    mismatch: str = ""


def read_script() -> str:
    """Return the source of the init container's program."""
    return find_pod_program("initial-data.py").read_text(encoding="utf-8")


@cache
def load_downloader() -> ModuleType:
    """Load the init container's program, so that a check sends its request and accepts its formats."""
    module = ModuleType("initial_data")
    exec(compile(read_script(), "initial-data.py", "exec"), module.__dict__)
    return module


def inspect_archive(url: str) -> RemoteArchive:
    """Request the first bytes of an archive. The method is GET, because a URL's signature is valid for only one."""
    from email.utils import parsedate
    from http.client import HTTPException
    from urllib.request import build_opener

    downloader = load_downloader()
    try:
        request = downloader.build_request(urlsplit(url))
        request.add_header("Range", f"bytes=0-{_TAR_HEADER_BYTES - 1}")
        with build_opener().open(request, timeout=REQUEST_TIMEOUT_S) as response:
            start, headers = response.read(_TAR_HEADER_BYTES), response.headers
    except (OSError, HTTPException, ValueError) as error:
        return _describe_failure(error)
    # A server that ignores `Range` states the whole size as the length.
    size = headers.get("Content-Range", headers.get("Content-Length", "")).rpartition("/")[2]
    is_archive = downloader.starts_archive(start)
    if not is_archive and (headers.get_content_type() == "text/html" or len(start) < _TAR_HEADER_BYTES):
        return RemoteArchive(error="the response is not an archive, and may be a login or maintenance page")
    modified = None
    if fields := parsedate(headers.get("Last-Modified")):
        with suppress(ValueError, OverflowError):
            modified = date(*fields[:3])
    return RemoteArchive(
        int(size) if re.fullmatch(r"[0-9]{1,18}", size) else None,
        modified,
        headers.get_filename() or unquote(urlsplit(response.url).path).rpartition("/")[2],
        is_other_format=not is_archive,
    )


def inspect_snapshot(source: SnapshotSource, url: str, mode: str) -> RemoteArchive:
    """Request the description of a snapshot that the client downloads itself."""
    from http.client import HTTPException

    try:
        contents = source.inspect(url, mode, _fetch_json)
    except (OSError, HTTPException) as error:
        return _describe_failure(error)
    except ValueError, LookupError, TypeError, AttributeError, OverflowError, RecursionError:
        return RemoteArchive(
            error="the response describes no snapshot, and may be a login or maintenance page"
        )
    return RemoteArchive(
        contents.size or None,
        contents.day,
        unpacked_size=contents.unpacked_size or None,
        mismatch=contents.mismatch,
    )


def _fetch_json(url: str) -> Any:
    from urllib.request import build_opener

    parts = urlsplit(url)
    if parts.scheme not in ("http", "https"):  # A server's listing supplies some of the URLs.
        raise ValueError(parts.scheme)
    request = load_downloader().build_request(parts)
    with build_opener().open(request, timeout=REQUEST_TIMEOUT_S) as response:
        return json.loads(response.read(_MAX_MANIFEST_BYTES))


def _describe_failure(error: Exception) -> RemoteArchive:
    from urllib.error import HTTPError

    is_missing = False
    if isinstance(error, HTTPError):
        error.close()
        is_missing = error.code in (404, 410)
    return RemoteArchive(error=load_downloader().describe_network_error(error), is_missing=is_missing)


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
