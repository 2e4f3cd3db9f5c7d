"""Tests that the wheel's SBOM is valid and matches its dependencies."""

from __future__ import annotations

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
from base_only import resolve_distributions

pytestmark = pytest.mark.long


ROOT = Path(__file__).parents[3]
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]


@pytest.fixture(scope="module")
def sbom_text(wheel: Path) -> str:
    with zipfile.ZipFile(wheel) as archive:
        [name] = [name for name in archive.namelist() if "/sboms/" in name]
        assert name == f"meshlab-{PROJECT['version']}.dist-info/sboms/meshlab.cdx.json"
        return archive.read(name).decode()


@pytest.fixture(scope="module")
def sbom(sbom_text: str) -> dict[str, Any]:
    return json.loads(sbom_text)


def test_sbom_is_valid_cyclonedx(sbom_text: str) -> None:
    from cyclonedx.schema import SchemaVersion
    from cyclonedx.validation.json import JsonStrictValidator

    validator = JsonStrictValidator(SchemaVersion.V1_6)
    assert validator.validate_str(sbom_text) is None
    assert validator.validate_str(sbom_text.replace('"library"', '"shelf"')) is not None


def test_sbom_matches_installed_dependencies(
    sbom: dict[str, Any],
) -> None:
    """Installed metadata is an independent reference, since the SBOM is built from the lock files."""
    extras = set(PROJECT["optional-dependencies"]) - {"dev"}
    listed = {component["name"]: component for component in sbom["components"]}
    installed = resolve_distributions(extras) - {"meshlab"}
    assert installed - set(listed) == set()
    conditional = {
        name for name, component in listed.items() if "meshlab:marker" in _get_property_names(component)
    }
    assert set(listed) - installed <= conditional


def test_scope_separates_base_from_extras(sbom: dict[str, Any]) -> None:
    required = {component["name"] for component in sbom["components"] if component["scope"] == "required"}
    assert required == resolve_distributions(set()) - {"meshlab"}
    assert all(
        ("meshlab:extra" in _get_property_names(component)) == (component["scope"] == "optional")
        for component in sbom["components"]
    )


def test_versions_and_hashes_match_locks(sbom: dict[str, Any]) -> None:
    locked = (ROOT / "locks/run.txt").read_text()
    for component in sbom["components"]:
        assert re.search(
            rf"(?m)^{re.escape(component['name'])}=={re.escape(component['version'])} ", locked
        ), component["name"]
        [reference] = component["externalReferences"]
        assert reference["hashes"]
        assert all(entry["content"] in locked for entry in reference["hashes"])


def test_sbom_is_reproducible(sbom_text: str) -> None:
    result = subprocess.run(
        [sys.executable, str(ROOT / "scripts/sbom.py")], check=True, capture_output=True, text=True
    )
    assert result.stdout == sbom_text


def test_wheel_contains_data_and_licenses(wheel: Path, unpacked_wheel: Path) -> None:
    def list_files(folder: Path) -> set[str]:
        return {path.relative_to(folder).as_posix() for path in folder.rglob("*") if path.is_file()}

    for folder in ("data", "pods"):
        assert list_files(unpacked_wheel / "meshlab" / folder) == list_files(ROOT / folder)
    [dist_info] = unpacked_wheel.glob("meshlab-*.dist-info")
    assert {"LICENSE", "NOTICE"} <= {path.name for path in (dist_info / "licenses").iterdir()}
    result = subprocess.run(
        [sys.executable, "-c", "import meshlab.model.spec as s; print(s.data_file('reference.yaml'))"],
        env={"PYTHONPATH": str(unpacked_wheel)},
        cwd=unpacked_wheel,
        check=True,
        capture_output=True,
        text=True,
    )
    assert Path(result.stdout.strip()) == unpacked_wheel / "meshlab/data/reference.yaml"


@pytest.mark.nightly
def test_installed_versions_match_locks(sbom: dict[str, Any]) -> None:
    listed = {component["name"]: component["version"] for component in sbom["components"]}
    installed = {name: metadata.version(name) for name in listed if name in resolve_distributions(set())}
    assert installed == {name: listed[name] for name in installed}


def _get_property_names(component: dict[str, Any]) -> set[str]:
    return {entry["name"] for entry in component.get("properties", [])}
