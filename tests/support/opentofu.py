"""OpenTofu, or Terraform, at work in a folder of a test: with the real provider for AWS, and without a registry."""

from __future__ import annotations

import json
import os
import subprocess
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from support.clock import PATIENCE_S
from support.needs import lacking, vendor

if TYPE_CHECKING:
    from meshlab.emulate.aws.cloud import AwsCloud

TOFU = vendor("tofu") or vendor("terraform")
PROVIDER = os.environ.get("MESHLAB_AWS_PROVIDER")
needs_tofu = pytest.mark.skipif(TOFU is None, reason=lacking("OpenTofu"))
needs_provider = pytest.mark.skipif(not PROVIDER, reason=lacking("the provider for AWS"))


class Tofu:
    """The program in one folder, signed in to an emulated cloud where one is given."""

    def __init__(self, folder: Path, cloud: AwsCloud | None = None, **variables: str) -> None:
        self.folder = folder
        folder.mkdir(exist_ok=True)
        # No `init`, and the provider's more than a gigabyte is not hashed by every command.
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

    def run(self, command: str, *more: str, told: str = "") -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [str(TOFU), command, "-no-color", *more],
            cwd=self.folder,
            env=self._environment,
            input=told,
            capture_output=True,
            text=True,
            timeout=PATIENCE_S,
            check=False,
        )

    def __call__(self, command: str, *more: str) -> str:
        """Gives what it prints; fails where it fails."""
        done = self.run(command, *more)
        assert done.returncode == 0, f"{command}: {done.stdout[-6000:]}{done.stderr}"
        return done.stdout

    def shown(self, *plan: str) -> Any:
        """Gives a plan, or the state, as `show -json` has it."""
        return json.loads(self("show", "-json", *plan))
