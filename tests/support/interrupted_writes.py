"""Kill a command, or fill its disk, at each of its writes, and check that nothing is lost.

The command runs in a forked process. An audit hook counts the calls that change anything below a folder, whichever
code makes them. A limit on the size of files makes the kernel cut the writes that follow.
"""

from __future__ import annotations

import errno
import os
import random
import resource
import shutil
import signal
import subprocess
import sys
import traceback
import warnings
from collections.abc import Callable
from itertools import product
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, NoReturn

from meshlab.base.folders import recover_folder
from meshlab.base.folders.staging import WORK_PREFIX
from meshlab.model import MeshlabError

Command = Callable[[], object]
"""Writes below the folder under test, and raises `MeshlabError` if it fails."""
Tree = dict[str, bytes]

_CHANGING_EVENTS = {"os.mkdir", "os.rename", "os.remove", "os.rmdir", "os.link", "os.symlink", "os.chmod"}
_REFUSED, _CRASHED = 2, 70
_TIMEOUT_S = 120


def read_tree(folder: Path) -> Tree:
    """Return the content of every file below a folder, including hidden ones."""
    files = sorted(path for path in folder.rglob("*") if path.is_file())
    return {path.relative_to(folder).as_posix(): path.read_bytes() for path in files}


def check_interrupted_writes(
    command: Command, folder: Path, *, sample: int | None = None, seed: int = 0, is_atomic: bool = True
) -> int:
    """Interrupt a command in both ways at every write, or at a `sample` of them. Return the number of writes.

    `folder` has the earlier content and the user's edits. After each interruption:

    - Every file has its earlier content, or that of an undisturbed run.
    - A command that reported a failure has changed nothing, and recovery from a kill gives one state or the other.
      This is not required without `is_atomic`.
    - The command then succeeds, and leaves the same files as an undisturbed run.
    """
    generator = random.Random(seed)
    with TemporaryDirectory() as scratch:
        original = shutil.copytree(folder, Path(scratch, "original"), symlinks=True)

        def restore() -> None:
            shutil.rmtree(folder)
            shutil.copytree(original, folder, symlinks=True)

        before = read_tree(folder)
        command()  # This also loads the modules, for all the forked runs.
        after = read_tree(folder)
        assert after != before, "the command changes nothing"
        restore()
        count = count_writes(command, folder)
        trials = list(product(range(count), (True, False)))
        for write, is_killed in trials if sample is None else generator.sample(trials, sample):
            restore()
            place = f"{'killed' if is_killed else 'full disk'} at write {write} of {count}"
            status = interrupt(command, folder, write, is_killed=is_killed, size=generator.randrange(1, 60))
            assert status < 0 if is_killed else status in (0, _REFUSED), f"{place}: exit status {status}"
            present = _read_visible_tree(folder)
            for name in {*before, *present}:
                assert present.get(name) in (before.get(name), after.get(name)), f"{place}: {name} is damaged"
            if status == 0:
                assert present == after, place
            if is_atomic and status == _REFUSED:
                assert present == before, place
            if (
                is_atomic and is_killed and generator.random() < 0.5
            ):  # Otherwise the command itself must recover.
                for work in list(folder.rglob(f"{WORK_PREFIX}*")):
                    recover_folder(work.parent)
                assert _read_visible_tree(folder) in (before, after), place
            command()
            assert read_tree(folder) == after, f"{place}: the second run differs"
    return count


def run_in_new_process(check: Callable[[Path], None], folder: Path) -> None:
    """Call a module's function in a new interpreter, which forks several times faster than a pytest worker."""
    call = f"{check.__name__}(Path(sys.argv[1]))"
    program = f"import sys; from pathlib import Path; from {check.__module__} import {check.__name__}; {call}"
    environment = os.environ | {"PYTHONPATH": os.pathsep.join(sys.path)}
    subprocess.run([sys.executable, "-c", program, folder], env=environment, check=True)


def count_writes(command: Command, folder: Path) -> int:
    """Run a command, and return how often it changed something below a folder."""
    reader, writer = os.pipe()
    with open(reader, "rb") as marks:  # noqa: PTH123 - a descriptor
        assert _run_forked(command, folder, lambda _: os.write(writer, b".")) == 0
        os.close(writer)
        return len(marks.read())


def interrupt(command: Command, folder: Path, write: int, *, is_killed: bool, size: int = 1) -> int:
    """Run a command until a write, counted from 0. Return its exit status, which is negative after a kill.

    If that write opens a file, at most `size` bytes of it arrive.
    """
    numbers = iter(range(sys.maxsize))

    def on_write(event: str) -> None:
        number = next(numbers)
        if number == write and event == "open":
            resource.setrlimit(resource.RLIMIT_FSIZE, (size, size))
        elif number >= write and is_killed:
            os.kill(os.getpid(), signal.SIGKILL)
        elif number == write:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    def run() -> None:
        signal.signal(signal.SIGXFSZ, signal.SIG_DFL if is_killed else signal.SIG_IGN)
        command()

    return _run_forked(run, folder, on_write)


def _read_visible_tree(folder: Path) -> Tree:
    return {name: content for name, content in read_tree(folder).items() if WORK_PREFIX not in name}


def _run_forked(command: Command, folder: Path, on_write: Callable[[str], object]) -> int:
    with warnings.catch_warnings(
        action="ignore", category=DeprecationWarning
    ):  # Libraries have idle threads.
        process = os.fork()
    if process == 0:
        _run_child(command, folder, on_write)
    return os.waitstatus_to_exitcode(os.waitpid(process, 0)[1])


def _run_child(command: Command, folder: Path, on_write: Callable[[str], object]) -> NoReturn:
    def audit(event: str, arguments: tuple[Any, ...]) -> None:
        is_opened = event == "open" and arguments[2] & (os.O_WRONLY | os.O_RDWR)
        if (is_opened or event in _CHANGING_EVENTS) and _is_below(arguments[0], folder):
            on_write(event)

    status = _CRASHED
    try:
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        signal.signal(signal.SIGALRM, lambda *_: os._exit(_CRASHED))
        signal.alarm(_TIMEOUT_S)
        sys.dont_write_bytecode = True
        sys.stdout = sys.stderr = Path(os.devnull).open("w", encoding="utf-8")  # noqa: SIM115 - open until the exit
        sys.addaudithook(audit)
        command()
        status = 0
    except MeshlabError:
        status = _REFUSED
    except BaseException:
        os.write(2, traceback.format_exc().encode())
    finally:
        os._exit(status)


def _is_below(path: object, folder: Path) -> bool:
    return isinstance(path, str | os.PathLike) and Path(path).absolute().is_relative_to(folder)
