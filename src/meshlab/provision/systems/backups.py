"""Plan the scheduled backups of etcd and Vault, and refuse a new cluster that could not be restored.

Omni backs up etcd to its own store. Vault, and etcd in direct mode, go to the bucket of the spec's `backups`. A running
cluster is never refused, because the same plan repairs it.
"""

import os
from contextlib import suppress
from dataclasses import dataclass
from datetime import timedelta
from typing import Any

from meshlab.base.units import humanize_duration
from meshlab.live.registry import is_loopback
from meshlab.live.secret import Secret
from meshlab.live.state_location import StateLocation
from meshlab.live.talos import pki
from meshlab.live.talos.talosconfig import Talosconfig
from meshlab.model import LiveError, MeshlabError, Topology
from meshlab.model.alerts import format_backup_job
from meshlab.model.components.services import SNAPSHOT_FOLDER
from meshlab.provision.manifests import backups as manifests
from meshlab.provision.manifests import vault
from meshlab.provision.manifests.secret_recipes import SecretRecipe
from meshlab.provision.plan import step_ids
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.plan.settings import setting
from meshlab.provision.state import backup_bucket
from meshlab.provision.state.backup_bucket import BUCKET_ENTRY, OPENPGP_KEY_ENTRY, BackupBucket
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.exported import Export
from meshlab.provision.systems.interface import Operation, System
from meshlab.provision.systems.kubernetes.objects import refer_to
from meshlab.provision.systems.kubernetes.secrets import SecretObject
from meshlab.provision.systems.kubernetes.steps import (
    API_READY_STEP,
    APPLY_DURATION,
    add_apply_step,
    add_delete_step,
)
from meshlab.provision.systems.vault.steps import SNAPSHOT_ROLE_STEP, is_openbao
from meshlab.review.table import NO_BACKUPS_RISK

STORE_STEP = "strongbox/backup-store"
PUBLIC_KEY_VARIABLE = "MESHLAB_BACKUP_PUBLIC_KEY"
_NAMESPACES = {"etcd": manifests.ETCD_NAMESPACE, "vault": vault.NAMESPACE}
_TALOSCONFIG_ENTRY = "backup talosconfig"
_TALOS_ROLE = "os:etcd:backup"
_TALOSCONFIG_LIFETIME = timedelta(days=3650)
"""That of the Talos CA. A rotation of the CA replaces the talosconfig."""
_ADD_STORE = "add `backups: {url: s3://BUCKET/PREFIX, region: REGION}` to the spec"


@dataclass(kw_only=True)
class UseBackupBucket(Operation):
    """Check that the bucket accepts the access key, save both in the secret store, and generate the backups' key.

    A bucket that is already stored is not contacted, so its outage stops no repair.
    """

    name = "strongbox.backup-bucket"
    repeatable = True
    destroys = Destroys.NOTHING

    location: StateLocation = setting(inline=True)

    def name_resource(self) -> str:
        return f"the access key for {self.location.url}"

    def export(self, export: Export) -> None:
        export.backup_commands += [
            "# Once: the key of the backups. Keep its private part outside the cluster, or nothing can be restored.",
            f"gpg --quick-generate-key '{export.plan.cluster} backups' default default never",
            f"gpg --armor --output backups.asc --export '{export.plan.cluster} backups'",
            "# `operate.sh prepare` reads these, for an access key that may write to the bucket.",
            f"export {PUBLIC_KEY_VARIABLE}=backups.asc {backup_bucket.KEY_ID_VARIABLE}=ID"
            f" {backup_bucket.SECRET_KEY_VARIABLE}=SECRET",
        ]

    def probe(self, context: OperationContext) -> Probe:
        wanted = BackupBucket.resolve(self.location, context.secret_store)
        stored = BackupBucket.read(context.secret_store)
        if stored and stored.to_entry().reveal() == wanted.to_entry().reveal():
            return Found(Result(stored_secret=BUCKET_ENTRY))
        self._check(context, wanted, writes=False)
        if stored is None:
            return Absent()
        before, after = (f"{item.location.url} with the key {item.key_id}" for item in (stored, wanted))
        return Found(
            differs=(FieldDiff("bucket", before, after, "the bucket or its access key has changed"),)
        )

    def perform(self, context: OperationContext) -> Result:
        store = context.secret_store
        wanted = BackupBucket.resolve(self.location, store)
        self._check(context, wanted, writes=True)
        key = store.get(OPENPGP_KEY_ENTRY) or backup_bucket.generate_openpgp_key()
        store.update({BUCKET_ENTRY: wanted.to_entry(), OPENPGP_KEY_ENTRY: key})
        return Result(stored_secret=BUCKET_ENTRY)

    def _check(self, context: OperationContext, wanted: BackupBucket, *, writes: bool) -> None:
        """Make the calls that a backup and a restore make. Unlike boto3, the Jobs follow no redirect to a region."""
        try:
            with wanted.open(context.target, context.cluster) as bucket:
                bucket.list_names(SNAPSHOT_FOLDER)
                region = bucket.read_region()
                if writes:
                    bucket.write(f"{SNAPSHOT_FOLDER}probe", os.urandom(16), "")
                    bucket.read(f"{SNAPSHOT_FOLDER}probe")
        except LiveError as error:
            raise StepFailed(str(error), "needs-you") from None
        if region not in ("", self.location.region):
            raise StepFailed(f"{self.location.url} is in {region}: correct `backups.region`", "needs-you")


@dataclass(kw_only=True)
class BackupSecret(SecretObject):
    """The bucket's access key and the public key, for a backup Job.

    With a `talos_endpoint`, it also has a talosconfig that can only take etcd snapshots.
    """

    name = "kubernetes.backup-secret"

    secret_name: str = setting(key="name")
    namespace: str
    stored_names: list[str] = setting(key="kept")
    location: StateLocation = setting(inline=True)
    talos_endpoint: str = setting(default="")

    def export(self, export: Export) -> None:
        files = {
            "key-id": f'printf %s "${{{backup_bucket.KEY_ID_VARIABLE}:?see README.md}}" > "$work/key-id"',
            "secret-key": f'printf %s "${{{backup_bucket.SECRET_KEY_VARIABLE}:?see README.md}}" > "$work/secret-key"',
            "public-key.asc": f'copy_public_key "${{{PUBLIC_KEY_VARIABLE}:?see README.md}}" "$work/public-key.asc"',
        }
        if self.talos_endpoint:
            files["talosconfig"] = (
                f'talosctl --talosconfig="${{TALOSCONFIG:-talosconfig}}" --nodes={self.talos_endpoint} config new'
                f' "$work/talosconfig" --roles={_TALOS_ROLE} --crt-ttl={_TALOSCONFIG_LIFETIME.days * 24}h'
            )
        export.secrets.append(
            SecretRecipe(self.namespace, self.secret_name, tuple(files), tuple(files.values()))
        )
        subject = next(subject for subject, namespace in _NAMESPACES.items() if namespace == self.namespace)
        job, scope = format_backup_job(subject), f"--namespace={self.namespace}"
        export.backup_check_commands += [
            f"kubectl create job {job}-check --from=cronjob/{job} {scope}",
            f"kubectl wait job/{job}-check --for=condition=complete --timeout=10m {scope}",
            f"kubectl delete job/{job}-check {scope}",
        ]

    def find_values_to_keep(self, context: OperationContext, files: dict[str, bytes]) -> dict[str, bytes]:
        """Keep nothing: a public key is of no use without the private one in the secret store."""
        return {}

    def probe(self, context: OperationContext) -> Probe:
        probe = super().probe(context)
        if isinstance(probe, Found) and self._needs_talosconfig(context):
            reason = "its talosconfig is not from the present Talos CA"
            return Found(probe.result, (*probe.differs, FieldDiff("talosconfig", "invalid", "valid", reason)))
        return probe

    def _needs_talosconfig(self, context: OperationContext) -> bool:
        if not self.talos_endpoint:
            return False
        stored = context.secret_store.get(_TALOSCONFIG_ENTRY)
        if stored is None:
            return True
        config = Talosconfig.from_yaml(Secret(stored.reveal_text(), name="talosconfig"))
        return not pki.is_issued_by(config.certificate, context.connections.talos_secrets.os.certificate)

    def renew(self, context: OperationContext) -> None:
        if self._needs_talosconfig(context):
            config = Talosconfig.issue(
                context.connections.talos_secrets,
                context.cluster,
                endpoints=[self.talos_endpoint],
                roles=[_TALOS_ROLE],
                lifetime=_TALOSCONFIG_LIFETIME,
            )
            context.secret_store.put(_TALOSCONFIG_ENTRY, config.to_yaml(), replace=True)

    def ensure_content(self, context: OperationContext) -> dict[str, bytes]:
        store = context.secret_store
        bucket = BackupBucket.resolve(self.location, store)
        files = {
            "key-id": bucket.key_id.encode(),
            "secret-key": bucket.secret_key.reveal().encode(),
            "public-key.asc": backup_bucket.read_public_key(store),
        }
        if self.talos_endpoint:
            files["talosconfig"] = store.require(_TALOSCONFIG_ENTRY).reveal_bytes()
        return files


def list_subjects(topology: Topology, mode: str | None, *, has_etcd: bool = True) -> list[str]:
    """Return those of etcd and Vault whose backups go to the bucket. `has_etcd` is whether the plan manages etcd."""
    has_vault = any(workload.role == "vault" and workload.machines for workload in topology.workloads)
    return [*(["etcd"] if has_etcd and mode == "direct" else []), *(["vault"] if has_vault else [])]


def describe_missing_backups(topology: Topology, mode: str | None, *, has_etcd: bool = True) -> list[str]:
    """Say what would have no backup outside the cluster, and how to get one, unless the spec accepts that."""
    if any(risk.rule == NO_BACKUPS_RISK for risk in topology.accepted_risks):
        return []
    lines = []
    omni = topology.orchestrator
    if has_etcd and mode == "omni" and not (omni and omni.backup_every):
        lines.append("etcd has no backups, so Omni cannot restore it: set `orchestrator.backup-every: 1h`")
    if topology.backups is None and (subjects := list_subjects(topology, mode, has_etcd=has_etcd)):
        names = " and ".join(subjects).replace("vault", "Vault")
        lines.append(f"nothing backs up {names} outside the cluster: {_ADD_STORE}")
    return lines


def explain_backup_refusal(topology: Topology, mode: str | None, *, has_etcd: bool = True) -> str:
    """Say why a new cluster could not be restored after the loss of its nodes; empty if it could."""
    lines = describe_missing_backups(topology, mode, has_etcd=has_etcd)
    accept = (
        f"To do without, or if you make backups yourself, add `{{rule: {NO_BACKUPS_RISK}, reason: ...}}` to"
        " `accepted-risks`. See docs/reference/backups.md"
    )
    return "\n".join([*lines, accept]) if lines else ""


def add_backup_steps(
    builder: PlanBuilder, context: OperationContext | None, *, has_etcd: bool = True
) -> None:
    """Add the CronJobs, and delete those that are no longer wanted. Without a `context`, the plan is offline.

    `has_etcd` is whether the plan manages etcd. If not, it leaves etcd's CronJob as it is.
    """
    topology, store = builder.topology, builder.topology.backups
    is_live = context is not None and not context.is_modelled
    needs_backups = is_live and builder.target.real and not builder.report_only and _is_new(builder)
    if needs_backups and (refusal := explain_backup_refusal(topology, builder.mode, has_etcd=has_etcd)):
        raise CannotPlan(refusal)
    subjects = list_subjects(topology, builder.mode, has_etcd=has_etcd) if store else []
    if context is not None and store and not (builder.target.real or is_loopback(store.endpoint)):
        subjects = []  # An emulated cluster reaches no real bucket.
    for subject in _NAMESPACES if has_etcd else ["vault"]:
        job = refer_to("batch/v1", "CronJob", format_backup_job(subject), _NAMESPACES[subject])
        was_applied = f"kubernetes/{format_backup_job(subject)}" in builder.completed_steps
        if was_applied and subject not in subjects and context and _exists(context, job):
            add_delete_step(builder, job, "The spec no longer has these backups.", API_READY_STEP)
    if not (store and subjects):
        return
    builder.add(
        STORE_STEP,
        UseBackupBucket(location=backup_bucket.locate(store)),
        title=f"Check and save the access key for {store.url}",
        why="Backups are encrypted to a key that only the secret store has. Back up the state afterwards.",
        duration=APPLY_DURATION,
    )
    reason = (
        f"Uploads an encrypted snapshot every {humanize_duration(store.every)}, which outlasts the nodes."
    )
    if "etcd" in subjects:
        secret_step = add_secret_step(builder, "etcd", STORE_STEP, API_READY_STEP)
        add_apply_step(builder, "etcd-backup", manifests.build_etcd_job(topology), reason, secret_step)
    if "vault" in subjects and (workload := builder.find_vault()):
        secret_step = add_secret_step(builder, "vault", STORE_STEP, "kubernetes/vault-namespace")
        program = "bao" if is_openbao(builder, workload) else "vault"
        cron_job = manifests.build_vault_job(topology, workload.image, program, workload.machines)
        prerequisites = (secret_step, SNAPSHOT_ROLE_STEP)
        add_apply_step(builder, "vault-backup", cron_job, reason, *prerequisites)


def _is_new(builder: PlanBuilder) -> bool:
    """A run that has begun may resume, and an adopted cluster is running."""
    if builder.only_workloads:
        return not any(
            step_ids.VAULT_OBJECT.matches(step) or step_ids.ADOPTION.matches(step)
            for step in builder.completed_steps
        )
    return not builder.completed_steps


def _exists(context: OperationContext, item: dict[str, Any]) -> bool:
    with suppress(MeshlabError):  # The plan's other steps report an unreachable cluster.
        return context.connections.kubernetes.read(item) is not None
    return False


def format_secret_step(subject: str) -> str:
    return f"kubernetes/{format_backup_job(subject)}-secret"


def add_secret_step(builder: PlanBuilder, subject: str, *prerequisites: str) -> str:
    """Add the step that gives the backups of ``etcd`` or ``vault`` their Secret, and return its ID."""
    assert builder.topology.backups is not None
    is_etcd, namespace = subject == "etcd", _NAMESPACES[subject]
    operation = BackupSecret(
        secret_name=manifests.SECRET,
        namespace=namespace,
        stored_names=[BUCKET_ENTRY, OPENPGP_KEY_ENTRY, *([_TALOSCONFIG_ENTRY] if is_etcd else [])],
        location=backup_bucket.locate(builder.topology.backups),
        talos_endpoint=builder.control_plane[0] if is_etcd else "",
    )
    return builder.add(
        format_secret_step(subject),
        operation,
        title=f"Apply Secret {namespace}/{manifests.SECRET}",
        why="Gives the backup Job the bucket's access key and the public key. It cannot decrypt a backup.",
        duration=APPLY_DURATION,
        needs=prerequisites,
        natural_key=f"Secret {namespace}/{manifests.SECRET}",
    )


SYSTEM = System("backups", operations=(UseBackupBucket, BackupSecret))
