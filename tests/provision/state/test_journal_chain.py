"""Tampering with a journal is detected, and the first bad entry is reported."""

from __future__ import annotations

import json
import random
import sqlite3
from pathlib import Path

import pytest

from fakes.fake_operations import FakeCloud, make_small_plan
from meshlab.commands.bringup.journals import journal as command
from meshlab.live.secret import Secret
from meshlab.live.target import Target
from meshlab.model import CheckFailed, Topology
from meshlab.model.spec import data_file
from meshlab.provision.run.attach import start_or_attach
from meshlab.provision.state import hash_chain
from meshlab.provision.state.approval import approve, format_approval_phrase
from meshlab.provision.state.journal import Journal, JournalDamaged
from meshlab.provision.state.lease import Lease
from meshlab.provision.state.records import Outcome, RecordKind
from meshlab.provision.state.seal import seal, verify
from meshlab.provision.state.secret_store import SecretStore
from meshlab.provision.state.workspace import Workspace

SPEC = data_file("reference.yaml")
TAMPER_TRIALS = 1000
PRIMARY_KEYS = {"records": "seq", "runs": "run", "approvals": "nonce", "chain": "seq", "state": "name"}


@pytest.fixture
def journal_path(tmp_path: Path) -> Path:
    """The journal of two runs."""
    workspace = Workspace(tmp_path)
    with Lease(workspace):
        pass  # makes the generation and fencing token differ, so that swapping them is a change
    with Lease(workspace) as journal:
        for run in ("first", "second"):
            journal.add_approval(f"nonce of {run}", "hash", "apply", "ann", 4e9)
            journal.begin(run, "hash", "bring-up", 0)
            journal.use_approval(f"nonce of {run}", "hash", "apply", run)
            for step in ("aws/vpc", "talos/bootstrap", "vault/init"):
                journal.add(run, step, RecordKind.INTENT)
                journal.add(run, step, RecordKind.RESULT, data={"id": step})
            journal.set_outcome(run, Outcome.DONE)
        journal.end_generation()
        journal.check(journal.check())
    return workspace.journal


def tamper(db: sqlite3.Connection, rng: random.Random) -> str:
    """Randomly edit, remove or swap rows, and return a description of the change."""
    table = rng.choice(list(PRIMARY_KEYS))
    key = PRIMARY_KEYS[table]
    where = "WHERE name IN ('life', 'fence')" if table == "state" else ""
    rows = db.execute(f"SELECT {key} FROM {table} {where}").fetchall()
    columns = [row[1] for row in db.execute(f"PRAGMA table_info({table})")]
    (first,), (other,) = rng.sample(rows, 2)
    action = rng.choice(["edit", "remove", "swap"])
    if action == "remove":
        db.execute(f"DELETE FROM {table} WHERE {key} = ?", (first,))
    elif action == "swap":
        temporary = -1 if key == "seq" else "aside"
        for name, row in ((temporary, first), (first, other), (other, temporary)):
            db.execute(f"UPDATE {table} SET {key} = ? WHERE {key} = ?", (name, row))
    else:
        column = rng.choice([name for name in columns if name != key])
        # A digit appended to a float can round to the same value.
        db.execute(f"UPDATE {table} SET {column} = '7' || ifnull({column}, 0) WHERE {key} = ?", (first,))
    return f"{action} {table} {first} {other}"


def test_all_random_tampering_is_detected(journal_path: Path) -> None:
    rng = random.Random(7)
    missed = []
    with sqlite3.connect(journal_path) as original:
        for _ in range(TAMPER_TRIALS):
            with sqlite3.connect(":memory:") as copy:
                original.backup(copy)
                action = tamper(copy, rng)
                if not hash_chain.find_first_break(copy):
                    missed.append(action)
            copy.close()
    original.close()
    assert missed == []


def test_the_first_broken_entry_is_named(journal_path: Path) -> None:
    with sqlite3.connect(journal_path) as db:
        db.execute("DELETE FROM records WHERE step = 'vault/init'")
        db.execute("UPDATE records SET text = 'never' WHERE seq = 9")
    db.close()
    with (
        Journal(journal_path) as journal,
        pytest.raises(JournalDamaged, match=r"entry \d+ \(row 5\) was removed"),
    ):
        journal.check()


def test_truncated_chain_does_not_match_seal(journal_path: Path) -> None:
    with Journal(journal_path) as journal:
        sealed = journal.check()
    with sqlite3.connect(journal_path) as db:
        last = db.execute("SELECT max(seq) FROM chain").fetchone()[0]
        db.execute("DELETE FROM state WHERE name = 'life'")
        db.execute("DELETE FROM chain WHERE seq = ?", (last,))
        db.execute("UPDATE sqlite_sequence SET seq = ? WHERE name = 'chain'", (last - 1,))
    db.close()
    with Journal(journal_path) as journal:
        journal.check()
        with pytest.raises(JournalDamaged, match="hash saved"):
            journal.check(sealed)


def test_tampered_journal_cannot_be_resealed(journal_path: Path) -> None:
    store = SecretStore(journal_path.with_name("strongbox.bin"), journal_path.with_name("strongbox.key"))
    with Journal(journal_path) as journal:
        seal(journal, store)
        last = int(journal.check().split()[0])
        connection = sqlite3.connect(journal_path)
        with connection as db:  # undo the last change and remove its link
            db.execute("DELETE FROM state WHERE name = 'life'")
            db.execute("DELETE FROM chain WHERE seq = ?", (last,))
            db.execute("UPDATE sqlite_sequence SET seq = ? WHERE name = 'chain'", (last - 1,))
        connection.close()
        journal.begin("third", "hash", "bring-up", 2)
        for _ in range(2):  # a failed attempt keeps the previous seal
            with pytest.raises(JournalDamaged, match=f"entry {last} does not match the hash"):
                seal(journal, store)
        with pytest.raises(JournalDamaged, match="hash saved"):
            verify(journal, store)


def test_tampered_journal_blocks_new_runs(fake_cloud: FakeCloud, cluster: Topology, target: Target) -> None:
    plan = make_small_plan(fake_cloud.path)
    with Journal(Workspace.ensure(target, plan.cluster).journal) as journal:
        approval = approve(plan, format_approval_phrase(plan), journal)
        with sqlite3.connect(journal.path) as db:
            db.execute("UPDATE approvals SET person = 'somebody else'")
        db.close()
        with pytest.raises(JournalDamaged, match=f"approval {approval.nonce}"):
            start_or_attach(plan, cluster, target, approval)
        assert journal.runs() == []


@pytest.mark.parametrize("damage", ["half", "zeros", "row"])
def test_damaged_journal_can_be_repaired(
    damage: str, target: Target, capsys: pytest.CaptureFixture[str]
) -> None:
    workspace = Workspace.ensure(target, "hybrid")
    target.save(workspace.directory / "target.json")
    target_file = str(workspace.directory / "target.json")
    store = SecretStore(workspace.secret_store, workspace.secret_store_key)
    store.put("retired/2/talosconfig", Secret("of the third life"))
    with Lease(workspace) as journal:
        for number in range(200):
            journal.add("run", f"step-{number}", RecordKind.RESULT, "x" * 200)
        seal(journal, store)
    command("verify", SPEC, target_file, as_json=True)
    assert json.loads(capsys.readouterr().out) == {"rows": 200, "sealed": True}
    if damage == "row":
        with sqlite3.connect(workspace.journal) as db:
            db.execute("UPDATE records SET text = 'y' WHERE seq = 7")
        db.close()
    else:
        raw = workspace.journal.read_bytes()
        half = len(raw) // 2
        workspace.journal.write_bytes(raw[:half] if damage == "half" else bytes(len(raw)))
    with pytest.raises(CheckFailed, match="journal repair"):
        command("verify", SPEC, target_file)

    command("mend", SPEC, target_file, as_json=True)

    report = json.loads(capsys.readouterr().out)
    assert report["rows"] == 199 if damage == "row" else report["rows"] < 199
    assert Path(report["aside"]).exists()
    with Journal(workspace.journal) as journal:
        journal.check()
        assert journal.read_generation() == 3, "secrets of the lives before are never overwritten"
    command("verify", SPEC, target_file)


def test_legacy_journal_gains_hash_chain(journal_path: Path) -> None:
    with sqlite3.connect(journal_path) as db:
        db.execute("DROP TABLE chain")
    db.close()
    with Journal(journal_path) as journal:
        journal.check()
