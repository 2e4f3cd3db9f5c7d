"""Import the machines of a Terraform or OpenTofu configuration by evaluating its ``.tf`` files.

A folder is one module (developer.hashicorp.com/terraform/language/files), so naming a file imports its whole
folder. Local modules are read too, as are registry modules that `terraform init` has fetched. Variable values
come from ``terraform.tfvars``, ``*.auto.tfvars`` and files that the user names.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path

from meshlab.base.errors import InputError
from meshlab.base.messages.sanitize import join_truncated
from meshlab.base.parsing import parse_json, read_text
from meshlab.base.parsing.coercion import as_mapping, as_mappings, as_string, dig
from meshlab.importers.configs.aws.resources import Resources
from meshlab.importers.configs.clouds import image_version
from meshlab.importers.configs.hcl.configuration import HclEvaluation, apply_override, evaluate_configuration
from meshlab.importers.configs.hcl.syntax import Attribute, Body, parse
from meshlab.importers.configs.terraform import import_resources
from meshlab.importers.partial_spec import PartialComponent, PartialSpec
from meshlab.model.components import Machine
from meshlab.model.spec.load import data_file

_AUTO_VAR_SUFFIXES = (".tfvars", ".tfvars.json")
VAR_FILE_SUFFIXES = (*_AUTO_VAR_SUFFIXES, ".tfvars.example", ".tfvars.sample")
_SOURCE_SUFFIXES = (".tf", ".tofu")
_TERRAFORM_BLOCK_PATTERN = re.compile(
    r'^(?:resource|data)[ \t]+"\w+"[ \t]+"[\w-]+"[ \t]*\{|^(?:module|variable|provider)[ \t]+"[\w-]+"[ \t]*\{',
    re.MULTILINE,
)
_RELEVANT_ATTRIBUTE = re.compile(
    r"(?:instance_type|availability_zone|subnet_id|private_ip|cidr_block|min_size|desired_capacity|vpc_zone_identifier"
    r"|vpc_security_group_ids|root_block_device|ebs_block_device|size|server_type|machine_type|location|region|zone"
    r"|network|initialization|ipconfig0|datacenter"
    r"|cpu|cores|memory|disks?|node_name|target_node|talos_version|kubernetes_version|all that it makes)\b"
)
"""Resource attributes that affect the design."""
_BUNDLED_MODULE = re.compile(r"(?:registry\.terraform\.io/)?terraform-aws-modules/(vpc|ec2-instance|elb)/aws")
"""Registry modules that have a simplified version in `data/terraform`."""
_MAX_LISTED = 3
_HINT = "import the output of `terraform show -json PLAN`, or add a file with the variable values"


@dataclass(frozen=True)
class TerraformSource:
    """The importer for ``.tf`` files. `values` lists additional variable files."""

    values: tuple[str, ...] = ()
    name = "a Terraform configuration (.tf)"

    def recognises(self, file: str, text: str) -> bool:
        """Return whether the file has a Terraform suffix or contains a Terraform block."""
        return file.endswith((*_SOURCE_SUFFIXES, *VAR_FILE_SUFFIXES)) or bool(
            _TERRAFORM_BLOCK_PATTERN.search(text)
        )

    def read(self, text: str, file: str, element_kinds: Mapping[str, str]) -> PartialSpec:
        """Import one text without its local modules. Raise `InputError` for invalid HCL or no supported machines."""
        return self._build_spec(None, parse(text, file), file)

    def read_folder(self, folder: Path) -> PartialSpec:
        """Import a folder. Raise `InputError` for an unreadable file, invalid HCL or no supported machines."""
        return self._build_spec(folder, None, str(folder))

    def evaluate(self, folder: Path | None, body: Body | None = None) -> HclEvaluation:
        """Evaluate a folder, or a parsed body if there is no folder."""
        body = _parse_module(folder) if folder else body or Body()
        variables: dict[str, Attribute] = dict(body.attributes)
        for path in (*(_find_auto_var_files(folder) if folder else ()), *map(Path, self.values)):
            variables |= _read_var_file(path)
        installed_modules = _find_installed_modules(folder) if folder else {}

        def load_module(parent_folder: str, source: str, names: str) -> tuple[str, Body] | None:
            is_local = folder and source.startswith(".")
            module_path = Path(parent_folder, source) if is_local else installed_modules.get(names)
            if module_path and module_path.is_dir():
                return str(module_path), _parse_module(module_path)
            bundled_match = _BUNDLED_MODULE.fullmatch(source)
            return ("", _load_bundled_module(bundled_match[1])) if bundled_match else None

        return evaluate_configuration(body, variables, str(folder or "."), load_module, folder)

    def _build_spec(self, folder: Path | None, body: Body | None, file: str) -> PartialSpec:
        try:
            evaluation = self.evaluate(folder, body)
            resources = Resources(tuple(evaluation.resources), evaluation.region)
            spec = import_resources(resources, Path(file).name)
        except RecursionError:
            message = "the chain of references between Terraform values is too long to resolve"
            raise InputError.single(file, message, _HINT) from None
        json_files = sorted(folder.glob("*.tf.json")) if folder else []
        json_notes = (f"{path.name} and its overrides were not imported" for path in json_files)
        missing_notes = tuple(
            f"{Path(file).name}: {entry}" for entry in (*_describe_unresolved(evaluation), *json_notes)
        )
        if not spec.find_all(Machine):
            skipped = "; ".join((*spec.left_out, *missing_notes)[:_MAX_LISTED])
            message = "the configuration creates no supported machines"
            raise InputError.single(file, f"{message} ({skipped})" if skipped else message, _HINT)
        evaluation.versions |= image_version(resources)
        gaps = (*spec.gaps, *_describe_assumed_zones(evaluation))
        gaps += tuple(
            f"{key}: {version} comes from a Terraform variable or image name; check that the nodes run it"
            for key, version in evaluation.versions.items()
            if key not in spec.versions
        )
        components = tuple(_mark_unknown_count(component, evaluation) for component in spec.components)
        return replace(
            spec,
            versions={**evaluation.versions, **spec.versions},
            components=components,
            left_out=(*spec.left_out, *missing_notes),
            gaps=gaps,
        )


def find_module_folder(path: str | Path) -> Path | None:
    """Return the Terraform module folder for a file or folder path, or None."""
    path = Path(path)
    if path.suffix in _SOURCE_SUFFIXES:
        return path.parent
    return path if path.is_dir() and any(_iter_source_files(path)) else None


def _iter_source_files(folder: Path) -> Iterator[Path]:
    """Yield a module's source files. As in OpenTofu, ``x.tofu`` replaces ``x.tf``."""
    for path in sorted(folder.iterdir()):
        if path.suffix in _SOURCE_SUFFIXES and not (
            path.suffix == ".tf" and path.with_suffix(".tofu").exists()
        ):
            yield path


def _find_auto_var_files(folder: Path) -> Iterator[Path]:
    """Return the variable files that Terraform loads automatically, in its order."""
    default_files = (folder / f"terraform{suffix}" for suffix in _AUTO_VAR_SUFFIXES)
    auto_files = sorted(path for suffix in _AUTO_VAR_SUFFIXES for path in folder.glob(f"*.auto{suffix}"))
    return (path for path in (*default_files, *auto_files) if path.is_file())


def _read_var_file(path: Path) -> Mapping[str, Attribute]:
    if path.suffix != ".json":
        return parse(read_text(path), str(path)).attributes
    data = as_mapping(
        parse_json(read_text(path), str(path), "expected one object of variable names and values")
    )
    return {name: Attribute(1, "", lambda _, value=value: value) for name, value in data.items()}  # type: ignore[misc]


def _find_installed_modules(folder: Path) -> dict[str, Path]:
    """Return the folders of the modules that `terraform init` installed, by module key."""
    manifest = folder / ".terraform/modules/modules.json"
    if not manifest.is_file():
        return {}
    data = parse_json(read_text(manifest), str(manifest), "regenerate it with `terraform init`")
    entries = (entry for entry in as_mappings(dig(data, "Modules")) if as_string(entry.get("Key")))
    return {entry["Key"]: folder / as_string(entry.get("Dir")) for entry in entries}


@cache
def _load_bundled_module(name: str) -> Body:
    """Load meshlab's simplified version of a popular registry module."""
    path = data_file(f"terraform/{name}.tf")
    return parse(read_text(path), str(path))


def _parse_module(folder: Path) -> Body:
    merged = Body()
    for path in sorted(_iter_source_files(folder), key=_is_override_file):
        for block in parse(read_text(path), str(path)).blocks:
            name = block.kind, block.labels
            overridden_blocks = (
                [b for b in merged.blocks if (b.kind, b.labels) == name] if _is_override_file(path) else []
            )
            if overridden_blocks and block.kind not in ("locals", "provider"):
                apply_override(overridden_blocks[0].body, block.body)
            else:
                merged.blocks.append(block)
    return merged


def _is_override_file(path: Path) -> bool:
    """See developer.hashicorp.com/terraform/language/files/override."""
    return f"_{path.stem}".endswith("_override")


def _describe_unresolved(evaluation: HclEvaluation) -> Iterator[str]:
    """Describe each unresolved value that affects the design, with a few of its uses."""
    for reason, places in evaluation.missing.items():
        relevant_uses = [place for place in places if _RELEVANT_ATTRIBUTE.match(place)]
        if not relevant_uses:
            continue
        if reason.startswith("module "):
            yield f"{reason} is not among the files, so its resources were not imported"
        else:
            yield f"{reason} cannot be resolved from the files: {join_truncated(relevant_uses, _MAX_LISTED)}"


def _describe_assumed_zones(evaluation: HclEvaluation) -> Iterable[str]:
    if evaluation.zone_prefix:
        message = "zone: the configuration looks up the available zones in AWS"
        yield f"{message}; assuming {evaluation.zone_prefix}a, b, c … in that order"


def _mark_unknown_count(component: PartialComponent, evaluation: HclEvaluation) -> PartialComponent:
    """Add a gap (a note about an assumed value) to a machine whose instance count could not be resolved."""
    address = component.location.partition(": ")[2]
    for block, reason in evaluation.unknown_counts.items():
        if component.kind is Machine and f"{address}.".startswith(f"{block}."):
            return component.with_gaps(
                f"machines: the count depends on {reason}, which cannot be resolved from the files; assuming one"
            )
    return component
