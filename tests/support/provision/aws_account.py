"""An emulated AWS account, with fixtures and methods to plan and run the AWS steps against it."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

from fakes.awslab import BackgroundLoop
from meshlab.base.single_flight import SingleFlightCache
from meshlab.emulate.aws.moto.backend import MotoBackend
from meshlab.emulate.aws.settings import AwsSettings
from meshlab.live.aws.session import AwsSession
from meshlab.live.aws.sweep import find_by_tag
from meshlab.live.target import Target, TargetTimeouts
from meshlab.model import Topology
from meshlab.provision.compare import compare
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.plan.plan import Plan, Purpose
from meshlab.provision.plan.step import Step
from meshlab.provision.run.executor import Executor
from meshlab.provision.state.connections import Connections
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.lease import Lease
from meshlab.provision.state.ownership import Ownership
from meshlab.provision.state.records import Outcome
from meshlab.provision.state.secret_store import SecretStore
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.aws.calls import CLUSTER_TAG
from meshlab.provision.systems.aws.steps import add_aws_removal_steps, add_aws_steps, add_leftover_check
from meshlab.provision.systems.context import OperationContext
from support.aws_faults import INSTANT, ScheduledFaultCloud
from support.clock import WAIT_TIMEOUT_S, until


@dataclass
class EmulatedAccount:
    """An emulated account, and a target that points at it."""

    cloud: ScheduledFaultCloud
    target: Target

    def plan(
        self, cluster: Topology, purpose: Purpose = "bring-up", only: str = "", **plan_fields: Any
    ) -> Plan:
        """Return a plan of the AWS steps, or of the step `only` and its dependencies."""
        plan = Plan(
            "test",
            purpose,
            "hybrid",
            "embedded",
            "direct",
            build_aws_steps(cluster, self.target, purpose),
            **plan_fields,
        )
        wanted = {only, *plan.ancestors(only)} if only else {step.id for step in plan}
        return replace(plan, steps=tuple(step for step in plan if step.id in wanted))

    @property
    def last_run_message(self) -> str:
        """The final message of the latest run."""
        with Journal(self.workspace.journal) as journal:
            return journal.runs()[-1].text

    def allow_stale_reads(self, seconds: float = TargetTimeouts.short().read_lag) -> None:
        """Make the target outwait the stale reads of injected faults."""
        self.target = replace(self.target, timeouts=replace(self.target.timeouts, read_lag=seconds))

    def execute(self, plan: Plan) -> Outcome:
        with self.acquire_runner() as (journal, context):
            if journal.run(plan.run) is None:
                journal.begin(plan.run, plan.hash, plan.purpose, plan.serial)
                self.workspace.run(plan.run).path.mkdir(parents=True, exist_ok=True)
                plan.save(self.workspace.run(plan.run).plan)
            return Executor(plan, context, journal).run()

    def compare_plan(self, plan: Plan, cluster: Topology | None = None) -> Plan:
        """Compare a plan with the account. With `cluster`, its changes have prices."""
        with self.acquire_runner() as (journal, context):
            return compare(plan, context.with_changes(topology=cluster), journal)

    @contextmanager
    def acquire_runner(self) -> Iterator[tuple[Journal, OperationContext]]:
        """Take the run lease, and yield the journal and an operation context."""
        with (
            Lease(self.workspace) as journal,
            Connections(self.target, "hybrid", self.secret_store) as connections,
        ):
            yield journal, OperationContext(self.target, "hybrid", self.secret_store, connections, journal)

    @property
    def workspace(self) -> Workspace:
        return Workspace.ensure(self.target, "hybrid")

    @property
    def secret_store(self) -> SecretStore:
        return SecretStore(self.workspace.secret_store, self.workspace.secret_store_key)

    @property
    def owner_id(self) -> str:
        return Ownership(self.secret_store, None).owner_id()

    def connections(self) -> Connections:
        """Connections for a test's own calls, after the read lag unless the test controls the clock."""
        if self.cloud._clock is time.monotonic:
            visibility = self.cloud._visibility
            until(
                lambda: not any(map(visibility.is_hidden, tuple(visibility._visible_at))),
                "the end of the read lag",
            )
        return Connections(self.target, "hybrid", self.secret_store)

    def find_resources(self, kind: str) -> list[Any]:
        """Return the cluster's resources of one type, once reads are consistent."""
        with self.open_session() as aws:
            return find_by_tag(aws, kind, {CLUSTER_TAG: "hybrid"})

    @contextmanager
    def open_session(self) -> Iterator[AwsSession]:
        """Yield an AWS session once all created resources are visible."""
        visibility = self.cloud._visibility
        until(
            lambda: not any(map(visibility.is_hidden, tuple(visibility._visible_at))),
            "the cloud to show what was made",
        )
        with self.connections() as connections:
            yield connections.aws


def build_aws_steps(cluster: Topology, target: Target, purpose: Purpose) -> tuple[Step, ...]:
    """Return the AWS steps of a bring-up, or of a destroy including its check for leftovers."""
    draft = PlanBuilder(cluster, target)
    for add in (add_aws_steps,) if purpose == "bring-up" else (add_aws_removal_steps, add_leftover_check):
        add(draft)
    return tuple(draft.steps)


@contextmanager
def open_account(
    folder: Path,
    loop: BackgroundLoop,
    moto: MotoBackend,
    clock: Callable[[], float] = time.monotonic,
    **settings: Any,
) -> Iterator[EmulatedAccount]:
    """Start an empty account whose target waits only a little longer than its reads lag."""
    loop.run(moto.reset())
    ids = {"us-east-1a": "use1-az1", "us-east-1b": "use1-az2", "us-east-1c": "use1-az6"}
    cloud = ScheduledFaultCloud(
        AwsSettings(zone_ids=ids, **settings), backend=moto, state_dir=folder, clock=clock
    )
    loop.run(cloud.start())
    (folder / "state").mkdir()
    cloud.credentials.save(folder / "state")
    lag = 0.01 if cloud.settings.timings == INSTANT else 1.0
    # Use a long call timeout, so that replies are lost only when a test injects that.
    timeouts = replace(TargetTimeouts.short(), call=WAIT_TIMEOUT_S, read_lag=lag, poll=0.1)
    clients = SingleFlightCache()
    create = AwsSession._create_client

    def get_cached_client(session: AwsSession, *client_args: Any) -> Any:
        """Creating boto3 clients for every run would take a quarter of the time."""
        key = session._credentials.access_key if session._credentials else session
        cache_key = (key, session.region, session.endpoint_url, session._attempts, *client_args)
        return clients.get_or_compute(cache_key, lambda: create(session, *client_args))

    try:
        with patch.object(AwsSession, "_create_client", get_cached_client):
            yield EmulatedAccount(
                cloud, Target.for_loopback(folder / "state", aws_endpoint=cloud.endpoint, timeouts=timeouts)
            )
    finally:
        loop.run(cloud.stop())


@pytest.fixture
def account(tmp_path: Path, loop: BackgroundLoop, moto: MotoBackend) -> Iterator[EmulatedAccount]:
    with open_account(tmp_path, loop, moto) as emulated:
        yield emulated


@pytest.fixture
def instant(tmp_path: Path, loop: BackgroundLoop, moto: MotoBackend) -> Iterator[EmulatedAccount]:
    """An account without delays, for tests that are not about timing."""
    with open_account(tmp_path, loop, moto, timings=INSTANT) as emulated:
        yield emulated
