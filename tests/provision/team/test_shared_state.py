"""Each way in which a shared state's bucket can fail, and the advice that follows."""

from __future__ import annotations

import shutil
from dataclasses import replace

import pytest

from fakes.team import TOPOLOGY, Team, make_lost_response, make_outage
from meshlab.base.formats import NewerFormat
from meshlab.live.aws.bucket import ConditionsIgnored
from meshlab.live.state_location import PASSPHRASE_VARIABLE
from meshlab.model import InputError
from meshlab.provision.ownership import NotOwned
from meshlab.provision.request import PlanRequest
from meshlab.provision.run import handover
from meshlab.provision.run.status import read_run_status
from meshlab.provision.state.journal import Fenced, JournalError
from meshlab.provision.state.records import Outcome
from meshlab.provision.state.revision import StaleState
from meshlab.provision.state.secret_store import SecretStore
from meshlab.provision.state.shared.sync import BucketUnavailable, SyncRecord
from meshlab.provision.state.snapshot_store import EncryptedSnapshotStore
from meshlab.provision.state.workspace import Workspace


@pytest.fixture
def team(tmp_path, monkeypatch):
    return Team(tmp_path, monkeypatch)


def lose_bucket(team, after=""):
    events = {""}

    def on_event(name):
        events.add(name)
        if after in events and "_object" in name:
            raise make_outage()

    team.on_event = on_event


def heal(team):
    team.on_event = lambda name: None


def set_offline(operator, offline):
    operator.target = replace(operator.target, state=replace(operator.target.state, offline=offline))


def test_second_operator_sees_the_run_and_who_approved_it(team, monkeypatch):
    monkeypatch.setattr(handover, "LEASE_S", 3600)
    monkeypatch.setenv("LOGNAME", "alice")
    seen = []
    team.on_event = lambda name: (
        name == "key in use" and seen.append(read_run_status(team.bob.target, "hybrid"))
    )
    team.alice.apply("reboot", "rekey")
    (status,) = seen
    assert (status.state, status.steps) == ("running", {"reboot": "done", "rekey": "working"})
    assert status.remote_runner == status.approved_by and status.approved_by.startswith("alice@")
    assert read_run_status(team.bob.target, "hybrid").state == "done"


def test_plan_from_before_another_operators_run_is_refused(team):
    plan = team.bob.plan("reboot")
    team.alice.apply("rekey")
    with pytest.raises(StaleState):
        team.bob.apply(plan=plan)


def test_without_the_bucket_only_an_offline_recovery_runs(team):
    team.alice.apply("init")
    lose_bucket(team)
    with pytest.raises(BucketUnavailable):
        team.alice.apply("reboot", purpose="recovery")
    set_offline(team.alice, True)
    with pytest.raises(StaleState):
        team.alice.apply("rekey")
    assert team.alice.apply("reboot", purpose="recovery").outcome is Outcome.DONE
    assert SyncRecord.read(team.alice.workspace).diverged

    heal(team)
    set_offline(team.alice, False)
    with pytest.raises(StaleState):
        team.bob.plan("reboot")
    handover.share_state(TOPOLOGY, team.alice.target)
    assert team.bob.apply("reboot").outcome is Outcome.DONE


def test_diverged_copy_is_not_uploaded_and_its_keys_are_kept(team):
    team.alice.apply("init")
    set_offline(team.alice, True)
    team.is_lease_reachable = False
    team.alice.apply("rekey", purpose="recovery")
    team.is_lease_reachable = True
    team.bob.apply("rekey")
    set_offline(team.alice, False)
    with pytest.raises(StaleState):
        handover.share_state(TOPOLOGY, team.alice.target)
    old_store = team.alice.workspace.secret_store.read_bytes()
    handover.share_state(TOPOLOGY, team.alice.target, discard_local=True)
    assert [path.read_bytes() for path in team.alice.workspace.directory.glob("strongbox-*")] == [old_store]
    assert len(list(team.alice.workspace.directory.glob("journal-*.sqlite"))) == 1
    assert team.alice.apply("reboot").outcome is Outcome.DONE


def test_rejected_write_stops_before_the_next_call(team):
    team.on_event = lambda name: name == "key in use" and team.versions["state"].append(b"another writer")
    with pytest.raises(Fenced):
        team.alice.apply("rekey", "reboot")
    assert [step for _, _, step in team.requests] == ["rekey"]


def test_runner_that_slept_through_a_takeover_sends_nothing(team):
    def take_over(name):
        if name == "before request":
            heal(team)
            team.bob.apply("reboot")

    team.on_event = take_over
    with pytest.raises(Fenced):
        team.alice.apply("reboot")
    assert {operator for operator, _, _ in team.requests} == {"bob"}


def test_run_survives_the_loss_of_every_write_response(team):
    def lose_response(name):
        if name.startswith("after put"):
            raise make_lost_response()

    team.on_event = lose_response
    assert team.alice.apply("init", "rekey").outcome is Outcome.DONE


def test_keys_whose_upload_failed_are_kept_and_uploaded_before_any_other_change(team):
    lose_bucket(team, after="after init")
    with pytest.raises(JournalError):
        team.alice.apply("init")
    key = team.alice.store.require("init")
    with pytest.raises(BucketUnavailable):
        team.alice.plan("reboot")
    set_offline(team.alice, True)
    assert team.alice.apply("init").outcome is Outcome.FAILED
    assert team.live_key is None
    set_offline(team.alice, False)
    heal(team)
    team.alice.apply("init")
    team.bob.plan("reboot")
    assert team.bob.store.require("init") == key


@pytest.mark.parametrize("is_deleted", [False, True])
def test_old_version_is_refused_until_the_newest_copy_is_shared(team, is_deleted):
    team.bob.apply("init")
    old_version = team.versions["state"][-1]
    team.alice.apply("rekey")
    team.versions["state"] = [] if is_deleted else [old_version]
    for operator in (team.alice, team.bob):
        with pytest.raises(StaleState):
            operator.plan("reboot")
    with pytest.raises(StaleState):
        handover.share_state(TOPOLOGY, team.bob.target)
    handover.share_state(TOPOLOGY, team.alice.target)
    assert team.bob.apply("reboot").outcome is Outcome.DONE


def test_newest_copy_cannot_be_discarded_for_an_old_version(team):
    team.alice.apply("init")
    old_version = team.versions["state"][-1]
    team.alice.apply("rekey")
    team.versions["state"].append(old_version)
    handover.share_state(TOPOLOGY, team.alice.target, discard_local=True)
    assert team.bob.apply("reboot").outcome is Outcome.DONE


@pytest.mark.parametrize("header", ["IfMatch", "IfNoneMatch"])
def test_server_that_ignores_a_condition_is_refused(team, header):
    team.ignored_header = header
    with pytest.raises(ConditionsIgnored):
        team.alice.apply("init")
    assert not team.requests and not team.versions["state"]


def test_local_state_moves_once_and_is_then_unusable_without_the_bucket(team):
    shared_target = team.alice.target
    local_target = team.alice.target = replace(shared_target, state=None)
    team.alice.apply("init")
    with pytest.raises(StaleState):
        handover.catch_up(TOPOLOGY, shared_target)
    handover.share_state(TOPOLOGY, shared_target)
    with pytest.raises(StaleState):
        handover.catch_up(TOPOLOGY, local_target)
    shutil.rmtree(local_target.directory)
    assert team.bob.apply("reboot").outcome is Outcome.DONE


def test_empty_prefix_is_named_before_adoption_is_offered(team, monkeypatch):
    def find_running_cluster(*_):
        raise NotOwned([])

    monkeypatch.setattr(PlanRequest, "_build_plan", find_running_cluster)
    with pytest.raises(NotOwned, match=f"^{team.bob.target.state.url}"):
        PlanRequest().plan(TOPOLOGY, team.bob.target)


def test_new_key_locks_out_the_old_passphrase(team):
    team.alice.apply("init")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv(PASSPHRASE_VARIABLE, "another long passphrase")
        with pytest.raises(InputError):
            handover.share_state(TOPOLOGY, team.alice.target)
        handover.share_state(TOPOLOGY, team.alice.target, new_key=True)
        assert team.bob.apply("reboot").outcome is Outcome.DONE
    with pytest.raises(InputError):
        team.alice.plan("reboot")


def test_new_key_reaches_a_colleagues_snapshots(team):
    def read_keys(operator):
        entries = SecretStore.for_workspace(Workspace.locate(operator.target, TOPOLOGY.name)).read_all()
        return [value for name, value in sorted(entries.items()) if name.startswith("copies/key")]

    workspace = Workspace.ensure(team.alice.target, TOPOLOGY.name)
    team.alice.apply("init")
    EncryptedSnapshotStore(workspace, SecretStore.for_workspace(workspace)).save("etcd-1", [b"data"])
    [old] = read_keys(team.alice)
    handover.share_state(TOPOLOGY, team.alice.target, new_key=True)
    team.bob.apply("reboot")
    new, kept = read_keys(team.bob)
    assert kept == old != new


@pytest.mark.parametrize(
    ("damage", "error"),
    [
        (lambda body: body[:-1], InputError),
        (lambda body: b"<html>", InputError),
        (lambda body: body.replace(b'"hybrid"', b'"other"'), InputError),
        (lambda body: body.replace(b"state 1", b"state 99"), NewerFormat),
    ],
)
def test_unreadable_object_leaves_the_local_copy_alone(team, damage, error):
    team.alice.apply("init")
    before = team.alice.store.read_all()
    team.versions["state"].append(damage(team.versions["state"][-1]))
    with pytest.raises(error):
        team.alice.plan("reboot")
    assert team.alice.store.read_all() == before
