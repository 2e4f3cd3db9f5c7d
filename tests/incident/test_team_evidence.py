"""Alert history, CSV exports and notes as evidence, and the impact that they show together."""

import csv
import io
import json
from dataclasses import replace
from datetime import UTC, datetime

import pytest

import meshlab
from meshlab.commands.incidents.printing import format_diagnosis
from meshlab.incident.impact.assessment import assess_impact
from meshlab.incident.impact.service import BUDGET_S, Impact
from meshlab.incident.impact.spans import Source, Span, merge_spans
from meshlab.incident.serialization import to_json
from meshlab.incident.store.notes import is_notes, parse_notes
from meshlab.model import InputError, State
from meshlab.model.alerts import ALERT_EFFECTS, build_rule_groups
from meshlab.model.chains.replicas import list_replicas
from support.chain_evidence import load_files

START = datetime(2026, 12, 14, 10, tzinfo=UTC).timestamp()
MINUTES = range(120)
CHAIN_DOWN = {"alertname": "MeshlabChainDown", "workload": "ethereum", "namespace": "chains"}
VAULT_DOWN = {"alertname": "MeshlabVaultDown", "workload": "vault-server"}
TOKEN = "hvs.CAESIJ7pQ9vX2mK4nR8sT1uW5yZ3aB6cD0eF9gH2iJ4kL7mN"


def at(minute):
    return datetime.fromtimestamp(START + 60 * minute, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def make_alert(labels, start, end=None):
    ending = {"status": "resolved", "endsAt": at(end)} if end else {"endsAt": "0001-01-01T00:00:00Z"}
    return {"status": "firing", "labels": labels, "startsAt": at(start)} | ending


def write_webhook(*alerts):
    return json.dumps({"version": "4", "status": alerts[0]["status"], "alerts": alerts}) + "\n"


def write_range(*series):
    """Each series is its labels, and a function from the minute to its value or None."""
    result = [
        {"metric": labels, "values": [[START + 60 * n, str(get(n))] for n in MINUTES if get(n) is not None]}
        for labels, get in series
    ]
    return json.dumps({"status": "success", "data": {"resultType": "matrix", "result": result}})


def write_table(columns, format_time=at, delimiter=","):
    text = io.StringIO()
    writer = csv.writer(text, delimiter=delimiter)
    writer.writerow(["Time", *columns])
    writer.writerows([format_time(n), *(get(n) for get in columns.values())] for n in MINUTES)
    return text.getvalue()


def list_vault_series(is_down, servers=range(3)):
    labels = {"__name__": "vault_core_active", "job": "meshlab-vault", "cluster": "vault-cluster-1f2e"}
    return [(labels | {"pod": f"vault-{n}"}, lambda m, n=n: int(n == 0 and not is_down(m))) for n in servers]


def get_height(minute):
    return 24_410_001 + 5 * (20 if 20 < minute < 80 else minute)


def assess(folder, files, period=None, **options):
    incident = load_files(folder, files, **{"cluster": meshlab.load("hardened")} | options)
    return assess_impact(incident._stored_incident, incident._summary, period)


ALERTS = CHAIN_DOWN | {"__name__": "ALERTS"}
HISTORIES = {
    "webhook": write_webhook(make_alert(CHAIN_DOWN, 22, 80)),
    "notifications": write_webhook(make_alert(CHAIN_DOWN, 22)) * 2
    + write_webhook(make_alert(CHAIN_DOWN, 22, 80)),
    "alertmanager": json.dumps(
        [make_alert(CHAIN_DOWN, 22, 84) | {"status": {"state": "active"}, "updatedAt": at(80)}]
    ),
    "groups": json.dumps([{"labels": {}, "alerts": [make_alert(CHAIN_DOWN, 22, 80)]}], indent=1),
    "series": write_range(
        (ALERTS | {"alertstate": "pending"}, lambda n: 1 if 20 <= n < 22 else None),
        (ALERTS | {"alertstate": "firing"}, lambda n: 1 if 22 <= n <= 80 else None),
    ),
}


@pytest.mark.parametrize("form", HISTORIES)
def test_an_outage_begins_with_the_condition_of_its_alert(form, tmp_path):
    impact = assess(tmp_path, {"alerts.json": HISTORIES[form]})["ethereum"]
    assert (impact.verdict, impact.sources) == ("down", ("alerts",))
    assert impact.downtime_s == pytest.approx(3600, abs=1)
    assert impact.is_ongoing == (form in ("alertmanager", "series"))


def test_the_delays_of_the_alerts_are_those_of_the_rules():
    topology = meshlab.load("hardened").topology
    replicas = list_replicas(topology, topology["ethereum"])
    groups = build_rule_groups(topology, replicas, ["vault/vault-0"], topology.machines[:3])
    rules = [rule for group in groups for rule in group["rules"] if rule.get("alert") in ALERT_EFFECTS]
    assert {rule["alert"] for rule in rules} >= {"MeshlabVaultDown", "MeshlabEtcdNoLeader"}
    assert all(int(rule["for"][:-1]) >= ALERT_EFFECTS[rule["alert"]].for_s for rule in rules)


def test_other_alerts_are_only_timeline_entries(tmp_path):
    alerts = (
        make_alert({"alertname": name, "workload": "ethereum"}, 22, 80) for name in ("RpcDown", "Watchdog")
    )
    summary = load_files(tmp_path, {"alerts.json": write_webhook(*alerts)})._summary
    assert not summary.episodes
    assert [entry.kind for entry in summary.timeline_entries] == ["alert", "resolved"]


@pytest.mark.parametrize(("members", "verdict"), [(1, "degraded"), (2, "down")])
def test_etcd_is_down_if_most_members_alert(members, verdict, tmp_path):
    labels = ({"alertname": "MeshlabEtcdNoLeader", "node": f"master-{n + 1}"} for n in range(members))
    impact = assess(tmp_path, {"alerts.json": write_webhook(*(make_alert(one, 21, 50) for one in labels))})
    assert impact["etcd"].verdict == verdict
    assert (impact["kubernetes-api"].verdict == "down") == (verdict == "down")


def test_one_incident_spans_several_episodes(tmp_path):
    series = write_range(*list_vault_series(lambda n: 10 <= n < 20 or 60 <= n < 90))
    incident = load_files(tmp_path, {"range.json": series}, cluster=meshlab.load("hardened"))
    vault = incident.outages().to_frame().loc["vault"]
    assert len(incident.episodes()) == 2
    assert (vault.observed_s, vault.observed_at_least_s, vault.resolution_s) == (2400, 2280, 60)
    assert vault.error_budget_fraction == pytest.approx(2280 / BUDGET_S)


def test_a_stated_period_limits_the_impact_and_the_timeline(tmp_path):
    files = {"range.json": write_range(*list_vault_series(lambda n: 10 <= n < 20 or 60 <= n < 90))}
    impact = assess(tmp_path, files, (START + 3000, START + 4200))
    assert impact["vault"].downtime_s == impact.timeline.downtime("vault") == 630
    assert (impact.timeline.state_at("vault", 0), impact.timeline.horizon) == (State.UP, 1200)


@pytest.mark.parametrize(
    ("servers", "end_s", "verdict"),
    [(range(3), 7000, "served"), (range(3), 9000, "unknown"), ([1], 7000, "unknown")],
)
def test_served_throughout_needs_evidence_of_the_whole_period(servers, end_s, verdict, tmp_path):
    files = {"range.json": write_range(*list_vault_series(lambda _: False, servers))}
    assert assess(tmp_path, files, (START, START + end_s))["vault"].verdict == verdict


@pytest.mark.parametrize(("last_down", "disagreements_s"), [(79, []), (39, [2430])])
def test_sources_that_disagree_are_shown(last_down, disagreements_s, tmp_path):
    series = write_range(*list_vault_series(lambda n: 20 <= n <= last_down))
    files = {"range.json": series, "alerts.json": write_webhook(make_alert(VAULT_DOWN, 22, 80))}
    vault = assess(tmp_path, files)["vault"]
    assert vault.downtime_s == 60 * (last_down - 19)
    assert [one.duration_s for one in vault.disagreements] == pytest.approx(disagreements_s, abs=1)


def test_failed_requests_need_a_rate(tmp_path):
    cluster = meshlab.load("hardened").update("ethereum", requests_per_second=10)
    files = {"alerts.json": write_webhook(make_alert(CHAIN_DOWN, 22, 80), make_alert(VAULT_DOWN, 22, 80))}
    impact = assess(tmp_path, files, cluster=cluster)
    assert impact["ethereum"].failed_requests == pytest.approx(36_000, rel=0.01)
    assert impact["vault"].failed_requests is None


@pytest.mark.parametrize(("state", "failed"), [(State.UP, 0), (State.DEGRADED, None)])
def test_a_lost_replica_leaves_the_failed_requests_unknown(state, failed):
    spans = (Span(state, 0, 75, Source.PROBES),)
    assert Impact("tron", spans, unknown_s=0, requests_per_second=400).failed_requests == failed


@pytest.mark.parametrize(
    ("name", "legend", "format_time", "options"),
    [
        ("a.csv", 'chain_head_block{{pod="{}"}}', lambda n: round(1000 * (START + 60 * n)), {}),
        ("a.csv", "{} chain_head_block", at, {}),
        ("Block height-data.csv", "{}", lambda n: at(n + 60)[:-1].replace("T", " "), {"timezone": "+01:00"}),
    ],
)
def test_csv_is_read_as_grafana_saves_it(name, legend, format_time, options, tmp_path):
    columns = {legend.format(f"ethereum-{n}-0"): get_height for n in range(2)}
    (outage,) = assess(tmp_path, {name: write_table(columns, format_time)}, **options)["ethereum"].periods
    assert (outage.start - START, outage.end - START) == pytest.approx((1200, 4800), abs=60)


@pytest.mark.parametrize(
    "text",
    ["a,b\n1,2\n", write_table({'chain_head_block{pod="ethereum-0-0"}': lambda _: "24.4 Mil"})],
    ids=["no time", "rounded"],
)
def test_a_file_that_gave_nothing_is_named(text, tmp_path):
    files = {
        "export.csv": text,
        "readme.rst": "hello\n",
        "alerts.json": write_webhook(make_alert(VAULT_DOWN, 2, 8)),
    }
    incident = load_files(tmp_path, files)
    assert incident.replicas().empty
    assert all(name in format_diagnosis(incident._summary) for name in ("export.csv", "readme.rst"))


@pytest.mark.parametrize(
    "text",
    [
        "- 10:22 Paged\n- 10:40 Fixed",
        "# 14 December\nAll times are CET.\n1. **11:22** – Paged\n2. **11:40**: Fixed",
        "| Time (UTC+2) | Event |\n|---|---|\n| 12:22 | Paged |\n| 12:40 | Fixed |",
        "| Date | Time | Event |\n| 2026-12-14 | 10:22 | Paged |\n| 2026-12-14 | 10:40 | Fixed |",
        "[2026-12-14T10:22:00Z] <ana> Paged\r\n[2026-12-14 05:40:00 -05:00] <ana> Fixed",
        "Ana Ito  2:22 AM PST\nPaged\n\nBo  2:40 AM\nFixed",
        "14/12/2026, 10:22 - Ana: Paged\n14/12/2026, 10:40 - Bo: Fixed",
        "At 10:22 UTC, Paged\nThe deploy of 09:10 was fine.\n~10:40-10:45 Fixed",
        '[{"type": "message", "ts": "1797243720.0", "text": "Paged"},'
        '{"type": "message", "ts": "1797244800.0", "text": "Fixed"}]',
    ],
)
def test_notes_are_read_as_people_write_them(text):
    first, second = parse_notes(text, "notes.md", near=START)
    assert (first.time - START, second.time - START) == (22 * 60, 40 * 60)
    assert "Paged" in first.text and "Fixed" in second.text


@pytest.mark.parametrize(
    ("name", "text", "expected"),
    [
        ("night.txt", "10:22 Paged\n10:40 Fixed", True),
        ("night.txt", "2026-12-14T10:22:00Z disk full\n2026-12-14T10:23:00Z disk full", False),
        ("issue.md", "It fails:\n```\n10:22:00 disk full\n10:23:00 disk full\n```", False),
        ("notes.txt", "10:22:00 ERROR disk full\n10:23:00 ERROR disk full", False),
    ],
)
def test_a_log_is_not_taken_for_notes(name, text, expected):
    assert is_notes(name, text) == expected


def test_notes_use_the_given_zone_and_cross_midnight():
    notes = parse_notes("23:50 Paged\n00:10 Fixed", "notes.md", near=START + 12 * 3600, zone="Europe/Berlin")
    assert [(note.time - START) / 60 for note in notes] == [770, 790]


@pytest.mark.parametrize(
    ("text", "near"), [("nothing", START), ("10:22 Paged", None), ("10:22 IST Paged", START)]
)
def test_notes_that_cannot_be_dated_are_refused(text, near):
    with pytest.raises(InputError, match=r"notes\.md"):
        parse_notes(text, "notes.md", near=near)


def test_notes_are_no_evidence_and_no_secret_is_stored(tmp_path):
    notes = "".join(
        f"- 10:2{n} panic: write failed: no space left on device, token {TOKEN}\n" for n in range(9)
    )
    files = {
        "timeline.md": notes,
        "alerts.json": write_webhook(
            make_alert({"alertname": "Slow", "instance": "https://a:s3cr3tpw@b/"}, 1, 9)
        ),
        "a.csv": write_table({'up{job="a", password="s3cr3tpw"}': lambda _: 1}),
    }
    incident = load_files(tmp_path, files)
    assert incident.to_frame().empty and incident.episodes().empty
    assert sum(entry["kind"] == "note" for entry in to_json(incident._summary)["timeline_entries"]) == 9
    stored = [path for path in incident.save(tmp_path / "saved").rglob("*") if path.is_file()]
    assert [
        one.name for one in stored if any(s.encode() in one.read_bytes() for s in (TOKEN, "s3cr3tpw"))
    ] == []


@pytest.mark.parametrize("status", ["Resolved", " RESOLVED ", "closed"])
def test_an_alert_with_an_end_is_resolved_however_that_is_spelled(status, tmp_path):
    alert = make_alert(CHAIN_DOWN, 22, 80) | {"status": status}
    assert assess(tmp_path, {"alerts.json": write_webhook(alert)})["ethereum"].downtime_s == 3600


@pytest.mark.parametrize("name", ["VAULT_CORE_ACTIVE", "Vault Core Active"])
def test_a_metric_is_recognised_under_its_title(name, tmp_path):
    series = list_vault_series(lambda minute: 20 <= minute < 80)
    table = write_table({f'{name}{{Pod="{labels["pod"]}"}}': get for labels, get in series})
    assert assess(tmp_path, {"export.csv": table})["vault"].downtime_s == 3600


def state(folder, files, faults, period=(at(0), at(119))):
    incident = load_files(folder, files, cluster=meshlab.load("hardened"))
    return incident.with_period(*period).with_faults(faults)


def test_a_lost_quorum_explains_each_member_without_a_leader(tmp_path):
    columns = {
        f'etcd_server_has_leader{{node="master-{n}"}}': lambda m: int(not 20 <= m < 40) for n in (1, 2, 3)
    }
    faults = [{"at": at(20), "fail": f"etcd-master-{n}", "for": "20m"} for n in (1, 2)]
    symptoms = state(tmp_path, {"etcd.csv": write_table(columns)}, faults).replay().symptoms()
    assert {"etcd", "master-3"} <= set(symptoms["component"]) and set(symptoms["verdict"]) == {"explained"}


@pytest.mark.parametrize(("pods", "matches"), [((1, 2), True), ((0, 1), False)])
def test_scrapes_show_which_vault_pods_failed(pods, matches, tmp_path):
    scrapes = [
        (
            {"__name__": "up", "job": "meshlab-vault", "pod": f"vault-{n}"},
            lambda m, n=n: int(n == 0 or not 20 <= m < 60),
        )
        for n in range(3)
    ]
    metrics = write_range(*scrapes, *list_vault_series(lambda minute: 20 <= minute < 60))
    faults = [{"at": at(20), "fail": f"vault-{n}", "for": "40m"} for n in pods]
    incident = state(tmp_path, {"metrics.json": metrics}, faults)
    assert incident.replay().matches is matches
    assert incident.scenario.initial["vault"] == "master-1"


@pytest.mark.parametrize(("zone", "is_warned"), [("-07:00", True), ("Z", False)])
def test_an_export_without_a_zone_is_named_if_the_statement_is_in_local_time(zone, is_warned, tmp_path):
    table = write_table({"vault_core_active": lambda _: 1}, lambda minute: at(minute)[:-1].replace("T", " "))
    period = (f"2026-12-14T10:00{zone}", f"2026-12-14T11:00{zone}")
    incident = state(tmp_path, {"vault.csv": table}, [], period)
    assert any("timezone='-07:00'" in note for note in incident.notes) is is_warned
    assert ("--zone" in format_diagnosis(incident._summary)) is is_warned


def test_a_leader_in_the_metrics_does_not_contradict_rejected_writes():
    rejecting = Span(State.DOWN, 100.0, 900.0, Source.LOGS, is_write_only=True)
    leading = Span(State.UP, 0.0, 1000.0, Source.METRICS, resolution_s=15.0)
    assert not merge_spans([rejecting, leading])[1]
    assert merge_spans([replace(rejecting, is_write_only=False), leading])[1]
