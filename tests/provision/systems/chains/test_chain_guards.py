"""Each refusal and wait of the steps that restart, stop or erase a chain replica.

`tests/provision/mutants/chains.toml` removes these guards one at a time.
"""

from __future__ import annotations

from contextlib import contextmanager
from copy import deepcopy
from dataclasses import replace

import pytest

import meshlab
from fakes.chain_api import ChainRun, FakeChainApi
from fakes.chain_objects import list_objects, make_builder, own, plan_chains, plan_resync
from meshlab.live.initial_data import RemoteArchive
from meshlab.live.kubernetes import KubernetesError
from meshlab.provision.maintenance.rotation.jwt import add_restarts
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.plan.outcome import Found, StepFailed
from meshlab.provision.systems.chains import archives
from meshlab.provision.systems.chains.pods import is_serving
from meshlab.provision.systems.chains.running import DeployedChains
from meshlab.provision.systems.kubernetes.steps import APPLY_DURATION
from support.provision.operation_context import open_journal

BASE = meshlab.load("hardened").remove("solana").remove("tron")
UPGRADED = BASE.update("ethereum", image="ethereum/client-go:v1.17.13")
PRUNED = BASE.update("ethereum", args={"--history.state": "128"})
SHRUNK = BASE.update("ethereum", machines=["worker-5"], replicas=1)
OBJECTS = list_objects(BASE.topology)
RESYNC = plan_resync(UPGRADED, own(OBJECTS), "worker-2")
UPGRADE, PRUNE, REMOVAL = (plan_chains(spec.topology, own(OBJECTS)) for spec in (UPGRADED, PRUNED, SHRUNK))

STOP, ERASE, RESTART = (
    "chains/stop-ethereum-0",
    "chains/erase-ethereum-0",
    "kubernetes/ethereum-0-statefulset",
)
POD, OTHER_POD, ERASE_POD = "ethereum-0-0", "ethereum-1-0", "erase-ethereum-0-data"
VOLUME, LAST_COPY = "chains/data-ethereum-0-0", "ethereum:last-copy"
DENIED = KubernetesError("ValidatingAdmissionPolicy denied request", 422, "Invalid")
MISSING = RemoteArchive(error="404", is_missing=True)
OVER_QUOTA = KubernetesError("exceeded quota: chains, requested: pods=1", 403, "Forbidden")


@pytest.fixture
def api():
    return FakeChainApi(deepcopy(OBJECTS))


@pytest.fixture
def start(api, target):
    with open_journal(target) as journal:
        yield lambda plan: ChainRun(plan, api, target, journal)


@pytest.fixture
def stopped(api):
    api.merge({"kind": "StatefulSet", "metadata": {"name": "ethereum-0"}}, {"spec": {"replicas": 0}})
    api.writes.clear()


@contextmanager
def fails(api, reaction, writes=0):
    """Expect a step to be refused (``needs-you``) or to be still waiting (``retry``), after this many writes."""
    with pytest.raises(StepFailed) as failure:
        yield
    assert (failure.value.reaction, len(api.writes)) == (reaction, writes)


def without_consent(plan, name):
    """Return a plan whose approval does not have to contain a name, as if the planner had missed it."""
    return replace(plan, losses=tuple(loss for loss in plan.losses if loss.name != name))


def test_a_healthy_service_lets_each_step_act(api, start):
    run = start(RESYNC)
    run.perform(STOP)
    run.perform(ERASE)
    assert api.writes == [("merge", "StatefulSet", "ethereum-0"), ("apply", "Pod", ERASE_POD)]
    assert not api.find("", "Pod", ERASE_POD)


def test_a_healthy_service_lets_a_replica_restart(api, start):
    start(UPGRADE).perform(RESTART)
    assert api.writes == [("apply", "StatefulSet", "ethereum-0")]


@pytest.mark.parametrize("is_restored", [False, True])
def test_a_pod_without_a_stop_delay_is_unready_before_it_is_deleted(api, start, monkeypatch, is_restored):
    def merge(reference, patch, subresource):
        FakeChainApi.merge(api, reference, patch, subresource)
        if is_restored and len(api.writes) == 1:  # The kubelet has rewritten the status.
            api.set_ready("Pod", POD, "True")

    def delete(*arguments):
        assert not is_serving(api.find("", "Pod", POD))
        FakeChainApi.delete(api, *arguments)

    for container in api.find("", "Pod", POD)["spec"]["containers"]:
        del container["lifecycle"]
    api.has_controllers = False
    monkeypatch.setattr(api, "merge", merge)
    monkeypatch.setattr(api, "delete", delete)
    start(UPGRADE).perform(RESTART)
    marks = [("merge", "Pod", POD)] * (2 if is_restored else 1)
    assert api.writes == [*marks, ("delete", "Pod", POD), ("apply", "StatefulSet", "ethereum-0")]


def test_a_restart_waits_for_an_unready_spare(api, start):
    api.set_ready("Pod", OTHER_POD, "False")
    with fails(api, "retry"):
        start(UPGRADE).perform(RESTART)


def test_a_restart_waits_for_a_spare_that_imports_no_block(api, start):
    api.frozen.add(OTHER_POD)
    with fails(api, "retry"):
        start(UPGRADE).perform(RESTART)


def test_a_restart_waits_for_a_spare_whose_pod_is_about_to_be_replaced(api, start):
    api.find("", "StatefulSet", "ethereum-1")["status"]["updateRevision"] = "next"
    with fails(api, "retry"):
        start(UPGRADE).perform(RESTART)


def test_a_restart_waits_for_a_spare_that_the_service_does_not_select(api, start):
    del api.find("", "Pod", OTHER_POD)["metadata"]["labels"]["meshlab/kind"]
    with fails(api, "retry"):
        start(UPGRADE).perform(RESTART)


def test_an_unready_replica_restarts_without_a_spare(api, start):
    api.frozen.add(OTHER_POD)
    api.set_ready("Pod", POD, "False")
    start(UPGRADE).perform(RESTART)
    assert api.writes == [("apply", "StatefulSet", "ethereum-0")]


def test_a_restart_waits_until_the_old_pod_is_out_of_service(api, start):
    api.has_controllers = False
    with fails(api, "retry", writes=1):
        start(UPGRADE).perform(RESTART)


@pytest.mark.parametrize("resource", ["cpu", "memory"])
def test_a_restart_is_refused_if_the_node_cannot_take_the_new_pod(api, start, resource):
    api.find("", "Node", "worker-2")["status"]["allocatable"] = {resource: "1"}
    with fails(api, "needs-you"):
        start(UPGRADE).perform(RESTART)


def test_a_new_jwt_secret_waits_for_a_spare(api, start):
    running = own(OBJECTS)
    builder = make_builder(BASE.topology, running)
    first = builder.add("new-jwt", "chains.new-jwt", "", "", APPLY_DURATION)
    add_restarts(builder, running, list(running.replicas), first)
    plan = replace(UPGRADE, steps=tuple(builder.steps))
    api.frozen.add(OTHER_POD)
    with fails(api, "retry"):
        start(plan).perform(next(step.id for step in plan if step.operation == "chains.end-pod"))


def test_a_stop_waits_for_a_spare(api, start):
    api.frozen.add(OTHER_POD)
    with fails(api, "retry"):
        start(RESYNC).perform(STOP)


def test_a_stop_waits_until_the_pod_is_gone(api, start):
    api.has_controllers = False
    with fails(api, "retry", writes=1):
        start(RESYNC).perform(STOP)


@pytest.mark.parametrize(
    ("plan", "node_ready", "is_forced"),
    [(REMOVAL, "Unknown", True), (REMOVAL, "True", False), (RESYNC, "Unknown", False)],
    ids=["leaves-dead-node", "leaves-ready-node", "stays"],
)
def test_only_a_replica_that_leaves_a_dead_node_is_deleted_by_force(api, start, plan, node_ready, is_forced):
    api.set_ready("Node", "worker-2", node_ready)
    start(plan).perform(STOP)
    assert (("force-delete", "Pod", POD) in api.writes) == is_forced


def test_an_erasure_needs_consent_for_the_volume(api, start, stopped):
    with fails(api, "needs-you"):
        start(without_consent(RESYNC, VOLUME)).perform(ERASE)


def test_an_erasure_without_a_copy_needs_consent_for_the_last_copy(api, start, stopped):
    plan = plan_resync(BASE, own(list_objects(BASE.topology, ["worker-5"])), "worker-2")
    run = start(without_consent(plan, LAST_COPY))
    with fails(api, "needs-you"):
        run.perform(ERASE)
    run.approve(f"wipe {VOLUME} wipe {LAST_COPY}")
    run.perform(ERASE)
    assert api.writes == [("apply", "Pod", ERASE_POD)]


def with_settings(plan, step_id, **settings):
    steps = (
        replace(step, settings={**step.settings, **settings}) if step.id == step_id else step for step in plan
    )
    return replace(plan, steps=tuple(steps))


def test_an_erasure_waits_for_a_copy_unless_the_last_copy_is_given_up(api, start, stopped):
    api.frozen.add(OTHER_POD)
    run = start(with_settings(RESYNC, ERASE, spares=[], needed=0))
    with fails(api, "retry"):
        run.perform(ERASE)
    run.approve(f"wipe {VOLUME} wipe {LAST_COPY}")
    run.perform(ERASE)
    assert api.writes == [("apply", "Pod", ERASE_POD)]


def test_an_erasure_waits_for_a_spare_although_the_replica_has_stopped(api, start, stopped):
    api.frozen.add(OTHER_POD)
    with fails(api, "retry"):
        start(with_settings(RESYNC, ERASE, copies=[], last_copy="")).perform(ERASE)


def test_an_erasure_waits_while_a_pod_uses_the_data(api, start):
    claim = {"name": "data", "persistentVolumeClaim": {"claimName": "data-ethereum-0-0"}}
    api.find("", "Pod", POD)["spec"]["volumes"] = [claim]
    with fails(api, "retry"):
        start(RESYNC).perform(ERASE)


def test_an_erasure_waits_until_its_pod_has_finished(api, start, stopped):
    api.has_controllers = False
    with fails(api, "retry", writes=1):
        start(RESYNC).perform(ERASE)
    assert not api.find("", "Pod", ERASE_POD)


def test_an_erasure_does_not_trust_the_pod_of_an_earlier_attempt(api, start, stopped):
    api.objects.append(RESYNC[ERASE].settings["pod"] | {"status": {"phase": "Succeeded"}})
    start(RESYNC).perform(ERASE)
    assert api.writes == [("apply", "Pod", ERASE_POD)]


def test_the_files_stay_on_a_dead_node_that_a_replica_leaves(api, start, stopped):
    api.set_ready("Node", "worker-2", "Unknown")
    start(REMOVAL).perform(ERASE)
    assert not api.writes


@pytest.mark.parametrize("step", [STOP, ERASE])
@pytest.mark.parametrize(
    "rejected", [("StatefulSet", "ethereum-0"), ("Pod", POD), ("Pod", ERASE_POD)], ids="-".join
)
def test_a_resync_is_refused_if_a_dry_run_rejects_an_object(api, start, step, rejected):
    api.rejections[rejected] = DENIED
    with fails(api, "needs-you"):
        start(RESYNC).perform(step)


def test_a_resync_without_changes_also_submits_the_next_pod(api, start):
    api.rejections["Pod", POD] = DENIED
    with fails(api, "needs-you"):
        start(plan_resync(BASE, own(OBJECTS), "worker-2")).perform(STOP)


def test_a_dry_run_that_gets_no_answer_does_not_pass(api, start):
    api.rejections["Pod", POD] = KubernetesError("the webhook timed out", 500, "InternalError")
    with fails(api, "retry"):
        start(RESYNC).perform(STOP)


def test_a_quota_is_judged_once_the_old_pod_no_longer_counts(api, start):
    api.rejections["Pod", POD] = OVER_QUOTA
    run = start(RESYNC)
    run.perform(STOP)
    with fails(api, "needs-you", writes=1):
        run.perform(ERASE)


def test_a_resync_is_refused_if_the_node_cannot_take_the_new_pod(api, start):
    api.find("", "Node", "worker-2")["status"]["allocatable"] = {"memory": "1Gi"}
    with fails(api, "needs-you"):
        start(RESYNC).perform(STOP)


def with_archive(name="geth.tgz", **fields):
    archive = {"url": f"https://files.example/{name}", "checksum": "md5:" + "0" * 32}
    return BASE.update("ethereum", initial_data=archive, **fields)


@pytest.mark.parametrize("step", [STOP, ERASE])
@pytest.mark.parametrize("remote", [MISSING, RemoteArchive(error="no answer")], ids=["missing", "unchecked"])
def test_a_resync_is_refused_without_its_archive(api, start, monkeypatch, step, remote):
    plan = plan_resync(with_archive(), own(OBJECTS), "worker-2")
    monkeypatch.setattr(archives, "inspect_archive", lambda url: remote)
    with fails(api, "needs-you"):
        start(plan).perform(step)


def test_a_waiver_does_not_cover_a_missing_archive(api, start, monkeypatch):
    run = start(plan_resync(with_archive(), own(OBJECTS), "worker-2"))
    run.approve("wipe ethereum:unchecked-archive")
    monkeypatch.setattr(archives, "inspect_archive", lambda url: MISSING)
    with fails(api, "needs-you"):
        run.perform(STOP)


def test_a_resync_is_not_planned_with_a_missing_archive(monkeypatch):
    monkeypatch.setattr(archives, "inspect_archive", lambda url: MISSING)
    with pytest.raises(CannotPlan, match="404"):
        plan_resync(with_archive(), own(OBJECTS), "worker-2", is_live=True)


def test_a_resync_is_not_planned_with_an_archive_that_it_cannot_apply():
    spec = with_archive(extra_volumes=[{"name": "logs", "size": "1GiB"}])
    with pytest.raises(CannotPlan, match="extra-volumes"):
        plan_resync(spec, own(list_objects(with_archive("old.tgz").topology)), "worker-2")


def test_a_replica_without_data_cannot_be_resynced():
    unbound = [item for item in OBJECTS if item["kind"] != "PersistentVolume"]
    with pytest.raises(CannotPlan, match="no data"):
        plan_resync(BASE, own(unbound), "worker-2")


@pytest.mark.parametrize("name", [VOLUME, LAST_COPY])
def test_a_restart_that_prunes_needs_consent(api, start, name):
    with fails(api, "needs-you"):
        start(without_consent(PRUNE, name)).perform(RESTART)


def test_a_restart_that_prunes_is_refused_if_a_dry_run_rejects_the_pod(api, start):
    api.rejections["Pod", POD] = DENIED
    run = start(PRUNE)
    with fails(api, "needs-you"):
        run.perform(RESTART)
    api.rejections.clear()
    run.perform(RESTART)
    assert api.writes == [("apply", "StatefulSet", "ethereum-0")]


def test_giving_up_the_last_copy_does_not_give_up_the_service(api, start):
    api.frozen.add(OTHER_POD)
    with fails(api, "retry"):
        start(PRUNE).perform(RESTART)


@pytest.mark.parametrize("spec", [SHRUNK, PRUNED], ids=["other-replica", "other-data"])
def test_a_plan_made_without_kubernetes_is_refused_for_what_it_did_not_know(api, start, spec):
    with fails(api, "needs-you"):
        start(plan_chains(spec.topology, DeployedChains(read_error="down"))).perform("chains/as-planned")


def test_a_plan_made_without_kubernetes_can_upgrade_the_replicas_that_it_assumed(start):
    run = start(plan_chains(UPGRADED.topology, DeployedChains(read_error="down")))
    assert run.perform("chains/as-planned") == Found().result


@pytest.mark.parametrize("is_frozen", [False, True])
def test_the_next_turn_waits_for_a_new_block(api, start, is_frozen):
    pod = api.find("", "Pod", POD)
    pod["status"]["phase"] = "Running"
    run = start(with_settings(UPGRADE, "chains/head-ethereum-0", settle_s=0.0))
    if not is_frozen:
        assert run.perform("chains/head-ethereum-0").to_stored()
        return
    api.frozen.add(POD)
    with fails(api, "retry"):
        run.perform("chains/head-ethereum-0")
