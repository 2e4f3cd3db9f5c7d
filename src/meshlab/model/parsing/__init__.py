"""Read and parse untrusted files (text, JSON, YAML, XML, CSV, archives) within configurable resource limits.

All commands read their input through this package. Start with `files` and `limits`.
"""

from __future__ import annotations

from meshlab.model.parsing.files import (
    STDIN,
    file_lines,
    file_parts,
    near_file,
    read_bytes,
    read_text,
    text_of,
)
from meshlab.model.parsing.json_text import json_lines, parse_json, parse_json_documents, read_json
from meshlab.model.parsing.limits import JSON, TEXT, VARIABLE, XML, YAML, Clock, Limits, beyond
from meshlab.model.parsing.xml_text import Element, parse_xml
from meshlab.model.parsing.yaml_text import List, Map, is_text, parse_yaml, parse_yaml_documents, plain

__all__ = [
    "JSON",
    "STDIN",
    "TEXT",
    "VARIABLE",
    "XML",
    "YAML",
    "Clock",
    "Element",
    "Limits",
    "List",
    "Map",
    "beyond",
    "file_lines",
    "file_parts",
    "is_text",
    "json_lines",
    "near_file",
    "parse_json",
    "parse_json_documents",
    "parse_xml",
    "parse_yaml",
    "parse_yaml_documents",
    "plain",
    "read_bytes",
    "read_json",
    "read_text",
    "text_of",
]
