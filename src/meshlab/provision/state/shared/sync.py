"""Download and upload the shared state. Each upload is conditional on the version that this copy last saw."""

import hashlib
import json
import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import asdict, dataclass, replace

from meshlab.base.folders.durable import replace_durably
from meshlab.base.messages.sanitize import join_truncated
from meshlab.base.parsing import read_json
from meshlab.live.aws.bucket import Bucket, StoredObject
from meshlab.live.aws.errors import AwsError, ErrorKind
from meshlab.live.target import Target
from meshlab.model import InputError
from meshlab.provision.state.backups import keep_old_store
from meshlab.provision.state.journal import Fenced, JournalError
from meshlab.provision.state.lease import exclude_runners, is_lock_held
from meshlab.provision.state.revision import ForeignState, Revision, StaleState, fingerprint_entries
from meshlab.provision.state.secret_store import REVISION_ENTRY, SecretStore
from meshlab.provision.state.shared import archive
from meshlab.provision.state.shared.encryption import Envelope
from meshlab.provision.state.shared.merge import Merge, decide_merge, is_same_cluster
from meshlab.provision.state.workspace import Workspace

STATE_OBJECT = "state"
OWN_DIRECTORY_HINT = (
    "move the target file to a folder of its own, or give it another `directory` (Python: state_dir=)"
)
_OUTAGE_KINDS = (ErrorKind.UNREACHABLE, ErrorKind.UNKNOWN_OUTCOME, ErrorKind.THROTTLED)


class BucketUnavailable(JournalError):
    """The shared state cannot be read or written, so the live systems must not be changed."""


class BucketOutage(BucketUnavailable):
    """The bucket does not respond or is overloaded. Unlike a denial, this can end by itself."""

    def __init__(self, problem: str, hint: str = "") -> None:
        super().__init__(f"{problem}. {hint}" if hint else problem)
        self.problem = problem


@dataclass(frozen=True)
class SyncRecord:
    """The version of the shared state that a workspace last downloaded or uploaded."""

    url: str = ""
    etag: str = ""
    revision: str = ""
    """Its `Revision.summary`."""
    diverged: bool = False
    """Whether an offline run has changed the cluster since."""
    endpoint: str | None = None
    """The server of `url`, or "" for Amazon S3. None in a record of 0.4.0, until the next download confirms it."""

    @classmethod
    def read(cls, workspace: Workspace) -> SyncRecord:
        path = workspace.sync_record
        hint = f"to download the state again, {OWN_DIRECTORY_HINT}"
        try:
            return cls(**read_json(path, hint)) if path.exists() else cls()
        except TypeError:
            raise InputError.single(path, "not a record of the shared state", hint) from None

    def save(self, workspace: Workspace) -> None:
        replace_durably(workspace.sync_record, json.dumps(asdict(self)).encode())


def require_own_directory(target: Target, cluster: str) -> None:
    """Raise `ForeignState` if the target's directory holds the copy of another location. Makes no call."""
    if (location := target.state) is None:
        return
    workspace = Workspace.locate(target, cluster)
    record = SyncRecord.read(workspace)
    if not record.url:
        return
    if record.url != location.url:
        theirs, ours = record.url, location.url
    elif record.endpoint not in (None, location.server):
        theirs, ours = (
            f"{record.url} on {server or 'Amazon S3'}" for server in (record.endpoint, location.server)
        )
    else:
        return
    raise ForeignState(
        f"{workspace.directory} is the copy of {theirs}, but this target's state is {ours}. Each location needs its"
        f" own copy: {OWN_DIRECTORY_HINT}"
    )


class SharedState:
    """One cluster's state in a bucket, and its local copy. Only the holder of the bucket's lease may `upload`."""

    def __init__(self, target: Target, cluster: str) -> None:
        assert target.state is not None
        require_own_directory(target, cluster)
        self.location = target.state
        self.workspace = Workspace.locate(target, cluster)
        self.bucket = Bucket(target, cluster)
        self._cluster = cluster
        self._writer = secrets.token_hex(6)
        self._envelope: Envelope | None = None
        self._unconfirmed_uploads: set[bytes] = set()
        """The digests of failed uploads, any of which the bucket may have stored."""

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
            problem = f"the shared state in {self.location.url} is unavailable: {error}"
            if error.kind in _OUTAGE_KINDS:
                raise BucketOutage(problem, hint) from None
            raise BucketUnavailable(f"{problem}. {hint}") from None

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
        ForeignState
            They belong to different clusters.
        """
        with self._exclusively():
            record = SyncRecord.read(self.workspace)
            if record.url and is_lock_held(self.workspace):
                return
            stored = self.bucket.read(STATE_OBJECT)
            if not stored.etag:
                if not sharing and (record.etag or self._store.names()):
                    raise StaleState(self._describe_missing_state(record))
                if record.etag:
                    replace(record, etag="").save(self.workspace)
                return
            is_complete = self._read_local_revision().includes(Revision.parse(record.revision))
            if stored.etag != record.etag or not is_complete:
                self._merge(stored, record, sharing, discard_local)
            elif record.endpoint is None:
                replace(record, endpoint=self.location.server).save(self.workspace)

    def _describe_missing_state(self, record: SyncRecord) -> str:
        problem = (
            f"{self.location.url} has no state of {self._cluster}, but {self.workspace.directory} has one"
        )
        if record.url:
            return (
                f"{problem} that came from there. If the object was deleted by mistake, upload it again with"
                f" `meshlab share`. For another cluster, {OWN_DIRECTORY_HINT}"
            )
        return (
            f"{problem}. If that is this target's cluster, check the URL and upload it with `meshlab share`."
            f" For another cluster of that name, {OWN_DIRECTORY_HINT}"
        )

    def _read_local_revision(self) -> Revision:
        """Return the local copy's revision. A copy whose journal was deleted is downloaded again."""
        is_damaged = self.workspace.sync_record.exists() and not self.workspace.journal.exists()
        return Revision() if is_damaged else Revision.read(self._store)

    def _merge(self, stored: StoredObject, record: SyncRecord, sharing: bool, discard_local: bool) -> None:
        _, content = self._decrypt(stored.body)
        theirs, ours = archive.read_secrets(content), self._store.read_all()
        self._require_same_cluster(ours, theirs)
        remote, local = Revision.parse(theirs[REVISION_ENTRY]), self._read_local_revision()
        # The secrets of a state that was never shared are all its own changes.
        base = local if self._store.names() and not record.url else Revision.parse(record.revision)
        merge = decide_merge(local, remote, base, ran_offline=record.diverged)
        if merge is Merge.OLD_VERSION and not sharing:
            raise StaleState(
                f"{self.location.url} holds an old version of the state, {remote}. This computer has {local}:"
                " upload it with `meshlab share`"
            )
        our_keys, their_keys = fingerprint_entries(ours), fingerprint_entries(theirs)
        if merge is Merge.DIVERGED and not discard_local:
            own_keys = [name for name, digest in our_keys.items() if digest not in their_keys.values()]
            raise StaleState(
                f"this copy of the state, {local}, and the one in {self.location.url}, {remote}, have diverged."
                f" {_advise_on_divergence(own_keys, base)}"
            )
        if merge in (Merge.KEEP, Merge.OLD_VERSION):
            self._save_record(stored.etag, remote, diverged=record.diverged)
            return
        with exclude_runners(self.workspace):
            if our_keys.items() - their_keys.items():
                keep_old_store(self.workspace)
            if self.workspace.journal.exists() and (record.diverged or not record.url):
                archive.keep_old_journal(self.workspace)
            archive.unpack(content, self.workspace, self._store)
            self._save_record(stored.etag, remote)

    def _require_same_cluster(self, ours: dict[str, bytes], theirs: dict[str, bytes]) -> None:
        if is_same_cluster(ours, theirs):
            return
        remedy = f"If the bucket has the cluster that you mean, {OWN_DIRECTORY_HINT}"
        if SyncRecord.read(self.workspace).url:
            remedy = (
                f"If the bucket's state was overwritten by mistake, restore its earlier version. {remedy}"
            )
        raise ForeignState(
            f"{self.workspace.directory} and {self.location.url} hold the states of two different clusters named"
            f" {self._cluster}, so neither is changed. {remedy}"
        )

    def _save_record(self, etag: str, revision: Revision, *, diverged: bool = False) -> None:
        SyncRecord(self.location.url, etag, revision.summary, diverged, self.location.server).save(
            self.workspace
        )

    def _decrypt(self, body: bytes) -> tuple[Envelope, bytes]:
        try:
            envelope = Envelope.open(body, self.location, self.bucket.aws, self._cluster)
            return envelope, envelope.decrypt(body)
        except ValueError, TypeError:
            raise InputError.single(
                self.location.url,
                f"the object {self._cluster}/{STATE_OBJECT} is damaged, or is not the state of this cluster",
                "restore its previous version in the bucket",
            ) from None

    def prepare_uploads(self, *, new_key: bool = False) -> None:
        """Get the data key, and check the server's conditional writes. With `new_key`, generate another key.

        Raises
        ------
        ForeignState
            The bucket has another cluster's state. Nothing was written to it.
        """
        with self.translate_errors():
            stored = self.bucket.read(STATE_OBJECT)
            # A new key replaces one that may no longer decrypt, which is unnecessary for a version that this copy has.
            is_known = new_key and stored.etag == SyncRecord.read(self.workspace).etag
            if stored.etag and not is_known:
                self._envelope, content = self._decrypt(stored.body)
                self._require_same_cluster(self._store.read_all(), archive.read_secrets(content))
            self.bucket.require_conditional_writes()
            if new_key or not stored.etag:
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
            etag = self._write(body)
            if not etag:
                raise Fenced(
                    f"someone else has changed the shared state in {self.location.url}, so nothing more is"
                    " changed from here: see `meshlab status`"
                )
            self._save_record(etag, revision)
        return revision

    def _write(self, body: bytes) -> str:
        """Replace the version that this copy last saw, or one of its own whose response was lost in an outage."""
        earlier_uploads = set(self._unconfirmed_uploads)
        self._unconfirmed_uploads.add(hashlib.sha256(body).digest())
        etag = self.bucket.write(STATE_OBJECT, body, SyncRecord.read(self.workspace).etag)
        if not etag and earlier_uploads:
            stored = self.bucket.read(STATE_OBJECT)
            if hashlib.sha256(stored.body).digest() in earlier_uploads:
                etag = self.bucket.write(STATE_OBJECT, body, stored.etag)
        self._unconfirmed_uploads.clear()
        return etag


def _advise_on_divergence(own_keys: list[str], base: Revision) -> str:
    discard = "from the bucket with `meshlab share --discard-local`; the local secret store is kept"
    if not own_keys:
        return f"Continue {discard}"
    return (
        f"Only this copy has these keys: {join_truncated(own_keys, 3)}. If the cluster uses them, restore the"
        f" bucket's version with {base}, and give up its later runs with `meshlab restore SPEC --accept-loss`."
        f" Otherwise continue {discard}"
    )
