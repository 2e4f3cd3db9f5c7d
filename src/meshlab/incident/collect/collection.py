"""Collect incident evidence from live systems, unchanged except for masked secrets.

Collection must work on a badly broken cluster. Sources are therefore queried concurrently, each request has its
own timeout, and failures are recorded in the manifest.
"""

from __future__ import annotations

import json
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import Future, ThreadPoolExecutor, wait
from dataclasses import asdict, dataclass, field
from enum import StrEnum
from functools import partial
from math import inf
from pathlib import Path
from typing import TypeVar

from meshlab.incident.collect.collectors.background import BackgroundCall, Response
from meshlab.incident.collect.collectors.interface import Holder, Nothing, Piece, Sources
from meshlab.incident.collect.collectors.table import COLLECTORS
from meshlab.incident.collect.files.manifest import FORMAT
from meshlab.incident.collect.files.masking.masked import LONGEST, masked
from meshlab.incident.collect.files.names import safe
from meshlab.incident.collect.observe.probes import NoPath, Refused, Silent
from meshlab.incident.collect.times import rfc3339
from meshlab.live.errors import NoWay
from meshlab.model import MeshlabError

T = TypeVar("T")

WITHIN_S = 50.0
"""The overall time limit, chosen so that the user waits less than a minute."""
ANSWER_S = 15.0
LEAVE_S = 2.0
AT_ONCE = 3
"""Concurrency is low because the source may already be overloaded."""
MOST = 32 << 20
"""Larger artifacts lose their beginning, since the latest records matter most."""
MANIFEST = "manifest.json"


class Outcome(StrEnum):
    """The outcome of a request for evidence."""

    GOT = "got"
    EMPTY = "empty"
    """The request succeeded but returned no data."""
    SILENT = "silent"
    REFUSED = "refused"
    CUT_SHORT = "cut short"
    """The data is incomplete or truncated, or the request was skipped or interrupted."""


@dataclass(frozen=True)
class Result:
    """The manifest entry for one artifact.

    `holder` names the source and `what` describes the artifact. `size` is in bytes. `why` explains missing or
    incomplete data. `masked` counts the masked secrets by type.
    """

    holder: str
    what: str
    file: str
    outcome: Outcome
    size: int = 0
    why: str = ""
    masked: Mapping[str, int] = field(default_factory=dict, hash=False)


@dataclass(frozen=True)
class Collected:
    """The output folder of a collection and the result for each artifact."""

    folder: Path
    results: tuple[Result, ...]

    @property
    def files(self) -> tuple[Path, ...]:
        """The files that were written."""
        return tuple(sorted(self.folder / result.file for result in self.results if result.size))

    @property
    def missing(self) -> tuple[str, ...]:
        """Descriptions of missing or incomplete artifacts, with reasons."""
        failures = (Outcome.SILENT, Outcome.REFUSED, Outcome.CUT_SHORT)
        return tuple(
            sorted(f"{result.what}: {result.why}" for result in self.results if result.outcome in failures)
        )


def collect(sources: Sources, folder: Path, *, within_s: float = WITHIN_S) -> Collected:
    """Write all available evidence to a folder, with a manifest of successes and failures.

    Return shortly after `within_s` even if sources hang. Ctrl-C stops the collection immediately and keeps the
    data received so far.
    """
    folder.mkdir(parents=True, exist_ok=True)
    collection = _Collection(folder, within_s)
    artifact_sources = [source for collector in COLLECTORS for source in collector(sources)]
    futures: dict[str, Future[None]] = {}
    with ThreadPoolExecutor(len(artifact_sources) or 1) as pool:
        try:
            for source in artifact_sources:
                futures[source.name] = pool.submit(collection.all_of, source)
            wait(futures.values())
        except KeyboardInterrupt:
            collection.stop()  # leaving the block waits until partial results are written
    failed = []
    for name, future in futures.items():
        error = future.exception() if future.done() else None
        if isinstance(error, Exception):
            failed.append(Result(name, f"all of {name}", "", Outcome.REFUSED, why=_told(error)))
    unresponsive = (
        Result(name, f"all of {name}", "", Outcome.SILENT, why="the machine is unresponsive")
        for name in sorted(sources.quiet)
    )
    order = {source.name: index for index, source in enumerate(artifact_sources)}
    results = sorted(collection.results, key=lambda entry: (order[entry.holder], entry.file))
    collected = Collected(folder, (*results, *failed, *unresponsive))
    _write_manifest(collected, sources)
    return collected


class _Collection:
    """Fetch and save artifacts under a shared deadline."""

    def __init__(self, folder: Path, within_s: float) -> None:
        self._folder = folder
        self._end = time.monotonic() + within_s
        self._alone = BackgroundCall()
        self.results: list[Result] = []

    def stop(self) -> None:
        self._alone.stop()

    def all_of(self, holder: Holder) -> None:
        """List the artifacts of a source, fetch each one, and close the source."""
        response, outcome, reason = self._asked(holder.pieces)
        if outcome is not Outcome.GOT:
            description = f"{'the rest' if response.parts else 'all'} of {holder.name}"
            self.results.append(Result(holder.name, description, "", outcome, why=reason))
        with ThreadPoolExecutor(AT_ONCE) as pool:
            results = list(pool.map(lambda artifact: self._kept(holder.name, artifact), response.parts))
        self.results.extend(results)
        self._alone.ask(partial(_left, holder), LEAVE_S)

    def _kept(self, holder: str, piece: Piece) -> Result:
        response, outcome, reason = self._asked(piece.fetch, MOST + LONGEST)
        if response.left_out:
            outcome = Outcome.CUT_SHORT
            reason = f"only its last {MOST >> 20} MiB were kept"
        name = safe(piece.file)
        size = 0
        secrets = Counter[str]()
        if any(response.parts):
            path = self._folder / name
            try:
                path.parent.mkdir(parents=True, exist_ok=True)
                with path.open("wb") as file:
                    # Truncation may have removed the start of a secret, leaving the rest undetectable.
                    skip_bytes = LONGEST if response.left_out else 0
                    size = sum(map(file.write, _behind(skip_bytes, masked(response.parts, secrets))))
            except Exception as error:  # for example, a full disk or malformed data
                size, outcome, reason = 0, Outcome.REFUSED, f"cannot be written: {_told(error)}"
        return Result(holder, piece.what, name, outcome, size, reason, dict(secrets))

    def _asked(
        self, question: Callable[[], Iterable[T]], most: float = inf
    ) -> tuple[Response[T], Outcome, str]:
        """Run a request with a timeout and return its response, outcome and failure reason."""
        timeout_s = min(ANSWER_S, self._end - time.monotonic())
        if timeout_s <= 0:
            return Response(), Outcome.CUT_SHORT, "skipped: the time limit was reached"
        response = self._alone.ask(question, timeout_s, most)
        error = response.error
        has_data = any(response.parts)
        if response.ended and (error is None or (isinstance(error, Nothing) and not has_data)):
            return response, Outcome.GOT if has_data else Outcome.EMPTY, _told(error)
        if error is None and self._alone.stopped:
            return response, Outcome.CUT_SHORT, "interrupted"
        reason = _told(error) or f"no {'more' if has_data else 'answer'} within {timeout_s:.0f} s"
        if has_data:
            return response, Outcome.CUT_SHORT, reason
        return response, Outcome.SILENT if error is None or _is_silence(error) else Outcome.REFUSED, reason


def _behind(begin: int, parts: Iterable[bytes]) -> Iterator[bytes]:
    """Skip the first `skip_bytes` of a stream and the rest of the line they end in."""
    for part in parts:
        if begin >= len(part):
            begin -= len(part)
            continue
        yield part[part.find(b"\n", begin) + 1 or begin :] if begin else part
        begin = 0


def _left(holder: Holder) -> tuple[()]:
    holder.leave()
    return ()


def _is_silence(error: Exception) -> bool:
    """Distinguish a missing response from an error response. Each client signals this differently."""
    if (silent := getattr(error, "silent", None)) is not None:
        return bool(silent)
    return (
        isinstance(error, (Silent, NoPath, NoWay, TimeoutError, ConnectionError))
        or getattr(error, "code", "") in ("UNAVAILABLE", "DEADLINE_EXCEEDED")
        or getattr(error, "kind", "") == "unreachable"
    )


def _told(error: Exception | None) -> str:
    """Format an error as one line, with secrets masked."""
    if error is None:
        return ""
    known = isinstance(error, (MeshlabError, Silent, NoPath, Refused, Nothing))
    text = " ".join((str(error) if known else f"{type(error).__name__}: {error}").split())[:300]
    return b"".join(masked([text.encode()], Counter())).decode(errors="replace")


def _write_manifest(collected: Collected, sources: Sources) -> None:
    content = {
        "format": FORMAT,
        "topology": sources.topology.name,
        "since": rfc3339(sources.since),
        "until": rfc3339(sources.until),
        "pieces": [asdict(result) for result in collected.results],
    }
    (collected.folder / MANIFEST).write_text(json.dumps(content, indent=1), encoding="utf-8")
