"""Export a bring-up as files for OpenTofu, omnictl or talosctl, and a GitOps controller or kubectl."""

import json
from collections.abc import Sequence
from dataclasses import dataclass, field, replace

from meshlab.live import yaml_text
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.export.block_scalars import unfold_strings
from meshlab.provision.export.haproxy import assign_listeners, export_haproxy_files
from meshlab.provision.export.readme import render_readme
from meshlab.provision.export.record import ExportRecord
from meshlab.provision.export.script import SCRIPT_FILE, render_script
from meshlab.provision.manifests.gitops import adapt_for_controller, keep_template_sizes
from meshlab.provision.manifests.monitoring import RULES_FILE, MonitoredCluster
from meshlab.provision.manifests.vault import Manifest
from meshlab.provision.plan.builder import Mode, PlanBuilder
from meshlab.provision.plan.step import Step
from meshlab.provision.systems.chains.running import parse_chains
from meshlab.provision.systems.exported import Export
from meshlab.provision.systems.kubernetes.objects import format_path
from meshlab.provision.systems.monitoring import find_monitored_cluster
from meshlab.provision.systems.operations import OPERATIONS, create_operation

TERRAFORM_FILE = "aws.tf.json"
README_FILE = "README.md"
KUBERNETES_FILE = "kubernetes.yaml"
KUSTOMIZATION_FILE = "kustomization.yaml"
IGNORE_FILE = ".gitignore"
_IGNORED = """\
# The commands of meshlab's README write secrets to these files.
*.tfstate*
/.terraform/
/secrets.yaml
/talosconfig
/*.config.yaml
/*.local.yaml
"""
_KUSTOMIZATION = f"""\
# It keeps Flux and Argo CD from reading the other files. meshlab never overwrites it, so you can add to it.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- {KUBERNETES_FILE}
"""
_SCRAPE_HEADER = (
    "# For a Prometheus that runs in the cluster. It reaches the pods by their DNS names.\n"
    "# For the kubelets, its service account must be allowed to get nodes/metrics.\n"
)
_OPERATOR_HEADER = "# For the Prometheus Operator, instead of the other two files: kubectl apply -f FILE.\n"


@dataclass(frozen=True)
class ExportContent:
    """The text of an export's files by name, its Kubernetes objects, and what the next export must keep.

    `unencrypted_volumes` are those that `disk-encryption` cannot cover, each as its machine and its name.
    """

    files: dict[str, str] = field(default_factory=dict)
    objects: tuple[Manifest, ...] = ()
    record: ExportRecord = ExportRecord()
    unencrypted_volumes: tuple[tuple[str, str], ...] = ()


def build_export(
    topology: Topology, target: Target, mode: Mode | None = None, earlier: ExportContent = ExportContent()
) -> ExportContent:
    """Return the export of a spec. No live system is contacted, and the files contain no secrets.

    `README.md` has the commands that go with them, and names every difference from an apply. `earlier` is the
    export that this one replaces.

    Raises
    ------
    CannotPlan
        The design cannot be provisioned, or has a secret.
    """
    record = earlier.record
    topology = record.name_replicas(topology)
    layout_version = record.layout_version or topology.versions.talos
    plan = plan_bringup(
        topology,
        target,
        mode,
        fresh=True,
        compare_live=False,
        exported=parse_chains(earlier.objects),
        created_with=layout_version,
    )
    export = Export(topology, plan, earlier.files, record.config_contract)
    for step in plan:
        if step.intent == "ensure":
            create_operation(step).export(export)
    objects = _keep_claims(adapt_for_controller(export.objects), earlier.objects)
    record = replace(
        record.with_objects(objects),
        mode="omni" if plan.mode == "omni" else "direct",
        layout_version=layout_version if plan.mode == "omni" else "",
        listeners=assign_listeners(topology, record.listeners),
    )

    files = {TERRAFORM_FILE: json.dumps(export.terraform, indent=2) + "\n"} if export.terraform else {}
    files |= export.files
    monitored = find_monitored_cluster(PlanBuilder(topology, target))
    if monitored:
        files |= _export_prometheus_files(monitored)
    files |= export_haproxy_files(topology, record.listeners)
    files[KUBERNETES_FILE] = yaml_text.dump_all(objects)
    files[KUSTOMIZATION_FILE] = _KUSTOMIZATION
    files[IGNORE_FILE] = _IGNORED
    files[SCRIPT_FILE] = render_script(export, objects, record.templates, monitored)
    files[README_FILE] = render_readme(export)
    files = {name: unfold_strings(text) if name.endswith(".yaml") else text for name, text in files.items()}
    return ExportContent(files, tuple(objects), record, tuple(export.unencrypted_volumes))


def _keep_claims(objects: Sequence[Manifest], earlier: Sequence[Manifest]) -> list[Manifest]:
    """Return the objects with the claim sizes of the earlier ones. These are immutable, and were real before 0.7."""
    earlier_by_path = {(item["kind"], format_path(item)): item for item in earlier}
    kept = []
    for item in objects:
        old = earlier_by_path.get((item["kind"], format_path(item)))
        if old and item["kind"] == "StatefulSet":
            kept.append(keep_template_sizes(item, old))
        elif old and item["kind"] == "PersistentVolumeClaim":
            kept.append(item | {"spec": old["spec"]})
        else:
            kept.append(item)
    return kept


def _export_prometheus_files(cluster: MonitoredCluster) -> dict[str, str]:
    """The operator's objects are not in `KUBERNETES_FILE`, because kubectl would fail without their CRDs."""
    objects = [*cluster.build_kubelet_access(), *cluster.build_operator_objects()]
    return {
        f"prometheus/{RULES_FILE}": yaml_text.dump(cluster.build_rules()),
        "prometheus/scrape.yaml": _SCRAPE_HEADER + yaml_text.dump(cluster.build_scrape_config()),
        "prometheus/operator.yaml": _OPERATOR_HEADER + yaml_text.dump_all(objects),
    }


def render_step_content(step: Step, topology: Topology) -> str:
    """Return the manifest, template or settings that a step sends, as YAML without secrets; empty for checks."""
    if step.intent != "ensure" or step.operation not in OPERATIONS:
        return ""
    return unfold_strings(create_operation(step).render(topology))
