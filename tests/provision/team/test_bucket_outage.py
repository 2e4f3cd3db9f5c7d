"""A run waits for an unreachable bucket, changes nothing meanwhile, and then continues."""

from __future__ import annotations

import pytest

from fakes.fake_operations import register_operation
from fakes.team import TOPOLOGY, Reboot, Team, make_outage
from meshlab.live.aws.errors import AwsError, ErrorKind
from meshlab.model import LiveError
from meshlab.provision.plan.outcome import Result, StepFailed
from meshlab.provision.run import executor, outage
from meshlab.provision.run.attach import RunHandle
from meshlab.provision.run.distributed_lease import LEASE_S
from meshlab.provision.run.start import PauseOptions, start_if_new
from meshlab.provision.state.journal import Fenced
from meshlab.provision.state.records import Outcome, RecordKind
from meshlab.provision.state.shared.sync import BucketOutage, BucketUnavailable

pytestmark = pytest.mark.long

OUTAGE_S = 300


@pytest.fixture
def team(tmp_path, monkeypatch):
    return Team(tmp_path, monkeypatch)


class Outage:
    """Fails the bucket's calls from the first event that `starts` it. An event after a write loses the response."""

    def __init__(self, team, starts, seconds=OUTAGE_S, error=make_outage):
        self.team, self.starts, self.seconds, self.error = team, starts, seconds, error
        self.started_at = None
        self.request_ages = []
        """How long the outage had lasted at each request that reached the cluster during it."""
        team.on_event = self.on_event
        send = team.send

        def record_request(*arguments):
            send(*arguments)
            if self.is_active:
                self.request_ages.append(team.clock.now() - self.started_at)

        team.send = record_request

    @property
    def is_active(self):
        return self.started_at is not None and self.team.clock.now() < self.started_at + self.seconds

    def on_event(self, name):
        if self.started_at is None and self.starts(name):
            self.started_at = self.team.clock.now()
        if self.is_active and "_object" in name:
            raise self.error()


def at_first_request(name):
    return name == "before request"


def list_notices(run):
    return [row for row in run.records() if row.kind is RecordKind.RUN and "run_by" not in row.data]


@register_operation("fake.team-wait")
class Wait(Reboot):
    """Polls the cluster 20 times. Like several real steps, it takes any live error for the cluster's."""

    def perform(self, context):
        for _ in range(20):
            try:
                Team.current.send(context, self.step.id)
            except LiveError as error:
                raise StepFailed(f"the pod is unreachable: {error}", "needs-you") from None
            context.stop.wait(1.0)
        return Result()


@register_operation("fake.team-once")
class Once(Reboot):
    """An irreversible step whose probe cannot tell whether it happened."""

    repeatable = False

    def absence_proves_no_effect(self, context):
        return False


@register_operation("fake.team-transfer")
class Transfer(Reboot):
    def perform(self, context):
        Team.current.send(context, self.step.id)
        raise BucketOutage("the transfer failed")


@pytest.mark.parametrize("moment", ["before", "after"])
def test_run_survives_an_outage_from_any_upload(tmp_path, moment):
    for number in range(2, 100):  # The first upload starts the run.
        with pytest.MonkeyPatch.context() as patch:
            team = Team(tmp_path / str(number), patch)
            uploads = []

            def starts(name, uploads=uploads, number=number):
                uploads += [name] * (name == f"{moment} put_object state")
                return len(uploads) == number

            fault = Outage(team, starts)
            run = team.alice.apply("init", "once", "rekey")
            if fault.started_at is None:
                break
            assert run.outcome is Outcome.DONE
            assert fault.request_ages == []
            assert [step for _, _, step in team.requests].count("once") == 2
            assert len(list_notices(run)) == 2
            assert team.read_secrets() == team.alice.store.read_all()
            assert team.live_key in team.read_secrets().values()
    assert number > 10


def test_waiting_step_sends_requests_only_while_the_lease_covers_them(team):
    fault = Outage(team, at_first_request)
    assert team.alice.apply("wait", "rekey").outcome is Outcome.DONE
    assert 0 < max(fault.request_ages) <= LEASE_S / 2
    assert team.clock.now() > fault.started_at + OUTAGE_S


def test_paused_run_stays_paused(team):
    run = RunHandle(team.alice.plan("init", "rekey"), TOPOLOGY, team.alice.target)
    fault = Outage(team, lambda name: name == "before get_object lease" and run.outcome is Outcome.HELD)

    def stop_afterwards():
        if fault.started_at and team.clock.now() > fault.started_at + OUTAGE_S + outage.RETRY_S:
            team.stop.set()

    team.on_wait = stop_afterwards
    start_if_new(run, lambda phrase: phrase, PauseOptions(until="init"))
    assert run.paused and len(list_notices(run)) == 2
    assert run.steps() == {"init": "done", "rekey": "waiting"}


def test_run_stops_if_someone_took_over_meanwhile(team):
    fault = Outage(team, at_first_request)

    def take_over():
        if team.clock.now() > fault.started_at + OUTAGE_S:
            team.on_wait = lambda: None
            team.requests.clear()
            assert team.bob.apply("wait", "rekey").outcome is Outcome.DONE

    team.on_wait = take_over
    with pytest.raises(Fenced):
        team.alice.apply("wait", "rekey")
    assert {operator for operator, _, _ in team.requests} == {"bob"}
    assert team.read_secrets() == team.bob.store.read_all()


@pytest.mark.parametrize("is_stopped", [True, False])
def test_wait_ends_on_request_or_at_its_limit_and_the_run_can_be_repeated(team, is_stopped):
    fault = Outage(team, lambda name: name == "after init", seconds=2 * outage.MAX_WAIT_S)
    team.on_wait = lambda: is_stopped and team.stop.set()
    with pytest.raises(BucketUnavailable):
        team.alice.apply("init")
    assert team.clock.now() - fault.started_at == (outage.RETRY_S if is_stopped else outage.MAX_WAIT_S)
    key = team.alice.store.require("init").reveal()
    fault.seconds = 0
    assert team.alice.apply("init").outcome is Outcome.DONE
    assert team.live_key == key


def test_denial_is_not_waited_for(team):
    fault = Outage(team, at_first_request, error=lambda: AwsError(ErrorKind.DENIED, "AccessDenied", ""))
    with pytest.raises(BucketUnavailable):
        team.alice.apply("reboot")
    assert team.clock.now() == fault.started_at


def test_transfer_that_always_fails_is_not_repeated_forever(team):
    with pytest.raises(BucketUnavailable):
        team.alice.apply("transfer")
    assert len(team.requests) == executor.MAX_INTERRUPTIONS + 1
