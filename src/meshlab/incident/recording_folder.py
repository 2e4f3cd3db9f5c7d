"""Let a recording start in a folder where an earlier one was killed, without losing that one."""

import logging
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import count
from pathlib import Path

from meshlab.base.folders import explain_write_errors, hold_folder, recover_folder, stage_folder
from meshlab.base.folders.generated import INDEX_FILE as FILES_INDEX
from meshlab.base.folders.generated import read_index
from meshlab.incident.collect.files.store import (
    INDEX_FILE,
    LOGS_FOLDER,
    SAMPLES_FILE,
    SOURCES,
    STATEMENT_FILE,
)
from meshlab.incident.record import HEADER_FILE, INTERRUPTED_NOTE, read_incident_header
from meshlab.incident.store.folder import EDITS_FILE, NOTES_FILE, TOPOLOGY_FILE, list_regular_files
from meshlab.model import InputError

_LOG = logging.getLogger(__name__)
_LOCK_FILE = ".meshlab-recording"
_HINT = "move it away, or choose another folder"


def require_unused_folder(folder: Path) -> None:
    """Raise `InputError` if a folder has logs or an incident, other than an interrupted recording."""
    recover_folder(folder)
    if is_interrupted(folder):
        return
    if (folder / SAMPLES_FILE).exists() or (folder / INDEX_FILE).exists():
        raise InputError.single(folder, "already has an incident, which a recording would replace", _HINT)
    if any((folder / LOGS_FOLDER).glob("*")):
        raise InputError.single(folder / LOGS_FOLDER, "has files that a recording could replace", _HINT)


@contextmanager
def lock_recording_folder(folder: Path) -> Iterator[None]:
    """Lock a folder for one recording, and move the files of an interrupted recording to a subfolder.

    The lock distinguishes a running recording from an interrupted one, because both have the same files.

    Raises
    ------
    InputError
        The folder has other evidence, or a recording that is still running.
    """
    from filelock import FileLock, Timeout

    lock = FileLock(folder / _LOCK_FILE, blocking=False)
    with hold_folder(folder), explain_write_errors(folder):
        require_unused_folder(folder)
        try:
            lock.acquire()
        except Timeout:
            message = "has a recording that is still running"
            raise InputError.single(folder, message, "choose another folder") from None
    try:
        if is_interrupted(folder):
            _move_to_subfolder(folder)
        yield
    finally:
        with hold_folder(folder), suppress(OSError):
            lock.release()
            (folder / _LOCK_FILE).unlink(missing_ok=True)


def is_interrupted(folder: Path) -> bool:
    """Return whether a folder has a recording that did not finish, even if it has been analysed since."""
    if not ((folder / SAMPLES_FILE).exists() and (folder / HEADER_FILE).exists()):
        return False
    header = read_incident_header(folder)
    return bool(header.get("unfinished")) or INTERRUPTED_NOTE in header.get("not_collected", ())


def _move_to_subfolder(folder: Path) -> None:
    """Move the files of an incident. The user's other files stay."""
    candidates = (f"interrupted-{number}" for number in count(1))
    subfolder = next(name for name in candidates if not (folder / name).exists())
    own_names = {SAMPLES_FILE, LOGS_FOLDER, SOURCES, EDITS_FILE, NOTES_FILE, STATEMENT_FILE, FILES_INDEX}
    own_names |= {HEADER_FILE, TOPOLOGY_FILE, INDEX_FILE, *read_index(folder / FILES_INDEX)}
    with stage_folder(folder) as stage:
        for name in list_regular_files(folder):
            if name.partition("/")[0] in own_names:
                stage.write(f"{subfolder}/{name}", folder / name)
                stage.remove(name)
        stage.commit()
    _LOG.warning("The interrupted recording was moved to %s.", folder / subfolder)
