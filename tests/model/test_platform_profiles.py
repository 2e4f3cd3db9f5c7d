"""The bundled platform profiles, and the user's own."""

from __future__ import annotations

from dataclasses import fields

import pytest

import meshlab
from meshlab.model import InputError
from meshlab.model.data_files import data_file
from meshlab.model.platform.profiles import PlatformProfile, load_bundled_profiles
from meshlab.model.spec import dump, parse
from meshlab.model.spec.profile_file import read_profiles
from meshlab.model.spec.schemas.profiles import ProfileSpec
from meshlab.simulate.run.steady_state import compute_steady_state

PROFILES = """profiles:
  - name: acme-db
    images: [acme/db*]
    quorum: majority
    failover: 20s
  - name: longhorn
    replicas: 1
"""


@pytest.fixture
def cluster():
    return (
        meshlab.load("starter")
        .remove("web", "api", "jobs", "db")
        .add_workload(
            "db",
            replicas=3,
            image="mirror.example:5000/acme/db-server:2",
            storage="1GiB",
            storage_driver="longhorn",
        )
    )


def test_bundled_profiles_pass_the_schema_and_cite_a_source():
    validated = [
        dict(ProfileSpec.model_validate(entry)) for entry in read_profiles(data_file("platform.yaml"))
    ]
    assert [PlatformProfile(**values) for values in validated] == list(load_bundled_profiles().values())
    assert all(profile.source.startswith("https://") for profile in load_bundled_profiles().values())
    assert list(ProfileSpec.model_fields) == [field.name for field in fields(PlatformProfile)]


def test_profiles_apply_from_a_file_and_are_saved_with_the_spec(cluster, tmp_path):
    (tmp_path / "mine.yaml").write_text(PROFILES)
    (tmp_path / "cluster.yaml").write_text(dump(cluster) + "profiles: mine.yaml\n")
    loaded = meshlab.load(tmp_path / "cluster.yaml")
    [storage] = loaded.platform.list_storage(loaded.workload("db"))
    assert (cluster.pods_needed(cluster.workload("db")), loaded.pods_needed(loaded.workload("db"))) == (1, 2)
    assert (storage.replicas, storage.profile.stored_on) == (1, load_bundled_profiles()["longhorn"].stored_on)
    assert (
        parse(dump(loaded)).profiles
        == loaded.profiles
        == cluster.with_profiles(tmp_path / "mine.yaml").profiles
    )
    assert loaded.update("db", name="longhorn").profiles == loaded.profiles


@pytest.mark.parametrize(
    ("old", "new", "line"),
    [
        ("quorum: majority", "quorum: most", 4),
        ("failover: 20s", "failovr: 20s", 5),
        ("failover: 20s", "operator: nobody", 5),
        ("failover: 20s", "selectors: ['']", 5),
        ("name: longhorn", "name: acme-db", 6),
        ("replicas: 1", "replicas: 0", 7),
        ("profiles:\n", "", 1),
    ],
)
def test_invalid_profile_is_refused_with_its_file_and_line(cluster, tmp_path, old, new, line):
    file = tmp_path / "mine.yaml"
    file.write_text(PROFILES.replace(old, new))
    with pytest.raises(InputError) as error:
        cluster.with_profiles(file)
    assert [(problem.file, problem.line) for problem in error.value.problems] == [(str(file), line)]


@pytest.mark.parametrize(
    "changes",
    [
        {"software": "zookeper"},
        {"leader": "worker-1"},
        {"part_of": "db"},
        {"storage_driver": None, "storage_replicas": 2},
    ],
)
def test_platform_setting_without_effect_is_refused(cluster, changes):
    with pytest.raises(InputError):
        cluster.update("db", **changes)


@pytest.mark.parametrize(("lost", "serves"), [(["a"], True), (["b"], True), (["a", "w4"], False)])
def test_longhorn_keeps_a_replica_in_another_zone(lost, serves):
    machines = ", ".join(f"{{name: w{i}, role: worker, zone: {zone}}}" for i, zone in enumerate("aaabbb"))
    topology = parse(f"""
meshlab: v1
name: zones
sites: [{{name: site, zones: [{{name: a}}, {{name: b}}]}}]
machines: [{machines}]
links: [{{between: [a, b], latency: 1ms}}]
applications: [{{name: wiki, replicas: 2, machines: [w0, w5], storage: 1GiB, storage-driver: longhorn}}]
""")
    assert compute_steady_state(topology, lost)["wiki"].serving == serves
