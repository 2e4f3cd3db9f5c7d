"""Recognise files that cannot be imported, and suggest what to do with them."""

import re

from meshlab.importers.snapshot.files.documents import HELM_HINT

CLUSTER_HINT = "read the running cluster with `meshlab init --from-cluster` or `meshlab.connect()`"
_HELM_VALUES = (
    r"^(?:replicaCount|replicas|(?:full)?nameOverride|image|global|persistence|controllers?|ingress|appVersion):"
    r"|^ *resources:\s*\{?\s*(?:requests|limits):"
)
_UNSUPPORTED_FORMATS: tuple[tuple[str, str, str], ...] = (
    (r"^\ufeff?meshlab:", "a meshlab spec", "use it directly: `meshlab review FILE`"),
    (
        r'^current-context:|"current-context"\s*:|^kind: Config\s*$|^contexts:\s*[-\[]',
        "a kubeconfig",
        CLUSTER_HINT,
    ),
    (
        r"^contexts:\s*(?:\n|\{)",
        "a talosconfig",
        "read the running cluster with `meshlab import --live FILE`",
    ),
    (r"^trustdinfo:", "Talos' secrets", "secrets do not describe a cluster; keep the file private"),
    (_HELM_VALUES, "Helm values", HELM_HINT),
    (r"^(?:resources|bases):\s*[-\[]", "a kustomization", "import the output of `kubectl kustomize DIR`"),
    (r'"resultType"', "a Prometheus query result", "pass it to `meshlab capacity SPEC --usage FILE`"),
    (
        r"\A\s*(?:strict\s+)?(?:di)?graph\s*\w*\s*\{",
        "a Graphviz diagram",
        "convert it to a Mermaid flowchart",
    ),
    (
        r"\A\s*<(?!!--|(?:p|div|h\d|img|a|center|picture|br|details|table)\b)",
        "XML",
        "convert it to a Mermaid flowchart",
    ),
    (r"\A\s*[{\[]", "JSON in an unknown format", ""),
)
_DIAGRAM_START_PATTERN = re.compile(
    r"^[ \t>]*(?:```+|~~~+)|^\s*(?:flowchart|graph|\w+Diagram|architecture-beta|C4\w+)\b(?!\s*\w*\s*\{)"
    r"|^\s*@startuml\b",
    re.MULTILINE,
)
_MERMAID_FENCE_PATTERN = re.compile(r"^[ \t>]*(?:```+|~~~+).*mermaid", re.MULTILINE)
_YAML_MAPPING_START_PATTERN = re.compile(r"\A(?:\s*(?:#.*|---.*|%YAML.*)?\n)*[\w.\"'-]+:(?:\s|$)")


def guess_format(text: str) -> tuple[str, str]:
    """Return a description of the format and a hint. Both are empty for a diagram or prose."""
    if _DIAGRAM_START_PATTERN.search(text):
        return "", ""
    for pattern, description, hint in _UNSUPPORTED_FORMATS:
        if re.search(pattern, text, re.MULTILINE):
            return description, hint
    return ("YAML in an unknown format", "") if _YAML_MAPPING_START_PATTERN.match(text) else ("", "")


def is_helm_values(file: str, text: str) -> bool:
    """Return whether a file is named like Helm values. Their keys can resemble those of any other format."""
    name_match = re.search(r"(?:^|[/\\._-])values(?:[._-][\w.-]*)?\.ya?ml$", file)
    return bool(name_match) and not re.search(r"^(?:apiVersion|machine|meshlab):", text, re.MULTILINE)


def is_documentation(file: str, text: str) -> bool:
    """Return whether a file is Markdown or Mermaid, even if it quotes a configuration."""
    return file.lower().endswith((".md", ".markdown", ".mmd")) or bool(_MERMAID_FENCE_PATTERN.search(text))


def is_spec(text: str) -> bool:
    """Return whether the text has the top-level key of a meshlab spec."""
    return bool(re.search(r"^\ufeff?meshlab:", text, re.MULTILINE))


def is_drawing(text: str) -> bool:
    """Return whether the text is or contains a diagram."""
    return bool(_DIAGRAM_START_PATTERN.search(text))
