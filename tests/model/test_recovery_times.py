"""The recovery of chain replicas, against arithmetic and in every analysis that uses it."""

from __future__ import annotations

import re
from dataclasses import replace

import pytest

import meshlab
from meshlab.capacity.forecast import recoveries
from meshlab.capacity.inputs import with_inputs
from meshlab.live.target import Target
from meshlab.model import Distribution
from meshlab.model.chains.recovery import estimate_recovery, format_time_range
from meshlab.model.inputs import Inputs, Measurement, Trend
from meshlab.provision.modelled.change import predict_change
from meshlab.provision.systems.chains.replica_steps import estimate_sync
from support.doc_snippets import ROOT

HOUR, DAY = 3_600, 86_400
ARCHIVE = {"url": "https://files.example/data.tgz", "checksum": "md5:" + "0" * 32}
HARDENED = meshlab.load("hardened")


def estimate(cluster, name, **measured):
    values = tuple(
        (f"{name}.{key.replace('_', '-')}", Distribution.constant(v)) for key, v in measured.items()
    )
    return estimate_recovery(cluster, cluster[name], measured=values)


def get_median(cluster, name):
    return estimate(cluster, name).unattended.quantile(0.5)


def with_uplink(cluster, bandwidth):
    return cluster.update("dc-1", uplinks=[{"name": "isp", "bandwidth": bandwidth}])


def with_size(cluster, name, terabytes):
    row = {"workload": name, "quantity": "size", "mid": terabytes, "unit": "TB"}
    return with_inputs(cluster.topology, growth=[row])


RETH = HARDENED.update("ethereum", image="ghcr.io/paradigmxyz/reth:VERSION")


def read_published(case):
    """Return the published times in seconds, and meshlab's figure, from a row of docs/accuracy.md."""
    page = (ROOT / "docs/accuracy.md").read_text(encoding="utf-8")
    published, predicted = re.search(rf"^\| {case} \| (.+?) \(.+?\| (.+?) \|", page, re.MULTILINE).groups()
    unit_s = {"min": 60, "h": HOUR}[published.split()[-1]]
    return [int(number) * unit_s for number in re.findall(r"\d+", published)], predicted


@pytest.mark.parametrize(
    ("case", "cluster", "name"),
    [
        ("Agave, first start", HARDENED, "solana"),
        ("Agave, first start on EC2", HARDENED, "solana"),
        ("Reth beta, full node from genesis", RETH, "ethereum"),
        ("Reth, archive node", RETH.update("ethereum", mode="archive"), "ethereum"),
        ("geth, snap sync on EC2", HARDENED, "ethereum"),
    ],
    ids=["agave", "agave on ec2", "reth", "reth archive", "geth"],
)
def test_the_range_of_a_first_sync_covers_the_published_times(case, cluster, name):
    published_s, predicted = read_published(case)
    recovery = estimate(cluster, name)
    low_s, high_s = (recovery.unattended.quantile(p) for p in (0.05, 0.95))
    assert low_s <= min(published_s) <= max(published_s) <= high_s
    assert recovery.describe_resync() == predicted
    assert recovery.describe_first_sync().startswith(predicted)
    step = estimate_sync(name, recovery.unattended).for_target(Target.live())
    assert format_time_range(step) == predicted


def test_a_restart_of_agave_takes_the_published_time_in_a_plan_and_in_a_simulation():
    (low_s, high_s), predicted = read_published("Agave 1.18, restart")
    restart_s = estimate(HARDENED, "solana").compute_restart_s()
    assert low_s <= restart_s <= high_s
    assert predicted == f"{restart_s / 60:.0f} min"
    [plan] = predict_change(HARDENED.topology, HARDENED.update("solana", memory="500GiB").topology).plans
    waits = [step for step in plan if step.id.startswith("chains/") and "solana-0" in step.id]
    assert sum(step.duration.quantile(0.5) for step in waits) == pytest.approx(restart_s)
    single = HARDENED.update("solana", machines=["worker-1"])
    crash = {"horizon": "6h", "faults": [{"at": "1m", "fail": "solana", "for": "1s"}]}
    assert low_s <= single.simulate(crash, replicates=60).to_frame().loc["solana", "downtime_p50_s"] <= high_s


def test_the_mode_and_an_archive_decide_the_time():
    archive_node = HARDENED.update("ethereum", mode="archive")
    designs = (
        HARDENED.update("ethereum", mode="expiry"),
        HARDENED,
        archive_node.update("ethereum", initial_data=ARCHIVE),
        archive_node,
    )
    expiry, full, restored, executed = (get_median(design, "ethereum") for design in designs)
    assert expiry < full < restored < DAY
    assert executed == pytest.approx(14 * DAY)


def test_the_time_is_proportional_to_a_stated_or_measured_size():
    small, large = (get_median(with_size(HARDENED, "ethereum", size), "ethereum") for size in (1, 3))
    assert large == pytest.approx(3 * small)
    volume = Measurement("ethereum", "storage", "data", "", Trend(0, 1, 3e12), 3e12, 0, 0, True, "test")
    measured = replace(HARDENED.topology, inputs=Inputs(measurements=(volume,)))
    assert get_median(measured, "ethereum") == pytest.approx(large)


@pytest.mark.parametrize("narrow", ["uplink", "interface"])
def test_no_restore_is_faster_than_its_download(narrow):
    cluster = HARDENED.update("tron", initial_data=ARCHIVE)
    cluster = (
        with_uplink(cluster, "100Mbps")
        if narrow == "uplink"
        else cluster.update("worker-6", network_rate="100Mbps")
    )
    download_s = 8 * 3e12 / 100e6
    replay_s = (DAY + download_s) / 3 / (4 - 1 / 3)
    resync = estimate(with_size(cluster, "tron", 3), "tron", catch_up=4).resync
    assert resync.quantile(0.01) == pytest.approx(download_s + replay_s)


def test_solana_downloads_a_snapshot_and_not_its_ledger():
    slow = with_uplink(HARDENED, "100Mbps")
    assert estimate(slow, "solana", catch_up=10).resync.quantile(0.01) == pytest.approx(2 * 8 * 109e9 / 100e6)
    assert get_median(with_size(slow, "solana", 5), "solana") == get_median(slow, "solana")


def test_the_slowest_part_sets_the_catch_up_rate():
    def get_rate(cluster=HARDENED, **measured):
        return estimate(cluster, "ethereum", **measured).catch_up.mean

    assert 2.2 * HOUR < 42_134 / (get_rate() - 1 / 12) < 3.5 * HOUR  # Lighthouse, issue 5732
    assert get_rate(consensus_catch_up=1) == 1
    assert get_rate(consensus_catch_up=100) == pytest.approx((5 + 20 + 50) / 3)
    assert get_rate(with_uplink(HARDENED, "16Mbps")) == 2
    assert get_rate(catch_up=30) == 30, "a measurement of the node includes both clients"


@pytest.mark.parametrize("change", [{"chain_network": "nile"}, {"mode": "archive"}])
def test_data_without_a_known_size_is_named(change):
    cluster = HARDENED.update("tron", **change)
    assert estimate(cluster, "tron").unknown
    assert not estimate(with_size(cluster, "tron", 1), "tron").unknown


def test_simulation_availability_and_the_report_agree_on_a_slow_resync():
    single = HARDENED.update("ethereum", machines=["worker-2"], initial_data=ARCHIVE)
    slow = single.update("worker-2", network_rate="100Mbps")
    resync_s = get_median(slow, "ethereum")
    assert resync_s > 30 * HOUR
    loss = {"horizon": "9d", "faults": [{"at": "1m", "lose-disk": "worker-2", "for": "1m"}]}
    simulated_s = slow.simulate(loss, replicates=2).to_frame().loc["ethereum", "downtime_p50_s"]
    assert simulated_s == pytest.approx(resync_s, rel=0.01)
    before, after = (
        c.availability("ethereum").to_frame().iloc[0].recovery_min_per_year for c in (single, slow)
    )
    assert after - before == pytest.approx(0.008 * (resync_s - 11.37 * HOUR) / 60, rel=0.02)
    [lost_disk] = (
        r for r in recoveries(slow, samples=200) if (r.workload, r.after) == ("ethereum", "a lost disk")
    )
    assert lost_disk.seconds.low > resync_s


def test_a_measured_rate_reaches_availability(tmp_path):
    file = tmp_path / "measured.csv"
    file.write_text("name,value\nethereum.catch-up,0.25\n")
    cluster = meshlab.reference().update("dc-1", fails="0/y").update("worker-2", fails="0/y")
    cluster = cluster.update("us-east-1--dc-1", fails="3/y", repair="1h").update(
        "ethereum", software_faults="0/y"
    )
    row = cluster.availability("ethereum", parameters=file).to_frame().iloc[0]
    outage_s = cluster["us-east-1--dc-1"].reliability.repair.mean
    catch_up_s = (outage_s / 12 - 3) / (0.25 - 1 / 12)
    assert row.recovery_min_per_year == pytest.approx(3 * catch_up_s / 60, rel=0.05)
