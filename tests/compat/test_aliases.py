"""One row in the alias table keeps an old module, name, member or keyword working."""

from __future__ import annotations

import inspect
import pickle
import re
import runpy
import sys
from collections.abc import Iterator
from importlib import import_module
from operator import attrgetter
from pathlib import Path

import pytest

import meshlab
from meshlab.aliases import MOVED, _rows_by_module, install, replacement

quiet = pytest.mark.filterwarnings("ignore:meshlab.* is deprecated:DeprecationWarning")

RENAMED_MEMBERS = """
from abc import ABC, abstractmethod

class Step(ABC):
    permissions = ("read",)

    def __init__(self):
        self.message = "ready"

    @classmethod
    def create(cls):
        return cls()

    @property
    def summary(self):
        return self.check("etcd")

    @abstractmethod
    def check(self, subject): ...

class Wait(Step):
    def check(self, subject):
        return [subject]
"""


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
    (package / "steps.py").write_text(RENAMED_MEMBERS)
    for old, new in {
        "Step.look": "Step.check",
        "Step.rights": "Step.permissions",
        "Step.said": "Step.message",
        "Step.told": "Step.summary",
        "Step.of": "Step.create",
        "Wait.check(what)": "Wait.check(subject)",
    }.items():
        monkeypatch.setitem(MOVED, f"meshlab.sample_old.steps:{old}", f"meshlab.sample_old.steps:{new}")
    _rows_by_module.cache_clear()
    yield
    _rows_by_module.cache_clear()
    for name in [name for name in sys.modules if name.startswith("meshlab.sample_")]:
        del sys.modules[name]
        vars(meshlab).pop(name.removeprefix("meshlab."), None)


@pytest.fixture
def steps(moved_package: None):
    return import_module("meshlab.sample_new.steps")


@quiet
def test_every_row_resolves() -> None:
    for old, new in MOVED.items():
        module_name, _, name = old.partition(":")
        module = import_module(module_name)
        if not name:
            assert module is replacement(old), old
        elif name.isidentifier():
            assert getattr(module, name) is replacement(old), old
        elif name.endswith(")"):
            function, _, parameter = name[:-1].partition("(")
            accepted = inspect.signature(attrgetter(function)(module)).parameters
            assert {parameter, new[:-1].partition("(")[2]} <= accepted.keys(), old
        else:
            class_name, _, member = name.partition(".")
            cls = getattr(module, class_name)
            assert member in dir(cls), old
            assert re.split("[.:]", new)[-1] in re.findall(r"\w+", inspect.getsource(cls)), old


@quiet
def test_old_member_names_forward(steps) -> None:
    step = steps.Wait.of()
    step.said = "done"
    assert (step.said, step.message) == ("done", "done")
    assert step.told == step.look(what="etcd") == ["etcd"]
    assert steps.Wait.rights == ("read",)


def test_old_method_and_keyword_warn_at_the_call(steps) -> None:
    with pytest.warns(DeprecationWarning) as caught:
        steps.Wait().look("etcd")
        steps.Wait().check(what="etcd")
    assert [warning.filename for warning in caught] == [__file__, __file__]


def test_old_and_new_keyword_together_are_refused(steps) -> None:
    with pytest.raises(TypeError, match="subject"):
        steps.Wait().check(what="etcd", subject="vault")


def test_old_name_implements_an_abstract_method(steps) -> None:
    with pytest.warns(DeprecationWarning):

        class Custom(steps.Step):
            rights = ("write",)

            def look(self, what):
                return what.upper()

    assert (Custom().summary, Custom.permissions) == ("ETCD", ("write",))


@quiet
def test_overrides_can_mix_both_names_and_call_super(steps) -> None:
    class Mixin:
        def look(self, what):
            return [*super().look(what), "mixin"]

    class Old(Mixin, steps.Wait):
        pass

    class New(Old):
        def check(self, subject):
            return [*super().check(subject), "new"]

    assert New().summary == New().look("etcd") == ["etcd", "mixin", "new"]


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
