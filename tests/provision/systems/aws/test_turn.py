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

from fakes.fake_world import World, small_plan
from meshlab.live.aws import parameters
from meshlab.live.aws.session import AwsSession
from meshlab.live.kubernetes import KubernetesApi, KubernetesError
from meshlab.live.secret import Secret
from meshlab.live.target import Target
from meshlab.model import LiveError, Topology
from meshlab.model.spec import dump
from meshlab.provision.export.policies import IAM, policies
from meshlab.provision.run.attach import start_or_attach
from meshlab.provision.run.lease_backends import InAccount, InCluster, Keeper
from meshlab.provision.run.turn import PLAN, Turn, followed, other_at_work
from meshlab.provision.state.approval import approve, phrase
from meshlab.provision.state.connections import KUBECONFIG
from meshlab.provision.state.journal import Fenced
from meshlab.provision.state.lease import Busy
from meshlab.provision.state.records import Outcome
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.session import opened
from support.api_servers import Servers
from support.clock import PATIENCE_S
from support.e2e_cluster import start
from support.provision.aws_account import Account, account

__all__ = ["account"]
At = Callable[..., Turn]


@pytest.fixture(scope="module")
def servers() -> Iterator[Servers]:
    running = Servers()
    yield running
    running.close()


@pytest.fixture(scope="module")
def api(servers: Servers) -> Iterator[KubernetesApi]:
    with servers.connect(*servers.urls()) as client:
        yield client


@pytest.fixture
def now() -> list[float]:
    return [0.0]


@pytest.fixture
def aws(account: Account) -> Iterator[AwsSession]:
    with account.connections() as connections:
        yield connections.aws


@pytest.fixture(params=["in the cluster", "in the account"])
def keeper(request: pytest.FixtureRequest) -> Keeper:
    if request.param == "in the account":
        aws = request.getfixturevalue("aws")
        return InAccount(lambda: aws, "hybrid")
    api = request.getfixturevalue("api")
    api.delete("coordination.k8s.io/v1", "Lease", "meshlab", "kube-system")
    return InCluster(lambda: api)


@pytest.fixture
def at(keeper: Keeper, tmp_path: Path, now: list[float]) -> At:
    """A factory for the run lease as seen from one user's workspace."""

    def make_lease(who: str, plan: str = "Reboot master-1") -> Turn:
        return Turn(keeper, Workspace(tmp_path / who), lambda: plan, clock=lambda: now[0])

    return make_lease


def test_of_two_who_write_what_both_have_read_the_first_one_counts(keeper: Keeper) -> None:
    for when in ("where there is none", "where there is one"):
        read = keeper.read()
        written = [
            keeper.write({**read, "spec": {"holderIdentity": f"{user} {when}"}}) for user in ("ana", "ben")
        ]
        assert written == [True, False]
        assert keeper.read()["spec"]["holderIdentity"] == f"ana {when}"


def test_who_lost_a_race_in_the_account_disturbs_nobody_whenever_his_write_arrives(aws: AwsSession) -> None:
    assert parameters.write(aws, "/turn", "gone", 0)
    assert [parameters.write(aws, "/turn", user, 1) for user in ("ana", "ben", "cem")] == [True, False, False]
    assert parameters.read(aws, "/turn") == ("ana", 4)
    assert parameters.write(aws, "/turn", "ana again", 4)
    parameters.delete(aws, "/turn")
    assert not parameters.write(aws, "/turn", "dan, very late", 5)
    assert parameters.read(aws, "/turn") == ("", 1)


def test_the_account_keeps_the_turn_between_runs_and_nothing_after_a_destroy(
    aws: AwsSession, tmp_path: Path
) -> None:
    for last in (False, True):
        with Turn(InAccount(lambda: aws, "hybrid", last=last), Workspace(tmp_path / str(last)), str):
            pass
        assert bool(aws.call("ssm", "describe_parameters")["Parameters"]) is not last


def test_what_another_has_put_in_its_place_is_not_written_over(aws: AwsSession, tmp_path: Path) -> None:
    aws.call("ssm", "put_parameter", Name="/meshlab/hybrid/turn", Value="keep off", Type="String")
    with pytest.raises(Busy, match=r"/meshlab/hybrid/turn .* meshlab did not write"):
        Turn(InAccount(lambda: aws, "hybrid"), Workspace(tmp_path), str).__enter__()


def test_who_follows_hears_each_change_once_and_the_end_and_writes_nothing(
    keeper: Keeper, tmp_path: Path
) -> None:
    progress = ["Reboot (0 of 2 steps)"]
    ana = Turn(keeper, Workspace(tmp_path), lambda: progress[-1])
    assert ana.look() == "ours"
    updates = ["Reboot (0 of 2 steps)", "Reboot (1 of 2 steps)", "Reboot (2 of 2 steps), done"]

    def advance(_: float) -> None:
        progress.append(updates.pop(0))
        ana.look() if updates else ana.__exit__()

    reported = [
        line.partition(": ")[2] for line in followed([SimpleNamespace(read=keeper.read)], pause=advance)
    ]  # type: ignore[list-item]
    assert reported == progress[1:]
    assert list(followed([keeper])) == []


def test_who_follows_a_runner_that_died_is_not_told_that_it_ended(at: At, keeper: Keeper) -> None:
    assert at("ana").look() == "ours"
    with pytest.raises(LiveError, match="not renewed its lease for 15 s"):
        list(followed([keeper], clock=count().__next__, pause=id))


def test_a_second_computer_without_the_clusters_keys_follows_a_bring_up_by_the_account(
    account: Account, aws: AwsSession, cluster: Topology, tmp_path: Path
) -> None:
    replace(account.target, directory=tmp_path / "ben").save(tmp_path / "ben.json")
    (tmp_path / "ben").mkdir()
    account.cloud.credentials.save(tmp_path / "ben")
    (tmp_path / "spec.yaml").write_text(dump(cluster))
    plan = account.plan(cluster, only="aws/vpc")
    assert start(plan, cluster, account.target).wait() is Outcome.DONE
    final_status = InAccount(lambda: aws, "hybrid").read()["metadata"]["annotations"][PLAN]
    assert final_status == f"test ({len(plan)} of {len(plan)} steps), done"

    arguments = ["status", str(tmp_path / "spec.yaml"), "--target", str(tmp_path / "ben.json"), "--follow"]
    with Turn(InAccount(lambda: aws, "hybrid"), Workspace(tmp_path / "ana"), lambda: "Bring up hybrid"):
        ben = subprocess.Popen(
            [sys.executable, "-m", "meshlab", *arguments], stderr=PIPE, stdout=PIPE, text=True
        )
        first = ben.stderr.readline() if ben.stderr else ""
    rest = ben.communicate(timeout=PATIENCE_S)[1]
    assert "is running a plan on this cluster: Bring up hybrid" in first
    assert "no run is active" in rest and ben.returncode == 0


def test_the_plans_policy_lets_it_take_its_turn_and_without_that_only_a_recovery_goes_on(
    account: Account, aws: AwsSession, cluster: Topology, tmp_path: Path
) -> None:
    def acquire(allowed: list[object], *, needed: bool = True) -> None:
        account.cloud.caller.policy = {"Statement": allowed}
        with Turn(InAccount(lambda: aws, "hybrid", needed), Workspace(tmp_path), str):
            pass

    *others, lease_statement = json.loads(policies(account.plan(cluster), cluster, "us-east-1")[IAM])[
        "Statement"
    ]
    acquire([lease_statement])
    with pytest.raises(Busy, match="cannot check whether another run"):
        acquire(others)
    acquire(others, needed=False)


def test_a_second_bring_up_makes_nothing_while_the_first_has_no_cluster_yet(
    account: Account, aws: AwsSession, cluster: Topology, tmp_path: Path
) -> None:
    with Turn(
        InAccount(lambda: aws, "hybrid"), Workspace(tmp_path / "ben"), lambda: "Bring up hybrid", lease_s=3.0
    ):
        run = start(account.plan(cluster), cluster, account.target)
        assert run.wait() is Outcome.FAILED
        assert "is running a plan on this cluster: Bring up hybrid" in run.text
    assert account.ours("vpc") == []


def test_who_comes_second_is_told_who_works_on_what(at: At, keeper: Keeper, tmp_path: Path) -> None:
    first = at("ana", "Upgrade Talos of hybrid")
    second = at("ben")
    assert first.look() == "ours"
    assert second.look() == "another's"
    assert first.look() == "ours"
    with pytest.raises(
        Busy,
        match=r"@.* is running a plan on this cluster: Upgrade Talos of hybrid; lease last renewed at 20",
    ):
        second.__enter__()
    assert "Upgrade Talos" in other_at_work([keeper], Workspace(tmp_path / "ben"))
    assert other_at_work([keeper], Workspace(tmp_path / "ana")) == ""


def test_who_is_gone_is_followed_after_a_while_and_does_nothing_more_if_he_comes_back(
    at: At, now: list[float]
) -> None:
    first = at("ana")
    second = at("ben")
    assert first.look() == "ours"
    assert second.look() == "another's"
    now[0] = 14.0
    assert second.look() == "another's"
    now[0] = 15.0
    assert second.look() == "ours"
    first.insist()
    assert first.look() == "another's"
    with pytest.raises(Fenced, match="is stopping"):
        first.insist()
    assert second.look() == "ours"


def test_the_next_runner_of_the_same_workspace_goes_on_at_once_and_an_ended_one_leaves_nothing(
    at: At,
) -> None:
    assert at("ana").look() == "ours"
    with at("ana"):
        assert at("ben").look() == "another's"
    with at("ben"):
        pass


def test_where_nobody_answers_the_work_goes_on(tmp_path: Path) -> None:
    def fail_to_connect() -> KubernetesApi:
        raise KubernetesError("no API server answers")

    with Turn(InCluster(fail_to_connect), Workspace(tmp_path / "ana"), str) as turn:
        turn.insist()


def test_a_run_ends_with_the_word_who_else_is_at_work(
    servers: Servers,
    api: KubernetesApi,
    world: World,
    cluster: Topology,
    target: Target,
    fake_runner: tuple[str, str],
    tmp_path: Path,
) -> None:
    plan = small_plan(world.path)
    with opened(target, plan.cluster) as context:
        kubeconfig = Secret(json.dumps(servers.kubeconfig()), name="kubeconfig")
        context.strongbox.put(KUBECONFIG, kubeconfig)
        assert context.journal is not None
        approval = approve(plan, phrase(plan), context.journal)
    with Turn(
        InCluster(lambda: api), Workspace(tmp_path / "ben"), lambda: "Upgrade Talos of hybrid", lease_s=3.0
    ):
        run = start_or_attach(plan, cluster, target, approval, runner=fake_runner)
        assert run.wait() is Outcome.FAILED
        assert "is running a plan on this cluster: Upgrade Talos of hybrid" in run.text
    assert world.log() == []
    assert start_or_attach(plan, cluster, target, runner=fake_runner).wait() is Outcome.DONE
