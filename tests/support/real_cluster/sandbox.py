"""The folder, cgroups and network namespace that contain a test cluster."""

from __future__ import annotations

import fcntl
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from support.clock import until
from support.isolation import TEST_CLUSTER_PREFIX

PARENT = Path("/tmp")
"""Not TMPDIR, which could be below the /var or /run that each node replaces."""
CGROUP_ROOT = Path("/sys/fs/cgroup")
UNIFIED = "unified"
"""The name of cgroup v2's only hierarchy. A v1 hierarchy is named after its controllers."""
V2_CONTROLLERS = {"cpu", "cpuset", "memory", "pids"}
V1_CONTROLLERS = V2_CONTROLLERS | {"cpuacct", "devices", "freezer"}
NAMESPACES = ("--mount", "--uts", "--ipc", "--net", "--pid", "--cgroup")


def explain_missing_support() -> str | None:
    """Return why this user or kernel cannot run the cluster, or None if it can."""
    if sys.platform != "linux":
        return "this system is not Linux"
    if os.geteuid() != 0:
        return "this user is not root"
    if reason := _explain_missing_controllers():
        return reason
    if "overlay" not in Path("/proc/filesystems").read_text().split():
        return "the kernel has not loaded overlayfs"
    trial = subprocess.run(["unshare", *NAMESPACES, "--fork", "true"], capture_output=True, text=True)
    return trial.stderr.strip() if trial.returncode else None


def _explain_missing_controllers() -> str | None:
    writable = {names: path for names, path in find_parent_cgroups().items() if os.access(path, os.W_OK)}
    if UNIFIED in writable:
        missing = V2_CONTROLLERS - _read_enabled_controllers(writable[UNIFIED])
        advice = "; run the tests with `systemd-run --scope --property=Delegate=yes`"
    else:
        missing = V1_CONTROLLERS - {name for names in writable for name in names.split(",")}
        advice = ""
    return f"no writable cgroup offers {', '.join(sorted(missing))}{advice}" if missing else None


def _read_enabled_controllers(cgroup: Path) -> set[str]:
    return set((cgroup / "cgroup.subtree_control").read_text().split())


def find_parent_cgroups() -> dict[str, Path]:
    """Return the parent of a new sandbox in each hierarchy.

    In v1, it is this process's cgroup. In v2, a cgroup with processes cannot enable controllers for its children,
    so it is the nearest ancestor that has enabled them.
    """
    rows = [line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines()]
    own = {names: CGROUP_ROOT / names.removeprefix("name=") / path.lstrip("/") for _, names, path in rows}
    if not (CGROUP_ROOT / "cgroup.controllers").exists():
        return {names: path for names, path in own.items() if names}
    parent = own[""]
    while parent != CGROUP_ROOT and V2_CONTROLLERS - _read_enabled_controllers(parent):
        parent = parent.parent
    return {UNIFIED: parent}


def read_cgroups(folder: Path) -> dict[str, Path]:
    """Return the cgroups of the sandbox in a folder."""
    return {name: Path(path) for name, path in json.loads((folder / "cgroups.json").read_text()).items()}


def create_cgroup(path: Path) -> None:
    path.mkdir(exist_ok=True)
    if (path / "cpuset.effective_cpus").exists():  # a new v1 cpuset is empty and accepts no process
        for name in ("cpuset.cpus", "cpuset.mems"):
            (path / name).write_text((path.parent / name).read_text())


def enable_controllers(cgroup: Path) -> None:
    """Pass a v2 cgroup's controllers on to its children. Its own processes first move to its child `system`."""
    for pid in (cgroup / "cgroup.procs").read_text().split():
        (cgroup / "system/cgroup.procs").write_text(pid)
    controllers = (cgroup / "cgroup.controllers").read_text().split()
    (cgroup / "cgroup.subtree_control").write_text(" ".join(f"+{name}" for name in controllers))


def remove_cgroups(roots: list[Path]) -> None:
    """Kill every process in these cgroups and below them, and remove the cgroups."""

    def try_removal() -> bool:
        for root in roots:
            for name, _, _ in os.walk(root, topdown=False):
                with suppress(OSError):  # busy until its processes have exited
                    _empty_cgroup(Path(name))
                    Path(name).rmdir()
        return not any(root.exists() for root in roots)

    until(try_removal, f"the removal of {roots[0]}", pause_s=0.1)


def _empty_cgroup(cgroup: Path) -> None:
    for pid in map(int, (cgroup / "cgroup.procs").read_text().split()):
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    # runc freezes a container briefly, and in v1 a frozen process cannot exit.
    if (cgroup / "freezer.state").exists():
        (cgroup / "freezer.state").write_text("THAWED")


def _remove(folder: Path) -> None:
    remove_cgroups(list(read_cgroups(folder).values()))
    shutil.rmtree(folder)


def remove_abandoned() -> None:
    """Remove the sandboxes of killed runs. A run that is alive holds the lock of its sandbox."""
    for record in PARENT.glob(f"{TEST_CLUSTER_PREFIX}*/cgroups.json"):
        with suppress(BlockingIOError, FileNotFoundError):
            if record.parent.lstat().st_uid != os.geteuid():
                continue
            with (record.parent / "lock").open() as lock:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
                _remove(record.parent)


@contextmanager
def create_sandbox() -> Iterator[Path]:
    """Create a folder and cgroups. No existing cgroup is changed."""
    remove_abandoned()
    folder = Path(tempfile.mkdtemp(prefix=TEST_CLUSTER_PREFIX, dir=PARENT))
    cgroups = {name: path / folder.name for name, path in find_parent_cgroups().items()}
    with (folder / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        (folder / "cgroups.json").write_text(json.dumps(cgroups, default=str))
        try:
            for path in cgroups.values():
                create_cgroup(path)
                # Four times the default, so that other tests do not starve the kubelets.
                for name, weight in (("cpu.shares", "4096"), ("cpu.weight", "400")):
                    if (path / name).exists():
                        (path / name).write_text(weight)
            if UNIFIED in cgroups:
                enable_controllers(cgroups[UNIFIED])
            yield folder
        finally:
            _remove(folder)


@contextmanager
def enter_network(pid: int | None = None) -> Iterator[None]:
    """Move this thread into the network namespace of a process, or into a new and empty one.

    Threads and processes that it starts meanwhile inherit the namespace.
    """
    with Path("/proc/thread-self/ns/net").open() as original:
        if pid is None:
            os.unshare(os.CLONE_NEWNET)
        else:
            with Path(f"/proc/{pid}/ns/net").open() as target:
                os.setns(target.fileno(), os.CLONE_NEWNET)
        try:
            yield
        finally:
            os.setns(original.fileno(), os.CLONE_NEWNET)
