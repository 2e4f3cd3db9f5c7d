"""Parse and serialize YAML that holds plain data. Tags and anchors are never written."""

import io
from contextlib import suppress
from typing import Any

from meshlab.base.errors import InputError
from meshlab.base.parsing import parse_yaml_documents, strip_positions
from meshlab.model.spec.plain_yaml import WIDTH, dump_portable_yaml


def dump(value: Any, *, like_go: bool = False) -> str:
    """Serialize a document in block style, preserving key order. `like_go` sorts keys and indents by four, as
    Go does.
    """
    return _dump_like_go(value) if like_go else dump_portable_yaml(value)


def _dump_like_go(value: Any) -> str:
    from ruamel.yaml import YAML
    from ruamel.yaml.representer import SafeRepresenter

    def represent_string(writer: Any, value: str) -> Any:
        """Double-quote Unicode line breaks, which ruamel would leave unescaped in single quotes."""
        has_breaks = any(char in value for char in "\x85\u2028\u2029")
        return writer.represent_scalar("tag:yaml.org,2002:str", value, style='"' if has_breaks else None)

    yaml: Any = YAML(typ="safe", pure=True)
    yaml.Representer = type("Representer", (SafeRepresenter,), {})
    yaml.Representer.add_representer(str, represent_string)
    yaml.default_flow_style = False
    yaml.sort_base_mapping_type_on_output = True
    yaml.indent(mapping=4, sequence=6, offset=4)
    yaml.width = WIDTH
    yaml.allow_unicode = True
    stream = io.StringIO()
    yaml.dump(value, stream)
    return stream.getvalue().removesuffix("...\n")


def dump_all(documents: list[Any], *, like_go: bool = False) -> str:
    """Write several documents, separated by ``---``."""
    return "---\n".join(dump(document, like_go=like_go) for document in documents)


def load_all(text: str) -> list[Any]:
    """Read every document of a text.

    Raises
    ------
    ValueError
        The text is not YAML; the message has the line and column but no content, which may be secret.
    """
    from ruamel.yaml import YAML
    from ruamel.yaml.constructor import DuplicateKeyError
    from ruamel.yaml.error import MarkedYAMLError, YAMLError

    with suppress(InputError):  # its messages quote the content
        return [strip_positions(document) for document in parse_yaml_documents(text, "")]
    yaml = YAML(typ="safe", pure=True)
    yaml.composer.warn_double_anchors = False  # the warning quotes both lines
    try:
        return list(yaml.load_all(text))
    except MarkedYAMLError as error:
        mark = error.problem_mark or error.context_mark
        location = f"line {mark.line + 1}, column {mark.column + 1}: " if mark else ""
        duplicate_message = "duplicate key in a mapping" if isinstance(error, DuplicateKeyError) else None
        raise ValueError(f"{location}{duplicate_message or error.problem or 'not YAML'}") from None
    except YAMLError as error:
        raise ValueError(f"not YAML: {type(error).__name__}") from None


def load(text: str) -> Any:
    """Read a text that holds exactly one document (an empty text gives None)."""
    documents = load_all(text)
    if len(documents) > 1:
        raise ValueError(f"one YAML document expected, {len(documents)} found")
    return documents[0] if documents else None
