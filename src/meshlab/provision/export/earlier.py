"""Read the earlier export in a folder, which stands in for the running cluster.

Its "base" is the spec that it came from. Releases before 0.8 stored neither a base nor a record. The user then states
the base once, and the record is derived from it and from the folder's files.
"""

from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

from meshlab.base.parsing import read_text, strip_positions
from meshlab.base.parsing.yaml_text import parse_yaml_documents
from meshlab.live.target import Target
from meshlab.model import InputError, Topology
from meshlab.model.spec.load import with_earlier_defaults
from meshlab.provision.export.base_spec import load_base
from meshlab.provision.export.files import KUBERNETES_FILE, README_FILE, ExportContent, build_export
from meshlab.provision.export.haproxy import HAPROXY_FILE, read_listeners
from meshlab.provision.export.readme import format_title
from meshlab.provision.export.record import RECORD_FILE, UNMARKED, ExportRecord
from meshlab.provision.manifests.vault import Manifest
from meshlab.provision.modelled.change import get_default_mode
from meshlab.provision.plan.builder import CannotPlan, Mode
from meshlab.provision.systems.chains.running import parse_chains
from meshlab.provision.systems.omni.exporting import OMNI_TEMPLATE_FILE

INDEX_FILE = ".meshlab-export.json"
"""The digest of each generated file, by name."""


@dataclass(frozen=True)
class EarlierExport:
    """What a new export follows.

    Attributes
    ----------
    is_stated
        Whether the user named the `base`.
    runs_objects
        Whether the cluster runs the objects of the `content`. It may not if the user replaces the stored base.
    """

    base: Topology
    content: ExportContent
    is_stated: bool
    runs_objects: bool = True

    @property
    def mode(self) -> Mode:
        return self.content.record.mode or get_default_mode(self.base)


def read_earlier_export(
    folder: Path, topology: Topology, stated_base: Topology | None, mode: Mode | None
) -> EarlierExport | None:
    """Return what the export of `topology` to a folder follows; None for a new cluster.

    Raises
    ------
    InputError
        The earlier export cannot be read, or its base is neither stored nor stated.
    """
    if (folder / RECORD_FILE).exists():
        record = ExportRecord.parse(read_text(folder / RECORD_FILE), folder / RECORD_FILE)
        content = _read_content(folder, record)
        if stated_base is None:
            return EarlierExport(load_base(folder, topology), content, is_stated=False)
        if stated_base.versions.unstated:
            stated_base = stated_base.keep_versions(load_base(folder, topology).versions)
        content = _with_stated_base(content, stated_base, mode)
        return EarlierExport(stated_base, content, is_stated=True, runs_objects=False)

    has_export = holds_export(folder)
    if stated_base is None and has_export:
        raise InputError.single(
            folder,
            "this export does not record the spec that it came from, so the change cannot be checked",
            "pass that spec once, with --against. It needs the patches and files that it had then, so take it from a"
            " copy of that commit, such as `git worktree add --detach ../base HEAD` makes",
        )
    if stated_base is None:
        return None
    if has_export:
        stated_base = with_earlier_defaults(stated_base)
        return EarlierExport(stated_base, _derive_content(folder, stated_base), is_stated=True)
    if unstated := stated_base.versions.unstated:
        raise InputError.single(
            "--against",
            f"that spec has no `versions.{unstated[0]}`, and no earlier export says which version the cluster runs",
            "state the cluster's versions of Talos and Kubernetes in it",
        )
    content = build_export(stated_base, Target.live(), mode)
    content = replace(content, record=content.record.with_templates([UNMARKED]))
    return EarlierExport(stated_base, content, is_stated=True)


def holds_export(folder: Path) -> bool:
    """Return whether any release has exported to a folder. The first ones wrote no index or README."""
    if (folder / INDEX_FILE).exists() or read_if_present(folder / README_FILE).startswith(format_title("")):
        return True
    with suppress(InputError):
        return bool(parse_chains(_read_objects(folder / KUBERNETES_FILE)).replicas)
    return False


def read_if_present(path: Path) -> str:
    """Return a file's text, whichever line ends Git gave it; empty if there is no such file."""
    return path.read_text(encoding="utf-8-sig", errors="replace") if path.is_file() else ""


def _read_content(folder: Path, record: ExportRecord) -> ExportContent:
    """Of the other files, a new export reads only Omni's."""
    files = {path.name: read_if_present(path) for path in sorted(folder.glob("omni-*.yaml"))}
    return ExportContent(files, _read_objects(folder / KUBERNETES_FILE), record)


def _derive_content(folder: Path, base: Topology) -> ExportContent:
    """Read an export that has no record."""
    is_omni = (folder / OMNI_TEMPLATE_FILE).exists() or not (folder / "talos").is_dir()
    record = ExportRecord(
        mode="omni" if is_omni else "direct",
        layout_version=base.versions.talos if is_omni else "",
        listeners=read_listeners(base, read_if_present(folder / HAPROXY_FILE)),
    )
    content = _read_content(folder, record)
    return replace(content, record=record.with_objects(content.objects))


def _with_stated_base(content: ExportContent, base: Topology, mode: Mode | None) -> ExportContent:
    """Return the content with the mode of a cluster that runs this base, and the pod templates that it may have."""
    stored_mode = content.record.mode if base.orchestrator else None
    record = replace(content.record, mode=mode or stored_mode).with_templates([UNMARKED])
    with suppress(CannotPlan):  # No cluster runs the export of a spec that cannot be exported.
        record = record.with_templates(
            build_export(base, Target.live(), record.mode, content).record.templates
        )
    return replace(content, record=record)


def _read_objects(path: Path) -> tuple[Manifest, ...]:
    """Return the manifests of an export; none if the file was deleted."""
    if not path.exists():
        return ()
    hint = "restore it from Git, or delete it"
    try:
        documents = parse_yaml_documents(read_text(path, hint=hint), str(path))
        objects = tuple(strip_positions(item) for item in documents if item)
        if all(replica.machine for replica in parse_chains(objects).replicas):
            return objects
    except InputError as error:
        raise InputError(replace(problem, hint=hint) for problem in error.problems) from None
    except AttributeError, KeyError, TypeError:
        pass
    raise InputError.single(str(path), "not the manifests of an earlier export", hint)
