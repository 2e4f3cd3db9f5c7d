"""`bind` with the user's own clients, on a cluster that meshlab did not create."""

from __future__ import annotations

import json
import pickle
import sys
import threading
from collections.abc import Iterator
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import hvac
import pytest
from kubernetes.client import CoreV1Api

import meshlab
from fakes import awslab, user_clients
from fakes.user_clients import make_api_client, make_aws_session, make_node, make_vault_pod
from meshlab.api.live.arguments import BindError
from meshlab.api.live.binding import bind
from meshlab.api.live.cluster_status import ClusterStatus
from meshlab.api.live.discovery import bind_running_cluster, discover
from meshlab.api.live.initial_state import observe
from meshlab.api.live.inventory import Inventory
from meshlab.api.scaffold import init_from_cluster
from meshlab.importers.snapshot import Coverage, Health, Record, Snapshot, system_record
from meshlab.live.access.router import AccessRouter
from meshlab.live.aws.errors import AwsError
from meshlab.live.errors import NoRouteError
from meshlab.live.kubernetes import KubernetesError, Timeouts
from meshlab.live.kubernetes_bound import BoundKubernetesApi
from meshlab.live.kubernetes_streams import open_pod_tls
from meshlab.live.omni.accounts import find_account
from meshlab.live.omni.signature import ServiceAccount
from meshlab.live.talos.talosconfig import Talosconfig
from meshlab.live.target import NoTarget, Target
from meshlab.model import InputError, LiveError
from meshlab.provision.doctor.preflight import PreflightFailed
from meshlab.provision.maintenance.reboot import plan_reboot
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.plan.preview import summarize_plan
from meshlab.provision.state.client_requirements import find_missing_clients, require_clients
from meshlab.provision.state.connections import Connections
from meshlab.simulate.scenario.checks import check_scenario
from meshlab.simulate.scenario.scenario import Fault, Scenario
from support.backup_jobs import NO_BACKUPS
from support.clock import WAIT_TIMEOUT_S

lab = awslab.lab
make_lab = awslab.make_lab
state = user_clients.state
pytestmark = pytest.mark.usefixtures("state")

CLUSTER = meshlab.reference()
TOKEN = "do-not-show-this-token"
AUTOPILOT = "/v1/sys/storage/raft/autopilot/state"


class FakeApiServer(ThreadingHTTPServer):
    """Canned Kubernetes and Vault responses by path; any other path is forbidden. It also serves as a proxy."""

    request_queue_size = 64  # A connection that overflows the queue is retried only after a second.

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), FakeApiHandler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.requests: list[tuple[str, Any]] = []
        self.nodes = [make_node(machine, CLUSTER) for machine in CLUSTER.machines]
        self.pods = [make_vault_pod(*entry) for entry in enumerate(CLUSTER.control_plane)]
        self.voters = {
            f"id-{n}": {"address": f"secrets-{n}.internal:8201", "healthy": True} for n in range(3)
        }
        kinds = [{"kind": k, "name": f"{k.lower()}s", "namespaced": k == "Pod"} for k in ("Node", "Pod")]
        self.replies: dict[str, Any] = {
            "/readyz": "ok",
            "/api/v1": {"resources": kinds},
            "/api/v1/nodes": {"metadata": {"resourceVersion": "1"}, "items": self.nodes},
            "/api/v1/pods": {"metadata": {"resourceVersion": "1"}, "items": self.pods},
            "/v1/sys/health": {"initialized": True, "sealed": False, "standby": False},
            "/v1/sys/leader": {"leader_address": "https://secrets-1.internal:8200"},
            AUTOPILOT: {"data": {"leader": "id-1", "voters": list(self.voters), "servers": self.voters}},
        }
        self.clients = {"kubernetes": make_api_client(self.url), "vault": hvac.Client(self.url, token=TOKEN)}


class FakeApiHandler(BaseHTTPRequestHandler):
    server: FakeApiServer

    def do_GET(self) -> None:
        self.server.requests.append((self.path, self.headers))
        denied = {"message": "forbidden", "errors": ["permission denied"]}
        reply = self.server.replies.get(urlsplit(self.path).path, denied)
        self.send_response(404 if reply is None else 403 if reply is denied else 200)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write((reply if isinstance(reply, str) else json.dumps(reply)).encode())

    def do_CONNECT(self) -> None:
        self.server.requests.append((self.path, self.headers))
        self.send_error(403)

    def log_message(self, *_: Any) -> None:
        pass


@pytest.fixture
def server(state: Path) -> Iterator[FakeApiServer]:
    with FakeApiServer() as fake_server:
        threading.Thread(target=fake_server.serve_forever, args=(0.01,), daemon=True).start()
        yield fake_server
        fake_server.shutdown()


def read_status(**clients: Any) -> Any:
    return bind(CLUSTER, **clients).status(CLUSTER, timeout=WAIT_TIMEOUT_S)


def test_bind_makes_no_call_and_reads_create_no_state(server: FakeApiServer, state: Path) -> None:
    live = CLUSTER.bind(**server.clients)
    machine = live.machine("master-2")
    reprs = [repr(live), repr(live.binding), repr(live.binding.target), repr(machine)]
    assert server.requests == []
    report = live.status()
    frame = report.to_frame()
    assert (frame.index.name, list(frame)) == ("component", ["state", "source", "detail"])
    assert list(frame.state[["worker-1", "vault", "etcd", "management"]]) == [
        "up",
        "up",
        "unknown",
        "unknown",
    ]
    assert [machine.status()[row].state for row in ("ec2", "node", "vault")] == ["unknown", "up", "up"]
    assert live.drift().differences == ()
    assert len(report.plot().axes[0].patches) == len(frame)
    assert TOKEN not in "".join([*reprs, repr(report), report._repr_html_()])
    assert not state.exists()


def test_bound_machine_compares_and_copies_as_plain(server: FakeApiServer) -> None:
    live = CLUSTER.bind(**server.clients)
    plain = CLUSTER.machine("master-1")
    machine = live.machine("master-1")
    assert (machine, plain, hash(machine)) == (plain, machine, hash(plain))
    assert type(replace(machine, cores=8)) is type(pickle.loads(pickle.dumps(machine))) is type(plain)
    with pytest.raises(TypeError):
        pickle.dumps(live.binding)


def test_kubernetes_client_proxy_headers_and_token_are_used(server: FakeApiServer) -> None:
    tokens = ["Bearer first"]
    client = make_api_client(
        server.url,
        proxy=server.url,
        api_key={"authorization": "Bearer expired"},
        refresh_api_key_hook=lambda configuration: configuration.api_key.update(authorization=tokens[-1]),
    )
    client.set_default_header("Impersonate-User", "viewer")
    headers = dict(client.default_headers)
    binding = bind(CLUSTER, kubernetes=CoreV1Api(client))
    with Connections.read_only(binding.target, CLUSTER.name) as connections:
        assert connections.kubernetes.ready()
        tokens.append("Bearer second")
        assert connections.kubernetes.ready()
    assert [(path, sent["Authorization"], sent["Impersonate-User"]) for path, sent in server.requests] == [
        (f"{server.url}/readyz", token, "viewer") for token in tokens
    ], "an absolute URL is what a proxy receives"
    assert client.default_headers == headers
    assert len(client.rest_client.pool_manager.pools) == 1, "still open"


def test_port_forwarding_goes_through_the_clients_proxy(server: FakeApiServer) -> None:
    client = make_api_client(server.url.replace("http", "https"), proxy=server.url)
    with pytest.raises(KubernetesError, match="403"):
        open_pod_tls(
            BoundKubernetesApi(client, Timeouts(WAIT_TIMEOUT_S, WAIT_TIMEOUT_S)),
            "vault",
            "vault-0",
            8200,
            None,
        )
    assert [path for path, _ in server.requests] == [f"127.0.0.1:{server.server_port}"]


@pytest.mark.parametrize("adapter", [hvac.adapters.JSONAdapter, hvac.adapters.RawAdapter])
def test_vault_client_hooks_namespace_and_token_are_used(server: FakeApiServer, adapter: Any) -> None:
    client = hvac.Client(server.url, token="old", namespace="team", adapter=adapter)
    methods = []
    client.session.hooks["response"].append(lambda response, **_: methods.append(response.request.method))
    live = CLUSTER.bind(vault=client)
    client.token = TOKEN
    assert live.status()["vault"].state == "up"
    assert methods == ["GET"] * 3
    assert {(sent["X-Vault-Token"], sent["X-Vault-Namespace"]) for _, sent in server.requests} == {
        (TOKEN, "team")
    }


def test_a_denied_read_is_unknown_and_the_rest_still_reports(server: FakeApiServer) -> None:
    del server.replies["/api/v1/nodes"], server.replies[AUTOPILOT]
    report = read_status(**server.clients)
    assert {report[name].state for name in ("master-1", "kubernetes-api", "vault")} == {"unknown"}
    assert "secrets-1" in report["vault"].detail, "the leader is still reported"
    assert "forbidden" in report["master-1"].detail
    assert "permission denied" in report["vault"].detail
    drift = CLUSTER.bind(**server.clients).drift()
    assert (drift.differences, bool(drift)) == ((), True)


def test_a_client_that_hangs_is_abandoned_at_the_deadline(server: FakeApiServer) -> None:
    release = threading.Event()
    server.clients["vault"].adapter.request = lambda *_, **__: release.wait()
    report = bind(CLUSTER, vault=server.clients["vault"]).status(CLUSTER, timeout=0.05)
    release.set()
    assert report["vault"].state == "unknown"
    assert "0.05 s" in report["vault"].detail


def test_a_missing_extra_is_named(server: FakeApiServer, monkeypatch: pytest.MonkeyPatch) -> None:
    binding = bind(CLUSTER, **server.clients, omni=(server.url, ServiceAccount.generate("viewer")))
    monkeypatch.setitem(sys.modules, "grpc", None)
    report = binding.status(CLUSTER, timeout=WAIT_TIMEOUT_S)
    assert "meshlab[live]" in report["management"].detail
    assert report["vault"].state == "up"


def test_a_token_that_the_http_library_rejects_is_not_quoted(server: FakeApiServer) -> None:
    report = read_status(
        kubernetes=make_api_client(server.url, api_key={"authorization": f"Bearer {TOKEN}\n"}),
        vault=hvac.Client(server.url.replace("//", f"//me:{TOKEN}@"), token=f"{TOKEN}\n"),
    )
    assert set(report.to_frame().state) == {"unknown"}
    assert TOKEN not in report.to_frame().to_csv() + "".join(report.notes)


def test_drift_compares_the_image_of_a_workload_from_other_manifests(server: FakeApiServer) -> None:
    newer = CLUSTER.update("vault-server", image="openbao/openbao:2.7.3")
    differences = newer.bind(**server.clients).drift().differences
    assert [(entry.component, entry.field) for entry in differences] == [("vault-server", "image")]


def test_drift_lists_missing_and_extra_nodes_versions_and_voters(server: FakeApiServer) -> None:
    server.nodes[5] = make_node(replace(CLUSTER.machine("worker-3"), address="10.40.0.99"), CLUSTER)
    server.nodes[0]["status"]["nodeInfo"]["kubeletVersion"] = "v1.35.0"
    server.replies[AUTOPILOT]["data"]["voters"].pop()
    assert {
        (entry.component, entry.actual) for entry in CLUSTER.bind(**server.clients).drift().differences
    } == {
        ("worker-3", "missing"),
        ("ip-10-40-0-99.ec2.internal", "present"),
        ("master-1", "v1.35.0"),
        ("vault", "master-1, master-2"),
    }


def test_a_simulation_starts_from_the_observed_leaders_and_failures(server: FakeApiServer) -> None:
    server.nodes[3] = make_node(CLUSTER.machine("worker-1"), CLUSTER, "Unknown")
    server.pods[2]["metadata"]["labels"]["vault-sealed"] = "true"
    live = CLUSTER.bind(**server.clients)
    observed = live.binding.observe(CLUSTER, timeout=WAIT_TIMEOUT_S)
    assert (observed.down, observed.members_down) == (("worker-1",), (("vault", "master-3"),))
    scenario = observed.apply_to(Scenario("again", 600, (Fault.fail("worker-1", 60, 60),)))
    check_scenario(scenario, CLUSTER)
    assert scenario.initial == {"vault": "master-2"}
    downtime = live.simulate(fail="master-2", duration="10m", replicates=2).to_frame().downtime_p50_s
    assert downtime["vault"] > 590 > downtime["etcd"]


@pytest.mark.parametrize(("unresponsive", "expected"), [(1, "unreachable"), (3, "unknown")])
def test_timeout_means_unreachable_only_if_peers_respond(unresponsive: int, expected: str) -> None:
    records = [
        system_record("TalosMachine", m.name, Health("unknown"), "Talos", no_response="timeout")
        if n < unresponsive
        else system_record("TalosMachine", m.name, Health("up"), "Talos", stage="running")
        for n, m in enumerate(CLUSTER.machines)
    ]
    assert ClusterStatus(CLUSTER, Snapshot(records))["master-1"].state == expected
    assert observe(CLUSTER, Snapshot(records)).down == (() if expected == "unknown" else ("master-1",))


@pytest.mark.parametrize(("is_silent", "expected"), [(False, "up"), (True, "unknown")])
def test_a_pod_of_a_machine_that_has_just_died_is_not_up(is_silent: bool, expected: str) -> None:
    vault = CLUSTER.workload("vault-server")
    records = []
    for number, machine in enumerate(map(CLUSTER.machine, vault.machines)):
        talos = {"no_response": "timeout"} if is_silent and number == 0 else {"stage": "running"}
        status = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}
        records += [
            system_record("TalosMachine", machine.name, Health("up"), "Talos", **talos),
            Record("Node", make_node(machine, CLUSTER), "test"),
            Record("Pod", make_vault_pod(number, machine) | {"status": status}, "test"),
        ]
    assert ClusterStatus(CLUSTER, Snapshot(records))[vault.name].state == expected


@pytest.mark.parametrize("argument", ["target", "aws", "talos", "kubernetes", "vault", "omni", "state_dir"])
def test_a_wrong_type_names_the_argument_but_not_the_value(argument: str) -> None:
    with pytest.raises(BindError, match=f"{argument}=.*got dict") as caught:
        bind(CLUSTER, **{argument: {"token": TOKEN}})
    assert TOKEN not in str(caught.value)


def test_bad_targets_and_talosconfigs_are_rejected(tmp_path: Path) -> None:
    with pytest.raises(BindError):
        bind(CLUSTER)
    with pytest.raises(NoTarget, match="Did you mean 'embedded'"):
        bind(CLUSTER, "embeded")
    for text in (
        f"key: [{TOKEN}",
        "context: a\ncontexts: {a: {endpoints: 5}}",
        "context: a\ncontexts: {a: {auth: 1}}",
    ):
        (tmp_path / "config").write_text(text)
        with pytest.raises(InputError) as caught:
            bind(CLUSTER, talos=tmp_path / "config")
        assert TOKEN not in str(caught.value)


def test_ambient_credentials_are_not_used(
    server: FakeApiServer, state: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("AWS_ENDPOINT_URL", server.url)
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "ambient")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "ambient")
    monkeypatch.setenv(
        "OMNI_SERVICE_ACCOUNT_KEY", ServiceAccount.generate("ambient").environment_value().reveal()
    )
    target = bind(CLUSTER, Target("mine", state, omni_endpoint=server.url), **server.clients).target
    assert find_account(target) is None
    with Connections.read_only(target, CLUSTER.name) as connections:
        with pytest.raises(AwsError, match="aws="):
            connections.aws.identity()
        with pytest.raises(NoRouteError, match="omni="), connections.omni():
            pass
    assert server.requests == []


def test_a_running_cluster_without_state_is_not_destroyed(server: FakeApiServer, state: Path) -> None:
    for clients in (server.clients, {"talos": Talosconfig("theirs", (server.url,))}):
        with pytest.raises(CannotPlan, match="state_dir="):
            CLUSTER.bind(Target.for_loopback(state), **clients).plan(destroy=True)


def test_the_plan_for_a_running_cluster_without_state_only_checks(
    server: FakeApiServer, state: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    writes: list[FakeApiHandler] = []
    for verb in ("POST", "PUT", "PATCH", "DELETE"):
        monkeypatch.setattr(
            FakeApiHandler, f"do_{verb}", lambda request: writes.append(request), raising=False
        )
    target = Target.for_loopback(state)
    live = CLUSTER.bind(target, **server.clients)
    plan = live.plan()
    assert dict(plan.to_frame().action) == {"kubernetes/api": "unchanged", "kubernetes/nodes": "unchanged"}
    assert "state_dir=" in repr(plan) and "import --live" in repr(plan)
    assert plan.apply(progress=False).state == "done"
    assert not writes and not any("coordination" in path for path, _ in server.requests)
    with Connections.read_only(target, CLUSTER.name) as connections:
        assert not connections.secret_store.names()

    server.nodes.pop()
    failing = live.plan()
    assert CLUSTER.machines[-1].name in failing.notes[-1] and "1 wait" in summarize_plan(failing.plan)
    with pytest.raises(CannotPlan, match="kubernetes="):
        CLUSTER.bind(target, vault=server.clients["vault"]).plan()


def test_a_plan_is_checked_for_clients_and_node_names(server: FakeApiServer, state: Path) -> None:
    target = bind(CLUSTER, Target.for_loopback(state), kubernetes=server.clients["kubernetes"]).target
    plan = plan_reboot(CLUSTER, target, ["master-1"])
    assert set(find_missing_clients(plan, target)) == {"talos", "vault"}
    server.replies["/api/v1/nodes/master-1"] = None
    steps = tuple(
        replace(
            plan.steps[0],
            id=f"kubernetes/{verb}",
            operation=f"kubernetes.{verb}",
            settings={"node": "master-1"},
        )
        for verb in ("drain", "uncordon")
    )
    with pytest.raises(CannotPlan, match="cannot drain master-1"):
        require_clients(replace(plan, steps=steps), target)


@pytest.mark.parametrize(
    ("site", "provider_id", "tags", "is_found"),
    [
        ({}, "", {}, None),
        ({}, "", {"Name": "master-1"}, True),
        ({"vpc_id": "vpc-a"}, "", {}, True),
        ({"vpc_id": "vpc-b"}, "", {}, False),
        ({}, "aws:///us-east-1a/i-1", {}, True),
        ({}, "aws:///us-east-1a/i-2", {}, False),
        ({}, "aws:///us-east-1a/i-2", {"Name": "master-1"}, True),
        ({}, "", {"meshlab:cluster": "another"}, False),
    ],
)
def test_an_instance_elsewhere_with_the_same_address_is_not_the_machine(
    site, provider_id, tags, is_found
) -> None:
    topology = meshlab.reference().topology
    machine = topology.machine("master-1")
    topology = topology.with_component(replace(topology[machine.site], **site))
    status = {"region": "us-east-1", "address": machine.address, "vpc": "vpc-a", "tags": tags}
    instance = system_record("EC2Instance", "i-1", Health("up", "running"), "AWS", **status)
    node = {"metadata": {"name": machine.name}, "spec": {"providerID": provider_id}}
    snapshot = Snapshot(
        [instance, Record("Node", node, "test")], [Coverage("EC2Instance", scope="us-east-1")]
    )
    inventory = Inventory(topology, snapshot)
    assert inventory.find_instances(machine) == {True: [instance], False: [], None: None}[is_found]


def test_an_untagged_instance_is_found_only_in_the_stated_vpc(lab: awslab.AwsLab, tmp_path: Path) -> None:
    network = lab.create_network()
    instance = lab.launch(network)
    lab.wait_for_state(instance, "running")
    lab.ec2.stop_instances(InstanceIds=[instance])
    lab.wait_for_state(instance, "stopped")
    session, calls = make_aws_session(tmp_path, lab.cloud.endpoint, lab.cloud.credentials)
    assert read_status(aws=session)["master-1"].state == "unknown"

    lab.launch(lab.create_network())  # Another VPC has the same address.
    cluster = CLUSTER.with_component(replace(CLUSTER[CLUSTER.machine("master-1").site], vpc_id=network.vpc))
    live = bind(cluster, aws=session)
    assert live.status(cluster, timeout=WAIT_TIMEOUT_S)["master-1"][:2] == ("down", "aws")
    drift = live.drift(cluster, timeout=WAIT_TIMEOUT_S).to_frame()
    assert list(drift.actual) == ["stopped", "m6i.large", "missing", "missing"]
    assert set(calls) == {"DescribeInstances"}


def test_a_plan_creates_the_vpc_through_the_users_session(
    make_lab: Any, tmp_path: Path, state: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    lab = make_lab(zone_ids={zone.name: zone.zone_id for zone in CLUSTER.zones})
    dialled = []

    def refuse(_: AccessRouter, address: str) -> str:
        dialled.append(address)
        raise NoRouteError("this test has no machines")

    monkeypatch.setattr(AccessRouter, "dial", refuse)
    session, calls = make_aws_session(tmp_path, lab.cloud.endpoint, lab.cloud.credentials)
    cluster = CLUSTER.update("ethereum", image="ethereum/client-go:v1.15.11")
    with pytest.raises(CannotPlan, match="no-backups"):
        cluster.bind(aws=session).plan()
    plan = cluster.update(cluster.name, accepted_risks=[NO_BACKUPS]).bind(aws=session).plan()
    calls.clear()
    with pytest.raises(PreflightFailed) as caught:
        plan.apply(approve=plan.approval, until="aws/vpc")
    skipped = sorted({result.id.partition("/")[0] for result in caught.value.results})
    assert skipped == ["image.placeholder", "spec.pod-mtu", "version.client-go"]
    with pytest.raises(CannotPlan, match="omni="):
        plan.apply(approve=plan.approval, skip_checks=skipped)
    assert "CreateVpc" not in calls
    run = plan.apply(approve=plan.approval, until="aws/vpc", skip_checks=skipped).wait()
    assert run.next_step == "aws/vpc-dns"
    assert "CreateVpc" in calls
    assert "CreateSubnet" not in calls
    assert len(lab.ec2.describe_vpcs(Filters=[{"Name": "cidr", "Values": ["10.20.0.0/16"]}])["Vpcs"]) == 1
    run.abort()
    secret = lab.cloud.credentials.secret_key.reveal_bytes()
    assert not [path for path in state.rglob("*") if path.is_file() and secret in path.read_bytes()]
    assert dialled == []


def test_workload_import_omits_environment_values(server: FakeApiServer) -> None:
    container = {
        "env": [{"name": "KEY", "value": TOKEN}],
        "args": [TOKEN],
        "resources": {"requests": {"memory": "3Gi"}},
    }
    spec = {"nodeName": server.nodes[-1]["metadata"]["name"], "containers": [container]}
    server.pods[:] = [{"metadata": {"name": "web", "namespace": "shop"}, "spec": spec}]
    live = CLUSTER.bind(kubernetes=server.clients["kubernetes"])
    imported = live.import_workloads()

    assert (imported["web"].machines, imported["web"].memory) == (("worker-3",), 3 * 2**30)
    assert imported.workloads == CLUSTER.workloads
    assert TOKEN not in str(imported.to_dict())
    assert any("PodDisruptionBudget" in note for note in imported.left_out)
    assert not any("secrets" in path or "configmaps" in path for path, _ in server.requests)
    assert "web" in live.availability().to_frame().index


def test_pods_that_cannot_be_listed_are_an_error_or_a_gap(server: FakeApiServer) -> None:
    del server.replies["/api/v1/pods"]
    live = CLUSTER.bind(kubernetes=server.clients["kubernetes"])

    with pytest.raises(LiveError, match="pods"):
        live.import_workloads()
    assert "workloads" in {
        gap.field for gap in meshlab.load(live.binding.prepare_for_analysis(CLUSTER.topology)).gaps
    }


def test_current_use_reaches_a_connected_cluster_and_a_new_project(
    server: FakeApiServer, tmp_path: Path
) -> None:
    name = server.nodes[-1]["metadata"]["name"]
    sample = {"metadata": {"name": name}, "usage": {"cpu": "1500000000n", "memory": "3145728Ki"}}
    server.replies["/apis/metrics.k8s.io/v1beta1/nodes"] = {"items": [sample]}
    client = server.clients["kubernetes"]
    init_from_cluster(tmp_path, lambda: discover(*bind_running_cluster(client, None), None, WAIT_TIMEOUT_S))
    from_files = meshlab.load(tmp_path / "cluster.yaml")
    from_snapshot = meshlab.load_snapshot(tmp_path / "snapshot.zip").cluster()

    for cluster in (meshlab.connect(client), from_files, from_snapshot):
        levels = {(entry.subject, entry.resource): entry.trend.level for entry in cluster.inputs.measurements}
        assert levels == {(name, "cores"): pytest.approx(1.5), (name, "memory"): 3 * 2**30}
