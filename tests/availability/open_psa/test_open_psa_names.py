"""Tests for Open-PSA name resolution: scopes, paths, duplicate names and top gates."""

from __future__ import annotations

from pathlib import Path

import pytest
from small_models import EVENTS, A, B, answers, document, gate, refusal, tree, written

LOST = gate("lost", '<or><basic-event name="power"/><basic-event name="disk"/></or>')


def event(name: str, probability: float, role: str = "") -> str:
    role_attribute = f' role="{role}"' if role else ""
    return f'<define-basic-event name="{name}"{role_attribute}><float value="{probability}"/></define-basic-event>'


def machine(name: str, power: float, disk: float, role: str = "private") -> str:
    inside = LOST + event("power", power) + event("disk", disk)
    return f'<define-component name="{name}" role="{role}">{inside}</define-component>'


def test_machines_have_private_parts_of_the_same_name(tmp_path: Path) -> None:
    both = gate("top", '<and><gate name="left.lost"/><gate name="right.lost"/></and>')
    file = written(
        tmp_path, document(tree("mesh", both, machine("left", 0.02, 0.03), machine("right", 0.04, 0.05)))
    )
    assert answers(file)["top"] == pytest.approx((1 - 0.98 * 0.97) * (1 - 0.96 * 0.95))


def test_a_component_means_its_own_event_before_one_that_all_see(tmp_path: Path) -> None:
    """`disk` is local, `power` is public, and the other component's disk is referenced by its full path."""
    inside = gate("lost", '<and><event name="disk"/><event name="power"/><event name="mesh.b.disk"/></and>')
    first = f'<define-component name="a">{inside}{event("disk", 0.5, "private")}</define-component>'
    second = f'<define-component name="b" role="private">{event("disk", 0.25)}</define-component>'
    data = f"<model-data>{event('disk', 0.1)}{event('power', 0.2)}</model-data>"
    file = written(tmp_path, document(tree("mesh", first, second), data))
    assert answers(file) == {"lost": pytest.approx(0.5 * 0.2 * 0.25)}


def test_a_component_sees_what_the_one_around_it_has(tmp_path: Path) -> None:
    """The format allows this, although SCRAM does not."""
    lost = gate("lost", '<event name="disk"/>')
    inner = f'<define-component name="inner">{lost}</define-component>'
    outer = f'<define-component name="outer" role="private">{event("disk", 0.25)}{inner}</define-component>'
    file = written(tmp_path, document(tree("mesh", outer)))
    assert answers(file) == {"mesh.outer.inner.lost": pytest.approx(0.25)}


@pytest.mark.parametrize(
    ("parts", "message"),
    [
        ((event("a", 0.5),), "'a' is defined twice"),
        ((gate("a", B),), "'a' is defined twice"),
        (("<define-parameter name='q'><float value='0.1'/></define-parameter>",) * 2, "'q' is defined twice"),
        ((machine("x", 0.1, 0.1, "public"), machine("y", 0.1, 0.1, "public")), "'disk' is defined twice"),
        ((machine("x", 0.1, 0.1), machine("x", 0.1, 0.1)), "'t.x' is defined twice"),
        ((gate("g", '<basic-event name="nowhere.a"/>'),), "basic-event 'nowhere.a' is used but not defined"),
        ((machine("x", 0, 0, "secret"),), "invalid role='secret'"),
        ((gate("", A),), "<define-gate> has no name"),
    ],
)
def test_names_that_clash_or_lead_nowhere_are_refused(
    parts: tuple[str, ...], message: str, tmp_path: Path
) -> None:
    assert refusal(written(tmp_path, document(EVENTS, tree("t", gate("top", A), *parts))))[1] == message


def test_each_top_gate_of_each_tree_is_answered_or_the_one_that_is_named(tmp_path: Path) -> None:
    api = gate("api", f"<or>{A}{B}</or>")
    vault = gate("vault", f"<and>{A}{B}</and>")
    above = tree("above", gate("all", '<not><gate name="api"/></not>'))
    file = written(tmp_path, document(tree("below", api, vault), above, EVENTS))
    expected = {"api": pytest.approx(0.28), "vault": pytest.approx(0.02), "all": pytest.approx(0.72)}
    assert answers(file) == expected
    assert answers(file, top="vault") == {"vault": pytest.approx(0.02)}
    assert answers(file, top="below.vault") == {"vault": pytest.approx(0.02)}
    assert refusal(file, top="valt") == (0, "unknown gate 'valt'")
