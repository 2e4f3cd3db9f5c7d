"""Tests for Open-PSA name resolution: scopes, paths, duplicate names and top gates."""

from __future__ import annotations

from pathlib import Path

import pytest
from small_models import (
    EVENTS,
    A,
    B,
    document_xml,
    gate_xml,
    read_first_error,
    solve_files,
    tree_xml,
    write_model,
)

LOST = gate_xml("lost", '<or><basic-event name="power"/><basic-event name="disk"/></or>')


def event_xml(name: str, probability: float, role: str = "") -> str:
    role_attribute = f' role="{role}"' if role else ""
    return f'<define-basic-event name="{name}"{role_attribute}><float value="{probability}"/></define-basic-event>'


def machine_xml(name: str, power: float, disk: float, role: str = "private") -> str:
    inside = LOST + event_xml("power", power) + event_xml("disk", disk)
    return f'<define-component name="{name}" role="{role}">{inside}</define-component>'


def test_private_names_can_repeat_across_components(tmp_path: Path) -> None:
    both = gate_xml("top", '<and><gate name="left.lost"/><gate name="right.lost"/></and>')
    file = write_model(
        tmp_path,
        document_xml(
            tree_xml("mesh", both, machine_xml("left", 0.02, 0.03), machine_xml("right", 0.04, 0.05))
        ),
    )
    assert solve_files(file)["top"] == pytest.approx((1 - 0.98 * 0.97) * (1 - 0.96 * 0.95))


def test_local_name_shadows_public_name(tmp_path: Path) -> None:
    """`disk` is local, `power` is public, and the other component's disk is referenced by its full path."""
    inside = gate_xml(
        "lost", '<and><event name="disk"/><event name="power"/><event name="mesh.b.disk"/></and>'
    )
    first = f'<define-component name="a">{inside}{event_xml("disk", 0.5, "private")}</define-component>'
    second = f'<define-component name="b" role="private">{event_xml("disk", 0.25)}</define-component>'
    data = f"<model-data>{event_xml('disk', 0.1)}{event_xml('power', 0.2)}</model-data>"
    file = write_model(tmp_path, document_xml(tree_xml("mesh", first, second), data))
    assert solve_files(file) == {"lost": pytest.approx(0.5 * 0.2 * 0.25)}


def test_names_resolve_in_enclosing_scope(tmp_path: Path) -> None:
    """The format allows this, although SCRAM does not."""
    lost = gate_xml("lost", '<event name="disk"/>')
    inner = f'<define-component name="inner">{lost}</define-component>'
    outer = (
        f'<define-component name="outer" role="private">{event_xml("disk", 0.25)}{inner}</define-component>'
    )
    file = write_model(tmp_path, document_xml(tree_xml("mesh", outer)))
    assert solve_files(file) == {"mesh.outer.inner.lost": pytest.approx(0.25)}


@pytest.mark.parametrize(
    ("parts", "message"),
    [
        ((event_xml("a", 0.5),), "'a' is defined twice"),
        ((gate_xml("a", B),), "'a' is defined twice"),
        (("<define-parameter name='q'><float value='0.1'/></define-parameter>",) * 2, "'q' is defined twice"),
        (
            (machine_xml("x", 0.1, 0.1, "public"), machine_xml("y", 0.1, 0.1, "public")),
            "'disk' is defined twice",
        ),
        ((machine_xml("x", 0.1, 0.1), machine_xml("x", 0.1, 0.1)), "'t.x' is defined twice"),
        (
            (gate_xml("g", '<basic-event name="nowhere.a"/>'),),
            "basic-event 'nowhere.a' is used but not defined",
        ),
        ((machine_xml("x", 0, 0, "secret"),), "invalid role='secret'"),
        ((gate_xml("", A),), "<define-gate> has no name"),
    ],
)
def test_duplicate_and_undefined_names_are_rejected(
    parts: tuple[str, ...], message: str, tmp_path: Path
) -> None:
    assert (
        read_first_error(
            write_model(tmp_path, document_xml(EVENTS, tree_xml("t", gate_xml("top", A), *parts)))
        )[1]
        == message
    )


def test_top_gate_selection(tmp_path: Path) -> None:
    api = gate_xml("api", f"<or>{A}{B}</or>")
    vault = gate_xml("vault", f"<and>{A}{B}</and>")
    above = tree_xml("above", gate_xml("all", '<not><gate name="api"/></not>'))
    file = write_model(tmp_path, document_xml(tree_xml("below", api, vault), above, EVENTS))
    expected = {"api": pytest.approx(0.28), "vault": pytest.approx(0.02), "all": pytest.approx(0.72)}
    assert solve_files(file) == expected
    assert solve_files(file, top="vault") == {"vault": pytest.approx(0.02)}
    assert solve_files(file, top="below.vault") == {"vault": pytest.approx(0.02)}
    assert read_first_error(file, top="valt") == (0, "unknown gate 'valt'")
