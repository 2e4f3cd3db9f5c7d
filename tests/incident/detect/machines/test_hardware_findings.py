"""Tests of findings for full, broken or slow disks, kernel stalls and program crashes."""

from __future__ import annotations

from found_in import faults, found, mentions

from meshlab.incident.detect import outside


def kernel(second: int, text: str) -> str:
    return f"May  2 03:04:{second:02} m-1 kernel: {text}\n"


def agave(second: int, module: str, text: str) -> str:
    return f"[2026-05-02T03:04:{second:02}.120000000Z ERROR {module}] {text}\n"


def test_a_volume_that_does_not_answer_is_slow_and_one_that_reports_errors_is_broken() -> None:
    slow = kernel(1, "nvme nvme1: I/O 12 QID 3 timeout, aborting")
    (finding,) = found(faults("slow-disk"), {"kern.log": slow})
    assert (finding.component, finding.kind) == ("m-1", "slow-disk")
    assert not found(faults("hardware", "filesystem"), {"kern.log": slow})
    broken = kernel(2, "blk_update_request: I/O error, dev nvme1n1, sector 2048")
    assert found(faults("hardware", "filesystem"), {"kern.log": broken})[0].kind == "hardware"


def test_errors_that_memory_corrected_by_itself_are_no_broken_hardware() -> None:
    assert not found(
        faults("hardware", "filesystem"), {"kern.log": kernel(1, "EDAC MC0: 1 CE memory read error")}
    )


def test_a_machine_that_stood_still_says_for_how_long() -> None:
    (finding,) = found(
        faults("stalled"), {"kern.log": kernel(9, "soft lockup - CPU#3 stuck for 22s! [etcd:7]")}
    )
    assert mentions(finding, "m-1", "once", "22s")


def test_a_full_disk_is_told_of_whoever_writes_to_it() -> None:
    node = agave(
        1, "solana_core::window_service", 'RocksDb(Error { message: "IO error: No space left on device" })'
    )
    (chain,) = found(faults("full-disk"), {"agave.log": node})
    assert (chain.component, chain.fault) == ("solana", "full-disk")
    vault = '2026-05-02T03:04:05.250Z [ERROR] storage.raft: failed to take snapshot: error="no space left on device"\n'
    (server,) = found(faults("full-disk"), {"vault-0.log": vault})
    assert (server.component, server.fault) == ("vault-0", "full-disk")


def test_a_damaged_database_is_told_from_a_program_that_just_ended() -> None:
    location = "core/src/validator.rs:599:9"
    damaged = (
        f"thread 'main' panicked at 'Failed to open ledger: Corruption: SST file is ahead', {location}\n"
    )
    (finding,) = found([faults("damaged-chain", "bad-snapshot"), faults("ended")], {"agave.log": damaged})
    assert finding.fault == "damaged-chain"
    (crash,) = found(
        [faults("damaged-chain", "bad-snapshot"), faults("ended")],
        {"agave.log": f"thread 'main' panicked at 'no port', {location}\n"},
    )
    assert (crash.fault, "no port" in crash.text) == ("ended", True)


def test_a_validator_with_another_state_and_one_that_runs_twice() -> None:
    other = "Cluster duplicate confirmed slot 17 with hash 7q2Z, but our version has hash 6aw1"
    log = agave(1, "solana_core::cluster_slot_state_verifier", other)
    (state,) = found(faults("bad-block"), {"agave.log": log})
    assert mentions(state, "slot 17", "hash")
    twice = agave(
        1, "solana_gossip::cluster_info", "duplicate running instances of the same validator node: 2g6S"
    )
    assert found(faults("duplicate-identity"), {"agave.log": twice})[0].fault == "duplicate-identity"
    assert not found(faults("duplicate-identity"), {"agave.log": log})


def test_a_kernel_that_fails_is_told_once_by_its_first_words() -> None:
    log = kernel(1, "BUG: unable to handle page fault for address: 08") + kernel(1, "Oops: 0002 [#1] SMP")
    (finding,) = found([faults("kernel-failed"), faults("ended")], {"kern.log": log})
    assert (finding.fault, finding.component) == ("kernel-failed", "m-1")
    assert mentions(finding, "m-1", "BUG: unable to handle")


def test_a_file_server_that_does_not_answer_is_told_with_its_address() -> None:
    log = "".join(kernel(at, "nfs: server 192.0.2.9 not responding, still trying") for at in (1, 31))
    (finding,) = found(outside.unanswered, {"kern.log": log})
    assert (finding.component, finding.kind, finding.count) == ("192.0.2.9", "timeout", 2)
