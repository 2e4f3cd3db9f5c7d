"""Generated commands and the registry client against real geth, BusyBox, OpenBao and a registry, all on loopback."""

from __future__ import annotations

import hashlib
import json
import os
import re
import subprocess
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import requests

from fakes.manifests import build_chain_stateful_set
from meshlab.emulate.network.ports import free_port
from meshlab.emulate.processes.binaries import version
from meshlab.live.registry import ImageReference, RegistryError, fetch_architectures
from meshlab.live.registry_auth import RegistryLogin
from meshlab.live.secret import Secret
from meshlab.model.profiles.geth import GETH, HEAD_SCRIPT
from meshlab.provision.manifests import probe
from meshlab.provision.systems.chains.sync_status import measure_sync_status
from support import needs, vault_servers
from support.clock import WAIT_TIMEOUT_S, until

pytestmark = [pytest.mark.vendor, pytest.mark.long]
HTPASSWD = "puller:$2b$04$/eq6MkxDhKFouCuMeGmhSOOF8AzXI7b/djRYRcC.nQgh6OlPoj8Tq"
"""The bcrypt hash of ``test-password``."""


@pytest.fixture
def http() -> Iterator[requests.Session]:
    with requests.Session() as session:
        session.trust_env = False
        yield session


@contextmanager
def run_server(argv: Sequence[str], log: Path, http: requests.Session, url: str) -> Iterator[None]:
    """Run a program until the block ends; enter it once `url` responds with 200."""
    with log.open("w") as output, subprocess.Popen(argv, stdout=output, stderr=output) as process:

        def is_serving() -> bool:
            assert process.poll() is None, log.read_text()
            with suppress(requests.ConnectionError):
                return http.get(url, timeout=WAIT_TIMEOUT_S).status_code == 200
            return False

        try:
            until(is_serving, url)
            yield
        finally:
            process.kill()


@pytest.mark.parametrize("head", ["mainnet genesis", "new genesis", "new block"])
def test_geth_accepts_the_generated_flags_and_probes(http: requests.Session, head: str) -> None:
    fresh = head == "new block"
    geth = needs.find_program("geth") or needs.skip("geth")
    planned = build_chain_stateful_set(
        "ethereum", name="e", machine="m", image="geth", storage=1, cores=1, memory=64
    )
    container = planned["spec"]["template"]["spec"]["containers"][0]
    rpc = free_port()
    engine = free_port()
    metrics = free_port()
    with tempfile.TemporaryDirectory() as folder:  # A short path: it holds the IPC socket.
        root = Path(folder)
        url = f"http://127.0.0.1:{rpc}"

        def localize(words: Sequence[str]) -> list[str]:
            moved = (
                re.sub("/(data|jwt|tmp)/", f"{root}/", word.replace("6060", str(metrics))) for word in words
            )
            return [word.replace("0.0.0.0", "127.0.0.1") for word in moved]

        def run_probe() -> subprocess.CompletedProcess[str]:
            path = f"{Path(geth).parent}{os.pathsep}{os.environ['PATH']}"
            command = localize(container["readinessProbe"]["exec"]["command"])
            env = {"PATH": path, "HOME": folder}
            return subprocess.run(
                command, env=env, capture_output=True, text=True, timeout=WAIT_TIMEOUT_S, check=False
            )

        (root / "jwt.hex").write_text("ab" * 32)
        (root / "p2p.toml").write_text('[Node.P2P]\nListenAddr = ""\nNoDial = true\n')
        isolated = ["--config", str(root / "p2p.toml"), "--nodiscover", "--maxpeers=0", "--nat=none"]
        isolated += [
            "--bootnodes=",
            "--discovery.dns=",
            "--cache=64",
            f"--http.port={rpc}",
            f"--authrpc.port={engine}",
        ]
        if fresh:
            isolated += ["--dev", "--dev.period=1"]
        elif head == "new genesis":
            dumped = subprocess.run([geth, "--dev", "dumpgenesis"], capture_output=True, check=True)
            genesis = json.loads(dumped.stdout) | {"timestamp": hex(int(time.time() + WAIT_TIMEOUT_S))}
            (root / "genesis.json").write_text(json.dumps(genesis))
            subprocess.run(
                [geth, *localize(["--datadir", "/data/geth", "init", "/data/genesis.json"])], check=True
            )
        startup = url + container["startupProbe"]["httpGet"]["path"]
        assert run_probe().returncode == 1
        arguments = [word for word in container["args"] if word != "--mainnet" or head == "mainnet genesis"]
        with run_server([geth, *localize(arguments), *isolated], root / "log", http, startup):
            until((root / "geth/geth.ipc").exists, "the IPC socket")
            until(lambda: ("s old" if fresh else "genesis") in run_probe().stdout, "the expected head")
            assert (run_probe().returncode == 0) is fresh
            if fresh:
                busybox = needs.find_program("busybox") or needs.skip("BusyBox")
                script = f"{busybox} {localize([GETH.height_command])[0]}"
                line = subprocess.check_output(["sh", "-c", script], env={"PATH": os.defpath}, text=True)
                assert re.fullmatch(r"chain_head_block [1-9]\d*\n", line)
                indexing = "var eth = {getBlock: web3.eth.getBlock, syncing: {txIndexRemainingBlocks: 9}};"
                console = [geth, "attach", "--exec", indexing + HEAD_SCRIPT, "--datadir", root / "geth"]
                assert subprocess.check_output(console, text=True).split()[1] == "indexing"
            service = {"Host": "ethereum.chains.svc"}
            proxy: Any = SimpleNamespace(
                request=lambda *_, body: http.post(url, json=body, headers=service).json()
            )
            status = measure_sync_status(proxy, {"e-0": "ethereum"}, sleep=lambda _: None)["e-0"]
            assert (status.is_synced, status.height != 0, status.peers) == (fresh, fresh, 0)
            if not fresh:  # A development chain has no Engine API.
                assert http.post(f"http://127.0.0.1:{engine}", json={}).status_code == 401
                assert "Loaded JWT secret" in (root / "log").read_text()


def test_busybox_serves_and_downloads_as_a_probe_pod(http: requests.Session, tmp_path: Path) -> None:
    busybox = needs.find_program("busybox") or needs.skip("BusyBox")
    port = free_port()
    serve = [
        word.replace("8080", f"127.0.0.1:{port}")
        for word in probe.build_pod("p", [])["spec"]["containers"][0]["command"]
    ]
    download = [
        busybox,
        *(word.replace("8080", str(port)) for word in probe.build_download_command("127.0.0.1")),
    ]
    (tmp_path / "wget").symlink_to(busybox)
    env = {"PATH": str(tmp_path)}
    with run_server([busybox, *serve], tmp_path / "log", http, download[-1]):
        assert subprocess.run(download, env=env, check=False).returncode == 0
    assert subprocess.run(download, env=env, check=False).returncode == 1


def test_the_client_reads_a_real_registry(http: requests.Session, tmp_path: Path) -> None:
    program = needs.find_program("docker-registry") or needs.skip("docker-registry")
    host = f"127.0.0.1:{free_port()}"
    base = f"http://{host}/v2/team/agave"
    oci = "application/vnd.oci.image.{}.v1+json".format
    (tmp_path / "htpasswd").write_text(HTPASSWD)
    config = {
        "version": 0.1,
        "storage": {"inmemory": {}},
        "http": {"addr": host},
        "auth": {"htpasswd": {"realm": "test", "path": str(tmp_path / "htpasswd")}},
    }
    (tmp_path / "config.yml").write_text(json.dumps(config))
    http.auth = ("puller", "test-password")

    def push(kind: str, content: dict[str, Any], tag: str = "") -> dict[str, Any]:
        data = json.dumps(
            {"schemaVersion": 2, "mediaType": oci(kind), **content} if tag else content
        ).encode()
        digest = "sha256:" + hashlib.sha256(data).hexdigest()
        url = f"{base}/manifests/{tag}" if tag else http.post(f"{base}/blobs/uploads/").headers["Location"]
        http.put(url, data, params={"digest": digest}, headers={"Content-Type": oci(kind)}).raise_for_status()
        return {"mediaType": oci(kind), "digest": digest, "size": len(data)}

    def look_up(version: str, password: str = "test-password") -> object:
        login = RegistryLogin(Secret("puller"), Secret(password)) if password else None
        try:
            return fetch_architectures(
                ImageReference.parse(f"{host}/team/agave{version}"), login, timeout_s=WAIT_TIMEOUT_S
            )
        except RegistryError as error:
            return error.kind

    with run_server(
        [program, "serve", str(tmp_path / "config.yml")], tmp_path / "log", http, f"http://{host}/v2/"
    ):
        builds = []
        for name in ("amd64", "arm64"):
            platform = {"os": "linux", "architecture": name}
            builds.append(
                push("manifest", {"config": push("config", platform), "layers": []}, name)
                | {"platform": platform}
            )
        push("index", {"manifests": builds}, "both")
        assert look_up(":both") == {"amd64", "arm64"}
        assert (look_up(":arm64"), look_up(f"@{builds[0]['digest']}")) == ({"arm64"}, {"amd64"})
        assert (look_up(":v9"), look_up(":both", "wrong"), look_up(":both", "")) == (
            "not-found",
            "denied",
            "denied",
        )


def test_openbao_2_7_has_no_built_in_kms_seal(tmp_path: Path) -> None:
    bao = vault_servers.require_server_binary("bao")
    if version(bao) < (2, 7):
        needs.skip("OpenBao", "this one is older than 2.7")
    seal = f'region = "r"\nkms_key_id = "k"\naccess_key = "a"\nsecret_key = "s"\nendpoint = "http://127.0.0.1:{free_port()}"'
    (tmp_path / "bao.hcl").write_text(f'storage "inmem" {{}}\nseal "awskms" {{\n{seal}\n}}\n')
    argv = [str(bao), "server", f"-config={tmp_path}/bao.hcl"]
    env = {"AWS_EC2_METADATA_DISABLED": "true", "HOME": str(tmp_path)}
    done = subprocess.run(argv, env=env, capture_output=True, text=True, timeout=WAIT_TIMEOUT_S, check=False)
    assert done.returncode == 1 and "unknown wrapper: awskms" in done.stdout, done.stdout
