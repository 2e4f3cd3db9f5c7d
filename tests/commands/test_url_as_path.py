"""A URL given where a file is expected is refused without repeating its credentials."""

from __future__ import annotations

import pytest

import meshlab as library
from meshlab.base.errors import MeshlabError

URL = "https://me:hunter2@127.0.0.1:1/input.yaml?token=hunter2"


@pytest.mark.parametrize(
    "command",
    [
        "show",
        "import",
        "triage",
        "simulate reference --scenario",
        "capacity reference --usage",
        "cost reference --prices",
    ],
)
def test_a_command_hides_the_credentials(meshlab, command):
    result = meshlab(*command.split(), URL)
    assert result.returncode == 2 and "Usage:" not in result.stderr
    assert "hunter2" not in result.stdout + result.stderr


@pytest.mark.parametrize("reader", ["load", "load_incident"])
def test_an_exception_hides_the_credentials(reader):
    with pytest.raises(MeshlabError) as raised:
        getattr(library, reader)(URL)
    assert "hunter2" not in str(raised.value)
