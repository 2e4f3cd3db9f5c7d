"""Import Cluster API templates: the cluster, its control plane, worker sets and machine templates.

The kinds follow siderolabs/cluster-api-control-plane-provider-talos 97b33e7,
cluster-api-bootstrap-provider-talos e21a01e (`api/v1alpha3`) and siderolabs/cluster-api-templates 39fe9d5.
Variables are substituted as in clusterctl, from template defaults and an `.env` file of the same name.
"""

import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from meshlab.base.errors import InputError
from meshlab.base.parsing import YAML_LIMITS, make_limit_error, read_text
from meshlab.base.parsing.coercion import as_number
from meshlab.base.parsing.limits import format_size_limit
from meshlab.importers.configs.aws.machines import EBS_TYPES
from meshlab.importers.configs.document import Document, Keys, parse_documents
from meshlab.importers.configs.normalize import normalize_name, normalize_version
from meshlab.importers.configs.places import resolve_placement
from meshlab.importers.configs.talos.documents import TalosSettings, read_cidr
from meshlab.importers.configs.talos.nodes import ConfiguredNode, build_partial_spec
from meshlab.importers.configs.talos.patches import TalosPatchLoader
from meshlab.importers.partial_spec import PartialComponent, PartialSpec
from meshlab.model import components

_CLUSTER_API_VERSION_PATTERN = re.compile(r"^apiVersion:\s*[\"']?[\w.]*\bcluster\.x-k8s\.io/", re.MULTILINE)
_VARIABLE = re.compile(r"\$\{(\w+)(?::?[=-]([^{}]*))?\}")
_ENV_ASSIGNMENT = re.compile(r"^\s*(?:export\s+)?(\w+)=(['\"]?)(.*?)\2\s*$", re.MULTILINE)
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
_INSTANCE_TYPE_KEYS = ("instanceType", "machineType", "vmSize", "type", "flavor", "shape")
_MAX_REPLICAS = 10_000
_IGNORED_PATHS = (
    r"(.*\.)?(apiVersion|kind|metadata|namespace|clusterName|selector|generateType|status|\w+Ref)(\..*)?",
    r".*\.(infrastructureTemplate|sshKeys|sshKeyName|ami|cloudInit|iamInstanceProfile|tags|os|isPublic|id)(\..*)?",
)
_PLACEHOLDER_NOTE_SUFFIX = " is filled in by another tool"
_IGNORED_KINDS = re.compile(
    r"MachineHealthCheck|ClusterResourceSet|Secret|ConfigMap|Namespace|\w+(?:Identity|IdentityRef)"
)


class ClusterApi:
    """The importer for Cluster API templates."""

    name = "Cluster API templates (YAML)"

    def recognises(self, file: str, text: str) -> bool:
        """Return whether the text uses a Cluster API group."""
        return bool(_CLUSTER_API_VERSION_PATTERN.search(text))

    def read(self, text: str, file: str, element_kinds: Mapping[str, str]) -> PartialSpec:
        """Return the template's machines. Raise `InputError` if it has neither a control plane nor workers."""
        text = _substitute_variables(text, file)
        undefined_variables = tuple(dict.fromkeys(variable[1] for variable in _VARIABLE.finditer(text)))
        return _ClusterApiReader(parse_documents(text, file), file, undefined_variables).build_spec()


def _substitute_variables(text: str, file: str) -> str:
    """Substitute template variables, leaving undefined ones unchanged."""
    path = Path(file).with_suffix(".env")
    limits = YAML_LIMITS.with_env_overrides()
    variables: dict[str, str] = {}
    remaining_size = limits.size  # nested variables can expand exponentially

    def substitute(variable: re.Match[str]) -> str:
        nonlocal remaining_size
        replacement = variables.get(variable[1], variable[0] if variable[2] is None else variable[2])
        remaining_size -= len(replacement)
        if remaining_size < 0:
            raise make_limit_error(
                file, f"exceeds {format_size_limit(limits.size)} after variable substitution", "size"
            )
        return replacement

    for line in _ENV_ASSIGNMENT.finditer(read_text(path, YAML_LIMITS)) if path.is_file() else ():
        variables[line[1]] = _VARIABLE.sub(substitute, line[3])
    return _VARIABLE.sub(substitute, text)


class _ClusterApiReader:
    def __init__(self, manifests: list[Document], file: str, undefined_variables: tuple[str, ...]) -> None:
        self.file = file
        self.manifests = manifests
        self.undefined_variables = undefined_variables
        self.patches = TalosPatchLoader(file)
        self.sites: dict[str, PartialComponent] = {}
        self.region, self.zones, self.provider = self._read_infrastructure()

    def build_spec(self) -> PartialSpec:
        cluster_settings = TalosSettings(whole=True)
        for manifest in (manifest for manifest in self.manifests if manifest.kind == "Cluster"):
            cluster_settings.name = cluster_settings.name or manifest.text("metadata", "name")
            for key in ("pods", "services"):
                keys = ("spec", "clusterNetwork", key, "cidrBlocks")
                read_cidr(cluster_settings, manifest, key, *keys)
        nodes = [
            node for manifest in self.manifests for node in self._read_machine_set(cluster_settings, manifest)
        ]
        if not nodes:
            raise InputError.single(
                self.file, "no control plane or workers found", "import the complete template", 1
            )
        for manifest in self.manifests:
            if not _IGNORED_KINDS.fullmatch(manifest.kind):
                notes = manifest.describe_unread(_IGNORED_PATHS)
                cluster_settings.left_out += [
                    note for note in notes if not note.endswith(_PLACEHOLDER_NOTE_SUFFIX)
                ]
        if self.undefined_variables:
            name = Path(self.file).name
            env_file = Path(self.file).with_suffix(".env").name
            cluster_settings.left_out.append(
                f"{name}: {', '.join(self.undefined_variables)}: variables not set here or in {env_file}"
            )
        return build_partial_spec(cluster_settings, nodes, tuple(self.sites.values()))

    def _follow_reference(self, source: Document, *keys: str) -> Iterator[Document]:
        kind, name = source.text(*keys, "kind"), source.text(*keys, "name")
        for manifest in self.manifests:
            if kind and manifest.kind == kind and (not name or manifest.text("metadata", "name") == name):
                yield manifest

    def _read_infrastructure(self) -> tuple[str, tuple[str, ...], str]:
        """Return the region, the zones of its subnets and the provider."""
        for manifest in self.manifests:
            match = re.match(r"(\w+?)(?:Managed)?(?:Cluster|MachineTemplate)$", manifest.kind)
            if match and "infrastructure" in manifest.text("apiVersion"):
                regions = (manifest.text("spec", key) for key in ("region", "location", "facility"))
                region = next(filter(None, regions), "")
                subnets = ("spec", "network", "subnets")
                zones = (
                    manifest.text(*subnets, i, "availabilityZone") for i in range(manifest.count(*subnets))
                )
                region_zones = tuple(
                    zone for zone in dict.fromkeys(zones) if region and zone.startswith(region)
                )
                return region, region_zones, _CLOUDS.get(match[1], match[1].lower())
        return "", (), ""

    def _read_machine_set(
        self, cluster_settings: TalosSettings, manifest: Document
    ) -> Iterator[ConfiguredNode]:
        """Yield the machines of a control plane or worker set."""
        spec: tuple[str, ...]
        template: tuple[str, ...]
        if manifest.kind.endswith("ControlPlane"):
            role = "control-plane"
            spec = ("spec",)
            template = ("spec", "infrastructureTemplate")
            if not manifest.has(*template):
                template = ("spec", "machineTemplate", "infrastructureRef")
        elif manifest.kind in ("MachineDeployment", "MachinePool"):
            role = "worker"
            spec = ("spec", "template", "spec")
            template = (*spec, "infrastructureRef")
        else:
            return
        config = cluster_settings.copy_for_role(role)
        version = manifest.text(*spec, "version")
        if kubernetes := normalize_version(version.replace("vv", "v")):
            config.versions["kubernetes"] = kubernetes
            config.places["kubernetes"] = manifest.locate(*spec, "version")
        for document, keys in self._find_bootstrap_configs(manifest, spec):
            config = self._apply_bootstrap_config(config, document, keys)
        fields = self._read_hardware(manifest, template)
        where = manifest.locate("metadata")
        name = normalize_name(manifest.text("metadata", "name")) or role
        replicas = manifest.text("spec", "replicas")
        count = int(replicas) if replicas.isdecimal() else 1
        gaps: tuple[str, ...] = ()
        if manifest.has("spec", "replicas") and not replicas.isdecimal():
            gaps = ("machines: the template does not set a replica count; assuming one",)
        if count > _MAX_REPLICAS:
            message = f"more than {_MAX_REPLICAS} machines in one set cannot be imported"
            raise InputError.single(self.file, message, line=manifest.line("spec", "replicas"))
        for i in range(count):
            placement = self._assign_location(manifest.text(*spec, "failureDomain"), i, where)
            reason = "Cluster API generates machine names at creation"
            yield ConfiguredNode(
                config, where, "", f"{name}-{i + 1}", reason, gaps=gaps, extra_fields={**fields, **placement}
            )

    def _find_bootstrap_configs(
        self, manifest: Document, spec: tuple[str, ...]
    ) -> Iterator[tuple[Document, Keys]]:
        """Yield the locations of a set's Talos config: inline, or in a referenced template."""
        if manifest.kind == "TalosControlPlane":
            yield manifest, ("spec", "controlPlaneConfig", "controlplane")
        for referenced in self._follow_reference(manifest, *spec, "bootstrap", "configRef"):
            yield referenced, ("spec", "template", "spec")

    def _apply_bootstrap_config(self, config: TalosSettings, document: Document, keys: Keys) -> TalosSettings:
        if version := normalize_version(document.text(*keys, "talosVersion")):
            config.versions.setdefault("talos", version)
            config.places["talos"] = document.locate(*keys, "talosVersion")
        for key in ("configPatches", "strategicPatches"):
            for i in range(document.count(*keys, key)):
                patch_path = (*keys, key, i)
                config = self.patches.apply_inline(
                    config, document.value(*patch_path), document.line(*patch_path)
                )
        return config

    def _read_hardware(self, manifest: Document, template: tuple[str, ...]) -> dict[str, Any]:
        """Return the machine fields from the infrastructure template."""
        fields: dict[str, Any] = {}
        for referenced in self._follow_reference(manifest, *template):
            spec = ("spec", "template", "spec")
            kind = next(filter(None, (referenced.text(*spec, key) for key in _INSTANCE_TYPE_KEYS)), "")
            if kind and self.provider in _CLOUDS.values():
                fields["instance_type"] = kind
            size = referenced.text(*spec, "rootVolume", "size")
            if size.isdecimal() and self.provider == "aws":
                medium = EBS_TYPES.get(referenced.text(*spec, "rootVolume", "type"), "unknown")
                fields["disks"] = (components.Disk("root", int(size) * 2.0**30, medium, system=True),)
            # Proxmox and vSphere templates state sizes instead of a type.
            if cores := as_number(referenced.text(*spec, "numCores") or referenced.text(*spec, "numCPUs")):
                fields["cores"] = int(cores * (as_number(referenced.text(*spec, "numSockets")) or 1))
            if memory := as_number(referenced.text(*spec, "memoryMiB")):
                fields["memory"] = memory * 2.0**20
            if disk := as_number(
                referenced.text(*spec, "disks", "bootVolume", "sizeGb") or referenced.text(*spec, "diskGiB")
            ):
                fields["disks"] = (components.Disk("root", disk * 2.0**30, "unknown", system=True),)
        return fields

    def _assign_location(self, zone: str, machine_index: int, where: str) -> dict[str, str]:
        zone = zone or (self.zones[machine_index % len(self.zones)] if self.zones else "")
        placement, places = resolve_placement(self.region, zone, where, self.provider)
        self.sites |= {place.name: place for place in places}
        return placement
