"""Importers ignore or report values of the wrong type instead of crashing."""

from __future__ import annotations

import json
import random
from collections.abc import Iterator
from typing import Any

import pytest

from fakes import amber
from meshlab.importers.configs.cluster_api import ClusterApi
from meshlab.importers.configs.document import parse_documents
from meshlab.importers.configs.kubectl import Kubectl
from meshlab.importers.configs.omni_template import OmniTemplate
from meshlab.importers.configs.talconfig import Talconfig
from meshlab.importers.configs.talos_config import TalosConfig
from meshlab.importers.configs.terraform import Terraform
from meshlab.importers.configs.topf import Topf
from meshlab.importers.interface import Importer
from meshlab.model import InputError
from support.cluster_templates import CLUSTER, TOPF

INVALID_VALUES = (
    None,
    -1,
    "x",
    "",
    [],
    {},
    [1],
    ["a"],
    {"a": 1},
    True,
    1e30,
    [[]],
    "10.0.0.1/33",
    "https://[::1",
)


def yaml_to_json(text: str) -> str:
    return json.dumps([document.data for document in parse_documents(text, "f")])


FILES: dict[str, tuple[Importer, str]] = {
    "template": (OmniTemplate(), yaml_to_json(amber.TEMPLATE)),
    "old form": (TalosConfig(), yaml_to_json(amber.SINGLE_DOCUMENT_CONFIG)),
    "new form": (TalosConfig(), yaml_to_json(amber.MULTI_DOCUMENT_CONFIG)),
    "talconfig": (Talconfig(), yaml_to_json(amber.TALCONFIG)),
    "state": (Terraform(), amber.render_terraform_state(amber.make_terraform_resources())),
    "running": (Kubectl(), amber.render_cluster_objects()),
    "templates": (ClusterApi(), yaml_to_json(CLUSTER)),
    "topf": (Topf(), yaml_to_json(TOPF)),
}


def iter_slots(value: Any) -> Iterator[tuple[Any, Any]]:
    """Yield the container and key of every nested value."""
    for key in value if isinstance(value, dict) else range(len(value)) if isinstance(value, list) else ():
        yield value, key
        yield from iter_slots(value[key])


@pytest.mark.parametrize("name", FILES)
def test_wrong_value_types_do_not_crash(name: str) -> None:
    importer, original = FILES[name]
    rng = random.Random(0)
    accepted = 0
    for _ in range(40):
        data = json.loads(original)
        for holder, key in rng.sample(list(iter_slots(data)), 2):
            holder[key] = rng.choice(INVALID_VALUES)
        text = "\n---\n".join(map(json.dumps, data)) if isinstance(data, list) else json.dumps(data)
        try:
            importer.read(text, name, {})
            accepted += 1
        except InputError as error:
            assert error.problems
    assert accepted > 20
