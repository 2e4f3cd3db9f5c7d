"""Find the Python that runs a solver whose package has no wheel for the version that meshlab needs.

Such a solver is installed in a second virtual environment, in the folder ``solvers`` of meshlab's own.
"""

from __future__ import annotations

import importlib.util
import shlex
import sys
from pathlib import Path

SOLVER_VENV = Path(sys.prefix) / "solvers"


def find_solver_python(module: str) -> str | None:
    """Return an interpreter that has this top-level module, or None if it is not installed."""
    if importlib.util.find_spec(module) is not None:
        return sys.executable
    python = SOLVER_VENV / "bin" / "python"
    if python.exists() and any(SOLVER_VENV.glob(f"lib/*/site-packages/{module}-*.dist-info")):
        return str(python)
    return None


def format_install_command(package: str) -> str:
    """Return the shell command that installs a package into the solvers' virtual environment."""
    create = ["python3.13", "-m", "venv", "--clear", str(SOLVER_VENV)]
    install = [str(SOLVER_VENV / "bin" / "pip"), "install", package]
    return f"{shlex.join(create)} && {shlex.join(install)}"
