"""Generate the hash-pinned lock files in ``locks/`` that ``make`` installs.

    python scripts/lock.py              # keep every version that pyproject.toml still allows
    python scripts/lock.py --upgrade    # use the newest versions

Requires the package index, and uv, which ``make`` installs. Each file covers all of ``[tool.uv] environments``, and
itself enforces hashes and wheels, so ``pip install -r locks/run.txt`` needs no options.
"""

from __future__ import annotations

import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
import tomllib
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
LOCKS = ROOT / "locks"
PYTHON = (ROOT / ".python-version").read_text().strip()


@dataclass(frozen=True)
class LockFile:
    """The contents of one lock file."""

    name: str
    extras: tuple[str, ...]
    base: bool = True
    """Whether to include meshlab's required dependencies as well as the extras."""
    tools: tuple[str, ...] = ()
    """Installation tools that meshlab does not depend on."""


FILES = (
    LockFile("dev", ("dask", "dev")),
    # uv installs the other files. pip is the fallback.
    LockFile("installer", (), base=False, tools=("pip", "uv")),
    LockFile("run", ("live", "emulate", "lab", "dask")),
)
"""The later files take their versions from the first."""


def main() -> int:
    """Write every lock file."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--upgrade", action="store_true", help="upgrade to the newest versions")
    upgrade = parser.parse_args().upgrade
    search_path = os.pathsep.join([str(Path(sys.executable).parent), os.environ.get("PATH", os.defpath)])
    uv = shutil.which("uv", path=search_path)
    if uv is None:
        print("uv is required: pip install uv", file=sys.stderr)
        return 2
    LOCKS.mkdir(exist_ok=True)
    for lock in FILES:
        path = LOCKS / f"{lock.name}.txt"
        compile_into(path, lock, uv, upgrade=upgrade)
        path.write_text(tidy(path.read_text()))
        packages = re.findall(r"(?m)^[a-z]", path.read_text())
        print(f"{path.relative_to(ROOT)}: {len(packages)} packages")
    return 0


def read_requirements(lock: LockFile) -> list[str]:
    """Return the lock file's direct requirements from pyproject.toml."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    requirements = set(project["dependencies"]) if lock.base else set()
    pending_extras = list(lock.extras)
    while pending_extras:
        for requirement in project["optional-dependencies"][pending_extras.pop()]:
            if extras_match := re.fullmatch(r"meshlab\[(.*)\]", requirement):
                pending_extras += extras_match[1].split(",")
            else:
                requirements.add(requirement)
    requirements |= set(lock.tools)
    return sorted(requirements)


def compile_into(path: Path, lock: LockFile, uv: str, *, upgrade: bool) -> None:
    """Have uv resolve one file; versions already in it are kept unless they are to be upgraded."""
    command = [uv, "pip", "compile", "-", "--quiet", "--universal", "--python-version", PYTHON]
    command += ["--generate-hashes", "--no-header", "--fork-strategy", "fewest", "--output-file", str(path)]
    command += ["--upgrade"] if upgrade else []
    command += ["--only-binary", ":all:"]
    with tempfile.NamedTemporaryFile("w", suffix=".txt") as versions:
        if lock is not FILES[0]:
            versions.write(strip_options((LOCKS / "dev.txt").read_text()))
            versions.flush()
        command += ["--constraints", versions.name]
        subprocess.run(command, input="\n".join(read_requirements(lock)), text=True, cwd=ROOT, check=True)


def strip_options(text: str) -> str:
    """Remove top-level comments and pip options from a lock file."""
    return "\n".join(line for line in text.splitlines() if not line.startswith(("#", "--")))


def read_python_upper_bound() -> str:
    """Return the first Python version that ``[tool.uv]`` excludes, such as "3.15"."""
    [environment, *_] = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["uv"]["environments"]
    return environment.rpartition("< ")[2].strip("'")


def tidy(text: str) -> str:
    """Add the pip options header, and drop markers that match every supported platform."""
    upper_bound = read_python_upper_bound()
    universal_marker = (
        f"python_full_version < '{upper_bound}' and (sys_platform == 'darwin' or sys_platform == 'linux')"
    )
    text = text.replace(f" ; {universal_marker} \\", " \\")
    text = re.sub(r"(?m)^(    #.*) -r -$", r"\1 meshlab", text)
    text = re.sub(r"(?m)^(    #.*) -c \S+\.txt$", rf"\1 -c locks/{FILES[0].name}.txt", text)
    text = strip_options(text)
    header = ["# Written by scripts/lock.py; do not edit.", "--require-hashes", "--only-binary :all:"]
    return "\n".join([*header, text, ""])


if __name__ == "__main__":
    sys.exit(main())
