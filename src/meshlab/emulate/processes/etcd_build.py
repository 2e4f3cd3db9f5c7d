"""Build a current etcd from source and keep it in the user's cache directory.

``etcd_module`` pins the version and checksum of every dependency (go.mod, go.sum), so the build matches the
tested one. ``go install`` cannot be used, because etcd's module has replace directives.
"""

import os
import re
import shutil
import subprocess
from functools import cache
from pathlib import Path

from meshlab.base.environment.user_cache import get_user_cache_dir
from meshlab.base.errors import LiveError, MeshlabError

GO_MODULE_DIR = Path(__file__).parent / "etcd_module"
PACKAGE = "go.etcd.io/etcd/server/v3"
_TIMEOUT_S = 1800.0


class GoNotFoundError(MeshlabError):
    """Go is required to build etcd, but is not installed."""


@cache
def version() -> str:
    """Return the pinned etcd version."""
    match = re.search(
        rf"^\s*(?:require )?{re.escape(PACKAGE)} v(\S+)", (GO_MODULE_DIR / "go.mod").read_text(), re.M
    )
    assert match is not None, f"{GO_MODULE_DIR / 'go.mod'} does not name {PACKAGE}"
    return match[1]


def get_binary_path() -> Path:
    """Return the cached binary's path, which may not exist yet."""
    return get_user_cache_dir() / f"etcd-{version()}" / "etcd"


def build() -> Path:
    """Return the etcd binary, building it first if necessary (about 90 CPU seconds).

    Raises
    ------
    GoNotFoundError
        Go is not on PATH.
    LiveError
        The build failed. The message includes the tail of Go's output.
    """
    binary = get_binary_path()
    if binary.is_file():
        return binary
    go = shutil.which("go")
    if go is None:
        raise GoNotFoundError(
            f"building etcd {version()} needs Go, which is not on PATH: install it (conda install -c conda-forge go; "
            "brew install go; https://go.dev/dl), or put etcd 3.5.3 or later on PATH"
        )
    binary.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    temporary = binary.with_name(f"etcd.{os.getpid()}")
    argv = [go, "build", "-trimpath", "-mod=readonly", "-buildvcs=false", "-o", str(temporary), PACKAGE]
    environment = {**os.environ, "GOFLAGS": "", "GOWORK": "off"}
    try:
        result = subprocess.run(
            argv,
            cwd=GO_MODULE_DIR,
            env=environment,
            capture_output=True,
            text=True,
            timeout=_TIMEOUT_S,
            check=False,
        )
        if result.returncode != 0:
            raise LiveError(
                f"etcd {version()} could not be built with {go}: {result.stderr.strip()[-600:]}; the build needs Go "
                f"{_read_required_go_version()} or later and, the first time, network access (GOPROXY)"
            )
        temporary.replace(binary)  # Atomic, so concurrent builds cannot leave a partial file.
    except subprocess.TimeoutExpired:
        raise LiveError(f"building etcd {version()} took longer than {_TIMEOUT_S / 60:g} minutes") from None
    finally:
        temporary.unlink(missing_ok=True)
    return binary


def _read_required_go_version() -> str:
    match = re.search(r"^go (\S+)", (GO_MODULE_DIR / "go.mod").read_text(), re.M)
    return match[1] if match else "a current version"
