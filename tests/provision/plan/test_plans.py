"""The content, order and validation of bring-up and destroy plans."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path

import pytest

from meshlab.commands.bringup.plans import plan as plan_command
from meshlab.commands.bringup.shown import passed_over
from meshlab.live.target import DialRule, NoTarget, Target
from meshlab.model import State, Topology
from meshlab.model.components import LoadBalancer
from meshlab.model.spec import data_file
from meshlab.provision.bringup import destroy, plan_bringup
from meshlab.provision.guard.guard import Guard
from meshlab.provision.maintenance.reboot import plan_reboot
from meshlab.provision.plan.draft import CannotPlan
from meshlab.provision.plan.plan import BadPlan, Plan, in_order
from meshlab.provision.plan.preview import preview, rows, summary
from meshlab.provision.run.histories import planned
from meshlab.provision.run.tokens import client_token
from meshlab.provision.state.records import open_intent
from meshlab.provision.systems.aws.steps import policy
from meshlab.provision.systems.kubernetes.objects import differences
from meshlab.provision.systems.operations import operation_for


@pytest.fixture
def plan(cluster: Topology, target: Target) -> Plan:
    return plan_bringup(cluster, target, looked=False)


def test_every_step_names_an_operation_that_exists(plan: Plan, cluster: Topology, target: Target) -> None:
    for step in (*plan, *destroy(cluster, target, looked=False)):
        assert operation_for(step).step is step


def test_bootstrap_and_init_are_the_irreversible_steps(plan: Plan) -> None:
    assert [step.id for step in plan if step.irreversible] == ["talos/bootstrap", "vault/init"]


def test_bootstrap_waits_for_every_master_and_vault_for_its_voters(plan: Plan) -> None:
    before = {f"talos/master-{n}-config" for n in (1, 2, 3)}
    assert before <= {s.id for s in plan if "talos/bootstrap" in plan.descendants(s.id)}
    assert "vault/voters" in plan["verify/claims"].needs


def test_who_approves_a_direct_plan_is_told_that_it_goes_past_omni(
    plan: Plan, cluster: Topology, target: Target
) -> None:
    assert "--mode omni" in passed_over(plan, cluster)[0]
    assert cluster.orchestrator is not None
    locked = cluster.with_component(replace(cluster.orchestrator, disk_encryption=True))
    assert "without disk encryption" in passed_over(plan, locked)[0]
    assert passed_over(destroy(cluster, target, looked=False), cluster) == []


def test_who_approves_a_plan_is_told_which_load_balancer_it_does_not_make(
    plan: Plan, cluster: Topology
) -> None:
    front = replace(cluster, components=(*cluster.components, LoadBalancer(name="front")))
    assert passed_over(plan, front)[0].startswith("this plan does not create load balancer front")


def test_the_same_topology_gives_the_same_plan(plan: Plan, cluster: Topology, target: Target) -> None:
    assert plan_bringup(cluster, target, looked=False).hash == plan.hash


def test_no_key_is_in_a_plan(plan: Plan) -> None:
    text = json.dumps(plan.to_dict())
    for word in ("PRIVATE KEY", "BEGIN CERTIFICATE", "root_token", "bootstraptoken"):
        assert word not in text


def test_every_step_can_be_read_aloud(plan: Plan) -> None:
    for step in plan:
        text = preview(plan, step)
        assert step.why in text and "Duration:" in text
        assert len(step.why) > 20 and step.why.endswith("."), step.id
    assert len(rows(plan)) == len(plan)
    assert summary(plan).startswith(f"{len(plan)} steps")


def test_the_planned_history_ends_with_everything_up(plan: Plan, cluster: Topology) -> None:
    history = planned(plan, cluster)
    ends = {name: history.of(name)[-1].state for name in history.components}
    assert {"etcd", "vault", "kubernetes-api", "solana", "master-1"} <= set(ends)
    assert set(ends.values()) == {State.UP}


def test_a_dead_rack_keeps_no_cloud_running(cluster: Topology, target: Target) -> None:
    plan = destroy(cluster, target, leave_out=("worker-2",), looked=False)
    assert "remove/talos/worker-2" not in [step.id for step in plan]
    assert "remove/talos/worker-1" in plan["remove/aws/master-1"].needs
    assert plan.hash != destroy(cluster, target, looked=False).hash, (
        "it has words of its own to be approved by"
    )


@pytest.mark.parametrize("name", ["master-1", "worker-9"])
def test_what_is_not_wiped_cannot_be_left_out(name: str, cluster: Topology, target: Target) -> None:
    with pytest.raises(CannotPlan, match="only to non-EC2"):
        destroy(cluster, target, leave_out=(name,), looked=False)


def test_destroy_goes_in_the_order_in_which_aws_lets_go(cluster: Topology, target: Target) -> None:
    order = [step.id.removeprefix("remove/") for step in destroy(cluster, target, looked=False)]
    expected = [
        "aws/master-1",
        "aws/launch-template",
        "aws/security-group",
        "aws/routes",
        "aws/gateway",
        "aws/vpc",
    ]
    assert [step for step in order if step in expected] == expected
    assert order[-1] == "verify/nothing-left"


def test_a_machine_without_an_address_cannot_be_planned(cluster: Topology, target: Target) -> None:
    without = cluster.with_component(replace(cluster.machine("worker-2"), address=""))
    with pytest.raises(CannotPlan, match="worker-2: set `address`"):
        plan_bringup(without, target, looked=False)


def test_steps_that_need_each_other_are_named(plan: Plan) -> None:
    vpc = replace(plan["aws/vpc"], needs=("aws/gateway",))
    with pytest.raises(BadPlan, match="cycle between steps: aws/vpc, aws/gateway"):
        in_order((vpc, plan["aws/gateway"]))


def test_rebooting_two_masters_at_once_is_refused_one_after_the_other_is_not(
    cluster: Topology, target: Target
) -> None:
    masters = ["master-1", "master-2"]
    assert Guard(cluster).refusals(plan_reboot(cluster, target, masters)) == ()
    refused = Guard(cluster).refusals(plan_reboot(cluster, target, masters, at_once=True))
    assert "no quorum" in refused[0].reason and "vault" in refused[0].reason


def test_tokens_are_short_ascii_and_differ_by_run_step_and_generation() -> None:
    tokens = {client_token(*parts) for parts in (("a", "b", 0), ("a", "b", 1), ("a", "c", 0), ("d", "b", 0))}
    assert len(tokens) == 4
    assert all(token.isascii() and len(token) <= 64 for token in tokens)
    assert client_token("a", "b", 0) in tokens


def test_what_the_server_adds_is_no_difference() -> None:
    desired = {"spec": {"replicas": 1, "limits": {"memory": "1Gi"}, "list": [{"a": 1}], "empty": {}}}
    current = {
        "spec": {"replicas": 1, "limits": {"memory": "1024Mi"}, "list": [{"a": 1, "b": 2}], "more": 1},
        "status": {},
    }
    assert list(differences(desired, current)) == []
    current["spec"]["replicas"] = 2
    assert list(map(str, differences(desired, current))) == ["spec.replicas is 2, not 1"]


def test_no_target_is_chosen_by_itself(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("MESHLAB_STATE", str(tmp_path))
    with pytest.raises(NoTarget, match="emulate up"):
        Target.named("embedded")
    with pytest.raises(NoTarget, match="unknown target"):
        Target.named("production")
    assert Target.live().real


def test_a_target_survives_its_file(tmp_path: Path) -> None:
    target = Target.for_loopback(tmp_path, aws_endpoint="http://127.0.0.1:1")
    target.save(tmp_path / "target.json")
    assert Target.load(tmp_path / "target.json") == target
    assert target.dial("10.20.1.11") == "127.20.1.11"
    assert DialRule("10.0.0.0/8", "127.0.0.0/8").apply("192.0.2.1") is None


def test_without_records_no_intent_is_open() -> None:
    assert open_intent([]) is None


def test_a_real_target_is_planned_without_credentials_and_what_was_not_seen_is_said(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """The output explains the unchecked steps, and suggests a command for the same target."""
    monkeypatch.setenv("MESHLAB_STATE", str(tmp_path))
    for name in ("AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE"):
        monkeypatch.setenv(name, str(tmp_path / "none"))
    for name in ("ACCESS_KEY_ID", "SECRET_ACCESS_KEY", "SESSION_TOKEN", "PROFILE", "DEFAULT_PROFILE"):
        monkeypatch.delenv(f"AWS_{name}", raising=False)
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setattr("meshlab.live.access.ways.Ways.dial", lambda self, machine: "127.0.0.1")
    plan_command(data_file("reference.yaml"), "live")
    output = " ".join(capsys.readouterr().out.split())
    assert "(no AWS credentials found: run `aws sso login`" in output
    assert "+0.00 USD per month, and up to 456" in output
    assert "--target live --approve" in output


def test_a_policy_is_written_without_a_look_at_anything_live(
    cluster: Topology,
    target: Target,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    def fail_live_call(*_: object, **__: object) -> None:
        raise AssertionError("a policy follows from the steps alone")

    monkeypatch.setattr("meshlab.provision.planner.compare", fail_live_call)
    monkeypatch.setattr("meshlab.provision.guard.observed.verdicts", fail_live_call)
    target_file = tmp_path / "target.json"
    output_dir = tmp_path / "policies"
    target.save(target_file)
    plan_command(data_file("reference.yaml"), str(target_file), policy=True, output=output_dir, as_json=True)
    files = {file.name: file.read_text() for file in output_dir.iterdir()}
    assert files == json.loads(capsys.readouterr().out) and set(files) == {
        "iam.json",
        "rbac.yaml",
        "vault.hcl",
    }
    *step_statements, lease_statement = json.loads(files["iam.json"])["Statement"]
    assert step_statements == policy(plan_bringup(cluster, target, looked=False), target.region)["Statement"]
    assert lease_statement["Resource"] == [f"arn:aws:ssm:{target.region}:*:parameter/meshlab/hybrid/turn"]
    assert "kind: Namespace" not in files["rbac.yaml"], "`kubectl delete -f` would take Vault with it"
    assert "*" not in files["rbac.yaml"] + files["vault.hcl"]
