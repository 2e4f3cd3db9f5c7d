"""Install conda-forge's kubectl beside this Python, where the tests look for it. It needs no conda."""

from __future__ import annotations

import argparse
import asyncio
import shutil
import sys
import tempfile
from pathlib import Path

PACKAGE = "kubernetes-client=1.34.3"


async def install_package(prefix: Path) -> None:
    """Install the package and its dependencies into a new conda environment."""
    import rattler

    records = await rattler.solve(
        ["conda-forge"], [PACKAGE], virtual_packages=rattler.VirtualPackage.detect()
    )
    await rattler.install(records, prefix, show_progress=False)


def main() -> None:
    """Copy the program, which needs no other file of its environment."""
    argparse.ArgumentParser(description=__doc__).parse_args()
    target = Path(sys.executable).with_name("kubectl")
    with tempfile.TemporaryDirectory() as prefix:
        asyncio.run(install_package(Path(prefix)))
        target.unlink(missing_ok=True)  # An older one may be a hard link into uv's cache.
        shutil.copy(Path(prefix) / "bin" / "kubectl", target)


if __name__ == "__main__":
    main()
