"""Every released name, argument, command and flag is still accepted."""

from __future__ import annotations

import io
import json
import pickle
from dataclasses import replace
from itertools import takewhile
from pathlib import Path
from unittest.mock import Mock

import pytest
from api_surface import commands, parameters, resolve

from meshlab.commands.incidents.group import DEFAULT_COMMAND
from meshlab.live.target import Target
from meshlab.model.spec.load import data_file, parse, reference
from meshlab.parameters import Parameters
from meshlab.planning import cost
from meshlab.planning.report import STEPS, compute_answers
from meshlab.simulate import Fault

DATA = Path(__file__).parent / "data"
RELEASES = sorted(path.parent.name for path in DATA.glob("*/api.txt"))

# The two releases disagree about these positions, and the later one is kept. Listed in docs/compatibility.md.
CONFLICTS = {
    "b71deb8": {
        "meshlab.model:Disk": ["reordered"],
        "meshlab.model:Topology": ["reordered"],
        "meshlab:Topology": ["reordered"],
        "meshlab.planning.report:Answers": ["requires day", "reordered"],
        "meshlab.views.whatif_panel:WhatIfPanel.export": ["reordered"],
        # Only the name of the first parameter differs: see test_faults_accept_a_machine_by_keyword.
        "meshlab:Fault.pause": ["reordered"],
        "meshlab:Fault.restart": ["reordered"],
        "meshlab.simulate:Fault.pause": ["reordered"],
        "meshlab.simulate:Fault.restart": ["reordered"],
    }
}

pytestmark = pytest.mark.filterwarnings("ignore:meshlab.* is deprecated:DeprecationWarning")


def snapshot(release: str) -> dict[str, list[str]]:
    rows = (line.partition("\t") for line in (DATA / release / "api.txt").read_text().splitlines())
    return {name: accepted.split() for name, _, accepted in rows}


def breaks(old: list[str], new: list[str]) -> list[str]:
    """Return the reasons why a call that matched the old parameters may not match the new ones."""

    def positional(names: list[str]) -> list[str]:
        return [name.rstrip("=") for name in takewhile(lambda name: not name.startswith("*"), names)]

    kept = {name.rstrip("=") for name in new} | {"*"}
    found = [f"removed {name.rstrip('=')}" for name in old if name.rstrip("=") not in kept]
    found += [f"requires {name}" for name in new if name.isidentifier() and name not in old]
    before = positional(old)
    after = positional(new)
    if before != after[: len(before)] and not ("*args" in new and after == before[: len(after)]):
        found.append("reordered")
    return found


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("a b=", "a= b= c= * d=", []),
        ("a", "*args a=", []),
        ("a * b=", "a", ["removed b"]),
        ("a b=", "a b", ["requires b"]),
        ("a b=", "a c= b=", ["reordered"]),
        ("a b=", "a * b=", ["reordered"]),
    ],
)
def test_signature_comparison(old: str, new: str, expected: list[str]) -> None:
    assert breaks(old.split(), new.split()) == expected


@pytest.mark.parametrize("release", RELEASES)
def test_released_names_and_arguments(release: str) -> None:
    broken = {}
    for location, old in snapshot(release).items():
        if ":" in location:
            try:
                released_names = {name.rstrip("=") for name in old}
                reasons = breaks(old, parameters(resolve(location), released_names))
            except (ImportError, AttributeError) as error:
                reasons = [repr(error)]
            if reasons:
                broken[location] = reasons
    assert broken == CONFLICTS.get(release, {})


def test_released_commands_and_flags() -> None:
    current = dict(commands())
    # The group forwards its flags to the default command.
    current["meshlab incident"] += current[f"meshlab incident {DEFAULT_COMMAND}"]
    for release in RELEASES:
        for command, flags in snapshot(release).items():
            if ":" not in command:
                assert set(flags) <= set(current[command]), (release, command)


def test_with_file_overrides_rows() -> None:
    with pytest.warns(DeprecationWarning, match="overrides.with_file") as caught:
        updated = Parameters.defaults().with_file(path=data_file("parameters-embedded.csv"))
    assert updated == Parameters.embedded() != Parameters.defaults()
    assert caught[0].filename == __file__


@pytest.mark.parametrize("location", ["meshlab:import_design", "meshlab.model.exchange:import_design"])
def test_import_design_accepts_path(location: str, tmp_path: Path) -> None:
    path = tmp_path / "design.mmd"
    path.write_text("flowchart TD\n  a[master-1] --- b[worker-1]\n")
    imported = resolve(location)(path=path)
    assert [machine.name for machine in imported.topology.machines] == ["master-1", "worker-1"]
    assert imported.gaps


def test_elsewhere_lists_regions_other_than_the_priced_one() -> None:
    cluster = reference()
    assert cluster.sites[0].region == cost.PRICED_REGION
    assert cost.elsewhere(cluster) == ()
    moved = cluster.with_component(replace(cluster.sites[0], region="eu-west-1"))
    assert cost.elsewhere(moved) == ("eu-west-1",)


def test_answers_ticks_steps_times_per_design() -> None:
    cluster = parse(
        "{meshlab: v1, name: tiny, sites: [{name: dc, network: 10.40.0.0/24}],"
        " machines: [{name: cp, role: control-plane, site: dc, address: 10.40.0.11}]}"
    )
    tick = Mock()
    progress = Mock()
    compute_answers(cluster, samples=100, changed={"same": cluster}, tick=tick, progress=progress)
    assert tick.call_count == 2 * STEPS
    assert progress.called


def test_faults_accept_a_machine_by_keyword() -> None:
    assert Fault.pause(machine="master-1", at=1.0, lasts=2.0) == Fault.pause("master-1", 1.0, 2.0)
    assert Fault.restart(machine="master-1", at=1.0) == Fault.restart("master-1", 1.0)


def test_review_is_both_a_function_and_a_package() -> None:
    import meshlab.review

    cluster = reference()
    findings = meshlab.review.review(cluster)
    assert findings
    assert meshlab.review(cluster) == findings
    assert pickle.loads(pickle.dumps(meshlab.review))(cluster) == findings


def test_star_import_provides_old_names() -> None:
    names: dict[str, object] = {}
    exec("from meshlab.simulate import *", names)
    assert names["standing"] is names["compute_steady_state"]


def test_rule_imports_from_its_former_module() -> None:
    from meshlab.model.review.quorum import even_voters

    assert even_voters in resolve("meshlab.review:RULES")


def test_renamed_field_works_under_its_old_name() -> None:
    part = resolve("meshlab.model.exchange.stated:Part")(object, "worker-1", said={"cores": 4})
    assert part.said == part.fields == {"cores": 4}
    assert replace(part, said={"cores": 8}).fields == {"cores": 8}


def test_renamed_callback_field_calls_the_instance_value() -> None:
    messages: list[str] = []
    context = resolve("meshlab.provision.systems.context:Context")(Mock(), "hybrid", Mock(), Mock())
    context.within(say=messages.append).say("waiting")
    assert messages == ["waiting"]


def test_log_record_accepts_its_old_field_names() -> None:
    record = resolve("meshlab.incident.parse.parsers.interface:Said")("sealed", of="vault", took=2.0)
    assert (record.of, record.subject, record.duration_s) == ("vault", "vault", 2.0)
    assert record._replace(of="etcd").subject == "etcd"
    assert pickle.loads(pickle.dumps(record)) == record


def test_parser_that_overrides_line_is_still_called() -> None:
    class Notes(resolve("meshlab.incident.parse.parsers.interface:Family")):
        name = "notes"

        def line(self, text: str) -> object:
            return resolve("meshlab.incident.parse.parsers.interface:Said")(text, of="vault")

    (note,) = resolve("meshlab.incident.parse.records:Pieces")([Notes()]).read(io.BytesIO(b"sealed\n"))
    assert note.record.subject == "vault"


def test_patience_is_the_old_name_and_the_file_key_of_timeouts(tmp_path: Path) -> None:
    patience = resolve("meshlab.live.target:Patience")(poll=7.0)
    target = Target.for_loopback(tmp_path, patience=patience, aws_endpoint="http://127.0.0.1:1")
    assert target.patience == target.timeouts == patience
    assert replace(target, patience=replace(patience, poll=8.0)).timeouts.poll == 8.0
    target.save(tmp_path / "target.json")
    assert json.loads((tmp_path / "target.json").read_text())["patience"]["poll"] == 7.0
    assert Target.load(tmp_path / "target.json") == target


def test_rule_that_defines_look_is_still_called(monkeypatch: pytest.MonkeyPatch) -> None:
    finding = resolve("meshlab.review.interface:Finding")("custom", "warning", (), "message", "", "", "")

    class Standalone:
        def look(self, topology: object) -> list[object]:
            return [finding.on()]

    class Derived(Standalone, resolve("meshlab.review.interface:Rule")):
        pass

    monkeypatch.setattr("meshlab.review.table.RULES", (Standalone(), Derived()))
    assert resolve("meshlab.review.table:review")(reference()) == (finding, finding)
