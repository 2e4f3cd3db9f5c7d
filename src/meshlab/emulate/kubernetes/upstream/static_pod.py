"""A real program of the control plane, run as the kubelet runs a static pod: with files of its own, and for ever."""

from __future__ import annotations

import asyncio
import shutil
import time
from collections.abc import Sequence
from pathlib import Path

from meshlab.emulate.pods.containers import Backoff
from meshlab.emulate.processes.processes import Child, ProcessTable
from meshlab.emulate.processes.tasks import end


class StaticPod:
    """One child process that is started again whenever it ends, and the keys that it reads.

    Parameters
    ----------
    name
        Of the process in the table.
    folder
        Where its certificates and keys are written, readable by this user only; it goes when the pod does.
    machine, hostname
        The machine that it runs on, and what that calls itself: leases are held under this name.
    log
        File for its output; by default beside ``folder``.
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
        self._keeper: asyncio.Task[None] | None = None

    @property
    def running(self) -> bool:
        """Whether its process runs just now."""
        child = self._processes.get(self.name)
        return child is not None and child.running

    def file(self, name: str, content: bytes) -> str:
        """Writes one of its files, and gives the path."""
        self.folder.mkdir(parents=True, exist_ok=True, mode=0o700)
        path = self.folder / name
        path.touch(mode=0o600)
        path.write_bytes(content)
        return str(path)

    async def start(self, argv: Sequence[str]) -> None:
        """Starts the process, and keeps it running from now on."""
        child = await self._spawn(argv)
        self._keeper = asyncio.create_task(self._keep_running(argv, child), name=f"restarts of {self.name}")

    async def _spawn(self, argv: Sequence[str]) -> Child:
        return await self._processes.spawn(
            self.name,
            argv,
            env={"GOMAXPROCS": "2"},
            log=self.log,
            machine=self._machine,
            hostname=self._hostname,
        )

    async def _keep_running(self, argv: Sequence[str], child: Child) -> None:
        """Starts it again whenever it ends: at once the first time, then with the kubelet's back-off."""
        backoff = Backoff()
        wait_s = 0.0
        while True:
            began = time.monotonic()
            await child.wait()
            if time.monotonic() - began > backoff.reset_s:
                wait_s = 0.0
            await asyncio.sleep(wait_s)
            wait_s = min(max(2 * wait_s, backoff.initial_s), backoff.limit_s)
            child = await self._spawn(argv)

    async def stop(self) -> None:
        """Ends the process in order and removes its keys."""
        await end(self._keeper)
        await self._processes.terminate(self.name, grace_s=5.0)
        shutil.rmtree(self.folder, ignore_errors=True)

    async def kill(self) -> None:
        """Ends it at once, as a loss of power does, and removes its keys."""
        await end(self._keeper)
        await self._processes.kill(self.name)
        shutil.rmtree(self.folder, ignore_errors=True)
