"""Saving keeps the user's comments, and deletes those of `init` that are no longer true."""

from __future__ import annotations

import tarfile
from pathlib import Path

import pytest

import meshlab
from meshlab.api.editor.difference import render_difference
from meshlab.api.example_spec import add_example_inputs
from meshlab.model.spec import data_file, rewrite
from meshlab.model.spec.writing.comments import list_user_comments

HARDENED = add_example_inputs(data_file("hardened.yaml").read_text(encoding="utf-8"))
RELEASED_PROJECTS = sorted((Path(__file__).parents[1] / "compat" / "data").glob("*/project.tar.gz"))
SPEC = """\
meshlab: v1
name: lab
sites:
  # The main reason for this site is its price.
  - {name: main, place: datacentre, network: 10.0.0.0/24}
links:
  - {between: [main, main], latency: 1ms}
machines:
  - {name: cp, role: control-plane, site: main, address: 10.0.0.10}
  # About a.
  - &main-worker
    name: a  # inside a
    role: worker
    site: main
    nat: true  # until the new router comes
    cores: 8  # Ann measured this
    # memory: 1TiB
  # Never reboot b while a is down.
  - # non-trivial
    <<: *main-worker
    name: b  # inside b
    address: 10.0.0.12
applications:
  - name: shop
    replicas: 2
    machines: [  # by hand
      a,  # first
      b,  # second, of two
    ]
"""


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def save(text, edit):
    """Return the text after an edit, which must have kept the layout."""
    Path("cluster.yaml").write_bytes(text.encode())
    edited = edit(meshlab.load())
    saved = edited.save().read_bytes().decode()
    assert meshlab.load() == edited
    assert not Path("cluster.yaml.bak").exists()
    return saved


def list_lost_comments(edit):
    kept = list_user_comments(save(SPEC, edit))
    return [comment for comment in list_user_comments(SPEC) if comment not in kept]


def test_a_rename_changes_no_comment_and_no_anchor():
    saved = save(SPEC, lambda c: c.update("main", name="fra"))
    assert list_user_comments(saved) == list_user_comments(SPEC)
    assert "&main-worker" in saved


def test_a_changed_value_keeps_its_comment():
    assert "    cores: 16  # Ann measured this\n" in save(SPEC, lambda c: c.update("a", cores=16))


def test_a_key_that_returns_to_its_default_leaves_its_comment():
    assert list_lost_comments(lambda c: c.update("a", nat=False)) == []


def test_a_removed_entry_takes_only_the_comments_inside_it():
    assert list_lost_comments(lambda c: c.remove("b")) == ["# non-trivial", "# inside b"]
    inside_a = ["# inside a", "# until the new router comes", "# Ann measured this", "# memory: 1TiB"]
    assert list_lost_comments(lambda c: c.remove("a")) == inside_a


def test_the_comment_above_a_removed_entry_does_not_pass_to_the_next():
    lines = save(SPEC, lambda c: c.remove("a")).splitlines()
    assert lines[lines.index("  # About a.") + 1] == "  # (a was removed here)"


def test_a_component_that_is_renamed_and_changed_is_not_a_removed_one():
    assert (
        list_lost_comments(lambda c: c.update("b", name="c").update("c", name="d", address="10.0.0.99")) == []
    )


def test_comments_follow_names_that_are_swapped():
    saved = save(SPEC, lambda c: c.update("a", name="c").update("b", name="a").update("c", name="b"))
    assert "name: b  # inside a" in saved and "name: a  # inside b" in saved


def test_an_item_is_added_below_the_comment_of_the_last_one():
    saved = save(SPEC, lambda c: c.add_machine("c", like="b").update("shop", machines=["a", "b", "c"]))
    assert "      b,  # second, of two\n      c\n    ]\n" in saved


def test_moving_a_worker_to_a_new_site_keeps_the_layout():
    saved = save(HARDENED, lambda c: c.add_site("site-3", like="dc-1").update("worker-5", site="site-3"))
    lost_lines = set(HARDENED.splitlines()) - set(saved.splitlines())
    assert len(lost_lines) == 5  # worker-5, and the first paragraph with its claims on sites and redundancy


def test_a_layout_that_cannot_be_kept_leaves_the_comments_and_a_backup(monkeypatch, caplog):
    monkeypatch.setattr(rewrite, "_MAX_ROUNDS", 0)
    Path("cluster.yaml").write_text(SPEC, encoding="utf-8")
    saved = meshlab.load().update("a", cores=16).save().read_text(encoding="utf-8")
    assert set(list_user_comments(saved)) >= set(list_user_comments(SPEC))
    assert Path("cluster.yaml.bak").read_text(encoding="utf-8") == SPEC and "cluster.yaml.bak" in caplog.text


def test_a_spec_keeps_its_comments_under_any_file_name():
    Path("cluster.txt").write_text(SPEC, encoding="utf-8")
    assert "# About a." in meshlab.load("cluster.txt").save().read_text(encoding="utf-8")


def test_a_generated_comment_that_the_user_has_edited_stays():
    text = HARDENED.replace("32 threads of its own", "32 threads, says Ann")
    assert "32 threads, says Ann" in save(text, lambda c: c.remove("solana").update("worker-1", cores=8))


@pytest.mark.parametrize("remark", ["", ", says Ann"])
def test_a_changed_example_loses_its_comment_unless_the_user_has_edited_it(remark):
    comment = f"# an example: your peak, for all replicas together{remark}"
    text = HARDENED.replace("for all replicas together", f"for all replicas together{remark}")
    saved = save(text, lambda c: c.update("ethereum", requests_per_second=5000))
    line = f"requests-per-second: 5000  {comment}" if remark else "requests-per-second: 5000"
    assert f"    {line}\n" in saved


@pytest.mark.parametrize(
    ("fields", "override"),
    [
        ({"memory": "256GiB", "monthly_cost": 900}, "memory: 128GiB, monthly-cost: null"),
        ({"max_pods": 50}, "max-pods: 110"),
        ({"installer_image": "example.com/installer:v1"}, "installer-image: ''"),
    ],
)
def test_a_key_added_to_an_anchor_is_overridden_in_one_line(fields, override):
    saved = save(HARDENED, lambda c: c.update("worker-2", **fields))
    assert f"  - {{<<: *ethereum-worker, name: worker-5, address: 10.42.0.15, {override}}}\n" in saved
    assert "monthly-cost: 700" in save(saved, lambda c: c.update("worker-5", monthly_cost=700))


def test_a_merged_amount_is_not_overridden_with_zero():
    assert "network-rate: 0" not in save(HARDENED, lambda c: c.update("worker-2", network_rate=None))


def test_the_comments_of_a_new_project_are_recognised():
    assert list_user_comments(HARDENED) == []


@pytest.mark.parametrize("archive", RELEASED_PROJECTS, ids=lambda archive: archive.parent.name)
def test_the_comments_of_a_released_project_are_recognised(archive):
    with tarfile.open(archive) as files:
        text = files.extractfile("./cluster.yaml").read().decode()
    assert list_user_comments(text) == []


def test_a_byte_order_mark_does_not_shift_what_the_difference_hides():
    old = "\ufeffargs: {--key: Xsecret}\r\n"
    difference = render_difference(old, old.replace("X", "Y"))
    assert "secret" not in difference and "--key: (hidden 2)}" in difference


def test_a_comment_on_shared_keys_outlives_the_entry_that_defines_them():
    line = "      network-rate: 10Gbps"
    Path("shared.yaml").write_text(data_file("hardened.yaml").read_text().replace(line, f"{line}  # bonded"))
    meshlab.load("shared.yaml").remove("worker-1").save()
    assert "# bonded" in list_user_comments(Path("shared.yaml").read_text())
