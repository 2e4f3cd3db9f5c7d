"""The maintenance script on real servers: audit log rotation loses nothing, and its snapshots can be restored."""

from __future__ import annotations

import hashlib
import json
import os
import shutil
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from meshlab.emulate.pods.commands import build_maintenance_command
from meshlab.live.secret import Secret
from meshlab.live.target import Target
from meshlab.model import InputError, Topology
from meshlab.model.data_files import find_pod_program
from meshlab.model.spec import data_file, parse
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.manifests.vault_maintenance import AUDIT_FILE, VaultMaintenance
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.state.connections import VAULT_AUTHORITY
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.vault.operations import connect_to_active
from support.clock import until
from support.provision.operation_context import make_context
from support.provision.vault_data import (
    PODS,
    perform_operation,
    read_secret,
    retry_on_leader,
    unseal_all,
    write_secret,
)
from support.vault_servers import VaultSite, require_server_binary

SCRIPT = find_pod_program("vault-keeper.sh")
DAY_S = 86400


@contextmanager
def run_script(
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
    argv = [*shell, SCRIPT, require_server_binary(site.server), server, audit_kib, snapshot_kib, every_s]
    with subprocess.Popen([str(word) for word in argv], cwd=folder, env=env, process_group=0) as running:
        try:
            yield folder
        finally:
            os.killpg(running.pid, signal.SIGKILL)


def find_leader(ctx: OperationContext) -> int:
    def get_active_ordinal() -> int:
        with connect_to_active(ctx, PODS) as client:
            return int(client.name[-1])

    return retry_on_leader(get_active_ordinal)


@pytest.mark.usefixtures("pod_exec")
def test_standby_snapshot_can_be_restored(on_vault: OperationContext, vault_servers: VaultSite) -> None:
    unseal_all(on_vault, vault_servers)
    pair = vault_servers.authority
    on_vault.secret_store.put(
        VAULT_AUTHORITY, Secret(f"{pair.certificate}\0{pair.key.reveal()}"), replace=True
    )

    def disable_login() -> None:
        with connect_to_active(on_vault, PODS) as client:
            client.request_secret("DELETE", "sys/auth/keeper")

    retry_on_leader(disable_login)  # Another test may have enabled it on these shared servers.
    write_secret(on_vault, "of the night")
    standby = (find_leader(on_vault) + 1) % 3
    record = vault_servers.pod(standby) / "snapshots/newest"
    record.write_text(f"{time.time():.0f} of-a-destroyed-vault.snap\n")
    perform_operation(on_vault, "vault.may-save")
    assert not record.exists()
    older = [vault_servers.pod(standby) / f"snapshots/vault-2020010{day}T000000Z.snap" for day in (1, 2, 3)]
    for file in older:
        file.write_bytes(os.urandom(400 * 1024))

    with run_script(vault_servers, standby, snapshot_kib=1024) as folder:
        until(lambda: not older[0].exists(), "a snapshot to be saved, and room to be made for the next")
    perform_operation(on_vault, "vault.may-save")  # keeps this Vault's own record
    saved = folder / "snapshots" / record.read_text().split()[1]
    write_secret(on_vault, "of the morning")
    perform_operation(
        on_vault, "vault.restore", file=str(saved), sha256=hashlib.sha256(saved.read_bytes()).hexdigest()
    )

    unseal_all(on_vault, vault_servers)
    assert read_secret(on_vault) == "of the night"
    assert older[2].exists()
    assert saved.stat().st_mode & 0o077 == 0


def test_audit_rotation_loses_no_entry(on_vault: OperationContext, vault_servers: VaultSite) -> None:
    unseal_all(on_vault, vault_servers)
    perform_operation(on_vault, "vault.audit", file=AUDIT_FILE)
    paths: list[str] = []

    def send_request() -> None:
        with connect_to_active(on_vault, PODS) as client:
            client.write(path := f"cubbyhole/rotated-{len(paths)}", {"a": "b"})
        paths.append(path)
        with (vault_servers.pod(number) / AUDIT_FILE).open("ab", buffering=0) as log:
            log.write(b"\n" * 100_000)  # simulate heavy traffic

    number = find_leader(on_vault)
    (vault_servers.pod(number) / AUDIT_FILE).write_bytes(b"")
    with run_script(vault_servers, number, audit_kib=20_000) as folder:
        until(
            lambda: retry_on_leader(send_request) or len(list(folder.glob("audit/audit-*.log"))) >= 2,
            "two rotations",
            pause_s=0,
        )
    files = [file for n in range(3) for file in vault_servers.pod(n).glob("audit/*.log")]
    entries = [json.loads(line) for file in files for line in file.read_text().splitlines() if line]
    assert set(paths) <= {item["request"].get("path") for item in entries if item["type"] == "response"}


def test_old_audit_logs_are_pruned(tmp_path: Path) -> None:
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


def test_emulator_runs_only_the_unmodified_script(tmp_path: Path) -> None:
    container = {"command": VaultMaintenance(1, 2, 60).wrap_command(["bao", "server"])}
    (tmp_path / "config").mkdir()
    (tmp_path / "config/keeper.sh").write_text(SCRIPT.read_text())
    assert build_maintenance_command(container, tmp_path, "here/bao", 7) == [
        "sh",
        str(SCRIPT),
        "here/bao",
        "7",
        "1024",
        "2048",
        "60",
    ]
    (tmp_path / "config/keeper.sh").write_text(SCRIPT.read_text() + "rm -rf ~\n")
    assert build_maintenance_command(container, tmp_path, "here/bao", 7) is None


def test_audit_and_snapshots_use_separate_volumes(cluster: Topology, target: Target) -> None:
    plan = plan_bringup(cluster, target, compare_live=False)
    volumes = plan["talos/master-1-config"].settings["node"]["user_volumes"]
    assert {item["name"]: item["max_size"] for item in volumes} == {
        "vault": "10240MiB",
        "vault-audit": "2048MiB",
        "vault-snapshots": "4096MiB",
    }
    bare = replace(cluster.workload("vault-server"), audit_storage=0, snapshot_storage=0, snapshot_every=0)
    plan = plan_bringup(cluster.with_component(bare), target, compare_live=False)
    assert "audit.log" not in str(plan["kubernetes/vault-config"].settings)
    assert "vault/saved" not in {step.id for step in plan}


def test_adding_volume_to_running_vault_is_refused(cluster: Topology, target: Target) -> None:
    bare = cluster.with_component(replace(cluster.workload("vault-server"), audit_storage=0))
    existing, wanted = (
        plan_bringup(item, target, compare_live=False)["kubernetes/vault-statefulset"]
        for item in (bare, cluster)
    )
    api = SimpleNamespace(kubernetes=SimpleNamespace(read=lambda _: existing.settings["manifest"]))
    with pytest.raises(StepFailed, match="volumeClaimTemplates are immutable") as caught:
        create_operation(wanted).probe(make_context(target).with_changes(connections=api))
    assert caught.value.reaction == "needs-you"


def test_snapshot_storage_requires_interval() -> None:
    with pytest.raises(InputError, match="both `snapshot-storage` and `snapshot-every`"):
        parse(data_file("reference.yaml").read_text().replace(" snapshot-every: 6h,", ""))
