"""Regenerate ``schemas.json.gz`` and ``protos.json.gz`` from the sources of one Kubernetes version.

Run ``python scripts/kubernetes_schemas.py KUBERNETES API APIMACHINERY VERSION``.
The first three arguments are the source directories of k8s.io/kubernetes, k8s.io/api and k8s.io/apimachinery.

The output holds the unmodified schemas and the protobuf field numbers of the groups that the emulator serves.
Kubernetes, like meshlab, is licensed under the Apache License 2.0.
"""

from __future__ import annotations

import argparse
import gzip
import json
import re
from pathlib import Path

TARGET = Path(__file__).resolve().parent.parent / "src/meshlab/emulate/kubernetes/objects"
# API path -> package directory in k8s.io/api.
GROUP_VERSIONS = {
    "api/v1": "core",
    "apis/apps/v1": "apps",
    "apis/authentication.k8s.io/v1": "authentication",
    "apis/authorization.k8s.io/v1": "authorization",
    "apis/autoscaling/v1": "autoscaling",
    "apis/batch/v1": "batch",
    "apis/coordination.k8s.io/v1": "coordination",
    "apis/discovery.k8s.io/v1": "discovery",
    "apis/events.k8s.io/v1": "events",
    "apis/networking.k8s.io/v1": "networking",
    "apis/policy/v1": "policy",
    "apis/rbac.authorization.k8s.io/v1": "rbac",
    "apis/scheduling.k8s.io/v1": "scheduling",
    "apis/storage.k8s.io/v1": "storage",
}
_APIMACHINERY_PACKAGES = ("pkg/apis/meta/v1", "pkg/api/resource", "pkg/runtime", "pkg/util/intstr")
_MESSAGE_PATTERN = re.compile(r"message (\w+) \{([^}]*)\}")
_FIELD_PATTERN = re.compile(
    r"(?P<rule>optional|repeated|)\s*(?P<type>map<\s*\w+\s*,\s*(?P<value>[\w.]+)\s*>|[\w.]+)\s+(?P<name>\w+)\s*=\s*(?P<number>\d+);"
)


def _compress_json(value: object) -> bytes:
    return gzip.compress(json.dumps(value, sort_keys=True, separators=(",", ":")).encode(), 9, mtime=0)


def extract_schemas(kubernetes: Path, version: str) -> bytes:
    """The OpenAPI schemas of all served group versions as gzipped JSON."""
    definitions: dict[str, object] = {}
    members: dict[str, list[str]] = {}
    for group_version in GROUP_VERSIONS:
        name = group_version.replace("/", "__") + "_openapi.json"
        document = json.loads((kubernetes / "api/openapi-spec/v3" / name).read_text())
        definitions |= document["components"]["schemas"]
        members[group_version] = sorted(document["components"]["schemas"])
    return _compress_json({"version": version, "members": members, "schemas": definitions})


def extract_messages(api: Path, machinery: Path) -> bytes:
    """Return the protobuf types as gzipped JSON: ``{message name: {field number: [name, type, rule]}}``."""
    files = [api / group / "v1/generated.proto" for group in GROUP_VERSIONS.values()]
    files += [machinery / part / "generated.proto" for part in _APIMACHINERY_PACKAGES]
    message_types: dict[str, dict[str, list[str]]] = {}
    for file in files:
        text = re.sub(r"//.*", "", file.read_text())
        package = re.search(r"package ([\w.]+);", text)
        assert package is not None, file
        for name, body in _MESSAGE_PATTERN.findall(text):
            fields = {}
            for match in _FIELD_PATTERN.finditer(body):
                kind = (match["value"] or match["type"]).removeprefix(".")
                if kind[0].isupper():
                    kind = f"{package[1]}.{kind}"
                if match["value"]:
                    rule = "map"
                elif match["rule"] == "repeated":
                    rule = "list"
                else:
                    rule = ""
                fields[match["number"]] = [match["name"], kind, rule]
            message_types[f"{package[1]}.{name}"] = fields
    return _compress_json(message_types)


def main() -> None:
    """Write both files."""
    parser = argparse.ArgumentParser(description=__doc__)
    for name in ("kubernetes", "api", "apimachinery"):
        parser.add_argument(name, type=Path, help=f"the source directory of k8s.io/{name}")
    parser.add_argument("version", help="the Kubernetes version of the sources")
    options = parser.parse_args()
    (TARGET / "schemas.json.gz").write_bytes(extract_schemas(options.kubernetes, options.version))
    (TARGET / "protos.json.gz").write_bytes(extract_messages(options.api, options.apimachinery))


if __name__ == "__main__":
    main()
