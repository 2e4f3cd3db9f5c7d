"""Imports the machines that a Terraform (or OpenTofu) configuration makes, from its ``.tf`` files alone.

A folder is one module (developer.hashicorp.com/terraform/language/files), so a file stands for all in its folder;
modules beside it are read too, those of a registry where `terraform init` has fetched them. Values come from
``terraform.tfvars``, ``*.auto.tfvars`` and files that a person names.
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
"""What of a resource says something of a design."""
_KNOWN = re.compile(r"(?:registry\.terraform\.io/)?terraform-aws-modules/(vpc|ec2-instance|elb)/aws")
"""Modules of which `data/terraform` has what says something of a design."""
_FEW = 3
_HINT = "import the output of `terraform show -json PLAN`, or add a file with the variable values"


@dataclass(frozen=True)
class TerraformSource:
    """The machines of a configuration and what AWS has around them, as far as its files tell.

    `values` are files that give its variables' values.
    """

    values: tuple[str, ...] = ()
    name = "a Terraform configuration (.tf)"

    def recognises(self, file: str, text: str) -> bool:
        """By the name of the file, or by a block as only Terraform has it."""
        return file.endswith((*_SOURCES, *VALUES)) or bool(_BLOCK.search(text))

    def read(self, text: str, file: str, said_as: Mapping[str, str]) -> Stated:
        """Gives the machines that one text makes; modules beside it are not looked for.

        Raises
        ------
        InputError
            It is not HCL, or makes no machine that is known.
        """
        return self._stated(None, parse(text, file), file)

    def folder(self, folder: Path) -> Stated:
        """Gives the machines that the configuration in a folder makes.

        Raises
        ------
        InputError
            A file of it cannot be read or is not HCL, or it makes no machine that is known.
        """
        return self._stated(folder, None, str(folder))

    def worked_out(self, folder: Path | None, body: Body | None = None) -> Worked:
        """Gives the resources that a folder makes, or one text without a folder, and what their files do not tell."""
        body = _module(folder) if folder else body or Body()
        given: dict[str, Attribute] = dict(body.attributes)
        for path in (*(_given_by_itself(folder) if folder else ()), *map(Path, self.values)):
            given |= _values(path)
        installed = _installed(folder) if folder else {}

        def modules(around: str, source: str, names: str) -> tuple[str, Body] | None:
            near = Path(around, source) if folder and source.startswith(".") else installed.get(names)
            if near and near.is_dir():
                return str(near), _module(near)
            known = _KNOWN.fullmatch(source)
            return ("", _own(known[1])) if known else None

        return worked_out(body, given, str(folder or "."), modules, folder)

    def _stated(self, folder: Path | None, body: Body | None, file: str) -> Stated:
        try:
            worked = self.worked_out(folder, body)
            resources = Resources(tuple(worked.found), worked.region)
            found = merge([stated(resources, Path(file).name), elsewhere(resources, Path(file).name)])
            found = with_talos(found, resources, Path(file).name)
        except RecursionError:
            message = "the chain of references between Terraform values is too long to resolve"
            raise InputError.single(file, message, _HINT) from None
        in_json = sorted(folder.glob("*.tf.json")) if folder else []
        unread = (f"{path.name} and its overrides were not imported" for path in in_json)
        missing = tuple(f"{Path(file).name}: {one}" for one in (*_missing(worked), *unread))
        if not found.of(Machine):
            passed = "; ".join((*found.left_out, *missing)[:_FEW])
            raise InputError.single(
                file, f"the configuration creates no supported machines{f' ({passed})' * bool(passed)}", _HINT
            )
        worked.versions |= image_version(resources)
        doubts = (*found.doubts, *_zones(worked))
        doubts += tuple(
            f"{key}: {version} comes from a Terraform variable or image name; check that the nodes run it"
            for key, version in worked.versions.items()
            if key not in found.versions
        )
        parts = tuple(_counted(part, worked) for part in found.parts)
        return replace(
            found,
            versions={**worked.versions, **found.versions},
            parts=parts,
            left_out=(*found.left_out, *missing),
            doubts=doubts,
        )


def configuration_at(path: str | Path) -> Path | None:
    """Gives the folder of the configuration that a path means: itself, or a file in it; None where it means none."""
    path = Path(path)
    if path.suffix in _SOURCES:
        return path.parent
    return path if path.is_dir() and any(_files(path)) else None


def _files(folder: Path) -> Iterator[Path]:
    """The files of a module; to OpenTofu ``x.tofu`` takes the place of ``x.tf``."""
    for path in sorted(folder.iterdir()):
        if path.suffix in _SOURCES and not (path.suffix == ".tf" and path.with_suffix(".tofu").exists()):
            yield path


def _given_by_itself(folder: Path) -> Iterator[Path]:
    """The files whose values Terraform takes without being told, in its order."""
    first = (folder / f"terraform{ending}" for ending in _AUTOMATIC)
    others = sorted(path for ending in _AUTOMATIC for path in folder.glob(f"*.auto{ending}"))
    return (path for path in (*first, *others) if path.is_file())


def _values(path: Path) -> Mapping[str, Attribute]:
    """The values that a file gives variables."""
    if path.suffix != ".json":
        return parse(read_text(path), str(path)).attributes
    data = mapping(parse_json(read_text(path), str(path), "expected one object of variable names and values"))
    return {name: Attribute(1, "", lambda _, value=value: value) for name, value in data.items()}  # type: ignore[misc]


def _installed(folder: Path) -> dict[str, Path]:
    """The folders that `terraform init` has put modules of registries in, by the names that call them."""
    listed = folder / ".terraform/modules/modules.json"
    data = (
        parse_json(read_text(listed), str(listed), "regenerate it with `terraform init`")
        if listed.is_file()
        else {}
    )
    found = ((text(one.get("Key")), text(one.get("Dir"))) for one in mappings(mapping(data).get("Modules")))
    return {key: folder / path for key, path in found if key}


@cache
def _own(name: str) -> Body:
    """What we know of a module that much is built with."""
    path = data_file(f"terraform/{name}.tf")
    return parse(read_text(path), str(path))


def _module(folder: Path) -> Body:
    whole = Body()
    for path in sorted(_files(folder), key=_overrides):
        for block in parse(read_text(path), str(path)).blocks:
            name = block.kind, block.labels
            before = [b for b in whole.blocks if (b.kind, b.labels) == name] if _overrides(path) else []
            if before and block.kind not in ("locals", "provider"):
                overlay(before[0].body, block.body)
            else:
                whole.blocks.append(block)
    return whole


def _overrides(path: Path) -> bool:
    """Whether a file changes blocks of the others (developer.hashicorp.com/terraform/language/files/override)."""
    return f"_{path.stem}".endswith("_override")


def _missing(worked: Worked) -> Iterator[str]:
    """What the files do not tell and something of the design hangs on, each with a few of the places."""
    for why, places in worked.missing.items():
        said = [place for place in places if _SAID.match(place)]
        if not said:
            continue
        if why.startswith("module "):
            yield f"{why} is not among the files, so its resources were not imported"
        else:
            more = f" and {len(said) - _FEW} more" * (len(said) > _FEW)
            yield f"{why} cannot be resolved from the files: {', '.join(said[:_FEW])}{more}"


def _zones(worked: Worked) -> Iterable[str]:
    if worked.zones:
        asked = "zone: the configuration looks up the available zones in AWS"
        yield f"{asked}; assuming {worked.zones}a, b, c … in that order"


def _counted(part: Part, worked: Worked) -> Part:
    """The same machine, with a doubt where it is not known how many of its kind there are."""
    address = part.where.partition(": ")[2]
    why = next((why for one, why in worked.uncounted.items() if f"{address}.".startswith(f"{one}.")), "")
    if part.kind is not Machine or not why:
        return part
    doubt = f"machines: the count depends on {why}, which cannot be resolved from the files; assuming one"
    return replace(part, doubts=(*part.doubts, doubt))
