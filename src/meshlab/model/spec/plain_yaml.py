"""Serialize data with libyaml so that YAML 1.1 and 1.2 parsers read the same values."""

from functools import cache
from typing import Any

from meshlab.base.parsing import PlainScalar, YamlList, YamlMap, is_yaml_string

WIDTH = 1 << 20
"""A line width large enough to disable wrapping."""


def dump_portable_yaml(value: Any, *, style: str | None = None) -> str:
    """Serialize one document in block style, preserving key order. `style` is the scalar style, such as ``"``.

    A `PlainScalar` is written as it was read.
    """
    import yaml

    options = {"default_flow_style": False, "sort_keys": False, "allow_unicode": True, "width": WIDTH}
    text = str(yaml.dump(value, Dumper=_build_dumper(), default_style=style, **options))
    return text.removesuffix("...\n") if text.endswith("\n...\n") else text


@cache
def _build_dumper() -> type[Any]:
    """Extend libyaml's YAML 1.1 dumper to quote strings that YAML 1.2 reads as another type, such as ``1e5``."""
    from yaml import CSafeDumper, ScalarNode

    dumper: Any = type("Dumper", (CSafeDumper,), {})

    def represent_string(writer: Any, value: str) -> Any:
        quote_style = writer.default_style or (None if is_yaml_string(value) else "'")
        return writer.represent_scalar("tag:yaml.org,2002:str", value, style=quote_style)

    def represent_plain_scalar(writer: Any, value: PlainScalar) -> Any:
        """Give the scalar the tag that its text implies, so that it is written without quotes."""
        return ScalarNode(writer.resolve(ScalarNode, str(value), (True, False)), str(value))

    dumper.add_representer(str, represent_string)
    dumper.add_representer(PlainScalar, represent_plain_scalar)
    dumper.add_representer(YamlMap, dumper.represent_dict)
    dumper.add_representer(YamlList, dumper.represent_list)
    dumper.ignore_aliases = lambda writer, value: True
    return dumper  # type: ignore[no-any-return]
