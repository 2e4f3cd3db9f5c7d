"""Tests of the last known members, seal status and machines without logs."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from meshlab.incident.pipeline import analyse_files
from meshlab.model import Topology

SEALED = "2026-05-02T03:{}:00.000Z [INFO]  core: vault is {}\n"
PEERS = """\
Node       Address                        State       Voter
----       -------                        -----       -----
vault-0    vault-0.vault-internal:8201    leader      true
vault-1    vault-1.vault-internal:8201    follower    true
vault-2    vault-2.vault-internal:8201    follower    false
"""


def summarize_logs(folder: Path, topology: Topology | None = None, **files: str) -> dict[str, Any]:
    """Analyse logs and return the summary. The keyword ``vault_0`` becomes the file ``vault-0.log``."""
    (folder / "saved").mkdir()
    for name, text in files.items():
        (folder / "saved" / f"{name.replace('_', '-')}.log").write_text(text)
    return analyse_files([folder / "saved"], folder / "incident", topology=topology).to_dict()


def test_last_line_determines_seal_status(tmp_path: Path) -> None:
    log = SEALED.format("01", "sealed") + SEALED.format("05", "unsealed")
    summary = summarize_logs(tmp_path, vault_0=log, vault_1=log + SEALED.format("07", "sealed"))
    assert [(seal["server"], seal["sealed"], seal["since"][11:19]) for seal in summary["seals"]] == [
        ("vault-0", False, "03:05:00"),
        ("vault-1", True, "03:07:00"),
    ]


def test_uninitialized_server_has_no_seal_status(tmp_path: Path) -> None:
    new = "2026-05-02T03:00:01.000Z [INFO]  core: security barrier not initialized\n"
    assert summarize_logs(tmp_path, vault_0=new)["seals"] == []


def test_vault_members_come_from_peer_list(tmp_path: Path) -> None:
    (group,) = summarize_logs(tmp_path, peers=PEERS)["members"]
    assert (group["group"], group["voters"], group["learners"]) == (
        "vault",
        ["vault-0", "vault-1"],
        ["vault-2"],
    )
    assert group["led_last"] == "vault-0"


def test_spec_machines_without_logs_are_listed(tmp_path: Path, cluster: Topology) -> None:
    log = (
        "2026-05-02 03:00:00.250000 W | etcdserver: read-only range request took too long (1.2s) to execute\n"
    )
    silent = summarize_logs(tmp_path, cluster, etcd_master_2=log)["silent"]
    assert "master-2" not in silent
    assert {"master-1", "worker-1"} <= set(silent)


def test_no_machines_are_missing_without_a_spec(tmp_path: Path) -> None:
    assert summarize_logs(tmp_path, vault_0=SEALED.format("01", "sealed"))["silent"] == []
