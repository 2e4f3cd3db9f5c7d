"""Tests that the wheel's SBOM is valid and matches its dependencies."""

from __future__ import annotations

import importlib.util
import json
import re
import subprocess
import sys
import tomllib
import zipfile
from importlib import metadata
from pathlib import Path
from typing import Any

import pytest
from base_only import installed_with

pytestmark = pytest.mark.long


ROOT = Path(__file__).parents[3]
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]


@pytest.fixture(scope="module")
def text(wheel: Path) -> str:
    with zipfile.ZipFile(wheel) as archive:
        [name] = [name for name in archive.namelist() if "/sboms/" in name]
        assert name == f"meshlab-{PROJECT['version']}.dist-info/sboms/meshlab.cdx.json"
        return archive.read(name).decode()


@pytest.fixture(scope="module")
def bill(text: str) -> dict[str, Any]:
    return json.loads(text)


@pytest.mark.nightly
def test_it_is_what_cyclonedx_1_6_allows(text: str) -> None:
    from cyclonedx.schema import SchemaVersion
    from cyclonedx.validation.json import JsonStrictValidator

    validator = JsonStrictValidator(SchemaVersion.V1_6)
    assert validator.validate_str(text) is None
    assert validator.validate_str(text.replace('"library"', '"shelf"')) is not None


def test_it_lists_what_is_installed_with_meshlab_and_its_extras_and_nothing_else(
    bill: dict[str, Any],
) -> None:
    """Installed metadata is an independent reference, since the SBOM is built from the lock files."""
    extras = set(PROJECT["optional-dependencies"]) - {"dev", "compare"}
    if importlib.util.find_spec("pyganak") is None:
        extras.remove("counting")
    listed = {component["name"]: component for component in bill["components"]}
    installed = installed_with(extras) - {"meshlab"}
    assert installed - set(listed) == set()
    conditional = {name for name, component in listed.items() if "meshlab:marker" in _properties(component)}
    assert set(listed) - installed <= conditional | ({"pyganak"} if "counting" not in extras else set())


def test_the_scope_tells_the_base_from_what_extras_add(bill: dict[str, Any]) -> None:
    required = {component["name"] for component in bill["components"] if component["scope"] == "required"}
    assert required == installed_with(set()) - {"meshlab"}
    assert all(
        ("meshlab:extra" in _properties(component)) == (component["scope"] == "optional")
        for component in bill["components"]
    )


def test_versions_and_hashes_are_those_of_the_locks(bill: dict[str, Any]) -> None:
    locked = (ROOT / "locks/run.txt").read_text() + (ROOT / "locks/counting.txt").read_text()
    for component in bill["components"]:
        assert re.search(
            rf"(?m)^{re.escape(component['name'])}=={re.escape(component['version'])} ", locked
        ), component["name"]
        [reference] = component["externalReferences"]
        assert reference["hashes"]
        assert all(entry["content"] in locked for entry in reference["hashes"])


def test_the_same_sources_give_the_same_bill(text: str) -> None:
    result = subprocess.run(
        [sys.executable, str(ROOT / "scripts/sbom.py")], check=True, capture_output=True, text=True
    )
    assert result.stdout == text


def test_the_wheel_holds_the_data_files_and_says_where_they_are_from(wheel: Path, unpacked: Path) -> None:
    def list_files(folder: Path) -> set[str]:
        return {path.relative_to(folder).as_posix() for path in folder.rglob("*") if path.is_file()}

    assert list_files(unpacked / "meshlab/data") == list_files(ROOT / "data")
    [dist_info] = unpacked.glob("meshlab-*.dist-info")
    assert {"LICENSE", "NOTICE"} <= {path.name for path in (dist_info / "licenses").iterdir()}
    result = subprocess.run(
        [sys.executable, "-c", "import meshlab.model.spec as s; print(s.data_file('reference.yaml'))"],
        env={"PYTHONPATH": str(unpacked)},
        cwd=unpacked,
        check=True,
        capture_output=True,
        text=True,
    )
    assert Path(result.stdout.strip()) == unpacked / "meshlab/data/reference.yaml"


@pytest.mark.nightly
def test_the_installed_packages_are_the_locked_ones(bill: dict[str, Any]) -> None:
    listed = {component["name"]: component["version"] for component in bill["components"]}
    installed = {name: metadata.version(name) for name in listed if name in installed_with(set())}
    assert installed == {name: listed[name] for name in installed}


def _properties(part: dict[str, Any]) -> set[str]:
    return {entry["name"] for entry in part.get("properties", [])}
