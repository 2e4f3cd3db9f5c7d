"""A lease in Kubernetes or in the AWS account keeps two computers from changing one cluster at the same time."""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Callable, Iterator
from dataclasses import replace
from itertools import count
from pathlib import Path
from subprocess import PIPE
from types import SimpleNamespace

import pytest

from fakes.fake_operations import FakeCloud, make_small_plan
from meshlab.live.aws import parameters
from meshlab.live.aws.session import AwsSession
from meshlab.live.kubernetes import KubernetesApi, KubernetesError
from meshlab.live.secret import Secret
from meshlab.live.target import Target
from meshlab.model import LiveError, Topology
from meshlab.model.spec import dump
from meshlab.provision.export.policies import IAM_FILE, export_policies
from meshlab.provision.run.attach import start_or_attach
from meshlab.provision.run.distributed_lease import (
    PLAN_ANNOTATION,
    DistributedLease,
    describe_other_holder,
    follow_lease,
)
from meshlab.provision.run.lease_backends import AwsLeaseBackend, KubernetesLeaseBackend, LeaseBackend
from meshlab.provision.state.approval import approve, format_approval_phrase
from meshlab.provision.state.connections import KUBECONFIG
from meshlab.provision.state.journal import Fenced
from meshlab.provision.state.lease import Busy
from meshlab.provision.state.records import Outcome
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.session import open_context
from support.api_servers import ApiServerGroup
from support.clock import WAIT_TIMEOUT_S
from support.e2e_cluster import start
from support.provision.aws_account import EmulatedAccount, account

__all__ = ["account"]
LeaseFactory = Callable[..., DistributedLease]


@pytest.fixture(scope="module")
def servers() -> Iterator[ApiServerGroup]:
    running = ApiServerGroup()
    yield running
    running.close()


@pytest.fixture(scope="module")
def api(servers: ApiServerGroup) -> Iterator[KubernetesApi]:
    with servers.connect(*servers.urls()) as client:
        yield client


@pytest.fixture
def now() -> list[float]:
    return [0.0]


@pytest.fixture
def aws(account: EmulatedAccount) -> Iterator[AwsSession]:
    with account.connections() as connections:
        yield connections.aws


@pytest.fixture(params=["in the cluster", "in the account"])
def backend(request: pytest.FixtureRequest) -> LeaseBackend:
    if request.param == "in the account":
        aws = request.getfixturevalue("aws")
        return AwsLeaseBackend(lambda: aws, "hybrid")
    api = request.getfixturevalue("api")
    api.delete("coordination.k8s.io/v1", "Lease", "meshlab", "kube-system")
    return KubernetesLeaseBackend(lambda: api)


@pytest.fixture
def lease_for(backend: LeaseBackend, tmp_path: Path, now: list[float]) -> LeaseFactory:
    """A factory for the run lease as seen from one user's workspace."""

    def make_lease(user: str, plan: str = "Reboot master-1") -> DistributedLease:
        return DistributedLease(backend, Workspace(tmp_path / user), lambda: plan, clock=lambda: now[0])

    return make_lease


def test_first_concurrent_write_wins(backend: LeaseBackend) -> None:
    for when in ("where there is none", "where there is one"):
        read = backend.read()
        written = [
            backend.write({**read, "spec": {"holderIdentity": f"{user} {when}"}}) for user in ("ana", "ben")
        ]
        assert written == [True, False]
        assert backend.read()["spec"]["holderIdentity"] == f"ana {when}"


def test_losing_ssm_write_has_no_effect(aws: AwsSession) -> None:
    assert parameters.write(aws, "/turn", "gone", 0)
    assert [parameters.write(aws, "/turn", user, 1) for user in ("ana", "ben", "cem")] == [True, False, False]
    assert parameters.read(aws, "/turn") == ("ana", 4)
    assert parameters.write(aws, "/turn", "ana again", 4)
    parameters.delete(aws, "/turn")
    assert not parameters.write(aws, "/turn", "dan, very late", 5)
    assert parameters.read(aws, "/turn") == ("", 1)


def test_ssm_lease_is_deleted_only_after_destroy(aws: AwsSession, tmp_path: Path) -> None:
    for last in (False, True):
        with DistributedLease(
            AwsLeaseBackend(lambda: aws, "hybrid", delete_on_release=last),
            Workspace(tmp_path / str(last)),
            str,
        ):
            pass
        assert bool(aws.call("ssm", "describe_parameters")["Parameters"]) is not last


def test_foreign_ssm_parameter_is_not_overwritten(aws: AwsSession, tmp_path: Path) -> None:
    aws.call("ssm", "put_parameter", Name="/meshlab/hybrid/turn", Value="keep off", Type="String")
    with pytest.raises(Busy, match=r"/meshlab/hybrid/turn .* meshlab did not write"):
        DistributedLease(AwsLeaseBackend(lambda: aws, "hybrid"), Workspace(tmp_path), str).__enter__()


def test_follower_reports_each_change_once(backend: LeaseBackend, tmp_path: Path) -> None:
    progress = ["Reboot (0 of 2 steps)"]
    ana = DistributedLease(backend, Workspace(tmp_path), lambda: progress[-1])
    assert ana.try_acquire_or_renew() == "ours"
    updates = ["Reboot (0 of 2 steps)", "Reboot (1 of 2 steps)", "Reboot (2 of 2 steps), done"]

    def advance(_: float) -> None:
        progress.append(updates.pop(0))
        ana.try_acquire_or_renew() if updates else ana.__exit__()

    reported = [
        line.partition(": ")[2] for line in follow_lease([SimpleNamespace(read=backend.read)], pause=advance)
    ]  # type: ignore[list-item]
    assert reported == progress[1:]
    assert list(follow_lease([backend])) == []


def test_follower_detects_dead_runner(lease_for: LeaseFactory, backend: LeaseBackend) -> None:
    assert lease_for("ana").try_acquire_or_renew() == "ours"
    with pytest.raises(LiveError, match="not renewed its lease for 15 s"):
        list(follow_lease([backend], clock=count().__next__, pause=id))


def test_follow_through_aws_needs_no_cluster_keys(
    account: EmulatedAccount, aws: AwsSession, cluster: Topology, tmp_path: Path
) -> None:
    replace(account.target, directory=tmp_path / "ben").save(tmp_path / "ben.json")
    (tmp_path / "ben").mkdir()
    account.cloud.credentials.save(tmp_path / "ben")
    (tmp_path / "spec.yaml").write_text(dump(cluster))
    plan = account.plan(cluster, only="aws/vpc")
    assert start(plan, cluster, account.target).wait() is Outcome.DONE
    final_status = AwsLeaseBackend(lambda: aws, "hybrid").read()["metadata"]["annotations"][PLAN_ANNOTATION]
    assert final_status == f"test ({len(plan)} of {len(plan)} steps), done"

    arguments = ["status", str(tmp_path / "spec.yaml"), "--target", str(tmp_path / "ben.json"), "--follow"]
    with DistributedLease(
        AwsLeaseBackend(lambda: aws, "hybrid"), Workspace(tmp_path / "ana"), lambda: "Bring up hybrid"
    ):
        ben = subprocess.Popen(
            [sys.executable, "-m", "meshlab", *arguments], stderr=PIPE, stdout=PIPE, text=True
        )
        first = ben.stderr.readline() if ben.stderr else ""
    rest = ben.communicate(timeout=WAIT_TIMEOUT_S)[1]
    assert "is running a plan on this cluster: Bring up hybrid" in first
    assert "no run is active" in rest and ben.returncode == 0


def test_lease_permission_is_optional_only_in_recovery(
    account: EmulatedAccount, aws: AwsSession, cluster: Topology, tmp_path: Path
) -> None:
    def acquire(allowed: list[object], *, needed: bool = True) -> None:
        account.cloud.caller.policy = {"Statement": allowed}
        with DistributedLease(AwsLeaseBackend(lambda: aws, "hybrid", needed), Workspace(tmp_path), str):
            pass

    *others, lease_statement = json.loads(
        export_policies(account.plan(cluster), cluster, "us-east-1")[IAM_FILE]
    )["Statement"]
    acquire([lease_statement])
    with pytest.raises(Busy, match="cannot check whether another run"):
        acquire(others)
    acquire(others, needed=False)


def test_concurrent_bring_up_creates_nothing(
    account: EmulatedAccount, aws: AwsSession, cluster: Topology, tmp_path: Path
) -> None:
    with DistributedLease(
        AwsLeaseBackend(lambda: aws, "hybrid"),
        Workspace(tmp_path / "ben"),
        lambda: "Bring up hybrid",
        lease_s=3.0,
    ):
        run = start(account.plan(cluster), cluster, account.target)
        assert run.wait() is Outcome.FAILED
        assert "is running a plan on this cluster: Bring up hybrid" in run.text
    assert account.find_resources("vpc") == []


def test_busy_error_names_holder_and_plan(
    lease_for: LeaseFactory, backend: LeaseBackend, tmp_path: Path
) -> None:
    first = lease_for("ana", "Upgrade Talos of hybrid")
    second = lease_for("ben")
    assert first.try_acquire_or_renew() == "ours"
    assert second.try_acquire_or_renew() == "another's"
    assert first.try_acquire_or_renew() == "ours"
    with pytest.raises(
        Busy,
        match=r"@.* is running a plan on this cluster: Upgrade Talos of hybrid; lease last renewed at 20",
    ):
        second.__enter__()
    assert "Upgrade Talos" in describe_other_holder([backend], Workspace(tmp_path / "ben"))
    assert describe_other_holder([backend], Workspace(tmp_path / "ana")) == ""


def test_expired_holder_is_replaced_and_fenced(lease_for: LeaseFactory, now: list[float]) -> None:
    first = lease_for("ana")
    second = lease_for("ben")
    assert first.try_acquire_or_renew() == "ours"
    assert second.try_acquire_or_renew() == "another's"
    now[0] = 14.0
    assert second.try_acquire_or_renew() == "another's"
    now[0] = 15.0
    assert second.try_acquire_or_renew() == "ours"
    first.ensure_held()
    assert first.try_acquire_or_renew() == "another's"
    with pytest.raises(Fenced, match="is stopping"):
        first.ensure_held()
    assert second.try_acquire_or_renew() == "ours"


def test_same_workspace_reacquires_and_releases(
    lease_for: LeaseFactory,
) -> None:
    assert lease_for("ana").try_acquire_or_renew() == "ours"
    with lease_for("ana"):
        assert lease_for("ben").try_acquire_or_renew() == "another's"
    with lease_for("ben"):
        pass


def test_unreachable_backend_does_not_block(tmp_path: Path) -> None:
    def fail_to_connect() -> KubernetesApi:
        raise KubernetesError("no API server answers")

    with DistributedLease(KubernetesLeaseBackend(fail_to_connect), Workspace(tmp_path / "ana"), str) as turn:
        turn.ensure_held()


def test_run_fails_while_lease_is_taken(
    servers: ApiServerGroup,
    api: KubernetesApi,
    fake_cloud: FakeCloud,
    cluster: Topology,
    target: Target,
    fake_runner: tuple[str, ...],
    tmp_path: Path,
) -> None:
    plan = make_small_plan(fake_cloud.path)
    with open_context(target, plan.cluster) as context:
        kubeconfig = Secret(json.dumps(servers.kubeconfig()), name="kubeconfig")
        context.secret_store.put(KUBECONFIG, kubeconfig)
        assert context.journal is not None
        approval = approve(plan, format_approval_phrase(plan), context.journal)
    with DistributedLease(
        KubernetesLeaseBackend(lambda: api),
        Workspace(tmp_path / "ben"),
        lambda: "Upgrade Talos of hybrid",
        lease_s=3.0,
    ):
        run = start_or_attach(plan, cluster, target, approval, runner=fake_runner)
        assert run.wait() is Outcome.FAILED
        assert "is running a plan on this cluster: Upgrade Talos of hybrid" in run.text
    assert fake_cloud.log() == []
    assert start_or_attach(plan, cluster, target, runner=fake_runner).wait() is Outcome.DONE
