"""Pack a workspace's secrets, journal and plans into one zip archive in memory, and unpack it into another."""

import re
import sqlite3
from contextlib import closing
from datetime import UTC, datetime
from io import BytesIO
from pathlib import Path
from tempfile import TemporaryDirectory
from zipfile import ZIP_DEFLATED, ZipFile

from meshlab.base.folders.durable import make_folder, replace_durably
from meshlab.provision.state.journal import BUSY_TIMEOUT_S, JournalDamaged
from meshlab.provision.state.secret_store import SecretStore
from meshlab.provision.state.workspace import Workspace

_JOURNAL = "journal.sqlite"
_SECRETS = "secrets/"
_RUN_FILE_PATTERN = re.compile(r"runs/[\w-]+/(?:plan\.json|topology\.yaml|stops\.json|interruptions\.jsonl)")
"""A run's target, log and pid belong to one computer."""


def pack(workspace: Workspace, store: SecretStore) -> bytes:
    """Return the archive, which holds the secrets in the clear and must never be written as it is."""
    content = BytesIO()
    with ZipFile(content, "w", ZIP_DEFLATED, compresslevel=1) as archive, TemporaryDirectory() as folder:
        # The journal is read second, so that it contains the head that the secret store has sealed.
        for name, value in store.read_all().items():
            archive.writestr(_SECRETS + name, value)
        _copy_database(workspace.journal, Path(folder, _JOURNAL))
        archive.write(Path(folder, _JOURNAL), _JOURNAL)
        for path in sorted(workspace.directory.glob("runs/*/*")):
            name = path.relative_to(workspace.directory).as_posix()
            if _RUN_FILE_PATTERN.fullmatch(name):
                archive.writestr(name, path.read_bytes())
    return content.getvalue()


def read_secrets(content: bytes) -> dict[str, bytes]:
    """Return the entries of an archive's secret store."""
    with ZipFile(BytesIO(content)) as archive:
        names = (name for name in archive.namelist() if name.startswith(_SECRETS))
        return {name.removeprefix(_SECRETS): archive.read(name) for name in names}


def unpack(content: bytes, workspace: Workspace, store: SecretStore) -> None:
    """Replace a workspace's state. The revision is written last, so an interrupted download is repeated."""
    with ZipFile(BytesIO(content)) as archive, TemporaryDirectory() as folder:
        for name in filter(_RUN_FILE_PATTERN.fullmatch, archive.namelist()):
            path = workspace.directory / name
            if not path.exists() or path.read_bytes() != archive.read(name):
                make_folder(path.parent)
                replace_durably(path, archive.read(name))
        _copy_database(Path(archive.extract(_JOURNAL, folder)), workspace.journal)
    store.replace_all(read_secrets(content))


def keep_old_journal(workspace: Workspace) -> None:
    """Copy a journal with runs that the bucket may lack, before it is replaced."""
    name = f"journal-{datetime.now(UTC):%Y%m%dT%H%M%S.%fZ}.sqlite"
    _copy_database(workspace.journal, workspace.directory / name)


def _copy_database(source: Path, destination: Path) -> None:
    """Copy in one transaction. Other connections may have either database open."""
    try:
        with (
            closing(sqlite3.connect(source, timeout=BUSY_TIMEOUT_S)) as reader,
            closing(sqlite3.connect(destination, timeout=BUSY_TIMEOUT_S)) as writer,
        ):
            reader.backup(writer)
    except sqlite3.Error as error:
        raise JournalDamaged(f"the journal cannot be copied: {error}") from error
