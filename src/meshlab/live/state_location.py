"""The location of a team's shared state: a prefix in an S3 bucket, and the keys that encrypt it."""

import os
import re
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

PASSPHRASE_VARIABLE = "MESHLAB_STATE_PASSPHRASE"
DEFAULT_KMS_KEY = "alias/meshlab-state"
"""Encrypts a new state for which neither a KMS key nor a passphrase is given."""

_PATTERNS_AND_EXAMPLES = {
    "url": (r"s3://[a-z0-9][a-z0-9.-]{1,61}[a-z0-9](?:/[\w=-][\w.=-]*)*/?", "s3://bucket/prefix"),
    "kms_key": (r"(?:arn:[\w-]+:kms:[a-z0-9-]+:\d{12}:)?[\w/-]*", DEFAULT_KMS_KEY),
    "passphrase_file": (r"[^\0]*", "~/state.passphrase"),
    "endpoint": (r"|https?://[^\s/?#@]+/?", "https://s3.example.com"),
    "region": (r"[a-z0-9-]*", "us-east-1"),
    "profile": (r"[^\0]*", "prod"),
}


@dataclass(frozen=True)
class StateLocation:
    """Where the shared state is. Contains no secrets.

    Parameters
    ----------
    url
        ``s3://bucket/prefix``.
    kms_key, passphrase_file
        What encrypts the state. If it was created with both, either one decrypts it.
    endpoint
        The URL of an S3-compatible server.
    region, profile
        The AWS region and profile, if they differ from the target's.
    offline
        Use the local copy without the bucket, to unseal Vault or to recover from quorum loss.
    """

    url: str
    kms_key: str = ""
    passphrase_file: str = ""
    endpoint: str = ""
    region: str = ""
    profile: str = ""
    offline: bool = False

    @classmethod
    def parse(cls, value: object, folder: Path) -> StateLocation:
        """Read a URL or a mapping whose paths are relative to `folder`. Raises `ValueError`, quoting no value."""
        settings: dict[str, Any] = {"url": "", **value} if isinstance(value, Mapping) else {"url": value}
        offline = settings.pop("offline", False)
        if not isinstance(offline, bool):
            raise ValueError("state.offline must be true or false")
        for key, text in settings.items():
            if key not in _PATTERNS_AND_EXAMPLES:
                raise ValueError(
                    f"unknown key {str(key)[:40]!r} in `state`; known: {', '.join(_PATTERNS_AND_EXAMPLES)}"
                )
            pattern, example = _PATTERNS_AND_EXAMPLES[key]
            is_path = key == "passphrase_file" and isinstance(text, os.PathLike)
            if not (is_path or (isinstance(text, str) and re.fullmatch(pattern, text))):
                raise ValueError(f"state.{key} must look like {example}")
        settings["url"] = settings["url"].rstrip("/")
        if file := settings.get("passphrase_file"):
            settings["passphrase_file"] = str(folder.absolute() / Path(file).expanduser())
        return cls(**settings, offline=offline)

    @property
    def bucket(self) -> str:
        return self.url.split("/")[2]

    @property
    def server(self) -> str:
        """The `endpoint` in a form that can be compared."""
        return self.endpoint.rstrip("/").lower()

    @property
    def kms_region_and_account(self) -> tuple[str, str] | None:
        """The region and account of the KMS key, if it is given as an ARN."""
        parts = self.kms_key.split(":")
        return (parts[3], parts[4]) if len(parts) == 6 else None

    @property
    def has_passphrase(self) -> bool:
        return bool(self.passphrase_file or os.environ.get(PASSPHRASE_VARIABLE))

    @property
    def effective_kms_key(self) -> str:
        """The KMS key to use; empty with a passphrase alone."""
        return self.kms_key or ("" if self.has_passphrase else DEFAULT_KMS_KEY)

    def get_prefix(self, cluster: str) -> str:
        """Return the common prefix of a cluster's objects."""
        return "/".join([*self.url.split("/")[3:], cluster, ""])
