"""Supervise a real control-plane binary like a static pod, with private files and automatic restarts."""

import asyncio
import shutil
import time
from collections.abc import Sequence
from pathlib import Path

from meshlab.emulate.pods.containers import Backoff
from meshlab.emulate.processes.processes import ChildProcess, ProcessTable
from meshlab.emulate.processes.tasks import cancel_and_wait


class StaticPod:
    """A child process that is restarted whenever it exits, and its credential files.

    Parameters
    ----------
    name
        Its name in the process table.
    folder
        A private directory for its certificates and keys. It is removed when the pod stops.
    machine, hostname
        The machine it runs on, and the hostname it sees. The hostname identifies it as a lease holder.
    log
        The output file. The default is next to ``folder``.
    """

    def __init__(
        self,
        processes: ProcessTable,
        name: str,
        folder: Path,
        *,
        machine: str | None = None,
        hostname: str | None = None,
        log: Path | None = None,
    ) -> None:
        self.name = name
        self.folder = folder
        self.log = log or folder.with_suffix(".log")
        self._processes = processes
        self._machine = machine
        self._hostname = hostname
        self._restart_task: asyncio.Task[None] | None = None

    def write_file(self, name: str, content: bytes) -> str:
        """Write a private file to the pod's directory and return its path."""
        self.folder.mkdir(parents=True, exist_ok=True, mode=0o700)
        path = self.folder / name
        path.touch(mode=0o600)
        path.write_bytes(content)
        return str(path)

    async def start(self, argv: Sequence[str]) -> None:
        """Start the process and keep it running."""
        child = await self._spawn(argv)
        self._restart_task = asyncio.create_task(
            self._keep_running(argv, child), name=f"restarts of {self.name}"
        )

    async def _spawn(self, argv: Sequence[str]) -> ChildProcess:
        return await self._processes.spawn(
            self.name,
            argv,
            env={"GOMAXPROCS": "2"},
            log=self.log,
            machine=self._machine,
            hostname=self._hostname,
        )

    async def _keep_running(self, argv: Sequence[str], child: ChildProcess) -> None:
        """Restart the process whenever it exits: immediately the first time, then with the kubelet's backoff."""
        backoff = Backoff()
        wait_s = 0.0
        while True:
            started_at = time.monotonic()
            await child.wait()
            if time.monotonic() - started_at > backoff.reset_s:
                wait_s = 0.0
            await asyncio.sleep(wait_s)
            wait_s = min(max(2 * wait_s, backoff.initial_s), backoff.limit_s)
            child = await self._spawn(argv)

    async def stop(self) -> None:
        """Stop the process gracefully and remove its keys."""
        await cancel_and_wait(self._restart_task)
        await self._processes.terminate(self.name, grace_s=5.0)
        shutil.rmtree(self.folder, ignore_errors=True)

    async def kill(self) -> None:
        """Kill the process to simulate a power loss, and remove its keys."""
        await cancel_and_wait(self._restart_task)
        await self._processes.kill(self.name)
        shutil.rmtree(self.folder, ignore_errors=True)
