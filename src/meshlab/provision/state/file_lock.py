"""Advisory locks on open files and directories, for the processes that change a cluster's state.

These use flock(2) directly: filelock has no shared lock on a descriptor, which viewers need to check for a runner
without excluding each other.
"""

import sys

from meshlab.base.environment.extras import UnsupportedPlatform

CHANGING_A_CLUSTER = "changing a cluster or its state"
"""The feature that `UnsupportedPlatform` names on Windows."""


def lock(descriptor: int, *, shared: bool = False, wait: bool = True) -> None:
    """Lock a file until its descriptor is closed. Without `wait`, raise `OSError` if that would block."""
    if sys.platform == "win32":
        raise UnsupportedPlatform(CHANGING_A_CLUSTER)
    import fcntl

    fcntl.flock(descriptor, (fcntl.LOCK_SH if shared else fcntl.LOCK_EX) | (0 if wait else fcntl.LOCK_NB))
