"""Chain nodes that run but do not follow their chain, and the quotes that show a fault."""

import json
from datetime import UTC, datetime, timedelta
from itertools import accumulate

import pytest

import meshlab
from meshlab.incident.parse.parsers.commands.reachability import parse_traceroute
from meshlab.incident.parse.parsers.etcd import EtcdParser
from meshlab.incident.parse.parsers.fallback import guess_level
from meshlab.incident.report.from_logs.summary import clock_lines
from meshlab.incident.serialization import to_json

START = datetime(2026, 9, 14, 9, tzinfo=UTC)
GETH, LIGHTHOUSE = "WARN [%m-%d|%H:%M:%S.000] ", "%b %d %H:%M:%S.000 ERROR "
AGAVE = "[%Y-%m-%dT%H:%M:%S.000000000Z WARN  solana_rpc::rpc_health] "
TRON = "%H:%M:%S.000 INFO  [sync-handle-block] [DB](Manager.java:1337) "
TRON_PEERS = "%H:%M:%S.000 INFO  [peer-manager] [net](PeerManager.java:156) "
PEER_STATS = (
    "\n==== Peer stats: all 9, active 9, passive 0\nsyncToFetchSize:{}\nsyncBlockRequestedSize:0\nremainNum:0"
)


def load(folder, name, prefix, messages, start=START):
    """Triage a log with one message a minute."""
    lines = (f"{start + timedelta(minutes=number):{prefix}}{text}\n" for number, text in enumerate(messages))
    (folder / name).write_text("".join(lines))
    return meshlab.load_incident(folder / name, year=2026)


def get_cause(incident):
    return to_json(incident._summary)["ranking"]["causes"][0]


@pytest.mark.parametrize(
    ("month", "slots_per_minute", "step", "expected"),
    [
        (5, 150, 0.5, "50% of"),
        (9, 200, 0.5, "50% of"),
        (12, 300, 0.5, "50% of"),
        (12, 300, -0.5, "in 10 min"),
    ],
)
def test_lag_has_a_start_and_a_trend(month, slots_per_minute, step, expected, tmp_path):
    """Solana's slots became shorter in 2026. The last of the shrinking lags is 5 minutes."""
    positions = (
        (round(slots_per_minute * (10 + step * minute)), 90_000 + slots_per_minute * minute)
        for minute in range(11)
    )
    messages = (
        f"health check: behind by {lag} slots: me={head - lag}, latest cluster={head}"
        for lag, head in positions
    )
    incident = load(tmp_path, "agave.log", AGAVE, messages, START.replace(month=month))
    cause = get_cause(incident)
    assert (incident.ongoing, cause["fault"], cause["at"][11:16]) == (True, "chain-lags", "09:00")
    assert expected in cause["confidence_evidence"][-1]
    assert "at 09:10:00Z it was behind by" in cause["text"]


def push_blocks(rates, cost_ms):
    return [
        f"PushBlock block number: {70_000 + block}, cost/txs: {cost_ms}/300 true."
        for block in accumulate(rates)
    ]


@pytest.mark.parametrize(
    ("prefix", "messages", "expected"),
    [
        (TRON, push_blocks([20] * 5 + [10] * 10, 6_000), "5 min and growing by 30 s a minute; it needs 6 s"),
        (TRON, push_blocks([20] + [5] * 20 + [40] * 6, 900), "catches up in 9 min"),
        (
            TRON_PEERS,
            [PEER_STATS.format(1_000 - 40 * minute) for minute in range(11)],
            "catches up in 15 min",
        ),
        (
            LIGHTHOUSE,
            [f"Syncing peers: 2, distance: {50 + minute} slots" for minute in range(9)],
            "count is 2",
        ),
        (
            GETH,
            [f"Imported new chain segment number={n} elapsed=30s age={n}m" for n in range(2, 9)],
            "needs 30 s",
        ),
    ],
    ids=["tron-slow", "tron-recovering", "tron-peers", "lighthouse", "geth"],
)
def test_lag_has_a_reason_or_a_catch_up_time(prefix, messages, expected, tmp_path):
    incident = load(tmp_path, "node.log", prefix, messages)
    assert (incident.ongoing, get_cause(incident)["fault"]) == (True, "chain-lags")
    assert expected in get_cause(incident)["confidence_evidence"][-1]


def test_missed_slots_are_no_lag(tmp_path):
    assert not load(tmp_path, "tron.log", TRON, push_blocks([19] * 60, 200)).ongoing


def test_node_that_has_caught_up_is_resolved(tmp_path):
    messages = (f"Imported new chain segment number={900 - age} age={age}s" for age in (600, 400, 200, 20))
    assert get_cause(load(tmp_path, "geth.log", GETH, messages))["resolved"]


@pytest.mark.parametrize(
    ("prefix", "message", "fault"),
    [
        (GETH, "Looking for peers peercount=0 tried=9", "chain-no-peers"),
        (GETH, "Post-merge network, but no beacon client seen.", "chain-client-missing"),
        (GETH, 'Served engine_newPayloadV4 reqid=1 err="Unsupported fork"', "missed-fork"),
        (LIGHTHOUSE, "Failed jwt authorization error: InvalidToken", "engine-jwt"),
    ],
)
def test_stall_is_named_and_has_no_recovery(prefix, message, fault, tmp_path):
    incident = load(tmp_path, "node.log", prefix, [message] * 8)
    assert (incident.ongoing, get_cause(incident)["fault"]) == (True, fault)
    assert "Recovery" not in set(incident.timeline()["label"])


@pytest.mark.parametrize(("name", "is_reth"), [("app.log", False), ("reth.log", True)])
def test_shared_log_format_names_no_program(name, is_reth, tmp_path):
    incident = load(tmp_path, name, "%Y-%m-%dT%H:%M:%S.000000Z ERROR ", ["order rejected"] * 3)
    assert ("reth" in set(incident.logs()["program"].dropna())) is is_reth


def test_quote_includes_a_multiline_value(tmp_path):
    message = (
        "core: failed to get raft challenge: leader_addr=a\n  error=\n  | Code: 500\n  | \n  | * not active"
    )
    incident = load(tmp_path, "vault-2.log", "%Y-%m-%dT%H:%M:%S.000Z [ERROR] ", [message] * 3)
    assert incident.causes().loc[1, "quote"].endswith("not active")


def test_quote_of_a_metric_is_its_own_series(tmp_path):
    def build_series(pod, after):
        values = [
            [START.timestamp() + 60 * minute, str(after if minute > 9 else 0.125)] for minute in range(20)
        ]
        return {"metric": {"__name__": "container_cpu_of_limit", "pod": pod}, "values": values}

    result = [build_series("idle", 0.125), build_series("busy", 0.99)]
    (tmp_path / "range.json").write_text(json.dumps({"status": "success", "data": {"result": result}}))
    quote = get_cause(meshlab.load_incident(tmp_path / "range.json"))["quote"]["text"]
    assert all(part in quote for part in ("busy", "0.125", "0.99", "09:10")) and "idle" not in quote


def test_level_in_brackets_is_a_whole_word():
    lines = ("[tracer] cannot connect", "[errata] loaded", "[warning] late", "[emerg] unknown directive")
    assert list(map(guess_level, lines)) == ["error", "", "warning", "critical"]


@pytest.mark.parametrize(("hop", "passed"), [("10.40.0.254", False), ("10.40.0.2", True)])
def test_traceroute_compares_whole_addresses(hop, passed):
    text = f"traceroute to db (10.40.0.2), 30 hops max, 60 byte packets\n 1  gw ({hop})  0.4 ms"
    assert parse_traceroute(text).fields["passed"] is passed


@pytest.mark.parametrize("fields", [{}, {"caller": "api/orders.go:7"}, {"error": "no space left on device"}])
def test_zap_format_does_not_identify_etcd(fields):
    item = {"ts": START.isoformat(), "level": "error", "msg": "order rejected", **fields}
    assert [record.program for record in EtcdParser().parse_item(item)] == [""]


@pytest.mark.long
@pytest.mark.parametrize("has_dates", [False, True])
def test_log_without_dates_gives_a_time_of_day_and_advice_that_works(has_dates, tmp_path):
    prefix = "%Y-%m-%dT%H:%M:%S.000000000Z " * has_dates
    record = f"{prefix}{TRON_PEERS}\n{prefix}==== Peer stats: all 0, active 0, passive 0"
    incident = load(tmp_path, "tron-1.log", record, [""] * 8)
    cause = get_cause(incident)
    assert "09:00:00" in cause["at" if has_dates else "time_of_day"]
    assert "all 0" in cause["quote"]["text"] and "tron-1" in cause["name"]
    assert ("--timestamps" in "".join(clock_lines(incident._summary.clocks))) is not has_dates
