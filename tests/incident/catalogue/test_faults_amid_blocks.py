"""Progress refutes only a stall: every other fault stays visible in a log that keeps importing blocks."""

import pytest

from meshlab.commands.incidents.printing import format_diagnosis
from meshlab.incident import diagnosis
from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.episodes.progress import STALL_KINDS
from meshlab.incident.parse.parsers.chains import ethereum, solana, tron
from meshlab.incident.serialization import from_json, to_json
from meshlab.incident.summary.records import Summary
from support.chain_evidence import BLOCK_LINES, load_files, repeat, write_log

STALLS = {
    *("bad-block", "too-slow", "missed-fork", "missed-upgrade", "snapshot", "no-snapshot-source"),
    *("chain-stands", "chain-halted", "chain-down", "chain-lags", "chain-no-peers", "chain-client-missing"),
}
"""A replica with one of these faults gets no current blocks, so following its chain afterwards refutes them."""
LOW_DISK = "Disk space is running low. Geth will shutdown if disk space runs below critical level."
ENGINE_REFUSES = "Execution engine call failed  error: tcp connect error: Connection refused (os error 111)"


def triage(folder, program, lines):
    log = write_log(program, repeat(BLOCK_LINES[program], end_s=600) + lines)
    return to_json(load_files(folder, {f"{program}.log": log})._summary)


def list_causes(summary):
    return {cause["fault"] for cause in summary["ranking"]["causes"]}


def split_example(line):
    """Return the client and the message of an example. That of any other program becomes a message of geth."""
    for module in (ethereum, solana, tron):
        record = module.PARSER.parse_line(line)
        if record and record.timestamp and record.program in BLOCK_LINES:
            return record.program, record.text
    return "geth", line


def test_only_the_listed_faults_can_be_refuted():
    assert {fault.id for fault in FAULTS.values() if fault.kind in STALL_KINDS} == STALLS


@pytest.mark.parametrize("fault", [fault.id for fault in FAULTS.values() if fault.signatures])
def test_rule_gives_the_same_cause_as_without_refutation(fault, tmp_path, monkeypatch):
    program, message = split_example(FAULTS[fault].signatures[0].matches[0])
    lines = repeat(message, 200, 570, "ERROR")
    summary = triage(tmp_path, program, lines)
    if fault in STALLS:
        assert (summary["ongoing"], list_causes(summary)) == (False, set())
        assert summary["findings"][0]["proof"][0] in format_diagnosis(
            from_json(Summary, summary), verbose=True
        )
    elif fault not in list_causes(summary):
        # The rule is for another program's log. Release 0.4.0 refuted nothing.
        monkeypatch.setattr(diagnosis, "refute_by_progress", lambda signal, _: signal)
        assert list_causes(triage(tmp_path, program, lines)) <= list_causes(summary)
        assert f"{program}.log:" in format_diagnosis(from_json(Summary, summary))


@pytest.mark.parametrize(
    ("program", "level", "message", "fault"),
    [
        ("geth", "WARN", LOW_DISK, "full-disk"),
        ("geth", "ERROR", 'Failed to freeze err="write /data/bodies.cdat: input/output error"', "io-error"),
        ("geth", "ERROR", 'Failed to map err="cannot allocate memory"', "unknown"),
        ("geth", "ERROR", "RPC method eth_call crashed: runtime error: index out of range", "unknown"),
        ("lighthouse", "ERROR", ENGINE_REFUSES, "unknown"),
        ("solana", "ERROR", "Failed to map the data file (size: 4): Cannot allocate memory.", "limit"),
        ("tron", "ERROR", "java.lang.OutOfMemoryError: Java heap space", "heap-exhausted"),
    ],
)
def test_lasting_failure_is_not_resolved_by_blocks(program, level, message, fault, tmp_path):
    summary = triage(tmp_path, program, repeat(message, 200, 570, level))
    assert list_causes(summary) == {fault} - {"unknown"} and summary["ongoing"] is not False


@pytest.mark.parametrize(
    ("program", "lines"),
    [
        ("lighthouse", repeat(ENGINE_REFUSES, 200, 230, "ERROR")),
        ("tron", repeat("Connect to peer /192.0.2.9:18888 fail, cause:Connection refused", 0, 600, "WARN")),
        ("geth", repeat('Served eth_call err="execution reverted: out of memory"', 200, 600, "WARN")),
    ],
    ids=["restart of the other client", "dead peer", "error of a caller"],
)
def test_routine_errors_are_quiet(program, lines, tmp_path):
    summary = triage(tmp_path, program, lines)
    assert (summary["ongoing"], list_causes(summary)) == (False, set())
