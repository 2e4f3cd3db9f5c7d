"""Explicit AWS access keys, including the emulator's key in the target directory."""

import json
from dataclasses import dataclass
from pathlib import Path

from meshlab.base.errors import LiveError
from meshlab.live import private_file
from meshlab.live.secret import Secret
from meshlab.live.target import Target

KEY_FILE = "aws-access-key"
"""The file in an emulated target's directory that holds the AWS emulator's access key."""


@dataclass(frozen=True)
class AwsCredentials:
    """An explicit access key, used instead of boto3's default credential chain."""

    access_key: str
    secret_key: Secret[str]
    token: Secret[str] | None = None

    def save(self, folder: Path) -> None:
        """Write the key to `KEY_FILE` in a directory, readable only by the owner."""
        pair = {"access_key": self.access_key, "secret_key": self.secret_key.reveal()}
        private_file.write(folder / KEY_FILE, json.dumps(pair))

    @classmethod
    def load(cls, target: Target) -> AwsCredentials | None:
        """Read an emulated target's key. Return None if the file is missing, or raise `LiveError` if it is invalid."""
        path = target.directory / KEY_FILE
        try:
            pair = json.loads(path.read_text(encoding="utf-8"))
            return cls(str(pair["access_key"]), Secret(str(pair["secret_key"]), name="AWS secret key"))
        except FileNotFoundError:
            return None
        except (OSError, ValueError, KeyError, TypeError) as error:
            raise LiveError(f"cannot read the AWS emulator's access key from {path}: {error}") from None


DUMMY_CREDENTIALS = AwsCredentials("meshlab-embedded", Secret("not-a-secret", name="AWS secret key"))
"""Placeholder keys for an endpoint that does not authenticate requests."""
