"""Read-only clients against kube-apiserver, three HashiCorp Vault servers and moto, checked in their own logs."""

from __future__ import annotations

import base64
import json
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import hvac
import pytest
import requests
from kubernetes import config

import meshlab
from fakes import pki, user_clients
from fakes.awslab import UNKNOWN_CREDENTIALS
from fakes.user_clients import make_aws_session, make_node, make_vault_pod
from meshlab.emulate.network.ports import free_port
from meshlab.emulate.processes.binaries import MissingBinary, find
from meshlab.live.kubernetes import Timeouts
from meshlab.live.kubernetes_bound import BoundKubernetesApi
from support import needs
from support.clock import until

state = user_clients.state
pytestmark = pytest.mark.vendor

CLUSTER = meshlab.reference()
HOST = "127.0.0.1"
Start = Callable[..., subprocess.Popen[bytes]]


@pytest.fixture
def server_launcher(tmp_path: Path, state: Path) -> Iterator[Start]:
    """A function that starts servers in a folder with a CA and a serving certificate."""
    for program, name in (("vault", "HashiCorp Vault"), ("kube-apiserver", "kube-apiserver")):
        try:
            find(program)
        except MissingBinary:
            needs.skip(name)
    ca = pki.get_shared_ca()
    pair = ca.issue("server", hosts=(HOST,))
    for name, data in {"ca": ca.certificate, "crt": pair.certificate, "key": pair.key}.items():
        (tmp_path / name).write_bytes(data)
    processes = []
    env = {"HOME": str(tmp_path), "AWS_EC2_METADATA_DISABLED": "true", "MOTO_EC2_LOAD_DEFAULT_AMIS": "false"}

    def run(*command: Any) -> subprocess.Popen[bytes]:
        with (tmp_path / f"server-{len(processes)}.log").open("wb") as log:
            processes.append(subprocess.Popen(command, cwd=tmp_path, env=env, stdout=log, stderr=log))
        return processes[-1]

    yield run
    for process in processes:
        process.kill()
        process.wait()


def wait_for(condition: Callable[[], object], description: str) -> None:
    def attempt() -> object:
        with suppress(requests.ConnectionError, hvac.exceptions.VaultError):
            return condition()
        return False

    until(attempt, description, 120, pause_s=0.5)


def start_kubernetes(start: Start, folder: Path) -> tuple[dict[str, Any], subprocess.Popen[bytes]]:
    etcd = f"http://{HOST}:{free_port(HOST)}"
    peer = f"http://{HOST}:{free_port(HOST)}"
    port = free_port(HOST)
    flags = f"--listen-client-urls={etcd} --advertise-client-urls={etcd} --listen-peer-urls={peer}"
    start(
        find("etcd"),
        *flags.split(),
        f"--initial-advertise-peer-urls={peer}",
        f"--initial-cluster=default={peer}",
    )
    (folder / "tokens").write_text("t-admin,admin,1,system:masters\nt-viewer,viewer,2\nt-nobody,nobody,3\n")
    (folder / "policy").write_text("apiVersion: audit.k8s.io/v1\nkind: Policy\nrules: [{level: Metadata}]\n")
    flags = (
        f"--etcd-servers={etcd} --bind-address={HOST} --advertise-address={HOST} --secure-port={port}"
        " --endpoint-reconciler-type=none --tls-cert-file=crt --tls-private-key-file=key --token-auth-file=tokens"
        " --authorization-mode=RBAC --service-account-key-file=key --service-account-signing-key-file=key"
        f" --service-account-issuer=https://{HOST} --disable-admission-plugins=ServiceAccount"
        " --audit-policy-file=policy --audit-log-path=kubernetes.audit"
    )
    server = start(find("kube-apiserver"), *flags.split())
    cluster = {"server": f"https://{HOST}:{port}", "certificate-authority": str(folder / "ca")}
    users = ("admin", "viewer", "nobody")
    kubeconfig = {
        "clusters": [{"name": "theirs", "cluster": cluster}],
        "users": [{"name": user, "user": {"token": f"t-{user}"}} for user in users],
        "contexts": [{"name": user, "context": {"cluster": "theirs", "user": user}} for user in users],
    }
    (folder / "kubeconfig").write_text(json.dumps(kubeconfig))
    clients = {user: config.new_client_from_config(str(folder / "kubeconfig"), user) for user in users}
    admin = BoundKubernetesApi(clients["admin"], Timeouts(30, 30))
    wait_for(lambda: admin.ready() and admin.find("v1", "Namespace", "default"), "kube-apiserver")
    rbac = {"apiVersion": "rbac.authorization.k8s.io/v1", "metadata": {"name": "viewer"}}
    rules = [
        {"apiGroups": [""], "resources": ["nodes", "pods"], "verbs": ["list"]},
        {"apiGroups": ["coordination.k8s.io"], "resources": ["leases"], "verbs": ["get"]},
    ]
    role = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "viewer"}
    admin.apply(rbac | {"kind": "ClusterRole", "rules": rules})
    admin.apply(rbac | {"kind": "ClusterRoleBinding", "roleRef": role, "subjects": [role | {"kind": "User"}]})
    for machine in CLUSTER.machines:
        admin.replace(make_node(machine, CLUSTER, "Unknown" if machine.name == "worker-3" else "True"))
    for pod in enumerate(CLUSTER.control_plane):
        admin.apply(make_vault_pod(*pod))
    return clients, server


def start_vault_servers(start: Start, folder: Path) -> list[tuple[Any, subprocess.Popen[bytes]]]:
    servers: list[Any] = []
    for name in (f"secrets-{number}" for number in range(3)):
        api, raft = (f"{HOST}:{free_port(HOST)}" for _ in range(2))
        (folder / name).mkdir()
        listener = {"address": api, "cluster_address": raft, "tls_cert_file": "crt", "tls_key_file": "key"}
        settings = {
            "storage": {"raft": {"path": name, "node_id": name}},
            "listener": {"tcp": listener},
            "api_addr": f"https://{api}",
            "cluster_addr": f"https://{raft}",
            "disable_mlock": True,
        }
        (folder / f"{name}.json").write_text(json.dumps(settings))
        client = hvac.Client(f"https://{api}", token="", verify=str(folder / "ca"), timeout=120)
        servers.append((client, start(find("vault"), "server", f"-config={name}.json")))
        wait_for(client.sys.read_seal_status, name)
    first = servers[0][0]
    keys = first.sys.initialize(1, 1)
    for client, _ in servers:
        if client is not first:
            client.sys.join_raft_cluster(first.url, leader_ca_cert=(folder / "ca").read_text())
        client.sys.submit_unseal_key(keys["keys"][0])
        client.token = keys["root_token"]
        wait_for(first.sys.list_policies, "an active server")
    wait_for(
        lambda: len(first.read("sys/storage/raft/autopilot/state")["data"]["voters"]) == 3, "three voters"
    )
    return servers


def start_moto(start: Start, folder: Path) -> tuple[Any, str]:
    port = free_port(HOST)
    url = f"http://{HOST}:{port}"
    start(sys.executable, "-m", "moto.server", "-H", HOST, "-p", str(port))
    wait_for(lambda: requests.get(f"{url}/moto-api/", timeout=60), "moto")
    session, _ = make_aws_session(folder, url, UNKNOWN_CREDENTIALS)
    ec2 = session.client("ec2")
    vpc = ec2.create_vpc(CidrBlock="10.20.0.0/16")["Vpc"]["VpcId"]
    for machine in CLUSTER.control_plane:
        subnet = ec2.create_subnet(
            VpcId=vpc, CidrBlock=CLUSTER[machine.zone].subnet, AvailabilityZone=machine.zone
        )
        ec2.run_instances(
            ImageId="ami-12345678",
            MinCount=1,
            MaxCount=1,
            InstanceType="t3.large" if machine.name == "master-2" else machine.instance_type,
            SubnetId=subnet["Subnet"]["SubnetId"],
            PrivateIpAddress=machine.address,
            TagSpecifications=[
                {"ResourceType": "instance", "Tags": [{"Key": "Name", "Value": machine.name}]}
            ],
        )
    ec2.close()
    return session, url


def parse_json_lines(text: str) -> list[Any]:
    return [json.loads(line) for line in text.split("\n")[:-1]]


def test_reads_need_only_read_permissions(server_launcher: Start, tmp_path: Path, state: Path) -> None:
    session, moto = start_moto(server_launcher, tmp_path)
    vaults = start_vault_servers(server_launcher, tmp_path)
    kubernetes, api_server = start_kubernetes(server_launcher, tmp_path)
    root = vaults[0][0]
    root.sys.create_or_update_policy(
        "viewer", 'path "sys/storage/raft/autopilot/state" {capabilities = ["read"]}'
    )
    token = root.auth.token.create(policies=["viewer"], no_default_policy=True)["auth"]["client_token"]
    root.sys.enable_audit_device("file", options={"file_path": str(tmp_path / "vault.audit")})
    setup = len(parse_json_lines((tmp_path / "vault.audit").read_text()))
    requests.post(f"{moto}/moto-api/recorder/start-recording", timeout=60)
    standby = hvac.Client(vaults[1][0].url, token=token, verify=str(tmp_path / "ca"))

    live = CLUSTER.bind(aws=session, kubernetes=kubernetes["viewer"], vault=standby)
    status = live.status()
    assert status["master-1"][:2] == ("up", "aws, kubernetes")
    assert [status[n].state for n in ("worker-3", "vault", "kubernetes-api", "etcd")] == [
        "down",
        "up",
        "up",
        "unknown",
    ]
    assert not [note for note in status.notes if "cannot read" in note and "Deployment" not in note]
    assert live.snapshot().covers("Lease", "kube-system"), "`get` on Leases is enough"
    assert live.machine("master-1").status()["vault"].detail == "leader"
    assert live.drift().differences == (("master-2", "instance type", "m6i.xlarge", "t3.large", "aws"),)
    vaults[2][1].kill()
    wait_for(lambda: live.status()["vault"].state == "degraded", "autopilot to notice the lost server")
    observed = live.binding.observe(CLUSTER)
    assert (observed.down, observed.members_down) == (("worker-3",), (("vault", "master-3"),))
    assert observed.leaders == {"vault": "master-1"}

    events = parse_json_lines((tmp_path / "kubernetes.audit").read_text())
    assert {event["verb"] for event in events if event["user"].get("username") == "viewer"} == {"get", "list"}
    events = parse_json_lines((tmp_path / "vault.audit").read_text())[setup:]
    assert {event["request"]["operation"] for event in events} == {"read"}
    events = parse_json_lines(requests.get(f"{moto}/moto-api/recorder/download-recording", timeout=60).text)
    bodies = (
        base64.b64decode(event["body"]).decode() if event["body_encoded"] else event["body"]
        for event in events
    )
    assert {body.partition("&")[0] for body in bodies} == {"Action=DescribeInstances"}

    denied = CLUSTER.bind(kubernetes=kubernetes["nobody"], vault=standby).status()
    assert (denied["worker-3"].state, denied["vault"].state) == ("unknown", "degraded")
    assert 'cannot list resource "nodes"' in denied["worker-3"].detail
    untrusted = CLUSTER.bind(vault=hvac.Client(root.url, token=token)).status()["vault"]
    assert (untrusted.state, "TLS" in untrusted.detail) == ("unknown", True)
    api_server.kill()
    api_server.wait()
    root.sys.seal()
    status = CLUSTER.bind(aws=session, kubernetes=kubernetes["viewer"], vault=root).status()
    assert [status[name].state for name in ("master-1", "kubernetes-api", "vault")] == [
        "unknown",
        "unknown",
        "sealed",
    ]
    assert not state.exists()
