"""The planned init container and seal configuration, run by the real OpenBao. Every endpoint is on loopback."""

import hashlib
import io
import json
import os
import platform
import shutil
import subprocess
import tarfile
import threading
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from types import SimpleNamespace

import pytest

import meshlab
from meshlab.emulate.network.ports import free_port
from meshlab.emulate.pods import kms_seal
from meshlab.emulate.pods.pod_spec import rewrite_mount_paths
from meshlab.live.vault import VaultClient
from meshlab.model import InputError
from meshlab.model.spec import data_file, parse
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.plan.step import Step
from meshlab.provision.state.records import Outcome
from meshlab.provision.systems.kubernetes.images import check_images
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.vault import keys, operations
from meshlab.provision.systems.vault.steps import build_server_config_map, build_server_stateful_set
from support import needs
from support.provision.aws_account import instant
from support.provision.operation_context import make_context
from support.vault_servers import require_server_binary, until

__all__ = ["instant"]
pytestmark = pytest.mark.long
OCI = "application/vnd.oci.image"
CREDENTIALS = "/latest/meta-data/iam/security-credentials/"


class FileHandler(BaseHTTPRequestHandler):
    def do_GET(self):
        media_type, body = self.server.files.get(self.path, ("text/plain", None))
        self.send_response(404 if body is None else 200)
        self.send_header("Content-Type", media_type)
        self.send_header("X-Aws-Ec2-Metadata-Token-Ttl-Seconds", "300")
        self.end_headers()
        self.wfile.write(body or b"")

    def do_PUT(self):
        self.do_GET()

    def log_message(self, *args):
        pass


@contextmanager
def serve(files):
    """Serve (media type, body) by path, and yield the address."""
    with ThreadingHTTPServer(("127.0.0.1", 0), FileHandler) as server:
        server.files = files
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield f"127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


@contextmanager
def publish(program):
    """Yield the reference of an image like the vendor's: an index, and one file that is not executable."""
    files = {"/v2/": ("application/json", b"{}")}

    def add(folder, kind, content):
        body = content if isinstance(content, bytes) else json.dumps(content).encode()
        digest = f"sha256:{hashlib.sha256(body).hexdigest()}"
        files[f"/v2/plugin/{folder}/{digest}"] = (f"{OCI}.{kind}", body)
        return {"mediaType": f"{OCI}.{kind}", "digest": digest, "size": len(body)}

    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w:gz", compresslevel=1) as tar:
        entry = tarfile.TarInfo(kms_seal.PLUGIN)
        entry.size = len(program)
        tar.addfile(entry, io.BytesIO(program))
    host = {
        "os": platform.system().lower(),
        "architecture": "amd64" if platform.machine() == "x86_64" else "arm64",
    }
    layer = add("blobs", "layer.v1.tar+gzip", archive.getvalue())
    config = add("blobs", "config.v1+json", host | {"config": {"Entrypoint": [f"/{kms_seal.PLUGIN}"]}})
    image = add("manifests", "manifest.v1+json", {"schemaVersion": 2, "config": config, "layers": [layer]})
    index = add("manifests", "index.v1+json", {"schemaVersion": 2, "manifests": [image | {"platform": host}]})
    with serve(files) as address:
        yield f"{address}/plugin:v0.1.0@{index['digest']}"


def with_plugin(image):
    topology = meshlab.reference().update("vault-server", seal="awskms").topology
    return replace(topology, versions=replace(topology.versions, images=(("kms-plugin", image),)))


class Pod:
    """A planned Vault pod, with folders for its volumes."""

    def __init__(self, folder, target, image):
        builder = PlanBuilder(with_plugin(image), target)
        workload = builder.find_vault()
        template = build_server_stateful_set(builder, workload)["spec"]["template"]
        container = template["spec"]["initContainers"][-1]
        mounts = [(mount["mountPath"], folder / mount["name"]) for mount in container["volumeMounts"]]
        for _, path in mounts:
            path.mkdir(exist_ok=True)
        config = rewrite_mount_paths(build_server_config_map(builder, workload)["data"]["vault.hcl"], mounts)
        (folder / "config/vault.hcl").write_text(config)
        (folder / "bao").symlink_to(require_server_binary("bao"))
        self.folder = folder
        self.seal = config[config.index('seal "awskms"') :]
        self.script = rewrite_mount_paths(container["command"][-1], mounts)
        self.environment = {"PATH": f"{folder}:{os.defpath}", "HOME": str(folder)}
        self.port = free_port()

    def recreate(self):
        """Empty the emptyDir, run the init container and return whether it succeeded."""
        shutil.rmtree(self.folder / "tmp", ignore_errors=True)
        return self.run_init_container()

    def run_init_container(self):
        shell = [busybox, "sh"] if (busybox := shutil.which("busybox")) else ["sh"]
        return subprocess.call([*shell, "-c", self.script], env=self.environment) == 0

    def vault(self, pod="", token=None):
        return VaultClient(f"http://127.0.0.1:{self.port}", token=token, timeout_s=60.0)

    @contextmanager
    def run_server(self, seal, environment):
        (self.folder / "server.hcl").write_text(f"""
api_addr = "http://127.0.0.1:{self.port}"
cluster_addr = "https://127.0.0.1:{(cluster_port := free_port())}"
listener "tcp" {{
  address = "127.0.0.1:{self.port}"
  cluster_address = "127.0.0.1:{cluster_port}"
  tls_disable = true
}}
storage "raft" {{
  path = "{self.folder}/data"
  performance_multiplier = 1
}}
{seal}""")
        argv = ["bao", "server", f"-config={self.folder}/server.hcl"]
        with subprocess.Popen(argv, env=self.environment | environment) as server, self.vault() as client:
            try:
                until(lambda: server.poll() is not None or bool(client.health()))
                yield client
            finally:
                server.terminate()


@pytest.fixture
def cloud(instant):
    """The variables of a pod on an instance that has the planned role."""
    assert instant.execute(instant.plan(with_plugin(""), only="aws/master-1")) is Outcome.DONE
    with instant.connections() as connections:
        (reservation,) = connections.aws.call("ec2", "describe_instances")["Reservations"]
    key = instant.cloud.roles.get_credentials(reservation["Instances"][0]["InstanceId"])
    return {
        "AWS_KMS_ENDPOINT": instant.cloud.endpoint,
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_ACCESS_KEY_ID": key.access_key,
        "AWS_SECRET_ACCESS_KEY": key.secret_key.reveal(),
    }


def test_plugin_is_downloaded_again_only_if_its_cache_is_damaged(tmp_path, target):
    with publish(b"the program") as image:
        pod = Pod(tmp_path, target, image)
        assert pod.recreate()
        (cached,) = tmp_path.glob("data/plugins/kms-*")
        cached.write_bytes(b"the prog")
        assert pod.recreate()

    assert pod.recreate()
    assert pod.run_init_container()  # a reboot keeps the emptyDir
    (copy,) = tmp_path.glob("tmp/plugins/kms-*")
    assert copy.read_bytes() == b"the program" and os.access(copy, os.X_OK)
    assert copy.resolve().is_relative_to(tmp_path / "tmp")  # the data volume may be noexec


@pytest.mark.nightly
def test_real_plugin_unseals_without_its_registry(tmp_path, target, cloud):
    program = shutil.which(kms_seal.PLUGIN) or needs.skip("OpenBao's KMS plugin")
    role = {
        "Code": "Success",
        "AccessKeyId": cloud["AWS_ACCESS_KEY_ID"],
        "SecretAccessKey": cloud["AWS_SECRET_ACCESS_KEY"],
        "Expiration": "2100-01-01T00:00:00Z",
    }
    metadata = {"/latest/api/token": "token", CREDENTIALS: "vault", f"{CREDENTIALS}vault": json.dumps(role)}
    with publish(Path(program).read_bytes()) as image:
        pod = Pod(tmp_path, target, image)
        assert pod.recreate()

    with serve({path: ("text/plain", text.encode()) for path, text in metadata.items()}) as address:
        environment = {
            "AWS_KMS_ENDPOINT": cloud["AWS_KMS_ENDPOINT"],
            "AWS_EC2_METADATA_SERVICE_ENDPOINT": f"http://{address}",
        }
        with pod.run_server(pod.seal, environment) as client:
            client.initialize(lambda _: None, shares=1, threshold=1, auto_unseal=True)
            until(lambda: client.health().active)
        assert pod.recreate()
        with pod.run_server(pod.seal, environment) as client:
            until(lambda: client.health().active)
            assert client.read_seal().kind == "awskms"


def test_emulated_seal_needs_the_key_and_reopens_with_recovery_keys(tmp_path, target, cloud, monkeypatch):
    monkeypatch.setattr(kms_seal, "PLUGIN", "not-installed")
    monkeypatch.setattr(operations, "AUTO_UNSEAL_WAIT_S", 0.0)
    pod = Pod(tmp_path, target, "127.0.0.1:1/unused")
    seal = kms_seal.remove_plugin(pod.seal)
    with pytest.raises(kms_seal.SealError, match="not authorized"):
        kms_seal.provide_seal(seal.replace("hybrid-vault", "hybrid-disks"), cloud)

    context = make_context(target).with_changes(
        connections=SimpleNamespace(vault=pod.vault, kubernetes=SimpleNamespace(list=lambda *_: []))
    )
    step = Step(id="a", system="vault", title="a", why="", operation="vault.unseal", settings={"pods": ["a"]})
    with pod.run_server(kms_seal.provide_seal(seal, cloud), cloud) as client:
        store = partial(context.secret_store.put, keys.INIT_REPLY)
        token = client.initialize(store, shares=3, threshold=2, auto_unseal=True).root_token
        until(lambda: client.health().active)
    with pod.run_server(kms_seal.provide_seal(seal, cloud), cloud), pod.vault(token=token) as client:
        until(lambda: client.health().active)
        client.write("sys/seal", {})
        assert client.health().sealed
        create_operation(step).perform(context)
        assert not client.health().sealed


def test_doctor_looks_up_the_plugin_by_digest(target):
    with publish(b"") as image:
        missing = image[:-64] + "0" * 64
        results = check_images(make_context(target), PlanBuilder(with_plugin(missing), target))
    assert [result.subject for result in results if result.status == "fail"] == [missing]


@pytest.mark.parametrize("image", ["r.example/kms:v0.1.0", f"r.example/kms@sha256:{'0' * 64}"])
def test_another_plugin_image_must_be_pinned(image):
    text = data_file("starter.yaml").read_text()
    with pytest.raises(InputError, match="needs a version and a digest"):
        parse(text.replace("versions: {", f'versions: {{images: {{kms-plugin: "{image}"}}, '))
