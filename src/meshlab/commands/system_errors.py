"""Turn system failures, such as a full disk, a denied permission or lack of memory, into user-facing errors."""

import errno
import os

from meshlab.base.environment.extras import to_missing_extra_error
from meshlab.base.errors import InputError, MeshlabError

_FILESYSTEM_ERRNOS = {
    errno.EACCES,
    errno.EPERM,
    errno.EROFS,
    errno.ENOSPC,
    errno.EDQUOT,
    errno.ENOTDIR,
    errno.EISDIR,
    errno.ENAMETOOLONG,
    errno.ELOOP,
    errno.EFBIG,
    errno.EIO,
}


def to_user_error(error: BaseException) -> MeshlabError | None:
    """Return an error that the user can act on, or None if the failure is a bug in meshlab."""
    if isinstance(error, MeshlabError):
        return error
    if isinstance(error, ModuleNotFoundError):
        return to_missing_extra_error(error)
    if isinstance(error, OSError) and error.errno in _FILESYSTEM_ERRNOS:
        path = os.fsdecode(error.filename) if isinstance(error.filename, (str, bytes)) else "a file"
        reason = (error.strerror or str(error)).lower()
        hint = "check free space and permissions, or use another path ($MESHLAB_STATE for state)"
        return InputError.single(path, reason, hint)
    if isinstance(error, RecursionError):
        return InputError.single("the input", "is nested too deeply or refers to itself", "reduce nesting")
    if isinstance(error, MemoryError):
        return InputError.single("the input", "needs more memory than is available", "reduce its size")
    return None
