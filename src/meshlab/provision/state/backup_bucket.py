"""The bucket of the scheduled backups, and their OpenPGP keys, as the secret store has them.

With the location in the secret store, whoever has the state can restore a backup, whatever their spec says.
"""

import json
import os
import re
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import asdict, dataclass, replace

from meshlab.live.aws.bucket import Bucket
from meshlab.live.aws.credentials import AwsCredentials
from meshlab.live.aws.errors import AwsError
from meshlab.live.secret import Secret
from meshlab.live.state_location import StateLocation
from meshlab.live.target import Target
from meshlab.model import InputError, LiveError
from meshlab.model.components.services import Backups
from meshlab.provision.state.secret_store import SecretStore

KEY_ID_VARIABLE = "MESHLAB_BACKUP_KEY_ID"
SECRET_KEY_VARIABLE = "MESHLAB_BACKUP_SECRET_KEY"
ACCESS_KEY_HINT = f"put the bucket's access key in ${KEY_ID_VARIABLE} and ${SECRET_KEY_VARIABLE}"
BUCKET_ENTRY = "copies/bucket"
OPENPGP_KEY_ENTRY = "copies/openpgp key"


@dataclass(frozen=True)
class BackupBucket:
    """A bucket, and the access key with which the cluster writes to it and meshlab reads from it."""

    location: StateLocation
    key_id: str
    secret_key: Secret[str]

    @classmethod
    def read(cls, store: SecretStore) -> BackupBucket | None:
        """Return the stored bucket, if any."""
        entry = store.get(BUCKET_ENTRY)
        if entry is None:
            return None
        fields = json.loads(entry.reveal())
        secret_key = Secret(fields["secret_key"], name="the bucket's secret key")
        return cls(StateLocation(**fields["location"]), fields["key_id"], secret_key)

    @classmethod
    def resolve(cls, location: StateLocation, store: SecretStore) -> BackupBucket:
        """Return a bucket with the access key of the environment, or else the one that is stored for its server.

        Raises
        ------
        InputError
            There is no access key, or it is malformed.
        """
        key_id, secret_key = (os.environ.get(name, "") for name in (KEY_ID_VARIABLE, SECRET_KEY_VARIABLE))
        stored = cls.read(store)
        if stored and stored.location.server == location.server and not (key_id or secret_key):
            return replace(stored, location=location)
        # The Jobs put both between quotes in curl's configuration.
        if not all(re.fullmatch(r'[^\s"\\]+', text) for text in (key_id, secret_key)):
            raise InputError.single(
                "backups", f"there is no usable access key for {location.url}", ACCESS_KEY_HINT
            )
        return cls(location, key_id, Secret(secret_key, name="the bucket's secret key"))

    def to_entry(self) -> Secret[bytes]:
        location = {name: asdict(self.location)[name] for name in ("url", "region", "endpoint")}
        fields = {"location": location, "key_id": self.key_id, "secret_key": self.secret_key.reveal()}
        return Secret(json.dumps(fields).encode(), name=BUCKET_ENTRY)

    @contextmanager
    def open(self, target: Target, cluster: str) -> Iterator[Bucket]:
        """Connect to the bucket. A failed call raises `LiveError`."""
        key = AwsCredentials(self.key_id, self.secret_key)
        try:
            with closing(Bucket(replace(target, state=self.location), cluster, key)) as bucket:
                yield bucket
        except AwsError as error:
            raise LiveError(
                f"the backups in {self.location.url} are unavailable: {error}. Check `backups` in the spec, or"
                f" {ACCESS_KEY_HINT}"
            ) from None


def locate(backups: Backups) -> StateLocation:
    return StateLocation(backups.url, endpoint=backups.endpoint, region=backups.region)


def generate_openpgp_key() -> Secret[bytes]:
    """Return a private key that never expires, in the format that GnuPG reads."""
    import pysequoia

    key = pysequoia.Tsk.generate("meshlab backups", profile=pysequoia.Profile.RFC4880, validity_seconds=None)
    return Secret(str(key).encode(), name=OPENPGP_KEY_ENTRY)


def read_public_key(store: SecretStore) -> bytes:
    """Return the ASCII-armored key to which new backups are encrypted."""
    import pysequoia

    key = pysequoia.Tsk.from_bytes(store.require(OPENPGP_KEY_ENTRY).reveal_bytes())
    return str(key.extract_certificate()).encode()


def decrypt(message: bytes, private_key: Secret[bytes]) -> bytes | None:
    """Return a backup's content; None if it is for another key, or is damaged."""
    import pysequoia

    decryptor = pysequoia.Tsk.from_bytes(private_key.reveal_bytes()).decryptor()
    try:
        return pysequoia.decrypt(message, decryptor=decryptor).bytes
    except RuntimeError:
        return None
