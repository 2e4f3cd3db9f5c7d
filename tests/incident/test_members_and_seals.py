"""Tests of the last known members, seal status and machines without logs."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from meshlab.incident.pipeline import gather
from meshlab.model import Topology

SEALED = "2026-05-02T03:{}:00.000Z [INFO]  core: vault is {}\n"
PEERS = """\
Node       Address                        State       Voter
----       -------                        -----       -----
vault-0    vault-0.vault-internal:8201    leader      true
vault-1    vault-1.vault-internal:8201    follower    true
vault-2    vault-2.vault-internal:8201    follower    false
"""


def known(folder: Path, design: Topology | None = None, **files: str) -> dict[str, Any]:
    """Analyse logs and return the summary. The keyword ``vault_0`` becomes the file ``vault-0.log``."""
    (folder / "saved").mkdir()
    for name, text in files.items():
        (folder / "saved" / f"{name.replace('_', '-')}.log").write_text(text)
    return gather([folder / "saved"], folder / "incident", topology=design).to_dict()


def test_a_server_stands_as_its_last_line_says(tmp_path: Path) -> None:
    log = SEALED.format("01", "sealed") + SEALED.format("05", "unsealed")
    summary = known(tmp_path, vault_0=log, vault_1=log + SEALED.format("07", "sealed"))
    assert [(seal["server"], seal["sealed"], seal["since"][11:19]) for seal in summary["seals"]] == [
        ("vault-0", False, "03:05:00"),
        ("vault-1", True, "03:07:00"),
    ]


def test_a_new_server_is_not_said_to_be_sealed(tmp_path: Path) -> None:
    new = "2026-05-02T03:00:01.000Z [INFO]  core: security barrier not initialized\n"
    assert known(tmp_path, vault_0=new)["seals"] == []


def test_members_of_vault_are_those_that_it_lists(tmp_path: Path) -> None:
    (group,) = known(tmp_path, peers=PEERS)["members"]
    assert (group["group"], group["voters"], group["learners"]) == (
        "vault",
        ["vault-0", "vault-1"],
        ["vault-2"],
    )
    assert group["led_last"] == "vault-0"


def test_machines_of_the_design_that_no_line_tells_of_are_named(tmp_path: Path, cluster: Topology) -> None:
    log = (
        "2026-05-02 03:00:00.250000 W | etcdserver: read-only range request took too long (1.2s) to execute\n"
    )
    silent = known(tmp_path, cluster, etcd_master_2=log)["silent"]
    assert "master-2" not in silent
    assert {"master-1", "worker-1"} <= set(silent)


def test_without_a_design_nobody_is_missed_whom_nobody_named(tmp_path: Path) -> None:
    assert known(tmp_path, vault_0=SEALED.format("01", "sealed"))["silent"] == []
