"""The application guard takes a node down only while its applications and storage can spare it."""

from __future__ import annotations

import json
from contextlib import contextmanager, nullcontext
from copy import deepcopy
from dataclasses import replace
from types import SimpleNamespace

import pytest

from fakes.chain_objects import plan_chains
from meshlab.live.kubernetes import KubernetesError
from meshlab.live.target import TargetTimeouts
from meshlab.model import InputError
from meshlab.model.platform.health_checks import HealthCheck
from meshlab.model.platform.profiles import PlatformProfile
from meshlab.model.spec import data_file, dump, load
from meshlab.provision.maintenance.reboot import plan_reboot
from meshlab.provision.maintenance.upgrade import plan_upgrade
from meshlab.provision.plan.outcome import Result, StepFailed
from meshlab.provision.protection import observation
from meshlab.provision.protection.applications import RunningApplications
from meshlab.provision.protection.gate import ALLOW_LABEL, ApplicationGate
from meshlab.provision.protection.observation import Observer, read_interruptions
from meshlab.provision.protection.prediction import predict_interruptions
from meshlab.provision.protection.scope import find_guarded_steps
from meshlab.provision.protection.summary import format_protection_notices
from meshlab.provision.request import PlanRequest
from meshlab.provision.state.records import RecordKind
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.operations import create_operation
from support.workload_clusters import make_app, make_rack

RACK = make_rack()
NODES_READY_AT = "2026-03-01T12:00:00Z"


def make_pod(name, node, owner, *, ready=True, storage="", image="acme/app"):
    kind, _, owner_name = owner.partition("/")
    volumes = [{"name": "data", "persistentVolumeClaim": {"claimName": name}}] if storage else []
    conditions = [{"type": "Ready", "status": str(ready)}]
    if not node:
        conditions = [{"type": "PodScheduled", "status": "False", "reason": "Unschedulable"}]
    return {
        "metadata": {
            "name": name,
            "namespace": "default",
            "uid": name,
            "labels": {"app": owner_name},
            "ownerReferences": [{"kind": kind, "name": owner_name, "controller": True}],
        },
        "spec": {"nodeName": node, "containers": [{"name": "main", "image": image}], "volumes": volumes},
        "status": {"phase": "Running" if node else "Pending", "conditions": conditions},
    }


class FakeCluster:
    """A Kubernetes API with the machines of `RACK`, and the guard of one plan."""

    def __init__(self, target, folder):
        self.kubernetes = self
        self.folder = folder
        self.denied = ""
        self.custom = {}
        self.journal_rows = []
        self.evicted = []
        self.objects = {"nodes": [self._make_node(machine) for machine in RACK.machines], "pods": []}
        timeouts = TargetTimeouts(poll=0, pods_running=0, replicas_healthy=0)
        self.target = replace(target, timeouts=timeouts)
        journal = SimpleNamespace(records=lambda run: self.journal_rows)
        self.context = OperationContext(self.target, RACK.name, None, self, journal)

    @staticmethod
    def _make_node(machine):
        status = {
            "nodeInfo": {"bootID": "0123456789"},
            "conditions": [{"type": "Ready", "status": "True", "lastTransitionTime": NODES_READY_AT}],
            "addresses": [{"type": "InternalIP", "address": machine.address}],
        }
        return {
            "metadata": {"name": machine.name, "uid": machine.name, "labels": {}},
            "spec": {},
            "status": status,
        }

    def node(self, name):
        return next(node for node in self.objects["nodes"] if node["metadata"]["name"] == name)

    def deploy(self, placement, owner="StatefulSet/db", storage="", **fields):
        """Add a pod for each node of `placement`. ``!`` marks one that is not Ready, and ``-`` an unscheduled one."""
        for number, node in enumerate(placement.split()):
            name = f"{owner.partition('/')[2]}-{number}"
            pod = make_pod(name, node.strip("!-"), owner, ready="!" not in node, storage=storage, **fields)
            self.objects["pods"].append(pod)
            if storage:
                claim = {"storageClassName": storage, "resources": {"requests": {"storage": "1Gi"}}}
                self.objects.setdefault("persistentvolumeclaims", []).append(
                    {"metadata": {"name": name, "namespace": "default"}, "spec": claim}
                )

    def add_budget(self, **limit):
        spec = {"selector": {"matchLabels": {"app": "db"}}, **limit}
        self.objects["poddisruptionbudgets"] = [{"metadata": {"name": "db"}, "spec": spec}]

    def pages(self, path, selectors=None):
        resource = path.rpartition("/")[2]
        if resource == self.denied:
            raise KubernetesError(f"cannot list {resource}", 403)
        node = (selectors or {}).get("fieldSelector", "").partition("=")[2]
        items = [
            item for item in self.objects.get(resource, []) if node in ("", item["spec"].get("nodeName"))
        ]
        return [{"items": deepcopy(items)}]

    def list(self, api_version, kind, namespace=None, *, labels=""):
        if kind == self.denied:
            raise KubernetesError(f"cannot list {kind}", 403)
        if kind not in self.custom:
            raise KubernetesError("not found", 404)
        return [{"metadata": {"name": "main"}, **item} for item in self.custom[kind]]

    def find(self, api_version, kind, name):
        return next((node for node in self.objects["nodes"] if node["metadata"]["name"] == name), None)

    def cordon(self, name, on=True):
        self.node(name)["spec"]["unschedulable"] = on

    def evict(self, namespace, name):
        self.evicted.append(name)
        pod = next(pod for pod in self.objects["pods"] if pod["metadata"]["name"] == name)
        pod.update(make_pod(name, "w2", "StatefulSet/db", ready=False))

    def evaluate(self, *, drain=False, topology=RACK):
        """Return ``admitted``, ``waits`` or ``stops`` for the step that takes w0 down."""
        plan = plan_reboot(topology, self.target, ["w0", "w1"], drain=drain)
        step = plan["kubernetes/drain-w0" if drain else "talos/reboot-w0"]
        observer = SimpleNamespace(begin=lambda snapshot: None, track=lambda step: nullcontext())
        try:
            with ApplicationGate(plan, topology, observer).admit(step, self.context, nullcontext):
                return "admitted"
        except StepFailed as error:
            self.message = str(error)
            return "waits" if "timed out" in self.message else "stops"


@pytest.fixture
def fake(target, tmp_path):
    return FakeCluster(target, tmp_path)


@pytest.mark.parametrize(
    ("placement", "owner", "storage", "drain", "expected"),
    [
        ("w0 w1 w2", "StatefulSet/db", "local-path", False, "admitted"),
        ("w0 w1! w2", "StatefulSet/db", "local-path", True, "waits"),
        ("w0 w1! w2", "StatefulSet/db", "", False, "waits"),
        ("w0 - w2", "StatefulSet/db", "nfs", True, "waits"),
        ("w0 w1! w2", "Cluster/db", "nfs", False, "waits"),
        ("w0! w1 w2", "StatefulSet/db", "local-path", False, "admitted"),
        ("w1 w1! w2", "StatefulSet/db", "local-path", False, "admitted"),
        ("w0", "StatefulSet/db", "local-path", False, "admitted"),
        ("w0 w0 w1", "StatefulSet/db", "nfs", False, "stops"),
        ("w0 w0 w1", "StatefulSet/db", "nfs", True, "admitted"),
        ("w0 w0 w1", "StatefulSet/db", "local-path", True, "stops"),
        ("w0 w1! w2", "ReplicaSet/web", "", False, "admitted"),
        ("w0 w1!", "ReplicaSet/web", "", False, "waits"),
        ("w0 w0", "ReplicaSet/web", "", False, "admitted"),
        ("w0 w1!", "DaemonSet/agent", "", False, "admitted"),
        ("w0 w1!", "Job/backup", "", False, "admitted"),
    ],
)
def test_the_loss_of_a_node_is_judged_on_ready_pods(fake, placement, owner, storage, drain, expected):
    fake.deploy(placement, owner, storage)
    assert fake.evaluate(drain=drain) == expected


@pytest.mark.parametrize(("max_unavailable", "expected"), [(1, "waits"), (2, "admitted")])
def test_a_budget_states_how_many_replicas_may_be_down(fake, max_unavailable, expected):
    fake.deploy("w0 w1! w2 w2 w1", storage="nfs")
    fake.add_budget(maxUnavailable=max_unavailable)
    assert fake.evaluate() == expected


def test_a_profile_of_the_user_sets_the_quorum(fake):
    fake.deploy("w0 w1! w2", "ReplicaSet/ledger")
    profile = PlatformProfile(name="ledger", selectors=("app=ledger",), quorum="majority")
    assert fake.evaluate(topology=replace(RACK, profiles=(profile,))) == "waits"


def test_an_application_that_is_only_in_the_spec_is_ignored(fake):
    designed = make_rack(make_app("db", "w0 w0 w1", controller="statefulset", storage=1e9, min_ready=2))
    assert fake.evaluate(topology=designed) == "admitted"


def test_a_node_of_another_name_is_guarded_and_drained(fake):
    fake.node("w0")["metadata"]["name"] = "talos-x7"
    fake.deploy("talos-x7 w1! w2", storage="nfs")
    assert fake.evaluate() == "waits"
    plan = plan_reboot(RACK, fake.target, ["w0"], drain=True)
    with pytest.raises(StepFailed, match="timed out"):
        create_operation(plan["kubernetes/drain-w0"]).perform(fake.context)
    assert fake.evicted == ["db-0"]


def test_the_label_and_a_failed_node_bypass_the_guard(fake):
    fake.deploy("w0 w1! w2", storage="nfs")
    fake.custom["Volume"] = [{"status": {"state": "attached", "robustness": "degraded"}}]
    labels = fake.node("w0")["metadata"]["labels"]
    labels[ALLOW_LABEL] = "earlier"
    assert fake.evaluate() == "waits" and f"w0 {ALLOW_LABEL}=01234567 " in fake.message
    labels[ALLOW_LABEL] = "01234567"
    assert fake.evaluate() == "admitted"
    labels.clear()
    fake.node("w0")["status"]["conditions"][0]["status"] = "Unknown"
    assert fake.evaluate() == "admitted"


@pytest.mark.parametrize("denied", ["pods", "poddisruptionbudgets", "Volume"])
def test_what_cannot_be_read_is_not_healthy(fake, denied):
    fake.denied = denied
    assert fake.evaluate() == "stops" and denied in fake.message


def test_objects_that_cannot_be_imported_stop_the_run(fake, monkeypatch):
    def refuse(*_):
        raise InputError.single("Kubernetes", "a pod is malformed")

    monkeypatch.setattr(RunningApplications, "from_snapshot", refuse)
    assert fake.evaluate() == "stops"


def test_both_guards_are_checked_again_after_a_wait(fake):
    fake.deploy("w0 w1! w2", storage="nfs")
    plan = plan_reboot(RACK, fake.target, ["w0"], drain=True)
    events = []

    @contextmanager
    def enter_quorum_gate():
        events.append("quorum")
        yield

    def wait_until(*_):
        """The first wait ends although the replica is unready, as if it had failed again just afterwards."""
        if "wait" in events:
            fake.objects["pods"][1]["status"]["conditions"][0]["status"] = "True"
        events.append("wait")

    context = SimpleNamespace(
        connections=fake,
        target=fake.target,
        journal=None,
        get_result=lambda _: Result(),
        wait_until=wait_until,
    )
    observer = SimpleNamespace(begin=lambda snapshot: None, track=lambda step: nullcontext())
    gate = ApplicationGate(plan, RACK, observer)
    with gate.admit(plan["kubernetes/drain-w0"], context, enter_quorum_gate):
        assert events == ["quorum", "wait", "quorum", "wait", "quorum"]


def make_ceph(health, *codes, checked="2026-03-01T12:01:00Z"):
    details = {"details": {code: {"severity": health} for code in codes}} if codes else {}
    return {"status": {"ceph": {"health": health, "lastChecked": checked, **details}}}


def make_postgres(**status):
    return {"spec": {"instances": 3}, "status": {"currentPrimary": "pg-1", "targetPrimary": "pg-1", **status}}


@pytest.mark.parametrize(
    ("kind", "item", "expected"),
    [
        ("Volume", {"status": {"state": "attached", "robustness": "healthy"}}, "admitted"),
        ("Volume", {"status": {"state": "detached", "robustness": "unknown"}}, "admitted"),
        ("Volume", {"status": {"state": "attached", "robustness": "degraded"}}, "waits"),
        ("Volume", {"status": {"state": "attaching", "robustness": "unknown"}}, "waits"),
        ("Volume", {}, "waits"),
        ("CephCluster", make_ceph("HEALTH_OK"), "admitted"),
        ("CephCluster", make_ceph("HEALTH_WARN", "RECENT_CRASH"), "admitted"),
        ("CephCluster", make_ceph("HEALTH_WARN", "RECENT_CRASH", "PG_DEGRADED"), "waits"),
        ("CephCluster", make_ceph("HEALTH_WARN", "OSD_HOST_DOWN"), "waits"),
        ("CephCluster", make_ceph("HEALTH_ERR", "OSD_FULL"), "waits"),
        ("CephCluster", make_ceph("HEALTH_OK", checked="2026-03-01T11:59:00Z"), "waits"),
        ("Cluster", make_postgres(readyInstances=3), "admitted"),
        ("Cluster", make_postgres(readyInstances=2), "waits"),
        ("Cluster", make_postgres(readyInstances=3, targetPrimary="pg-2"), "waits"),
        ("Cluster", make_postgres(), "waits"),
        (
            "Cluster",
            make_postgres(conditions=[{"type": "cnpg.io/hibernation", "status": "True"}]),
            "admitted",
        ),
    ],
)
def test_bundled_health_checks(fake, kind, item, expected):
    fake.custom[kind] = [item]
    assert fake.evaluate() == expected


@pytest.mark.parametrize(
    ("items", "expr", "expected"),
    [
        ([{"status": {"idle": True}}], "status.idle", "admitted"),
        ([{"status": {"idle": True}}, {"status": {"idle": False}}], "object.status.idle", "waits"),
        ([{"status": {"token": "canary"}}], "status.token", "waits"),
        ([{"status": {"token": "canary"}}], "int(status.token) > 1", "waits"),
        ([{"status": {"token": "canary"}}], "unknown(status)", "waits"),
        ([], "true", "waits"),
        (None, "true", "waits"),
    ],
)
def test_health_checks_of_the_user(fake, items, expr, expected):
    fake.custom = {} if items is None else {"Backup": items}
    check = HealthCheck(api_version="acme.example/v1", kind="Backup", expr=expr)
    topology = replace(RACK, profiles=(PlatformProfile(name="backups", health_checks=(check,)),))
    assert fake.evaluate(topology=topology) == expected
    assert expected == "admitted" or "canary" not in fake.message


def test_a_resumed_drain_does_not_wait_for_its_own_effects(fake):
    fake.deploy("- w0 w1 w2 w2", storage="nfs")
    fake.custom["Volume"] = [{"status": {"state": "attached", "robustness": "degraded"}}]
    assert fake.evaluate(drain=True) == "waits"
    fake.journal_rows.append(SimpleNamespace(step="kubernetes/drain-w0", kind=RecordKind.INTENT))
    assert fake.evaluate(drain=True) == "admitted"
    fake.objects["pods"][2]["status"]["conditions"][0]["status"] = "False"
    assert fake.evaluate(drain=True) == "waits"


def test_a_drain_evicts_stateful_replicas_one_by_one(fake):
    fake.deploy("w0 w0 w1", storage="nfs")
    drain = create_operation(plan_reboot(RACK, fake.target, ["w0"], drain=True)["kubernetes/drain-w0"])
    evicted_by_poll = []

    def wait_until(check, *_):
        for poll in range(3):
            check()
            evicted_by_poll.append(list(fake.evicted))
            if poll == 1:
                fake.objects["pods"][0]["status"]["conditions"][0]["status"] = "True"

    drain.perform(SimpleNamespace(connections=fake, target=fake.target, wait_until=wait_until))
    assert evicted_by_poll == [["db-0"], ["db-0"], ["db-0", "db-1"]]


def test_the_first_step_that_takes_each_node_down_is_guarded(cluster, target):
    direct = plan_upgrade(cluster, target, "talos", compare_live=False)
    assert list(find_guarded_steps(direct)) == [f"kubernetes/drain-{m.name}" for m in cluster.machines]
    omni = plan_upgrade(cluster, replace(target, mode="omni"), "talos", compare_live=False)
    drains = [f"kubernetes/drain-{worker.name}" for worker in cluster.workers]
    assert list(find_guarded_steps(omni)) == ["omni/talos-version", *drains]
    resources = {p.resource for p in create_operation(omni["kubernetes/workloads-before"]).permissions()}
    assert {"volumes.longhorn.io", "poddisruptionbudgets.policy"} <= resources


def test_a_reboot_with_drain_uncordons_before_the_next_node(target):
    request = PlanRequest(reboot=("w0", "w1"))
    plan = request.plan(RACK, target, compare_live=False)
    assert "kubernetes/drain-w0" in plan.ancestors("talos/reboot-w0")
    assert "kubernetes/uncordon-w0" in plan.ancestors("kubernetes/drain-w1")
    assert PlanRequest.from_plan(plan, RACK) == request
    with pytest.raises(InputError, match="--drain"):
        PlanRequest(upgrade="talos", drain=True)


def test_a_pod_that_waits_for_its_node_is_predicted_to_be_down_longest(target):
    topology = make_rack(
        make_app("wiki", "w0", storage=1e9, startup=10.0),
        make_app("web", "w0", startup=10.0),
        make_app("client", "w2", needs=("wiki",)),
        make_app("db", "w0 w1 w2", controller="statefulset", storage=1e9, min_ready=2),
    )
    plan = plan_reboot(topology, target, ["w0"], drain=True)
    seconds = {row.application: row.seconds for row in predict_interruptions(plan, topology)}
    assert seconds["wiki"] == seconds["client"] > seconds["web"] == 10 and seconds["db"] == 0


def test_an_omni_plan_names_the_replicas_that_it_cannot_protect(cluster, target):
    for mode, role, count in (("omni", "master", 1), ("omni", "worker", 0), ("direct", "master", 0)):
        ledger = make_app("ledger", f"{role}-1 {role}-2", controller="statefulset")
        topology = cluster.with_component(ledger)
        plan = plan_upgrade(topology, replace(target, mode=mode), "talos", compare_live=False)
        notices = format_protection_notices(plan, topology)
        assert sum("PodDisruptionBudget" in line and "ledger" in line for line in notices) == count


def test_time_without_samples_is_unobserved(fake, monkeypatch):
    fake.deploy("w0", storage="local-path")
    fake.deploy("w1", "ReplicaSet/web")
    fake.deploy("w2", "ReplicaSet/client")
    topology = make_rack(make_app("client", "w2", needs=("db",)), make_app("db", "w0"))
    plan = plan_reboot(topology, fake.target, ["w0"], drain=False)
    clock = SimpleNamespace(time=lambda: 0.0)
    monkeypatch.setattr(observation, "time", clock)
    monkeypatch.setattr(Observer, "_sample_until_stopped", lambda self: None)

    def sample(observer, *times):
        for at in times:
            clock.time = lambda at=at: at
            observer._sample()

    with Observer(plan, topology, fake.context, fake.folder, lambda: None) as observer:
        step = plan["talos/reboot-w0"]
        with ApplicationGate(plan, topology, observer).admit(step, fake.context, nullcontext):
            sample(observer, 1.0, 2.0, 3.0)  # the API still shows the pod as Ready
    with (fake.folder / observation.FILE_NAME).open("a") as file:
        file.write("\n" + json.dumps({"at": 4.0, "ready": {"db": 1}})[:-3])
    with Observer(plan, topology, fake.context, fake.folder, lambda: None) as resumed:
        sample(resumed, 63.0, 64.0)
    client, db = read_interruptions(fake.folder)
    assert (client.observed_s, client.fewest_ready) == (2.0, 1)
    assert (db.application, db.observed_s, db.unobserved_s, db.fewest_ready) == ("db", 2.0, 60.0, 0)
    assert (
        db.predicted_s
        == predict_interruptions(
            replace(plan, observed_topology=make_rack(make_app("db", "w0", storage=1e9))), RACK
        )[0].seconds
    )


def test_a_planned_replica_counts_for_its_chain(fake):
    topology = load(data_file("hardened.yaml"))
    observer = Observer(plan_chains(topology), topology, fake.context, fake.folder, lambda: None)
    header = observer._build_header(RunningApplications(topology, {"chains/tron-0": "tron"}))
    assert header["controllers"]["chains/tron-1"] == "tron"


def write_spec(folder, **check):
    entry = {"api-version": "apps/v1", "kind": "Deployment", "expr": "status.readyReplicas > 0"} | check
    path = folder / "cluster.yaml"
    profiles = f"profiles:\n  - name: mine\n    health-checks:\n      - {json.dumps(entry)}\n"
    path.write_text(profiles + data_file("reference.yaml").read_text())
    return path


def test_health_checks_survive_saving(tmp_path):
    topology = load(write_spec(tmp_path, selector="app=web", optional=True))
    (tmp_path / "saved.yaml").write_text(dump(topology))
    assert load(tmp_path / "saved.yaml").profiles == topology.profiles
    assert topology.profiles[0].health_checks[0].selector == "app=web"


@pytest.mark.parametrize(
    "check",
    [
        {"expr": "status.ready =="},
        {"expr": ""},
        {"expr": "(" * 900 + ")" * 900},
        {"kind": "Secret"},
        {"api-version": "../v1"},
    ],
)
def test_an_invalid_health_check_is_reported_with_its_line(tmp_path, check):
    with pytest.raises(InputError) as refused:
        load(write_spec(tmp_path, **check))
    assert refused.value.problems[0].line == 4
