"""Download and upload the shared state. Each upload is conditional on the version that this copy last saw."""

from __future__ import annotations

import json
import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import asdict, dataclass, replace

from meshlab.live.aws.bucket import Bucket, StoredObject
from meshlab.live.aws.errors import AwsError
from meshlab.live.target import Target
from meshlab.model import InputError
from meshlab.model.parsing import read_json
from meshlab.provision.state.backups import keep_old_store
from meshlab.provision.state.durable import replace_durably
from meshlab.provision.state.journal import Fenced, JournalError
from meshlab.provision.state.lease import exclude_runners, is_lock_held
from meshlab.provision.state.revision import Revision, StaleState, fingerprint_entries, get_owner
from meshlab.provision.state.secret_store import REVISION_ENTRY, SecretStore
from meshlab.provision.state.shared import archive
from meshlab.provision.state.shared.encryption import Envelope
from meshlab.provision.state.workspace import Workspace

STATE_OBJECT = "state"


class BucketUnavailable(JournalError):
    """The shared state cannot be read or written, so the live systems must not be changed."""


@dataclass(frozen=True)
class SyncRecord:
    """The version of the shared state that a workspace last downloaded or uploaded."""

    url: str = ""
    etag: str = ""
    revision: str = ""
    """Its `Revision.summary`."""
    diverged: bool = False
    """Whether an offline run has changed the cluster since."""

    @classmethod
    def read(cls, workspace: Workspace) -> SyncRecord:
        path = workspace.sync_record
        hint = "delete it, and run `meshlab share`"
        try:
            return cls(**read_json(path, hint)) if path.exists() else cls()
        except TypeError:
            raise InputError.single(path, "not a record of the shared state", hint) from None

    def save(self, workspace: Workspace) -> None:
        replace_durably(workspace.sync_record, json.dumps(asdict(self)).encode())


class SharedState:
    """One cluster's state in a bucket, and its local copy. Only the holder of the bucket's lease may `upload`."""

    def __init__(self, target: Target, cluster: str) -> None:
        assert target.state is not None
        self.location = target.state
        self.workspace = Workspace.locate(target, cluster)
        self.bucket = Bucket(target, cluster)
        self._cluster = cluster
        self._writer = secrets.token_hex(6)
        self._envelope: Envelope | None = None

    def close(self) -> None:
        self.bucket.close()

    @property
    def _store(self) -> SecretStore:
        return SecretStore(self.workspace.secret_store, self.workspace.secret_store_key)

    @contextmanager
    def translate_errors(self) -> Iterator[None]:
        """Raise `BucketUnavailable` for a failed call."""
        try:
            yield
        except AwsError as error:
            hint = "Check `state` in the target, your credentials and the network"
            if error.code == "NoSuchBucket":
                hint = "Check the bucket's name, or create it with versioning"
            elif self.workspace.sync_record.exists():
                hint += ". To unseal Vault or recover from quorum loss without it, add --offline"
            raise BucketUnavailable(
                f"the shared state in {self.location.url} is unavailable: {error}. {hint}"
            ) from None

    @contextmanager
    def _exclusively(self) -> Iterator[None]:
        """Exclude the transfers of other local processes, and report failed calls."""
        from filelock import FileLock

        self.workspace.create()
        with FileLock(self.workspace.sync_record.with_suffix(".lock")), self.translate_errors():
            yield

    def download(self, *, sharing: bool = False, discard_local: bool = False) -> None:
        """Bring the local copy up to date. One that is ahead of the bucket, or that a runner is using, is kept.

        Parameters
        ----------
        sharing
            The caller uploads next, so the bucket may be empty or hold an older version.
        discard_local
            Take the bucket's version if the two have diverged.

        Raises
        ------
        BucketUnavailable, InputError
            The object cannot be read or decrypted.
        StaleState
            The bucket is behind this copy, or the two have diverged.
        """
        with self._exclusively():
            record = SyncRecord.read(self.workspace)
            if record.url and is_lock_held(self.workspace):
                return
            stored = self.bucket.read(STATE_OBJECT)
            if not stored.etag:
                if not sharing and (record.etag or self._store.names()):
                    raise StaleState(
                        f"{self.location.url} has no state of {self._cluster}, but this computer has: check the"
                        " URL, or upload the state with `meshlab share`"
                    )
                if record.etag:
                    replace(record, etag="").save(self.workspace)
                return
            is_complete = self._read_local_revision().includes(Revision.parse(record.revision))
            if stored.etag != record.etag or not is_complete:
                self._merge(stored, record, sharing, discard_local)

    def _read_local_revision(self) -> Revision:
        """Return the local copy's revision. A copy whose journal was deleted is downloaded again."""
        is_damaged = self.workspace.sync_record.exists() and not self.workspace.journal.exists()
        return Revision() if is_damaged else Revision.read(self._store)

    def _merge(self, stored: StoredObject, record: SyncRecord, sharing: bool, discard_local: bool) -> None:
        _, content = self._decrypt(stored.body)
        theirs, ours = archive.read_secrets(content), self._store.read_all()
        remote, local = Revision.parse(theirs[REVISION_ENTRY]), self._read_local_revision()
        base = Revision.parse(record.revision) if record.url else local
        if local.includes(remote):
            if not (sharing or remote.includes(base)):
                raise StaleState(
                    f"{self.location.url} holds an old version of the state, {remote}. This computer has {local}:"
                    " upload it with `meshlab share`"
                )
            SyncRecord(self.location.url, stored.etag, remote.summary, record.diverged).save(self.workspace)
            return
        is_related = bool(record.url) or get_owner(ours) in ("", get_owner(theirs))
        # Except in an offline run, a change that was not uploaded has an intent in the bucket, or never began.
        is_behind = is_related and remote.includes(local if record.diverged else base)
        if not (is_behind or discard_local):
            raise StaleState(
                f"this copy of the state, {local}, and the one in {self.location.url}, {remote}, have diverged."
                " Continue from the bucket with `meshlab share --discard-local`; the local secret store is kept"
            )
        with exclude_runners(self.workspace):
            if fingerprint_entries(ours).items() - fingerprint_entries(theirs).items():
                keep_old_store(self.workspace)
            if self.workspace.journal.exists() and (record.diverged or not record.url):
                archive.keep_old_journal(self.workspace)
            archive.unpack(content, self.workspace, self._store)
            SyncRecord(self.location.url, stored.etag, remote.summary).save(self.workspace)

    def _decrypt(self, body: bytes) -> tuple[Envelope, bytes]:
        try:
            envelope = Envelope.open(body, self.location, self.bucket.aws, self._cluster)
            return envelope, envelope.decrypt(body)
        except (ValueError, TypeError):
            raise InputError.single(
                self.location.url,
                f"the object {self._cluster}/{STATE_OBJECT} is damaged, or is not the state of this cluster",
                "restore its previous version in the bucket",
            ) from None

    def prepare_uploads(self, *, new_key: bool = False) -> None:
        """Check the server's conditional writes, and get the data key. With `new_key`, generate another."""
        with self.translate_errors():
            self.bucket.require_conditional_writes()
            stored = self.bucket.read(STATE_OBJECT)
            if stored.etag and not new_key:
                self._envelope, _ = self._decrypt(stored.body)
            else:
                self._envelope = Envelope.create(self.location, self.bucket.aws, self._cluster)

    def upload(self) -> Revision:
        """Upload the local copy as a new revision, after `prepare_uploads`.

        Raises
        ------
        Fenced
            Someone else has written since this copy was last synchronized.
        BucketUnavailable
            The upload failed. The local copy keeps the changes, and the next run uploads them first.
        """
        assert self._envelope is not None
        with self._exclusively():
            revision = Revision.read(self._store).advance(self._writer, self.workspace, self._store)
            body = self._envelope.encrypt(archive.pack(self.workspace, self._store))
            etag = self.bucket.write(STATE_OBJECT, body, SyncRecord.read(self.workspace).etag)
            if not etag:
                raise Fenced(
                    f"someone else has changed the shared state in {self.location.url}, so nothing more is"
                    " changed from here: see `meshlab status`"
                )
            SyncRecord(self.location.url, etag, revision.summary).save(self.workspace)
        return revision
