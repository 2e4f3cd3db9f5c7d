"""The maintenance script on real servers: audit log rotation loses nothing, and its snapshots can be restored."""

from __future__ import annotations

import hashlib
import json
import os
import shutil
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from meshlab.emulate.pods.commands import keeper_of
from meshlab.live.secret import Secret
from meshlab.live.target import Target
from meshlab.model import InputError, Topology
from meshlab.model.spec import data_file, parse
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.manifests.keeper import AUDIT_FILE, Keeper
from meshlab.provision.state.connections import VAULT_AUTHORITY
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.operations import operation_for
from meshlab.provision.systems.outcome import StepFailed
from meshlab.provision.systems.vault.operations import active
from support.clock import until
from support.provision.operation_context import context
from support.provision.vault_data import PODS, do, patient, read, whole, write
from support.vault_servers import VaultSite, program

SCRIPT = data_file("vault-keeper.sh")
DAY_S = 86400


@contextmanager
def keeper(
    site: VaultSite, number: int, *, audit_kib: int = 0, snapshot_kib: int = 0, every_s: int = DAY_S
) -> Iterator[Path]:
    """Run the script next to one server and yield its folder. Use BusyBox if available, as the images do."""
    folder = site.pod(number)
    server = site.processes[number].pid
    shell = [busybox, "sh"] if (busybox := shutil.which("busybox")) else ["sh"]
    env = {
        "PATH": os.environ["PATH"],
        "HOME": str(folder),
        "VAULT_API_ADDR": f"https://127.0.0.1:{site.ports[number]}",
        "KEEPER_PAUSE_S": "0.2",
    }
    argv = [*shell, SCRIPT, program(site.server), server, audit_kib, snapshot_kib, every_s]
    with subprocess.Popen([str(word) for word in argv], cwd=folder, env=env, process_group=0) as running:
        try:
            yield folder
        finally:
            os.killpg(running.pid, signal.SIGKILL)


def leader(here: Context) -> int:
    def get_active_ordinal() -> int:
        with active(here, PODS) as client:
            return int(client.name[-1])

    return patient(get_active_ordinal)


def test_a_snapshot_that_a_standby_saved_by_itself_puts_back_what_vault_held(
    on_vault: Context, vault_servers: VaultSite
) -> None:
    whole(on_vault, vault_servers)
    pair = vault_servers.authority
    on_vault.strongbox.put(VAULT_AUTHORITY, Secret(f"{pair.certificate}\0{pair.key.reveal()}"), replace=True)
    write(on_vault, "of the night")
    do(on_vault, "vault.may-save")
    standby = (leader(on_vault) + 1) % 3
    older = [vault_servers.pod(standby) / f"snapshots/vault-2020010{day}T000000Z.snap" for day in (1, 2, 3)]
    for file in older:
        file.write_bytes(os.urandom(400 * 1024))

    with keeper(vault_servers, standby, snapshot_kib=1024) as folder:
        until(lambda: not older[0].exists(), "a snapshot to be saved, and room to be made for the next")
    saved = folder / "snapshots" / (folder / "snapshots/newest").read_text().split()[1]
    write(on_vault, "of the morning")
    do(on_vault, "vault.restore", file=str(saved), sha256=hashlib.sha256(saved.read_bytes()).hexdigest())

    whole(on_vault, vault_servers)
    assert read(on_vault) == "of the night"
    assert older[2].exists()
    assert saved.stat().st_mode & 0o077 == 0


def test_the_audit_log_is_rotated_while_requests_come_and_none_is_lost(
    on_vault: Context, vault_servers: VaultSite
) -> None:
    whole(on_vault, vault_servers)
    do(on_vault, "vault.audit", file=AUDIT_FILE)
    paths: list[str] = []

    def send_request() -> None:
        with active(on_vault, PODS) as client:
            paths.append(f"cubbyhole/rotated-{len(paths)}")
            client.write(paths[-1], {"a": "b"})
        with (vault_servers.pod(number) / AUDIT_FILE).open("ab", buffering=0) as log:
            log.write(b"\n" * 100_000)  # simulate heavy traffic

    number = leader(on_vault)
    (vault_servers.pod(number) / AUDIT_FILE).write_bytes(b"")
    with keeper(vault_servers, number, audit_kib=20_000) as folder:
        until(
            lambda: send_request() or len(list(folder.glob("audit/audit-*.log"))) >= 2,
            "two rotations",
            pause_s=0,
        )
    files = [file for n in range(3) for file in vault_servers.pod(n).glob("audit/*.log")]
    entries = [json.loads(line) for file in files for line in file.read_text().splitlines() if line]
    assert set(paths) <= {item["request"].get("path") for item in entries if item["type"] == "response"}


def test_old_audit_logs_go_before_the_volume_is_full(tmp_path: Path) -> None:
    (tmp_path / "audit").mkdir()
    for name in ("audit.log", *(f"audit-2020010{day}T000000Z.log" for day in range(1, 9))):
        (tmp_path / "audit" / name).write_bytes(os.urandom(100 * 1024))
    with subprocess.Popen(
        ["sh", "-c", "trap '' HUP; echo; exec cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as server:
        assert server.stdout and server.stdout.readline()
        env = {"PATH": os.environ["PATH"], "KEEPER_PAUSE_S": "0.1"}
        running = subprocess.Popen(
            ["sh", SCRIPT, "bao", str(server.pid), "1000", "0", "0"], cwd=tmp_path, env=env
        )
        until(lambda: not (tmp_path / AUDIT_FILE).exists(), "the log to be rotated")
    assert running.wait() == 0, "it ends with its server"
    remaining = sorted(file.name for file in (tmp_path / "audit").iterdir())
    assert 5 <= len(remaining) <= 7 and "audit-20200108T000000Z.log" in remaining


def test_the_embedded_cluster_runs_that_script_and_no_other(tmp_path: Path) -> None:
    container = {"command": Keeper(1, 2, 60).beside(["bao", "server"])}
    (tmp_path / "config").mkdir()
    (tmp_path / "config/keeper.sh").write_text(SCRIPT.read_text())
    assert keeper_of(container, tmp_path, "here/bao", 7) == [
        "sh",
        str(SCRIPT),
        "here/bao",
        "7",
        "1024",
        "2048",
        "60",
    ]
    (tmp_path / "config/keeper.sh").write_text(SCRIPT.read_text() + "rm -rf ~\n")
    assert keeper_of(container, tmp_path, "here/bao", 7) is None


def test_log_and_snapshots_never_lie_on_rafts_volume(cluster: Topology, target: Target) -> None:
    plan = plan_bringup(cluster, target, looked=False)
    volumes = plan["talos/master-1-config"].settings["node"]["user_volumes"]
    assert {item["name"]: item["max_size"] for item in volumes} == {
        "vault": "10240MiB",
        "vault-audit": "2048MiB",
        "vault-snapshots": "4096MiB",
    }
    bare = replace(cluster.workload("vault-server"), audit_storage=0, snapshot_storage=0, snapshot_every=0)
    plan = plan_bringup(cluster.with_component(bare), target, looked=False)
    assert "audit.log" not in str(plan["kubernetes/vault-config"].settings)
    assert "vault/saved" not in {step.id for step in plan}


def test_a_volume_more_for_a_vault_that_runs_is_refused_by_the_plan(
    cluster: Topology, target: Target
) -> None:
    bare = cluster.with_component(replace(cluster.workload("vault-server"), audit_storage=0))
    existing, wanted = (
        plan_bringup(item, target, looked=False)["kubernetes/vault-statefulset"] for item in (bare, cluster)
    )
    api = SimpleNamespace(kubernetes=SimpleNamespace(read=lambda _: existing.settings["manifest"]))
    with pytest.raises(StepFailed, match="volumeClaimTemplates are immutable") as caught:
        operation_for(wanted).probe(context(target).within(connections=api))
    assert caught.value.reaction == "needs-you"


def test_snapshots_without_a_time_are_a_mistake_in_the_spec() -> None:
    with pytest.raises(InputError, match="both `snapshot-storage` and `snapshot-every`"):
        parse(data_file("reference.yaml").read_text().replace(" snapshot-every: 6h,", ""))
