"""Up and down, from the outside: start a supervisor of its own, end it, and clean up after one that was killed."""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Literal

from meshlab.emulate import own_loopback, requirements, reservations, running
from meshlab.emulate.control import CONTROL, Control, NotUp
from meshlab.emulate.reservations import TALOS_PORT as TALOS_PORT
from meshlab.emulate.running import MADE_HERE as MADE_HERE
from meshlab.emulate.running import SUPERVISOR as SUPERVISOR
from meshlab.emulate.running import Emulator, EmulatorConflict
from meshlab.emulate.running import supervisor_pid as supervisor_pid
from meshlab.live.target import Target
from meshlab.model import LiveError, MeshlabError, Topology
from meshlab.model.spec import dump, load

Progress = Callable[[str], None]


def state_dir() -> Path:
    """The state directory of the first embedded cluster; `running.select` finds the others."""
    return running.default_directory()


def attach(topology: Topology, *, state: Path | None = None, mode: str | None = None) -> Target | None:
    """The target of the running emulator of a cluster; None if there is none, or it is still starting.

    Raises
    ------
    EmulatorConflict
        The emulator was started with other machines or networks, or in another mode than the given one.
    """
    found = running.find(topology) if state is None else Emulator.at(state)
    if found is None or not (found.directory / "target.json").exists():
        return None
    target = Target.embedded(found.directory)
    differences = found.differences(topology)
    if mode not in (None, target.mode or "direct"):
        differences.append(f"it was started in {target.mode or 'direct'} mode, not {mode} mode")
    if differences:
        raise EmulatorConflict(
            f"{found} is running, but does not match this cluster: {'; '.join(differences)}. "
            f"Stop it with `{found.stop_command}`, which deletes its state, and start again"
        )
    return target


def up(
    spec: Path | Topology,
    *,
    state: Path | None = None,
    progress: Progress | None = None,
    deadline: float = 300.0,
    reach: Literal["private", "public"] = "private",
    mode: Literal["direct", "omni"] = "direct",
    weather: int | None = None,
    install_cni: bool = False,
) -> Target:
    """Starts the embedded world of a spec and waits until everything in it listens.

    What an earlier, killed supervisor left is cleaned up first. The world is what a customer has before
    bring-up: an empty AWS account, racked machines in maintenance mode, Omni and discovery.

    Parameters
    ----------
    state
        The state directory; by default the first free one in the state root.
    reach
        Where the EC2 machines answer callers from outside: at their own addresses, or at their public ones only.
    mode
        ``omni``: the racked machines boot from Omni's media and join it.
    weather
        Seed of the trouble that strikes a small share of calls; None for none.
    install_cni
        Install a placeholder for a CNI that Talos does not ship. Otherwise a bring-up waits until you install one.

    Raises
    ------
    MeshlabError
        One is up or being started already, the state directory holds what is none of ours, or this machine lacks the
        loopback addresses; the message says how to get them.
    LiveError
        It did not come up; the message holds the end of its log, and nothing is left behind.
    """
    topology = spec if isinstance(spec, Topology) else load(spec)
    requirements.check(topology, omni=mode == "omni")
    folder = (state or running.directory_for(topology)).absolute()
    with _starting(folder):
        return _up(
            folder,
            topology,
            progress or (lambda _: None),
            deadline,
            reach,
            mode,
            *([] if weather is None else [str(weather)]),
            *(["--install-cni"] if install_cni else []),
        )


def _up(folder: Path, topology: Topology, progress: Progress, deadline: float, *how: str) -> Target:
    if supervisor_pid(folder) is not None:
        found = Emulator.at(folder) or Emulator(folder, None)
        raise EmulatorConflict(f"{found} is already running; delete it with `{found.stop_command}`")
    clean(folder)
    own_loopback.insist(own_loopback.needed(topology))
    log = folder / "supervisor.log"
    spec = folder / running.SPEC
    argv = [sys.executable, "-P", "-m", running.SUPERVISOR_MODULE, str(folder), str(spec), *how]
    with reservations.reserved(topology) as held:
        _make(folder)
        spec.write_text(dump(topology), encoding="utf-8")
        with log.open("ab") as output:
            process = subprocess.Popen(
                argv,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
                cwd=folder,
                pass_fds=held,
            )
    _register(folder, process.pid)
    # Reaped when it ends, whether or not this process still looks at it by then.
    threading.Thread(target=process.wait, name="reap-supervisor", daemon=True).start()
    try:
        _await_ready(folder, process, progress, time.monotonic() + deadline)
    except BaseException:
        with contextlib.suppress(ProcessLookupError):
            process.kill()
        process.wait()
        text = log.read_text(errors="replace")[-2000:] if log.exists() else ""
        clean(folder)
        if sys.exc_info()[0] is KeyboardInterrupt:
            raise
        raise LiveError(f"the embedded cluster failed to start:\n{text.strip()}") from None
    return Target.embedded(folder)


@contextlib.contextmanager
def _starting(folder: Path) -> Iterator[None]:
    """Keeps a second ``up`` out of the same state directory meanwhile; the lock goes with the process.

    Raises
    ------
    MeshlabError
        Another one is at work there.
    """
    import fcntl

    folder.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    flags = os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW | os.O_CLOEXEC
    with os.fdopen(os.open(folder.with_name(f".{folder.name}.starting"), flags, 0o600), "rb") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise MeshlabError(
                f"another `meshlab emulate up` is running in {folder}: wait for it to finish, or stop it"
            ) from None
        yield


def _make(folder: Path) -> None:
    folder.mkdir(parents=True, exist_ok=True, mode=0o700)
    (folder / MADE_HERE).write_text("meshlab emulate up made this folder; meshlab emulate down removes it.\n")


def _insist_it_is_ours(folder: Path) -> None:
    """Refuses a folder that no ``up`` made: it is somebody's own, and would be removed.

    Raises
    ------
    MeshlabError
        It is one.
    """
    ours = not folder.is_symlink() and folder.is_dir() and folder.stat().st_uid == os.geteuid()
    if not ours or (any(folder.iterdir()) and not _is_ours(folder)):
        raise MeshlabError(
            f"{folder} was not created by `meshlab emulate up` and was left untouched: set MESHLAB_STATE to another "
            "directory, or delete this one if you do not need its contents"
        )


def _is_ours(folder: Path) -> bool:
    mark = folder / MADE_HERE
    return (mark.is_file() and not mark.is_symlink()) or _from_first_release(folder)


def _from_first_release(folder: Path) -> bool:
    """Whether a directory holds the first release's emulator state, which had no marker file, and nothing else."""
    required = {SUPERVISOR, "supervisor.log", "moto.log", "processes"}
    files = {CONTROL, "target.json", "images.json", "aws-requests.jsonl", "omni-service-account"}
    runtime = {"clusters", "machines", "pods", "port", "progress"}
    return required <= {path.name for path in folder.iterdir()} <= required | files | runtime


def _register(folder: Path, pid: int) -> None:
    import psutil

    record = {"pid": pid, "started": psutil.Process(pid).create_time()}
    (folder / SUPERVISOR).write_text(json.dumps(record))


def _await_ready(folder: Path, process: subprocess.Popen[bytes], progress: Progress, deadline: float) -> None:
    shown = 0
    while True:
        ready = (folder / "target.json").exists()
        with contextlib.suppress(OSError):
            for line in (folder / "progress").read_text().split("\n")[shown:-1]:
                progress(line)
                shown += 1
        if ready:
            return
        if process.poll() is not None:
            raise LiveError(f"the emulator process exited with status {process.returncode}")
        if time.monotonic() > deadline:
            raise LiveError("timed out waiting for the emulator to start")
        time.sleep(0.05)


def status(state: Path | None = None) -> dict[str, Any]:
    """Gives what the supervisor says of its world."""
    return Control.of(state or running.select()).call("/status")


def down(state: Path | None = None, *, deadline: float = 30.0) -> bool:
    """Ends the embedded cluster and removes everything of it; whether there was anything to end.

    Works also when its supervisor was killed: what is registered as its process is ended too.

    Raises
    ------
    MeshlabError
        The state directory is not one that ``up`` made: nothing of it is touched.
    """
    folder = state or running.select()
    if not folder.exists():
        return False
    _insist_it_is_ours(folder)
    pid = supervisor_pid(folder)
    if pid is not None:
        with contextlib.suppress(NotUp, MeshlabError):
            Control.of(folder).call("/down", {}, timeout=deadline)
        _await_end(pid, deadline)
    clean(folder)
    return True


def _await_end(pid: int, deadline: float) -> None:
    import psutil

    with contextlib.suppress(psutil.NoSuchProcess):
        process = psutil.Process(pid)
        try:
            process.wait(deadline)
        except psutil.TimeoutExpired:
            os.kill(pid, signal.SIGKILL)
            process.wait(10.0)


def clean(folder: Path) -> None:
    """Ends what a dead supervisor left running and removes its state directory.

    Raises
    ------
    MeshlabError
        The directory is not one that ``up`` made: nothing of it is touched.
    """
    from meshlab.emulate.processes import processes

    if not folder.exists():
        return
    _insist_it_is_ours(folder)
    pid = supervisor_pid(folder)
    if pid is not None:
        os.kill(pid, signal.SIGKILL)
        _await_end(pid, 10.0)
    _end_runners(folder)
    processes.clean(folder)
    (folder / CONTROL).unlink(missing_ok=True)
    shutil.rmtree(folder, ignore_errors=True)


def _end_runners(folder: Path) -> None:
    """Ends provisioning runners that still work on this embedded cluster: their world is gone."""
    import psutil

    for process in psutil.process_iter(["cmdline"]):
        argv = process.info["cmdline"] or []
        if {"meshlab.provision.run.runner", "meshlab.provision.runner"} & set(argv) and any(
            f"{folder}{os.sep}" in part + os.sep for part in argv
        ):
            with contextlib.suppress(psutil.Error):
                process.kill()
                process.wait(10.0)
