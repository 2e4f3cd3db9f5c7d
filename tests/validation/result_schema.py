"""Check validation results against `result.schema.json`."""

from __future__ import annotations

import json
from functools import cache
from pathlib import Path
from typing import Any

SCHEMA = json.loads((Path(__file__).parent / "result.schema.json").read_text())


def validate_result(document: Any) -> None:
    """Raise if the document violates the schema. `jsonschema` is imported lazily because it takes seconds to load."""
    _load_validator().validate(document)


@cache
def _load_validator() -> Any:
    from jsonschema.validators import validator_for

    validator_class = validator_for(SCHEMA)
    validator_class.check_schema(SCHEMA)
    return validator_class(SCHEMA)
