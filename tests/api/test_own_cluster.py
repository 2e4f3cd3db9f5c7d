"""One's own cluster: EC2 in Frankfurt, and two rented racks with Hoodi and Tron."""

import ast
import pydoc
import re
from datetime import date
from pathlib import Path

import pytest
from ipywidgets import Widget

import meshlab
from meshlab.model import Distribution
from meshlab.model.profiles.clients import get_deployment
from meshlab.model.spec import data_file
from meshlab.review.blockers import list_blockers
from meshlab.views.panels.components.outputs import BackgroundOutputs

WAN = "us-east-1--dc-1"
GETH = "ethereum/client-go:v1.17.12"
HARDENED = meshlab.load("hardened")
PRICES = """item,price
m6i.2xlarge,300 USD/month
gp3,0.1 USD/GB-month
uplink-1g,100 USD/month
transit,0 USD/Mbps-month
omni,250 USD/month
"""


@pytest.fixture(autouse=True)
def spec(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("cluster.yaml").write_text(data_file("hardened.yaml").read_text())
    Path("prices.csv").write_text(PRICES)
    return Path("cluster.yaml")


def build_two_racks():
    return (
        meshlab.load()
        .remove("solana", "ethereum", "worker-1", "worker-4", "worker-5")
        .update("hardened", name="mine")
        .update("us-east-1", region="eu-central-1")
        .update("dc-1", name="fra", monthly_cost=400, uplinks=["1Gbps"])
        .add_site("ams", like="fra", network="10.43.0.0/24", latency="5ms")
        .update("worker-2", name="eth-fra", monthly_cost=140)
        .update("worker-3", name="tron-fra", monthly_cost=260)
        .update("worker-6", name="tron-ams", monthly_cost=260, site="ams")
        .add_machine("eth-ams", like="eth-fra", site="ams")
        .add_workload(
            "hoodi",
            role="ethereum",
            chain_network="hoodi",
            image=GETH,
            storage="600GB",
            machines=["eth-fra", "eth-ams"],
        )
    )


def get_bill(cluster):
    return cluster.cost(samples=100).to_frame()["usd_per_month"]


def test_the_bill_of_two_racks_matches_arithmetic():
    build_two_racks().save()
    cluster = meshlab.load()
    assert {(zone.name, zone.zone_id) for zone in cluster.zones} == {(f"eu-central-1{z}", "") for z in "abc"}
    bill = get_bill(cluster)
    racks = 2 * (400 + 100 + 140 + 260)  # rent, uplink and two servers
    # The instance, 100 GiB, 500 more IOPS, 50 MiB/s more, and an address.
    control_plane = 3 * (300 + 100 * 0.1 + 500 * 0.005 + 50 * 0.04 + 730.5 * 0.005)
    traffic = bill.filter(regex="between zones|out of the region").sum()
    assert 0 < traffic < 10
    kms_keys = 2
    assert bill.sum() - traffic == pytest.approx(racks + control_plane + kms_keys + 250)
    assert set(cluster["worker-firewall"].machines) == {"eth-fra", "eth-ams", "tron-fra", "tron-ams"}


def test_the_editor_builds_the_same_cluster(monkeypatch):
    monkeypatch.setattr(BackgroundOutputs, "submit", lambda *_: None)
    expected = build_two_racks()
    editor = meshlab.load().widget()
    editor.widget()
    form = editor._form

    def submit(choice, **values):
        form.picker.value = choice
        for key, value in values.items():
            form.inputs[key.replace("_", "-")].value = value
        (form.apply_button if values else form.remove_button).click()
        assert 'role="alert"' not in editor._message.value

    for name in ("solana", "ethereum", "worker-1", "worker-4", "worker-5"):
        submit(name)
    submit("cluster:", name="mine")
    submit("us-east-1", region="eu-central-1")
    submit("dc-1", name="fra", monthly_cost="400", uplinks="1Gbps")
    submit("new:site", name="ams", network="10.43.0.0/24", latency="5ms")
    submit("worker-2", name="eth-fra", monthly_cost="140")
    submit("worker-3", name="tron-fra", monthly_cost="260")
    submit("worker-6", name="tron-ams", monthly_cost="260", place="ams")
    submit("new:server", name="eth-ams", like="eth-fra")
    submit(
        "new:chain",
        name="hoodi",
        role="ethereum",
        chain_network="hoodi",
        machines="eth-fra, eth-ams",
        image=GETH,
    )
    submit("hoodi", storage="600GB")
    editor._save_button.click()
    editor._confirm_button.click()
    assert meshlab.load() == expected
    assert get_bill(meshlab.load()).equals(get_bill(expected))

    submit("new:server", name="sol", data_disk="15TB")
    submit(
        "new:chain",
        name="solana",
        role="solana",
        machines="sol",
        storage="2TB",
        extra_volumes="accounts=1TiB",
    )
    assert (editor.cluster["sol"].disks[1].size, editor.cluster["solana"].extra_volumes[0].size) == (
        15e12,
        2**40,
    )
    Widget.close_all()


def test_a_cluster_is_built_from_nothing():
    cluster = (
        meshlab.new_cluster("mine", region="eu-central-1", workers=0, instance_type="m6i.2xlarge")
        .add_site("fra", network="10.42.0.0/24", monthly_cost=400, uplinks=["1Gbps"], latency="1ms")
        .add_site("ams", like="fra", network="10.43.0.0/24", latency="4ms")
        .add_machine("eth-fra", site="fra", cores=8, memory="64GiB", monthly_cost=140, public_address=True)
        .add_machine("eth-ams", like="eth-fra", site="ams")
        .add_workload("hoodi", role="ethereum", chain_network="hoodi", machines=["eth-fra", "eth-ams"])
    )
    assert [machine.zone for machine in cluster.control_plane] == [f"eu-central-1{z}" for z in "abc"]
    assert cluster["fra--ams"].latency.quantile(0.5) == pytest.approx(0.004)
    assert cluster.fail("ams-uplink-1").workloads().loc["hoodi", ["state", "ready"]].tolist() == ["up", 1]
    assert get_bill(cluster).filter(like="rent of").sum() == 800


@pytest.mark.parametrize("by_table", [False, True])
def test_rent_replaces_the_estimate_of_colocation(by_table):
    if by_table:
        rented = HARDENED.with_inputs(prices=[{"item": "dc-1", "price": "900 USD/month"}])
    else:
        rented = HARDENED.update("dc-1", monthly_cost=900)
    before = get_bill(HARDENED)
    expected = before.sum() + 900 - before.filter(like="colocation").sum()
    assert get_bill(rented).sum() == pytest.approx(expected)


def test_a_derived_spec_keeps_only_true_comments_and_anchors(spec):
    spec.write_text(spec.read_text() + "# Ask the carrier before moving worker-3.\n")
    text = build_two_racks().save().read_text()
    assert not re.findall(r"(?i)solana|agave|us-east|use1-|one data centre|independent providers", text)
    assert "# a restarted pod unseals itself" in text and "before moving worker-3." in text


def test_a_machine_that_changes_its_chain_loses_the_old_comment_and_anchor():
    text = meshlab.load().update("solana", machines=["worker-4"]).save().read_text()
    assert "solana-worker" not in text and "a Solana RPC node" not in text and "&tron-worker" in text


def test_a_changed_value_loses_its_comment():
    text = meshlab.load().update("worker-1", cores=8).save().read_text()
    assert "32 threads" not in text and "# USD, an estimate" in text


def test_addresses_follow_the_network_of_their_site():
    cluster = HARDENED.update("dc-1", network="10.9.0.0/24").update("us-east-1", network="10.8.0.0/16")
    assert (cluster["worker-2"].address, cluster["master-2"].address) == ("10.9.0.12", "10.8.2.11")
    assert cluster["worker-2"].gaps and not cluster["master-2"].gaps


@pytest.mark.parametrize("median", ["5ms", 0.005, {"median": "5ms"}])
def test_a_new_median_keeps_the_spread(median):
    assert HARDENED.update(WAN, latency=median)[WAN].latency == Distribution.lognormal(0.005, 0.2)


def test_every_kind_of_duration_keeps_its_spread_unless_one_is_given():
    machine = HARDENED.add_machine("new", like="worker-2", boot="1m").update("new", repair="1h")["new"]
    assert machine.boot == Distribution.lognormal(60, 0.4)
    assert machine.reliability.repair == Distribution.lognormal(3600, 1.0)
    uniform = HARDENED.update(WAN, latency={"low": "2ms", "high": "6ms"}).update(WAN, latency="8ms")
    assert uniform[WAN].latency.b == pytest.approx(0.012)
    fixed = HARDENED.update(WAN, latency={"median": "5ms", "sigma": 0})
    assert fixed[WAN].latency.quantile(0.99) == pytest.approx(0.005)


def test_components_print_briefly_with_units():
    assert "storage=4 TiB" in repr(HARDENED["ethereum"])
    assert max(len(repr(component)) for component in HARDENED) < 240


def test_a_wrong_keyword_gives_one_line_that_leads_to_help():
    with pytest.raises(meshlab.InputError) as caught:
        HARDENED.update("worker-1", colour="red")
    (line,) = caught.value._render_traceback_()
    assert len(line) < 120 and "help(meshlab.Cluster.update)" in line
    assert {"chain_network", "monthly_cost"} <= set(
        re.findall(r"(\w+): \w", pydoc.getdoc(meshlab.Cluster.update))
    )


def add_chain(role, **fields):
    cluster = HARDENED.add_machine("new", like="worker-2", cores=8, monthly_cost=140)
    return cluster.add_workload("added", role=role, machines="new", **fields)


@pytest.mark.parametrize("role", ["ethereum", "tron"])
def test_a_new_chain_is_complete_and_fits_its_machine(role):
    cluster = add_chain(role)
    chain = cluster["added"]
    assumed = {gap.partition(":")[0] for gap in chain.gaps}
    assert assumed == {"image", "cores", "memory", "storage"}
    # The default consensus client has every known fork, so the spec leaves its image to that default.
    assert chain.consensus_image == ""
    assert get_deployment(chain).consensus_image == meshlab.reference()[role].consensus_image
    assert (chain.image, chain.cores) == (meshlab.reference()[role].image, 7)
    assert chain.memory >= 30 * 2**30 and chain.storage > 2e12
    assert cluster.chains().to_frame().loc["added", "usd_per_month"] > 0
    assert meshlab.load(cluster.save("added.yaml"))["added"] == chain


def test_a_new_chain_gets_no_value_that_the_tables_lack():
    chain = add_chain("solana", chain_network="devnet", cores=4)["added"]
    assert (chain.image, chain.storage, chain.cores) == ("", 0, 4)


@pytest.mark.parametrize("omitted", [{}, {"image": None}])
def test_default_images_are_checked_for_forks(omitted):
    cluster = add_chain("ethereum", chain_network="hoodi").update("added", consensus_image=None, **omitted)
    fork = {"chain": "ethereum", "network": "hoodi", "fork": "Later", "date": "2026-12-30"}
    cluster = cluster.update(cluster.name, forks=[fork | {"client": "lighthouse", "minimum": "99.0.0"}])
    blockers = list_blockers(cluster.topology, ["added"], date(2027, 1, 1))
    assert "chain-client-too-old" in {finding.rule for finding in blockers}


def test_a_chain_without_sizes_pays_for_the_machines_that_it_has_to_itself():
    sized, unsized = (
        cluster.chains().to_frame().loc["tron", "usd_per_month"]
        for cluster in (HARDENED, HARDENED.update("tron", cores=None, memory=None))
    )
    assert unsized == pytest.approx(sized)


def test_a_chain_without_sizes_has_an_unknown_cost():
    shared = HARDENED.update("ethereum", machines=["worker-3", "worker-6"])
    result = shared.update("tron", cores=None, memory=None).chains()
    assert result.to_frame().isna().loc["tron", "usd_per_month"]
    assert "`cores`" in " ".join(result.notes)


def test_rename_warns_of_price_and_growth_rows_with_the_old_name(tmp_path):
    prices = tmp_path / "prices.csv"
    prices.write_text("item,price,unit\nworker-2,100,USD/month\nworker-1,200,USD/month\n")
    growth = [{"workload": "db", "quantity": "growth", "value": 1, "unit": "GB/day"}]
    cluster = meshlab.starter().with_inputs(prices=prices, growth=growth)
    with pytest.warns(UserWarning, match=r"prices\.csv:3 \(worker-1\)") as caught:
        cluster.update("worker-1", name="rack-1")
    assert [warning.filename for warning in caught] == [__file__]
    with pytest.warns(UserWarning, match=r"\(db\)"):
        cluster.update("db", name="pg")


def test_rows_in_the_spec_follow_a_rename(tmp_path):
    cluster = meshlab.starter()
    renamed = meshlab.load(cluster.update("db", name="pg").save(tmp_path / "cluster.yaml"))
    before, after = ([dict(row)["workload"] for row in one.tables.growth] for one in (cluster, renamed))
    assert "db" in before and after == ["pg" if name == "db" else name for name in before]


def test_shared_keys_follow_a_rename():
    cluster = meshlab.load().update("us-east-1", region="ap-northeast-1")
    text = cluster.update("dc-1", name="tokyo", monthly_cost=900).save().read_text()
    assert "dc-1" not in text and text.count("site: tokyo") == 1
    assert "monthly-cost: 900\n" in text and "no single machine" in text


def test_a_shared_value_that_no_machine_keeps_is_replaced():
    cluster = meshlab.load()
    for worker in cluster.workers:
        cluster = cluster.update(worker, network_rate="25Gbps")
    text = cluster.save().read_text()
    assert "network-rate: 10Gbps" not in text and text.count("network-rate: 25Gbps") == 1


def test_comments_stay_until_they_are_false():
    cluster = meshlab.load().remove("solana", "worker-1", "worker-4").update("tron", name="trx")
    text = cluster.save().read_text()
    for comment in ("no single machine", "All workers share", "Each worker has", "Before a bring-up"):
        assert comment in text
    text = meshlab.load().remove("worker-6").save().read_text()
    assert "no single machine" not in text and "All workers share" in text


def get_problem(call, *arguments, **fields):
    with pytest.raises(meshlab.InputError) as caught:
        call(*arguments, **fields)
    (problem,) = caught.value.problems
    return problem


@pytest.mark.parametrize(
    ("name", "fields", "key"),
    [
        ("dc-1", {"rent": 3}, "monthly_cost"),
        ("worker-1", {"ram": "8GiB"}, "memory"),
        ("dc-1", {"regio": 3}, "region"),
    ],
)
def test_a_guessed_keyword_gets_one_suggestion(name, fields, key):
    assert key in get_problem(HARDENED.update, name, **fields).hint


@pytest.mark.parametrize(("name", "key"), [("worker-1", "disks"), ("solana", "extra_volumes")])
def test_the_example_of_a_mapping_works(name, key):
    hint = get_problem(HARDENED.update, name, **{key: ["4TB"]}).hint
    example = ast.literal_eval(hint[hint.index("{") :])
    assert getattr(HARDENED.update(name, **{key: [example]})[name], key)[0].name == example["name"]


def test_an_unlinked_site_gets_one_hint_that_works():
    cluster = meshlab.new_cluster("mine", region="eu-central-1", workers=0).add_site("fra")
    hint = get_problem(cluster.add_machine, "new", site="fra").hint
    a, b, latency = re.findall(r"'(.+?)'", hint)
    assert "new" in cluster.add_link(a, b, latency=latency).add_machine("new", site="fra")


def test_help_opens_with_a_short_signature():
    assert max(map(len, pydoc.plain(pydoc.render_doc(HARDENED.update)).splitlines()[:4])) < 160


def test_the_first_worker_ends_the_assumed_scheduling_on_the_control_plane() -> None:
    empty = meshlab.new_cluster("new", workers=0)
    cluster = empty.add_machine("worker-1", role="worker", cores=8, memory="32GiB")
    assert (empty.settings.allow_scheduling, cluster.settings.allow_scheduling) == (True, False)
    assert not [gap for part in cluster.components for gap in part.gaps if gap.startswith("allow-scheduling")]
