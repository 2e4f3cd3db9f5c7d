"""Write an export into a folder that may have an earlier one, and files of its user."""

from collections.abc import Collection
from dataclasses import dataclass, replace
from pathlib import Path

from meshlab.base.folders import hold_folder, write_folder
from meshlab.base.messages.sanitize import join_truncated
from meshlab.live.target import Target
from meshlab.model import InputError, Topology
from meshlab.provision.doctor.safeguards import explain_missing_safeguards
from meshlab.provision.export.base_spec import format_base_files
from meshlab.provision.export.change import describe_manual_steps, predict_exported_change, require_consent
from meshlab.provision.export.earlier import (
    INDEX_FILE,
    EarlierExport,
    holds_export,
    read_earlier_export,
    read_if_present,
)
from meshlab.provision.export.files import (
    IGNORE_FILE,
    KUSTOMIZATION_FILE,
    README_FILE,
    ExportContent,
    build_export,
)
from meshlab.provision.export.haproxy import LOCAL_HAPROXY_FILE
from meshlab.provision.export.readme import format_title
from meshlab.provision.export.record import RECORD_FILE
from meshlab.provision.modelled.predicted_change import PredictedChange
from meshlab.provision.plan.builder import Mode
from meshlab.provision.systems.kubernetes.network_policies import describe_added_policies
from meshlab.provision.systems.omni.exporting import OMNI_TEMPLATE_FILE
from meshlab.provision.systems.talos.manifest_sync import POLICIES_REASON, format_sync_command
from meshlab.provision.systems.talos.patches.references import describe_redacted_files
from meshlab.review.compatibility import parse_version

_OWNERS_FILES = {
    KUSTOMIZATION_FILE: (KUSTOMIZATION_FILE, "kustomization.yml", "Kustomization"),
    LOCAL_HAPROXY_FILE: (LOCAL_HAPROXY_FILE,),
}
"""The files for the owner's additions. Each is written only if the folder has it under none of these names."""
_UNINDEXED_PATTERNS = (
    "aws.tf.json",
    "haproxy.cfg",
    "kubernetes.yaml",
    "omni-*.yaml",
    "prometheus/*.yaml",
    "talos/*.yaml",
)
"""The files of releases before 0.7, which wrote no index."""
_CONFLICT_HINT = (
    f"move your work to the spec, {KUSTOMIZATION_FILE}, {LOCAL_HAPROXY_FILE} or another name. Then pass --overwrite,"
    " which keeps a backup"
)


@dataclass(frozen=True)
class WrittenExport:
    """The names of the files that were written and removed, the planner's answer, and what the user must know."""

    files: tuple[str, ...]
    removed: tuple[str, ...]
    change: PredictedChange
    warnings: tuple[str, ...]


def write_export(
    topology: Topology,
    mode: Mode | None,
    folder: Path,
    *,
    base: Topology | None = None,
    wipes: Collection[str] = (),
    layout_version: str = "",
    overwrite: bool = False,
) -> WrittenExport:
    """Export to a folder, if the cluster that runs its earlier export can follow. After an error, it is unchanged.

    Parameters
    ----------
    base
        The spec that the cluster runs. By default, the one that the folder has stored.
    wipes
        The data that the user agrees to lose.
    layout_version
        The Talos version in whose layout Omni generates the machine configs. By default, that of the first export.
    overwrite
        The user's consent to replace their own files and edits.

    Raises
    ------
    CannotPlan
        The design cannot be provisioned, or the cluster cannot follow it.
    NotApproved
        The change erases data that `wipes` does not name.
    InputError
        The earlier export cannot be read, or the user's work would be replaced.
    """
    with hold_folder(folder):
        earlier = read_earlier_export(folder, topology, base, mode)
        content = earlier.content if earlier else ExportContent()
        topology = topology.keep_versions(earlier.base.versions) if earlier else topology
        if layout_version:
            _require_known_layout(layout_version, topology)
            content = replace(content, record=content.record.with_layout(layout_version))
        change = PredictedChange()
        if earlier:
            change = predict_exported_change(replace(earlier, content=content), topology, mode)
            _require_template(folder, earlier)
        _require_known_layout(content.record.layout_version, topology)
        exported = build_export(topology, Target.live(), earlier.mode if earlier else mode, content)
        require_consent(change, wipes)

        files: dict[str, str | bytes] = {**exported.files, RECORD_FILE: exported.record.format()}
        files |= format_base_files(exported.record.name_replicas(topology))
        files[IGNORE_FILE] = _add_missing_lines(folder / IGNORE_FILE, exported.files[IGNORE_FILE])
        for name, spellings in _OWNERS_FILES.items():
            if any((folder / spelling).exists() for spelling in spellings):
                files.pop(name, None)
        written = write_folder(
            folder,
            files,
            index=INDEX_FILE,
            overwrite=overwrite,
            shared=(IGNORE_FILE, *_OWNERS_FILES),
            unindexed=_list_unindexed_files(folder),
            hint=_CONFLICT_HINT,
        )

    warnings = [
        *describe_manual_steps(change),
        *explain_missing_safeguards(topology, exported.record.mode),
        *_describe_policies(topology, content, exported),
        *describe_redacted_files(exported.files),
        *written.describe_backups(folder),
    ]
    if volumes := [f"{name} on {machine}" for machine, name in exported.unencrypted_volumes]:
        warnings.append(
            f"an earlier export created {join_truncated(volumes, 4)} without encryption, which Talos cannot add to a"
            " volume. To encrypt the data, move it to a new machine"
        )
    if change.base_refusal:
        warnings.append(
            f"only the workloads were compared, because `plan` refuses the base: {change.base_refusal}"
        )
    if written.kept:
        warnings.append(
            f"no longer exported, but kept because you may have edited them: {', '.join(written.kept)}"
        )
    return WrittenExport(written.written, written.removed, change, tuple(warnings))


def _describe_policies(topology: Topology, earlier: ExportContent, exported: ExportContent) -> list[str]:
    """Return the callers that new NetworkPolicies cut off, and the command after which flannel enforces them."""
    lines = list(describe_added_policies(earlier.objects, exported.objects))
    if lines and topology.versions.uses_flannel_policies:
        command = format_sync_command(topology, exported.record.mode or "direct")
        lines.append(f"once the machines have their new config, run `{command}`: {POLICIES_REASON}")
    return lines


def _require_template(folder: Path, earlier: EarlierExport) -> None:
    """Talos cannot open an existing volume if its config gains or loses a key."""
    orchestrator = earlier.base.orchestrator
    is_encrypted = earlier.mode == "omni" and orchestrator is not None and orchestrator.disk_encryption
    if is_encrypted and OMNI_TEMPLATE_FILE not in earlier.content.files:
        problem = "is missing, so it is unknown which volumes are encrypted"
        raise InputError.single(folder / OMNI_TEMPLATE_FILE, problem, "restore it from Git")


def _require_known_layout(layout_version: str, topology: Topology) -> None:
    """A cluster cannot have the layout of a later minor version than it runs."""
    running = topology.versions.talos
    layout = parse_version(layout_version)[:2]
    if layout_version and (len(layout) < 2 or layout > parse_version(running)[:2]):
        raise InputError.single(
            "--config-layout",
            f"a cluster with Talos {running} cannot have the layout of {layout_version!r}",
            f"pass the version that Omni created it with, such as {running}",
        )


def _add_missing_lines(path: Path, wanted: str) -> bytes:
    """Return a file with the `wanted` lines that it lacks at its end. Its own bytes are kept."""
    content = path.read_bytes() if path.is_file() else b""
    present = read_if_present(path).splitlines()
    missing = "".join(f"{line}\n" for line in wanted.splitlines() if line not in present)
    if missing and content and not content.endswith(b"\n"):
        content += b"\n"
    return content + missing.encode()


def _list_unindexed_files(folder: Path) -> list[str]:
    if (folder / INDEX_FILE).exists() or not holds_export(folder):
        return []
    paths = [path for pattern in _UNINDEXED_PATTERNS for path in sorted(folder.glob(pattern))]
    if read_if_present(folder / README_FILE).startswith(format_title("")):
        paths.append(folder / README_FILE)
    return [path.relative_to(folder).as_posix() for path in paths]
