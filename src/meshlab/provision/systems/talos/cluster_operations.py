"""The machines together: etcd founded once, its voters, the kubeconfig, the mesh."""

from __future__ import annotations

from typing import Any

from meshlab.provision.plan.field_diff import Edit
from meshlab.provision.state.connections import KUBECONFIG
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Operation, Waiting
from meshlab.provision.systems.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.systems.talos.calls import (
    LOOK_S,
    etcd_members,
    etcd_state,
    id_of,
    member_of,
    peer_hosts,
    peers_up,
    talos_errors,
    unconfigured,
)

_REPAIR = "To repair etcd membership, run `meshlab apply --repair-members`"


class ReadyToBootstrap(Waiting):
    """Every control plane has its configuration, and its etcd waits for somebody to found the cluster."""

    name = "talos.ready-to-bootstrap"
    patience = "machine_running"

    def look(self, context: Context) -> Probe:
        if late := unconfigured(context, self.settings):
            return Absent(f"{', '.join(late)}: not configured yet")
        states = {address: etcd_state(context, address) for address in self.settings["control_plane"]}
        waiting = [a for a, state in states.items() if state not in ("Preparing", "Running")]
        if waiting:
            return Absent(
                f"etcd on {', '.join(waiting)} is not ready: " + ", ".join(states[a] for a in waiting)
            )
        return Found({"etcd": states})


class Bootstrap(Operation):
    """Founds the cluster's etcd, on one machine, once in the cluster's life.

    Nothing in Talos stops a second machine from founding a second cluster. So: the machine is chosen in the plan,
    every control plane must show an etcd that waits and no member list anywhere, and after an unclear answer only
    that same machine is asked again - it answers ALREADY_EXISTS if it is done (facts: live-bringup 1.9).
    """

    name = "talos.bootstrap"
    founds = "etcd"
    repeatable = True

    def probe(self, context: Context) -> Probe:
        late = unconfigured(context, self.settings)
        addresses = [address for address in self.settings["control_plane"] if address not in late]
        lists = {address: etcd_members(context, address) for address in addresses}
        clusters = {frozenset(member.id for member in members) for members in lists.values() if members}
        if len(clusters) > 1 and not frozenset.intersection(*clusters):
            raise StepFailed(
                "found two separate etcd clusters: "
                + "; ".join(f"{a} lists {len(m)} members" for a, m in lists.items() if m)
                + ". Reset the nodes of the unwanted cluster, then resume",
                "needs-you",
            )
        if clusters:
            return Found({"members": max(len(members) for members in lists.values())})
        states = {address: etcd_state(context, address) for address in addresses}
        if all(state == "Preparing" for state in states.values()):
            return Absent("etcd is not bootstrapped yet")
        raise StepFailed("etcd lists no members but is not awaiting bootstrap: " + str(states), "retry")

    def unmet(self, context: Context) -> tuple[str, ...]:
        return ()

    def perform(self, context: Context) -> Result:
        from meshlab.live.talos.errors import TalosError

        node = str(self.settings["node"])
        with talos_errors(self.step.title, changing=True), context.connections.talos(node) as client:
            try:
                client.bootstrap()
            except TalosError as error:
                if error.code != "ALREADY_EXISTS":
                    raise
        return context.wait_until(
            lambda: self._founded(context), context.target.patience.etcd_voters, "waiting for etcd to start"
        )

    def _founded(self, context: Context) -> Probe:
        members = etcd_members(context, str(self.settings["node"]))
        return Found({"members": len(members)}) if members else Absent("no etcd member is listed yet")

    def never_happened(self, context: Context) -> bool:
        # The probe said Absent only because all control planes answered, wait, and list nobody; and the call goes
        # to the same machine again.
        return True


class EtcdVoters(Waiting):
    """All control planes are voters of one etcd: learners are promoted one at a time, and do not count before.

    Settings: `control_plane`, their addresses; `without`, name and address of a master that must be no member.
    """

    name = "talos.etcd-voters"
    patience = "etcd_voters"

    def look(self, context: Context) -> Probe:
        context.insist(*self.settings.get("reached_by", ()))
        if late := unconfigured(context, self.settings):
            return Absent(f"{', '.join(late)}: not configured yet")
        wanted = len(self.settings["control_plane"])
        seen: dict[str, frozenset[int]] = {}
        for address in self.settings["control_plane"]:
            members = etcd_members(context, address, insist=True)
            # A member has no name before it has started for the first time.
            learners = [m.hostname or ", ".join(m.peer_urls) for m in members if m.is_learner]
            gone = list(self.settings.get("without", ()))
            if any({member.hostname, *peer_hosts(member)}.intersection(gone) for member in members):
                return Absent(f"{gone[0]} is still a member of etcd")
            if len(members) < wanted:
                return Absent(f"{address} lists {len(members)} of {wanted} etcd members", _REPAIR)
            if learners:
                return Absent(f"{', '.join(learners)} is still an etcd learner", _REPAIR)
            seen[address] = frozenset(member.id for member in members)
        if len(set(seen.values())) > 1:
            return Absent("the control-plane nodes disagree on etcd membership")
        with (
            talos_errors(self.step.title),
            context.connections.talos(next(iter(seen)), timeout_s=LOOK_S) as client,
        ):
            leader = int(client.etcd_status().leader)
        return Found({"voters": wanted}) if leader else Absent("etcd has no leader yet")


def renewal(certificate: str) -> tuple[Edit, ...]:
    """Gives the edit that renews a certificate of ours, in the month before its end and after it; none before."""
    from meshlab.live.talos.pki import ends_soon

    end = ends_soon(certificate)
    return (
        (Edit("certificate", f"expires on {end}", "renewed", f"certificate expires on {end}"),) if end else ()
    )


class Member(Operation):
    """The membership of one machine in etcd, asked of the other masters: it may be dead. Only to be taken away.

    Settings: `machine` and `address`, of a master, or `member`, any other's id; `control_plane`, the other masters.
    """

    name = "talos.member"

    def probe(self, context: Context) -> Probe:
        _, found = self._member(context)
        return Found({"member": id_of(found)}) if found is not None else Absent("not an etcd member")

    def _member(self, context: Context) -> tuple[str, Any]:
        """Gives a master that knows the members, and the one that is meant; None where it lists none.

        Raises
        ------
        StepFailed
            None of the others lists any member: etcd has no quorum.
        """
        for other in self.settings["control_plane"]:
            if members := etcd_members(context, other):
                if meant := self.settings.get("member"):
                    return other, next((one for one in members if id_of(one) == meant), None)
                return other, member_of(members, self.settings.get("machine"), self.settings["address"])
        raise StepFailed(
            f"{self.step.title}: cannot list etcd members; quorum may be lost", "retry", silent=True
        )

    def perform(self, context: Context) -> Result:
        raise StepFailed(f"{self.step.title}: this step can only remove etcd members")

    def undo(self, context: Context) -> Result:
        return self._removed(context, *self._member(context))

    def _removed(self, context: Context, knows: str, member: Any) -> Result:
        if member is None:
            return {}
        with talos_errors(self.step.title, changing=True), context.connections.talos(knows) as client:
            client.etcd_remove_member(member.id)
        return {"member": id_of(member)}


class Rejoin(Member):
    """A master without a vote forgets its etcd and joins anew. Settings: those of `Member`, for a master."""

    name = "talos.rejoin"
    repeatable = True

    def probe(self, context: Context) -> Probe:
        _, found = self._member(context)
        if found is None or found.is_learner:
            return Absent("not an etcd member" if found is None else "still an etcd learner")
        return Found({"member": id_of(found)})

    def perform(self, context: Context) -> Result:
        address = str(self.settings["address"])
        if etcd_state(context, address) != "Preparing":  # else it is empty already, and on its way
            knows, found = self._member(context)
            if found is not None and not found.is_learner:  # promoted since the probe
                return {"member": id_of(found)}
            # First: it must not be promoted between the look and the wipe.
            self._removed(context, knows, found)
            with talos_errors(self.step.title, changing=True), context.connections.talos(address) as client:
                client.reset(graceful=False, reboot=True, wipe=("EPHEMERAL",))
        patience = context.target.patience.machine_running
        return context.wait_until(lambda: patiently(lambda: self.probe(context)), patience, self.step.title)


class Kubeconfig(Operation):
    """Fetches an admin kubeconfig into the strongbox."""

    name = "talos.kubeconfig"
    repeatable = True

    def probe(self, context: Context) -> Probe:
        from meshlab.live.kubeconfig import Kubeconfig as Credentials

        kept = context.strongbox.get(KUBECONFIG)
        if kept is None:
            return Absent()
        return Found({"kept": KUBECONFIG}, renewal(Credentials.read(kept).certificate))

    def perform(self, context: Context) -> Result:
        def fetch() -> Probe:
            address = str(self.settings["node"])
            with talos_errors(self.step.title), context.connections.talos(address) as client:
                context.strongbox.put(KUBECONFIG, client.kubeconfig(), replace=True)
            return Found({"kept": KUBECONFIG})

        return context.wait_until(
            lambda: patiently(fetch), context.target.patience.kubernetes_api, self.step.title
        )


def patiently(look: Any) -> Probe:
    try:
        probe: Probe = look()
        return probe
    except StepFailed as error:
        if error.reaction in ("stop", "needs-you"):
            raise
        return Absent(str(error))


class Mesh(Waiting):
    """Every machine has an established KubeSpan tunnel to every other one."""

    name = "talos.mesh"
    patience = "mesh"

    def look(self, context: Context) -> Probe:
        context.insist(*self.settings.get("reached_by", ()))
        if late := unconfigured(context, self.settings):
            return Absent(f"{', '.join(late)}: not configured yet")
        machines: dict[str, str] = dict(self.settings["machines"])
        short: list[str] = []
        handshakes: list[float] = []
        for name, address in machines.items():
            up, newest = peers_up(context, address)
            if up < len(machines) - 1:
                short.append(f"{name} {up}/{len(machines) - 1}")
            handshakes.append(newest)
        if short:
            return Absent("KubeSpan peers up: " + ", ".join(short))
        return Found({"tunnels": len(machines) * (len(machines) - 1)})


OPERATIONS = (
    ReadyToBootstrap,
    Bootstrap,
    EtcdVoters,
    Member,
    Rejoin,
    Kubeconfig,
    Mesh,
)
