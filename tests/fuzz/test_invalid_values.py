"""Tests that each kind of invalid value is rejected or flagged wherever it can occur."""

from __future__ import annotations

import copy
import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from mutators import iter_slots
from ruamel.yaml import YAML
from seed_documents import SCENARIO, SMALL_SPEC, TARGET

from meshlab.live.target import Target
from meshlab.model import InputError, Topology
from meshlab.model.spec import parse, reference
from meshlab.review import review
from meshlab.simulate.scenario.file import load_scenario

QUANTITY = re.compile(r"\d[\d.]*\s*(?:ms|s|m|h|GiB|Gbps|%|/y)")
FREE_TEXT_KEYS = {"reason", "source", "image"}


def parse_tree(text: str) -> Any:
    return YAML(typ="safe", pure=True).load(text)


def generate_variants(text: str, matches: Any, replace: Any) -> Iterator[tuple[str, str]]:
    """For each matching value, yield its location and the document with that value replaced."""
    valid = parse_tree(text)
    for number, (container, key) in enumerate(iter_slots(valid)):
        if key not in FREE_TEXT_KEYS and matches(key, container[key]):
            mutated = copy.deepcopy(valid)
            target, target_key = list(iter_slots(mutated))[number]
            target[target_key] = replace(target[target_key])
            yield f"{key}: {container[key]!r}", json.dumps(mutated)


def is_quantity(_: object, value: object) -> bool:
    return isinstance(value, str) and QUANTITY.fullmatch(value) is not None


SPECS = {
    "negative": (is_quantity, lambda value: f"-{value}"),
    "beyond reason": (is_quantity, lambda value: re.sub(r"^[\d.]+", "1e60", value)),
    "of another dimension": (is_quantity, lambda value: "3GiB" if "iB" not in value else "3ms"),
    "no number": (is_quantity, lambda value: "nan"),
    "a name twice": (
        lambda key, value: key == "name" and value not in ("etcd", "small", "xvda", "xvdb"),
        lambda _: "etcd",
    ),
    "a disk's name twice": (lambda _, value: value == "xvdb", lambda _: "xvda"),
    "a reference to nothing": (
        lambda _, value: (
            value in ("zone-a", "zone-b", "cloud", "dc", "master-1", "worker-1", "etcd", "discovery")
        ),
        lambda _: "no-such-thing",
    ),
    "another word": (
        lambda key, _: key in ("role", "place", "medium", "engine", "technology", "hosted", "protocol"),
        lambda _: "banana",
    ),
    "an address of nobody": (lambda key, _: key == "address", lambda _: "300.1.1.1"),
    "a negative number": (lambda _, value: type(value) is int, lambda value: -value),
    "an unknown key": (
        lambda _, value: isinstance(value, dict) and "name" in value,
        lambda value: value | {"naem": 1},
    ),
}


@pytest.mark.parametrize("kind", SPECS)
def test_invalid_spec_is_rejected(kind: str) -> None:
    matches, replace = SPECS[kind]
    variants = list(generate_variants(SMALL_SPEC, matches, replace))
    assert variants
    accepted = []
    for location, text in variants:
        try:
            parse(text)
        except InputError as error:
            assert all(problem.line for problem in error.problems)
        else:
            accepted.append(location)
    assert not accepted


def test_review_flags_implausible_values() -> None:
    doubtful = {
        "link-loses-much": SMALL_SPEC.replace("loss: 0.1%", "loss: 60%"),
        "hardly-ever-up": SMALL_SPEC.replace("{mean: 4h, shape: 2}", "1000y"),
    }
    for rule, text in doubtful.items():
        assert rule in {finding.rule for finding in review(parse(text))}
        assert rule not in {finding.rule for finding in review(parse(SMALL_SPEC))}


SCENARIOS = {
    "a fault of nothing": ("fail: master-2", "fail: master-22"),
    "a fault before the start": ("at: 1m,", "at: -1m,"),
    "a fault after the end": ("at: 1m,", "at: 20m,"),
    "no time": ("for: 90s", "for: 0s"),
    "a share over one": ("loss: 2%", "loss: 200%"),
    "a path from a machine to itself": ("[us-east-1, dc-1]", "[dc-1, dc-1]"),
    "a delay of ages": ("latency: +50ms", "latency: 1e300s"),
    "sides without anybody": ("[[us-east-1a], [dc-1, us-east-1b]]", "[[], []]"),
    "one side": ("[[us-east-1a], [dc-1, us-east-1b]]", "[[us-east-1a]]"),
    "both sides the same": ("[[us-east-1a], [dc-1, us-east-1b]]", "[[dc-1], [dc-1]]"),
    "two faults at one time": ("restart: worker-1}", "restart: worker-1}\n  - {at: 9m, restart: worker-1}"),
    "a leader that does not vote": ("{etcd: master-1}", "{etcd: worker-1}"),
    "no end": ("horizon: 20m", "horizon: 1e9y"),
    "ten thousand restarts": (
        "  - {at: 9m, restart: worker-1}",
        "\n".join(f"  - {{at: {i}ms, restart: worker-1}}" for i in range(300_000, 310_000)),
    ),
}


@pytest.mark.parametrize("kind", SCENARIOS)
def test_invalid_scenario_is_rejected(kind: str, tmp_path: Path, cluster: Topology) -> None:
    valid, invalid = SCENARIOS[kind]
    assert valid in SCENARIO
    file = tmp_path / "scenario.yaml"
    file.write_text(SCENARIO.replace(valid, invalid, 1), encoding="utf-8")
    with pytest.raises(InputError):
        load_scenario(file, cluster)


TARGETS: dict[str, dict[str, Any]] = {
    "a region that is a path": {"region": "../../x"},
    "an endpoint that runs": {"aws_endpoint": "javascript:alert(1)"},
    "a folder with a NUL": {"directory": "/tmp/\0x"},
    "a list for patience": {"patience": [1]},
    "patience that is none": {"patience": {"poll": -1}},
    "patience with what": {"patience": {"coffee": 1}},
    "a network that is none": {"dial_rules": [{"source": "10.0.0.0/40", "to": "127.0.0.0/8"}]},
    "a network without room": {"dial_rules": [{"source": "10.0.0.0/8", "to": "127.0.0.0/16"}]},
    "an unknown key": {"regoin": "us-east-1"},
    "no name": {"name": ""},
}


@pytest.mark.parametrize("kind", TARGETS)
def test_invalid_target_file_is_rejected(kind: str, tmp_path: Path) -> None:
    file = tmp_path / "target.json"
    file.write_text(json.dumps(json.loads(TARGET) | TARGETS[kind]), encoding="utf-8")
    with pytest.raises(InputError, match="not a target file"):
        Target.load(file)


def test_seed_documents_are_valid(tmp_path: Path, cluster: Topology) -> None:
    parse(SMALL_SPEC)
    for name, text in (("s.yaml", SCENARIO), ("t.json", TARGET)):
        (tmp_path / name).write_text(text, encoding="utf-8")
    load_scenario(tmp_path / "s.yaml", cluster)
    Target.load(tmp_path / "t.json")


@pytest.fixture(scope="module")
def cluster() -> Topology:
    return reference()
