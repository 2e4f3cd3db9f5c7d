"""A state belongs to one cluster and one location, whatever their names."""

from __future__ import annotations

import json
from copy import deepcopy
from dataclasses import replace

import pytest

import meshlab
from fakes.team import TOPOLOGY, Team
from meshlab.provision.run import handover
from meshlab.provision.run.status import read_run_status
from meshlab.provision.state.ownership import ENTRY as OWNERSHIP
from meshlab.provision.state.records import Outcome
from meshlab.provision.state.revision import ForeignState, Revision, StaleState
from meshlab.provision.state.secret_store import REVISION_ENTRY
from meshlab.provision.state.shared.merge import Merge, decide_merge, is_same_cluster
from meshlab.provision.state.shared.sync import SharedState, SyncRecord

pytestmark = pytest.mark.long


@pytest.fixture
def prod(tmp_path, monkeypatch):
    return Team(tmp_path, monkeypatch)


@pytest.fixture
def staging(prod, tmp_path, monkeypatch):
    staging = Team(tmp_path, monkeypatch, beside=prod)
    Team.current = prod
    return staging


def apply(team, operator, *kinds):
    Team.current = team
    assert operator.apply(*kinds).outcome is Outcome.DONE


def assert_refused(operator, *teams):
    """No command may read or change the operator's directory or a prefix."""
    before = deepcopy([team.versions.get("state") or None for team in teams]), operator.store.read_all()
    for command in (
        lambda: operator.plan("reboot"),
        lambda: handover.try_download_state(operator.target, "hybrid"),
        lambda: read_run_status(operator.target, "hybrid"),
        lambda: handover.editing_state(operator.target, "hybrid").__enter__(),
        lambda: handover.share_state(TOPOLOGY, operator.target),
        lambda: handover.share_state(TOPOLOGY, operator.target, discard_local=True, from_other_target=True),
        lambda: handover.share_state(TOPOLOGY, operator.target, new_key=True),
    ):
        with pytest.raises(ForeignState):
            command()
    assert ([team.versions.get("state") or None for team in teams], operator.store.read_all()) == before


def write_record_of_0_4_0(operator):
    record = json.loads(operator.workspace.sync_record.read_text())
    old_record = {key: record[key] for key in ("url", "etag", "revision", "diverged")}
    operator.workspace.sync_record.write_text(json.dumps(old_record))


@pytest.mark.parametrize("is_empty", [False, True])
def test_copy_of_another_location_is_refused_until_it_has_its_own_directory(prod, staging, is_empty):
    if not is_empty:
        apply(staging, staging.bob, "init")
    apply(prod, prod.alice, "init")
    assert_refused(staging.alice, prod, staging)
    with pytest.raises(ForeignState):
        meshlab.reference().bind(staging.alice.target)

    staging.alice.use_own_directory()
    apply(staging, staging.alice, "init", "rekey")
    apply(prod, prod.alice, "reboot")
    assert staging.live_key not in prod.read_secrets().values()


@pytest.mark.parametrize(
    "change", [{"endpoint": "http://127.0.0.1:1"}, {"url": "s3://other", "offline": True}]
)
def test_other_server_and_offline_use_are_refused_too(prod, change):
    apply(prod, prod.alice, "init")
    prod.alice.target = replace(prod.alice.target, state=replace(prod.alice.target.state, **change))
    assert_refused(prod.alice, prod)


def test_local_state_is_not_replaced_by_another_clusters(prod, staging):
    apply(staging, staging.bob, "init")
    prod.alice.target = replace(prod.alice.target, state=None)
    apply(prod, prod.alice, "init")
    lease = list(staging.versions["lease"])
    assert_refused(staging.alice, staging)
    assert staging.versions["lease"] == lease


def test_local_state_of_another_target_is_shared_only_if_its_directory_is_named(prod, staging):
    prod.alice.target = replace(prod.alice.target, name="prod", state=None)
    apply(prod, prod.alice, "init")
    with pytest.raises(ForeignState):
        handover.share_state(TOPOLOGY, staging.alice.target)
    assert staging.versions == {}
    handover.share_state(TOPOLOGY, staging.alice.target, from_other_target=True)
    assert prod.live_key in staging.read_secrets().values()


def test_copy_of_0_4_0_keeps_its_offline_changes_and_learns_its_server(prod, staging):
    alice = prod.alice
    apply(prod, alice, "init")
    online_target = alice.target
    alice.target = replace(alice.target, state=replace(alice.target.state, offline=True))
    alice.apply("rekey", purpose="recovery")
    alice.target = online_target
    write_record_of_0_4_0(alice)
    assert_refused(staging.alice, prod, staging)

    handover.download_state(alice.target, "hybrid")
    record = SyncRecord.read(alice.workspace)
    assert (record.endpoint, record.diverged) == ("", True)
    handover.share_state(TOPOLOGY, alice.target)
    apply(prod, prod.bob, "reboot")


def test_state_that_0_4_0_overwrote_is_refused_until_its_version_is_restored(prod, staging):
    apply(prod, prod.bob, "init")
    write_record_of_0_4_0(prod.bob)
    apply(staging, staging.alice, "init")
    # `share --discard-local` merged the histories, so that staging's state looked like production's successor.
    store = staging.alice.store
    Revision.read(store).superseding(Revision.read(prod.bob.store)).save(store)
    shared = SharedState(staging.alice.target, "hybrid")
    shared.prepare_uploads()
    shared.upload()
    prod.versions["state"].append(staging.versions["state"][-1])

    assert_refused(prod.bob, prod)
    prod.versions["state"].append(prod.versions["state"][-2])
    apply(prod, prod.bob, "reboot")


def test_copy_from_before_a_destroy_follows_the_rebuilt_cluster(prod):
    apply(prod, prod.bob, "init")
    with handover.editing_state(prod.alice.target, "hybrid"):
        prod.alice.store.retire(prod.alice.store.names(), 0)
    prod.live_key = None
    apply(prod, prod.alice, "rekey")
    assert prod.alice.store.get(OWNERSHIP) != prod.bob.store.get(OWNERSHIP)
    apply(prod, prod.bob, "reboot")


def test_diverged_copy_with_the_live_key_is_advised_to_restore_the_bucket(prod):
    alice = prod.alice
    apply(prod, alice, "init")
    last_shared = prod.versions["state"][-1]
    online_target = alice.target
    alice.target = replace(alice.target, state=replace(alice.target.state, offline=True))
    apply(prod, prod.bob, "reboot")
    prod.is_lease_reachable = False
    alice.apply("rekey", purpose="recovery")
    alice.target = online_target
    (name,) = (name for name, value in alice.store.read_all().items() if value == prod.live_key)
    with pytest.raises(StaleState, match=name):
        alice.plan("reboot")
    prod.is_lease_reachable = True
    prod.versions["state"].append(last_shared)
    with handover.editing_state(alice.target, "hybrid"):
        handover.accept_loss(TOPOLOGY, alice.target)
    apply(prod, prod.bob, "reboot")


def make_revision(writers):
    """Return the revision that these writers made, one after another."""
    return Revision(
        len(writers), writers[-1], history={name: serial for serial, name in enumerate(writers, 1)}
    )


@pytest.mark.parametrize(
    ("local", "remote", "base", "ran_offline", "expected"),
    [
        ("ab", "ab", "ab", False, Merge.KEEP),
        ("abc", "ab", "ab", False, Merge.KEEP),
        ("abc", "abc", "ab", False, Merge.KEEP),
        ("abc", "ab", "ab", True, Merge.KEEP),
        ("ab", "a", "ab", False, Merge.OLD_VERSION),
        ("abc", "a", "ab", True, Merge.OLD_VERSION),
        ("ab", "abx", "ab", False, Merge.TAKE),
        ("abc", "abx", "ab", False, Merge.TAKE),
        ("abc", "abcx", "ab", True, Merge.TAKE),
        ("abc", "abx", "ab", True, Merge.DIVERGED),
        ("ab", "ax", "ab", False, Merge.DIVERGED),
        ("abc", "ax", "ab", True, Merge.DIVERGED),
    ],
)
def test_merge_cases(local, remote, base, ran_offline, expected):
    assert decide_merge(*map(make_revision, (local, remote, base)), ran_offline=ran_offline) is expected


@pytest.mark.parametrize(("writers", "expected"), [("ab", True), ("xy", False)])
def test_without_an_owner_id_a_common_writer_identifies_the_cluster(writers, expected):
    ours, theirs = (
        {"talos secrets": b"", REVISION_ENTRY: json.dumps({"history": make_revision(each).history}).encode()}
        for each in ("a", writers)
    )
    assert is_same_cluster(ours, theirs) is expected
