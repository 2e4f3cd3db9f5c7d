"""What a failure of the machine means to the person at it: a full disk, a folder that is not ours, no more memory."""

from __future__ import annotations

import errno
import os

from meshlab.model.errors import InputError, MeshlabError

_PLACES = {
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


def meant_for_a_person(error: BaseException) -> MeshlabError | None:
    """Gives what a person can do something about; None where the failure is a defect of the program."""
    if isinstance(error, OSError) and error.errno in _PLACES:
        place = os.fsdecode(error.filename) if isinstance(error.filename, (str, bytes)) else "a file"
        why = (error.strerror or str(error)).lower()
        hint = "check free space and permissions, or use another path ($MESHLAB_STATE for state)"
        return InputError.single(place, why, hint)
    if isinstance(error, RecursionError):
        return InputError.single("the input", "is nested too deeply or refers to itself", "reduce nesting")
    if isinstance(error, MemoryError):
        return InputError.single("the input", "needs more memory than is available", "reduce its size")
    return None
