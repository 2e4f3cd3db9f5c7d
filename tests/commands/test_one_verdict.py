"""On seeded designs, every call gives one verdict on a chain, and more resources never make it worse."""

from __future__ import annotations

import math
from functools import cache

import pytest

import meshlab
from support.generated_designs import generate_design

LEVELS = ("none", "machine", "site", "provider")
IN_CI = 10
SEEDS = [seed if seed < IN_CI else pytest.param(seed, marks=pytest.mark.nightly) for seed in range(500)]
COMMAND_SEEDS = SEEDS[:4] + SEEDS[IN_CI:100]
get_design = cache(generate_design)

pytestmark = pytest.mark.long


def find_levels(cluster):
    """Return the position in LEVELS of what each Service survives, by its main workload."""
    frame = cluster.chains().to_frame()
    mains = frame["service"].unique() if "service" in frame else frame.index
    return {name: LEVELS.index(frame.loc[name, "survives"]) for name in mains}


def list_losses(cluster, level):
    """Return what a level covers, from the spec alone."""
    providers = {site.provider for site in cluster.sites if site.provider}
    by_level = (
        [machine.name for machine in cluster.machines],
        [part.name for part in (*cluster.sites, *cluster.zones, *cluster.links)],
        sorted(providers),
    )
    return [name for names in by_level[:level] for name in names]


@pytest.mark.parametrize("seed", SEEDS)
def test_a_chain_fails_no_requests_after_a_loss_that_it_survives(seed):
    cluster = get_design(seed)
    levels = find_levels(cluster)
    needs = cluster.chains().dependencies().to_frame()["failed_fraction"]
    for lost in list_losses(cluster, max(*levels.values(), 1)):
        after = cluster.fail(lost)
        for chain, level in levels.items():
            share = after.requests[chain].failed_fraction
            if lost in list_losses(cluster, level):
                assert share < 0.01 and after.states[chain] == "up", (chain, lost)
            assert after.states[chain].serving == (share < 0.95), (chain, lost)
            if (chain, lost) in needs.index:
                assert needs[chain, lost] == pytest.approx(share), (chain, lost)


@pytest.mark.parametrize("seed", SEEDS)
def test_all_calls_agree_on_n_plus_one(seed):
    cluster = get_design(seed)
    levels = find_levels(cluster)
    is_lost = not all(levels.values())
    assert (cluster.size_workers("1mo").status == "lost") == is_lost
    assert (
        meshlab.compare({"it": cluster}, samples=100).to_frame().loc["it", "n_plus_one"] == "lost"
    ) == is_lost
    assert cluster.check().to_frame().loc["N+1", "passed"] != is_lost
    promises = cluster.report(horizon="1mo", samples=100).promises()
    for chain, level in levels.items():
        assert not level or math.inf not in promises.query("chain == @chain")["p99_after_loss_ms"].values, (
            chain
        )


@pytest.mark.parametrize("seed", SEEDS)
def test_a_figure_has_one_value(seed):
    cluster = get_design(seed)
    chains = cluster.chains()
    latencies = cluster.latency().to_frame()
    by_group = chains.latency().to_frame()["p99_ms"]
    downtimes = cluster.availability().to_frame()["downtime_min_per_year"]
    for chain in find_levels(cluster):
        assert latencies.loc[chain, "failed_fraction"] == cluster.fail().requests[chain].failed_fraction
        assert chains.to_frame().loc[chain, "downtime_min_per_year"] == pytest.approx(downtimes[chain])
        for group, p99_ms in by_group[chain].items():
            row = f"{chain} from {group}" if len(by_group[chain]) > 1 else chain
            assert latencies.loc[row, "p99_ms"] == pytest.approx(p99_ms)
    compared = meshlab.compare({"it": cluster}, samples=100).to_frame()
    assert compared.loc["it", "chain_p99_ms"] == pytest.approx(by_group.max())


@pytest.mark.parametrize("seed", COMMAND_SEEDS)
def test_commands_agree_with_python(seed, meshlab, tmp_path):
    cluster = get_design(seed)
    spec = str(cluster.save(tmp_path / "cluster.yaml"))
    lost = cluster.workers[0].name
    assert meshlab("fail", spec, lost, "--json").document["answer"] == cluster.fail(lost).title
    assert meshlab("check", spec, "--json").document["passed"] == cluster.check().passed
    headroom = meshlab("capacity", spec, "--horizon", "1mo", "--json").document["headroom"]
    assert headroom["status"] == cluster.size_workers("1mo").status


def add_replicas(cluster, chain):
    """Yield the design with a further replica like the chain's first, in each site that already has one."""
    machines = cluster[chain].machines
    for like in {cluster[name].site: name for name in machines}.values():
        larger = cluster.add_machine("further", like=like).update(chain, machines=[*machines, "further"])
        # A replica's own peer traffic can really fill an uplink, so it brings its bandwidth with it.
        for uplink in (part for part in cluster.topology if part.kind == "uplink"):
            if uplink.site == cluster[like].site:
                larger = larger.update(uplink.name, bandwidth=f"{uplink.bandwidth / 1e9 + 2}Gbps")
        yield larger


def add_replica_in_new_site(cluster, chain):
    like = cluster[chain].machines[0]
    larger = cluster.add_site("further-site", like=cluster[like].site, network="10.79.0.0/24")
    larger = larger.add_machine("further", like=like, site="further-site")
    return larger.update(chain, machines=[*cluster[chain].machines, "further"])


def speed_up_ports(cluster, chain):
    for name in cluster[chain].machines:
        cluster = cluster.update(name, network_rate="100Gbps")
    return cluster


@pytest.mark.parametrize("seed", SEEDS)
def test_more_resources_or_less_load_never_make_a_verdict_worse(seed):
    cluster = get_design(seed)
    levels = find_levels(cluster)
    chain = list(levels)[seed % len(levels)]
    improved = [
        *add_replicas(cluster, chain),
        add_replica_in_new_site(cluster, chain),
        speed_up_ports(cluster, chain),
        cluster.update(chain, requests_per_second=0.7 * cluster[chain].requests_per_second),
    ]
    for number, design in enumerate(improved):
        assert find_levels(design)[chain] >= levels[chain], number
