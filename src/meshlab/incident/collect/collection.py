"""Collect what the live systems still hold of an incident, each piece as it came but for its secrets.

A collection must work best when the cluster does worst: whoever holds evidence is asked beside all others, each
question has a time of its own, and what goes wrong with it is a line of the manifest.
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
"""After so long nothing is waited for any more: a person wants to go on after a minute."""
ANSWER_S = 15.0
"""The time that one question has."""
LEAVE_S = 2.0
"""The time to end connections in order."""
AT_ONCE = 3
"""Questions that one holder has to answer at the same time: it may be ill."""
MOST = 32 << 20
"""Bytes that are kept of one piece: the last ones, for what happened last is asked for."""
MANIFEST = "manifest.json"


class Outcome(StrEnum):
    """What became of a question."""

    GOT = "got"
    EMPTY = "empty"
    """An answer without anything in it."""
    SILENT = "silent"
    REFUSED = "refused"
    CUT_SHORT = "cut short"
    """Only a part came or was kept, or nobody waited for it."""


@dataclass(frozen=True)
class Result:
    """What became of one piece: who was asked for what, the file and its size, why it is not all there.

    `masked` counts the secrets that were masked, by what they were.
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
    """A collection: its folder, and what became of each piece."""

    folder: Path
    results: tuple[Result, ...]

    @property
    def files(self) -> tuple[Path, ...]:
        """The files that were written."""
        return tuple(sorted(self.folder / one.file for one in self.results if one.size))

    @property
    def missing(self) -> tuple[str, ...]:
        """What could not be had, or not all of it, with the reason."""
        lacking = (Outcome.SILENT, Outcome.REFUSED, Outcome.CUT_SHORT)
        return tuple(sorted(f"{one.what}: {one.why}" for one in self.results if one.outcome in lacking))


def collect(sources: Sources, folder: Path, *, within_s: float = WITHIN_S) -> Collected:
    """Writes all that can be had to a folder, and a manifest of what came and what did not.

    It ends soon after `within_s`, whoever hangs. An interrupt (Ctrl-C) ends it at once; what has come is kept.
    """
    folder.mkdir(parents=True, exist_ok=True)
    collection = _Collection(folder, within_s)
    holders = [holder for collector in COLLECTORS for holder in collector(sources)]
    asked: dict[str, Future[None]] = {}
    with ThreadPoolExecutor(len(holders) or 1) as pool:
        try:
            for holder in holders:
                asked[holder.name] = pool.submit(collection.all_of, holder)
            wait(asked.values())
        except KeyboardInterrupt:
            collection.stop()  # the block ends when everybody has written down what there is
    failed = (
        Result(name, f"all of {name}", "", Outcome.REFUSED, why=_told(error))
        for name, one in asked.items()
        if one.done() and isinstance(error := one.exception(), Exception)
    )
    quiet = (
        Result(name, f"all of {name}", "", Outcome.SILENT, why="the machine is unresponsive")
        for name in sorted(sources.quiet)
    )
    order = {holder.name: place for place, holder in enumerate(holders)}
    found = sorted(collection.results, key=lambda one: (order[one.holder], one.file))
    collected = Collected(folder, (*found, *failed, *quiet))
    _write_manifest(collected, sources)
    return collected


class _Collection:
    """Asks all holders, and writes down what they say."""

    def __init__(self, folder: Path, within_s: float) -> None:
        self._folder = folder
        self._end = time.monotonic() + within_s
        self._alone = BackgroundCall()
        self.results: list[Result] = []

    def stop(self) -> None:
        self._alone.stop()

    def all_of(self, holder: Holder) -> None:
        """Asks a holder what there is, and then for each piece."""
        heard, outcome, why = self._asked(holder.pieces)
        if outcome is not Outcome.GOT:
            what = f"{'the rest' if heard.parts else 'all'} of {holder.name}"
            self.results.append(Result(holder.name, what, "", outcome, why=why))
        with ThreadPoolExecutor(AT_ONCE) as pool:
            kept = list(pool.map(lambda piece: self._kept(holder.name, piece), heard.parts))
        self.results.extend(kept)
        self._alone.ask(partial(_left, holder), LEAVE_S)

    def _kept(self, holder: str, piece: Piece) -> Result:
        """Fetches a piece and writes it down."""
        heard, outcome, why = self._asked(piece.fetch, MOST + LONGEST)
        if heard.left_out:
            outcome = Outcome.CUT_SHORT
            why = f"only its last {MOST >> 20} MiB were kept"
        name = safe(piece.file)
        size = 0
        secrets = Counter[str]()
        if any(heard.parts):
            path = self._folder / name
            try:
                path.parent.mkdir(parents=True, exist_ok=True)
                with path.open("wb") as file:
                    # Of a secret whose beginning was left out the rest cannot be told.
                    unsure = LONGEST if heard.left_out else 0
                    size = sum(map(file.write, _behind(unsure, masked(heard.parts, secrets))))
            except Exception as error:  # the disk may be full, and what came may be nonsense
                size, outcome, why = 0, Outcome.REFUSED, f"cannot be written: {_told(error)}"
        return Result(holder, piece.what, name, outcome, size, why, dict(secrets))

    def _asked(
        self, question: Callable[[], Iterable[T]], most: float = inf
    ) -> tuple[Response[T], Outcome, str]:
        """Puts a question; gives the answer, what became of it, and why."""
        seconds = min(ANSWER_S, self._end - time.monotonic())
        if seconds <= 0:
            return Response(), Outcome.CUT_SHORT, "skipped: the time limit was reached"
        heard = self._alone.ask(question, seconds, most)
        error = heard.error
        some = any(heard.parts)
        if heard.ended and (error is None or (isinstance(error, Nothing) and not some)):
            return heard, Outcome.GOT if some else Outcome.EMPTY, _told(error)
        if error is None and self._alone.stopped:
            return heard, Outcome.CUT_SHORT, "interrupted"
        why = _told(error) or f"no {'more' if some else 'answer'} within {seconds:.0f} s"
        if some:
            return heard, Outcome.CUT_SHORT, why
        return heard, Outcome.SILENT if error is None or _is_silence(error) else Outcome.REFUSED, why


def _behind(begin: int, parts: Iterable[bytes]) -> Iterator[bytes]:
    """Gives a stream without so many bytes at its beginning, and without the rest of the line that they end in."""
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
    """Tells no answer from a refusal: the clients say it each in their way."""
    if (silent := getattr(error, "silent", None)) is not None:
        return bool(silent)
    return (
        isinstance(error, (Silent, NoPath, NoWay, TimeoutError, ConnectionError))
        or getattr(error, "code", "") in ("UNAVAILABLE", "DEADLINE_EXCEEDED")
        or getattr(error, "kind", "") == "unreachable"
    )


def _told(error: Exception | None) -> str:
    """Gives an error in one line, without secrets that may stand in it."""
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
        "pieces": [asdict(one) for one in collected.results],
    }
    (collected.folder / MANIFEST).write_text(json.dumps(content, indent=1), encoding="utf-8")
