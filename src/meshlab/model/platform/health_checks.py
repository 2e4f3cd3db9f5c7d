"""Conditions on Kubernetes objects that must hold before maintenance takes a node down, written in CEL."""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import lru_cache
from typing import Any

_TOP_LEVEL_FIELDS = ("metadata", "spec", "status")
_NAMED_ERROR_PATTERN = re.compile(
    r"no such member in mapping: '[\w.-]{1,63}'|undeclared reference to '\w{1,63}'"
)


class ExpressionError(ValueError):
    """A CEL expression cannot be parsed or evaluated. The message contains no value of the object."""


@dataclass(frozen=True, kw_only=True)
class HealthCheck:
    """An expression that every selected object must satisfy.

    `model.spec.schemas.profiles.HealthCheckSpec` has the fields.
    """

    api_version: str
    kind: str
    expr: str
    namespace: str = ""
    name: str = ""
    selector: str = ""
    description: str = ""
    optional: bool = False

    def holds_for(self, item: Mapping[str, Any], last_node_transition: float = 0.0) -> bool:
        """Evaluate the expression for one object.

        `last_node_transition` is the Unix time at which any Node's Ready condition last changed.

        Raises
        ------
        ExpressionError
            A field is missing or has another type, or the result is not a boolean.

        Examples
        --------
        >>> check = HealthCheck(api_version="apps/v1", kind="Deployment", expr="status.readyReplicas >= 2")
        >>> check.holds_for({"status": {"readyReplicas": 1}})
        False
        """
        from celpy import celtypes
        from celpy.adapter import json_to_cel
        from celpy.evaluation import CELEvalError

        program = compile_expression(self.expr)
        try:
            root: Any = json_to_cel(dict(item))
            variables = {name: root.get(name, celtypes.MapType()) for name in _TOP_LEVEL_FIELDS}
            transition = celtypes.TimestampType(datetime.fromtimestamp(last_node_transition, UTC))
            result = program.evaluate({"object": root, "lastNodeTransition": transition, **variables})
        except (CELEvalError, ValueError, TypeError, RecursionError) as error:
            # The library's messages can quote the whole object.
            named = _NAMED_ERROR_PATTERN.search(str(error.args[0]) if error.args else "")
            reason = named[0].replace("no such member in mapping:", "no field") if named else ""
            raise ExpressionError(reason or "a value has the wrong type") from None
        if not isinstance(result, (bool, celtypes.BoolType)):
            raise ExpressionError("the result is not true or false")
        return bool(result)


@lru_cache(maxsize=256)
def compile_expression(text: str) -> Any:
    """Return the program for a CEL expression, or raise `ExpressionError`."""
    from celpy import Environment
    from celpy.celparser import CELParseError

    environment = Environment()
    try:
        return environment.program(environment.compile(text))
    except CELParseError as error:
        raise ExpressionError(f"invalid CEL expression near column {error.column}") from None
    except RecursionError:
        raise ExpressionError("the CEL expression is nested too deeply") from None
