"""Spec round trips, the published JSON Schema, and robustness against malformed input."""

from __future__ import annotations

import json
from copy import deepcopy
from dataclasses import replace
from functools import cache
from pathlib import Path
from typing import Any

import pytest
import yaml
from hypothesis import example, given, settings
from hypothesis import strategies as st
from ruamel.yaml import YAML

from meshlab.base.parsing import parse_yaml, strip_positions
from meshlab.model import InputError, Topology
from meshlab.model.spec import data_file, dump, load, parse, reference
from meshlab.model.spec.schemas.cluster import json_schema
from meshlab.model.spec.writing.block_layout import iter_block_lines
from support import needs

PROJECT = Path(__file__).parents[3]
REFERENCE = data_file("reference.yaml").read_text(encoding="utf-8")


def equal_except_origin(a: Topology, b: Topology) -> bool:
    return replace(a, origin="") == replace(b, origin="")


def test_reference_round_trips() -> None:
    cluster = reference()

    reloaded = parse(dump(cluster))

    assert reloaded.components == cluster.components
    assert equal_except_origin(reloaded, cluster)


def test_dump_is_stable() -> None:
    assert dump(parse(dump(reference()))) == dump(reference())


def test_round_trip_after_removing_components() -> None:
    cluster = reference().without("worker-3", "tron")

    assert equal_except_origin(parse(dump(cluster)), cluster)


OPTIONAL_SECTIONS = """
control-plane: {allow-scheduling: true, cert-sans: [k8s.example], advertised-subnets: [10.20.0.0/16]}
applications:
  - {name: gitea, machines: [worker-3], image: gitea/gitea:1.24, cores: 2, memory: 4GiB, storage: 50GB}
load-balancers:
  - {name: api, technology: vip, address: 10.20.1.5, targets: [master-1, master-2, master-3]}
left-out: ["design.md:5: 'nas' (Backup NAS): it is not known what it is"]
"""


def test_optional_settings_round_trip() -> None:
    text = REFERENCE.replace("  mtu: 1420\n", "  mtu: 1420\n  endpoint-filters: [0.0.0.0/0, '!10.0.0.0/8']\n")
    text = text.replace("place: datacentre", "place: cloud\n    provider: Hetzner\n    region: fsn1")
    text = text.replace("address: 10.40.0.12", "address: 10.40.0.12\n    other-addresses: [192.168.7.12]")
    text = text.replace("cni: flannel", "cni: flannel, etcd: 3.5.9").replace("loss: 0.05%", "routed: true")
    text = text.replace("  pods: 10.", "  time-servers: [10.20.1.2]\n  pods: 10.", 1)
    text = text.replace("seal: shamir", "seal: shamir, audit-devices: [file], grace-period: 30s")
    text = text.replace("engine: hashicorp", "engine: hashicorp, dead-server-after: 24h")
    text = text.replace("nat: true", "nat: true\n    sysctls: [vm.max_map_count=1000000]", 1)
    cluster = parse(text + OPTIONAL_SECTIONS)

    assert cluster.settings.allow_scheduling and cluster.left_out
    assert [e for _, e, k in cluster.graph.out_edges("api", keys=True) if k == "leads-to"] == [
        "master-1",
        "master-2",
        "master-3",
    ]
    assert equal_except_origin(parse(dump(cluster)), cluster)
    assert "gitea" not in cluster.without("worker-3")
    assert cluster.networks.time_servers and cluster.machine("worker-1").sysctls and cluster.versions.etcd
    assert cluster.raft_group("vault").dead_server_after == 86400
    assert cluster.workload("vault-server").grace_period == 30
    assert [link.name for link in cluster.links if link.routed] == ["us-east-1--dc-1"]


def test_endpoint_filter_must_be_cidr() -> None:
    text = REFERENCE.replace("  mtu: 1420\n", "  mtu: 1420\n  endpoint-filters: ['!here']\n")
    with pytest.raises(InputError, match="'!here' is not a valid CIDR"):
        parse(text)


def test_published_schema_is_up_to_date() -> None:
    published = json.loads((PROJECT / "docs" / "spec.schema.json").read_text(encoding="utf-8"))

    assert published == json_schema(), "run `python scripts/references.py`"


def schema_errors(text: str) -> list[str]:
    jsonschema = needs.package("jsonschema", "jsonschema")
    validator = jsonschema.Draft202012Validator(json_schema())
    return [error.message for error in validator.iter_errors(strip_positions(parse_yaml(text, "x")))]


def test_reference_matches_schema() -> None:
    assert schema_errors(REFERENCE) == []


@pytest.mark.parametrize(
    ("right", "wrong"),
    [("engine: etcd", "engine: consul"), ("  port", "  prot"), ("role: worker", "rule: worker")],
)
def test_schema_and_loader_reject_same_errors(right: str, wrong: str) -> None:
    text = REFERENCE.replace("  mtu: 1420\n", "  mtu: 1420\n  port: 51820\n").replace(right, wrong)

    assert schema_errors(text)
    with pytest.raises(InputError):
        parse(text)


def test_missing_file_suggests_similar_name(tmp_path: Path) -> None:
    (tmp_path / "cluster.yaml").write_text(REFERENCE, encoding="utf-8")

    with pytest.raises(InputError, match=r"did you mean .*cluster\.yaml"):
        load(tmp_path / "clustre.yaml")


def test_binary_file_is_rejected(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_bytes(b"\xff\xd8\xff\xe0")

    with pytest.raises(InputError, match=r"x\.yaml:1: not UTF-8 text: invalid byte 0xff"):
        load(tmp_path / "x.yaml")


LINES = REFERENCE.splitlines()
JUNK = st.one_of(
    st.none(), st.booleans(), st.integers(), st.floats(), st.text(max_size=8), st.just([]), st.just({})
)


@settings(max_examples=20, deadline=None)
@given(st.integers(0, len(LINES) - 1), st.sampled_from(["", "- ", "  ", "x: y", "name: 5", "*a", "}", ": :"]))
def test_mutated_lines_raise_only_input_error(line: int, text: str) -> None:
    changed = [*LINES[:line], text, *LINES[line + 1 :]]
    try:
        parse("\n".join(changed))
    except InputError as error:
        assert error.problems


@cache
def _load_reference_data() -> Any:
    return strip_positions(parse_yaml(REFERENCE, "x"))


@settings(max_examples=30, deadline=None)
@given(st.data())
def test_schema_recovery_handles_mutated_values(data: st.DataObject) -> None:
    from meshlab.model.spec.validation.repair import SchemaRecovery
    from meshlab.model.spec.validation.source_map import YamlSourceMap

    root: Any = deepcopy(_load_reference_data())
    for _ in range(data.draw(st.integers(1, 4))):
        node = root
        while True:
            keys = list(node) if isinstance(node, dict) else list(range(len(node)))
            if not keys:
                break
            key = data.draw(st.sampled_from(keys))
            child = node[key]
            if not isinstance(child, (dict, list)) or data.draw(st.booleans()):
                node[key] = data.draw(JUNK)
                break
            node = child

    repaired = SchemaRecovery(root, YamlSourceMap("x", {}))

    assert repaired.spec is not None or repaired.problems


SPECIAL_TOKENS = st.sampled_from(
    [*" :#-'\"\\\n.e1_x[&~\x85\ud7ff\ufeff", "0", "no", "null", "2026-01-02", "inf"]
)
TEXTS = st.lists(SPECIAL_TOKENS, max_size=5).map("".join) | st.text(max_size=5)


@example(":...", 0.0)
@example("and so on...", 0.0)
@given(TEXTS, st.floats(allow_nan=False) | st.integers() | st.booleans())
def test_scalars_round_trip_in_yaml_1_1_and_1_2(text: str, number: float) -> None:
    data = {"parts": [{"name": text, "size": number, "gaps": [f"size: {text}", text]}], "none": []}
    written = "\n".join(iter_block_lines(data, {"parts": text}))
    assert yaml.safe_load(written) == YAML(typ="safe", pure=True).load(written) == data


def test_removing_group_members_removes_its_edges() -> None:
    cluster = reference()
    assert any("workers" in (edge.source, edge.target) for edge in cluster.drawn)
    remaining = cluster.without("worker-1", "worker-2", "worker-3")
    assert all(edge.source in remaining and edge.target in remaining for edge in remaining.drawn)
