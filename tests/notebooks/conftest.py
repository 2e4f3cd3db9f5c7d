"""Fixtures for notebook tests: a JupyterLab server, a browser and the notebook build script."""

from __future__ import annotations

import importlib.util
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType

import pytest
from notebook_lab import JupyterLabServer, find_chromium

from meshlab.api.scaffold import init_project
from support import needs

ROOT = Path(__file__).resolve().parents[2]


@pytest.fixture(scope="session")
def script() -> ModuleType:
    spec = importlib.util.spec_from_file_location("notebooks_script", ROOT / "scripts" / "notebooks.py")
    assert spec and spec.loader
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


@pytest.fixture(scope="session")
def browser() -> str:
    needs.package("playwright", "playwright")
    executable = find_chromium()
    if executable is None:
        needs.skip("Chromium")
    return executable


@pytest.fixture(scope="module")
def lab(browser: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[JupyterLabServer]:
    """A JupyterLab server on a project of the reference cluster, whose machines the browser tests name."""
    scratch = tmp_path_factory.mktemp("lab")
    root = scratch / "project" / "notebooks"
    init_project(root.parent, "reference")
    server = JupyterLabServer(root, scratch)
    yield server
    server.stop()
