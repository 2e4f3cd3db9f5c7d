"""Hatch build hook that adds a CycloneDX 1.6 software bill of materials (SBOM) to the wheel.

    python scripts/sbom.py        # print it

The SBOM lists the runtime dependencies in ``locks/`` and ``pyproject.toml``. ``scope`` is "required" for base
dependencies and "optional" for extras, which ``meshlab:extra`` names. It is stored as
``*.dist-info/sboms/meshlab.cdx.json`` (PEP 770). This file may import only build dependencies.
"""

from __future__ import annotations

import json
import re
import shutil
import tempfile
import tomllib
import uuid
from collections.abc import Iterable
from pathlib import Path
from typing import Any, NamedTuple

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

ROOT = Path(__file__).resolve().parent.parent
DEVELOPMENT_EXTRAS = frozenset({"dev"})
SBOM_FILENAME = "meshlab.cdx.json"

_PIN_PATTERN = re.compile(r"^(?P<name>[\w.-]+)==(?P<version>\S+)(?: ; (?P<marker>.*?))? \\$")
_REQUIREMENT_PATTERN = re.compile(r"^(?P<name>[\w.-]+)(?:\[(?P<extras>[^\]]*)\])?")


class LockedPackage(NamedTuple):
    """A lock file entry. `via` names the packages that depend on it."""

    name: str
    version: str
    marker: str
    hashes: tuple[str, ...]
    via: frozenset[str]

    @property
    def purl(self) -> str:
        return f"pkg:pypi/{self.name}@{self.version}"


def normalize_name(name: str) -> str:
    return re.sub(r"[-_.]+", "-", name).lower()


def parse_lock(text: str) -> list[LockedPackage]:
    packages = []
    for block in re.split(r"(?m)^(?=[a-zA-Z])", text):
        head, *rest = block.splitlines() or [""]
        if match := _PIN_PATTERN.match(head):
            hashes = tuple(re.findall(r"--hash=sha256:([0-9a-f]{64})", block))
            via = re.findall(r"#\s+(?:via )?([\w.-]+)$", "\n".join(rest), re.M)
            packages.append(
                LockedPackage(
                    normalize_name(match["name"]),
                    match["version"],
                    match["marker"] or "",
                    hashes,
                    frozenset(normalize_name(v) for v in via) - {"via"},
                )
            )
    return packages


def find_requirements(project: dict[str, Any], extra: str | None) -> set[str]:
    """Return the direct dependencies of the base (``None``) or of an extra and the extras it includes."""
    direct = project["dependencies"] if extra is None else project["optional-dependencies"][extra]
    names: set[str] = set()
    for requirement in direct:
        match = _REQUIREMENT_PATTERN.match(requirement)
        if match is None:
            raise ValueError(f"pyproject.toml: {requirement!r} names no package")
        if match["name"] == project["name"]:
            names.update(
                *(find_requirements(project, included) for included in (match["extras"] or "").split(","))
            )
        else:
            names.add(normalize_name(match["name"]))
    return names


def resolve_dependencies(roots: Iterable[str], locked: Iterable[LockedPackage]) -> set[str]:
    """Return the locked packages among `roots` and their transitive dependencies."""
    locked = list(locked)
    reached = set()
    pending = list(roots)
    while pending:
        name = pending.pop()
        if name not in reached:
            reached.add(name)
            pending += [pin.name for pin in locked if name in pin.via]
    return reached & {pin.name for pin in locked}


def build_sbom(root: Path = ROOT) -> dict[str, Any]:
    """Return the CycloneDX document. The output is reproducible."""
    project = tomllib.loads((root / "pyproject.toml").read_text())["project"]
    packages_by_purl = {pin.purl: pin for pin in parse_lock((root / "locks/run.txt").read_text())}
    extras = sorted(set(project["optional-dependencies"]) - DEVELOPMENT_EXTRAS)
    base = resolve_dependencies(find_requirements(project, None), packages_by_purl.values())
    packages_by_extra = {
        extra: resolve_dependencies(find_requirements(project, extra), packages_by_purl.values())
        for extra in extras
    }
    runtime_packages = [
        pin for pin in packages_by_purl.values() if pin.name in base.union(*packages_by_extra.values())
    ]
    runtime_packages.sort(key=lambda pin: pin.purl)
    project_purl = f"pkg:pypi/{project['name']}@{project['version']}"
    direct_names = find_requirements(project, None).union(
        *(find_requirements(project, extra) for extra in extras)
    )
    dependencies = [
        {"ref": project_purl, "dependsOn": [pin.purl for pin in runtime_packages if pin.name in direct_names]}
    ]
    dependencies += [
        {"ref": pin.purl, "dependsOn": [other.purl for other in runtime_packages if pin.name in other.via]}
        for pin in runtime_packages
    ]
    sbom = {
        "$schema": "http://cyclonedx.org/schema/bom-1.6.schema.json",
        "bomFormat": "CycloneDX",
        "specVersion": "1.6",
        "version": 1,
        "metadata": {
            "component": {
                "type": "library",
                "bom-ref": project_purl,
                "name": project["name"],
                "version": project["version"],
                "purl": project_purl,
                "licenses": [{"license": {"id": project["license"]}}],
            }
        },
        "components": [build_component(pin, base, packages_by_extra) for pin in runtime_packages],
        "dependencies": dependencies,
    }
    digest = uuid.uuid5(uuid.NAMESPACE_URL, json.dumps(sbom, sort_keys=True))
    return {**sbom, "serialNumber": f"urn:uuid:{digest}"}


def build_component(
    pin: LockedPackage, base: set[str], packages_by_extra: dict[str, set[str]]
) -> dict[str, Any]:
    """Return a package's SBOM entry, with its wheel hashes for all platforms."""
    extras = (
        [] if pin.name in base else [extra for extra, names in packages_by_extra.items() if pin.name in names]
    )
    properties = [{"name": "meshlab:extra", "value": extra} for extra in extras]
    properties += [{"name": "meshlab:marker", "value": pin.marker}] if pin.marker else []
    wheels = [{"alg": "SHA-256", "content": digest} for digest in pin.hashes]
    entry: dict[str, Any] = {
        "type": "library",
        "bom-ref": pin.purl,
        "name": pin.name,
        "version": pin.version,
        "scope": "optional" if extras else "required",
        "purl": pin.purl,
        "externalReferences": [{"type": "distribution", "url": pin.purl, "hashes": wheels}],
    }
    return {**entry, "properties": properties} if properties else entry


class SbomBuildHook(BuildHookInterface):
    """Writes the SBOM to a temporary folder and registers it with the wheel build."""

    PLUGIN_NAME = "custom"

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        self._folder = Path(tempfile.mkdtemp(prefix="meshlab-bill-"))
        (self._folder / SBOM_FILENAME).write_text(json.dumps(build_sbom(Path(self.root)), indent=1) + "\n")
        build_data["sbom_files"].append(str(self._folder / SBOM_FILENAME))

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        shutil.rmtree(self._folder)


if __name__ == "__main__":
    print(json.dumps(build_sbom(), indent=1))
