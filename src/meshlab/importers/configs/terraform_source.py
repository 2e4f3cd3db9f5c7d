"""Import the machines of a Terraform or OpenTofu configuration by evaluating its ``.tf`` files.

A folder is one module (developer.hashicorp.com/terraform/language/files), so naming a file imports its whole
folder. Local modules are read too, as are registry modules that `terraform init` has fetched. Variable values
come from ``terraform.tfvars``, ``*.auto.tfvars`` and files that the user names.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path

from meshlab.importers.configs.aws.machines import stated
from meshlab.importers.configs.aws.resources import Resources
from meshlab.importers.configs.clouds import elsewhere, image_version
from meshlab.importers.configs.hcl.configuration import Worked, overlay, worked_out
from meshlab.importers.configs.hcl.syntax import Attribute, Body, parse
from meshlab.importers.configs.talos.provider import with_talos
from meshlab.importers.partial_spec import Part, Stated, merge
from meshlab.model.components import Machine
from meshlab.model.errors import InputError
from meshlab.model.parsing import parse_json, read_text
from meshlab.model.parsing.coercion import mapping, mappings, text
from meshlab.model.spec.load import data_file

_AUTOMATIC = (".tfvars", ".tfvars.json")
VALUES = (*_AUTOMATIC, ".tfvars.example", ".tfvars.sample")
_SOURCES = (".tf", ".tofu")
_BLOCK = re.compile(
    r'^(?:resource|data)[ \t]+"\w+"[ \t]+"[\w-]+"[ \t]*\{|^(?:module|variable|provider)[ \t]+"[\w-]+"[ \t]*\{',
    re.MULTILINE,
)
_SAID = re.compile(
    r"(?:instance_type|availability_zone|subnet_id|private_ip|cidr_block|min_size|desired_capacity|vpc_zone_identifier"
    r"|vpc_security_group_ids|root_block_device|ebs_block_device|size|server_type|machine_type|location|region|zone"
    r"|network|initialization|ipconfig0|datacenter"
    r"|cpu|cores|memory|disks?|node_name|target_node|talos_version|kubernetes_version|all that it makes)\b"
)
"""Resource attributes that affect the design."""
_KNOWN = re.compile(r"(?:registry\.terraform\.io/)?terraform-aws-modules/(vpc|ec2-instance|elb)/aws")
"""Registry modules that have a simplified version in `data/terraform`."""
_FEW = 3
_HINT = "import the output of `terraform show -json PLAN`, or add a file with the variable values"


@dataclass(frozen=True)
class TerraformSource:
    """The importer for ``.tf`` files. `values` lists additional variable files."""

    values: tuple[str, ...] = ()
    name = "a Terraform configuration (.tf)"

    def recognises(self, file: str, text: str) -> bool:
        """Return whether the file has a Terraform suffix or contains a Terraform block."""
        return file.endswith((*_SOURCES, *VALUES)) or bool(_BLOCK.search(text))

    def read(self, text: str, file: str, said_as: Mapping[str, str]) -> Stated:
        """Import one text without its local modules. Raise `InputError` for invalid HCL or no supported machines."""
        return self._stated(None, parse(text, file), file)

    def folder(self, folder: Path) -> Stated:
        """Import a folder. Raise `InputError` for an unreadable file, invalid HCL or no supported machines."""
        return self._stated(folder, None, str(folder))

    def worked_out(self, folder: Path | None, body: Body | None = None) -> Worked:
        """Evaluate a folder, or a parsed body if there is no folder."""
        body = _module(folder) if folder else body or Body()
        variables: dict[str, Attribute] = dict(body.attributes)
        for path in (*(_given_by_itself(folder) if folder else ()), *map(Path, self.values)):
            variables |= _values(path)
        installed = _installed(folder) if folder else {}

        def load_module(around: str, source: str, names: str) -> tuple[str, Body] | None:
            module_path = Path(around, source) if folder and source.startswith(".") else installed.get(names)
            if module_path and module_path.is_dir():
                return str(module_path), _module(module_path)
            known = _KNOWN.fullmatch(source)
            return ("", _own(known[1])) if known else None

        return worked_out(body, variables, str(folder or "."), load_module, folder)

    def _stated(self, folder: Path | None, body: Body | None, file: str) -> Stated:
        try:
            evaluation = self.worked_out(folder, body)
            resources = Resources(tuple(evaluation.found), evaluation.region)
            spec = merge([stated(resources, Path(file).name), elsewhere(resources, Path(file).name)])
            spec = with_talos(spec, resources, Path(file).name)
        except RecursionError:
            message = "the chain of references between Terraform values is too long to resolve"
            raise InputError.single(file, message, _HINT) from None
        in_json = sorted(folder.glob("*.tf.json")) if folder else []
        unread = (f"{path.name} and its overrides were not imported" for path in in_json)
        missing = tuple(f"{Path(file).name}: {entry}" for entry in (*_missing(evaluation), *unread))
        if not spec.of(Machine):
            skipped = "; ".join((*spec.left_out, *missing)[:_FEW])
            raise InputError.single(
                file,
                f"the configuration creates no supported machines{f' ({skipped})' * bool(skipped)}",
                _HINT,
            )
        evaluation.versions |= image_version(resources)
        gaps = (*spec.doubts, *_zones(evaluation))
        gaps += tuple(
            f"{key}: {version} comes from a Terraform variable or image name; check that the nodes run it"
            for key, version in evaluation.versions.items()
            if key not in spec.versions
        )
        parts = tuple(_counted(part, evaluation) for part in spec.parts)
        return replace(
            spec,
            versions={**evaluation.versions, **spec.versions},
            parts=parts,
            left_out=(*spec.left_out, *missing),
            doubts=gaps,
        )


def configuration_at(path: str | Path) -> Path | None:
    """Return the Terraform module folder for a file or folder path, or None."""
    path = Path(path)
    if path.suffix in _SOURCES:
        return path.parent
    return path if path.is_dir() and any(_files(path)) else None


def _files(folder: Path) -> Iterator[Path]:
    """Yield a module's source files. As in OpenTofu, ``x.tofu`` replaces ``x.tf``."""
    for path in sorted(folder.iterdir()):
        if path.suffix in _SOURCES and not (path.suffix == ".tf" and path.with_suffix(".tofu").exists()):
            yield path


def _given_by_itself(folder: Path) -> Iterator[Path]:
    """Return the variable files that Terraform loads automatically, in its order."""
    first = (folder / f"terraform{ending}" for ending in _AUTOMATIC)
    others = sorted(path for ending in _AUTOMATIC for path in folder.glob(f"*.auto{ending}"))
    return (path for path in (*first, *others) if path.is_file())


def _values(path: Path) -> Mapping[str, Attribute]:
    if path.suffix != ".json":
        return parse(read_text(path), str(path)).attributes
    data = mapping(parse_json(read_text(path), str(path), "expected one object of variable names and values"))
    return {name: Attribute(1, "", lambda _, value=value: value) for name, value in data.items()}  # type: ignore[misc]


def _installed(folder: Path) -> dict[str, Path]:
    """Return the folders of the modules that `terraform init` installed, by module key."""
    manifest = folder / ".terraform/modules/modules.json"
    data = (
        parse_json(read_text(manifest), str(manifest), "regenerate it with `terraform init`")
        if manifest.is_file()
        else {}
    )
    modules = (
        (text(entry.get("Key")), text(entry.get("Dir"))) for entry in mappings(mapping(data).get("Modules"))
    )
    return {key: folder / path for key, path in modules if key}


@cache
def _own(name: str) -> Body:
    """Load meshlab's simplified version of a popular registry module."""
    path = data_file(f"terraform/{name}.tf")
    return parse(read_text(path), str(path))


def _module(folder: Path) -> Body:
    merged = Body()
    for path in sorted(_files(folder), key=_overrides):
        for block in parse(read_text(path), str(path)).blocks:
            name = block.kind, block.labels
            before = [b for b in merged.blocks if (b.kind, b.labels) == name] if _overrides(path) else []
            if before and block.kind not in ("locals", "provider"):
                overlay(before[0].body, block.body)
            else:
                merged.blocks.append(block)
    return merged


def _overrides(path: Path) -> bool:
    """See developer.hashicorp.com/terraform/language/files/override."""
    return f"_{path.stem}".endswith("_override")


def _missing(worked: Worked) -> Iterator[str]:
    """Describe each unresolved value that affects the design, with a few of its uses."""
    for reason, places in worked.missing.items():
        relevant = [place for place in places if _SAID.match(place)]
        if not relevant:
            continue
        if reason.startswith("module "):
            yield f"{reason} is not among the files, so its resources were not imported"
        else:
            more = f" and {len(relevant) - _FEW} more" * (len(relevant) > _FEW)
            yield f"{reason} cannot be resolved from the files: {', '.join(relevant[:_FEW])}{more}"


def _zones(worked: Worked) -> Iterable[str]:
    if worked.zones:
        message = "zone: the configuration looks up the available zones in AWS"
        yield f"{message}; assuming {worked.zones}a, b, c … in that order"


def _counted(part: Part, worked: Worked) -> Part:
    """Add a gap to a machine whose instance count could not be resolved."""
    address = part.where.partition(": ")[2]
    reason = next(
        (reason for entry, reason in worked.uncounted.items() if f"{address}.".startswith(f"{entry}.")), ""
    )
    if part.kind is not Machine or not reason:
        return part
    gap = f"machines: the count depends on {reason}, which cannot be resolved from the files; assuming one"
    return replace(part, doubts=(*part.doubts, gap))
