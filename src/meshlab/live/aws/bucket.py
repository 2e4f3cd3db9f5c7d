"""A cluster's objects in S3: compare-and-swap with the If-Match and If-None-Match headers, and file transfers."""

import os
import time
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from meshlab.base.messages.call_log import log_call
from meshlab.live import permission
from meshlab.live.aws.credentials import AwsCredentials
from meshlab.live.aws.errors import AwsError, ErrorKind, classify
from meshlab.live.aws.session import AwsSession
from meshlab.live.secret import Secret
from meshlab.live.target import DEFAULT_REGION, Target
from meshlab.model import LiveError

RETRY_DELAYS_S = (0.0, 0.5, 2.0)
"""The pause before each attempt of a write."""
READ_TIMEOUT_S = 10.0
"""Short, because a run can report a server that hangs only after its attempts have timed out."""
_REJECTIONS = ("PreconditionFailed", "NoSuchKey")
_TRANSIENT_KINDS = (ErrorKind.UNKNOWN_OUTCOME, ErrorKind.UNREACHABLE)


class ConditionsIgnored(LiveError):
    """The server accepts a write whose condition is false."""


@dataclass(frozen=True)
class StoredObject:
    """An object's content and ETag. Both are empty if it does not exist."""

    body: bytes = b""
    etag: str = ""


class Bucket:
    """The objects of one cluster in the bucket of a target's `state`. Nothing is ever deleted.

    Attributes
    ----------
    aws
        The session of the bucket's account, for KMS.
    """

    def __init__(self, target: Target, cluster: str, key: AwsCredentials | None = None) -> None:
        """With a `key`, the target's credentials are not used."""
        location = target.state
        assert location is not None
        self._name = location.bucket
        self._prefix = location.get_prefix(cluster)
        if key is not None:
            self.aws = self._s3 = AwsSession(
                location.region, credentials=key, attempts=2, read_timeout_s=READ_TIMEOUT_S
            )
            self._s3.service_endpoints |= {"s3": location.endpoint} if location.endpoint else {}
            return
        account = replace(
            target,
            region=location.region or target.region or DEFAULT_REGION,
            aws_profile=location.profile or target.aws_profile,
            clients=target.clients if target.clients and target.clients.aws else None,
        )
        self.aws = self._s3 = AwsSession.for_target(account, attempts=2, read_timeout_s=READ_TIMEOUT_S)
        if location.endpoint and self.aws.emulated and account.clients is None:
            self._s3 = AwsSession(
                account.region,
                endpoint_url=location.endpoint,
                credentials=_read_environment_key(),
                attempts=2,
                read_timeout_s=READ_TIMEOUT_S,
            )
        elif location.endpoint:
            self._s3.service_endpoints["s3"] = location.endpoint

    def close(self) -> None:
        self.aws.close()
        self._s3.close()

    def read(self, name: str) -> StoredObject:
        """Download an object. Raises `AwsError`."""
        from botocore.exceptions import BotoCoreError

        try:
            response = self._call("get_object", name)
            return StoredObject(response["Body"].read(), response["ETag"])
        except AwsError as error:
            if error.code == "NoSuchKey":
                return StoredObject()
            raise
        except BotoCoreError as error:
            raise AwsError(ErrorKind.UNREACHABLE, type(error).__name__, "the download failed") from None

    def write(self, name: str, body: bytes, etag: str) -> str:
        """Replace the version `etag`, or create the object if that is empty.

        `body` must be unique: after a lost response, reading it back shows that the write succeeded.

        Returns
        -------
        str
            The new ETag, or "" if another writer was first.

        Raises
        ------
        AwsError
            The write failed, or its outcome is unknown.
        """
        condition = {"IfMatch": etag} if etag else {"IfNoneMatch": "*"}
        failures: list[AwsError] = []
        for delay_s in RETRY_DELAYS_S:
            time.sleep(delay_s)
            try:
                return str(self._call("put_object", name, Body=body, **condition)["ETag"])
            except AwsError as error:
                if error.code in _REJECTIONS:
                    # An earlier attempt whose response was lost also makes the condition false.
                    current = self.read(name) if failures else StoredObject()
                    return current.etag if current.body == body else ""
                if error.kind not in _TRANSIENT_KINDS and error.code != "ConditionalRequestConflict":
                    raise
                failures.append(error)
        raise failures[-1]

    def require_conditional_writes(self) -> None:
        """Raise `ConditionsIgnored` unless the server rejects a false If-None-Match and a false If-Match."""
        # The read comes first, because a write makes SeaweedFS create a bucket whose name was mistyped.
        if not self.read("probe").etag:
            self.write("probe", os.urandom(16), "")
        for header, etag in (("If-None-Match", ""), ("If-Match", f'"{"0" * 32}"')):
            if self.write("probe", os.urandom(16), etag):
                raise ConditionsIgnored(
                    f"the server of the bucket {self._name} ignores {header}, so operators could overwrite each"
                    " other's keys: use Amazon S3, or a server that supports conditional writes"
                )

    def list_names(self, folder: str) -> list[str]:
        """Return the names of the objects below `folder`, which ends with a slash. Raises `AwsError`."""
        prefix = self._prefix + folder
        rows = self._s3.rows("s3", "list_objects_v2", "Contents", Bucket=self._name, Prefix=prefix)
        return [row["Key"].removeprefix(prefix) for row in rows]

    def read_region(self) -> str:
        """Return the bucket's region; "" if the server names none. Raises `AwsError`."""
        return str(self._s3.call("s3", "head_bucket", Bucket=self._name).get("BucketRegion", ""))

    def upload(self, name: str, path: Path) -> None:
        """Upload a file of any size, unconditionally. Raises `AwsError`."""
        self._transfer("upload_file", name, path)

    def download(self, name: str, path: Path) -> None:
        """Download an object to a file, which appears only when complete. Raises `AwsError`."""
        self._transfer("download_file", name, path)

    def _transfer(self, operation: str, name: str, path: Path) -> None:
        from boto3.exceptions import Boto3Error
        from botocore.exceptions import BotoCoreError, ClientError

        transfer = getattr(self._s3.client("s3"), operation)
        try:
            with log_call("aws", f"s3.{operation}", name):
                transfer(Bucket=self._name, Key=self._prefix + name, Filename=str(path))
        except (Boto3Error, BotoCoreError, ClientError) as error:
            # The SDK's message can quote credentials, so only the error code is kept.
            cause = error if isinstance(error, ClientError) else error.__context__
            kind, code = ErrorKind.UNREACHABLE, type(error).__name__
            if isinstance(cause, ClientError):
                code = cause.response["Error"]["Code"]
                kind = classify(code, "", cause.response["ResponseMetadata"]["HTTPStatusCode"])
            raise AwsError(kind, code, f"the transfer of {name} failed") from None

    def _call(self, operation: str, name: str, **parameters: Any) -> dict[str, Any]:
        # These calls are the fence, so they must not wait for its permission.
        with permission.guard_requests(lambda: None):
            return self._s3.call("s3", operation, Bucket=self._name, Key=self._prefix + name, **parameters)


def _read_environment_key() -> AwsCredentials | None:
    """Return the key for a local S3 server. An emulated target never uses boto3's credential chain."""
    key_id = os.environ.get("AWS_ACCESS_KEY_ID")
    secret = Secret(os.environ.get("AWS_SECRET_ACCESS_KEY", ""), name="AWS secret key")
    return AwsCredentials(key_id, secret) if key_id else None
