"""A row in the alias table is all that a moved module, package or name needs."""

from __future__ import annotations

import pickle
import runpy
import sys
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path

import pytest

import meshlab
from meshlab.aliases import MOVED, install, replacement

quiet = pytest.mark.filterwarnings("ignore:meshlab.* is deprecated:DeprecationWarning")


@pytest.fixture
def moved_package(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    package = tmp_path / "sample_new"
    package.mkdir()
    (package / "__init__.py").write_text("from meshlab.sample_new.run import run\n")
    (package / "run.py").write_text("def run():\n    return 7\n")
    (package / "lazy.py").write_text("class Thing:\n    pass\n")
    monkeypatch.setattr(meshlab, "__path__", [*meshlab.__path__, str(tmp_path)])
    monkeypatch.setitem(MOVED, "meshlab.sample_old", "meshlab.sample_new")
    monkeypatch.setitem(MOVED, "meshlab.sample_oldest", "meshlab.sample_old.lazy")
    monkeypatch.setitem(MOVED, "meshlab.sample_old:Item", "meshlab.sample_old.lazy:Thing")
    yield
    for name in [name for name in sys.modules if name.startswith("meshlab.sample_")]:
        del sys.modules[name]
        vars(meshlab).pop(name.removeprefix("meshlab."), None)


@pytest.mark.parametrize("old", MOVED)
def test_every_row_resolves_with_a_warning(old: str) -> None:
    with pytest.warns(DeprecationWarning, match=old.replace(":", ".")):
        replacement(old)


def test_warning_names_the_replacement_at_the_users_import(moved_package: None) -> None:
    with pytest.warns(DeprecationWarning, match="meshlab.sample_new.lazy") as caught:
        from meshlab import sample_oldest
    assert [warning.filename for warning in caught] == [__file__]
    assert sample_oldest is import_module("meshlab.sample_new.lazy")
    assert sample_oldest.__spec__.name == "meshlab.sample_new.lazy"


@quiet
def test_submodules_of_a_moved_package_are_loaded_once(moved_package: None) -> None:
    unpickled = pickle.loads(b"cmeshlab.sample_old.lazy\nThing\n.")
    assert unpickled is import_module("meshlab.sample_new.lazy").Thing


@quiet
def test_old_submodule_does_not_replace_a_function_of_the_same_name(moved_package: None) -> None:
    import_module("meshlab.sample_old")
    import_module("meshlab.sample_old.run")
    assert import_module("meshlab.sample_new").run() == 7


def test_moved_name_warns_only_when_used(moved_package: None) -> None:
    package = import_module("meshlab.sample_new")
    assert not hasattr(package, "missing")
    with pytest.warns(DeprecationWarning, match="meshlab.sample_new.lazy.Thing"):
        assert package.Item is import_module("meshlab.sample_new.lazy").Thing


@quiet
def test_missing_submodule_is_still_an_import_error(moved_package: None) -> None:
    with pytest.raises(ModuleNotFoundError):
        import_module("meshlab.sample_old.missing")


def test_moved_module_runs_as_a_script(moved_package: None) -> None:
    assert "Thing" in runpy.run_module("meshlab.sample_oldest")


def test_importing_meshlab_has_installed_the_aliases() -> None:
    before = list(sys.meta_path)
    install()
    assert sys.meta_path == before
