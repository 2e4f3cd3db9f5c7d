"""The user's prices, growth, requirements and parameters, and the bills and forecasts that use them."""

import pandas as pd
import pytest
from shop_cluster import GIB, analyse_capacity, days_left, shop

import meshlab
from meshlab.base.parsing import cells
from meshlab.model import InputError
from meshlab.simulate.parameters import Parameters
from meshlab.simulate.parameters.calibration.calibrate import apply_calibration, calibrate
from meshlab.simulate.parameters.calibration.scrape import Scrape

GROWTH = "workload,quantity,value,unit,date\ndb,size,0.28,TB,2026-03-21\ndb,growth,14,GB/week,\n"


def bill(cluster, **options):
    return cluster.cost(samples=100, **options).to_frame()["usd_per_month"]


def machines(**fields):
    return [machine | fields for machine in shop().to_dict()["machines"]]


@pytest.mark.parametrize(
    "data",
    [
        GROWTH.encode("utf-8-sig"),
        GROWTH.replace(",", "\t").encode(),
        GROWTH.replace(",", ";").replace(".", ",").replace("2026-03-21", "21.03.2026").encode(),
        ("Prévision, mars\n\n" + GROWTH.upper().replace(",", " , ") + "  \n,,,\n").encode(),
        GROWTH.replace("\n", "\r").encode(),
    ],
    ids=["bom", "tabs", "european", "typed", "cr"],
)
def test_adjacent_table_is_read_in_common_formats(tmp_path, data):
    (tmp_path / "growth.csv").write_bytes(data)
    cluster = meshlab.load(shop().save(tmp_path / "shop.yaml"))
    assert days_left(analyse_capacity(cluster))["db", "volume"] == pytest.approx(50)


@pytest.mark.parametrize(
    "row",
    [
        "web,sise,1,GB,",
        "web,size,1,GB/day,",
        "web,size,-1,GB,",
        "web,size,nan,GB,",
        "web,size,1,,",
        "db,size,1,GB,",
        "web,size,1,GB,03/04/2026",
        "web,size,1,5,GB,2026",
        'web,size,"1,GB,',
    ],
)
def test_a_bad_row_is_reported_by_line(tmp_path, row):
    (tmp_path / "g.csv").write_text(GROWTH + row)
    with pytest.raises(InputError) as error:
        shop().with_inputs(growth=tmp_path / "g.csv")
    assert [problem.line for problem in error.value.problems] == [4]


def test_an_ambiguous_number_is_refused():
    with pytest.raises(ValueError, match="ambiguous"):
        cells.parse_number_cell("1.234", decimal="")


def test_unused_rows_are_reported_by_line(tmp_path):
    (tmp_path / "g.csv").write_text(GROWTH + "webb,size,1,GB,")
    spec = shop().save(tmp_path / "shop.yaml")
    spec.write_text(spec.read_text() + "growth: g.csv\nprices:\n  - {item: wk-7, price: 1 USD/h}\n")
    cluster = meshlab.load(spec)
    notes = (*analyse_capacity(cluster).notes, *cluster.cost(samples=100).notes)
    places = [note.split(": ")[0] for note in notes if note.startswith(str(tmp_path))]
    assert places == [f"{tmp_path / 'g.csv'}:4", f"{spec}:{len(spec.read_text().splitlines())}"]


def test_a_row_replaces_the_bundled_parts_of_its_workload():
    rows = [{"workload": "solana", "quantity": "size", "value": "1 TB"}]
    assert (
        analyse_capacity(meshlab.reference(), growth=rows).to_frame()["used"]["worker-1", "disk space"]
        == 1e12
    )


def test_requirements_apply_to_applications():
    assert (
        analyse_capacity(requirements=[{"workload": "web", "quantity": "memory", "minimum": "20Gi"}]).fits
        is False
    )


def test_application_name_does_not_match_bundled_rows():
    cluster = shop(applications=[{"name": "tron", "memory": "1GiB", "storage": "1GB"}])
    assert list(days_left(analyse_capacity(cluster))) == [("etcd", "database quota")]


def test_a_memory_forecast_counts_every_pod():
    plain = meshlab.reference()
    pods = {"name": "indexer", "machines": ["worker-2"], "replicas": 2, "memory": "4GiB"}
    busy = meshlab.load(plain.to_dict() | {"applications": [pods]})
    before, after = (
        analyse_capacity(cluster).to_frame()["used"]["worker-2", "memory"] for cluster in (plain, busy)
    )
    assert after - before == 8 * GIB


def test_audit_log_without_volume_fills_raft_volume():
    dedicated = meshlab.reference()
    shared = dedicated.update("vault-server", audit_storage=0)
    long, short = (
        days_left(analyse_capacity(cluster))["vault-server", "volume"] for cluster in (dedicated, shared)
    )
    assert long > 50 * short


def test_calibration_uses_largest_etcd_database():
    metric = ("etcd_mvcc_db_total_size_in_bytes", frozenset())
    scrapes = [Scrape("metrics", 0, {metric: n * 1e9}, {}, f"cp-{n}") for n in (1, 2)]
    cluster = apply_calibration(shop(), calibrate(shop(), scrapes=scrapes))
    assert analyse_capacity(cluster).to_frame()["used"]["etcd", "database quota"] == 2e9


@pytest.mark.parametrize("price", ["12 USD/month", "$144 per year", "0.0164271 usd/hour", "€10/mo"])
def test_price_units_are_converted(price):
    prices = pd.DataFrame({"Item": ["NUC", "EUR"], "Price": [price, "1.2 USD"]})
    assert bill(shop(machines=machines(instance_type="nuc")), prices=prices).sum() == pytest.approx(72)


@pytest.mark.parametrize("price", ["12", "12 USD", "12 EUR/month", "12 USD/GB"])
def test_a_price_that_cannot_be_converted_is_refused(price):
    with pytest.raises(InputError):
        bill(shop(), prices=[{"item": "wk-1", "price": price}])


def test_small_machines_and_volumes_are_unpriced():
    items = shop().cost(samples=100).to_frame()
    assert items["usd_per_month"].isna().all()
    assert sorted(items["quantity"]) == [6, 400e9 / GIB]


def test_host_and_machine_prices_are_counted_once():
    assert bill(shop(machines=machines(host="pve"), hosts=[{"name": "pve", "monthly-cost": 90}])).sum() == 90
    rented = shop(machines=machines(monthly_cost=12))
    assert bill(rented).sum() == 72
    assert bill(rented, prices=[{"item": "wk-1", "price": "20 USD/month"}]).sum() == pytest.approx(80)


@pytest.mark.parametrize(("medium", "monthly"), [("gp2", 50), ("st1", 22.5), ("io1", 62.5)])
def test_every_ebs_type_is_billed(medium, monthly):
    disks = [{"name": "xvda", "size": "500GiB", "medium": medium, "system": True}]
    assert bill(meshlab.reference().update("master-1", disks=disks))[f"EBS {medium}"] == monthly


def test_parameter_names_and_units_are_checked(tmp_path):
    file = tmp_path / "own.csv"
    file.write_text("Name;Value;Unit\nEtcd.Start;constant 1,5;min\n")
    assert Parameters.defaults().with_file(file).value("etcd.start") == 90
    file.write_text(
        "name,value,unit\netcd.strat,1,s\nmachine.wk-9.boot,1,s\nmachine.wk-1.boot,1,s\netcd.start,1,GB"
    )
    with pytest.raises(InputError) as error:
        Parameters.defaults().with_file(file, shop())
    assert [problem.line for problem in error.value.problems] == [2, 3, 5]
