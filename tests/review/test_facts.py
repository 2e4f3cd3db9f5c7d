"""Rows of versions, forks and prices expire, and users replace them with one file."""

from __future__ import annotations

import csv
import io
import json
import re
from dataclasses import replace
from datetime import UTC, date, datetime, timedelta
from pathlib import Path

import pytest

import meshlab
from meshlab.capacity.cost.price_notes import list_bill_notes
from meshlab.live.target import Target
from meshlab.model import InputError
from meshlab.model.data_files import read_bundled_csv
from meshlab.model.tables.expiry import LIFETIME_DAYS, list_facts, select_expired
from meshlab.model.tables.fork_readiness import assess_workloads
from meshlab.model.tables.forks import load_forks
from meshlab.model.tables.loading import load_prices
from meshlab.model.tables.validation import parse_checked
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.doctor.versions import check_facts
from meshlab.provision.notices import format_approval_notices
from meshlab.review.facts import check_facts_expired
from meshlab.review.tested_versions import list_untested
from meshlab.review.versions import check_kubernetes_talos_mismatch

REFERENCE = meshlab.reference()
LATE = date(2040, 1, 1)
"""A day on which every bundled row has expired."""
VERSIONS = "what,version,needs,lowest,highest,checked\n"


@pytest.fixture
def set_day(monkeypatch):
    def set_day(day):
        seconds = datetime(day.year, day.month, day.day, tzinfo=UTC).timestamp()
        monkeypatch.setenv("SOURCE_DATE_EPOCH", str(int(seconds)))

    return set_day


@pytest.fixture
def with_facts(tmp_path):
    def with_facts(text):
        (tmp_path / "facts.csv").write_text(text)
        return meshlab.load(REFERENCE.save(tmp_path / "cluster.yaml"))

    return with_facts


def list_expired(cluster, topic):
    return {fact.subject for fact in select_expired(list_facts(cluster)) if fact.topic == topic}


def list_rows_to_renew(cluster):
    (finding,) = check_facts_expired(cluster)
    return json.loads(finding.evidence.removeprefix("facts: "))


@pytest.mark.parametrize("name", ["versions.csv", "prices.csv"])
def test_every_bundled_row_has_a_date(name):
    rows = csv.DictReader(read_bundled_csv(name).splitlines())
    assert [row for row in rows if not parse_checked(row["checked"] or "")] == []


@pytest.mark.parametrize(("extra_days", "is_expired"), [(0, False), (1, True)])
def test_a_month_counts_from_its_last_day(with_facts, set_day, extra_days, is_expired):
    cluster = with_facts("item,price,unit,checked\ngp3,0.08,USD/GB-month,2030-02\n")
    set_day(date(2030, 2, 28) + timedelta(LIFETIME_DAYS["prices"] + extra_days))
    assert ("gp3" in list_expired(cluster, "prices")) == is_expired


def test_only_rows_that_the_cluster_uses_expire(set_day):
    set_day(LATE)
    cluster = REFERENCE.topology.without("solana")
    cluster = cluster.with_component(replace(cluster.workload("tron"), chain_network="private"))
    assert list_expired(cluster, "forks and releases") == {"ethereum"}
    assert list_expired(cluster, "tested versions") == {"talos", "kubernetes", "omni", "openbao"}
    assert list_expired(cluster, "prices") == {"m6i.xlarge", "gp3"}
    assert "Fusaka" not in {row.get("fork") for row in list_rows_to_renew(cluster)}


def test_renewing_the_listed_rows_in_one_file_ends_the_warning(with_facts, set_day):
    set_day(LATE)
    rows = [row | {"checked": str(LATE)} for row in list_rows_to_renew(REFERENCE)]
    text = io.StringIO()
    writer = csv.DictWriter(text, dict.fromkeys(column for row in rows for column in row))
    writer.writeheader()
    writer.writerows(rows)

    cluster = with_facts(text.getvalue())

    assert not list(check_facts_expired(cluster))
    assert check_facts(cluster).status == "pass"
    assert {row.fork for row in load_forks(cluster)} == {row.fork for row in load_forks(REFERENCE)}
    assert load_prices(cluster)["gp3"].mid == load_prices()["gp3"].mid


def test_the_listed_rows_can_be_pasted_into_the_spec(tmp_path, set_day):
    set_day(LATE)
    (finding,) = check_facts_expired(REFERENCE)
    spec = Path(REFERENCE.save(tmp_path / "cluster.yaml"))
    renewed = re.sub(r'"checked": "[^"]*"', f'"checked": "{LATE}"', finding.evidence)
    spec.write_text(f"{spec.read_text()}{renewed}\n")
    assert not list(check_facts_expired(meshlab.load(spec)))


def test_doctor_the_plan_and_the_answers_say_it_once(set_day):
    set_day(LATE)
    topology = REFERENCE.topology
    plan = plan_bringup(topology, Target.live(), fresh=True, compare_live=False)

    def count(lines):
        return sum("docs/facts.md" in line for line in lines)

    assert check_facts(topology).status == "unknown"
    assert count(format_approval_notices(plan, topology)) == 1
    assert count(format_approval_notices(replace(plan, purpose="destroy"), topology)) == 0
    assert count(list_bill_notes(topology)) == 1
    assert count(list_bill_notes(topology, load_prices())) == 0  # as if every price were live


@pytest.mark.long
def test_only_answers_about_a_chain_have_its_note(set_day):
    set_day(LATE)
    assert any("docs/facts.md" in note for note in REFERENCE.chains().notes)
    assert any("docs/facts.md" in note for note in REFERENCE.availability("tron").notes)
    assert not any("docs/facts.md" in note for note in REFERENCE.availability("etcd").notes)


@pytest.mark.long
def test_check_passes_a_change_that_is_the_first_to_use_an_expired_row(with_facts):
    base = with_facts("item,price,unit,checked\nm5.xlarge,0.192,USD/h,2020-01-01\n")
    changed = base.update("master-1", instance_type="m5.xlarge")
    assert "m5.xlarge" in list_expired(changed, "prices")
    assert changed.check(base).to_frame().loc["review", "passed"]


def test_version_rows_decide_answers(with_facts):
    rows = "talos,1.13,kubernetes,1.31,1.32,2027\nlatest,,client-go,v9.0.0,,2027\nmeshlab,,talos,1.10,1.12,2027\n"
    cluster = with_facts(VERSIONS + rows)
    assert [finding.severity for finding in check_kubernetes_talos_mismatch(cluster)] == ["error"]
    assert [item.software for item in list_untested(cluster)] == ["talos"]
    assert [str(item.latest) for _, item in assess_workloads(cluster) if item.client == "geth"] == ["9.0.0"]


def test_a_row_lets_a_newer_talos_plan(with_facts):
    rows = "meshlab,,talos,1.12,1.90,2027\ntalos,1.90,kubernetes,1.30,1.90,2027\n"
    topology = with_facts(VERSIONS + rows).update("versions", talos="v1.90.0").topology
    assert not list_untested(topology)
    assert plan_bringup(topology, Target.live(), fresh=True, compare_live=False).steps


def test_a_price_table_overrides_facts_and_needs_no_date(with_facts, tmp_path, set_day):
    set_day(LATE)
    (tmp_path / "prices.csv").write_text("item,price,unit,date\ngp3,0.07,USD/GB-month,last offer\n")
    cluster = with_facts("item,price,unit,checked\ngp3,0.09,USD/GB-month,2027\n")
    assert load_prices(cluster)["gp3"].mid == 0.07
    assert "gp3" not in list_expired(cluster, "prices")


def test_a_spec_saved_elsewhere_keeps_its_facts(with_facts, tmp_path):
    cluster = with_facts("item,price,unit,checked\ngp3,0.09,USD/GB-month,2027\n")
    (tmp_path / "other").mkdir()
    saved = meshlab.load(cluster.save(tmp_path / "other" / "cluster.yaml"))
    assert load_prices(saved)["gp3"].mid == 0.09


def test_the_manuals_example_replaces_a_row_of_each_kind(with_facts):
    manual = (Path(__file__).parents[2] / "docs" / "facts.md").read_text(encoding="utf-8")
    cluster = with_facts(re.search(r"```text\n(.*?)```", manual, re.DOTALL)[1])
    assert load_prices(cluster)["m6i.2xlarge"].origin
    assert all("facts.csv" in fact.row["source"] for fact in list_facts(cluster) if fact.subject == "tron")


def test_a_bad_cell_is_reported_under_the_header_that_the_file_has(with_facts):
    with pytest.raises(InputError, match=r"facts\.csv:2.*`price`"):
        load_prices(with_facts("item,price,unit,checked\ngp3,cheap,USD/GB-month,2026-12\n"))


@pytest.mark.parametrize(
    ("row", "word"),
    [
        ("latest,,geth,1.18.0,,", "`checked`"),
        ("latest,,geth,1.18.0,,soon", "soon"),
        ("latest,,geth,1.18.0,,2082-01-01", "future"),
        ("latest,,geth,1.18,,2027", "full version"),
        ("latest,,gethh,1.18.0,,2027", "gethh"),
        ("tales,1.15,kubernetes,1.33,1.38,2027", "tales"),
        ("talos,,kubernetes,1.33,1.38,2027", "`version`"),
        ("talos,1.16,kubernetes,1.35,1.4,2027", "spreadsheet"),
        ("meshlab,,talos,1.12,,2027", "`highest`"),
        (",,talos,1.12,,2027", "`what`"),
        ("latest,,client-go,1.18.0,,2027\nlatest,,geth,1.18.1,,2027", "repeats"),
    ],
)
def test_a_bad_row_is_reported_with_its_line(with_facts, row, word):
    with pytest.raises(InputError, match=rf"facts\.csv:{2 + row.count(chr(10))}.*{word}"):
        list_facts(with_facts(VERSIONS + row))
