"""A project keeps the work: what was saved gives the same answers in the next notebook and in every command."""

import json
from pathlib import Path

import pandas as pd
import pytest
from typer.testing import CliRunner

import meshlab
from meshlab.capacity.usage.limits import get_effective_limit, list_measurements
from meshlab.commands.cli import app
from meshlab.model.spec import data_file

DAY = "2027-01-03"


@pytest.fixture(autouse=True)
def spec(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("cluster.yaml").write_text(data_file("hardened.yaml").read_text())
    make_usage().to_csv("usage.csv")
    return tmp_path / "cluster.yaml"


def make_usage(end=DAY):
    """Tron's volume of 4,000 GB has 3,300 GB, and gains 10 GB a day."""
    columns = {"tron disk used (GB)": range(3000, 3301, 10), "tron disk capacity (GB)": 4000}
    return pd.DataFrame(columns, index=pd.date_range(end=end, periods=31, name="time"))


def list_volumes(cluster):
    return [
        (item.subject, round(item.trend.slope / 1e9), round(get_effective_limit(cluster, item) / 1e9))
        for item in list_measurements(cluster)
    ]


def list_files():
    return {file: file.read_bytes() for file in Path().rglob("*") if file.is_file()}


def test_a_notebook_in_a_subfolder_opens_and_saves_the_project(spec, monkeypatch):
    before = spec.read_text()
    Path("notebooks").mkdir()
    monkeypatch.chdir("notebooks")
    cluster = meshlab.load().with_inputs(usage="../usage.csv")
    monkeypatch.chdir(spec.parent)
    assert cluster.save().samefile(spec)
    assert spec.read_text() == before + "usage: [usage.csv]\n"


def test_there_is_no_default_file_outside_a_project(spec):
    spec.unlink()
    for call in (meshlab.load, meshlab.load("hardened").save, meshlab.starter().save):
        with pytest.raises(meshlab.InputError, match=r"cluster\.yaml"):
            call()


@pytest.mark.parametrize("file", [None, "cluster.yaml"])
def test_an_outside_change_is_not_overwritten(file):
    mine = meshlab.load().with_inputs(usage=make_usage())
    meshlab.load().update("worker-2", cores=32).save()
    before = list_files()
    with pytest.raises(meshlab.InputError, match="changed"):
        mine.save(file)
    assert list_files() == before
    assert meshlab.load(mine.save("mine.yaml")) == mine


@pytest.mark.parametrize("form", ["file", "frame", "selected"])
def test_measurements_are_saved_once_however_often_a_cell_runs(form):
    pd.concat([make_usage().assign(cluster="a"), (2 * make_usage()).assign(cluster="b")]).to_csv("all.csv")
    inputs = {
        "file": {"usage": "usage.csv"},
        "frame": {"usage": make_usage()},
        "selected": {"usage": "all.csv", "selector": 'cluster="a"'},
    }[form]
    meshlab.load().with_inputs(**inputs).save()
    before = list_files()
    meshlab.load().with_inputs(**inputs).save()
    assert list_files() == before
    Path("other").mkdir()
    assert list_volumes(meshlab.load(meshlab.load().save("other/copy.yaml"))) == [("tron", 10, 4000)]


def test_tables_keep_their_precedence():
    Path("prices.csv").write_text("item,price\nomni,100 USD/month\nworker-2,200 USD/month\n")
    Path("quote.csv").write_text("item,price\nworker-3,300 USD/month\nworker-5,1 USD/month\n")
    growth = pd.DataFrame([{"workload": "tron", "quantity": "growth", "mid": 50, "unit": "GB/day"}])
    cluster = (
        meshlab.load()
        .update("hardened", prices=[{"item": "omni", "price": "150 USD/month"}])
        .with_inputs(prices="quote.csv", growth=growth)
        .with_inputs(prices=[{"item": "worker-5", "price": "500 USD/month"}])
        .add_demand(at="2030-01-01", scale=2)
    )
    reopened = meshlab.load(cluster.save())
    bill = reopened.cost(samples=100).to_frame()["usd_per_month"]
    items = ["Omni subscription", "machine worker-2", "machine worker-3", "machine worker-5"]
    assert list(bill[items].round()) == [150, 200, 300, 500]
    assert reopened.demand == cluster.demand
    pd.testing.assert_frame_equal(reopened.chains(on=DAY).to_frame(), cluster.chains(on=DAY).to_frame())


def test_edits_after_a_measurement_survive_a_reload():
    meshlab.load().with_inputs(usage="usage.csv").update("tron", storage="7TB").save()
    assert list_volumes(meshlab.load()) == [("tron", 10, 7000)]
    for old, new in (("tron", "trx"), ("trx", "ledger")):
        meshlab.load().update(old, name=new).save()
        assert list_volumes(meshlab.load()) == [(new, 10, 7000)]
    meshlab.load().remove("ledger").save()
    assert list_volumes(meshlab.load()) == []


def test_a_newer_export_describes_the_current_design():
    meshlab.load().with_inputs(usage="usage.csv").update("tron", storage="7TB").save()
    make_usage(end="2027-01-04").to_csv("usage.csv")
    assert list_volumes(meshlab.load()) == [("tron", 10, 4000)]


def test_the_sample_stays_marked_until_own_usage_replaces_it():
    cluster = meshlab.load(meshlab.starter().save("starter.yaml"))
    assert {item.is_synthetic for item in cluster.inputs.measurements} == {True}
    own = make_usage().set_axis(["worker-1 disk used (GB)", "worker-1 disk capacity (GB)"], axis="columns")
    reopened = meshlab.load(cluster.with_inputs(usage=own).save())
    assert {item.is_synthetic for item in reopened.inputs.measurements} == {False}


def test_updating_the_key_reads_the_files():
    cluster = meshlab.load().update("hardened", usage="usage.csv")
    assert list_volumes(cluster) == [("tron", 10, 4000)]
    assert list_volumes(meshlab.load(cluster.update("hardened", usage=None).save())) == []


def test_a_missing_file_is_reported_at_its_line(spec):
    spec.write_text(spec.read_text() + "usage: [gone.csv]\n")
    with pytest.raises(meshlab.InputError) as caught:
        meshlab.load()
    assert caught.value.problems[0].line == len(spec.read_text().splitlines())


def test_commands_read_the_usage_of_the_spec():
    def forecast(*options):
        quick = ["--json", "--horizon", "6mo", "--samples", "200"]
        result = CliRunner().invoke(app, ["capacity", "cluster.yaml", "--on", DAY, *quick, *options])
        return {key: value for key, value in json.loads(result.stdout).items() if isinstance(value, list)}

    with_option = forecast("--usage", "usage.csv")
    assert forecast() != with_option
    meshlab.load().with_inputs(usage="usage.csv").save()
    assert forecast() == with_option
