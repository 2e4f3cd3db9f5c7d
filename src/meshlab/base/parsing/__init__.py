"""Read and parse untrusted files (text, JSON, YAML, CSV, archives) within configurable resource limits.

All commands read their input through this package. Start with `files` and `limits`.
"""

from meshlab.base.parsing.files import (
    STDIN,
    decode_text,
    iter_file_chunks,
    read_bytes,
    read_text,
    suggest_path,
)
from meshlab.base.parsing.json_text import parse_json, parse_json_documents, read_json, read_json_lines
from meshlab.base.parsing.limits import (
    JSON_LIMITS,
    LIMITS_ENV_VAR,
    YAML_LIMITS,
    Limits,
    ParseTimer,
    make_limit_error,
)
from meshlab.base.parsing.yaml_text import (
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
    "YAML_LIMITS",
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
    "parse_yaml",
    "parse_yaml_documents",
    "read_bytes",
    "read_json",
    "read_json_lines",
    "read_text",
    "strip_positions",
    "suggest_path",
]
