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
from fuzz_targets import FILENAME_BY_KIND, SYNTAX_BY_KIND, SYNTAX_BY_SUFFIX, process_input
from mutators import corrupt_bytes, mutate, wrap_in_zip
from seed_documents import build_incident_files, load_seeds

from meshlab.base.gc_tuning import reduce_gc_frequency

CPU_TIMEOUT_S = 10.0
"""CPU time after which a case counts as a hang."""
WALL_TIMEOUT_S = 300.0
"""Wall time after which a case counts as a hang, even on a busy machine."""
MEMORY_LIMIT_BYTES = 2**30
KINDS = tuple(sorted(load_seeds()))


@dataclass(frozen=True)
class FuzzCase:
    """A mutated input, fully determined by its format and seed."""

    kind: str
    seed: int

    def lay_out(self, folder: Path) -> Path:
        """Write the input into a folder and return the path to pass to the fuzz target."""
        rng = random.Random(f"{self.kind}:{self.seed}")
        document = rng.choice(load_seeds()[self.kind])
        if self.kind != "incident":
            path = folder / FILENAME_BY_KIND.get(self.kind, "file.yaml")
            data = mutate(document, SYNTAX_BY_KIND[self.kind], rng)
            if path.suffix == ".zip":
                data = corrupt_bytes(wrap_in_zip(data), rng.choice((0, 0, 3)), rng)
            path.write_bytes(data)
            return path
        for name, text in build_incident_files().items():
            data = text.encode()
            if name == document:
                data = mutate(text, SYNTAX_BY_SUFFIX[Path(name).suffix], rng)
            (folder / name).write_bytes(data)
        return folder


@dataclass(frozen=True)
class FuzzOutcome:
    """A case's resource use and status: ``answered``, ``refused``, ``traceback``, ``hang`` or ``memory``."""

    status: str
    text: str
    cpu_s: float = 0.0
    memory_bytes: int = 0

    @property
    def passed(self) -> bool:
        return self.status in ("answered", "refused")


class FuzzWorker:
    """A monitored child process, restarted after a hang or crash."""

    def __init__(self) -> None:
        self.folder = Path(tempfile.mkdtemp(prefix="meshlab-fuzz-"))
        self._start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._stop()
        shutil.rmtree(self.folder, ignore_errors=True)

    def run_case(self, case: FuzzCase) -> FuzzOutcome:
        shutil.rmtree(self.folder, ignore_errors=True)
        self.folder.mkdir()
        path = case.lay_out(self.folder)
        process = psutil.Process(self._process.pid or 0)
        began = time.monotonic()
        cpu_start_s = self._read_cpu_s(process)
        before = process.memory_info().rss
        peak = before
        self._pipe.send((case.kind, path))
        try:
            while not self._pipe.poll(0.05):
                peak = max(peak, process.memory_info().rss)
                if (
                    self._read_cpu_s(process) - cpu_start_s > CPU_TIMEOUT_S
                    or time.monotonic() - began > WALL_TIMEOUT_S
                ):
                    self._stop()
                    self._start()
                    return FuzzOutcome("hang", "no answer", CPU_TIMEOUT_S, peak - before)
            status, text = self._pipe.recv()
        except EOFError, psutil.Error:
            self._stop()
            self._start()
            return FuzzOutcome("traceback", "the process ended")
        return FuzzOutcome(status, text, self._read_cpu_s(process) - cpu_start_s, max(0, peak - before))

    @staticmethod
    def _read_cpu_s(process: psutil.Process) -> float:
        times = process.cpu_times()
        return times.user + times.system

    def _start(self) -> None:
        context = multiprocessing.get_context("spawn")
        self._pipe, child_pipe = context.Pipe()
        self._process = context.Process(target=_serve, args=(child_pipe,), daemon=True)
        self._process.start()
        child_pipe.close()
        self._pipe.recv()  # wait for the warm-up, so that import memory is not counted

    def _stop(self) -> None:
        self._process.kill()
        self._process.join()
        self._pipe.close()


def _serve(pipe: Connection) -> None:
    reduce_gc_frequency()
    with tempfile.TemporaryDirectory(prefix="meshlab-fuzz-") as folder:
        for kind in KINDS:
            _warm_up(kind, Path(folder))
    size = psutil.Process().memory_info().vms
    resource.setrlimit(resource.RLIMIT_AS, (size + MEMORY_LIMIT_BYTES, size + MEMORY_LIMIT_BYTES))
    pipe.send("ready")
    while True:
        try:
            kind, path = pipe.recv()
        except EOFError:
            return
        pipe.send(_run_target(kind, path))


def _warm_up(kind: str, folder: Path) -> None:
    """Process a valid document to trigger imports and JIT compilation."""
    path = folder / kind / FILENAME_BY_KIND.get(kind, "file.yaml") if kind != "incident" else folder / kind
    path.parent.mkdir(exist_ok=True)
    if kind == "incident":
        path.mkdir()
        for name, text in build_incident_files().items():
            (path / name).write_text(text, encoding="utf-8")
    else:
        data = load_seeds()[kind][0].encode()
        path.write_bytes(wrap_in_zip(data) if path.suffix == ".zip" else data)
    process_input(kind, path)


def _run_target(kind: str, path: Path) -> tuple[str, str]:
    from meshlab.base.errors import MeshlabError

    try:
        process_input(kind, path)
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
