"""Triage, reports and recordings judge a chain by its Service."""

import pytest

from fakes.probe_samples import REFUSED, merge_samples, sample_probe
from meshlab.commands.incidents.printing import build_document, format_diagnosis
from meshlab.incident.collect.observe.timeline_builder import samples_to_timeline
from meshlab.incident.impact.assessment import assess_impact
from meshlab.incident.record import Incident
from support.chain_evidence import (
    BLOCK_LINES,
    add_ethereum_workload,
    load_files,
    repeat,
    write_log,
    write_series,
)

PODS = ("ethereum-0-0", "ethereum-1-0", "ethereum-extra-0")
PROBED = ("ethereum@worker-2", "ethereum@worker-5", "ethereum-extra")
BOTH = {"ethereum", "ethereum-extra"}
LOSSES = pytest.mark.parametrize(
    ("fields", "lost", "down"),
    [
        ({}, (0, 1), set()),
        ({}, (2,), set()),
        ({}, (0, 1, 2), BOTH),
        ({"needed": 2}, (0,), set()),
        ({"needed": 2}, (0, 2), BOTH),
        ({"mode": "archive"}, (0, 1), {"ethereum"}),
        ({"mode": "archive"}, (2,), {"ethereum-extra"}),
        ({"chain_network": "sepolia"}, (0, 1), {"ethereum"}),
    ],
)


def write_heights(pod, stop_s=1800, first=24_000_000, **labels):
    return write_series("chain_head_block", lambda s: first + min(s, stop_s) // 12, pod=pod, **labels)


def assess(folder, series, **options):
    return assess_incident(load_files(folder, {"range.json": series}, **options), folder)


def assess_incident(incident, folder):
    impacts = assess_impact(Incident.load(incident.save(folder / "saved")), incident._summary)
    return {impact.service: impact for impact in impacts.services}


@LOSSES
def test_service_is_down_while_fewer_than_it_needs_follow(fields, lost, down, tmp_path):
    series = "".join(write_heights(pod, 600 if n in lost else 1800) for n, pod in enumerate(PODS))
    incident = load_files(tmp_path, {"range.json": series}, cluster=add_ethereum_workload(**fields))
    impacts = assess_incident(incident, tmp_path)
    outages = {name: round(impact.outage_s) for name, impact in impacts.items() if impact.periods}
    assert outages == dict.fromkeys(down, 1185)
    assert down or impacts["ethereum"].has_served

    summary = incident._summary
    (service,) = build_document(summary)["chain_services"]
    assert service["service"] == min(down, default="ethereum")
    assert (service["verdict"], service["at_least_s"]) == (
        ("unavailable", 1185) if down else ("followed", None)
    )
    for screen in (format_diagnosis(summary), format_diagnosis(summary, verbose=True)):
        assert service["verdict"] in screen.partition("\nimpact")[2].splitlines()[0]


@LOSSES
def test_recording_agrees(fields, lost, down):
    synced = ("answered", {"healthy": True, "syncing": False, "lag": 0.0}, 0.02)
    probes = (
        sample_probe("chain", name, 10.0, lambda _, n=n: REFUSED if n in lost else synced)
        for n, name in enumerate(PROBED)
    )
    timeline = samples_to_timeline(merge_samples(*probes, end=10.0), add_ethereum_workload(**fields).topology)
    assert {name for name in BOTH if not timeline.state_at(name, 5.0).serving} == down


@pytest.mark.parametrize(("network", "is_behind"), [("mainnet", True), ("sepolia", False)])
@pytest.mark.parametrize("has_spec", [True, False])
def test_heights_are_compared_only_within_a_network(network, is_behind, has_spec, tmp_path):
    labels = {} if has_spec else {"network": network}
    series = write_heights(PODS[0]) + write_heights(PODS[2], first=24_000_020, **labels)
    cluster = add_ethereum_workload(chain_network=network) if has_spec else None
    states = load_files(tmp_path, {"range.json": series}, cluster=cluster).replicas()["state"]
    assert (set(states) != {"following"}) == is_behind


@pytest.mark.parametrize("other", ["geth-sepolia-0", "geth-archive-0"])
def test_name_tells_services_apart_without_a_spec(other, tmp_path):
    assert assess(tmp_path, write_heights("geth-0", 600) + write_heights(other))["ethereum"].periods


def test_unidentified_replica_is_no_spare(tmp_path):
    series = write_heights(PODS[0], 600) + write_heights(PODS[1], 600) + write_heights("geth-9")
    assert assess(tmp_path, series, cluster=add_ethereum_workload(mode="archive"))["ethereum"].periods


@pytest.mark.parametrize(
    ("name", "machine"),
    [
        ("ethereum-0-0-lighthouse", "worker-2"),
        ("lighthouse-ethereum-1-0", "worker-5"),
        ("ethereum-1-0-consensus-previous", "worker-5"),
        ("ethereum-0-0-sepolia", ""),
    ],
)
def test_log_is_named_after_its_pod_and_client(name, machine, tmp_path):
    files = {f"{name}.log": write_log("lighthouse", repeat(BLOCK_LINES["lighthouse"]))}
    summary = load_files(tmp_path, files, cluster=add_ethereum_workload(mode="archive"))._summary
    assert [replica.machine for replica in summary.replicas] == [machine]
