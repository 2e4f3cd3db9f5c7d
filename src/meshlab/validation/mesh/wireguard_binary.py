"""Find the program that runs WireGuard peer pairs, or build it from the bundled Go source."""

import os
import shutil
import subprocess
from hashlib import blake2b
from pathlib import Path

from meshlab.base.environment.user_cache import get_user_cache_dir
from meshlab.validation.experiment import CannotValidate

SOURCE_DIR = Path(__file__).parent / "wireguard"
BINARY_NAME = "meshlab-wireguard-pairs"
GO_MODULE = "golang.zx2c4.com/wireguard"

MISSING_GO_MESSAGE = (
    f"mesh validation needs WireGuard, but neither go nor {BINARY_NAME}"
    f" is on PATH. Install Go 1.27 or later (conda install "
    "-c conda-forge go; brew install go) and rerun to build the userspace wireguard-go once. "
    f"Or build it elsewhere (go build -o {BINARY_NAME} . in"
    f" meshlab/validation/mesh/wireguard) and put it on PATH. No root "
    "access or network device is needed"
)


def _hash_sources() -> str:
    digest = blake2b(digest_size=6)
    for name in sorted(("go.mod", "go.sum", "link.go", "pairs.go")):
        digest.update((SOURCE_DIR / name).read_bytes())
    return digest.hexdigest()


def ensure_wireguard_binary() -> Path:
    """Return the program's path. Building it takes about 30 s, once per version of the source.

    Raises
    ------
    CannotValidate
        Neither the program nor Go is installed, or the build fails.
    """
    installed_path = shutil.which(BINARY_NAME)
    if installed_path is not None:
        return Path(installed_path)
    cached_path = get_user_cache_dir() / f"wireguard-pairs-{_hash_sources()}"
    if cached_path.is_file():
        return cached_path
    go = shutil.which("go")
    if go is None:
        raise CannotValidate(MISSING_GO_MESSAGE)
    cached_path.parent.mkdir(parents=True, exist_ok=True)
    temporary_path = cached_path.with_suffix(f".{os.getpid()}")
    result = subprocess.run(
        [go, "build", "-o", str(temporary_path), "."],
        cwd=SOURCE_DIR,
        capture_output=True,
        text=True,
        check=False,
    )
    if result.returncode != 0:
        raise CannotValidate(
            f"mesh: wireguard-go could not be built with {go}: {result.stderr.strip()[-400:]}; the build needs Go 1.27 "
            "or later and, the first time, network access (GOPROXY)"
        )
    temporary_path.replace(cached_path)  # Atomic, so concurrent builds are safe.
    return cached_path


def read_wireguard_version() -> str:
    """Return the wireguard-go version in ``go.mod``."""
    for line in (SOURCE_DIR / "go.mod").read_text().splitlines():
        words = line.split()
        if GO_MODULE in words:
            return words[words.index(GO_MODULE) + 1].lstrip("v")
    raise CannotValidate(f"mesh: {SOURCE_DIR / 'go.mod'} does not name {GO_MODULE}")
