"""Hosted sites, candidate sites and offers, in a spec and in a CSV file."""

import pytest

import meshlab
from fakes.fake_operations import make_fast_target
from meshlab.capacity.cost.offers import build_machine, list_offers
from meshlab.provision.bringup import plan_bringup
from support.hosted import LARGE, add_candidate, build_hosted_cluster, with_offers

HEADER = "name,sites,cores,memory,storage,monthly-cost,setup-cost,delivery\n"


@pytest.fixture(scope="module")
def cluster():
    return with_offers(add_candidate(build_hosted_cluster()), LARGE | {"sites": ["dc-1", "tyo"]})


def read_offers(cluster, tmp_path, text):
    file = tmp_path / "list.csv"
    file.write_text(text, encoding="utf-8")
    return list_offers(with_offers(cluster, str(file)), "tyo")


def test_an_unused_candidate_is_no_part_of_the_cluster(cluster):
    plain = build_hosted_cluster()
    assert cluster.components == plain.components
    assert cluster["tyo"].candidate
    assert cluster.cost().to_frame().equals(plain.cost().to_frame())
    assert cluster.plan().to_frame().equals(plain.plan().to_frame())


@pytest.mark.parametrize("firewall", ["control-plane-firewall", "worker-firewall"])
def test_a_firewall_admits_a_candidate_only_once_it_is_used(cluster, firewall, tmp_path):
    (entry,) = (entry for entry in cluster.to_dict()["firewalls"] if entry["name"] == firewall)
    rule = {"protocol": "tcp", "ports": 9100, "sources": ["tyo"]}
    named = cluster.update(firewall, rules=[*entry["rules"], rule])
    used = named.add_machine("worker-7", site="tyo", offer="large")

    def opens_port(design):
        plan = plan_bringup(design.topology, make_fast_target(tmp_path), compare_live=False)
        return any("9100" in str(step.settings) for step in plan.steps)

    assert not opens_port(named)
    assert opens_port(used)


def test_a_candidate_comes_and_goes_with_its_machine(cluster):
    used = cluster.add_machine("worker-7", site="tyo", offer="large")
    machine = used.machine("worker-7")
    assert (machine.cores, machine.monthly_cost, machine.address) == (48, 715, "10.50.0.4")
    assert used.link_between("worker-7", "worker-2").name == "dc-1--tyo"
    assert not used.candidates
    assert used.remove("worker-7") == cluster


def test_offers_and_candidates_survive_a_save(cluster, tmp_path):
    loaded = meshlab.load(cluster.save(tmp_path / "cluster.yaml"))
    assert loaded == cluster
    assert list_offers(loaded, "tyo") == list_offers(cluster, "tyo")


def test_offers_follow_a_renamed_or_removed_site(cluster):
    assert list_offers(cluster.update("tyo", name="tokyo"), "tokyo")[0].sites == ("dc-1", "tokyo")
    assert not cluster.remove("tyo").candidates
    assert list_offers(cluster.remove("tyo"), "dc-1")[0].sites == ("dc-1",)


def test_a_site_without_offers_copies_each_kind_of_its_servers():
    cluster = build_hosted_cluster()
    (offer,) = list_offers(cluster, "dc-1")
    machine = build_machine(cluster, offer, "dc-1", "new")
    assert (machine.disks, machine.monthly_cost) == (cluster.machine("worker-2").disks, 500)
    assert not machine.address


@pytest.mark.parametrize(
    "text",
    [
        HEADER + "large,dc-1 tyo,48,384GiB,7.68TB,715,100,2d\n",
        HEADER + 'large,"dc-1, TYO",48,384 GiB,1 x 7680 GB NVMe,$715.00/month,100 USD,48 hours\n',
        "Plan;Locations;Threads;RAM (GiB);Disk (TB);Price (USD/month);Setup fee;Delivery (days)\n"
        "large;dc-1 tyo;48;384;7,68;715,00;100;2\n",
    ],
)
def test_a_csv_file_gives_the_same_offers_as_the_spec(cluster, tmp_path, text):
    assert read_offers(cluster, tmp_path, text) == list_offers(cluster, "tyo")


def test_prices_have_their_own_decimal_mark(cluster, tmp_path):
    text = HEADER.replace(",", ";") + "huge;tyo;64;768GiB;15.36TB;1.450,75;1.200;14d"
    (offer,) = read_offers(cluster, tmp_path, text)
    assert (offer.storage, offer.monthly_cost, offer.setup_cost) == ((15.36e12,), 1450.75, 1200)


@pytest.mark.parametrize(
    ("row", "column"),
    [
        ("large,tokio,48,384GiB,7.68TB,715,,", "sites"),
        ("large,tyo,48,384,7.68TB,715,,", "memory"),
        ("large,tyo,0,384GiB,7.68TB,715,,", "cores"),
        ("large,tyo,48,384GiB,7.68TB,€715,,", "monthly-cost"),
        ("large,tyo,48,384GiB,7.68TB,1 USD/hour,,", "monthly-cost"),
        ("large,tyo,48,384GiB,7.68TB,,,", "monthly-cost"),
        ("large,tyo,48,384GiB,7.68TB,715,,soon", "delivery"),
    ],
)
def test_a_wrong_cell_is_refused_with_its_line(cluster, tmp_path, row, column):
    with pytest.raises(meshlab.InputError, match=rf"list\.csv:2.*`{column}`"):
        read_offers(cluster, tmp_path, HEADER + row)


@pytest.mark.parametrize(
    "offers", [[LARGE | {"sites": ["tokio"]}], [LARGE, LARGE], [LARGE | {"memory": "0GB"}]]
)
def test_a_wrong_offer_is_refused(cluster, offers):
    with pytest.raises(meshlab.InputError):
        with_offers(cluster, *offers)


def test_only_a_hosted_site_includes_traffic():
    with pytest.raises(meshlab.InputError, match="place: hosted"):
        meshlab.reference().update("dc-1", included_traffic="20TB")
