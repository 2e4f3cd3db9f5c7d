"""The cluster in Omni: asked for by its template, waited for, reached through Omni, given up."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Any

from meshlab.provision.plan.field_diff import Edit
from meshlab.provision.state.connections import KUBECONFIG, TALOSCONFIG
from meshlab.provision.state.ownership import LiveResource
from meshlab.provision.state.records import Kind
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Operation, Waiting, require_owned
from meshlab.provision.systems.omni import registries
from meshlab.provision.systems.omni.calls import asking_omni, away, is_at, uuid_of
from meshlab.provision.systems.omni.checks import check_backups
from meshlab.provision.systems.omni.differences import differences
from meshlab.provision.systems.omni.inspection import guard_installation
from meshlab.provision.systems.omni.interruptions import affects, interrupted, running_nodes
from meshlab.provision.systems.omni.ownership import (
    MARKED,
    classify,
    marked,
    preserving_others,
    template_resources,
)
from meshlab.provision.systems.omni.rendering import beside, set_of, template
from meshlab.provision.systems.outcome import Absent, Found, Probe, Result, StepFailed

if TYPE_CHECKING:
    from meshlab.live.omni.authors import Author
    from meshlab.live.omni.client import OmniClient
    from meshlab.live.omni.clusters import Change
    from meshlab.live.talos.resources import Resource

TOKEN_LIFETIME = timedelta(days=365)
RENEWAL = timedelta(days=30)
ADMINISTRATORS = "system:masters"


_OTHER_EXTENSIONS = (
    "system extensions differ between the spec and Omni; applying them would reinstall every node and leave Vault"
    " sealed. Change them in Omni, running `meshlab apply` after each control-plane node, or make the spec match"
    " Omni"
)
_MOVED = (
    "the spec moves {} into or out of a machine class, which makes Omni wipe it. Drain and remove it with `--retire`"
    " first, or keep its previous group"
)
_OTHER_SETS = (
    "the machines in {} would have to move to meshlab's machine sets, which makes Omni wipe them. Keep applying"
    " this cluster's template with omnictl; for reboots and upgrades, bind its talosconfig and kubeconfig"
)
_DROPPED = (
    "Omni would wipe {}, which the spec no longer has. Run `meshlab apply --retire` with a spec that includes it, or"
    " delete the machine in Omni if it is lost"
)


class Cluster(Operation):
    """The cluster is in Omni as its template says; Omni configures the machines and founds etcd on one of them."""

    name = "omni.cluster"
    founds = "etcd"
    repeatable = True
    marks_resources = True

    def resources(self, context: Context) -> list[LiveResource]:
        from meshlab.live.omni import labelled

        with asking_omni(context, self.step.title) as omni:
            if self.step.intent != "remove":
                return template_resources(context, omni, self.settings)
            outside = labelled.ours(omni, context.cluster)
        ownership = context.ownership
        return [classify(ownership, item) for item in outside if item.type in MARKED]

    def affected_machines(self, context: Context, machines: Mapping[str, Sequence[str]]) -> set[str]:
        from meshlab.live.omni import resources as types

        if self.step.intent == "remove":
            return set(machines)
        with asking_omni(context, self.step.title) as omni:
            changes = self._changes(context, omni)
            nodes = [omni.get(types.MACHINE_SET_NODE, uuid) for uuid in machines]
        return {node.id for node in nodes if any(affects(change, node) for change in changes)}

    def _uuids(self, context: Context) -> dict[str, str]:
        return {name: uuid_of(context, step) for name, step in self.settings["joined_by"].items()}

    def _changes(self, context: Context, omni: OmniClient) -> list[Change]:
        from meshlab.live.omni import clusters

        machines = self._uuids(context)
        others = [*beside(self.settings, machines), *registries.patches(context, machines.values())]
        changes = clusters.changes(omni, template(self.settings, machines), others)
        return list(preserving_others(context, changes))

    def probe(self, context: Context) -> Probe:
        from meshlab.live.omni import clusters, labelled
        from meshlab.live.omni.authors import authors

        if self.step.intent == "remove":
            with asking_omni(context, self.step.title) as omni:
                left = clusters.of_cluster(omni, context.cluster) + labelled.ours(omni, context.cluster)
            if not (any(item.type in MARKED for item in left) or _has_written(context)):
                return Absent()  # someone else has labelled machines for a cluster of this name
            return Found({"resources": len(left)}) if left else Absent()
        context.insist(*self.settings["joined_by"].values())
        with asking_omni(context, self.step.title) as omni:
            differing = self._changes(context, omni)
            if any(change.kind.plural == "Clusters" and change.verb == "create" for change in differing):
                return Absent()
            by = authors(omni) if differing else {}
            nodes = running_nodes(omni, context.cluster, self._uuids(context)) if differing else {}
        return Found({"cluster": context.cluster}, tuple(_edits(differing, by, nodes)))

    def pending_edits(self, context: Context) -> tuple[Edit, ...]:
        probe = Absent() if self.step.intent == "remove" else self.probe(context)
        return probe.differs if isinstance(probe, Found) else ()

    def perform(self, context: Context) -> Result:
        from meshlab.live.omni import clusters

        context.insist(*self.settings["joined_by"].values())
        with asking_omni(context, self.step.title, changing=True) as omni:
            ours = {uuid_of(context, step) for step in self.settings["joined_by"].values()}
            self._forget_replaced(context, omni, ours)
            changes = self._changes(context, omni)
            guard_installation(context, omni, self.settings, changes)
            ownership = context.ownership
            existing = [change.there for change in changes if change.there and change.kind.name in MARKED]
            require_owned(classify(ownership, item) for item in existing)
            owner = ownership.owner_id()
            clusters.sync(omni, [marked(change, owner) for change in changes], self._waiting(context, omni))
            # `omnictl cluster template sync` drops annotations, so the ids are recorded too.
            ownership.record(one.uid for one in template_resources(context, omni, self.settings) if one.owned)
        return {"cluster": context.cluster}

    def _forget_replaced(self, context: Context, omni: OmniClient, ours: set[str]) -> None:
        """Has Omni forget instances that are gone, or it would wait for them until it can reset them.

        A network gives an address to one instance at a time: where one of ours has it now, the other one of this
        cluster is gone for good. Other clusters of the account may have the same addresses.
        """
        from meshlab.live.omni import resources as types

        machines = omni.machines()
        for address in self.settings["cloud"]:
            there = [machine for machine in machines if is_at(machine, address)]
            if any(machine.id in ours for machine in there):
                others = (one for one in there if one.spec.cluster == context.cluster and one.id not in ours)
                for machine in away(context, others):
                    omni.remove(types.LINK, machine.id)

    def unmet(self, context: Context) -> tuple[str, ...]:
        """Refuses other versions: Omni would upgrade machine after machine, and nobody would unseal Vault."""
        from meshlab.live.omni import resources as types

        if self.step.intent == "remove":
            return ()
        with asking_omni(context, self.step.title) as omni:
            there = omni.find(types.CLUSTER, context.cluster)
            has = omni.find(types.EXTENSIONS, f"schematic-{context.cluster}") if there else None
            begun = (
                omni.resources(types.MACHINE_SET_NODE, {types.LABEL_CLUSTER: context.cluster})
                if there
                else []
            )
            machines = omni.machines() if begun else []
            moved = self._moved(context.cluster, begun, machines)
            backups = check_backups(omni) if "backup_every" in self.settings else None
        if backups and backups.status == "fail":
            return (str(backups),)
        if moved:
            return (_MOVED.format(", ".join(moved)),)
        if dropped := self._dropped(context, begun, machines):
            return (_DROPPED.format(", ".join(dropped)),)
        if others := self._other_sets(context.cluster, begun):
            return (_OTHER_SETS.format(", ".join(others)),)
        extensions = self.settings.get("extensions")
        if begun and extensions and extensions != (list(has.spec.extensions) if has else []):
            return (_OTHER_EXTENSIONS,)
        wanted = self.settings["cluster"]
        found = [
            (name, f"v{runs}", str(wanted[f"{name.lower()}_version"]))
            for name, runs in (
                ("Talos", there.spec.talos_version if there else ""),
                ("Kubernetes", there.spec.kubernetes_version if there else ""),
            )
            if runs
        ]
        return tuple(
            f"the cluster runs {name} {runs}, but the spec has {says}; an unattended Omni upgrade could leave Vault"
            f" sealed. Run `meshlab apply --upgrade {name.lower()}` first, or set {runs} in the spec"
            for name, runs, says in found
            if runs != says
        )

    def _dropped(self, context: Context, nodes: list[Resource], machines: list[Resource]) -> list[str]:
        """Return the members that a sync would wipe without a drain or a quorum check, except replaced instances."""
        joins = self.settings["joined_by"].values()
        if not all(
            step in context.results for step in joins
        ):  # not every machine has joined, so nothing can be synced yet
            return []
        surplus = {node.id for node in nodes} - {uuid_of(context, step) for step in joins}
        dropped = [one for one in machines if one.id in surplus]
        instances = [one for one in dropped if any(is_at(one, address) for address in self.settings["cloud"])]
        replaced = {one.id for one in away(context, instances)}
        return [one.spec.network.hostname or one.id for one in dropped if one.id not in replaced]

    @staticmethod
    def _other_sets(cluster: str, nodes: list[Resource]) -> list[str]:
        """Return the machine sets that have machines and that no meshlab template defines."""
        from meshlab.live.omni import resources as types

        used = {node.labels[types.LABEL_MACHINE_SET] for node in nodes}
        used -= {f"{cluster}-control-planes", f"{cluster}-workers"}
        return sorted(name for name in used if not name.startswith(f"{cluster}-{set_of('')}"))

    def _moved(self, cluster: str, nodes: list[Resource], machines: list[Resource]) -> list[str]:
        """Gives the machines that the spec has in a class and Omni not in that one, or the other way round."""
        from meshlab.live.omni import resources as types

        names = {one.id: one.spec.network.hostname for one in machines}
        classes = self.settings.get("classes", {})
        wanted = {name: f"{cluster}-{set_of(group)}" for name, group in classes.items()}
        has = {
            names.get(node.id): node.labels[types.LABEL_MACHINE_SET]
            if types.LABEL_BY_CLASS in node.labels
            else None
            for node in nodes
        }
        return [name for name in self.settings["nodes"] if name in has and has[name] != wanted.get(name)]

    def undo(self, context: Context) -> Result:
        """Gives the cluster up.

        Machines that are left out, and instances that are silent, are forgotten first: Omni would wait for them until
        it can reset them. An instance's disk goes with it, in a later step.
        """
        from meshlab.live.omni import clusters
        from meshlab.live.omni import resources as types

        left_out = self.settings.get("left_out", ())
        cloud = self.settings.get("cloud", ())
        with asking_omni(context, self.step.title, changing=True) as omni:
            machines = [one for one in omni.machines() if one.spec.cluster == context.cluster]
            instances = [one for one in machines if any(is_at(one, address) for address in cloud)]
            given_up = {one.id for one in machines if any(is_at(one, address) for address in left_out)}
            for id in sorted(given_up | {one.id for one in away(context, instances)}):
                omni.remove(types.LINK, id)
            clusters.delete(omni, context.cluster, self._waiting(context, omni))
        return {}

    def _waiting(self, context: Context, omni: OmniClient) -> Callable[[Callable[[], list[str]]], None]:
        """Gives how to wait until Omni has cleaned up; who waits in vain is told for which machine."""

        def wait(still: Callable[[], list[str]]) -> None:
            def gone() -> Probe:
                left = still()
                return Absent(f"Omni is still removing {', '.join(left[:3])}{silent()}") if left else Found()

            context.wait_until(gone, context.target.patience.deletion, self.step.title)

        def silent() -> str:
            given_up = self.settings.get("left_out", ())
            names = [
                one.spec.network.hostname or one.id
                for one in omni.machines()
                if one.spec.cluster == context.cluster
                and not one.spec.connected
                and not any(is_at(one, address) for address in given_up)
            ]
            if not names:
                return ""
            hint = ", or skip it with --leave-out" if self.step.intent == "remove" else ""
            return f" and is waiting for {', '.join(names)} (disconnected): power it on{hint}"

        return wait


def _has_written(context: Context) -> bool:
    """Return whether this state has begun to create or delete the cluster in Omni."""
    steps = ("omni/cluster", "remove/omni/cluster")
    return any(row.step in steps and row.kind is Kind.INTENT for row in context.ownership.current_rows)


def _edits(
    changes: list[Change], authors: Mapping[tuple[str, str], Author], nodes: Mapping[str, Resource]
) -> Iterator[Edit]:
    """Says where the cluster is not as its template says, and who has made it so where Omni tells."""
    for change in changes:
        edits = differences(change)
        if author := authors.get((change.kind.name, change.id)):
            edits[-1] = replace(edits[-1], words=f"{edits[-1]}: {author}")
        interrupts = interrupted(change, nodes)
        yield from (replace(edit, interrupts=interrupts) for edit in edits)


class Running(Waiting):
    """Omni calls the cluster ready: every machine is configured, etcd and the Kubernetes API are healthy."""

    name = "omni.running"
    patience = "machine_running"

    def look(self, context: Context) -> Probe:
        from meshlab.live.omni import resources as types

        context.insist("omni/cluster")
        names = {
            uuid_of(context, step) if step in context.results else step: name
            for name, step in self.settings["joined_by"].items()
        }
        with asking_omni(context, self.step.title) as omni:
            found = omni.find(types.CLUSTER_STATUS, context.cluster)
            machines = omni.resources(types.CLUSTER_MACHINE_STATUS, {types.LABEL_CLUSTER: context.cluster})
        # Omni calls a cluster ready, too, for the moment in which its machines are not counted yet.
        ready = {m.id for m in machines if m.spec.ready and m.spec.config_up_to_date}
        if found is not None and found.spec.ready and ready >= names.keys():
            return Found({"machines": found.spec.machines.total})
        wrong = [
            f"{names.get(m.id, m.id)}: {m.spec.last_config_error}"
            for m in machines
            if m.spec.last_config_error
        ]
        if wrong:
            raise StepFailed(f"{self.step.title}: machine config rejected: {'; '.join(wrong)}", "retry")
        stages = [f"{names.get(m.id, m.id)} {_stage(m.spec)}" for m in machines if not m.spec.ready]
        return Absent(f"not ready: {', '.join(stages)}" if stages else "the cluster is not ready in Omni yet")


def _stage(spec: Any) -> str:
    if not spec.config_up_to_date:
        return "has not applied its machine config yet"
    word = spec.DESCRIPTOR.fields_by_name["stage"].enum_type.values_by_number[spec.stage].name
    return str(word).lower().replace("_", " ")


class Talosconfig(Operation):
    """Our way to the machines, through Omni: no key is in it, each call is signed by our service account."""

    name = "omni.talosconfig"
    repeatable = True

    def probe(self, context: Context) -> Probe:
        kept = context.connections.talosconfig
        mine = kept is not None and kept.through_omni and kept.cluster == context.cluster
        return Found({"kept": TALOSCONFIG}) if mine else Absent()

    def perform(self, context: Context) -> Result:
        from meshlab.live.secret import Secret

        with asking_omni(context, self.step.title) as omni:
            text = omni.talosconfig(context.cluster)
        context.strongbox.put(TALOSCONFIG, Secret(text, name="talosconfig"), replace=True)
        return {"kept": TALOSCONFIG}


class Kubeconfig(Operation):
    """A one-year admin token for Omni's Kubernetes API proxy, reissued if it expires or is revoked."""

    name = "omni.kubeconfig"
    repeatable = True

    def probe(self, context: Context) -> Probe:
        from meshlab.live.kubeconfig import Kubeconfig as Credentials

        kept = context.strongbox.get(KUBECONFIG)
        if kept is None:
            return Absent()
        end = Credentials.read(kept).token_ends
        soon = end is not None and end - datetime.now(UTC) < RENEWAL
        said = f"expires on {end:%Y-%m-%d}" if end else ""
        if soon:
            return Found({"kept": KUBECONFIG}, (Edit("token", said, "renewed", f"the token {said}"),))
        if self._rejected(context):
            edit = Edit("token", "revoked", "reissued", "Omni rejects the stored token (HTTP 401)")
            return Found({"kept": KUBECONFIG}, (edit,))
        return Found({"kept": KUBECONFIG})

    @staticmethod
    def _rejected(context: Context) -> bool:
        """Deleting a signing key in Omni revokes every token that it signed, whatever its expiry date."""
        from meshlab.live.kubernetes import KubernetesError

        try:
            with context.connections.stored_kubernetes() as api:
                api.text("GET", "/version")
        except KubernetesError as error:  # the Kubernetes steps report any other failure
            return error.status == 401
        return False

    def perform(self, context: Context) -> Result:
        with asking_omni(context, self.step.title) as omni:
            made = omni.kubeconfig(context.cluster, "meshlab", [ADMINISTRATORS], TOKEN_LIFETIME)
        context.strongbox.put(KUBECONFIG, made, replace=True)
        return {"kept": KUBECONFIG}


OPERATIONS = (
    Cluster,
    Running,
    Talosconfig,
    Kubeconfig,
)
