"""Tests of the chain node detectors: OOM kills, rewinds, rejected blocks, stalls and limits."""

from __future__ import annotations

import json

import pytest
from found_in import faults, found, mentions

from meshlab.incident.detect.chains import heights, limits, partners, refusals, rewinds
from meshlab.incident.detect.machines import kills
from meshlab.model.spec import reference
from meshlab.model.states import State

GIB_KB = 1 << 20
SYSTEMD = "2026-05-02T03:00:00+00:00 node-7 systemd[1]: "


def killed(clock: str, uptime: float, pid: int, process: str = "agave-validator", group: str = "") -> str:
    reason = f"Memory {group} out of memory" if group else "Out of memory"
    victim = f"Killed process {pid} ({process}) total-vm:9kB, anon-rss:{200 * GIB_KB}kB, file-rss:0kB"
    return f"2026-05-02T{clock}+00:00 node-7 kernel: [{uptime:.6f}] {reason}: {victim}\n"


def agave(clock: str, text: str) -> str:
    return f"[2026-05-02T{clock}.000000000Z INFO  solana_core::x] {text}\n"


THREE = killed("03:00:00", 9000, 11) + killed("04:00:00", 12600, 12) + killed("05:00:00", 16200, 13)
JOURNAL = {"__REALTIME_TIMESTAMP": "1777690800000000", "_HOSTNAME": "node-7", "SYSLOG_IDENTIFIER": "kernel"}


def test_kills_are_counted_once_however_many_files_tell_of_them() -> None:
    duplicate = json.dumps({**JOURNAL, "MESSAGE": THREE.split("] ", 1)[1].split("\n")[0]})
    by_systemd = SYSTEMD + "sol.service: A process of this unit has been killed by the OOM killer.\n"
    (kill,) = found(kills.by_kernel, {"syslog.log": THREE + by_systemd, "journal.jsonl": duplicate})
    assert mentions(kill, "agave-validator", "node-7", "kernel", "3 times", "200 GiB")
    assert mentions(kill, "node-7 stayed up")
    assert (kill.kind, kill.component, kill.state) == ("oom-kill", "solana", State.DEGRADED)


def test_a_killer_that_was_called_tells_of_no_memory_even_where_nobody_says_whom_it_killed() -> None:
    invoked = (
        "[    9.000000] baker invoked oom-killer: gfp_mask=0xcc0(GFP_KERNEL), order=0, oom_score_adj=0\n"
    )
    killed = "[    9.100000] Killed process 7 (baker) total-vm:9kB, anon-rss:8kB, file-rss:0kB\n"
    (finding,) = found([kills.without_memory, kills.by_kernel], {"dmesg.txt": invoked})
    assert mentions(finding, "memory", "baker")
    assert not found(kills.without_memory, {"dmesg.txt": invoked + killed})


def test_a_process_lived_from_its_start_to_the_kill() -> None:
    log = agave("02:10:00", "Starting validator with: x") + agave("03:20:00", "Starting validator with: x")
    (kill,) = found(kills.by_kernel, {"syslog.log": THREE, "agave.log": log})
    assert mentions(kill, "50 min", "40 min", "at most 1 h")


def test_java_is_tron_where_the_design_says_so() -> None:
    line = killed("03:00:00", 9000, 11, "java").replace("node-7", "worker-3")
    assert found(kills.by_kernel, {"syslog.log": line}, reference())[0].component == "tron"
    assert found(kills.by_kernel, {"syslog.log": line})[0].component == "worker-3"


def test_a_machine_that_booted_did_not_run_on() -> None:
    (kill,) = found(
        kills.by_kernel, {"syslog.log": killed("03:00:00", 9000, 11) + killed("04:00:00", 600, 12)}
    )
    assert mentions(kill, "node-7 rebooted")


def test_a_limit_of_a_group_is_no_lack_of_memory_of_the_machine() -> None:
    (kill,) = found(kills.by_kernel, {"syslog.log": killed("03:00:00", 9000, 11, "vault", "cgroup")})
    assert mentions(kill, "container", "limit")
    assert (kill.component, kill.state) == ("node-7", None)


@pytest.mark.parametrize(
    ("point", "reported"), [("clean_accounts total_us=7i", False), ("memory-stats total=7i", True)]
)
def test_missing_account_cleanup_is_reported(point: str, reported: bool) -> None:
    log = agave("02:10:00", "Starting validator with: x") + agave(
        "02:30:00", "datapoint: memory-stats total=7i"
    )
    log += agave("02:40:00", f"datapoint: {point}")
    (kill,) = found(kills.by_kernel, {"syslog.log": THREE, "agave.log": log})
    assert ("no clean_accounts" in kill.text) is reported


def test_a_process_that_systemd_killed_is_no_kill_for_memory() -> None:
    line = SYSTEMD + "sol.service: Main process exited, code=killed, status=9/KILL\n"
    assert not found(kills.by_kernel, {"syslog.log": line})


def geth(clock: str, text: str) -> str:
    return f"WARN [05-02|{clock}.000] {text}\n"


KILLED = SYSTEMD + "geth.service: Main process exited, code=killed, status=9/KILL\n"
LATE = "2026-05-02T02:59:59+00:00 node-7 systemd[1]: geth.service: State 'stop-sigterm' timed out. Killing.\n"
OLD = geth("03:01:00", "Unclean shutdown detected                booted=2026-01-02T03:04:05+0000 age=3mo4w")
MISSING = geth("03:01:01", "Head state missing, repairing            number=21,500,000 hash=ab..cd")
LOADED = geth(
    "03:01:09", "Loaded most recent local block           number=21,470,000 hash=ab..cd age=4d4h10m"
)


def imported(clock: str, age: str) -> str:
    return geth(clock, f"Imported new chain segment               number=21,480,000 elapsed=1s age={age}")


def test_a_node_that_was_killed_goes_back_to_what_stood_on_its_disk() -> None:
    (rewind,) = found(rewinds.unclean, {"syslog.log": LATE + KILLED, "geth.log": OLD + MISSING + LOADED})
    assert mentions(
        rewind,
        "geth",
        "node-7",
        "signal 9",
        "03:00:00Z",
        "grace period",
        "head state missing",
        "21,500,000",
        "30,000",
        "21,470,000",
        "4 days 4 h",
    )
    assert (rewind.kind, rewind.component, rewind.end, rewind.state) == (
        "unclean-shutdown",
        "ethereum",
        None,
        State.SYNCING,
    )


def test_what_geth_says_of_runs_of_long_ago_is_no_fact_of_now() -> None:
    assert not found(rewinds.unclean, {"syslog.log": KILLED, "geth.log": OLD})


def test_a_few_blocks_back_are_what_chains_do() -> None:
    near = LOADED.replace("21,470,000", "21,499,990").replace("4d4h10m", "3m")
    assert not found(rewinds.unclean, {"geth.log": MISSING + near})


def test_a_node_says_how_long_it_still_needs() -> None:
    log = MISSING + LOADED + imported("04:01:09", "4d2h10m")
    (rewind,) = found(rewinds.unclean, {"geth.log": log})
    assert mentions(rewind, "2 days 1 h")
    (rewind,) = found(rewinds.unclean, {"geth.log": log + imported("09:00:00", "2m")})
    assert mentions(rewind, "caught up", "08:59:59Z")
    assert rewind.end is not None


def test_each_time_that_a_node_goes_back_is_a_fact() -> None:
    again = MISSING.replace("21,500,000", "21,490,000").replace("03:01:01", "09:01:01")
    landed = LOADED.replace("21,470,000", "21,480,000").replace("03:01:09", "09:01:09")
    log = MISSING + LOADED + imported("04:01:09", "4d2h10m") + again + landed
    earlier, later = found(rewinds.unclean, {"geth.log": log})
    assert mentions(earlier, "30,000", "21,470,000", "4 days 4 h")
    assert mentions(later, "10,000", "21,480,000", "4 days 4 h")


def test_a_container_that_exited_with_137_was_killed() -> None:
    log = "".join(f"geth-1  | {line}\n" for line in (MISSING + LOADED).splitlines())
    (rewind,) = found(rewinds.unclean, {"compose.log": f"geth-1 exited with code 137\n{log}"})
    assert mentions(rewind, "geth", "signal 9 and", "state")
    assert rewind.start[0] > 0


def test_reth_goes_back_to_where_its_files_agree() -> None:
    status = "2026-05-02T02:59:00.000000Z  INFO Status connected_peers=31 latest_block=21500000\n"
    unwound = "Executing an unwind after a failed storage consistency check. unwind_target=Unwind(21400000)"
    log = f"{status}2026-05-02T03:01:00.000000Z  INFO {unwound}\n"
    (rewind,) = found(rewinds.unclean, {"syslog.log": KILLED.replace("geth", "reth"), "reth.log": log})
    assert rewind.kind == "unclean-shutdown"
    assert mentions(rewind, "100,000", "21,500,000", "21,400,000")


def tron(clock: str, text: str, level: str = "ERROR") -> str:
    return f"{clock}.000 {level} [sync-handle-block] [net](A.java:7) {text}\n"


def refusal(clock: str, block: int = 700, reason: str = "Does not support code : 88") -> str:
    return tron(clock, f"Process block failed, Num:{block},ID:00ab, reason: {reason}")


def node(clock: str, block: int, version: str = "4.7.1") -> str:
    millis = 1_777_680_000_000 + int(clock[:2]) * 3_600_000 + int(clock[3:5]) * 60_000
    status = {"block": f"Num:{block},ID:00ab", "solidityBlock": f"Num:{block - 20},ID:00ab", "peerList": []}
    return json.dumps({**status, "configNodeInfo": {"codeVersion": version}, "currentTimeMillis": millis})


RESTARTED = tron(
    "05:00:00", "end to init txs cache. trx ids:1, block count:2, empty block count:3, cost:4", "INFO"
)


def test_a_rule_that_a_node_does_not_know_stops_it_before_and_after_a_restart() -> None:
    log = refusal("03:00:00") + RESTARTED + refusal("05:00:09")
    (finding,) = found(refusals.too_old, {"node.json": node("06:00", 699), "tron.log": log})
    assert mentions(
        finding,
        "tron",
        "block 699",
        "03:00:00Z",
        "block 700",
        "restart",
        "05:00:09Z",
        "4.7.1",
        "rule",
        "Does not support code : 88",
        "upgrade",
    )
    assert (finding.kind, finding.component) == ("missed-upgrade", "tron")


def test_a_block_that_is_refused_for_what_the_node_holds_is_no_missed_upgrade() -> None:
    reason = "account has insufficient balance"
    files = {
        "node.json": node("06:00", 699),
        "tron.log": refusal("03:00:00", 700, reason) + refusal("05:00:09", 700, reason),
    }
    assert not found(refusals.too_old, files)
    (finding,) = found(refusals.same_block, files)
    assert mentions(finding, "again", "05:00:09Z", reason)


def test_a_node_that_got_past_a_block_stands_no_more() -> None:
    files = {"node.json": node("06:00", 900, "4.8.0"), "tron.log": refusal("03:00:00") + refusal("05:00:09")}
    (finding,) = found(refusals.too_old, files)
    assert mentions(finding, "resumed", "06:00:00Z")
    assert finding.end is not None


def lighthouse(second: int, text: str) -> str:
    return f"May 02 03:00:{second:02}.000 WARN {text}\n"


FORK = lighthouse(1, "Error decoding gossip block  error: UnknownFork([1, 2, 3, 4]), service: network")
SYNCING = lighthouse(2, "Syncing  est_time: --, distance: 7200 slots (1 day), peers: 0")
SILENT = lighthouse(3, "Execution engine call failed  error: Error { source: TimedOut }, service: exec")
RETH = (
    "2026-05-02T03:00:04.000000Z  WARN Beacon client online, but no consensus updates received for a while!\n"
)


def test_timeouts_between_two_clients_follow_from_a_fork_that_one_does_not_know() -> None:
    (finding,) = found(refusals.too_old, {"reth.log": RETH, "lighthouse.log": FORK + SYNCING + SILENT})
    assert finding.kind == "missed-fork"
    assert "7,200 slots (1 day) behind" in finding.text
    assert mentions(finding, "timeouts", "once", "consequence", "reth")


@pytest.mark.parametrize("log", [FORK, SYNCING + SILENT], ids=["a stray peer", "no fork"])
def test_neither_a_stray_block_nor_a_timeout_alone_is_a_missed_fork(log: str) -> None:
    assert not found(refusals.too_old, {"lighthouse.log": log})


def test_a_node_that_answers_at_one_height_stands() -> None:
    polls = [node(clock, 699) for clock in ("03:00", "03:04", "03:09")]
    (stall,) = found(heights.standing, {"polls.jsonl": "\n".join(polls)})
    assert mentions(stall, "tron", "block 699", "03:00:00Z", "9 min")
    (recovered,) = found(heights.standing, {"polls.jsonl": "\n".join([*polls, node("03:10", 730)])})
    assert (stall.end, recovered.recovery) == (None, "polls.jsonl:4")


def test_a_height_that_is_measured_may_stand_too() -> None:
    def make_query_result(last: int) -> str:
        values = [[1_777_690_800 + 60 * index, str(699 if index < 9 else last)] for index in range(10)]
        metric = {"__name__": "chain_head_block", "instance": "10.40.0.12:6060"}
        result = [{"metric": metric, "values": values}]
        return json.dumps({"status": "success", "data": {"resultType": "matrix", "result": result}})

    (stall,) = found(heights.standing, {"q.json": make_query_result(699)}, reference())
    assert (stall.component, stall.kind) == ("ethereum", "chain-stands")
    assert mentions(stall, "block 699")


MAPPED = (
    "Failed to map the data file (size: 64): Cannot allocate memory (os error 12). Please increase sysctl x"
)


def test_files_that_cannot_be_mapped_are_no_lack_of_memory() -> None:
    log = agave("03:00:00", "  vm.max_map_count: recommended=1000000 current=65530, too small")
    log += agave("03:09:00", "datapoint: memory-stats total=7i available_percent=58.8")
    log += (
        agave("03:10:00", MAPPED).replace("INFO ", "ERROR")
        + "thread 'solX' panicked at a.rs:1:2:\nexplicit panic\n"
    )
    (limit,) = found(limits.reached, {"agave.log": log})
    assert (limit.kind, limit.component, limit.state) == ("limit", "solana", State.DOWN)
    assert mentions(limit, "Cannot allocate memory", "65530", "1000000", "58.8 %", "exited")


def test_a_limit_may_be_known_from_what_somebody_typed() -> None:
    terminal_output = "root@node-7:~# sysctl vm.max_map_count\nvm.max_map_count = 65530\n"
    log = agave("03:10:00", MAPPED).replace("INFO ", "ERROR")
    (limit,) = found(limits.reached, {"agave.log": log, "node-7.txt": terminal_output})
    assert limit.text.endswith("65530")


def test_a_validator_that_finds_only_slow_snapshots_does_not_start() -> None:
    too_slow = "The snapshot download is too slow, throughput: {} < min speed 10485760 bytes/sec, try a different node"
    log = "".join(agave(f"03:0{n}:00", too_slow.format(1048576 * n)) for n in (1, 2, 3))
    (slow,) = found(faults("snapshot"), {"agave.log": log})
    assert (slow.component, slow.count) == ("solana", 3) and mentions(slow, "10485760", "3145728")
    loaded = agave("03:09:00", "snapshot untar took 59.3s")
    (recovered,) = found(faults("snapshot"), {"agave.log": log + loaded})
    assert (slow.recovery, recovered.recovery) == ("", "agave.log:4")


def alone(*minutes: int, lacks: str = "no consensus updates received in a while") -> str:
    return "".join(geth(f"03:{minute:02}:00", f"Beacon client online, but {lacks}.") for minute in minutes)


def test_a_client_that_nobody_calls_stands_without_a_fault_of_its_own() -> None:
    crash = SYSTEMD + "lighthouse.service: Main process exited, code=exited, status=1/FAILURE\n"
    (stall,) = found(partners.missing, {"syslog.log": crash, "geth.log": alone(5, 10, 15)})
    assert mentions(
        stall,
        "geth",
        "node-7",
        "03:05:00Z",
        "consensus client",
        "3 times",
        "03:15:00Z",
        "lighthouse",
        "03:00:00Z",
    )


def test_clients_miss_each_other_for_a_while_after_a_start() -> None:
    after_start = alone(5, 7, lacks="never received consensus updates")
    assert not found(partners.missing, {"geth.log": after_start})
    # This message means that geth received updates earlier and has since waited for minutes.
    assert found(partners.missing, {"geth.log": alone(5)})
    assert not found(partners.missing, {"geth.log": alone(5, 15), "lighthouse.log": FORK})


@pytest.mark.parametrize(
    ("message", "fault"),
    [
        ("Load from snapshot failed: MismatchedSlotHash((9, a), (9, b))", "bad-snapshot"),
        ("failed to load bank: failed to unpack snapshot archive", "bad-snapshot"),
        ("Load from snapshot failed: No space left on device", ""),
        ("Load from snapshot failed: Too many open files in system", ""),
        ("blockstore: Corruption: bad block checksum", "damaged-chain"),
    ],
)
def test_bad_snapshot_differs_from_damaged_ledger(message: str, fault: str) -> None:
    panic = f"thread 'solMain' panicked at core/src/validator.rs:9:9:\n{message}\n"
    assert [
        finding.fault for finding in found(faults("damaged-chain", "bad-snapshot"), {"validator.log": panic})
    ] == [fault] * bool(fault)


def test_another_result_than_the_block_says_is_told_at_once() -> None:
    refused = (
        "04:24:10.986 ERROR [pool-1] [net](Manager.java:281) Process block failed, Num:27,ID:001a, reason: "
    )
    (finding,) = found(refusals.same_block, {"tron.log": f"{refused}Different resultCode.\n"})
    assert mentions(finding, "rejects block 27")
    assert found(refusals.same_block, {"tron.log": f"{refused}account [T9] has insufficient balance[3]\n"})
    assert not found(refusals.same_block, {"tron.log": f"{refused}too early.\n"})


def test_a_node_that_all_peers_send_away_for_its_version_is_too_old() -> None:
    disconnect = (
        "05:24:{:02}.536 INFO  [worker-3] [net](HandshakeHandler.java:82) Handshake Receive from /192.0.2.1:18888,"
        " type: P2P_DISCONNECT\nreason: {}\n"
    )
    log = "".join(disconnect.format(second, "INCOMPATIBLE_VERSION") for second in range(3))
    (finding,) = found(faults("missed-upgrade"), {"tron.log": log})
    assert finding.kind == "missed-upgrade"
    assert not found(
        faults("missed-upgrade"), {"tron.log": log.replace("INCOMPATIBLE_VERSION", "TOO_MANY_PEERS")}
    )


@pytest.mark.parametrize(
    "line",
    [
        "2026-05-02 03:04:05.7841|ERROR|27|Processed block 27 (0x420c86...1a848b) is not valid",
        "2026-05-02T03:04:05.526243Z ERROR Stage encountered a validation error: mismatched block state root: got 0x1,"
        " expected 0x2 stage=MerkleExecute bad_block=27",
        "May 02 03:04:05.223 WARN Invalid execution payload method: new_payload, slot: 27, root: 0x1, validation_error:"
        ' Some("mismatched block state root: got 0x1, expected 0x2"), service: beacon',
    ],
)
def test_a_client_that_computes_another_state_is_told_at_once(line: str) -> None:
    (finding,) = found(refusals.same_block, {"node.log": f"{line}\n"})
    assert mentions(finding, "rejects", "slot 27" if "slot" in line else "block 27")
