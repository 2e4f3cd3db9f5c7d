"""Install meshlab into fresh virtual environments and use it from an empty folder.

    python scripts/wheel_check.py [base live emulate lab dask counting git]

Each name but the last installs a wheel of the working tree, with that extra. ``git`` installs the last commit from a
local git URL, then adds an extra with the command that meshlab suggests. Dependencies come from the package index at
their latest versions, not from the lock files. The exit code is 1 if any check fails.
"""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
import venv
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
SPEC = "cluster.yaml"
INIT = ["meshlab", "init", "."]
NOTEBOOKS = sorted(file.name for file in (ROOT / "notebooks").glob("[0-9]*.ipynb"))
PYTHON = "python"
LIVE = "boto3, pysequoia, meshlab.live.talos.client, meshlab.live.omni.client, meshlab.live.vault"
# A bring-up does not deploy the starter's applications.
ONLY_APPLICATIONS_DRIFT = (
    f"import meshlab; live = meshlab.load({SPEC!r}).bind('embedded'); drift = live.drift(); "
    "assert set(drift.to_frame().index) == {application.name for application in live.applications}, drift"
)
SMOKE_COMMANDS: dict[str, list[list[str]]] = {
    "base": [
        ["meshlab", "review", "reference", "--fail-on", "never"],
        ["meshlab", "init", "imported", "--from", str(ROOT / "tests/data/design.md")],
        INIT,
        [PYTHON, "-c", f"import os; assert sorted(os.listdir('notebooks')) == {NOTEBOOKS}"],
        ["meshlab", "review", SPEC],
        ["meshlab", "simulate", SPEC, "--scenario", "lose-master", "--replicates", "5"],
        ["meshlab", "availability", SPEC],
    ],
    "live": [[PYTHON, "-c", f"import {LIVE}"]],
    "emulate": [
        INIT,
        ["meshlab", "emulate", "up", SPEC, "--omni", "--cluster"],
        ["meshlab", "emulate", "status"],
        [PYTHON, "-c", ONLY_APPLICATIONS_DRIFT],
        ["meshlab", "emulate", "down"],
    ],
    "lab": [
        [PYTHON, "-m", "jupyterlab", "--version"],
        [PYTHON, "-c", "import meshlab.views.panels.whatif, meshlab.views.panels.components.heartbeat"],
    ],
    "dask": [[PYTHON, "-c", "import distributed, meshlab.simulate.run.dask_jobs"]],
    "counting": [
        [
            PYTHON,
            "-c",
            "from meshlab.availability.exact import counting; assert counting.is_counter_installed()",
        ],
    ],
}
"""The commands that exercise each extra."""
SUGGESTED = "from meshlab.model.extras import install_command; import os; assert not os.system(install_command('dask'))"
CHECKS = {
    **SMOKE_COMMANDS,
    "lab": [*SMOKE_COMMANDS["lab"], INIT, ["jupyter", "execute", f"notebooks/{NOTEBOOKS[0]}"]],
    "git": [*SMOKE_COMMANDS["base"], [PYTHON, "-c", SUGGESTED], *SMOKE_COMMANDS["dask"]],
}
"""`SMOKE_COMMANDS`, which the test suite also runs, plus steps that are too slow for it or need the index."""


def run_check(extra: str, wheel: Path, scratch: Path) -> bool:
    """Install meshlab for one check and run its commands in an empty folder."""
    venv_dir = scratch / extra
    folder = scratch / f"{extra}-project"
    folder.mkdir()
    venv.create(venv_dir, with_pip=True)
    url = ROOT.as_uri().replace(
        "file://", "git+file://localhost", 1
    )  # pip 23 rejects a git URL without a host
    requirement = {"base": str(wheel), "git": f"meshlab @ {url}"}.get(extra, f"{wheel}[{extra}]")
    install = [
        PYTHON,
        "-m",
        "pip",
        "install",
        "--quiet",
        "--no-compile",
        "--disable-pip-version-check",
        requirement,
    ]
    for argv in [install, [PYTHON, "-m", "pip", "check"], *CHECKS[extra]]:
        environment = {key: value for key, value in os.environ.items() if key != "PYTHONPATH"}
        environment["MESHLAB_STATE"] = str(scratch / "state")
        environment["PATH"] = os.pathsep.join([str(venv_dir / "bin"), *os.get_exec_path()])
        command = [str(venv_dir / "bin" / argv[0]), *argv[1:]]
        result = subprocess.run(
            command, cwd=folder, env=environment, capture_output=True, text=True, check=False
        )
        if result.returncode != 0:
            print(
                f"{extra}: {' '.join(argv)} exited with {result.returncode}\n{result.stdout}{result.stderr}"
            )
            return False
    print(f"{extra}: passed", flush=True)
    return True


def main() -> int:
    """Build the wheel and run the selected checks."""
    check_names = sys.argv[1:] or list(CHECKS)
    if unknown_names := [name for name in check_names if name not in CHECKS]:
        sys.exit(f"unknown check {unknown_names[0]!r}; choose from {', '.join(CHECKS)}")
    with tempfile.TemporaryDirectory(prefix="meshlab-wheel-") as folder:
        scratch = Path(folder)
        build = [sys.executable, "-m", "hatchling", "build", "--target", "wheel", "--directory", folder]
        subprocess.run(build, cwd=ROOT, check=True, capture_output=True)
        [wheel] = scratch.glob("meshlab-*.whl")
        results = [run_check(extra, wheel, scratch) for extra in check_names]
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
