"""Tests that the lock files match pyproject.toml, and that the Makefile installs only locked packages."""

from __future__ import annotations

import base64
import hashlib
import os
import re
import shutil
import subprocess
import sys
import tomllib
import zipfile
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name
from uv import find_uv_bin

from support import needs

pytestmark = pytest.mark.long


ROOT = Path(__file__).parents[3]
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
LOCKS = {path.stem: path.read_text() for path in sorted((ROOT / "locks").glob("*.txt"))}
EXTRAS = {
    "dev": ["live", "emulate", "lab", "dask", "dev"],
    "run": ["live", "emulate", "lab", "dask"],
    "installer": [],
}


def list_requirements(name: str) -> list[Requirement]:
    """Return the requirements that a lock file must satisfy."""
    base = PROJECT["dependencies"] if name in ("dev", "run") else []
    extras = [entry for extra in EXTRAS[name] for entry in PROJECT["optional-dependencies"][extra]]
    return [Requirement(entry) for entry in (*base, *extras) if not entry.startswith("meshlab[")]


def parse_versions(name: str) -> dict[str, set[str]]:
    """The versions of each package in a lock file."""
    pinned: dict[str, set[str]] = {}
    for package, version in re.findall(r"(?m)^([\w.-]+)==(\S+)", LOCKS[name]):
        pinned.setdefault(canonicalize_name(package), set()).add(version)
    return pinned


def test_every_extra_has_lock_file() -> None:
    assert set(LOCKS) == set(EXTRAS)
    assert {extra for extras in EXTRAS.values() for extra in extras} == set(PROJECT["optional-dependencies"])


@pytest.mark.parametrize("name", sorted(EXTRAS))
def test_locked_versions_satisfy_requirements(name: str) -> None:
    locked = parse_versions(name)
    for requirement in list_requirements(name):
        pinned = locked.get(canonicalize_name(requirement.name), set())
        assert pinned, f"{requirement} is not in locks/{name}.txt: make lock"
        assert all(requirement.specifier.contains(version) for version in pinned), (requirement, pinned)


@pytest.mark.parametrize("name", sorted(EXTRAS))
def test_lock_requires_hashed_wheels_without_index(name: str) -> None:
    lines = LOCKS[name].splitlines()
    assert {"--require-hashes", "--only-binary :all:"} <= set(lines)
    assert not any(line.startswith("--no-binary") for line in lines)
    assert "://" not in LOCKS[name]
    packages = re.split(r"(?m)^(?=[a-zA-Z])", LOCKS[name])[1:]
    assert packages
    assert all("--hash=sha256:" in package for package in packages)


def test_no_two_files_lock_different_versions() -> None:
    for name in ("run", "installer"):
        for package, pinned in parse_versions(name).items():
            assert pinned == parse_versions("dev").get(package, pinned), package
    assert set(parse_versions("run")) <= set(parse_versions("dev"))


def test_build_dependencies_are_locked() -> None:
    build = tomllib.loads((ROOT / "pyproject.toml").read_text())["build-system"]["requires"]
    for requirement in map(Requirement, build):
        [version] = parse_versions("dev")[canonicalize_name(requirement.name)]
        assert requirement.specifier.contains(version)
    assert "editables" in parse_versions("dev")


# The remaining tests run the Makefile on a sample project with one generated wheel.

BACKEND = """
import base64, hashlib, pathlib, zipfile


def build_editable(wheel_directory, config_settings=None, metadata_directory=None):
    home, name = "small-1.dist-info", "small-1-py3-none-any.whl"
    files = {
        "small.pth": str(pathlib.Path.cwd()),
        home + "/METADATA": "Metadata-Version: 2.1\\nName: small\\nVersion: 1\\n",
        home + "/WHEEL": "Wheel-Version: 1.0\\nGenerator: small\\nRoot-Is-Purelib: true\\nTag: py3-none-any\\n",
    }
    with zipfile.ZipFile(pathlib.Path(wheel_directory) / name, "w") as wheel:
        for path, text in files.items():
            wheel.writestr(path, text)
        wheel.writestr(home + "/RECORD", "".join(f"{path},,\\n" for path in [*files, home + "/RECORD"]))
    return name
"""


def write_wheel(folder: Path, name: str, code: str) -> str:
    """Write a single-module wheel and return its SHA-256."""
    dist_info = f"{name}-1.dist-info"
    files = {
        f"{name}.py": code,
        f"{dist_info}/METADATA": f"Metadata-Version: 2.1\nName: {name}\nVersion: 1\n",
        f"{dist_info}/WHEEL": "Wheel-Version: 1.0\nGenerator: test\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
    }
    path = folder / f"{name}-1-py3-none-any.whl"
    with zipfile.ZipFile(path, "w") as wheel:
        for member, text in files.items():
            wheel.writestr(member, text)
        rows = [
            f"{member},{_format_record_hash(text)},{len(text.encode())}" for member, text in files.items()
        ]
        wheel.writestr(f"{dist_info}/RECORD", "\n".join([*rows, f"{dist_info}/RECORD,,", ""]))
    return hashlib.sha256(path.read_bytes()).hexdigest()


def _format_record_hash(text: str) -> str:
    digest = hashlib.sha256(text.encode()).digest()
    return "sha256=" + base64.urlsafe_b64encode(digest).rstrip(b"=").decode()


class SampleProject:
    """A minimal project that uses meshlab's Makefile."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.wheels = folder / "wheels"
        self.wheels.mkdir()
        self.hashes = {"backend": write_wheel(self.wheels, "backend", BACKEND)}
        shutil.copy(ROOT / "Makefile", folder / "Makefile")
        (folder / "pyproject.toml").write_text(
            '[build-system]\nrequires = ["backend"]\nbuild-backend = "backend"\n'
            '[project]\nname = "small"\nversion = "1"\n'
        )
        (folder / "locks").mkdir()
        self.lock("dev", "backend")
        self.lock("installer")

    def lock(self, file: str, *packages: str, **altered: str) -> None:
        """Write a lock file with meshlab's pip options. ``altered`` overrides hashes by package."""
        head = "".join(f"{line}\n" for line in LOCKS[file].splitlines() if line.startswith("--"))
        rows = [f"{name}==1 --hash=sha256:{altered.get(name, self.hashes[name])}\n" for name in packages]
        (self.folder / "locks" / f"{file}.txt").write_text(head + "".join(rows))

    def install(self) -> subprocess.CompletedProcess[str]:
        """Run the rule that every target of the Makefile needs first."""
        environment = {key: value for key, value in os.environ.items() if not key.startswith(("PIP_", "UV_"))}
        environment |= {"PIP_NO_INDEX": "1", "PIP_FIND_LINKS": str(self.wheels), "PIP_NO_CACHE_DIR": "1"}
        environment |= {"UV_OFFLINE": "1", "UV_FIND_LINKS": str(self.wheels), "UV_NO_CACHE": "1"}
        return subprocess.run(
            ["make", f"PYTHON={sys.executable}", ".venv/.ready"],
            cwd=self.folder,
            env=environment,
            capture_output=True,
            text=True,
            check=False,
        )

    def has_module(self, module: str) -> bool:
        python = self.folder / ".venv/bin/python"
        code = f"import importlib.util as u, sys; sys.exit(u.find_spec({module!r}) is None)"
        return subprocess.run([python, "-c", code], cwd=self.folder.parent, check=False).returncode == 0

    def read_installer(self, package: str) -> str:
        [record] = self.folder.glob(f".venv/lib/*/site-packages/{package}-1.dist-info/INSTALLER")
        return record.read_text().strip()

    @property
    def ready(self) -> bool:
        return (self.folder / ".venv/.ready").exists()


@pytest.fixture(scope="module")
def empty_venv(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A template virtual environment that contains only pip."""
    folder = tmp_path_factory.mktemp("empty") / ".venv"
    subprocess.run([sys.executable, "-m", "venv", str(folder)], check=True)
    return folder


@pytest.fixture
def project(tmp_path: Path, empty_venv: Path) -> SampleProject:
    if shutil.which("make") is None:
        needs.skip("make")
    folder = tmp_path / "small"
    folder.mkdir()
    shutil.copytree(empty_venv, folder / ".venv", symlinks=True)
    (folder / ".venv/bin/uv").symlink_to(find_uv_bin())
    return SampleProject(folder)


@pytest.mark.parametrize("installer", ["uv", "pip"])
def test_locked_packages_are_installed(project: SampleProject, installer: str) -> None:
    if installer == "pip":
        (project.folder / ".venv/bin/uv").unlink()
    result = project.install()
    assert result.returncode == 0, result.stdout + result.stderr
    assert project.ready
    assert project.has_module("backend")
    assert project.read_installer("backend") == installer


def test_one_altered_hash_stops_the_install(project: SampleProject) -> None:
    """uv rejects the wheel, and so does the fallback."""
    wrong = ("0" if project.hashes["backend"][0] != "0" else "1") + project.hashes["backend"][1:]
    project.lock("dev", "backend", backend=wrong)
    result = project.install()
    assert result.returncode != 0
    assert "Hash mismatch" in (project.folder / ".venv/uv.log").read_text()
    assert "DO NOT MATCH THE HASHES" in result.stderr
    assert not project.ready
    assert not project.has_module("backend")


def test_a_package_without_a_hash_is_refused(project: SampleProject) -> None:
    project.lock("dev")
    with (project.folder / "locks/dev.txt").open("a") as lock:
        lock.write("backend==1\n")
    result = project.install()
    assert result.returncode != 0
    assert "hash" in result.stderr.lower()
    assert not project.has_module("backend")
