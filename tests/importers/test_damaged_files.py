"""Importers ignore or report values of the wrong type instead of crashing."""

from __future__ import annotations

import json
import random
from collections.abc import Iterator
from typing import Any

import pytest

from fakes import amber
from meshlab.importers.configs.cluster_api import ClusterApi
from meshlab.importers.configs.document import documents
from meshlab.importers.configs.kubectl import Kubectl
from meshlab.importers.configs.omni_template import OmniTemplate
from meshlab.importers.configs.talconfig import Talconfig
from meshlab.importers.configs.talos_config import TalosConfig
from meshlab.importers.configs.terraform import Terraform
from meshlab.importers.configs.topf import Topf
from meshlab.importers.interface import Importer
from meshlab.model import InputError
from support.cluster_templates import CLUSTER, TOPF

ODD = (None, -1, "x", "", [], {}, [1], ["a"], {"a": 1}, True, 1e30, [[]], "10.0.0.1/33", "https://[::1")


def parts_of(text: str) -> str:
    return json.dumps([document.data for document in documents(text, "f")])


FILES: dict[str, tuple[Importer, str]] = {
    "template": (OmniTemplate(), parts_of(amber.TEMPLATE)),
    "old form": (TalosConfig(), parts_of(amber.OLD_FORM)),
    "new form": (TalosConfig(), parts_of(amber.NEW_FORM)),
    "talconfig": (Talconfig(), parts_of(amber.TALCONFIG)),
    "state": (Terraform(), amber.shown(amber.state())),
    "running": (Kubectl(), amber.running()),
    "templates": (ClusterApi(), parts_of(CLUSTER)),
    "topf": (Topf(), parts_of(TOPF)),
}


def places(value: Any) -> Iterator[tuple[Any, Any]]:
    """Yield the container and key of every nested value."""
    for key in value if isinstance(value, dict) else range(len(value)) if isinstance(value, list) else ():
        yield value, key
        yield from places(value[key])


@pytest.mark.parametrize("name", FILES)
def test_no_value_of_another_kind_gives_a_traceback(name: str) -> None:
    importer, original = FILES[name]
    rng = random.Random(0)
    accepted = 0
    for _ in range(40):
        data = json.loads(original)
        for holder, key in rng.sample(list(places(data)), 2):
            holder[key] = rng.choice(ODD)
        text = "\n---\n".join(map(json.dumps, data)) if isinstance(data, list) else json.dumps(data)
        try:
            importer.read(text, name, {})
            accepted += 1
        except InputError as error:
            assert error.problems
    assert accepted > 20
