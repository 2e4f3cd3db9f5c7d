"""A real S3-compatible server on loopback: SeaweedFS, with one access key for each operator."""

from __future__ import annotations

import json
import socket
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from meshlab.live.aws.credentials import AwsCredentials
from meshlab.live.aws.errors import AwsError
from meshlab.live.aws.session import AwsSession
from meshlab.live.secret import Secret
from meshlab.live.state_location import PASSPHRASE_VARIABLE
from support import needs
from support.clock import until

BUCKET = "team-state"
PASSPHRASE = "the team's throwaway passphrase"


@dataclass(frozen=True)
class S3Server:
    """A server with the versioned bucket `BUCKET`, and an administrator's client."""

    url: str
    client: Any

    def get_state(self, prefix: str) -> dict[str, str]:
        """Return the value of `state` for a target file."""
        return {"url": f"s3://{BUCKET}/{prefix}", "endpoint": self.url}

    def read_all_versions(self, prefix: str) -> list[bytes]:
        pages = self.client.get_paginator("list_object_versions").paginate(Bucket=BUCKET, Prefix=prefix)
        return [
            self.client.get_object(Bucket=BUCKET, Key=row["Key"], VersionId=row["VersionId"])["Body"].read()
            for page in pages
            for row in page.get("Versions", ())
        ]


def make_environment(operator: str, home: Path) -> dict[str, str]:
    """Return the environment variables of ``alice`` or ``bob``."""
    return {
        "HOME": str(home),
        "LOGNAME": operator,
        "MESHLAB_STATE": str(home / "state"),
        "MESHLAB_KEYS": str(home / "keys"),
        "AWS_ACCESS_KEY_ID": operator,
        "AWS_SECRET_ACCESS_KEY": f"key-of-{operator}",
        PASSPHRASE_VARIABLE: PASSPHRASE,
    }


@contextmanager
def run_s3_server() -> Iterator[S3Server]:
    program = needs.require_program("weed")
    with ExitStack() as stack:
        folder = Path(stack.enter_context(TemporaryDirectory()))
        rights = {"admin": ["Admin"], "alice": ["Read", "Write", "List"], "bob": ["Read", "Write", "List"]}
        identities = [
            {
                "name": name,
                "actions": actions,
                "credentials": [{"accessKey": name, "secretKey": f"key-of-{name}"}],
            }
            for name, actions in rights.items()
        ]
        (folder / "s3.json").write_text(json.dumps({"identities": identities}))
        ports = _choose_ports()
        options = ports | {
            "ip": "127.0.0.1",
            "dir": folder,
            "master.peers": "none",
            "master.telemetry": "false",
            "master.volumeSizeLimitMB": 64,
            "volume.max": 30,
            "volume.minFreeSpace": 0,
            "filer.localSocket": folder / "filer.sock",
            "s3.localSocket": folder / "s3.sock",
            "s3.config": folder / "s3.json",
            "s3.port.iceberg": 0,
        }
        command = [
            program,
            "-logtostderr",
            "server",
            "-s3",
            *(f"-{key}={value}" for key, value in options.items()),
        ]
        log = stack.enter_context((folder / "log").open("wb"))
        process = stack.enter_context(subprocess.Popen(command, cwd=folder, stdout=log, stderr=log))
        stack.callback(process.kill)
        url = f"http://127.0.0.1:{ports['s3.port']}"
        key = AwsCredentials("admin", Secret("key-of-admin"))
        aws = stack.enter_context(closing(AwsSession("us-east-1", endpoint_url=url, credentials=key)))

        def accepts_writes() -> bool:
            assert process.poll() is None, (folder / "log").read_text()[-2000:]
            with suppress(AwsError):
                aws.call("s3", "create_bucket", Bucket=BUCKET)
            with suppress(AwsError):
                return bool(aws.call("s3", "put_object", Bucket=BUCKET, Key="ready", Body=b"x" * 4096))
            return False

        until(accepts_writes, "SeaweedFS", pause_s=0.2)
        aws.call("s3", "put_bucket_versioning", Bucket=BUCKET, VersioningConfiguration={"Status": "Enabled"})
        yield S3Server(url, aws.client("s3"))


def _choose_ports() -> dict[str, int]:
    with ExitStack() as stack:
        return {
            f"{server}.port{protocol}": stack.enter_context(
                socket.create_server(("127.0.0.1", 0))
            ).getsockname()[1]
            for server in ("master", "volume", "filer", "s3")
            for protocol in ("", ".grpc")
        }
