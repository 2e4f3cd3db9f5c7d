"""References to the manual open from an installed wheel."""

import os
import re
import subprocess
import sys
from pathlib import Path

from meshlab.base.environment.manual import read_manual, resolve_references
from meshlab.views.links import link_manual


def test_a_reference_outside_a_project_is_the_installed_page(unpacked_wheel, tmp_path):
    code = "from meshlab.views.terminal import format_for_terminal as f; print(f('docs/reference/spec.md'))"
    environment = os.environ | {"PYTHONPATH": str(unpacked_wheel)}
    output = subprocess.check_output([sys.executable, "-c", code], cwd=tmp_path, env=environment, text=True)
    page = Path(output.strip())
    assert page.is_file() and page.is_relative_to(unpacked_wheel)


def test_every_link_of_the_copied_manual_opens(unpacked_wheel, tmp_path):
    environment = os.environ | {"PYTHONPATH": str(unpacked_wheel)}
    subprocess.run([sys.executable, "-m", "meshlab", "init", "."], cwd=tmp_path, env=environment, check=True)
    targets = [
        page.parent / link
        for page in (tmp_path / "docs").rglob("*.md")
        for link in re.findall(r"\]\(([^:#)\s]+)[#)]", page.read_text(encoding="utf-8"))
    ]
    assert {".png", ".svg", ".html", ".json"} <= {target.suffix for target in targets}
    assert [target for target in targets if not target.exists()] == []


def test_a_notebook_links_the_copy_in_its_project(tmp_path, monkeypatch):
    for folder in ("docs", "notebooks"):
        (tmp_path / folder).mkdir()
    (tmp_path / "docs/chains.md").write_bytes(read_manual()["docs/chains.md"])
    monkeypatch.chdir(tmp_path / "notebooks")
    assert 'href="../docs/chains.md#rollouts"' in link_manual("see docs/chains.md#rollouts.")
    others = "https://example.com/docs/chains.md docs/mine.md"
    assert resolve_references(f"docs/chains.md {others}") == f"../docs/chains.md {others}"
