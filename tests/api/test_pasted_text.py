"""Text from a clipboard: passed instead of a file name, with invisible characters, or shown in a notebook."""

import json
from xml.etree import ElementTree

import pandas as pd
import pytest

import meshlab
from meshlab.api.result import Table
from meshlab.capacity.cost.price_notes import list_bill_notes
from meshlab.model.spec import data_file, parse
from meshlab.simulate.scenario.file import parse_scenario

SPEC = """\
meshlab: v1
name: lab
sites:
  - name: cloud
    region: us-east-1
machines:
  - name: cp-1
    role: control-plane
    site: cloud
    memory: 16 GiB
    source: a quote  # from the vendor
"""
LOADERS = {
    "load": lambda _, text: meshlab.load(text),
    "import_design": lambda _, text: meshlab.import_design(text),
    "load_snapshot": lambda _, text: meshlab.load_snapshot(text),
    "load_incident": lambda _, text: meshlab.load_incident(text),
    "incident_cluster": lambda _, text: meshlab.load_incident("slow-disk", text),
    "load_scenario": lambda cluster, text: meshlab.load_scenario(text, cluster),
    "diff": lambda _, text: meshlab.diff(text, text),
    "connect": lambda _, text: meshlab.connect(text),
    "target": lambda cluster, text: cluster.bind(text),
    "talosconfig": lambda cluster, text: cluster.bind(talos=text),
    "kubeconfig": lambda cluster, text: cluster.bind(kubernetes=text),
    "simulate": lambda cluster, text: cluster.simulate(text),
    "import_workloads": lambda cluster, text: cluster.import_workloads(text),
    "with_profiles": lambda cluster, text: cluster.with_profiles(text),
    "prices": lambda cluster, text: cluster.with_inputs(prices=text),
    "usage": lambda cluster, text: cluster.with_inputs(usage=text),
}


@pytest.mark.parametrize("loader", LOADERS)
def test_content_in_place_of_a_file_name_is_refused_and_not_quoted(loader):
    for text in ("token: hunter2\n", f"{SPEC * 30}token: hunter2", json.dumps({"token": "hunter2" * 60})):
        with pytest.raises(meshlab.MeshlabError, match=r"content|multi-line text") as raised:
            LOADERS[loader](meshlab.reference(), text)
        assert "hunter2" not in str(raised.value)


def test_an_overlong_file_name_is_an_input_error():
    with pytest.raises(meshlab.InputError):
        meshlab.load("x" * 300 + ".yaml")


@pytest.mark.parametrize("character", "\u00a0\u202f\u3000\u200b\u00ad\ufeff", ids=ascii)
@pytest.mark.parametrize(
    ("old", "new", "line"),
    [
        ("name: lab", "name:{} lab", 2),
        ("- name: cp-1", "- name{}: cp-1", 7),
        ("us-east-1", "us-east-1{}", 5),
        ("control-plane", "{}control-plane", 8),
        ("machines:", "{}\nmachines:", 6),
    ],
)
def test_an_invisible_character_is_named_with_its_position(character, old, new, line):
    text = SPEC.replace(old, new.format(character))
    with pytest.raises(meshlab.InputError) as raised:
        parse(text)
    [problem] = raised.value.problems
    assert problem.line == line and f"U+{ord(character):04X}" in problem.message
    assert text.split("\n")[line - 1][problem.column - 1] == character


def test_a_spec_indented_with_no_break_spaces_gets_a_short_error():
    with pytest.raises(meshlab.InputError, match="no-break space") as raised:
        parse(data_file("reference.yaml").read_text().replace("  ", "\u00a0 "))
    assert len(raised.value.problems) == 6


def test_harmless_invisible_characters_are_accepted_and_not_blamed():
    text = "\ufeff" + SPEC.replace("a q", "a\u00a0q").replace("the v", "the\u00a0v").replace(
        "6 G", "6\u00a0G"
    )
    assert parse(text).machine("cp-1").memory == 16 * 2**30
    with pytest.raises(meshlab.InputError) as raised:
        parse(text.replace("site: cloud", "site: clod"))
    assert [problem.line for problem in raised.value.problems] == [9]


def test_scenarios_and_profiles_name_invisible_characters(tmp_path):
    with pytest.raises(meshlab.InputError, match=r":2: no-break space"):
        parse_scenario("name: a\nhorizon:\u00a010m\nfaults: []\n", meshlab.reference())
    (tmp_path / "own.yaml").write_text("profiles:\n-\u00a0name: a\n", encoding="utf-8")
    with pytest.raises(meshlab.InputError, match=r":2: no-break space"):
        meshlab.reference().with_profiles(tmp_path / "own.yaml")


@pytest.mark.parametrize("text", ["`a` costs $5 or $a^b$", r"`a` \(b\)"])
def test_notebook_tables_show_text_literally(text):
    html = Table("title", pd.DataFrame({text: [text]}, index=[text]))._repr_html_()
    page = ElementTree.fromstring(f"<div>{html}</div>")
    assert [tag.text for tag in page.iter() if "mathjax_ignore" in tag.get("class", "")] == [text] * 3


def test_a_misspelt_lead_time_is_reported():
    rows = [{"item": item, "price": "2 weeks"} for item in ("lead-time-sever", "lead-time-vm")]
    notes = " ".join(list_bill_notes(meshlab.reference().with_inputs(prices=rows).topology))
    assert "lead-time-sever" in notes and "lead-time-vm" not in notes
