"""A real local sshd that acts as a cluster's bastion host."""

from __future__ import annotations

import os
import shutil
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from meshlab.emulate.network.ports import free_port
from support import needs
from support.clock import until


@contextmanager
def start_ssh_host(
    folder: Path, monkeypatch: pytest.MonkeyPatch, prefix_map: tuple[str, str] = ("127.0", "127.0")
) -> Iterator[str]:
    """Start sshd, put an `ssh` wrapper that trusts it on PATH, and yield its address.

    Forwarded addresses are rewritten from the first two-octet prefix in `prefix_map` to the second.
    """
    server = shutil.which("sshd", path=f"{os.environ['PATH']}:/usr/sbin")
    client = shutil.which("ssh")
    if server is None or client is None:
        needs.skip("sshd")
    for name in ("host", "user"):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(folder / name)], check=True)
    port = free_port()
    (folder / "sshd_config").write_text(
        f"ListenAddress 127.0.0.1:{port}\nHostKey {folder / 'host'}\nAuthorizedKeysFile {folder / 'user.pub'}\n"
        "StrictModes no\nPidFile none\nUsePAM no\nPasswordAuthentication no\nPermitRootLogin yes\n"
    )
    key = (folder / "host.pub").read_text()
    (folder / "known_hosts").write_text(f"[127.0.0.1]:{port} {key}")
    (folder / "ssh_config").write_text(
        f"IdentityFile {folder / 'user'}\nIdentitiesOnly yes\nUserKnownHostsFile {folder / 'known_hosts'}\n"
        f"ControlMaster auto\nControlPath {folder / 'shared'}\nControlPersist yes\n"  # a common user setting
    )
    programs = folder / "programs"
    programs.mkdir()
    (programs / "ssh").write_text(
        f'#!/bin/bash\nexec {client} -F {folder / "ssh_config"} "${{@/:{prefix_map[0]}./:{prefix_map[1]}.}}"\n'
    )
    (programs / "ssh").chmod(0o755)
    monkeypatch.setenv("PATH", f"{programs}:{os.environ['PATH']}")
    if os.geteuid() == 0:
        Path("/run/sshd").mkdir(exist_ok=True)
    with (
        (folder / "sshd.log").open("wb") as log,
        subprocess.Popen([server, "-D", "-e", "-f", str(folder / "sshd_config")], stderr=log) as process,
    ):
        try:
            until(lambda: is_listening("127.0.0.1", port) or process.poll() is not None, "sshd")
            yield f"127.0.0.1:{port}"
        finally:
            process.terminate()


def is_listening(host: str, port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((host, port)) == 0
