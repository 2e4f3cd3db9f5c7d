"""The saved snapshot. The files in format-1/ must stay readable, so they are never regenerated."""

import shutil
import stat
import zipfile
from pathlib import Path

import pytest

from meshlab.base.errors import InputError
from meshlab.base.formats import NewerFormat
from meshlab.importers.snapshot import Coverage, Detail, Outcome, Record, Snapshot
from meshlab.importers.snapshot.files import is_snapshot_source, read_snapshot
from meshlab.importers.snapshot.storage import MANIFEST, RECORDS, save_snapshot

FORMAT_1 = Path(__file__).with_name("format-1")


@pytest.fixture
def saved(tmp_path):
    return save_snapshot(read_snapshot(FORMAT_1), tmp_path / "lab.zip")


def make_edited_archive(tmp_path, member, old, new):
    folder = shutil.copytree(FORMAT_1, tmp_path / "edited")
    (folder / member).write_text((folder / member).read_text().replace(old, new))
    return shutil.make_archive(str(folder), "zip", folder)


def test_format_1_loads():
    snapshot = read_snapshot(FORMAT_1)
    assert (snapshot.name, snapshot.at) == ("lab", 1767225600.5)
    assert [(record.key, record.health.state) for record in snapshot] == [
        (("Node", "", "n1"), "down"),
        (("TalosService", "n1", "etcd"), "up"),
    ]
    assert [(record.source, record.detail) for record in snapshot.superseded] == [
        ("nodes.txt:2", Detail.TABLE)
    ]
    assert snapshot.reads[1] == Coverage("Pod", Outcome.DENIED, "shop", None, "pods.txt", "forbidden")


def test_round_trip_is_lossless_reproducible_and_private(saved):
    with zipfile.ZipFile(saved) as archive:
        for name in (MANIFEST, RECORDS):
            assert archive.read(name) == (FORMAT_1 / name).read_bytes()
            assert archive.getinfo(name).date_time[0] == 1980
    before = saved.read_bytes()
    saved.chmod(0o644)
    assert save_snapshot(read_snapshot(saved), saved).read_bytes() == before
    assert stat.S_IMODE(saved.stat().st_mode) == 0o600
    assert is_snapshot_source(saved)


def test_failed_write_keeps_the_previous_snapshot(saved):
    before = saved.read_bytes()
    with pytest.raises(InputError, match=r"pod\.yaml:3"):
        save_snapshot(Snapshot([Record("Pod", {"spec": float("nan")}, "pod.yaml", 3)]), saved)
    assert saved.read_bytes() == before
    assert not list(saved.parent.glob(".snapshot*"))


def test_other_files_are_never_overwritten(saved, tmp_path):
    with zipfile.ZipFile(saved, "a") as archive:
        archive.writestr("notes.txt", "mine")
    spec = tmp_path / "cluster.yaml"
    spec.write_text("mine")
    for path in (saved, spec):
        before = path.read_bytes()
        with pytest.raises(InputError):
            save_snapshot(Snapshot(), path)
        assert path.read_bytes() == before


def test_newer_format_is_neither_read_nor_overwritten(tmp_path):
    path = make_edited_archive(tmp_path, MANIFEST, "snapshot-1", "snapshot-2")
    with pytest.raises(NewerFormat):
        read_snapshot(path)
    with pytest.raises(NewerFormat):
        save_snapshot(Snapshot(), path)


@pytest.mark.parametrize(
    ("member", "old", "new", "line"),
    [
        (MANIFEST, '"count": 3', '"count": 4', 0),
        (MANIFEST, '"denied"', '"fine"', 0),
        (RECORDS, '"detail":0', '"detail":9', 3),
        (RECORDS, '"TalosService"', "1", 2),
        (RECORDS, '"TalosService"', "", 2),
    ],
)
def test_damage_is_located(tmp_path, member, old, new, line):
    with pytest.raises(InputError, match=r"edited\.zip") as error:
        read_snapshot(make_edited_archive(tmp_path, member, old, new))
    assert error.value.problems[0].line == line


def test_snapshot_truncated_in_its_data_is_refused(saved):
    data = saved.read_bytes()
    for size in range(0, data.index(b"PK\x01\x02"), 11):
        saved.write_bytes(data[:size])
        with pytest.raises(InputError, match=r"lab\.zip"):
            read_snapshot(saved)


def test_json_limits_apply_to_each_record_and_the_total_is_bounded(tmp_path, monkeypatch):
    pods = [Record("Pod", {"metadata": {"name": f"web-{number}"}}, "Kubernetes") for number in range(600)]
    path = save_snapshot(Snapshot(pods), tmp_path / "large.zip")
    monkeypatch.setenv("MESHLAB_LIMITS", "size=10kB,values=1000")
    assert len(read_snapshot(path).get_records("Pod")) == 600
    monkeypatch.setenv("MESHLAB_LIMITS", "size=2kB")
    with pytest.raises(InputError, match="--limits"):
        read_snapshot(path)
