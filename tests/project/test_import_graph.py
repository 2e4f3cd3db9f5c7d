"""Check that meshlab has no import cycles, and that scripts/import_graph.py detects them."""

from __future__ import annotations

import importlib.util
import re
from pathlib import Path
from types import ModuleType

import pytest

ROOT = Path(__file__).parents[2]


@pytest.fixture(scope="module")
def import_graph() -> ModuleType:
    spec = importlib.util.spec_from_file_location("import_graph", ROOT / "scripts" / "import_graph.py")
    assert spec is not None and spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


@pytest.fixture(scope="module")
def imports(import_graph: ModuleType) -> dict[str, set[str]]:
    return import_graph.build_graph()  # type: ignore[no-any-return]


def test_no_module_cycles(import_graph: ModuleType, imports: dict[str, set[str]]) -> None:
    assert import_graph.find_cycles(imports) == []


def test_no_sibling_package_cycles(import_graph: ModuleType, imports: dict[str, set[str]]) -> None:
    folders = {
        name.rpartition(".")[0]
        for name, path in import_graph.find_modules().items()
        if path.name != "__init__.py"
    }
    cycles_by_package = {
        package: import_graph.find_cycles(import_graph.build_subgraph(package, imports))
        for package in sorted(folders)
    }
    assert {package: cycles for package, cycles in cycles_by_package.items() if cycles} == {}


def test_indirect_cycle_is_detected(import_graph: ModuleType) -> None:
    ring = {"a": {"b"}, "b": {"c"}, "c": {"a", "d"}, "d": set()}
    assert import_graph.find_cycles(ring) == [["a", "b", "c"]]
    with pytest.raises(SystemExit, match="a, b, c"):
        import_graph.split_layers(ring)


def test_local_and_type_imports_count(import_graph: ModuleType, tmp_path: Path, monkeypatch) -> None:
    package = tmp_path / "meshlab"
    package.mkdir()
    (package / "__init__.py").write_text("")
    (package / "one.py").write_text("if TYPE_CHECKING:\n    from meshlab.two import x\n")
    (package / "two.py").write_text("def f():\n    from meshlab import one\n")
    monkeypatch.setattr(import_graph, "SOURCE", tmp_path)
    assert import_graph.find_cycles(import_graph.build_graph()) == [["meshlab.one", "meshlab.two"]]


def test_no_test_module_is_imported() -> None:
    pattern = re.compile(r"^\s*(from|import) test_", re.MULTILINE)
    assert [path for path in (ROOT / "tests").rglob("*.py") if pattern.search(path.read_text())] == []
