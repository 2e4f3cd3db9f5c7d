"""Plain data as YAML that versions 1.1 and 1.2 read alike, written by libyaml."""

from __future__ import annotations

from functools import cache
from typing import Any

from meshlab.model.parsing import is_text

WIDTH = 1 << 20
"""Characters of a line: none is broken."""


def written(value: Any, *, style: str | None = None) -> str:
    """Gives one document in block style, keys in the order given; `style` is that of its scalars, such as ``"``."""
    import yaml

    how = {"default_flow_style": False, "sort_keys": False, "allow_unicode": True, "width": WIDTH}
    text = str(yaml.dump(value, Dumper=_dumper(), default_style=style, **how))
    return text.removesuffix("...\n") if text.endswith("\n...\n") else text


@cache
def _dumper() -> type[Any]:
    """libyaml's, which knows YAML 1.1: what 1.2 takes for more than a text (``1e5``) gets its quotes here."""
    from yaml import CSafeDumper

    dumper: Any = type("Dumper", (CSafeDumper,), {})

    def text(writer: Any, value: str) -> Any:
        quoted = writer.default_style or (None if is_text(value) else "'")
        return writer.represent_scalar("tag:yaml.org,2002:str", value, style=quoted)

    dumper.add_representer(str, text)
    return dumper  # type: ignore[no-any-return]
