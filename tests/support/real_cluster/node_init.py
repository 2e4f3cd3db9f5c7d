"""PID 1 of a node: give it private system folders, then reap orphans until the cluster's owner exits.

Arguments: the node's folder, then the controllers of each cgroup v1 hierarchy, or `unified` for cgroup v2.
"""

from __future__ import annotations

import fcntl
import os
import signal
import socket
import subprocess
import sys
from pathlib import Path

KUBELET_SYSCTLS = {
    "vm/overcommit_memory": 1,
    "vm/panic_on_oom": 0,
    "kernel/panic": 10,
    "kernel/panic_on_oops": 1,
    "kernel/keys/root_maxkeys": 1_000_000,
    "kernel/keys/root_maxbytes": 25_000_000,
}
"""Host-wide settings that the kubelet overwrites unless it finds these values."""


def mount(*arguments: str | Path) -> None:
    subprocess.run(["mount", "--no-mtab", *arguments], check=True)


def mount_cgroups(hierarchies: list[str]) -> None:
    subprocess.run(["umount", "--no-mtab", "--recursive", "/sys"], check=True)
    mount("-t", "sysfs", "-o", "ro", "sysfs", "/sys")
    if hierarchies == ["unified"]:
        mount("-t", "cgroup2", "cgroup2", "/sys/fs/cgroup")
        return
    mount("-t", "tmpfs", "tmpfs", "/sys/fs/cgroup")
    for controllers in hierarchies:
        path = Path("/sys/fs/cgroup", controllers.removeprefix("name="))
        path.mkdir()
        options = f"none,{controllers}" if controllers.startswith("name=") else controllers
        mount("-t", "cgroup", "-o", options, "cgroup", path)
        (path / "system/cgroup.procs").write_text("1")


def hide_host_settings() -> None:
    for name in ("vm", "kernel", "fs"):
        mount("-o", "bind,ro", f"/proc/sys/{name}", f"/proc/sys/{name}")
    for name, value in KUBELET_SYSCTLS.items():
        private = Path("/run", name.replace("/", "."))
        private.write_text(f"{value}\n")
        mount("--bind", private, f"/proc/sys/{name}")
    os.mkfifo("/run/kmsg")
    os.open("/run/kmsg", os.O_RDWR)  # stays open, or the kubelet would block when it opens the log
    mount("--bind", "/run/kmsg", "/dev/kmsg")


def main(folder: Path, hierarchies: list[str]) -> None:
    if os.getpid() != 1:
        raise SystemExit("this program runs only as PID 1 of a new node")
    host_pid = Path("/proc/self").readlink().name
    socket.sethostname(folder.name)
    mount("-t", "proc", "proc", "/proc")
    mount("-t", "tmpfs", "tmpfs", "/run")
    mount("--bind", folder / "var", "/var")
    layers = f"lowerdir=/etc,upperdir={folder}/etc,workdir={folder}/etc.work"
    mount("-t", "overlay", "-o", layers, "overlay", "/etc")
    mount_cgroups(hierarchies)
    hide_host_settings()
    mount("--make-rshared", "/")
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    print(host_pid, flush=True)
    with (folder.parent / "alive").open() as lock:
        fcntl.flock(lock, fcntl.LOCK_SH)


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2:])
