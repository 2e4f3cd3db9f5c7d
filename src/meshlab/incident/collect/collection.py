"""Collect incident evidence from live systems, unchanged except for masked secrets.

Collection must work on a badly broken cluster. Sources are therefore queried concurrently, each request has its
own timeout, and failures are recorded in the manifest.
"""

import json
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from enum import StrEnum
from functools import partial
from math import inf
from pathlib import Path

from meshlab.base.folders.access import is_out_of_space
from meshlab.base.masking.kubernetes import MAX_SECRET_BYTES
from meshlab.base.masking.text import mask_text
from meshlab.base.units import humanize_duration
from meshlab.incident.collect.collectors.background import BackgroundCall, StreamedResponse
from meshlab.incident.collect.collectors.interface import (
    Artifact,
    ArtifactNotFoundError,
    ArtifactSource,
    LiveSources,
)
from meshlab.incident.collect.collectors.table import COLLECTORS
from meshlab.incident.collect.files.manifest import FORMAT
from meshlab.incident.collect.files.masking.stream import describe_withheld, mask_secrets
from meshlab.incident.collect.files.names import sanitize_path
from meshlab.incident.collect.observe.probes import NoResponseError, ProbePathError, ProbeRefusedError
from meshlab.incident.collect.times import format_rfc3339
from meshlab.live.errors import NoRouteError
from meshlab.model import MeshlabError

COLLECTION_TIMEOUT_S = 50.0
"""The overall time limit, chosen so that the user waits less than a minute."""
REQUEST_TIMEOUT_S = 15.0
CLOSE_TIMEOUT_S = 2.0
MAX_REQUESTS_PER_SOURCE = 3
"""Concurrency is low because the source may already be overloaded."""
MAX_ARTIFACT_BYTES = 32 << 20
"""Larger artifacts lose their beginning, since the latest records matter most."""
MANIFEST = "manifest.json"


class FetchOutcome(StrEnum):
    """The outcome of a request for evidence."""

    GOT = "got"
    """The data was fetched in full."""
    EMPTY = "empty"
    """The request succeeded but returned no data."""
    SILENT = "silent"
    """The source did not respond."""
    REFUSED = "refused"
    """The source returned an error, or the data could not be saved."""
    CUT_SHORT = "cut short"
    """The data is incomplete or truncated, or the request was skipped or interrupted."""


@dataclass(frozen=True)
class FetchResult:
    """The manifest entry for one artifact.

    `holder` names the source and `what` describes the artifact. `size` is in bytes. `why` explains missing or
    incomplete data. `masked` counts the masked secrets by type.
    """

    holder: str
    what: str
    file: str
    outcome: FetchOutcome
    size: int = 0
    why: str = ""
    masked: Mapping[str, int] = field(default_factory=dict, hash=False)


@dataclass(frozen=True)
class CollectedEvidence:
    """The output folder of a collection and the result for each artifact."""

    folder: Path
    results: tuple[FetchResult, ...]

    @property
    def files(self) -> tuple[Path, ...]:
        """The files that were written."""
        return tuple(sorted(self.folder / result.file for result in self.results if result.size))

    @property
    def missing(self) -> tuple[str, ...]:
        """Descriptions of missing or incomplete artifacts, with reasons."""
        failures = (FetchOutcome.SILENT, FetchOutcome.REFUSED, FetchOutcome.CUT_SHORT)
        return tuple(
            sorted(f"{result.what}: {result.why}" for result in self.results if result.outcome in failures)
        )


def collect(
    sources: LiveSources, folder: Path, *, within_s: float = COLLECTION_TIMEOUT_S
) -> CollectedEvidence:
    """Write all available evidence to a folder, with a manifest of successes and failures.

    Return shortly after `within_s` even if sources hang. Ctrl-C stops the collection immediately and keeps the
    data received so far. A full disk raises `OSError`.
    """
    folder.mkdir(parents=True, exist_ok=True)
    collection = _CollectionRun(folder, within_s)
    artifact_sources = [source for collector in COLLECTORS for source in collector(sources)]
    futures: dict[str, Future[None]] = {}
    with ThreadPoolExecutor(len(artifact_sources) or 1) as pool:
        try:
            for source in artifact_sources:
                futures[source.name] = pool.submit(collection.collect_source, source)
            wait(futures.values())
        except KeyboardInterrupt:
            collection.stop()  # leaving the block waits until partial results are written
    if collection.space_error:
        raise collection.space_error
    failed = []
    for name, future in futures.items():
        error = future.exception() if future.done() else None
        if isinstance(error, Exception):
            failed.append(
                FetchResult(name, f"all of {name}", "", FetchOutcome.REFUSED, why=_format_error(error))
            )
    unresponsive = (
        FetchResult(name, f"all of {name}", "", FetchOutcome.SILENT, why="the machine is unresponsive")
        for name in sorted(sources.unresponsive_machines)
    )
    order = {source.name: index for index, source in enumerate(artifact_sources)}
    results = sorted(collection.results, key=lambda entry: (order[entry.holder], entry.file))
    collected = CollectedEvidence(folder, (*results, *failed, *unresponsive))
    _write_manifest(collected, sources)
    return collected


class _CollectionRun:
    """Fetch and save artifacts under a shared deadline."""

    def __init__(self, folder: Path, within_s: float) -> None:
        self._folder = folder
        self._deadline = time.monotonic() + within_s
        self._background = BackgroundCall()
        self.results: list[FetchResult] = []
        self.space_error: Exception | None = None

    def stop(self) -> None:
        self._background.stop()

    def collect_source(self, source: ArtifactSource) -> None:
        """List the artifacts of a source, fetch each one, and close the source."""
        response, outcome, reason = self._run_request(source.list_artifacts)
        if outcome is not FetchOutcome.GOT:
            description = f"{'the rest' if response.chunks else 'all'} of {source.name}"
            self.results.append(FetchResult(source.name, description, "", outcome, why=reason))
        with ThreadPoolExecutor(MAX_REQUESTS_PER_SOURCE) as pool:
            results = list(pool.map(partial(self._fetch_and_save, source.name), response.chunks))
        self.results.extend(results)
        self._background.run(partial(_close_source, source), CLOSE_TIMEOUT_S)

    def _fetch_and_save(self, source: str, artifact: Artifact) -> FetchResult:
        response, outcome, reason = self._run_request(artifact.fetch, MAX_ARTIFACT_BYTES + MAX_SECRET_BYTES)
        if response.truncated:
            outcome = FetchOutcome.CUT_SHORT
            reason = f"only its last {MAX_ARTIFACT_BYTES >> 20} MiB were kept"
        name = sanitize_path(artifact.file)
        size = 0
        masked_counts = Counter[str]()
        if any(response.chunks):
            path = self._folder / name
            try:
                path.parent.mkdir(parents=True, exist_ok=True)
                with path.open("wb") as file:
                    # Truncation may have removed the start of a secret, leaving the rest undetectable.
                    skip_bytes = MAX_SECRET_BYTES if response.truncated else 0
                    masked_chunks = mask_secrets(response.chunks, masked_counts)
                    size = sum(map(file.write, _skip_prefix(skip_bytes, masked_chunks)))
            except Exception as error:  # for example, malformed data
                with suppress(OSError):
                    path.unlink()
                if is_out_of_space(error):
                    self.space_error = error
                size, outcome, reason = 0, FetchOutcome.REFUSED, f"cannot be written: {_format_error(error)}"
        if size and (withheld := describe_withheld(masked_counts)):
            outcome, reason = FetchOutcome.CUT_SHORT, "; ".join(filter(None, (reason, withheld)))
        return FetchResult(source, artifact.description, name, outcome, size, reason, dict(masked_counts))

    def _run_request[T](
        self, request: Callable[[], Iterable[T]], max_bytes: float = inf
    ) -> tuple[StreamedResponse[T], FetchOutcome, str]:
        """Run a request with a timeout and return its response, outcome and failure reason."""
        timeout_s = min(REQUEST_TIMEOUT_S, self._deadline - time.monotonic())
        if timeout_s <= 0:
            return StreamedResponse(), FetchOutcome.CUT_SHORT, "skipped: the time limit was reached"
        response = self._background.run(request, timeout_s, max_bytes)
        error = response.error
        has_data = any(response.chunks)
        if response.ended and (error is None or (isinstance(error, ArtifactNotFoundError) and not has_data)):
            return response, FetchOutcome.GOT if has_data else FetchOutcome.EMPTY, _format_error(error)
        if error is None and self._background.stopped:
            return response, FetchOutcome.CUT_SHORT, "interrupted"
        missing = "more" if has_data else "answer"
        reason = _format_error(error) or f"no {missing} within {humanize_duration(timeout_s)}"
        if has_data:
            return response, FetchOutcome.CUT_SHORT, reason
        is_unreachable = error is None or _is_unreachable(error)
        return response, FetchOutcome.SILENT if is_unreachable else FetchOutcome.REFUSED, reason


def _skip_prefix(skip_bytes: int, chunks: Iterable[bytes]) -> Iterator[bytes]:
    """Skip the first `skip_bytes` of a stream and the rest of the line they end in."""
    for chunk in chunks:
        if skip_bytes >= len(chunk):
            skip_bytes -= len(chunk)
            continue
        yield chunk[chunk.find(b"\n", skip_bytes) + 1 or skip_bytes :] if skip_bytes else chunk
        skip_bytes = 0


def _close_source(source: ArtifactSource) -> tuple[()]:
    """Close a source. Return an empty iterable, because `BackgroundCall.run` expects chunks."""
    source.close()
    return ()


def _is_unreachable(error: Exception) -> bool:
    """Distinguish a missing response from an error response. Each client signals this differently."""
    if (unresponsive := getattr(error, "unresponsive", None)) is not None:
        return bool(unresponsive)
    return (
        isinstance(error, (NoResponseError, ProbePathError, NoRouteError, TimeoutError, ConnectionError))
        or getattr(error, "code", "") in ("UNAVAILABLE", "DEADLINE_EXCEEDED")
        or getattr(error, "kind", "") == "unreachable"
    )


def _format_error(error: Exception | None) -> str:
    """Format an error as one line, with secrets masked."""
    if error is None:
        return ""
    known = isinstance(
        error, (MeshlabError, NoResponseError, ProbePathError, ProbeRefusedError, ArtifactNotFoundError)
    )
    return " ".join(mask_text(str(error) if known else f"{type(error).__name__}: {error}").split())[:300]


def _write_manifest(collected: CollectedEvidence, sources: LiveSources) -> None:
    content = {
        "format": FORMAT,
        "topology": sources.topology.name,
        "since": format_rfc3339(sources.since),
        "until": format_rfc3339(sources.until),
        "pieces": [asdict(result) for result in collected.results],
    }
    (collected.folder / MANIFEST).write_text(json.dumps(content, indent=1), encoding="utf-8")
