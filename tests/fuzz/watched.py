"""Run fuzz cases in a child process with time and memory limits."""

from __future__ import annotations

import multiprocessing
import random
import resource
import shutil
import tempfile
import time
import traceback
from dataclasses import dataclass
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Self

import psutil
from sound_documents import documents, incident
from spoiling import archived, spoiled, with_other_bytes
from taking import FORMS, INCIDENT_FORMS, NAMES, take

from meshlab.gc_tuning import look_seldom

HANG_S = 10.0
"""CPU time after which a case counts as a hang."""
BLOCKED_S = 300.0
"""Wall time after which a case counts as a hang, even on a busy machine."""
MEMORY = 2**30
KINDS = tuple(sorted(documents()))


@dataclass(frozen=True)
class Case:
    """A mutated input, fully determined by its format and seed."""

    kind: str
    seed: int

    def lay_out(self, folder: Path) -> Path:
        """Write the input into a folder and return the path to pass to the fuzz target."""
        rng = random.Random(f"{self.kind}:{self.seed}")
        document = rng.choice(documents()[self.kind])
        if self.kind != "incident":
            path = folder / NAMES.get(self.kind, "file.yaml")
            data = spoiled(document, FORMS[self.kind], rng)
            if path.suffix == ".zip":
                data = with_other_bytes(archived(data), rng.choice((0, 0, 3)), rng)
            path.write_bytes(data)
            return path
        for name, text in incident().items():
            data = text.encode()
            if name == document:
                data = spoiled(text, INCIDENT_FORMS[Path(name).suffix], rng)
            (folder / name).write_bytes(data)
        return folder


@dataclass(frozen=True)
class Outcome:
    """A case's resource use and status: ``answered``, ``refused``, ``traceback``, ``hang`` or ``memory``."""

    what: str
    text: str
    seconds: float = 0.0
    memory: int = 0

    @property
    def sound(self) -> bool:
        return self.what in ("answered", "refused")


class Watched:
    """A monitored child process, restarted after a hang or crash."""

    def __init__(self) -> None:
        self.folder = Path(tempfile.mkdtemp(prefix="meshlab-fuzz-"))
        self._start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._end()
        shutil.rmtree(self.folder, ignore_errors=True)

    def outcome(self, case: Case) -> Outcome:
        shutil.rmtree(self.folder, ignore_errors=True)
        self.folder.mkdir()
        path = case.lay_out(self.folder)
        process = psutil.Process(self._process.pid or 0)
        began = time.monotonic()
        cpu_start_s = self._used(process)
        before = process.memory_info().rss
        peak = before
        self._pipe.send((case.kind, path))
        try:
            while not self._pipe.poll(0.05):
                peak = max(peak, process.memory_info().rss)
                if self._used(process) - cpu_start_s > HANG_S or time.monotonic() - began > BLOCKED_S:
                    self._end()
                    self._start()
                    return Outcome("hang", "no answer", HANG_S, peak - before)
            status, text = self._pipe.recv()
        except (EOFError, psutil.Error):
            self._end()
            self._start()
            return Outcome("traceback", "the process ended")
        return Outcome(status, text, self._used(process) - cpu_start_s, max(0, peak - before))

    @staticmethod
    def _used(process: psutil.Process) -> float:
        times = process.cpu_times()
        return times.user + times.system

    def _start(self) -> None:
        context = multiprocessing.get_context("spawn")
        self._pipe, child_pipe = context.Pipe()
        self._process = context.Process(target=_serve, args=(child_pipe,), daemon=True)
        self._process.start()
        child_pipe.close()
        self._pipe.recv()  # wait for the warm-up, so that import memory is not counted

    def _end(self) -> None:
        self._process.kill()
        self._process.join()
        self._pipe.close()


def _serve(pipe: Connection) -> None:
    look_seldom()
    with tempfile.TemporaryDirectory(prefix="meshlab-fuzz-") as folder:
        for kind in KINDS:
            _warm(kind, Path(folder))
    size = psutil.Process().memory_info().vms
    resource.setrlimit(resource.RLIMIT_AS, (size + MEMORY, size + MEMORY))
    pipe.send("ready")
    while True:
        try:
            kind, path = pipe.recv()
        except EOFError:
            return
        pipe.send(_taken(kind, path))


def _warm(kind: str, folder: Path) -> None:
    """Process a valid document to trigger imports and JIT compilation."""
    path = folder / kind / NAMES.get(kind, "file.yaml") if kind != "incident" else folder / kind
    path.parent.mkdir(exist_ok=True)
    if kind == "incident":
        path.mkdir()
        for name, text in incident().items():
            (path / name).write_text(text, encoding="utf-8")
    else:
        data = documents()[kind][0].encode()
        path.write_bytes(archived(data) if path.suffix == ".zip" else data)
    take(kind, path)


def _taken(kind: str, path: Path) -> tuple[str, str]:
    from meshlab.model.errors import MeshlabError

    try:
        take(kind, path)
    except MeshlabError as error:
        return (
            ("refused", str(error)[:2_000])
            if str(error).strip()
            else ("traceback", "an error without a word")
        )
    except MemoryError:
        return "memory", traceback.format_exc()[-3_000:]
    except BaseException:
        return "traceback", traceback.format_exc()[-3_000:]
    return "answered", ""
