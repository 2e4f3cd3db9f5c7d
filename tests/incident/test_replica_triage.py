"""Triage starts from the progress of each chain replica."""

import json
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

import meshlab
from meshlab.commands.incidents.printing import format_diagnosis
from meshlab.incident.current_state import read_final_state
from meshlab.incident.parse.parsers.chains.ethereum import PARSER
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.parsers.kubernetes.events import make_event_record
from meshlab.incident.parse.parsers.plugins import _validate
from meshlab.incident.serialization import to_json

REAL_LOGS = Path(__file__).parents[1] / "data/real-chains"
START = datetime(2026, 9, 14, 9, tzinfo=UTC)
PEERS = "[peer-manager] [net](PeerManager.java:156) \n\n==== Peer stats: all {0}, active {0}, passive 0"
NO_CONSENSUS = "Beacon client online, but no consensus updates received in a while."


def write_geth(blocks, *others):
    """Return a log with some blocks, and warnings that are given with their seconds."""
    lines = [
        (12 * n, "INFO", f"Imported new potential chain segment number={500 + n}") for n in range(blocks)
    ]
    lines += [(seconds, "WARN", text) for seconds, text in others]
    return "".join(
        f"{level} [{START + timedelta(seconds=seconds):%m-%d|%H:%M:%S}.000] {text}\n"
        for seconds, level, text in sorted(lines)
    )


def write_tron(blocks, peers, start=START):
    """Return a log without dates, with a block every 3 s in a range of seconds, and a peer count every 10 s."""
    lines = [(s, f"[p] [DB](Manager.java:1373) PushBlock block number: {s // 3 + 1}") for s in blocks[::3]]
    lines += [(10 * n, PEERS.format(count)) for n, count in enumerate(peers)]
    return "".join(f"{start + timedelta(seconds=s):%H:%M:%S}.000 INFO  {text}\n" for s, text in sorted(lines))


def write_series(name, values, **labels):
    samples = [[START.timestamp() + 15 * n, str(value)] for n, value in enumerate(values)]
    result = [{"metric": {"__name__": name, **labels}, "values": samples}]
    return json.dumps({"status": "success", "data": {"resultType": "matrix", "result": result}}) + "\n"


def triage(folder, files, **options):
    """Return the incident, each replica's last state, and the first cause."""
    for name, text in files.items():
        (folder / name).write_text(text)
    incident = meshlab.load_incident([folder / name for name in files], year=2026, **options)
    states = incident.replicas().groupby("replica")["state"].last().to_dict()
    return incident, states, next(iter(to_json(incident._summary)["ranking"]["causes"]), {})


@pytest.mark.parametrize("log", sorted(REAL_LOGS.glob("*/*healthy*.log")), ids=lambda log: log.name)
def test_real_healthy_log_raises_no_alarm(log):
    incident = meshlab.load_incident(log)
    assert not incident.ongoing and incident.episodes()["resolved"].fillna(False).all()
    assert not set(incident.replicas()["state"]) & {"stalled", "falling behind"}


def test_snap_sync_is_no_stall(tmp_path):
    progress = ((s, f"Syncing: chain download in progress synced={s / 100}%") for s in range(20, 900, 8))
    incident, states, _ = triage(tmp_path, {"geth-0.log": write_geth(1, *progress)})
    assert not incident.ongoing and states != {"geth-0": "stalled"}


def test_slots_of_the_consensus_client_are_not_blocks(tmp_path):
    series = write_series("chain_head_block", [900 + min(n, 16) for n in range(60)], pod="ethereum-0")
    series += write_series("beacon_head_slot", range(5000, 5060), pod="ethereum-0")
    assert triage(tmp_path, {"range.json": series})[1] == {"ethereum-0": "stalled"}


def test_level_of_a_plugin_is_normalized_or_refused():
    assert _validate(LogRecord("locked", level="ERROR")).level == "error"
    with pytest.raises(ValueError, match="loud"):
        _validate(LogRecord("locked", level="loud"))


def test_warnings_of_a_following_replica_are_observations(tmp_path):
    warnings = [(0, 'Failed to load snapshot err="missing or corrupted snapshot"')]
    warnings += [(s, 'Served eth_call err="execution reverted"') for s in range(300, 600, 5)]
    warnings += [(s, "Looking for peers peercount=0") for s in range(0, 600, 10)]
    incident, states, cause = triage(tmp_path, {"geth-0.log": write_geth(50, *warnings)})
    assert (incident.ongoing, states, cause) == (False, {"geth-0": "following"}, {})


def test_peers_that_geth_never_needed_do_not_explain_its_stall(tmp_path):
    log = write_geth(20, *((s, "Looking for peers peercount=0") for s in range(0, 400, 10)))
    assert triage(tmp_path, {"geth-0.log": log})[2]["fault"] == "chain-stands"


@pytest.mark.parametrize(
    ("others", "ongoing", "fault"),
    [([], None, "chain-stands"), ([(400, NO_CONSENSUS)], True, "chain-client-missing")],
)
def test_quiet_log_is_a_stall_only_while_time_passes_elsewhere(others, ongoing, fault, tmp_path):
    files = {"ethereum-0-0.log": write_geth(20, *others), "ethereum-1-0.log": write_geth(40)}
    incident, states, cause = triage(tmp_path, files, cluster="hardened")
    assert states == {"ethereum-0-0": "stalled", "ethereum-1-0": "following"}
    assert (incident.ongoing, cause["fault"], cause["name"].partition(":")[0]) == (
        ongoing,
        fault,
        "ethereum-0-0",
    )
    _, caveats = read_final_state(incident.save(tmp_path / "saved"), meshlab.load("hardened").topology)
    assert [caveat.split()[0] for caveat in caveats if "stalled" in caveat] == ["ethereum-0-0"]


@pytest.mark.parametrize(
    ("blocks", "peers", "state", "fault"),
    [
        (range(100, 400), [0] * 10 + [1] * 30, "following", None),
        (range(100), [1] * 10 + [0] * 30, "stalled", "chain-no-peers"),
        (range(100), [1] * 10 + [0] * 10 + [1] * 20, "stalled", "chain-stands"),
    ],
    ids=["found its peer", "lost its peer", "has a peer again"],
)
def test_log_without_dates_has_states_across_midnight(blocks, peers, state, fault, tmp_path):
    log = write_tron(blocks, peers, START.replace(hour=23, minute=57))
    incident, states, cause = triage(tmp_path, {"tron.log": log})
    assert (incident.ongoing, states, cause.get("fault")) == (bool(fault), {"tron": state}, fault)
    assert incident.replicas()["start"].isna().all()


@pytest.mark.parametrize(("last_block_s", "fault"), [(100, "chain-halted"), (130, "chain-stands")])
def test_replicas_with_peers_at_one_height_point_to_the_chain(last_block_s, fault, tmp_path):
    files = {
        "tron-0.log": write_tron(range(100), [2] * 40),
        "tron-1.log": write_tron(range(last_block_s), [2] * 40),
    }
    assert triage(tmp_path, files)[2]["fault"] == fault


def test_common_stop_on_the_day_of_a_fork_names_it(tmp_path, monkeypatch):
    monkeypatch.setitem(globals(), "START", datetime(2025, 12, 3, 21, 45, tzinfo=UTC))
    series = (
        write_series(name, values, pod=pod)
        for pod in ("ethereum-0-0", "ethereum-1-0")
        for name, values in (
            ("chain_head_block", [900 + min(n, 16) for n in range(60)]),
            ("p2p_peers", [9] * 60),
        )
    )
    cause = triage(tmp_path, {"range.json": "".join(series)})[2]
    assert cause["fault"] == "chain-halted" and "2025-12-03" in cause["text"]


def test_refused_handshake_explains_a_replica_that_never_had_a_peer(tmp_path):
    refusal = "Handshake failed /192.0.2.9:18888, code: 2, reason: DIFFERENT_VERSION, networkId: 7"
    log = f"08:59:59.000 INFO  [p] [net](HandshakeService.java:58) {refusal}\n" + write_tron([], [0] * 12)
    assert triage(tmp_path, {"tron.log": log})[2]["fault"] == "chain-network"


def test_solana_at_half_speed_throughout_is_falling_behind(tmp_path):
    series = write_series("solana_node_slot_height", range(4 * 10**8, 4 * 10**8 + 2000, 25), pod="solana-0")
    incident, states, _ = triage(tmp_path, {"range.json": series})
    assert (incident.ongoing, states) == (True, {"solana-0": "falling behind"})


def test_unreachable_target_is_down(tmp_path):
    series = write_series("tron:header_height", range(100, 200, 5), pod="tron-0")
    series += write_series("up", [1] * 20 + [0] * 20, pod="tron-0")
    incident, states, _ = triage(tmp_path, {"range.json": series})
    assert states == {"tron-0": "down"}
    assert "chain-down" in [finding["fault"] for finding in to_json(incident._summary)["findings"]]


def test_readiness_events_show_a_stall_without_a_log(tmp_path):
    events = [
        {
            "kind": "Event",
            "metadata": {"name": f"tron-0.{age}", "namespace": "chains"},
            "involvedObject": {"kind": "Pod", "name": "tron-0", "namespace": "chains"},
            "type": "Warning",
            "reason": "Unhealthy",
            "message": f"Readiness probe failed: the head is {age} s old (block 93); the limit is 60 s",
            "lastTimestamp": f"{START + timedelta(seconds=age):%Y-%m-%dT%H:%M:%SZ}",
        }
        for age in (65, 75, 85)
    ]
    assert triage(tmp_path, {"events.json": json.dumps({"kind": "List", "items": events})})[1] == {
        "tron-0": "stalled"
    }


@pytest.mark.parametrize(
    ("message", "kind"),
    [
        ('Failed to load snapshot err="missing or corrupted snapshot"', ""),
        ('Served eth_call err="missing trie node 5f1c (path )"', ""),
        ('Served eth_call err="execution reverted: no space left on device"', ""),
        ('Failed to write block into disk err="pebble: corruption: checksum mismatch"', "corrupt"),
    ],
)
def test_word_in_a_warning_is_no_diagnosis(message, kind):
    assert PARSER.parse_line(f"WARN [09-14|09:00:00.000] {message}").kind == kind


def test_name_of_a_container_does_not_change_its_event():
    messages = (f"Back-off restarting failed container {name}" for name in ("pull-snapshot", "get-snapshot"))
    assert {make_event_record("BackOff", message, "Pod", "tron-0").kind for message in messages} == {"crash"}


def test_follower_that_misses_heartbeats_is_no_failed_election(tmp_path):
    messages = (
        "heartbeat timeout reached, starting election: last-leader-addr=vault-0.vault-internal:8201",
        "entering candidate state: term=8",
        "entering follower state: leader-address=vault-0.vault-internal:8201 leader-id=vault-0",
    )
    log = "".join(
        f"2026-09-14T09:0{n}:00.000Z [WARN]  storage.raft: {text}\n" for n in (0, 2, 4) for text in messages
    )
    cause = triage(tmp_path, {"vault-1.log": log})[2]
    assert (cause["fault"], cause["components"]) == ("vault-peer", ["vault-1"])


def test_screen_has_each_replica_and_what_a_stalled_one_repeats(tmp_path):
    log = write_geth(20, *((s, f"Waiting for {s}") for s in range(300, 400, 10)), (470, "The last words"))
    files = {"ethereum-0.log": log.replace("WARN", "INFO"), "ethereum-1.log": write_geth(40)}
    incident, _, _ = triage(tmp_path, files, cluster="hardened")
    (digest,) = to_json(incident._summary)["failing_logs"]
    lines = [(line["place"], line["count"], line["is_last"]) for line in digest["lines"]]
    assert lines == [("ethereum-0.log:30", 10, False), ("ethereum-0.log:31", 1, True)]
    screen = format_diagnosis(incident._summary)
    assert "ethereum-0-0 on worker-2: stalled since 09:03:48, height 519" in screen
    assert "ethereum-1-0 on worker-5: following since 09:00:00, height 539" in screen
    assert all(
        text in screen for text in ("Waiting for 390", "The last words", "-n chains logs ethereum-0-0 ")
    )


def test_screen_has_the_retries_of_a_replica_that_never_starts(tmp_path):
    line = "[2026-09-14T09:0{}:00.000000000Z INFO  agave_validator::bootstrap] No snapshots available\n"
    incident, _, _ = triage(tmp_path, {"agave-0.log": "".join(map(line.format, range(9)))})
    assert "No snapshots available" in format_diagnosis(incident._summary)


def test_quote_of_a_bad_block_has_its_error(tmp_path):
    report = "########## BAD BLOCK #########\nChain config: {}\nNumber: 505\nHash: 0x5d\nError: invalid merkle root\n"
    cause = triage(tmp_path, {"geth-0.log": f"{write_geth(5)}ERROR[09-14|09:01:10.000]\n{report}"})[2]
    assert "invalid merkle root" in cause["quote"]["text"]


def test_full_disk_is_checked_on_the_node_of_the_pod(tmp_path):
    pods = "NAMESPACE   NAME     READY   STATUS   RESTARTS   AGE   IP           NODE\n"
    pods += "chains      geth-0   0/1     Error    6          90d   10.244.0.7   worker-2\n"
    log = write_geth(9) + 'CRIT [09-14|09:02:00.000] Failed to write err="no space left on device"\n'
    incident, _, _ = triage(tmp_path, {"geth-0.log": log, "pods.txt": pods})
    assert to_json(incident._summary)["ranking"]["advice"][0]["commands"] == ["talosctl -n worker-2 mounts"]


CUT_OFF_HEIGHTS = [12, 14, 15, *[16] * 17, 20, 34, 37, 39, 40, 41, 42, 44, 45]
"""Scrapes of a real geth. A client that asked it every second saw no current block for 319 s."""


def test_outage_lasts_until_the_replica_stops_gaining(tmp_path):
    series = write_series("chain_head_block", CUT_OFF_HEIGHTS, pod="ethereum-1-0")
    incident, _, _ = triage(tmp_path, {"range.json": series})
    assert incident.replicas().query("state != 'following'")["duration_s"].sum() == pytest.approx(319, abs=30)
    assert to_json(incident._summary)["episodes"][0]["notable"]


def test_jump_to_the_head_of_a_fast_chain_ends_the_outage(tmp_path):
    """A real geth on a private chain with a block every second. Its client saw an outage of 323 s."""
    heights = [1506, 1521, 1536, 1551, *[1563] * 22, 1890, 1905]
    series = write_series("chain_head_block", heights, pod="ethereum-1-0", network="private")
    incident, states, _ = triage(tmp_path, {"range.json": series})
    assert states == {"ethereum-1-0": "following"}
    assert incident.replicas().query("state != 'following'")["duration_s"].sum() == pytest.approx(323, abs=30)


def write_tron_lines(*lines):
    return "".join(f"{START + timedelta(seconds=s):%H:%M:%S}.000 {text}\n" for s, text in sorted(lines))


TRON_STOP = "INFO  [hook] [app](TronApplicationContext.java:32) ******** close end ********"


def test_replica_that_starts_again_on_another_network_is_stalled(tmp_path):
    refusal = "Handshake failed /192.0.2.9:18888, code: 2, reason: DIFFERENT_VERSION, networkId: 7"
    lines = [(100, TRON_STOP), (135, f"INFO  [p] [net](HandshakeService.java:58) {refusal}")]
    lines += [(s, f"INFO  {PEERS.format(0)}") for s in range(130, 400, 10)]
    _, states, cause = triage(
        tmp_path, {"tron.log": write_tron(range(100), [1] * 10) + write_tron_lines(*lines)}
    )
    assert (states, cause["fault"]) == ({"tron": "stalled"}, "chain-network")


def test_crash_of_the_jvm_after_an_ordinary_line_is_down(tmp_path):
    banner = (
        "#\n# A fatal error has been detected by the Java Runtime Environment:\n#\n#  SIGBUS (0x7) at pc=0x7f"
    )
    log = write_tron_lines((0, f"INFO  [main] [metrics](Metrics.java:33) prometheus exposed\n{banner}"))
    files = {"tron-0.log": log, "tron-1.log": write_tron(range(200), [1] * 20)}
    incident, states, cause = triage(tmp_path, files)
    assert (incident.ongoing, states["tron-0"], cause["fault"]) == (True, "down", "bus-error")
    assert "SIGBUS" in cause["quote"]["text"]


def test_gap_in_the_metrics_of_a_replica_that_was_down_is_no_finding(tmp_path):
    response = json.loads(write_series("tron:header_height", range(100, 300, 5), pod="tron-0"))
    del response["data"]["result"][0]["values"][10:25]
    series = f"{json.dumps(response)}\n" + write_series("up", [1] * 10 + [0] * 15 + [1] * 15, pod="tron-0")
    incident, _, cause = triage(tmp_path, {"range.json": series})
    assert cause["fault"] == "chain-down"
    assert "observation-gap" not in [finding["kind"] for finding in to_json(incident._summary)["findings"]]


def test_slow_restart_and_the_warnings_before_it_are_no_fault(tmp_path):
    others = [(s, "Balance is not sufficient") for s in range(100, 230, 5)]
    others += [(230, "Got interrupt, shutting down...")]
    others += [(s, "Looking for peers peercount=0") for s in range(240, 320, 10)]
    missed = tuple(f"number={n}" for n in range(520, 527))
    lines = (line for line in write_geth(60, *others).splitlines() if not line.endswith(missed))
    incident, states, cause = triage(tmp_path, {"geth-0.log": "\n".join(lines) + "\n"})
    assert (incident.ongoing, states, cause) == (False, {"geth-0": "following"}, {})


def test_block_during_a_shutdown_is_no_recovery(tmp_path):
    stop = [(230, "Got interrupt, shutting down...")]
    log = write_geth(20, *stop) + "INFO [09-14|09:03:51.000] Imported new chain segment number=520\n"
    log += "INFO [09-14|09:03:52.000] Blockchain stopped\n"
    assert list(triage(tmp_path, {"geth-0.log": log})[0].replicas()["state"]) == ["following", "down"]


@pytest.mark.parametrize(("last_run_blocks", "ongoing"), [(4, None), (40, False)])
def test_recurring_outage_is_not_over_before_the_next_is_due(tmp_path, last_run_blocks, ongoing):
    """The replica follows its chain for three minutes, and then stalls for a minute and a half."""
    # The last 8 of each 23 blocks are imported together, just before the next one.
    times = [
        12 * n if n % 23 < 15 or n > 92 else 276 * (n // 23 + 1) + n % 23 - 23
        for n in range(92 + last_run_blocks)
    ]
    log = "".join(
        f"INFO [{START + timedelta(seconds=time):%m-%d|%H:%M:%S}.000] Imported new potential chain segment"
        f" number={500 + n}\n"
        for n, time in enumerate(times)
    )
    incident, states, _ = triage(tmp_path, {"geth.log": log})
    assert (states, incident.ongoing) == ({"ethereum": "following"}, ongoing)
