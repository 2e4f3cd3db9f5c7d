"""A cluster replaces only the text that it comes from. Any other text is refused, or kept in a backup."""

from __future__ import annotations

import copy
import errno
import os
from dataclasses import replace
from pathlib import Path

import pytest
from typer.testing import CliRunner

import meshlab
from meshlab.api.editor.panel import DesignEditor
from meshlab.api.project import spec_file
from meshlab.commands.cli import app
from meshlab.model.spec import data_file

TEXT = "# Ask Ann first.\n" + data_file("starter.yaml").read_text(encoding="utf-8")
SPEC = Path("cluster.yaml")
DERIVATIONS = {
    "update": lambda c: c.update("worker-2", cores=20),
    "rename": lambda c: c.update("worker-2", name="other"),
    "add_machine": lambda c: c.add_machine("other", like="worker-2"),
    "add_site": lambda c: c.add_site("other", like="on-prem"),
    "add_workload": lambda c: c.add_workload("other", like="web"),
    "add_demand": lambda c: c.add_demand(at="2030-01-01", scale=2),
    "remove": lambda c: c.remove("jobs"),
    "with_inputs": lambda c: c.with_inputs(prices=[{"item": "omni", "price": "1 USD/month"}]),
    "with_component": lambda c: c.with_component(replace(c["worker-2"], cores=20)),
    "load": lambda c: meshlab.load(c.topology),
    "copy": copy.deepcopy,
}


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    SPEC.write_text(TEXT, encoding="utf-8")


def read_files():
    return {file.name: file.read_text(encoding="utf-8") for file in Path().iterdir() if file.is_file()}


def assert_refused(save):
    before = read_files()
    with pytest.raises(meshlab.InputError) as caught:
        save()
    assert "meshlab.load()" in caught.value.problems[0].hint
    assert read_files() == before


@pytest.mark.parametrize("derive", DERIVATIONS.values(), ids=DERIVATIONS)
def test_only_a_cluster_derived_from_the_last_save_replaces_it(derive):
    cluster = meshlab.load()
    saved = cluster.update("worker-1", cores=24)
    saved.save()
    assert_refused(derive(cluster).save)
    derive(saved).save()
    assert meshlab.load()["worker-1"].cores == 24
    assert list(read_files()) == ["cluster.yaml"]


def test_a_cell_with_the_same_edit_can_run_again():
    cluster = meshlab.load()
    for _ in range(2):
        cluster.update("db", memory="14GiB").save()
    assert read_files() == {"cluster.yaml": TEXT.replace("memory: 12GiB", "memory: 14GiB")}


def test_an_earlier_step_does_not_revert_a_later_one():
    first = meshlab.load().update("worker-1", cores=24)
    first.save()
    first.update("worker-1", cores=32).save()
    assert_refused(first.save)


def test_a_return_to_the_loaded_text_is_a_change_too():
    cluster = meshlab.load().update("worker-1", cores=24)
    cluster.save()
    SPEC.write_text(TEXT, encoding="utf-8")
    assert_refused(cluster.update("worker-2", cores=24).save)


def test_a_draft_does_not_revert_what_the_editor_saved():
    cluster = meshlab.load()
    editor = DesignEditor(cluster)
    editor.edit(cluster.update("db", memory="14GiB"))
    editor.save()
    assert_refused(cluster.update("worker-1", cores=24).save)
    editor.cluster.update("worker-1", cores=24).save()
    assert_refused(editor.save)


def test_the_editor_saves_again_after_undo_and_restores_the_comments():
    editor = DesignEditor(meshlab.load())
    editor.edit(editor.cluster.remove("worker-1"))
    editor.save()
    editor.undo()
    editor.save()
    assert read_files() == {"cluster.yaml": TEXT}


def test_undo_does_not_revert_a_change_that_the_editor_only_reloaded():
    editor = DesignEditor(meshlab.load())
    meshlab.load().update("db", memory="14GiB").save()
    editor.edit(meshlab.load())
    editor.save()
    editor.undo()
    assert_refused(editor.save)


def test_another_file_is_kept_in_a_backup(caplog):
    cluster = meshlab.load("hardened")
    for cores in (64, 96):
        cluster = cluster.update("worker-1", cores=cores)
        cluster.save(SPEC)
    assert read_files().keys() == {"cluster.yaml", "cluster.yaml.bak"}
    SPEC.write_text("# by hand\n", encoding="utf-8")
    cluster.save(SPEC)
    assert (read_files()["cluster.yaml.bak"], read_files()["cluster.yaml.2.bak"]) == (TEXT, "# by hand\n")
    assert "cluster.yaml.bak" in caplog.text and "cluster.yaml.2.bak" in caplog.text


def test_no_other_save_comes_between_the_check_and_the_write(monkeypatch):
    import fcntl

    def try_to_lock(*_):
        descriptor = os.open(".", os.O_RDONLY)
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        finally:
            os.close(descriptor)

    monkeypatch.setattr(spec_file.PendingSave, "_refuse_outside_change", try_to_lock)
    with pytest.raises(meshlab.InputError, match=os.strerror(errno.EWOULDBLOCK).lower()):
        meshlab.load().save()


def test_a_read_only_spec_is_refused():
    SPEC.chmod(0o444)
    with pytest.raises(meshlab.InputError, match="read-only"):
        meshlab.reference().save(SPEC)
    assert read_files() == {"cluster.yaml": TEXT}


@pytest.mark.parametrize(
    "command", [["show", "cluster.yaml", "--format", "yaml"], ["import", "cluster.yaml", "apps.yaml"]]
)
def test_a_command_keeps_a_backup_of_the_spec_that_it_replaces(command):
    pod = "{containers: [{name: shop, image: shop}]}"
    Path("apps.yaml").write_text(
        f"apiVersion: apps/v1\nkind: Deployment\nmetadata: {{name: shop}}\nspec: {{template: {{spec: {pod}}}}}\n"
    )
    result = CliRunner().invoke(app, [*command, "-o", "cluster.yaml"])
    assert result.exit_code == 0 and "cluster.yaml.bak" in result.output
    assert read_files()["cluster.yaml.bak"] == TEXT
    if command[0] == "import":
        assert "# Ask Ann first." in read_files()["cluster.yaml"] and "shop" in meshlab.load()
