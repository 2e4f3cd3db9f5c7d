"""A runner in a thread of the user's process, for client objects that cannot be passed to a detached runner."""

import threading
from contextlib import suppress

from meshlab.base.folders.durable import replace_durably
from meshlab.live.target import Target
from meshlab.model import MeshlabError
from meshlab.provision.state.workspace import RunDirectory

POLL_S = 0.1


def mark_in_process(directory: RunDirectory) -> None:
    """Mark a run as in-process. Delete its target and pid files, so it cannot be run detached or signalled."""
    replace_durably(directory.in_process, b"")
    directory.target.unlink(missing_ok=True)
    directory.pid.unlink(missing_ok=True)


class RunnerThread(threading.Thread):
    """Executes one run with the target's clients. It is stopped through a file, never by a signal."""

    def __init__(self, directory: RunDirectory, target: Target) -> None:
        super().__init__(name=f"meshlab-{directory.run}", daemon=True)
        self.directory = directory
        self.target = target
        self._stopping = threading.Event()

    @classmethod
    def is_running(cls, directory: RunDirectory, target: Target) -> bool:
        """Return whether this process is executing the run with exactly these clients."""
        return any(
            isinstance(thread, cls)
            and thread.directory == directory
            and thread.target.clients is target.clients
            for thread in threading.enumerate()
        )

    def run(self) -> None:
        from meshlab.provision.run.runner import execute_run

        try:
            # Python joins executor threads before `atexit` handlers run: a waiting step would block shutdown.
            threading._register_atexit(self._stopping.set)  # type: ignore[attr-defined]
            self.directory.end_request.unlink(missing_ok=True)
            threading.Thread(target=self._watch, name=f"{self.name}-watch", daemon=True).start()
            execute_run(self.directory, self._stopping, target=self.target)
        except Exception as error:
            # A client library's message may quote credentials.
            text = str(error) if isinstance(error, MeshlabError) else f"unexpected {type(error).__name__}"
            with suppress(OSError), self.directory.log.open("a") as log:
                print(text, file=log)
        finally:
            self._stopping.set()

    def _watch(self) -> None:
        while not self._stopping.wait(POLL_S):
            if self.directory.end_request.exists() or not self.directory.path.exists():
                self._stopping.set()
