"""A replica does not follow with an unverified head, without finality, or while its sync is stuck."""

import pytest

from meshlab.incident.detect.chains import sync_health
from meshlab.incident.serialization import to_json
from support.chain_evidence import BLOCK_LINES, START, load_files, repeat, write_log, write_series

FAULT_S = 600
GETH = BLOCK_LINES["geth"]
HEAL = "Syncing: state healing in progress nodes={}@13.06GiB pending={:,}"


def slot(seconds):
    return 15_000_000 + seconds // 12


def epoch(seconds):
    return slot(seconds) // 32 - 2


def synced(now, finalized_at, status="verified"):
    return f'Synced  exec_hash: "0x3a ({status})", finalized_epoch: {epoch(finalized_at)}, slot: {slot(now)}'


def nimbus(now, finalized_at, sync="synced"):
    return f"Slot start head=b6:{slot(now)} finalized={epoch(finalized_at)}:8a peers=9 slot={slot(now)} sync={sync}"


def teku(now, finalized_at):
    return f"Slot Event  *** Slot: {slot(now)}, Block: 06, Finalized: {epoch(finalized_at)}, Peers: 9"


def prysm(now, finalized_at):
    return f"Synced new block block=0xc7... finalizedEpoch={epoch(finalized_at)} slot={slot(now)}"


FINALITY = {
    "lighthouse": synced,
    "nimbus": nimbus,
    "teku": teku,
    "prysm": prysm,
    "solana": lambda now, at: f"new fork:{455_000_032 + 4 * now} parent:1 root:{455_000_000 + 4 * at}",
    "tron": lambda now, at: f"Update solid block number to {79_999_981 + at // 3}",
}
OPTIMISTIC = {
    "lighthouse": lambda s: synced(s, s, "unverified"),
    "nimbus": lambda s: nimbus(s, s, "synced/opt"),
    "teku": lambda s: (
        f"Syncing  *** Slot: {slot(s)}, Head slot: {slot(s)}, Waiting for execution layer sync, Connected peers: 9"
    ),
    "prysm": lambda s: f"Called new payload with optimistic block slot={slot(s)}",
}
PHASES = [
    ("geth", "Syncing: state download in progress synced=9.00% slots={done}@1GiB eta={now}s"),
    ("geth", "Syncing: chain download in progress synced=9.00% bodies={done}@1GiB eta={now}s"),
    ("geth", "Syncing beacon headers downloaded=5 left={done} eta={now}s"),
    ("reth", "Status connected_peers=9 stage=Execution checkpoint={done} target=9000 stage_eta={now}s"),
    ("besu", "Worldstate download progress: 1.{done}%, Peer count: 8"),
    ("solana", "downloaded {done} bytes 4.0% {now}.0 bytes/s"),
    ("solana", "rebuilt storages for {done}/431000 slots with 0 collisions"),
    ("solana", "processing ledger: slot={done}, root_slot=5 slots={now}"),
]


def read_end(folder, files):
    """Return the last state of the only replica, its reason, and whether the incident is ongoing."""
    incident = load_files(folder, files)
    (replica,) = to_json(incident._summary)["replicas"]
    return replica["intervals"][-1]["state"], replica["intervals"][-1]["reason"], bool(incident.ongoing)


def read_log_end(folder, program, lines):
    return read_end(folder, {f"{program}.log": write_log(program, lines)})


FOLLOWING = ("following", "", False)
SYNCING = ("catching up", sync_health.SYNCING, False)
UNVERIFIED = ("stalled", sync_health.UNVERIFIED, True)
NOT_FINALIZING = ("stalled", sync_health.NOT_FINALIZING, True)
SYNC_STALLED = ("stalled", sync_health.SYNC_STALLED, True)


@pytest.mark.parametrize("program", FINALITY)
@pytest.mark.parametrize(("stop_s", "end"), [(FAULT_S, NOT_FINALIZING), (1780, FOLLOWING)])
def test_finalized_height_must_advance(program, stop_s, end, tmp_path):
    lines = repeat(lambda s: FINALITY[program](s, min(s, stop_s)))
    lines += repeat(BLOCK_LINES["tron"]) if program == "tron" else []
    assert read_log_end(tmp_path, program, lines) == end


def test_old_finalized_epoch_needs_no_long_log(tmp_path):
    assert read_log_end(tmp_path, "lighthouse", repeat(lambda s: synced(s, -3600), 0, 120)) == NOT_FINALIZING


@pytest.mark.parametrize("program", OPTIMISTIC)
@pytest.mark.parametrize(("until_s", "end"), [(1800, UNVERIFIED), (1200, FOLLOWING)])
def test_head_must_be_verified(program, until_s, end, tmp_path):
    ordinary = repeat(lambda s: FINALITY[program](s, s))
    lines = repeat(OPTIMISTIC[program], FAULT_S, until_s)
    lines += [line for line in ordinary if program == "prysm" or not FAULT_S <= line[0] < until_s]
    assert read_log_end(tmp_path, program, lines) == end


def test_occasional_optimistic_slot_is_no_outage(tmp_path):
    lines = repeat(lambda s: synced(s, s, "verified" if s % 60 else "unverified"))
    incident = load_files(tmp_path, {"lighthouse.log": write_log("lighthouse", lines)})
    assert list(incident.replicas()["state"]) == ["following"]


@pytest.mark.parametrize(("program", "text"), PHASES)
@pytest.mark.parametrize(("stop_s", "end"), [(FAULT_S, SYNC_STALLED), (1700, SYNCING)])
def test_sync_must_advance(program, text, stop_s, end, tmp_path):
    assert read_log_end(tmp_path, program, repeat(lambda s: text.format(done=min(s, stop_s), now=s))) == end


def test_replay_that_stops_reporting_is_stalled(tmp_path):
    lines = repeat("processing ledger: slot={}".format, 0, FAULT_S) + repeat("datapoint: net-stats in=5i")
    assert read_log_end(tmp_path, "solana", lines) == SYNC_STALLED


def test_unpacking_after_a_download_is_no_stall(tmp_path):
    lines = repeat("downloaded {} bytes 4.0%".format, 0, FAULT_S) + repeat("datapoint: net-stats in=5i")
    lines.append((FAULT_S, "INFO", "Loading bank from full snapshot archive"))
    state, _, is_ongoing = read_log_end(tmp_path, "solana", lines)
    assert state != "stalled" and not is_ongoing


def test_endless_search_for_a_snapshot_is_stalled(tmp_path):
    lines = repeat("Searching for an RPC service with shred version 9 (Retrying: No snapshots available)...")
    assert read_log_end(tmp_path, "solana", lines) == SYNC_STALLED


@pytest.mark.parametrize(("growth", "end"), [(9, ("stalled", sync_health.HEAL_STALLED, True)), (-9, SYNCING)])
def test_state_heal_must_shrink(growth, end, tmp_path):
    heal = repeat(lambda s: HEAL.format(s, 90_000 + growth * s + s % 60 * 50))
    files = {
        "geth.log": write_log("geth", heal),
        "lighthouse.log": write_log("lighthouse", repeat(OPTIMISTIC["lighthouse"])),
    }
    assert read_end(tmp_path, files) == end


def test_sync_after_a_restart_lasts_until_the_next_block(tmp_path):
    lines = [*repeat(GETH, 0, 300), (300, "INFO", "Blockchain stopped"), *repeat(GETH, 1200)]
    lines += repeat(lambda s: HEAL.format(s, s), 360, 1200)
    states = load_files(tmp_path, {"geth.log": write_log("geth", lines)}).replicas()
    starts = [(row.state, (row.start - START).total_seconds()) for row in states.itertuples()]
    assert [(state, round(s)) for state, s in starts] == [
        ("following", 0),
        ("down", 300),
        ("catching up", 360),
        ("following", 1200),
    ]


@pytest.mark.parametrize(
    ("get_finalized", "end"),
    [(epoch, FOLLOWING), (lambda s: 0, FOLLOWING), (lambda s: epoch(min(s, FAULT_S)), NOT_FINALIZING)],
)
@pytest.mark.parametrize("metric", ["chain_head_finalized", "beacon_finalized_epoch"])
def test_series_show_finality(metric, get_finalized, end, tmp_path):
    series = write_series("chain_head_block", slot, pod="ethereum-0")
    series += write_series(metric, get_finalized, pod="ethereum-0")
    assert read_end(tmp_path, {"range.json": series}) == end


@pytest.mark.parametrize(("since_s", "end"), [(FAULT_S, UNVERIFIED), (1800, FOLLOWING)])
def test_series_show_an_optimistic_head(since_s, end, tmp_path):
    series = write_series("beacon_head_slot", slot, pod="ethereum-0")
    for status, count in (("valid", lambda s: min(s, since_s)), ("syncing", lambda s: max(s, since_s))):
        series += write_series("execution_layer_payload_status", count, pod="ethereum-0", status=status)
    assert read_end(tmp_path, {"range.json": series}) == end
