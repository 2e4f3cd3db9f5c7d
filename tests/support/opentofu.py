"""Run OpenTofu or Terraform in a test folder, with the real AWS provider and no registry access."""

from __future__ import annotations

import json
import os
import subprocess
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from support.clock import WAIT_TIMEOUT_S
from support.needs import find_program, format_skip_reason

if TYPE_CHECKING:
    from meshlab.emulate.aws.cloud import AwsCloud

TOFU = find_program("tofu") or find_program("terraform")
PROVIDER = os.environ.get("MESHLAB_AWS_PROVIDER")
needs_tofu = pytest.mark.skipif(TOFU is None, reason=format_skip_reason("OpenTofu"))
needs_provider = pytest.mark.skipif(not PROVIDER, reason=format_skip_reason("the provider for AWS"))


class Tofu:
    """Runs OpenTofu in a folder, with an AWS emulator's credentials if one is given."""

    def __init__(self, folder: Path, cloud: AwsCloud | None = None, **variables: str) -> None:
        self.folder = folder
        folder.mkdir(exist_ok=True)
        # dev_overrides avoids `init`, and stops every command from hashing the provider (over 1 GB).
        overrides = f'"hashicorp/aws" = {json.dumps(str(Path(PROVIDER).parent))}' if PROVIDER else ""
        (folder / "rc").write_text(f"provider_installation {{\ndev_overrides {{\n{overrides}\n}}\n}}\n")
        self._environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(folder),
            "CHECKPOINT_DISABLE": "1",
            "TF_CLI_CONFIG_FILE": str(folder / "rc"),
            "TF_INPUT": "0",
            **{f"TF_VAR_{name}": value for name, value in variables.items()},
        }
        if cloud:
            self._environment |= {
                "AWS_ENDPOINT_URL": cloud.endpoint,
                "AWS_ACCESS_KEY_ID": cloud.credentials.access_key,
                "AWS_SECRET_ACCESS_KEY": cloud.credentials.secret_key.reveal(),
                "AWS_MAX_ATTEMPTS": "1",
            }

    def run(self, command: str, *arguments: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [str(TOFU), command, "-no-color", *arguments],
            cwd=self.folder,
            env=self._environment,
            input=stdin,
            capture_output=True,
            text=True,
            timeout=WAIT_TIMEOUT_S,
            check=False,
        )

    def __call__(self, command: str, *arguments: str) -> str:
        """Run a command, assert that it succeeds and return its stdout."""
        result = self.run(command, *arguments)
        assert result.returncode == 0, f"{command}: {result.stdout[-6000:]}{result.stderr}"
        return result.stdout

    def show_json(self, *plan: str) -> Any:
        """Return the parsed `show -json` output for a plan file or the state."""
        return json.loads(self("show", "-json", *plan))
