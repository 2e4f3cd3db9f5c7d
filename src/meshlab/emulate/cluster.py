"""The emulated environment of a spec: an empty AWS account, bare-metal machines, network, Omni and discovery."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import math
import uuid
from collections.abc import Callable
from dataclasses import replace
from ipaddress import IPv4Network
from pathlib import Path
from typing import Any

from meshlab.emulate import requirements
from meshlab.emulate.aws.cloud import AwsCloud
from meshlab.emulate.aws.instances import Instance, PowerHooks
from meshlab.emulate.aws.settings import AwsSettings
from meshlab.emulate.kubernetes.own_objects import cni_placeholder
from meshlab.emulate.kubespan.discovery import DiscoveryService
from meshlab.emulate.network.addresses import RANGES, loopback, range_of
from meshlab.emulate.network.api_faults import Weather
from meshlab.emulate.network.fabric import Fabric, LinkPolicy
from meshlab.emulate.network.sources import users_are_told
from meshlab.emulate.omni.joining import join
from meshlab.emulate.omni.service import Omni
from meshlab.emulate.pods.pods import Pods
from meshlab.emulate.processes import binaries
from meshlab.emulate.processes.processes import ProcessTable
from meshlab.emulate.talos.environment import Host, Site
from meshlab.emulate.talos.hardware import DiskSpec, Hardware
from meshlab.emulate.talos.hooks import ClusterHooks
from meshlab.emulate.talos.machine import Machine
from meshlab.emulate.timings import Timings
from meshlab.live import private_file
from meshlab.live.omni.reach import KEY_FILE
from meshlab.live.omni.signature import ServiceAccount
from meshlab.live.secret import Secret
from meshlab.live.talos.extensions import OFFICIAL_AMI, Extensions
from meshlab.live.target import DialRule, Patience, ReachRule, Target
from meshlab.model import Disk, Topology
from meshlab.model import Machine as Planned
from meshlab.model.components import Networks

Progress = Callable[[str], None]
PUBLIC, PUBLIC_HERE = "54.214.0.0/16", "127.214.0.0/16"
"""The range of emulated public IP addresses, and the loopback range that it maps to."""
START_S = 300.0
"""Timeout for bare-metal machines to reach maintenance mode. An idle host needs a second or two."""


class World:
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
    weather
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
        weather: int | None = None,
        omni: bool = False,
        install_cni: bool = False,
    ) -> None:
        cni = topology.versions.cni
        self._cni = cni_placeholder(cni) if install_cni and cni != "flannel" else []
        self._from_media = omni
        self.topology = topology
        self.state = state
        self.timings = timings or Timings()
        requirements.check(topology)
        addresses = {m.name: m.address for m in topology.machines}
        self.private = private
        self.fabric = Fabric(addresses)
        self.processes = ProcessTable(state, self.fabric)
        self.pods = Pods(
            self.fabric,
            self.processes,
            state,
            addresses,
            network=topology.networks.pods,
            cloud=self._cloud_of,
        )
        self.hooks = ClusterHooks(
            self.fabric,
            self.processes,
            self.pods,
            service_network=topology.networks.services,
            cores={m.name: _size(topology, m)[0] for m in topology.machines},
            extra_manifests=self._cni,
        )
        self.discovery = DiscoveryService(ttl_s=self.timings.discovery_ttl_s)
        self.site = Site(
            hooks=self.hooks,
            discovery=self.discovery,
            timings=self.timings,
            exposure=self.fabric,
            reachable_by=self.reachable,
            switched_off=self._switched_off,
            join=join,
            planned_addresses=tuple(addresses.values()),
        )
        self.weather = self.site.weather = Weather(weather)
        self.hooks.site = self.site
        self.cloud = AwsCloud(
            _account(topology),
            hooks=PowerHooks(
                on_running=self._instance_running,
                on_stopped=self._instance_stopped,
                on_terminated=self._instance_terminated,
                on_rebooted=self._instance_rebooted,
                on_addressed=self._instance_addressed,
                console=self._console,
            ),
            processes=self.processes,
            state_dir=state,
        )
        self.cloud.faults.weather = self.weather
        self.account = ServiceAccount.generate("meshlab")
        self.omni = Omni(self.site, [self.account], folder=state)
        self._omni_port = 0

    async def start(self, progress: Progress) -> None:
        """Start AWS and Omni, power on the bare-metal machines and wait for maintenance mode."""
        self._lay_links()
        if not users_are_told():
            progress(
                "warning: this OS does not report who owns a connection, so other users of this machine can reach "
                "the embedded cluster"
            )
        with contextlib.suppress(binaries.MissingBinary):
            etcd = await asyncio.to_thread(binaries.etcd)
            if etcd.concern:
                progress(f"warning: {etcd}")
        if self._cni:
            progress(
                f"note: the spec has `cni: {self.topology.versions.cni}`, so the emulator installs a placeholder CNI; "
                "on real machines you install the CNI yourself"
            )
        progress("starting the AWS emulator")
        await self.cloud.start()
        self.cloud.credentials.save(self.state)
        progress("starting Omni")
        await self.omni_up()
        if self.topology.orchestrator and self.topology.orchestrator.backup_every:
            self.omni.configure_backup_store()
            progress("note: the emulated Omni accepts `backup-every`, but takes no etcd backups")
        private_file.write(self.state / KEY_FILE, self.account.environment_value().reveal())
        regions = {site.name for site in self.topology.sites if site.place == "aws-region"}
        bare_metal = [m for m in self.topology.machines if m.site not in regions]
        progress(f"powering on bare-metal machines: {len(bare_metal)}")
        for machine_spec in bare_metal:
            await self._machine(machine_spec).power_on()
        for machine_spec in bare_metal:
            await self.site.machines[machine_spec.name].wait_for("maintenance", START_S)

    async def omni_up(self) -> None:
        """Start the Omni API. A restart reuses the same port."""
        url = await self.omni.start(port=self._omni_port)
        self._omni_port = int(url.rpartition(":")[2])

    async def omni_down(self) -> None:
        """Stop the Omni API. Its machines keep running."""
        await self.omni.stop()

    def _lay_links(self) -> None:
        """Apply the spec's latency and loss to every pair of machines."""
        for source in self.topology.machines:
            for target in self.topology.machines:
                if source.name != target.name:
                    self.fabric.set_link(source.name, target.name, self.base_policy(source.name, target.name))

    def base_policy(self, a: str, b: str) -> LinkPolicy:
        """Return a link's fault-free policy: the spec's median latency, jitter and loss.

        Bandwidth is unlimited, because loopback throughput is not representative.
        """
        link = self.topology.link_between(a, b)
        if link is None:
            return LinkPolicy()
        median = link.latency.quantile(0.5)
        p90 = link.latency.quantile(0.9)
        return LinkPolicy(delay_s=median, jitter_s=max(0.0, min(median, p90 - median)), loss=link.loss)

    def reachable(self, source: str, target: str) -> bool:
        """Return whether the underlay currently carries packets from `source` to `target`."""
        return (
            self.fabric.powered(source)
            and self.fabric.powered(target)
            and not self.fabric.link(source, target).cut
        )

    def _machine(self, planned: Planned, instance: Instance | None = None) -> Machine:
        hardware = _hardware(self.topology, planned, instance)
        if self._from_media and instance is None:
            url = f"{self.omni.url}?jointoken={self.omni.join_token.reveal()}"
            hardware = replace(hardware, kernel_arguments=(f"siderolink.api={url}",))
        data = instance.user_data.decode() if instance and instance.user_data else ""
        secret = Secret(data, name="user data") if data else None
        return Machine(hardware, self.site, self.state / "machines" / planned.name, user_data=secret)

    def _cloud_of(self, name: str) -> dict[str, str]:
        """Return environment variables that point a machine's pods at the AWS emulator instead of real AWS.

        There is no metadata service, so pods on an instance receive the instance's credentials directly.
        """
        environment = {"AWS_KMS_ENDPOINT": self.cloud.endpoint, "AWS_EC2_METADATA_DISABLED": "true"}
        machine = self.site.machines.get(name)
        if machine is None or not machine.hardware.instance_id:
            return environment
        key = self.cloud.roles.key_of(machine.hardware.instance_id)
        return environment | {
            "AWS_ACCESS_KEY_ID": key.access_key,
            "AWS_SECRET_ACCESS_KEY": key.secret_key.reveal(),
        }

    def _planned(self, instance: Instance) -> Planned | None:
        return next((m for m in self.topology.machines if m.address == instance.private_ip), None)

    async def _instance_running(self, instance: Instance) -> None:
        machine_spec = self._planned(instance)
        if machine_spec is None:
            return  # An instance at an address outside the spec runs without a Talos machine.
        machine = self.site.machines.get(machine_spec.name)
        if machine is None or machine.hardware.instance_id != instance.id:
            machine = self._machine(machine_spec, instance)
        machine.hardware = replace(machine.hardware, external_address=instance.public_ip, external_told=True)
        self.fabric.power(machine_spec.name, True)
        self._expose(machine_spec, instance)
        await machine.power_on()

    async def _instance_addressed(self, instance: Instance) -> None:
        machine_spec = self._planned(instance)
        machine = self.site.machines.get(machine_spec.name) if machine_spec else None
        if machine_spec is not None and machine is not None and machine.hardware.instance_id == instance.id:
            machine.hardware = replace(
                machine.hardware, external_address=instance.public_ip, external_told=False
            )
            self._expose(machine_spec, instance)

    def _expose(self, planned: Planned, instance: Instance) -> None:
        if not self.private:
            public = DialRule(PUBLIC, PUBLIC_HERE).apply(instance.public_ip) if instance.public_ip else None
            self.fabric.hide(planned.name, behind=public)

    def _switched_off(self, machine: Host) -> None:
        """Stop an instance that shuts itself down, following `InstanceInitiatedShutdownBehavior`."""
        instance = machine.hardware.instance_id
        if instance and self.cloud.instances.state(instance) == "running":
            self.cloud.instances.stop([instance])

    async def _instance_stopped(self, instance: Instance) -> None:
        await self._off(instance)

    async def _instance_terminated(self, instance: Instance) -> None:
        machine_spec = await self._off(instance)
        if machine_spec is not None:
            self.site.machines.pop(machine_spec.name, None)
            _remove(self.state / "machines" / machine_spec.name)

    async def _off(self, instance: Instance) -> Planned | None:
        machine_spec = self._planned(instance)
        if machine_spec is None or machine_spec.name not in self.site.machines:
            return None
        if self.site.machines[machine_spec.name].hardware.instance_id != instance.id:
            return None
        await self.site.machines[machine_spec.name].power_off()
        return machine_spec

    async def _instance_rebooted(self, instance: Instance) -> None:
        machine_spec = await self._off(instance)
        if machine_spec is not None:
            self.fabric.power(machine_spec.name, True)
            await self.site.machines[machine_spec.name].power_on()

    def _console(self, instance: Instance) -> str:
        machine_spec = self._planned(instance)
        machine = self.site.machines.get(machine_spec.name) if machine_spec else None
        return (
            "".join(machine.kernel.lines) if machine and machine.hardware.instance_id == instance.id else ""
        )

    def target(self) -> Target:
        """Return the target that live clients use to connect to this cluster."""
        cloud_networks = {site.network for site in self.topology.sites if site.place == "aws-region"}
        used_ranges = {RANGES[0], *(range_of(machine.address) for machine in self.topology.machines)}
        rules = [DialRule(cidr, loopback(cidr)) for cidr in RANGES if cidr in used_ranges]
        return Target(
            name="embedded",
            directory=self.state,
            real=False,
            region=self.cloud.settings.region,
            aws_endpoint=self.cloud.endpoint,
            dial_rules=(*rules, DialRule(PUBLIC, PUBLIC_HERE)),
            reach=()
            if self.private
            else tuple(ReachRule(network, "public") for network in sorted(cloud_networks)),
            patience=Patience.short(),
            omni_endpoint=self.omni.url,
            mode="omni" if self._from_media else "direct",
        )

    def status(self) -> dict[str, Any]:
        """Return the status of all machines, pods and processes."""
        return {
            "spec": self.topology.name,
            "struck": dict(self.weather.struck),
            "machines": [self._machine_status(m) for m in self.topology.machines],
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

    def _machine_status(self, planned: Planned) -> dict[str, Any]:
        machine = self.site.machines.get(planned.name)
        return {
            "name": planned.name,
            "address": planned.address,
            "dial": self.fabric_address(planned.name),
            "stage": machine.stage if machine else "not there",
            "powered": self.fabric.powered(planned.name) and machine is not None and machine.powered,
            "instance": machine.hardware.instance_id if machine else "",
            "running": [child.name for child in self.processes.running(planned.name)],
        }

    def fabric_address(self, name: str) -> str:
        """Return the loopback address of a machine."""
        return loopback(self.topology.machine(name).address)

    async def stop(self) -> None:
        """Stop all machines, then the services that they depend on."""
        await self.omni.stop()
        for machine in list(self.site.machines.values()):
            await machine.power_off()
        await self.pods.close(grace_s=1.0)
        await self.cloud.stop()
        await self.processes.close(grace_s=3.0)
        await self.fabric.close()


def _account(topology: Topology) -> AwsSettings:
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


def _size(topology: Topology, machine: Planned) -> tuple[int, int]:
    """Return a machine's cores and memory in bytes. Unspecified values are sized to fit its workloads."""
    workloads = [workload for workload in topology.workloads if machine.name in workload.machines]
    return (
        machine.cores or 4 + math.ceil(sum(workload.cores for workload in workloads)),
        int(machine.memory or 8 * 2**30 + sum(workload.memory for workload in workloads)),
    )


def _hardware(topology: Topology, planned: Planned, instance: Instance | None) -> Hardware:
    # A replacement instance gets a new hardware identity, even at the same address.
    identity = f"{topology.name}/{planned.name}" + (f"/{instance.id}" if instance else "")
    digest = hashlib.sha256(identity.encode()).digest()
    site = next(s for s in topology.sites if s.name == planned.site)
    zone = next((z for z in topology.zones if z.name == planned.zone), None)
    # A disk of unstated size is the default EBS volume, or on bare metal large enough for the workloads.
    volume_bytes = sum(sum(w.volumes.values()) for w in topology.workloads if planned.name in w.machines)
    default_size_bytes = 50 * 2**30 if instance else 100e9 + volume_bytes
    system_disk = next((disk for disk in planned.disks if disk.system), Disk("xvda", 0))
    disks = tuple(
        DiskSpec(
            disk.name,
            int(disk.size or default_size_bytes),
            "sata" if disk.medium in ("ssd", "hdd") and not instance else "nvme",
            serial=f"EMU{digest[21:24].hex().upper()}{number}",
            rotational=disk.medium == "hdd",
        )
        for number, disk in enumerate(
            (system_disk, *(disk for disk in planned.disks if disk is not system_disk))
        )
    )
    return Hardware(
        name=planned.name,
        address=planned.address,
        uuid=str(uuid.UUID(bytes=digest[:16], version=4)),
        mac=":".join(f"{byte:02x}" for byte in (0x02, *digest[16:21])),
        network=(zone.subnet if zone else "") or site.network or str(range_of(planned.address)),
        location=site.name,
        external_address=(instance.public_ip if instance else None),
        platform="aws" if instance else "metal",
        region=site.region,
        zone=planned.zone,
        instance_type=planned.instance_type,
        instance_id=instance.id if instance else "",
        installed=instance is not None,
        extensions=OFFICIAL_AMI if instance else Extensions(),
        talos=(instance and instance.talos) or topology.versions.talos,
        disks=disks,
        memory_bytes=_size(topology, planned)[1],
    )


def _remove(folder: Path) -> None:
    import shutil

    shutil.rmtree(folder, ignore_errors=True)
