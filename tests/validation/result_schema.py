"""What a document of a validation must look like: `result.schema.json`."""

from __future__ import annotations

import json
from functools import cache
from pathlib import Path
from typing import Any

SCHEMA = json.loads((Path(__file__).parent / "result.schema.json").read_text())


def conforms(document: Any) -> None:
    """Raises what `jsonschema` finds wrong; importing it takes seconds, which only these tests should cost."""
    _validator().validate(document)


@cache
def _validator() -> Any:
    from jsonschema.validators import validator_for

    kind = validator_for(SCHEMA)
    kind.check_schema(SCHEMA)
    return kind(SCHEMA)
