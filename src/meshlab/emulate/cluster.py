"""Assemble the emulated environment of a cluster spec.

It consists of an empty AWS account, the bare-metal Talos machines, Omni (Sidero's cluster manager) and the
Talos discovery service. They communicate over an emulated network on this host's loopback
addresses.
"""

import asyncio
import contextlib
import math
import shutil
from collections.abc import Callable
from dataclasses import replace
from ipaddress import IPv4Network
from pathlib import Path
from typing import Any

from meshlab.emulate import requirements
from meshlab.emulate.aws.cloud import AwsCloud
from meshlab.emulate.aws.existing_network import create_existing_networks
from meshlab.emulate.aws.instances import EmulatedInstance, PowerHooks
from meshlab.emulate.aws.settings import AwsSettings
from meshlab.emulate.kubernetes.system_manifests import build_cni_placeholder
from meshlab.emulate.kubespan.discovery import DiscoveryService
from meshlab.emulate.network.addresses import PRIVATE_RANGES, find_private_range, loopback
from meshlab.emulate.network.api_faults import ApiFaultInjector
from meshlab.emulate.network.emulated_network import EmulatedNetwork
from meshlab.emulate.network.links import LinkPolicy
from meshlab.emulate.network.sources import can_identify_users
from meshlab.emulate.omni.joining import join
from meshlab.emulate.omni.service import Omni
from meshlab.emulate.omni.versions import select_omni_version
from meshlab.emulate.pods.pods import LocalPodRuntime
from meshlab.emulate.processes import binaries
from meshlab.emulate.processes.processes import ProcessTable
from meshlab.emulate.talos.environment import MachineProtocol, Site
from meshlab.emulate.talos.hardware import DiskSpec, Hardware
from meshlab.emulate.talos.hooks import ClusterHooks
from meshlab.emulate.talos.machine import Machine
from meshlab.emulate.timings import Timings
from meshlab.live import private_file
from meshlab.live.omni.accounts import KEY_FILE
from meshlab.live.omni.signature import ServiceAccount
from meshlab.live.secret import Secret
from meshlab.live.talos.extensions import OFFICIAL_AMI, Extensions
from meshlab.live.target import DialRule, ReachRule, Target, TargetTimeouts
from meshlab.model import Disk, Topology
from meshlab.model import Machine as MachineSpec
from meshlab.model.components import Networks

Progress = Callable[[str], None]
PUBLIC_CIDR, PUBLIC_LOOPBACK_CIDR = "54.214.0.0/16", "127.214.0.0/16"
"""The range of emulated public IP addresses, and the loopback range that it maps to."""
BOOT_TIMEOUT_S = 300.0
"""Timeout for bare-metal machines to reach maintenance mode. An idle host needs a second or two."""


class EmulatedCluster:
    """All emulators and machines that one supervisor runs.

    Parameters
    ----------
    topology
        The cluster to emulate. Machines need private IPv4 addresses.
    state
        The state directory. The caller is responsible for removing it.
    private
        Whether clients can reach the private addresses of EC2 machines, as through a VPN.
        Otherwise only the public addresses are reachable.
    api_faults
        Seed for random faults in user calls to AWS, Talos, Kubernetes and Vault. None disables them.
    omni
        Whether bare-metal machines boot from Omni installation media and join Omni.
        EC2 machines follow their user data.
    install_cni
        Whether to install a placeholder for a CNI other than flannel.
    """

    def __init__(
        self,
        topology: Topology,
        state: Path,
        *,
        timings: Timings | None = None,
        private: bool = True,
        api_faults: int | None = None,
        omni: bool = False,
        install_cni: bool = False,
    ) -> None:
        cni = topology.versions.cni
        self._cni = build_cni_placeholder(cni) if install_cni and cni != "flannel" else []
        self._boots_from_omni_media = omni
        self.topology = topology
        self.state = state
        self.timings = timings or Timings()
        requirements.check(topology)
        addresses = {m.name: m.address for m in topology.machines}
        self.private = private
        self.network = EmulatedNetwork(addresses)
        self.processes = ProcessTable(state, self.network)
        self.pods = LocalPodRuntime(
            self.network,
            self.processes,
            state,
            addresses,
            pod_network=topology.networks.pods,
            cloud=self._build_aws_environment,
        )
        self.hooks = ClusterHooks(
            self.network,
            self.processes,
            self.pods,
            service_network=topology.networks.services,
            cores={m.name: _resolve_cores_and_memory(topology, m)[0] for m in topology.machines},
            extra_manifests=self._cni,
        )
        self.discovery = DiscoveryService(ttl_s=self.timings.discovery_ttl_s)
        self.site = Site(
            hooks=self.hooks,
            discovery=self.discovery,
            timings=self.timings,
            exposure=self.network,
            reachable_by=self.is_reachable,
            on_shutdown=self._on_machine_shutdown,
            join=join,
            planned_addresses=tuple(addresses.values()),
        )
        self.api_faults = self.site.api_faults = ApiFaultInjector(api_faults)
        self.hooks.site = self.site
        self.cloud = AwsCloud(
            _build_aws_settings(topology),
            hooks=PowerHooks(
                on_running=self._on_instance_running,
                on_stopped=self._on_instance_stopped,
                on_terminated=self._on_instance_terminated,
                on_rebooted=self._on_instance_rebooted,
                on_public_ip_changed=self._on_public_ip_changed,
                console=self._read_console,
            ),
            processes=self.processes,
            state_dir=state,
        )
        self.cloud.faults.api_faults = self.api_faults
        self.account = ServiceAccount.generate("meshlab")
        self.omni = Omni(self.site, [self.account], folder=state)
        self.omni.set_version(select_omni_version(topology.versions))
        self._omni_port = 0

    async def start(self, progress: Progress) -> None:
        """Start AWS and Omni, power on the bare-metal machines and wait for maintenance mode."""
        self._configure_links()
        if not can_identify_users():
            progress(
                "warning: this OS does not report who owns a connection, so other users of this machine can reach "
                "the embedded cluster"
            )
        with contextlib.suppress(binaries.MissingBinary):
            etcd = await asyncio.to_thread(binaries.select_etcd)
            if etcd.concern:
                progress(f"warning: {etcd}")
        if self._cni:
            progress(
                f"note: the spec has `cni: {self.topology.versions.cni}`, so the emulator installs a placeholder CNI; "
                "on real machines you install the CNI yourself"
            )
        progress("starting the AWS emulator")
        await self.cloud.start()
        await create_existing_networks(self.cloud.backend, self.topology)
        self.cloud.credentials.save(self.state)
        progress("starting Omni")
        await self.start_omni()
        if self.topology.orchestrator and self.topology.orchestrator.backup_every:
            self.omni.configure_backup_store()
            progress("note: the emulated Omni accepts `backup-every`, but takes no etcd backups")
        private_file.write(self.state / KEY_FILE, self.account.environment_value().reveal())
        regions = {site.name for site in self.topology.sites if site.place == "aws-region"}
        bare_metal = [m for m in self.topology.machines if m.site not in regions]
        progress(f"powering on bare-metal machines: {len(bare_metal)}")
        for machine_spec in bare_metal:
            await self._create_machine(machine_spec).power_on()
        for machine_spec in bare_metal:
            await self.site.machines[machine_spec.name].wait_for("maintenance", BOOT_TIMEOUT_S)

    async def start_omni(self) -> None:
        """Start the Omni API. A restart reuses the same port."""
        url = await self.omni.start(port=self._omni_port)
        self._omni_port = int(url.rpartition(":")[2])

    async def stop_omni(self) -> None:
        """Stop the Omni API. Its machines keep running."""
        await self.omni.stop()

    def _configure_links(self) -> None:
        """Apply the spec's latency and loss to every pair of machines."""
        for source in self.topology.machines:
            for target in self.topology.machines:
                if source.name != target.name:
                    self.network.set_link(
                        source.name, target.name, self.base_policy(source.name, target.name)
                    )

    def base_policy(self, source: str, target: str) -> LinkPolicy:
        """Return a link's fault-free policy: the spec's median latency, jitter and loss.

        Bandwidth is unlimited, because loopback throughput is not representative.
        """
        link = self.topology.link_between(source, target)
        if link is None:
            return LinkPolicy()
        median = link.latency.quantile(0.5)
        p90 = link.latency.quantile(0.9)
        return LinkPolicy(delay_s=median, jitter_s=max(0.0, min(median, p90 - median)), loss=link.loss)

    def is_reachable(self, source: str, target: str) -> bool:
        """Return whether the underlay currently carries packets from `source` to `target`."""
        return (
            self.network.powered(source)
            and self.network.powered(target)
            and not self.network.link(source, target).cut
        )

    def _create_machine(self, machine_spec: MachineSpec, instance: EmulatedInstance | None = None) -> Machine:
        hardware = _build_hardware(self.topology, machine_spec, instance)
        if self._boots_from_omni_media and instance is None:
            url = f"{self.omni.url}?jointoken={self.omni.join_token.reveal()}"
            hardware = replace(hardware, kernel_arguments=(f"siderolink.api={url}",))
        user_data = instance.user_data.decode() if instance and instance.user_data else ""
        secret = Secret(user_data, name="user data") if user_data else None
        return Machine(hardware, self.site, self.state / "machines" / machine_spec.name, user_data=secret)

    def _build_aws_environment(self, name: str) -> dict[str, str]:
        """Return environment variables that point a machine's pods at the AWS emulator instead of real AWS.

        There is no metadata service, so pods on an instance receive the instance's credentials directly.
        """
        environment = {"AWS_KMS_ENDPOINT": self.cloud.endpoint, "AWS_EC2_METADATA_DISABLED": "true"}
        machine = self.site.machines.get(name)
        if machine is None or not machine.hardware.instance_id:
            return environment
        key = self.cloud.roles.get_credentials(machine.hardware.instance_id)
        return environment | {
            "AWS_ACCESS_KEY_ID": key.access_key,
            "AWS_SECRET_ACCESS_KEY": key.secret_key.reveal(),
        }

    def _find_machine_spec(self, instance: EmulatedInstance) -> MachineSpec | None:
        return next((m for m in self.topology.machines if m.address == instance.private_ip), None)

    async def _on_instance_running(self, instance: EmulatedInstance) -> None:
        machine_spec = self._find_machine_spec(instance)
        if machine_spec is None:
            return  # An instance at an address outside the spec runs without a Talos machine.
        machine = self.site.machines.get(machine_spec.name)
        if machine is None or machine.hardware.instance_id != instance.id:
            machine = self._create_machine(machine_spec, instance)
        machine.hardware = replace(
            machine.hardware, external_address=instance.public_ip, external_known_at_boot=True
        )
        self.network.power(machine_spec.name, True)
        self._expose(machine_spec, instance)
        await machine.power_on()

    async def _on_public_ip_changed(self, instance: EmulatedInstance) -> None:
        machine_spec = self._find_machine_spec(instance)
        machine = self.site.machines.get(machine_spec.name) if machine_spec else None
        if machine_spec is not None and machine is not None and machine.hardware.instance_id == instance.id:
            machine.hardware = replace(
                machine.hardware, external_address=instance.public_ip, external_known_at_boot=False
            )
            self._expose(machine_spec, instance)

    def _expose(self, machine_spec: MachineSpec, instance: EmulatedInstance) -> None:
        if not self.private:
            public_address = (
                DialRule(PUBLIC_CIDR, PUBLIC_LOOPBACK_CIDR).apply(instance.public_ip)
                if instance.public_ip
                else None
            )
            self.network.restrict_to_public_address(machine_spec.name, public_address=public_address)

    def _on_machine_shutdown(self, machine: MachineProtocol) -> None:
        """Stop an instance that shuts itself down, following `InstanceInitiatedShutdownBehavior`."""
        instance_id = machine.hardware.instance_id
        if instance_id and self.cloud.instances.state(instance_id) == "running":
            self.cloud.instances.stop([instance_id])

    async def _on_instance_stopped(self, instance: EmulatedInstance) -> None:
        await self._power_off_instance(instance)

    async def _on_instance_terminated(self, instance: EmulatedInstance) -> None:
        machine_spec = await self._power_off_instance(instance)
        if machine_spec is not None:
            self.site.machines.pop(machine_spec.name, None)
            shutil.rmtree(self.state / "machines" / machine_spec.name, ignore_errors=True)

    async def _power_off_instance(self, instance: EmulatedInstance) -> MachineSpec | None:
        machine_spec = self._find_machine_spec(instance)
        if machine_spec is None or machine_spec.name not in self.site.machines:
            return None
        if self.site.machines[machine_spec.name].hardware.instance_id != instance.id:
            return None
        await self.site.machines[machine_spec.name].power_off()
        return machine_spec

    async def _on_instance_rebooted(self, instance: EmulatedInstance) -> None:
        machine_spec = await self._power_off_instance(instance)
        if machine_spec is not None:
            self.network.power(machine_spec.name, True)
            await self.site.machines[machine_spec.name].power_on()

    def _read_console(self, instance: EmulatedInstance) -> str:
        machine_spec = self._find_machine_spec(instance)
        machine = self.site.machines.get(machine_spec.name) if machine_spec else None
        return (
            "".join(machine.kernel.lines) if machine and machine.hardware.instance_id == instance.id else ""
        )

    def target(self) -> Target:
        """Return the target that live clients use to connect to this cluster."""
        cloud_networks = {site.network for site in self.topology.sites if site.place == "aws-region"}
        used_ranges = {
            PRIVATE_RANGES[0],
            *(find_private_range(machine.address) for machine in self.topology.machines),
        }
        rules = [DialRule(cidr, loopback(cidr)) for cidr in PRIVATE_RANGES if cidr in used_ranges]
        return Target(
            name="embedded",
            directory=self.state,
            real=False,
            region=self.cloud.settings.region,
            aws_endpoint=self.cloud.endpoint,
            dial_rules=(*rules, DialRule(PUBLIC_CIDR, PUBLIC_LOOPBACK_CIDR)),
            reach=()
            if self.private
            else tuple(ReachRule(network, "public") for network in sorted(cloud_networks)),
            timeouts=TargetTimeouts.short(),
            omni_endpoint=self.omni.url,
            mode="omni" if self._boots_from_omni_media else "direct",
        )

    def status(self) -> dict[str, Any]:
        """Return the status of all machines, pods and processes."""
        return {
            "spec": self.topology.name,
            # "struck" counts the random API faults injected so far.
            "struck": dict(self.api_faults.injected_counts),
            "machines": [self._describe_machine(m) for m in self.topology.machines],
            "api_server": self.hooks.api_server,
            "controller_manager": self.hooks.controller_manager,
            "scheduler": self.hooks.scheduler,
            "api_servers": list(self.hooks.api_servers()),
            "pods": self.pods.running(),
            "processes": [
                {"name": c.name, "pid": c.pid, "machine": c.machine} for c in self.processes.running()
            ],
            "aws_endpoint": self.cloud.endpoint,
        }

    def _describe_machine(self, machine_spec: MachineSpec) -> dict[str, Any]:
        machine = self.site.machines.get(machine_spec.name)
        return {
            "name": machine_spec.name,
            "address": machine_spec.address,
            # "dial" is the loopback address that clients connect to.
            "dial": loopback(machine_spec.address),
            "stage": machine.stage if machine else "not there",
            "powered": self.network.powered(machine_spec.name) and machine is not None and machine.powered,
            "instance": machine.hardware.instance_id if machine else "",
            "running": [child.name for child in self.processes.running(machine_spec.name)],
        }

    async def stop(self) -> None:
        """Stop all machines, then the services that they depend on."""
        await self.omni.stop()
        for machine in list(self.site.machines.values()):
            await machine.power_off()
        await self.pods.close(grace_s=1.0)
        await self.cloud.stop()
        await self.processes.close(grace_s=3.0)
        await self.network.close()


def _build_aws_settings(topology: Topology) -> AwsSettings:
    """An AWS account in the cluster's region, whose quotas suffice to replace every instance."""
    instances = [machine for machine in topology.machines if machine.instance_type]
    networks = (topology.networks.pods, topology.networks.services)
    unused_defaults = {
        IPv4Network(cidr) for cidr in (Networks.pods, Networks.services) if cidr not in networks
    }
    return AwsSettings(
        region=topology.aws_region or AwsSettings.region,
        talos_versions=(topology.versions.talos,),
        zone_ids={zone.name: zone.zone_id for zone in topology.zones if zone.zone_id},
        standard_vcpus=max(AwsSettings.standard_vcpus, 2 * sum(machine.cores for machine in instances)),
        addresses=max(AwsSettings.addresses, sum(machine.elastic_ip for machine in instances)),
        refused_networks=tuple(
            entry for entry in AwsSettings.refused_networks if entry[0] not in unused_defaults
        ),
    )


def _resolve_cores_and_memory(topology: Topology, machine: MachineSpec) -> tuple[int, int]:
    """Return a machine's cores and memory in bytes. Unspecified values are sized to fit its workloads."""
    workloads = [workload for workload in topology.workloads if machine.name in workload.machines]
    return (
        machine.cores or 4 + math.ceil(sum(workload.cores for workload in workloads)),
        int(machine.memory or 8 * 2**30 + sum(workload.memory for workload in workloads)),
    )


def _build_hardware(
    topology: Topology, machine_spec: MachineSpec, instance: EmulatedInstance | None
) -> Hardware:
    # A replacement instance gets a new hardware identity, even at the same address.
    identity = f"{topology.name}/{machine_spec.name}" + (f"/{instance.id}" if instance else "")
    site = next(s for s in topology.sites if s.name == machine_spec.site)
    zone = next((z for z in topology.zones if z.name == machine_spec.zone), None)
    # A disk of unstated size is the default EBS volume, or on bare metal large enough for the workloads.
    volume_bytes = sum(sum(w.volumes.values()) for w in topology.workloads if machine_spec.name in w.machines)
    default_size_bytes = 50 * 2**30 if instance else 100e9 + volume_bytes
    system_disk = next((disk for disk in machine_spec.disks if disk.system), Disk("xvda", 0))
    # The launch request has the current size; the spec is the one that the emulator started with.
    launched_bytes = instance.root_volume_bytes if instance else None
    disks = tuple(
        DiskSpec(
            disk.name,
            int((launched_bytes if disk is system_disk else None) or disk.size or default_size_bytes),
            "sata" if disk.medium in ("ssd", "hdd") and not instance else "nvme",
            rotational=disk.medium == "hdd",
        )
        for disk in (system_disk, *(disk for disk in machine_spec.disks if disk is not system_disk))
    )
    return Hardware(
        name=machine_spec.name,
        address=machine_spec.address,
        network=(zone.subnet if zone else "")
        or site.network
        or str(find_private_range(machine_spec.address)),
        location=site.name,
        external_address=(instance.public_ip if instance else None),
        platform="aws" if instance else "metal",
        region=site.region,
        zone=machine_spec.zone,
        instance_type=machine_spec.instance_type,
        instance_id=instance.id if instance else "",
        installed=instance is not None,
        extensions=OFFICIAL_AMI if instance else Extensions(),
        talos=(instance and instance.talos) or topology.versions.talos,
        disks=disks,
        memory_bytes=_resolve_cores_and_memory(topology, machine_spec)[1],
    ).with_identity(identity)
