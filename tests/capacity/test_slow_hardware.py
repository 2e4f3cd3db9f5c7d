"""Review, fail, simulate, availability, capacity and check agree on disks and links that are too slow."""

from __future__ import annotations

from pathlib import Path

import pytest

import meshlab
from meshlab import Cluster
from meshlab.capacity.forecast import fits
from meshlab.model.health.loads import list_loads
from meshlab.model.omissions import list_omissions
from meshlab.review import review

HARDENED = meshlab.load("hardened")
DAY = "2027-01-02"
SYSTEM_DISK = {"name": "sda", "size": "480GB", "medium": "ssd", "system": True}
ISP = {"fails": "3/y", "repair": "1h"}


def with_disk(machine: str, cluster: Cluster = HARDENED, **values: object) -> Cluster:
    disk = {"name": "sdb", "size": "7.68TB", "endurance": "14PB", **values}
    return cluster.update(machine, disks=[SYSTEM_DISK, disk])


def on_ec2(**values: object) -> Cluster:
    """Return `hardened` with one Solana replica on EC2."""
    disk = {"name": "xvda", "size": "6TiB", "medium": "gp3", "system": True, **values}
    return HARDENED.update("worker-1", zone="us-east-1a", instance_type="r6i.24xlarge").update(
        "worker-1", cores=96, memory="768GiB", network_rate="10Gbps", disks=[disk], monthly_cost=4_000
    )


def with_uplinks(*bandwidths: str | int) -> Cluster:
    names = ("isp-a", "isp-b", "isp-c")
    uplinks = [
        {"name": name, "bandwidth": rate, **ISP} for name, rate in zip(names, bandwidths, strict=False)
    ]
    return HARDENED.update("dc-1", uplinks=uplinks)


def list_speed_findings(cluster: Cluster) -> set[tuple[str, str]]:
    rules = ("disk-too-slow", "network-too-slow", "uplink-too-slow")
    return {(finding.rule, finding.severity) for finding in review(cluster) if finding.rule in rules}


def list_misfits(cluster: Cluster) -> set[tuple[str, str]]:
    return {(fit.machine, fit.resource) for fit in fits(cluster) if not fit.fits}


def get_state(cluster: Cluster, failed: str, chain: str) -> str:
    return str(cluster.fail(failed).workloads().loc[chain, "state"])


def get_downtime(cluster: Cluster, chain: str) -> float:
    return float(cluster.availability().to_frame().loc[chain, "downtime_min_per_year"])


SHORTAGES = {
    # The design, its rule, what is short, the chain, and the component that it should have been able to lose.
    "backup": (with_uplinks("10Gbps", "10Mbps"), "uplink", ("dc-1", "backup uplink"), "solana", "isp-a"),
    "both-uplinks": (with_uplinks("1Gbps", "1Gbps"), "uplink", ("dc-1", "uplink"), "solana", "isp-a"),
    "interface": (
        HARDENED.update("worker-2", network_rate="10Mbps"),
        *("network", ("worker-2", "network"), "ethereum", "worker-5"),
    ),
    "hard-disk": (
        with_disk("worker-3", medium="hdd"),
        "disk",
        ("worker-3", "IOPS of sdb"),
        "tron",
        "worker-6",
    ),
    "sata": (
        with_disk("worker-1", medium="ssd"),
        "disk",
        ("worker-1", "throughput of sdb"),
        "solana",
        "worker-4",
    ),
    "gp3": (on_ec2(), "disk", ("worker-1", "throughput of xvda"), "solana", "worker-4"),
}


@pytest.mark.parametrize("case", SHORTAGES)
def test_every_analysis_sees_the_shortage_and_the_order_ends_it(case: str) -> None:
    cluster, kind, short, chain, spare = SHORTAGES[case]

    assert list_speed_findings(cluster) == {(f"{kind}-too-slow", "warning")}
    assert short in list_misfits(cluster)
    assert get_state(cluster, spare, chain) == "down"
    simulation = cluster.simulate(fail=spare, duration="1h", replicates=1).to_frame()
    assert simulation.loc[chain, "downtime_p50_s"] >= 3_600
    sizing = cluster.size_workers("3mo", on=DAY)
    assert sizing.status == "lost"
    assert short in {(item["subject"], item["resource"]) for item in sizing.to_dict()["exhaustions"]}

    fixed = sizing.fixed
    assert fixed is not None
    assert not list_speed_findings(fixed)
    assert not list_misfits(fixed)
    assert not any(load.is_unknown for load in list_loads(fixed))
    assert get_state(fixed, spare, chain) != "down"
    assert get_downtime(fixed, chain) < 0.8 * get_downtime(cluster, chain)


def test_a_slow_backup_is_worth_no_more_than_none_and_fails_the_check() -> None:
    slow = with_uplinks("10Gbps", "10Mbps")
    assert get_downtime(slow, "solana") == pytest.approx(
        get_downtime(with_uplinks("10Gbps"), "solana"), rel=0.001
    )
    assert slow.fail("isp-a").to_frame().loc["mesh", "state"] == "up"
    assert not slow.check(against=with_uplinks("10Gbps", "10Gbps")).passed


@pytest.mark.parametrize(
    ("bandwidths", "findings"),
    [(("10Gbps", "2Gbps"), set()), (("10Gbps", "10Gbps", "10Mbps"), {("uplink-too-slow", "info")})],
)
def test_one_sufficient_backup_is_redundancy(bandwidths: tuple[str, ...], findings: set) -> None:
    cluster = with_uplinks(*bandwidths)
    assert list_speed_findings(cluster) == findings
    assert not list_misfits(cluster)
    assert get_state(cluster, "isp-a", "solana") == "up"


@pytest.mark.parametrize(
    ("cluster", "subject"),
    [
        (with_uplinks("10Gbps", 0), "dc-1"),
        (with_disk("worker-2", medium="unknown"), "worker-2"),
        (on_ec2(medium="io2", iops=20_000), "worker-1"),
    ],
)
def test_an_unknown_speed_is_no_shortage_and_is_named(cluster: Cluster, subject: str) -> None:
    assert not list_speed_findings(cluster)
    assert not list_misfits(cluster)
    assert subject in {fit.machine for fit in fits(cluster) if fit.unknown}
    assert get_state(cluster, "isp-a", "solana") == "up"
    assert any(subject in note for note in list_omissions(cluster, "availability"))


def test_an_assumed_uplink_causes_no_permanent_outage() -> None:
    cluster = meshlab.reference().update("us-east-1--dc-1", bandwidth="100Mbps")
    assert list_speed_findings(cluster) == {("uplink-too-slow", "info")}
    assert get_state(cluster, "master-1", "solana") == "up"


def test_solana_divides_its_iops_between_the_disks_of_ledger_and_accounts() -> None:
    ledger = {"name": "sdb", "size": "7.68TB", "iops": 12_000}
    accounts = {"name": "sdc", "size": "1.92TB", "iops": 5_000}
    cluster = HARDENED.update("worker-1", disks=[SYSTEM_DISK, ledger, accounts])
    assert list_misfits(cluster) == {("worker-1", "IOPS of sdb")}
    assert not list_misfits(cluster.update("solana", extra_volumes=[{"name": "accounts", "size": "1TiB"}]))


def test_a_stated_requirement_replaces_that_of_the_vendor(tmp_path: Path) -> None:
    with_disk("worker-1", medium="ssd", iops=20_000).save(tmp_path / "cluster.yaml")
    (tmp_path / "requirements.csv").write_text("workload,quantity,minimum,unit\nsolana,throughput,250,MB/s\n")
    cluster = meshlab.load(tmp_path / "cluster.yaml")
    assert not list_speed_findings(cluster)
    assert get_state(cluster, "worker-4", "solana") != "down"


def test_an_unreadable_table_is_named_and_does_not_stop_a_failure_analysis(tmp_path: Path) -> None:
    HARDENED.save(tmp_path / "cluster.yaml")
    cluster = meshlab.load(tmp_path / "cluster.yaml")
    (tmp_path / "requirements.csv").write_text("workload,quantity,minimum,unit\nsolana,iops,many,IOPS\n")
    assert "requirements-unreadable" in {finding.rule for finding in review(cluster)}
    assert any("requirements.csv" in note for note in cluster.fail("worker-1").notes)


@pytest.mark.parametrize(
    ("cluster", "short"),
    [
        (HARDENED.update("solana", memory="64GiB"), ("solana", "memory")),
        (
            HARDENED.update(
                "worker-1", disks=[SYSTEM_DISK | {"size": "4GB"}, {"name": "sdb", "size": "8TB"}]
            ),
            ("worker-1", "disk space of sda"),
        ),
        (
            with_disk("worker-2", HARDENED.update("ethereum", chain_network="sepolia"), size="1TB"),
            ("worker-2", "disk space"),
        ),
    ],
)
def test_a_shortage_without_a_forecast_does_not_hold(cluster: Cluster, short: tuple[str, str]) -> None:
    sizing = cluster.size_workers("3mo", on=DAY)
    assert sizing.status == "lost"
    assert [(item["subject"], item["resource"]) for item in sizing.to_dict()["exhaustions"]] == [short]
    assert not list_misfits(sizing.fixed)


def test_a_slow_internal_network_fails_the_check() -> None:
    def with_bandwidth(rate: str) -> Cluster:
        return HARDENED.update("dc-1--dc-1", bandwidth=rate)

    assert list_speed_findings(with_bandwidth("10Mbps")) == {("network-too-slow", "warning")}
    assert not with_bandwidth("10Mbps").check(against=HARDENED, on=DAY).passed
    result = with_bandwidth("5Gbps").check(against=HARDENED, on=DAY)
    assert result.passed and any("dc-1--dc-1" in note for note in result.notes)
