"""Probe samples and their append-only JSON Lines file.

A sample is the result of one health check of one component. A watch is one session of recording a live cluster.
"""

import json
import math
import threading
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from functools import lru_cache
from itertools import chain
from pathlib import Path
from typing import IO, Any, Literal, get_args

from meshlab.base.formats import check_document
from meshlab.base.masking.text import mask_text
from meshlab.base.parsing import read_json_lines
from meshlab.model import InputError

ProbeOutcome = Literal["answered", "refused", "silent", "no-path"]
"""The outcome of a probe.

- ``answered``: the probe succeeded.
- ``refused``: the target returned an error.
- ``silent``: the request timed out or the connection was refused.
- ``no-path``: an intermediary, such as the API server or an SSH host, was down. The target's state is unknown.
"""

FORMAT = "meshlab-samples-1"


@dataclass(frozen=True)
class ProbeSample:
    """The result of one probe. `sent_at` and `received_at` are in seconds since the watch began.

    `line` is its 1-based line in the samples file, or 0 if it has not been written.
    """

    probe: str
    component: str
    sent_at: float
    received_at: float
    outcome: ProbeOutcome
    answer: Mapping[str, Any] = field(default_factory=dict, hash=False)
    error: str = ""
    line: int = 0

    @property
    def latency(self) -> float:
        """Seconds from the request to its response or timeout."""
        return self.received_at - self.sent_at

    @property
    def answered(self) -> bool:
        return self.outcome == "answered"


@dataclass(frozen=True)
class WatchSamples:
    """All samples of one watch.

    Parameters
    ----------
    epoch
        The Unix time that sample times are relative to.
    interval
        The nominal seconds between runs of a probe.
    source
        The file name used in evidence citations.
    through_omni
        Whether Omni proxied the requests to machines, the API and pods.
    """

    epoch: float
    interval: float
    items: tuple[ProbeSample, ...]
    source: str = "samples.jsonl"
    ended: float | None = None
    """Seconds from `epoch` to the end of the watch, or None if it is still running or was killed."""
    through_omni: bool = False

    @property
    def horizon(self) -> float:
        """The duration of the watch in seconds."""
        if self.ended is not None:
            return self.ended
        return max((sample.received_at for sample in self.items), default=0.0)

    def group_by_component(self, probe: str) -> dict[str, list[ProbeSample]]:
        """Return the samples of one probe kind by component, in request order."""
        by_component: dict[str, list[ProbeSample]] = {}
        for sample in self.items:
            if sample.probe == probe:
                by_component.setdefault(sample.component, []).append(sample)
        return {
            name: sorted(by_component[name], key=lambda sample: (sample.sent_at, sample.received_at))
            for name in sorted(by_component)
        }

    def select_answered(self, probe: str) -> list[ProbeSample]:
        """Return one probe's answered samples of all components, in order of arrival."""
        samples = chain.from_iterable(self.group_by_component(probe).values())
        return sorted(
            (sample for sample in samples if sample.answered), key=lambda sample: sample.received_at
        )

    def select_etcd_leaders(self) -> list[ProbeSample]:
        """Return the answers of etcd members that reported themselves as the leader, in order of arrival."""
        return [
            sample
            for sample in self.select_answered("etcd")
            if sample.answer.get("leader") == sample.answer.get("member_id")
        ]

    def cite(self, sample: ProbeSample) -> str:
        """Return the location of a sample as ``file:line``."""
        return f"{self.source}:{sample.line}"


class SampleLog:
    """A thread-safe JSONL writer that flushes each sample. The first line is a header with the start time."""

    def __init__(
        self, path: Path, *, epoch: float, interval: float, topology: str = "", through_omni: bool = False
    ) -> None:
        self.path = path
        path.parent.mkdir(parents=True, exist_ok=True)
        self._lock = threading.Lock()
        self._file: IO[str] = path.open("w", encoding="utf-8")
        self._line_count = 0
        header = {"format": FORMAT, "epoch": epoch, "interval_s": interval, "topology": topology}
        self._write({**header, "through_omni": through_omni})

    def append(self, sample: ProbeSample) -> ProbeSample:
        """Write a sample and return a copy with its line number."""
        row = {
            "probe": sample.probe,
            "component": sample.component,
            "sent_s": round(sample.sent_at, 6),
            "got_s": round(sample.received_at, 6),
            "outcome": sample.outcome,
            "answer": dict(sample.answer),
            "error": _mask_error(sample.error),
        }
        return replace(sample, line=self._write(row))

    def close(self, ended: float | None = None) -> None:
        """Close the file, first recording `ended` (seconds since the start) if given."""
        with self._lock:
            if self._file.closed:
                return
        if ended is not None:
            self._write({"ended_s": round(ended, 6)})
        with self._lock:
            self._file.close()

    def _write(self, row: Mapping[str, Any]) -> int:
        text = json.dumps(row, separators=(",", ":"), default=str) + "\n"
        with self._lock:
            self._file.write(text)
            self._file.flush()
            self._line_count += 1
            return self._line_count

    def __enter__(self) -> SampleLog:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def is_samples_file(path: Path) -> bool:
    """Return whether a file starts with a samples header."""
    with path.open("rb") as file:
        return b"meshlab-samples-" in file.readline(200)


def read_samples(path: Path, source: str = "") -> WatchSamples:
    """Read a samples file, ignoring a last line truncated by a crash.

    Raises
    ------
    InputError
        The header is invalid or another line is malformed. The error includes the line number.
    """
    rows = list(read_json_lines(path, "remove the line", allow_truncated=True))
    if rows:
        check_document("samples", rows[0][1], path)
    if not rows or rows[0][1].get("format") != FORMAT:
        raise InputError.single(
            path, "this is not a file of samples", f"its first line must carry format {FORMAT!r}", 1
        )
    header = rows[0][1]
    try:
        epoch, interval = _parse_finite(header["epoch"]), _parse_finite(header["interval_s"])
    except (KeyError, TypeError, ValueError) as error:
        raise InputError.single(path, f"no epoch or interval: {error!r}", "watch again", rows[0][0]) from None
    ended: float | None = None
    items: list[ProbeSample] = []
    for line, row in rows[1:]:
        try:
            if "ended_s" in row:
                ended = _parse_finite(row["ended_s"])
            else:
                items.append(_parse_sample(row, line))
        except (KeyError, TypeError, ValueError) as error:
            raise InputError.single(path, f"not a sample: {error!r}", "remove the line", line) from error
    return WatchSamples(
        epoch, interval, tuple(items), source or path.name, ended, header.get("through_omni") is True
    )


def _parse_sample(row: dict[str, Any], line: int) -> ProbeSample:
    if row["outcome"] not in get_args(ProbeOutcome):
        raise ValueError(f"{row['outcome']!r} is not a valid outcome")
    answer = row.get("answer", {})
    if not isinstance(answer, dict):
        raise ValueError("its answer is not a mapping")
    probe = str(row["probe"])
    component = str(row["component"])
    error = _mask_error(str(row.get("error", "")))
    sent_at = _parse_finite(row["sent_s"])
    received_at = _parse_finite(row["got_s"])
    return ProbeSample(probe, component, sent_at, received_at, row["outcome"], answer, error, line)


@lru_cache(1024)
def _mask_error(error: str) -> str:
    """Mask a probe's error, which can quote a URL or a response. The same one recurs at every interval."""
    return error and mask_text(error)


def _parse_finite(value: Any) -> float:
    number = float(value)
    if not math.isfinite(number):
        raise ValueError(f"{value!r} is not a finite number")
    return number
