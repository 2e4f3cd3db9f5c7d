"""Tests of findings for full, broken or slow disks, kernel stalls and program crashes."""

from __future__ import annotations

from detector_harness import make_detector, mentions, run_detectors

from meshlab.incident.detect import connectivity


def make_kernel_line(second: int, text: str) -> str:
    return f"May  2 03:04:{second:02} m-1 kernel: {text}\n"


def make_agave_line(second: int, module: str, text: str) -> str:
    return f"[2026-05-02T03:04:{second:02}.120000000Z ERROR {module}] {text}\n"


def test_io_timeout_is_slow_disk_and_io_error_is_hardware() -> None:
    slow = make_kernel_line(1, "nvme nvme1: I/O 12 QID 3 timeout, aborting")
    (finding,) = run_detectors(make_detector("slow-disk"), {"kern.log": slow})
    assert (finding.component, finding.kind) == ("m-1", "slow-disk")
    assert not run_detectors(make_detector("hardware", "filesystem"), {"kern.log": slow})
    broken = make_kernel_line(2, "blk_update_request: I/O error, dev nvme1n1, sector 2048")
    assert run_detectors(make_detector("hardware", "filesystem"), {"kern.log": broken})[0].kind == "hardware"


def test_corrected_memory_errors_are_ignored() -> None:
    assert not run_detectors(
        make_detector("hardware", "filesystem"),
        {"kern.log": make_kernel_line(1, "EDAC MC0: 1 CE memory read error")},
    )


def test_soft_lockup_reports_duration() -> None:
    (finding,) = run_detectors(
        make_detector("stalled"),
        {"kern.log": make_kernel_line(9, "soft lockup - CPU#3 stuck for 22s! [etcd:7]")},
    )
    assert mentions(finding, "m-1", "once", "22s")


def test_full_disk_is_attributed_to_writer() -> None:
    node = make_agave_line(
        1, "solana_core::window_service", 'RocksDb(Error { message: "IO error: No space left on device" })'
    )
    (chain,) = run_detectors(make_detector("full-disk"), {"agave.log": node})
    assert (chain.component, chain.fault) == ("solana", "full-disk")
    vault = '2026-05-02T03:04:05.250Z [ERROR] storage.raft: failed to take snapshot: error="no space left on device"\n'
    (server,) = run_detectors(make_detector("full-disk"), {"vault-0.log": vault})
    assert (server.component, server.fault) == ("vault-0", "full-disk")


def test_damaged_ledger_differs_from_plain_panic() -> None:
    location = "core/src/validator.rs:599:9"
    damaged = (
        f"thread 'main' panicked at 'Failed to open ledger: Corruption: SST file is ahead', {location}\n"
    )
    (finding,) = run_detectors(
        [make_detector("damaged-chain", "bad-snapshot"), make_detector("ended")], {"agave.log": damaged}
    )
    assert finding.fault == "damaged-chain"
    (crash,) = run_detectors(
        [make_detector("damaged-chain", "bad-snapshot"), make_detector("ended")],
        {"agave.log": f"thread 'main' panicked at 'no port', {location}\n"},
    )
    assert (crash.fault, "no port" in crash.text) == ("ended", True)


def test_diverged_state_and_duplicate_identity() -> None:
    other = "Cluster duplicate confirmed slot 17 with hash 7q2Z, but our version has hash 6aw1"
    log = make_agave_line(1, "solana_core::cluster_slot_state_verifier", other)
    (state,) = run_detectors(make_detector("bad-block"), {"agave.log": log})
    assert mentions(state, "slot 17", "hash")
    twice = make_agave_line(
        1, "solana_gossip::cluster_info", "duplicate running instances of the same validator node: 2g6S"
    )
    assert (
        run_detectors(make_detector("duplicate-identity"), {"agave.log": twice})[0].fault
        == "duplicate-identity"
    )
    assert not run_detectors(make_detector("duplicate-identity"), {"agave.log": log})


def test_kernel_oops_is_one_finding_quoting_first_line() -> None:
    log = make_kernel_line(1, "BUG: unable to handle page fault for address: 08") + make_kernel_line(
        1, "Oops: 0002 [#1] SMP"
    )
    (finding,) = run_detectors([make_detector("kernel-failed"), make_detector("ended")], {"kern.log": log})
    assert (finding.fault, finding.component) == ("kernel-failed", "m-1")
    assert mentions(finding, "m-1", "BUG: unable to handle")


def test_nfs_timeout_names_server() -> None:
    log = "".join(
        make_kernel_line(at, "nfs: server 192.0.2.9 not responding, still trying") for at in (1, 31)
    )
    (finding,) = run_detectors(connectivity.detect_unreachable_destinations, {"kern.log": log})
    assert (finding.component, finding.kind, finding.count) == ("192.0.2.9", "timeout", 2)
