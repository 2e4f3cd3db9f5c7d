"""Read and parse untrusted files (text, JSON, YAML, XML, CSV, archives) within configurable resource limits.

All commands read their input through this package. Start with `files` and `limits`.
"""

from __future__ import annotations

from meshlab.model.parsing.files import (
    STDIN,
    decode_text,
    iter_file_chunks,
    read_bytes,
    read_numbered_lines,
    read_text,
    suggest_path,
)
from meshlab.model.parsing.json_text import parse_json, parse_json_documents, read_json, read_json_lines
from meshlab.model.parsing.limits import (
    JSON_LIMITS,
    LIMITS_ENV_VAR,
    TEXT_LIMITS,
    XML_LIMITS,
    YAML_LIMITS,
    Limits,
    ParseTimer,
    make_limit_error,
)
from meshlab.model.parsing.xml_text import Element, parse_xml
from meshlab.model.parsing.yaml_text import (
    PlainScalar,
    YamlList,
    YamlMap,
    is_yaml_string,
    parse_yaml,
    parse_yaml_documents,
    strip_positions,
)

__all__ = [
    "JSON_LIMITS",
    "LIMITS_ENV_VAR",
    "STDIN",
    "TEXT_LIMITS",
    "XML_LIMITS",
    "YAML_LIMITS",
    "Element",
    "Limits",
    "ParseTimer",
    "PlainScalar",
    "YamlList",
    "YamlMap",
    "decode_text",
    "is_yaml_string",
    "iter_file_chunks",
    "make_limit_error",
    "parse_json",
    "parse_json_documents",
    "parse_xml",
    "parse_yaml",
    "parse_yaml_documents",
    "read_bytes",
    "read_json",
    "read_json_lines",
    "read_numbered_lines",
    "read_text",
    "strip_positions",
    "suggest_path",
]
