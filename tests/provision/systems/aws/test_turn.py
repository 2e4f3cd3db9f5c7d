"""Two people with a computer each do not work on one cluster at the same time: its API and its account see to that."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from test_steps_aws import Account, account

from api_servers import Servers
from fake_world import World, small_plan
from meshlab.live.aws.session import AwsSession
from meshlab.live.kubernetes import KubernetesApi, KubernetesError
from meshlab.live.secret import Secret
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.cluster.approval import approve, phrase
from meshlab.provision.cluster.connections import KUBECONFIG
from meshlab.provision.cluster.journal import Fenced
from meshlab.provision.cluster.lease import Busy
from meshlab.provision.cluster.records import Outcome
from meshlab.provision.cluster.workspace import Workspace
from meshlab.provision.export.policies import IAM, policies
from meshlab.provision.run.attach import start_or_attach
from meshlab.provision.run.keepers import InAccount, InCluster, Keeper
from meshlab.provision.run.turn import Turn, other_at_work
from meshlab.provision.systems.session import opened
from whole_road import start

__all__ = ["account"]
At = Callable[..., Turn]


@pytest.fixture(scope="module")
def servers() -> Iterator[Servers]:
    found = Servers()
    yield found
    found.close()


@pytest.fixture(scope="module")
def api(servers: Servers) -> Iterator[KubernetesApi]:
    with servers.connect(*servers.urls()) as found:
        yield found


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
    """Whose turn it is, as seen from somebody's own workspace."""

    def made(who: str, plan: str = "Reboot master-1") -> Turn:
        return Turn(keeper, Workspace(tmp_path / who), lambda: plan, clock=lambda: now[0])

    return made


def test_of_two_who_write_what_both_have_read_the_first_one_counts(keeper: Keeper) -> None:
    for when in ("where there is none", "where there is one"):
        read = keeper.read()
        written = [
            keeper.write({**read, "spec": {"holderIdentity": f"{who} {when}"}}) for who in ("ana", "ben")
        ]
        assert written == [True, False]
        assert keeper.read()["spec"]["holderIdentity"] == f"ana {when}"


def test_the_account_keeps_nothing_of_who_is_done(aws: AwsSession, tmp_path: Path) -> None:
    with Turn(InAccount(lambda: aws, "hybrid"), Workspace(tmp_path), str):
        assert aws.call("ssm", "describe_parameters")["Parameters"]
    assert not aws.call("ssm", "describe_parameters")["Parameters"]


def test_the_plans_policy_lets_it_take_its_turn_and_without_that_only_a_recovery_goes_on(
    account: Account, aws: AwsSession, cluster: Topology, tmp_path: Path
) -> None:
    def taken(allowed: list[object], *, needed: bool = True) -> None:
        account.cloud.caller.policy = {"Statement": allowed}
        with Turn(InAccount(lambda: aws, "hybrid", needed), Workspace(tmp_path), str):
            pass

    *others, own = json.loads(policies(account.plan(cluster), cluster, "us-east-1")[IAM])["Statement"]
    taken([own])
    with pytest.raises(Busy, match="nobody can tell whether somebody else works"):
        taken(others)
    taken(others, needed=False)


def test_a_second_bring_up_makes_nothing_while_the_first_has_no_cluster_yet(
    account: Account, aws: AwsSession, cluster: Topology, tmp_path: Path
) -> None:
    with Turn(
        InAccount(lambda: aws, "hybrid"), Workspace(tmp_path / "ben"), lambda: "Bring up hybrid", lease_s=3.0
    ):
        run = start(account.plan(cluster), cluster, account.target)
        assert run.wait() is Outcome.FAILED
        assert "works on this cluster: Bring up hybrid" in run.text
    assert account.ours("vpc") == []


def test_who_comes_second_is_told_who_works_on_what(at: At, keeper: Keeper, tmp_path: Path) -> None:
    first, second = at("ana", "Upgrade Talos of hybrid"), at("ben")
    assert first.look() == "ours"
    assert second.look() == "another's"
    assert first.look() == "ours"
    with pytest.raises(
        Busy, match=r"@.* works on this cluster: Upgrade Talos of hybrid; last heard of at 20"
    ):
        second.__enter__()
    assert "Upgrade Talos" in other_at_work(keeper, Workspace(tmp_path / "ben"))
    assert other_at_work(keeper, Workspace(tmp_path / "ana")) == ""


def test_who_is_gone_is_followed_after_a_while_and_does_nothing_more_if_he_comes_back(
    at: At, now: list[float]
) -> None:
    first, second = at("ana"), at("ben")
    assert first.look() == "ours"
    assert second.look() == "another's"
    now[0] = 14.0
    assert second.look() == "another's"
    now[0] = 15.0
    assert second.look() == "ours"
    first.insist()
    assert first.look() == "another's"
    with pytest.raises(Fenced, match="does nothing more"):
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
    def away() -> KubernetesApi:
        raise KubernetesError("no API server answers")

    with Turn(InCluster(away), Workspace(tmp_path / "ana"), str) as turn:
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
        assert "works on this cluster: Upgrade Talos of hybrid" in run.text
    assert world.log() == []
    assert start_or_attach(plan, cluster, target, runner=fake_runner).wait() is Outcome.DONE
