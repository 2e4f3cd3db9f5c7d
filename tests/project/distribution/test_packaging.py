"""Checks on packaging, environment.yml, layering and import-time dependencies."""

from __future__ import annotations

import re
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from support import needs

ROOT = Path(__file__).parents[3]
PYPROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())


def test_environment_yml_uses_lock_file() -> None:
    from ruamel.yaml import YAML

    environment = YAML(typ="safe").load((ROOT / "environment.yml").read_text())
    [pip] = [item["pip"] for item in environment["dependencies"] if isinstance(item, dict)]
    assert pip == ["-r locks/dev.txt"]
    assert f"python{PYPROJECT['project']['requires-python']},<3.15" in environment["dependencies"]


def test_data_files_have_documented_source() -> None:
    page = (ROOT / "data/README.md").read_text()
    patterns = [
        name for row in re.findall(r"(?m)^\| (`[^|]*) \|", page) for name in re.findall(r"`([^`]*)`", row)
    ]
    for folder in ("data", "src/meshlab"):
        for path in (ROOT / folder).rglob("*"):
            relative = path.relative_to(ROOT / folder)
            if path.is_file() and path.suffix != ".py" and "__pycache__" not in path.parts:
                assert any(relative.match(name) for name in patterns), (
                    f"{relative} has no row in data/README.md"
                )


def test_documented_output_files_are_gitignored() -> None:
    """Kubeconfigs contain admin credentials and incidents contain logs, so neither may be committed."""
    pages = [ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md"))]
    outputs = {
        name
        for page in pages
        for name in re.findall(
            r"meshlab [^\n`]*?(?:-o|--output|--report|>) +([a-z][\w./-]*)", page.read_text()
        )
    }
    assert {"kubeconfig", "night", "report.html", "plan.html", "run.json"} <= outputs
    written = sorted(name.rstrip("/") for name in outputs if not name.startswith("data/"))
    result = subprocess.run(
        [
            "git",
            "check-ignore",
            "--no-index",
            *written,
            *(f"{name}/x" for name in written if "." not in name),
        ],
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=False,
    )
    if result.returncode == 128:
        needs.skip("a git checkout")
    assert set(written) <= {line.removesuffix("/x") for line in result.stdout.split()}


def test_child_processes_use_safe_path() -> None:
    """Without ``-P``, ``python -m`` imports from the working directory, which may be untrusted."""
    sources = {path: path.read_text() for path in (ROOT / "src").rglob("*.py")}
    starts = [
        (path.name, words)
        for path, text in sources.items()
        for words in re.findall(r'sys\.executable,((?:\s*"-\w",)*\s*"-m",\s*(?:"meshlab|\w))', text)
    ]
    assert len(starts) >= 7
    assert [name for name, words in starts if '"-P",' not in words] == []


def test_main_make_targets_exist() -> None:
    text = (ROOT / "Makefile").read_text()
    assert {"demo", "test", "lab", "bench", "lint"} <= set(re.findall(r"^(\w+):", text, re.M))


@pytest.mark.parametrize(
    "module", ["numba", "grpc", "boto3", "kubernetes", "pandas", "matplotlib", "scipy", "aiohttp"]
)
def test_import_does_not_load_heavy_module(module: str) -> None:
    code = f"import meshlab, sys; sys.exit({module!r} in sys.modules)"
    assert subprocess.run([sys.executable, "-c", code], check=False).returncode == 0
