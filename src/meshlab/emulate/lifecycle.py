"""Start and stop the emulated cluster, and clean up after a crash.

The cluster runs in a background process, the supervisor, and keeps its files in a state directory. This module
implements ``meshlab emulate up``, ``status`` and ``down``.
"""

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

from meshlab.base.environment.extras import require_posix
from meshlab.base.version import __version__
from meshlab.emulate import host_loopback, requirements, reservations, running
from meshlab.emulate.control import CONTROL_FILE, EmulatorNotRunningError, SupervisorClient
from meshlab.emulate.running import MARKER_FILE as MARKER_FILE
from meshlab.emulate.running import SUPERVISOR_FILE, Emulator, EmulatorConflict
from meshlab.emulate.running import supervisor_pid as supervisor_pid
from meshlab.live.target import Target
from meshlab.model import LiveError, MeshlabError, Topology
from meshlab.model.spec import dump, load

Progress = Callable[[str], None]


def state_dir() -> Path:
    """The state directory of the first emulated cluster; `running.select` finds the others."""
    return running.default_directory()


def attach(topology: Topology, *, state: Path | None = None, mode: str | None = None) -> Target | None:
    """Return the target of a cluster's emulator, or None if it is not running or still starting.

    Raises
    ------
    EmulatorConflict
        The emulator was started with other machines or networks, or in another mode than the given one.
    """
    emulator = running.find(topology) if state is None else Emulator.from_directory(state)
    if emulator is None or not (emulator.directory / "target.json").exists():
        return None
    running.warn_about_other_release(emulator.directory)
    target = Target.embedded(emulator.directory)
    differences = emulator.differences(topology)
    if mode not in (None, target.mode or "direct"):
        differences.append(f"it was started in {target.mode or 'direct'} mode, not {mode} mode")
    if differences:
        raise EmulatorConflict(
            f"{emulator} is running, but does not match this cluster: {'; '.join(differences)}. "
            f"Stop it with `{emulator.stop_command}`, which deletes its state, and start again"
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
    api_fault_seed: int | None = None,
    install_cni: bool = False,
) -> Target:
    """Start the emulated cluster for a spec and wait until all its services listen.

    Leftovers of a killed supervisor are removed first. The initial state is that before bring-up: an empty AWS
    account, bare-metal machines in maintenance mode, Omni and the discovery service.

    Parameters
    ----------
    state
        The state directory. Defaults to the first free one in the state root.
    deadline
        The startup timeout, in seconds.
    reach
        Whether clients can reach EC2 machines at their private addresses, or only at their public ones.
    mode
        With ``omni``, bare-metal machines boot from Omni installation media and join Omni.
    api_fault_seed
        Seed for random faults in a small fraction of API calls. None disables them.
    install_cni
        Install a placeholder for a CNI that Talos does not ship. Otherwise a bring-up waits until you install one.

    Raises
    ------
    MeshlabError
        The emulator is already running or starting, the state directory contains unrelated files,
        or the host lacks the required loopback addresses.
    LiveError
        Startup failed and was cleaned up. The message includes the tail of the supervisor log.
    """
    require_posix("the emulator")
    topology = spec if isinstance(spec, Topology) else load(spec)
    requirements.check(topology, omni=mode == "omni")
    folder = (state or running.directory_for(topology)).absolute()
    with _lock_startup(folder):
        return _start_supervisor(
            folder,
            topology,
            progress or (lambda _: None),
            deadline,
            reach,
            mode,
            *([] if api_fault_seed is None else [str(api_fault_seed)]),
            *(["--install-cni"] if install_cni else []),
        )


def _start_supervisor(
    folder: Path, topology: Topology, progress: Progress, timeout_s: float, *options: str
) -> Target:
    if supervisor_pid(folder) is not None:
        emulator = Emulator.from_directory(folder) or Emulator(folder, None)
        raise EmulatorConflict(f"{emulator} is already running; delete it with `{emulator.stop_command}`")
    clean(folder)
    host_loopback.require_addresses(host_loopback.list_required_addresses(topology))
    log = folder / "supervisor.log"
    spec = folder / running.SPEC_FILE
    argv = [sys.executable, "-P", "-m", running.SUPERVISOR_MODULE, str(folder), str(spec), *options]
    with reservations.reserve_addresses(topology) as reservation_fds:
        _create_state_dir(folder)
        spec.write_text(dump(topology), encoding="utf-8")
        with log.open("ab") as output:
            process = subprocess.Popen(
                argv,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
                cwd=folder,
                pass_fds=reservation_fds,
            )
    _write_pid_file(folder, process.pid)
    # Reap the supervisor when it exits, even if the caller has stopped polling it.
    threading.Thread(target=process.wait, name="reap-supervisor", daemon=True).start()
    try:
        _await_ready(folder, process, progress, time.monotonic() + timeout_s)
    except BaseException:
        with contextlib.suppress(ProcessLookupError):
            process.kill()
        process.wait()
        log_tail = log.read_text(errors="replace")[-2000:] if log.exists() else ""
        clean(folder)
        if sys.exc_info()[0] is KeyboardInterrupt:
            raise
        raise LiveError(f"the embedded cluster failed to start:\n{log_tail.strip()}") from None
    return Target.embedded(folder)


@contextlib.contextmanager
def _lock_startup(folder: Path) -> Iterator[None]:
    """Lock a state directory against a concurrent ``up``. The lock is released if the process exits.

    Raises
    ------
    MeshlabError
        Another process holds the lock.
    """
    from filelock import FileLock, Timeout

    folder.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    try:
        lock = FileLock(folder.with_name(f".{folder.name}.starting"), mode=0o600).acquire(blocking=False)
    except Timeout:
        raise MeshlabError(
            f"another `meshlab emulate up` is running in {folder}: wait for it to finish, or stop it"
        ) from None
    with lock:
        yield


def _create_state_dir(folder: Path) -> None:
    folder.mkdir(parents=True, exist_ok=True, mode=0o700)
    (folder / MARKER_FILE).write_text(
        "meshlab emulate up made this folder; meshlab emulate down removes it.\n"
    )


def _require_state_dir(folder: Path) -> None:
    """Raise `MeshlabError` unless the folder is empty or was created by ``up``, so user data is never deleted."""
    owned_by_user = not folder.is_symlink() and folder.is_dir() and folder.stat().st_uid == os.geteuid()
    if not owned_by_user or (any(folder.iterdir()) and not _is_state_dir(folder)):
        raise MeshlabError(
            f"{folder} was not created by `meshlab emulate up` and was left untouched: set MESHLAB_STATE to another "
            "directory, or delete this one if you do not need its contents"
        )


def _is_state_dir(folder: Path) -> bool:
    marker_file = folder / MARKER_FILE
    return (marker_file.is_file() and not marker_file.is_symlink()) or _is_legacy_state_dir(folder)


def _is_legacy_state_dir(folder: Path) -> bool:
    """Whether a directory holds the first release's emulator state, which had no marker file, and nothing else."""
    required_entries = {SUPERVISOR_FILE, "supervisor.log", "moto.log", "processes"}
    optional_files = {
        CONTROL_FILE,
        "target.json",
        "images.json",
        "aws-requests.jsonl",
        "omni-service-account",
    }
    runtime_entries = {"clusters", "machines", "pods", "port", "progress"}
    return (
        required_entries
        <= {path.name for path in folder.iterdir()}
        <= required_entries | optional_files | runtime_entries
    )


def _write_pid_file(folder: Path, pid: int) -> None:
    import psutil

    record = {"pid": pid, "started": psutil.Process(pid).create_time(), "version": __version__}
    (folder / SUPERVISOR_FILE).write_text(json.dumps(record))


def _await_ready(folder: Path, process: subprocess.Popen[bytes], progress: Progress, deadline: float) -> None:
    reported_line_count = 0
    while True:
        ready = (folder / "target.json").exists()
        with contextlib.suppress(OSError):
            # The last item is empty, or a line that is still being written.
            for line in (folder / "progress").read_text().split("\n")[reported_line_count:-1]:
                progress(line)
                reported_line_count += 1
        if ready:
            return
        if process.poll() is not None:
            raise LiveError(f"the emulator process exited with status {process.returncode}")
        if time.monotonic() > deadline:
            raise LiveError("timed out waiting for the emulator to start")
        time.sleep(0.05)


def status(state: Path | None = None) -> dict[str, Any]:
    """Return the status that the supervisor reports."""
    return SupervisorClient.load(state or running.select()).call("/status")


def down(state: Path | None = None, *, deadline: float = 30.0) -> bool:
    """Stop the emulated cluster and delete its state. Return whether any state existed.

    Registered child processes are terminated even if the supervisor was killed.

    Raises
    ------
    MeshlabError
        The state directory was not created by ``up``. It is left untouched.
    """
    folder = state or running.select()
    if not folder.exists():
        return False
    _require_state_dir(folder)
    pid = supervisor_pid(folder)
    if pid is not None:
        with contextlib.suppress(EmulatorNotRunningError, MeshlabError):
            SupervisorClient.load(folder).call("/down", {}, timeout=deadline)
        _wait_or_kill(pid, deadline)
    clean(folder)
    return True


def _wait_or_kill(pid: int, timeout_s: float) -> None:
    import psutil

    with contextlib.suppress(psutil.NoSuchProcess):
        process = psutil.Process(pid)
        try:
            process.wait(timeout_s)
        except psutil.TimeoutExpired:
            os.kill(pid, signal.SIGKILL)
            process.wait(10.0)


def clean(folder: Path) -> None:
    """Kill the supervisor and any leftover processes, then remove the state directory.

    Raises
    ------
    MeshlabError
        The directory was not created by ``up``. It is left untouched.
    """
    from meshlab.emulate.processes import processes

    if not folder.exists():
        return
    _require_state_dir(folder)
    pid = supervisor_pid(folder)
    if pid is not None:
        os.kill(pid, signal.SIGKILL)
        _wait_or_kill(pid, 10.0)
    _kill_runners(folder)
    processes.clean(folder)
    (folder / CONTROL_FILE).unlink(missing_ok=True)
    shutil.rmtree(folder, ignore_errors=True)


def _kill_runners(folder: Path) -> None:
    """Kill provisioning runners that still target this emulated cluster."""
    import psutil

    for process in psutil.process_iter(["cmdline"]):
        argv = process.info["cmdline"] or []
        is_runner = bool({"meshlab.provision.run.runner", "meshlab.provision.runner"} & set(argv))
        if is_runner and any(f"{folder}{os.sep}" in part + os.sep for part in argv):
            with contextlib.suppress(psutil.Error):
                process.kill()
                process.wait(10.0)
