"""What another hand did to a journal is found, and its first place named."""

from __future__ import annotations

import json
import random
import sqlite3
from pathlib import Path

import pytest

from fakes.fake_world import World, small_plan
from meshlab.commands.bringup.journals import journal as command
from meshlab.live.secret import Secret
from meshlab.live.target import Target
from meshlab.model import CheckFailed, Topology
from meshlab.model.spec import data_file
from meshlab.provision.run.attach import start_or_attach
from meshlab.provision.state import chain
from meshlab.provision.state.approval import approve, phrase
from meshlab.provision.state.journal import Journal, JournalDamaged
from meshlab.provision.state.lease import Lease
from meshlab.provision.state.records import Kind, Outcome
from meshlab.provision.state.seal import seal, verify
from meshlab.provision.state.secret_store import Strongbox
from meshlab.provision.state.workspace import Workspace

SPEC = data_file("reference.yaml")
TAMPERINGS = 1000
LASTING = {"records": "seq", "runs": "run", "approvals": "nonce", "chain": "seq", "state": "name"}


@pytest.fixture
def written(tmp_path: Path) -> Path:
    """The journal of two runs."""
    workspace = Workspace(tmp_path)
    with Lease(workspace):
        pass  # so that life and fence are two numbers, and to swap them is to change something
    with Lease(workspace) as journal:
        for run in ("first", "second"):
            journal.enter_approval(f"nonce of {run}", "hash", "apply", "ann", 4e9)
            journal.begin(run, "hash", "bring-up", 0)
            journal.use_approval(f"nonce of {run}", "hash", "apply", run)
            for step in ("aws/vpc", "talos/bootstrap", "vault/init"):
                journal.add(run, step, Kind.INTENT)
                journal.add(run, step, Kind.RESULT, data={"id": step})
            journal.set_outcome(run, Outcome.DONE)
        journal.end_life()
        journal.check(journal.head())
    return workspace.journal


def tamper(db: sqlite3.Connection, chance: random.Random) -> str:
    """Alters, removes or swaps something, as a person with an editor would; says what."""
    part = chance.choice(list(LASTING))
    key = LASTING[part]
    where = "WHERE name IN ('life', 'fence')" if part == "state" else ""
    rows = db.execute(f"SELECT {key} FROM {part} {where}").fetchall()
    columns = [row[1] for row in db.execute(f"PRAGMA table_info({part})")]
    (one,), (other,) = chance.sample(rows, 2)
    deed = chance.choice(["edit", "remove", "swap"])
    if deed == "remove":
        db.execute(f"DELETE FROM {part} WHERE {key} = ?", (one,))
    elif deed == "swap":
        aside = -1 if key == "seq" else "aside"
        for name, row in ((aside, one), (one, other), (other, aside)):
            db.execute(f"UPDATE {part} SET {key} = ? WHERE {key} = ?", (name, row))
    else:
        column = chance.choice([name for name in columns if name != key])
        # A digit appended to a float can round to the same value.
        db.execute(f"UPDATE {part} SET {column} = '7' || ifnull({column}, 0) WHERE {key} = ?", (one,))
    return f"{deed} {part} {one} {other}"


def test_a_thousand_tamperings_are_a_thousand_findings(written: Path) -> None:
    chance = random.Random(7)
    missed = []
    with sqlite3.connect(written) as original:
        for _ in range(TAMPERINGS):
            with sqlite3.connect(":memory:") as copy:
                original.backup(copy)
                deed = tamper(copy, chance)
                if not chain.first_break(copy):
                    missed.append(deed)
            copy.close()
    original.close()
    assert missed == []


def test_the_first_broken_entry_is_named(written: Path) -> None:
    with sqlite3.connect(written) as db:
        db.execute("DELETE FROM records WHERE step = 'vault/init'")
        db.execute("UPDATE records SET text = 'never' WHERE seq = 9")
    db.close()
    with Journal(written) as journal, pytest.raises(JournalDamaged, match=r"entry \d+ \(row 5\) was removed"):
        journal.check()


def test_a_journal_that_was_cut_back_with_its_chain_does_not_fit_its_seal(written: Path) -> None:
    with Journal(written) as journal:
        sealed = journal.head()
    with sqlite3.connect(written) as db:
        last = db.execute("SELECT max(seq) FROM chain").fetchone()[0]
        db.execute("DELETE FROM state WHERE name = 'life'")
        db.execute("DELETE FROM chain WHERE seq = ?", (last,))
        db.execute("UPDATE sqlite_sequence SET seq = ? WHERE name = 'chain'", (last - 1,))
    db.close()
    with Journal(written) as journal:
        journal.check()
        with pytest.raises(JournalDamaged, match="hash saved"):
            journal.check(sealed)


def test_a_journal_that_does_not_continue_its_seal_is_not_sealed_anew(written: Path) -> None:
    box = Strongbox(written.with_name("strongbox.bin"), written.with_name("strongbox.key"))
    with Journal(written) as journal:
        seal(journal, box)
        last = int(journal.head().split()[0])
        written_again = sqlite3.connect(written)
        with written_again as db:  # another hand takes the last word back, and its link with it
            db.execute("DELETE FROM state WHERE name = 'life'")
            db.execute("DELETE FROM chain WHERE seq = ?", (last,))
            db.execute("UPDATE sqlite_sequence SET seq = ? WHERE name = 'chain'", (last - 1,))
        written_again.close()
        journal.begin("third", "hash", "bring-up", 2)
        for _ in range(2):  # what was refused once is refused again: the older seal stays
            with pytest.raises(JournalDamaged, match=f"entry {last} does not match the hash"):
                seal(journal, box)
        with pytest.raises(JournalDamaged, match="hash saved"):
            verify(journal, box)


def test_no_plan_is_begun_on_a_journal_that_was_altered(
    world: World, cluster: Topology, target: Target
) -> None:
    plan = small_plan(world.path)
    with Journal(Workspace.of(target, plan.cluster).journal) as journal:
        approval = approve(plan, phrase(plan), journal)
        with sqlite3.connect(journal.path) as db:
            db.execute("UPDATE approvals SET person = 'somebody else'")
        db.close()
        with pytest.raises(JournalDamaged, match=f"approval {approval.nonce}"):
            start_or_attach(plan, cluster, target, approval)
        assert journal.runs() == []


@pytest.mark.parametrize("damage", ["half", "zeros", "row"])
def test_a_damaged_journal_has_a_way_on(
    damage: str, target: Target, capsys: pytest.CaptureFixture[str]
) -> None:
    workspace = Workspace.of(target, "hybrid")
    target.save(workspace.directory / "target.json")
    where = str(workspace.directory / "target.json")
    box = Strongbox(workspace.strongbox, workspace.strongbox_key)
    box.put("retired/2/talosconfig", Secret("of the third life"))
    with Lease(workspace) as journal:
        for number in range(200):
            journal.add("run", f"step-{number}", Kind.RESULT, "x" * 200)
        seal(journal, box)
    command("verify", SPEC, where, as_json=True)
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
        command("verify", SPEC, where)

    command("mend", SPEC, where, as_json=True)

    told = json.loads(capsys.readouterr().out)
    assert told["rows"] == 199 if damage == "row" else told["rows"] < 199
    assert Path(told["aside"]).exists()
    with Journal(workspace.journal) as journal:
        journal.check()
        assert journal.life() == 3, "secrets of the lives before are never overwritten"
    command("verify", SPEC, where)


def test_a_journal_of_an_older_version_gets_its_chain(written: Path) -> None:
    with sqlite3.connect(written) as db:
        db.execute("DROP TABLE chain")
    db.close()
    with Journal(written) as journal:
        journal.check()
