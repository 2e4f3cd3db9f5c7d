"""Import Cluster API templates: the cluster, its control plane, worker sets and machine templates.

The kinds follow siderolabs/cluster-api-control-plane-provider-talos 97b33e7,
cluster-api-bootstrap-provider-talos e21a01e (`api/v1alpha3`) and siderolabs/cluster-api-templates 39fe9d5.
Variables are substituted as in clusterctl, from template defaults and an `.env` file of the same name.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from meshlab.importers.configs.aws.machines import EBS_TYPES
from meshlab.importers.configs.document import Document, Keys, documents
from meshlab.importers.configs.normalize import name_of, range_of, version_of
from meshlab.importers.configs.places import place
from meshlab.importers.configs.talos.documents import Config
from meshlab.importers.configs.talos.nodes import Node, stated
from meshlab.importers.configs.talos.patches import Patches
from meshlab.importers.partial_spec import Part, Stated
from meshlab.model import components as c
from meshlab.model.errors import InputError
from meshlab.model.parsing import YAML, beyond, read_text
from meshlab.model.parsing.coercion import number
from meshlab.model.parsing.limits import told

_API = re.compile(r"^apiVersion:\s*[\"']?[\w.]*\bcluster\.x-k8s\.io/", re.MULTILINE)
_VARIABLE = re.compile(r"\$\{(\w+)(?::?[=-]([^{}]*))?\}")
_SET = re.compile(r"^\s*(?:export\s+)?(\w+)=(['\"]?)(.*?)\2\s*$", re.MULTILINE)
_CLOUDS = {
    "AWS": "aws",
    "GCP": "gce",
    "Azure": "azure",
    "Hetzner": "hcloud",
    "HCloud": "hcloud",
    "DO": "digitalocean",
    "OpenStack": "openstack",
    "OCI": "oci",
    "Scaleway": "scaleway",
    "Vultr": "vultr",
    "Linode": "linode",
    "Packet": "equinixmetal",
}
"""Cloud providers by kind prefix. All other providers are treated as on-premises."""
_TYPES = ("instanceType", "machineType", "vmSize", "type", "flavor", "shape")
_MOST = 10_000
_PASSED_OVER = (
    r"(.*\.)?(apiVersion|kind|metadata|namespace|clusterName|selector|generateType|status|\w+Ref)(\..*)?",
    r".*\.(infrastructureTemplate|sshKeys|sshKeyName|ami|cloudInit|iamInstanceProfile|tags|os|isPublic|id)(\..*)?",
)
_UNFILLED = " is filled in by another tool"
_ASIDE = re.compile(
    r"MachineHealthCheck|ClusterResourceSet|Secret|ConfigMap|Namespace|\w+(?:Identity|IdentityRef)"
)


class ClusterApi:
    """The importer for Cluster API templates."""

    name = "Cluster API templates (YAML)"

    def recognises(self, file: str, text: str) -> bool:
        """Return whether the text uses a Cluster API group."""
        return bool(_API.search(text))

    def read(self, text: str, file: str, said_as: Mapping[str, str]) -> Stated:
        """Return the template's machines. Raise `InputError` if it has neither a control plane nor workers."""
        text = _filled(text, file)
        unknown = tuple(dict.fromkeys(variable[1] for variable in _VARIABLE.finditer(text)))
        return _Template(documents(text, file), file, unknown).stated()


def _filled(text: str, file: str) -> str:
    """Substitute template variables, leaving undefined ones unchanged."""
    path = Path(file).with_suffix(".env")
    limits = YAML.raised()
    known: dict[str, str] = {}
    remaining_size = limits.size  # nested variables can expand exponentially

    def value(variable: re.Match[str]) -> str:
        nonlocal remaining_size
        replacement = known.get(variable[1], variable[0] if variable[2] is None else variable[2])
        remaining_size -= len(replacement)
        if remaining_size < 0:
            raise beyond(file, f"exceeds {told(limits.size)} after variable substitution", "size")
        return replacement

    for line in _SET.finditer(read_text(path, YAML)) if path.is_file() else ():
        known[line[1]] = _VARIABLE.sub(value, line[3])
    return _VARIABLE.sub(value, text)


class _Template:
    def __init__(self, found: list[Document], file: str, unknown: tuple[str, ...]) -> None:
        self.file = file
        self.found = found
        self.open = unknown
        self.patches = Patches(file)
        self.sites: dict[str, Part] = {}
        self.region, self.zones, self.provider = self._infrastructure()

    def stated(self) -> Stated:
        shared = Config(whole=True)
        for manifest in self._of("Cluster"):
            shared.name = shared.name or manifest.text("metadata", "name")
            for key, field_name in (("pods", "pods"), ("services", "services")):
                keys = ("spec", "clusterNetwork", key, "cidrBlocks")
                if ranges := [text for text in map(range_of, manifest.texts(*keys)) if text]:
                    shared.networks[field_name] = ranges[0]
                    shared.place(manifest, *keys, **{field_name: ranges})
        nodes = [node for manifest in self.found for node in self._set(shared, manifest)]
        if not nodes:
            raise InputError.single(
                self.file, "no control plane or workers found", "import the complete template", 1
            )
        for manifest in self.found:
            left = manifest.left(_PASSED_OVER) if not _ASIDE.fullmatch(manifest.kind) else ()
            shared.left_out += [line for line in left if not line.endswith(_UNFILLED)]
        if self.open:
            name = Path(self.file).name
            env_file = Path(self.file).with_suffix(".env").name
            shared.left_out.append(f"{name}: {', '.join(self.open)}: variables not set here or in {env_file}")
        return stated(shared, nodes, tuple(self.sites.values()))

    def _of(self, kind: str, name: str = "") -> Iterator[Document]:
        for manifest in self.found:
            if manifest.kind == kind and (not name or manifest.text("metadata", "name") == name):
                yield manifest

    def _infrastructure(self) -> tuple[str, tuple[str, ...], str]:
        """Return the region, the zones of its subnets and the provider."""
        for manifest in self.found:
            match = re.match(r"(\w+?)(?:Managed)?(?:Cluster|MachineTemplate)$", manifest.kind)
            if match and "infrastructure" in manifest.text("apiVersion"):
                region = (
                    manifest.text("spec", "region")
                    or manifest.text("spec", "location")
                    or manifest.text("spec", "facility")
                )
                subnets = ("spec", "network", "subnets")
                zones = (
                    manifest.text(*subnets, i, "availabilityZone") for i in range(manifest.count(*subnets))
                )
                known = tuple(zone for zone in dict.fromkeys(zones) if region and zone.startswith(region))
                return region, known, _CLOUDS.get(match[1], match[1].lower())
        return "", (), ""

    def _set(self, shared: Config, one: Document) -> Iterator[Node]:
        """Yield the machines of a control plane or worker set."""
        spec: tuple[str, ...]
        template: tuple[str, ...]
        if one.kind.endswith("ControlPlane"):
            role = "control-plane"
            spec = ("spec",)
            template = ("spec", "infrastructureTemplate")
            if not one.has(*template):
                template = ("spec", "machineTemplate", "infrastructureRef")
        elif one.kind in ("MachineDeployment", "MachinePool"):
            role = "worker"
            spec = ("spec", "template", "spec")
            template = (*spec, "infrastructureRef")
        else:
            return
        config = shared.copy()
        config.left_out = []
        config.role = role
        version = one.text(*spec, "version")
        if kubernetes := version_of(version.replace("vv", "v")):
            config.versions["kubernetes"] = kubernetes
            config.place(one, *spec, "version", kubernetes=version)
        for document, keys in self._bootstraps(one, spec):
            config = self._configured(config, document, keys)
        fields = self._made_of(one, template)
        where = one.at("metadata")
        name = name_of(one.text("metadata", "name")) or role
        replicas = one.text("spec", "replicas")
        count = int(replicas) if replicas.isdecimal() else 1
        gaps: tuple[str, ...] = ()
        if one.has("spec", "replicas") and not replicas.isdecimal():
            gaps = ("machines: the template does not set a replica count; assuming one",)
        if count > _MOST:
            raise InputError.single(
                self.file,
                f"more than {_MOST} machines in one set cannot be imported",
                "",
                one.line("spec", "replicas"),
            )
        for i in range(count):
            at = self._place(one.text(*spec, "failureDomain"), i, where)
            reason = "Cluster API generates machine names at creation"
            yield Node(config, where, "", f"{name}-{i + 1}", reason, doubts=gaps, said={**fields, **at})

    def _bootstraps(self, one: Document, spec: tuple[str, ...]) -> Iterator[tuple[Document, Keys]]:
        """Yield the locations of a set's Talos config: inline, or in a referenced template."""
        if one.kind == "TalosControlPlane":
            yield one, ("spec", "controlPlaneConfig", "controlplane")
        reference = (*spec, "bootstrap", "configRef")
        for other in self._of(one.text(*reference, "kind") or "-", one.text(*reference, "name")):
            yield other, ("spec", "template", "spec")

    def _configured(self, config: Config, document: Document, keys: Keys) -> Config:
        if version := version_of(document.text(*keys, "talosVersion")):
            config.versions.setdefault("talos", version)
            config.place(document, *keys, "talosVersion", talos=version)
        for key in ("configPatches", "strategicPatches"):
            for i in range(document.count(*keys, key)):
                at = (*keys, key, i)
                config = self.patches.written(config, document.value(*at), document.line(*at))
        return config

    def _made_of(self, one: Document, template: tuple[str, ...]) -> dict[str, Any]:
        """Return the machine fields from the infrastructure template."""
        fields: dict[str, Any] = {}
        for other in self._of(one.text(*template, "kind") or "-", one.text(*template, "name")):
            spec = ("spec", "template", "spec")
            kind = next(filter(None, (other.text(*spec, key) for key in _TYPES)), "")
            if kind and self.provider in _CLOUDS.values():
                fields["instance_type"] = kind
            size = other.text(*spec, "rootVolume", "size")
            if size.isdecimal() and self.provider == "aws":
                medium = EBS_TYPES.get(other.text(*spec, "rootVolume", "type"), "unknown")
                fields["disks"] = (c.Disk("root", int(size) * 2.0**30, medium, system=True),)
            # Proxmox and vSphere templates state sizes instead of a type.
            if cores := number(other.text(*spec, "numCores") or other.text(*spec, "numCPUs")):
                fields["cores"] = int(cores * (number(other.text(*spec, "numSockets")) or 1))
            if memory := number(other.text(*spec, "memoryMiB")):
                fields["memory"] = memory * 2.0**20
            if disk := number(
                other.text(*spec, "disks", "bootVolume", "sizeGb") or other.text(*spec, "diskGiB")
            ):
                fields["disks"] = (c.Disk("root", disk * 2.0**30, "unknown", system=True),)
        return fields

    def _place(self, zone: str, number: int, where: str) -> dict[str, str]:
        zone = zone or (self.zones[number % len(self.zones)] if self.zones else "")
        at, parts = place(self.region, zone, where, self.provider)
        self.sites |= {part.name: part for part in parts}
        return at
