"""The backup Job saves a snapshot of real servers, which is restored from a real bucket after a rekey."""

from __future__ import annotations

import time
from dataclasses import replace

import pytest

from meshlab.live.secret import Secret
from meshlab.provision.manifests.backups import build_vault_job
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.state.connections import VAULT_AUTHORITY
from meshlab.provision.systems import backups
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.vault import keys
from meshlab.provision.systems.vault.operations import connect_to_active
from support import backup_jobs
from support.clock import until
from support.provision.vault_data import (
    PODS,
    perform_operation,
    read_secret,
    retry_on_leader,
    unseal_all,
    write_secret,
)
from support.s3_server import run_s3_server
from support.vault_servers import require_server_binary


@pytest.mark.nightly
@pytest.mark.usefixtures("pod_exec")
def test_a_scheduled_backup_is_restored_after_a_rekey(
    on_vault, vault_servers, cluster, tmp_path, monkeypatch
):
    def find_leader():
        with connect_to_active(on_vault, PODS) as client:
            return int(client.name[-1])

    store, authority = on_vault.secret_store, vault_servers.authority
    unseal_all(on_vault, vault_servers)
    store.put(VAULT_AUTHORITY, Secret(f"{authority.certificate}\0{authority.key.reveal()}"), replace=True)
    perform_operation(on_vault, "vault.may-save")
    write_secret(on_vault, "backed up")
    fingerprint = keys.fingerprint_keys(keys.get_current_keys(store))
    backup_jobs.set_access_key(monkeypatch)

    with run_s3_server() as server:
        topology = replace(cluster, backups=backup_jobs.describe_bucket(server, "prod"))
        builder = PlanBuilder(topology, on_vault.target, mode="omni")
        backups.add_backup_steps(builder, None)
        use_bucket, secret, _ = map(create_operation, builder.steps)
        use_bucket.perform(on_vault)
        folder = vault_servers.pod(0) / "tls"
        tls = {name: (folder / name).read_bytes() for name in ("ca.crt", "tls.crt", "tls.key")}
        backup_jobs.mount(tmp_path, keys=secret.ensure_content(on_vault), tls=tls)
        job = build_vault_job(topology, "image", str(require_server_binary(vault_servers.server)), ["node"])
        address = f"https://127.0.0.1:{vault_servers.ports[retry_on_leader(find_leader)]}"
        saved = backup_jobs.run_container(
            backup_jobs.get_containers(job)[0]["command"], tmp_path, VAULT_ADDR=address
        )
        assert saved.returncode == 0, saved.stderr
        name = backup_jobs.read_stored_name(backup_jobs.upload(job, tmp_path))

        taken_at = int(time.time())  # Names have whole seconds.
        until(lambda: int(time.time()) > taken_at, "the next second")
        perform_operation(on_vault, "vault.rekey", shares=4, threshold=3)
        write_secret(on_vault, "later")
        perform_operation(on_vault, "vault.restore", copy=name)

    unseal_all(on_vault, vault_servers)
    assert read_secret(on_vault) == "backed up"
    assert keys.fingerprint_keys(keys.get_current_keys(store)) == fingerprint
