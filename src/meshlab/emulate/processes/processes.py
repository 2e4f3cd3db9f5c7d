"""Start, signal and clean up the child processes of an emulated cluster.

Three mechanisms prevent orphans. The supervisor stops its children on shutdown. Linux kills a child when the
thread that started it dies (``PR_SET_PDEATHSIG``). On all platforms, an on-disk registry of PIDs and start
times lets a later ``up`` or ``down`` clean up.
"""

import asyncio
import contextlib
import ctypes
import json
import os
import signal
import sys
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

_REGISTRY_DIR = "processes"
_START_TOLERANCE_S = 1.0
"""Start times of one process read twice may differ by rounding (macOS: whole seconds)."""


class ProcessAttribution(Protocol):
    """The part of `EmulatedNetwork` that maps processes to machines."""

    def register_process(self, pid: int, machine: str) -> None: ...

    def unregister_process(self, pid: int) -> None: ...


@dataclass(frozen=True)
class OrphanProcess:
    """A registered process of an earlier supervisor that still runs."""

    name: str
    pid: int
    started: float
    machine: str | None


class ChildProcess:
    """A running or exited child process."""

    def __init__(
        self, name: str, process: asyncio.subprocess.Process, log: Path, machine: str | None
    ) -> None:
        self.name = name
        self.log = log
        self.machine = machine
        self._process = process
        self._exited = asyncio.Event()

    @property
    def pid(self) -> int:
        """Process id; also the id of its process group."""
        return self._process.pid

    @property
    def returncode(self) -> int | None:
        """Exit status; negative for a signal, None while it runs."""
        return self._process.returncode if self._exited.is_set() else None

    @property
    def running(self) -> bool:
        """Whether the process has not exited. A paused process counts as running."""
        return not self._exited.is_set()

    async def wait(self) -> int:
        """Wait for the process to exit and return its status."""
        await self._exited.wait()
        code = self._process.returncode
        assert code is not None
        return code

    def __repr__(self) -> str:
        state = "running" if self.running else f"exited {self.returncode}"
        return f"<Child {self.name} pid {self.pid} {state}>"


_CLONE_NEWUTS = 0x04000000
_CLONE_NEWUSER = 0x10000000
_PR_SET_PDEATHSIG = 1


def _make_preexec_fn(hostname: str | None) -> Callable[[], None] | None:
    """Return a hook that sets the child's hostname and parent-death signal, or None outside Linux."""
    if not sys.platform.startswith("linux"):
        return None
    libc = ctypes.CDLL(None, use_errno=True)
    prctl = libc.prctl
    unshare = libc.unshare
    sethostname = libc.sethostname
    parent = os.getpid()
    name = (hostname or "").encode()

    def prepare() -> None:
        # Unshare first, because a credential change clears the parent-death signal. Without a UTS namespace,
        # sethostname would rename the host.
        if name and (unshare(_CLONE_NEWUTS) == 0 or unshare(_CLONE_NEWUSER | _CLONE_NEWUTS) == 0):
            sethostname(name, ctypes.c_size_t(len(name)))
        prctl(_PR_SET_PDEATHSIG, int(signal.SIGKILL), 0, 0, 0)
        if os.getppid() != parent:  # the parent died before the signal was armed
            os._exit(127)

    return prepare


def _read_start_time(pid: int) -> float | None:
    import psutil

    try:
        process = psutil.Process(pid)
        if process.status() == psutil.STATUS_ZOMBIE:
            return None
        return float(process.create_time())
    except psutil.Error:
        return None


def _signal_group(pid: int, signum: int) -> None:
    with contextlib.suppress(ProcessLookupError, PermissionError):
        os.killpg(pid, signum)


class ProcessTable:
    """The child processes of an emulated cluster, by name.

    Parameters
    ----------
    state_dir
        The cluster's state directory. The registry is its ``processes`` subdirectory.
    ownership
        Notified of each process's machine, so that traffic is attributed to its source.
    """

    def __init__(self, state_dir: Path, ownership: ProcessAttribution | None = None) -> None:
        self._registry_dir = state_dir / _REGISTRY_DIR
        self._registry_dir.mkdir(parents=True, exist_ok=True)
        self._ownership = ownership
        self._children: dict[str, ChildProcess] = {}
        self._starting_names: set[str] = set()
        self._watchers: set[asyncio.Task[None]] = set()

    async def spawn(
        self,
        name: str,
        argv: Sequence[str],
        *,
        env: Mapping[str, str] | None = None,
        log: Path,
        machine: str | None = None,
        cwd: Path | None = None,
        hostname: str | None = None,
    ) -> ChildProcess:
        """Start a program in a new process group, appending its output to ``log``.

        Parameters
        ----------
        env
            The child's complete environment. None inherits the current one.
        hostname
            The child's hostname. Applied only if a UTS namespace can be created (Linux).

        Raises
        ------
        RuntimeError
            A process with this name is still running.
        OSError
            The program cannot be started.
        """
        if name in self._starting_names or self._get_running(name) is not None:
            raise RuntimeError(f"process {name} is already running")

        async def start() -> ChildProcess:
            try:
                log.parent.mkdir(parents=True, exist_ok=True)
                with log.open("ab") as output:
                    process = await asyncio.create_subprocess_exec(
                        *argv,
                        stdin=asyncio.subprocess.DEVNULL,
                        stdout=output,
                        stderr=output,
                        env=None if env is None else dict(env),
                        cwd=cwd,
                        process_group=0,
                        preexec_fn=_make_preexec_fn(hostname),
                    )
                return self._register(name, process, log, machine)
            finally:
                self._starting_names.discard(name)

        self._starting_names.add(name)
        # Shield the start, so that cancellation cannot leave a child started but unregistered.
        return await asyncio.shield(start())

    def _register(
        self, name: str, process: asyncio.subprocess.Process, log: Path, machine: str | None
    ) -> ChildProcess:
        if self._ownership is not None and machine is not None:
            self._ownership.register_process(process.pid, machine)
        child = ChildProcess(name, process, log, machine)
        self._children[name] = child
        self._write_record(child)
        watcher = asyncio.create_task(self._watch(child), name=f"end of {name}")
        self._watchers.add(watcher)
        watcher.add_done_callback(self._watchers.discard)
        return child

    def _get_record_path(self, name: str) -> Path:
        return self._registry_dir / f"{name.replace('/', '_')}.json"

    def _write_record(self, child: ChildProcess) -> None:
        record = {
            "name": child.name,
            "pid": child.pid,
            "started": _read_start_time(child.pid),
            "machine": child.machine,
        }
        path = self._get_record_path(child.name)
        temporary = path.with_suffix(".new")
        temporary.write_text(json.dumps(record))
        temporary.replace(path)

    async def _watch(self, child: ChildProcess) -> None:
        await child._process.wait()
        if self._ownership is not None:
            self._ownership.unregister_process(child.pid)
        if self._children.get(child.name) is child:
            self._get_record_path(child.name).unlink(missing_ok=True)
        child._exited.set()

    def get(self, name: str) -> ChildProcess | None:
        """Return the latest process with this name, even if it has exited, or None."""
        return self._children.get(name)

    def running(self, machine: str | None = None) -> list[ChildProcess]:
        """Return the running processes sorted by name, optionally only those of one machine."""
        children = [c for c in self._children.values() if c.running and machine in (None, c.machine)]
        return sorted(children, key=lambda child: child.name)

    def _get_running(self, name: str) -> ChildProcess | None:
        child = self._children.get(name)
        return child if child is not None and child.running else None

    async def kill(self, name: str) -> None:
        """Send SIGKILL to a process group and wait for the process to exit. Do nothing if it is not running."""
        child = self._get_running(name)
        if child is None:
            return
        _signal_group(child.pid, signal.SIGKILL)
        await child.wait()

    async def terminate(self, name: str, grace_s: float = 10.0) -> None:
        """Send SIGTERM, escalate to SIGKILL after ``grace_s`` seconds, and wait for the process to exit."""
        child = self._get_running(name)
        if child is None:
            return
        # A paused process cannot handle SIGTERM.
        _signal_group(child.pid, signal.SIGCONT)
        _signal_group(child.pid, signal.SIGTERM)
        try:
            async with asyncio.timeout(grace_s):
                await child.wait()
        except TimeoutError:
            await self.kill(name)

    async def pause(self, name: str) -> None:
        """Suspend a process with SIGSTOP. Its sockets stay open but unresponsive."""
        self.send(name, signal.SIGSTOP)

    async def resume(self, name: str) -> None:
        """Resume a paused process with SIGCONT."""
        self.send(name, signal.SIGCONT)

    def send(self, name: str, signum: int) -> None:
        """Send a signal to a process group. Raise `RuntimeError` if the process is not running."""
        child = self._get_running(name)
        if child is None:
            raise RuntimeError(f"process {name} is not running")
        _signal_group(child.pid, signum)

    async def close(self, grace_s: float = 10.0) -> None:
        """Terminate all processes concurrently, killing any that remain after ``grace_s`` seconds."""
        await asyncio.gather(*(self.terminate(child.name, grace_s) for child in self.running()))
        await asyncio.gather(*self._watchers)


def find_orphans(state_dir: Path) -> list[OrphanProcess]:
    """Return registered processes that are still running. Start times are compared to detect PID reuse."""
    orphans = []
    for entry in sorted((state_dir / _REGISTRY_DIR).glob("*.json")):
        try:
            record = json.loads(entry.read_text())
            pid, started_at = int(record["pid"]), record["started"]
            name, machine = str(record["name"]), record["machine"]
        except OSError, ValueError, KeyError, TypeError:
            continue
        actual_start = _read_start_time(pid)
        if (
            started_at is not None
            and actual_start is not None
            and abs(actual_start - started_at) <= _START_TOLERANCE_S
        ):
            orphans.append(OrphanProcess(name, pid, started_at, machine))
    return orphans


def clean(state_dir: Path) -> list[OrphanProcess]:
    """Kill and return the orphans of an earlier supervisor, and clear the registry."""
    orphans = find_orphans(state_dir)
    for orphan in orphans:
        _signal_group(orphan.pid, signal.SIGKILL)
    _wait_for_exit([orphan.pid for orphan in orphans])
    for entry in (state_dir / _REGISTRY_DIR).glob("*.json"):
        entry.unlink(missing_ok=True)
    return orphans


def _wait_for_exit(pids: Sequence[int], deadline_s: float = 10.0) -> None:
    import psutil

    processes = []
    for pid in pids:
        with contextlib.suppress(psutil.Error):
            processes.append(psutil.Process(pid))
    _, survivors = psutil.wait_procs(processes, timeout=deadline_s)
    zombies = {p.pid for p in survivors if _read_start_time(p.pid) is None}
    stuck = sorted(p.pid for p in survivors if p.pid not in zombies)
    if stuck:
        raise RuntimeError(f"processes {stuck} did not exit within {deadline_s:g} s of SIGKILL")
