"""Show in ``help()`` and in completion which keywords a function's ``**`` parameter accepts. Calls do not change."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Sequence
from inspect import Parameter, Signature, cleandoc, get_annotations, signature
from typing import TYPE_CHECKING, Any, cast

if TYPE_CHECKING:
    from pydantic import BaseModel

_KIND_TITLES = {
    "component": "any component",
    "application": "any workload",
    "workload": "Vault and the chains",
    "control plane": "the settings",
    "": "the cluster itself",
}


class _Omitted:
    def __repr__(self) -> str:
        return "..."


OMITTED = _Omitted()
"""The displayed default of such a keyword. None would be wrong, because it resets a spec key."""


_MAX_PRINTED_KEYWORDS = 50


class _BriefSignature(Signature):
    """A signature that prints without the added keywords. Completion still offers them."""

    def __str__(self) -> str:
        parameters = [parameter for parameter in self.parameters.values() if parameter.default is not OMITTED]
        return str(Signature(parameters, return_annotation=self.return_annotation))

    def format(self, **_options: Any) -> str:
        """Return the text for ``help()``."""
        return str(self)


def accepts_keywords[Function: Callable[..., Any]](names: Iterable[str]) -> Callable[[Function], Function]:
    """Add keywords to the signature of a function whose last parameter is ``**``."""

    def decorate(function: Function) -> Function:
        current = signature(function)
        *named, variadic = current.parameters.values()
        added = [
            Parameter(name, Parameter.KEYWORD_ONLY, default=OMITTED)
            for name in dict.fromkeys(names)
            if name not in current.parameters
        ]
        cls = _BriefSignature if len(added) > _MAX_PRINTED_KEYWORDS else Signature
        vars(function)["__signature__"] = cls(
            [*named, *added, variadic], return_annotation=current.return_annotation
        )
        return function

    return decorate


def accepts_spec_keys[Function: Callable[..., Any]](
    *models: type[BaseModel], omit: Collection[str] = ()
) -> Callable[[Function], Function]:
    """Add the keys of spec sections to a function's signature, and to its docstring before ``Raises``."""

    def decorate(function: Function) -> Function:
        skipped = {"assumed", *omit, *signature(function).parameters}  # only meshlab writes `assumed`
        keys = sorted({key for model in models for key in model.model_fields} - skipped)
        section = f"Other Parameters\n----------------\n{_describe_keys(keys, models)}\n"
        function.__doc__ = cleandoc(function.__doc__ or "").replace("\nRaises\n", f"\n{section}\nRaises\n", 1)
        return accepts_keywords(keys)(function)

    return decorate


def _describe_keys(keys: Sequence[str], models: Sequence[type[BaseModel]]) -> str:
    if len(models) == 1:
        return "\n".join(f"{key}\n    {models[0].model_fields[key].description}" for key in keys)
    # A key is described once, under the class that declares it.
    owners = dict.fromkeys(owner for model in models for owner in reversed(model.__mro__))
    lines = []
    for owner in owners:
        if own_keys := [key for key in get_annotations(owner) if key in keys]:
            kind = re.sub(r"(?<=.)(?=[A-Z])", " ", owner.__name__.removesuffix("Spec")).lower()
            lines.append(f"Keys of {_KIND_TITLES.get(kind, f'the {kind}')}")
            fields = cast("type[BaseModel]", owner).model_fields
            lines += [f"    {key}: {fields[key].description}" for key in own_keys]
    return "\n".join(lines)
