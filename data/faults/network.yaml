# Faults of the network, KubeSpan and external services. The format is described in docs/faults.md.

dns-loop:
  title: '{component} detected a DNS forwarding loop'
  kind: dns
  role: cause
  severity: critical
  state: down
  persistent: true
  leads-to: [dns, crash, unhealthy]
  signatures:
    - error: 'plugin/loop: (?:Loop .*detected|Seen .*loop detected|Forwarding loop detected)'
      component: coredns
      matches: '[FATAL] plugin/loop: Loop (127.0.0.1:3 -> :53) detected for zone "."'
      ignores: '[INFO] plugin/reload: Running configuration'
  check: kubectl -n kube-system get configmap coredns -o yaml
  advice:
    do: point the forward plugin, or the kubelet's resolv.conf, at a resolver outside the cluster
    why: a resolv.conf with 127.0.0.53 or the cluster DNS address sends queries back to CoreDNS
    never: 'do not just remove the loop plugin: CoreDNS would query itself until it runs out of memory'
  injection:
    symptoms: inject-log dns-loop worker-1
    log:
      by: coredns
      anywhere: true
      source: "coredns/coredns 1.12.1, plugin/loop/loop.go [S]"
      lines: |
        [FATAL] plugin/loop: Loop (127.0.0.1:55953 -> :53) detected for zone ".", see https://coredns.io/plugins/loop#troubleshooting. Query: "HINFO 4547991504243258144.3688648895315093531."

cut-apart:
  title: '{component} are partitioned from each other'
  kind: mesh-pair-down
  role: intermediate
  severity: critical
  persistent: true
  leads-to: [timeout, peer-lost, sealed, chain-stands, webhook, pending, provider-away, dns, election, no-leader, lease, unhealthy]
  check: talosctl get kubespanpeerstatuses
  advice:
    do: compare the peers' byte counters at both ends, then check firewalls and routes between them
    why: both sides are running, and each considers the other down
    never: do not replace machines for a network fault
  scenario: 'partition: [[us-east-1], [dc-1]]'
  injection:
    effect: partition us-east-1 dc-1

slow-path:
  title: the network path between {component} is slow
  kind: slow
  role: intermediate
  severity: major
  leads-to: [timeout, peer-lost, sealed, chain-stands, webhook, pending, provider-away, dns, election, no-leader, lease, unhealthy]
  check: talosctl -n {address} get kubespanpeerstatuses
  advice:
    do: measure latency and packet loss in both directions
    why: tunnels stay up while every request is delayed
  scenario: 'degrade: [us-east-1, dc-1], latency: 200ms'
  injection:
    effect: delay us-east-1 dc-1 200ms

slow-way:
  title: the network of {component} is slow
  kind: slow
  role: intermediate
  severity: major
  leads-to: [timeout, peer-lost, sealed, chain-stands, webhook, pending, provider-away, dns, election, no-leader, lease, unhealthy]
  check: talosctl -n {address} read /proc/net/dev
  advice:
    do: check the interface of {component} for competing traffic, shaping and drops
    why: it responds promptly, but its traffic is delayed in transit
    never: 'do not restart its clients: they are only waiting'
  injection:
    effect: delay worker-1 us-east-1 200ms

no-way-out:
  title: '{component} has no network route'
  kind: timeout
  role: cause
  severity: critical
  state: unreachable
  during-boot: true
  leads-to: [timeout, peer-lost, sealed, chain-stands, webhook, pending, provider-away, dns, election, no-leader, lease, unhealthy, refused]
  recovery:
    - error: 'created route.*"destination": "default".*"family": "inet4"'
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] created route {"destination": "default", "gateway": "192.0.2.1", "family": "inet4"}'
      ignores: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] created route {"destination": "10.244.0.0/16", "family": "inet4"}'
  check: talosctl -n {address} get routes
  advice:
    do: check on its console that an interface is up with an address and a default route; a new kernel may lack the driver
    why: its own kernel refuses to send the packets
    never: do not look for the fault in the services it cannot reach
  scenario: 'partition: [[worker-1], [master-1, master-2, master-3, worker-2, worker-3]]'
  injection:
    symptoms: inject-log no-way-out worker-1
    log:
      by: kernel
      source: "siderolabs/talos 1.12.0, internal/pkg/ntp/ntp.go; Go 1.26, syscall, ENETUNREACH [S]"
      every: 10
      lines: |
        [talos] failed looking up "time.example.org", ignored {"component": "controller-runtime", "controller": "time.SyncController", "error": "lookup time.example.org on 192.0.2.53:53: dial udp 192.0.2.53:53: connect: network is unreachable"}

provider-away:
  title: '{component} is unavailable'
  role: intermediate
  severity: major
  leads-to: [unhealthy]
  check: talosctl -n {address} dmesg
  advice:
    do: check its status page, and make no changes through it until it recovers
    why: running nodes continue without it, while new nodes and changes wait
    never: do not reboot nodes whose disks it unlocks
  scenario: 'fail: omni'
  injection:
    effect: kill omni

outside-away:
  title: the external service {component} is unreachable
  kind: provider-away
  role: intermediate
  severity: minor
  state: unreachable
  during-boot: true
  leads-to: [unhealthy, lease, sealed, pending, timeout, clock-skew, certificate]
  signatures:
    - not-program: [vault]
      event: [timeout, refused, dns, clock, lease, unhealthy, overload, crash, pending]
      level: warning
      operation: '(?:ec2|sts|autoscaling|elasticloadbalancing)[\w.-]*\.amazonaws\.com|listing AWS instances|from cloud provider|describing (?:instances|volumes)|api error (?:RequestLimitExceeded|Unavailable)'
      unless: '[\d.]:\d+: connect: network is unreachable'
      component: aws
      matches: 'E0502 03:04:05.000000 7 aws.go:1] Post "https://ec2.us-east-1.amazonaws.com/": i/o timeout'
    - not-program: [vault]
      event: [timeout, refused, dns, clock, lease, unhealthy, overload, crash, pending]
      level: warning
      operation: KMS endpoint|seal KMS passphrase
      unless: '[\d.]:\d+: connect: network is unreachable'
      component: kms
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] controller failed {"error": "failed to unseal KMS passphrase: i/o timeout"}'
    - not-program: [vault]
      event: [timeout, refused, dns, clock, lease, unhealthy, overload, crash, pending]
      level: warning
      operation: 'DiscoveryServiceController|discovery service|discovery\.talos\.dev'
      unless: '[\d.]:\d+: connect: network is unreachable'
      component: discovery
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] hello failed {"controller": "cluster.DiscoveryServiceController", "error": "i/o timeout"}'
      ignores: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] controller failed {"controller": "k8s.NodeApplyController", "error": "i/o timeout"}'
    - not-program: [vault]
      event: [timeout, refused, dns, clock, lease, unhealthy, overload, crash, pending]
      level: warning
      operation: 'siderolink\.\w+Controller|v1alpha1\.EventsSinkController|omni\.siderolabs'
      unless: '[\d.]:\d+: connect: network is unreachable'
      component: omni
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] controller failed {"controller": "siderolink.ManagerController", "error": "i/o timeout"}'
    - not-program: [vault]
      event: [timeout, refused, dns, clock, lease, unhealthy, overload, crash, pending]
      level: warning
      operation: DHCP request/renew failed
      unless: '[\d.]:\d+: connect: network is unreachable'
      component: dhcp
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] DHCP request/renew failed {"controller": "network.OperatorSpecController", "error": "no matching response"}'
    - not-program: [vault]
      event: [timeout, refused, dns, clock, lease, unhealthy, overload, crash, pending]
      level: warning
      operation: 'NTP (?:server|quer)|time query error|time\.SyncController|pool\.ntp\.org'
      unless: '[\d.]:\d+: connect: network is unreachable'
      component: time-server
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] time query error {"controller": "time.SyncController", "error": "read udp: i/o timeout"}'
  recovery:
    - error: 'adjusting time \((?:jump|slew)\)|synchronized RTC with system clock'
      component: time-server
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] adjusting time (slew) by 12ms via 192.0.2.123'
      ignores: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] error adjusting time'
  check: talosctl -n {address} logs controller-runtime
  advice:
    do: check its status page and try it from another network
    why: running workloads continue, while anything that calls the service waits
    never: do not reboot nodes that need it to start
  injection:
    effect: kill discovery
    symptoms: inject-log outside-away worker-1
    log:
      by: kernel
      source: "siderolabs/discovery-client 0.1.13, pkg/client/client.go [S]"
      times: 3
      lines: |
        [talos] hello failed {"component": "controller-runtime", "controller": "cluster.DiscoveryServiceController", "error": "rpc error: code = DeadlineExceeded desc = context deadline exceeded", "endpoint": "discovery.talos.dev:443"}

no-answer:
  title: connections to {component} fail
  kind: timeout
  role: symptom
  severity: minor
  during-boot: true
  leads-to: [unhealthy, lease]
  check:
    - nc -vz {host} {port}
    - kubectl get pods -A -o wide
  advice:
    do: check that the destination is running and that no firewall or network policy blocks it
    why: a timeout points to the network path, a refusal to the destination
  injection:
    symptoms: inject-log no-answer worker-1
    log:
      by: coredns
      anywhere: true
      source: "coredns/coredns 1.12.1, plugin/kubernetes/logger.go; what client-go's reflector says through it, as published logs have it [S]"
      times: 3
      lines: |
        [INFO] plugin/kubernetes: pkg/mod/k8s.io/client-go@v0.32.3/tools/cache/reflector.go:251: failed to list *v1.Service: Get "https://10.96.0.1:443/api/v1/services?limit=500&resourceVersion=0": dial tcp 10.96.0.1:443: i/o timeout

dns:
  title: '{component} cannot resolve DNS names'
  role: intermediate
  severity: major
  during-boot: true
  leads-to: [timeout, peer-lost, sealed, chain-stands, webhook, pending, provider-away, dns, election, no-leader, lease, unhealthy, crash]
  check: kubectl -n kube-system get pods -l k8s-app=kube-dns -o wide
  advice:
    do: query the same name from another pod and from the node
    why: a healthy service is unreachable if its name does not resolve
    never: do not restart the services being looked up
  scenario: 'pause: kubelet, machine: worker-1'
  injection:
    effect: kill kubelet --machine worker-1
    symptoms: inject-log dns worker-1
    log:
      by: kubelet
      source: "kubernetes/component-helpers 0.34.1, apimachinery/lease/controller.go; Go 1.26, net/dnsclient_unix.go [S]"
      times: 5
      lines: |
        E$klog controller.go:195] "Failed to update lease" err="Put \"https://127.0.0.1:7445/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/$machine\": dial tcp: lookup api.example.org on 127.0.0.53:53: server misbehaving"

name-gone:
  title: '{component} cannot resolve one DNS name'
  kind: dns
  role: symptom
  severity: minor
  during-boot: true
  leads-to: [peer-lost, timeout]
  check: kubectl get endpoints -A
  advice:
    do: check that the name is correct and that the pod or service behind it is running
    why: a StatefulSet pod has a DNS record only while it runs
  injection:
    symptoms: inject-log name-gone master-2
    log:
      by: vault
      by-peer: true
      source: "hashicorp/raft 1.7.3, replication.go; Go 1.26, net/net.go [S]"
      times: 2
      lines: |
        $iso [ERROR] storage.raft: failed to appendEntries to: peer="{Voter $pod $pod.vault-internal:8201}" error="dial tcp: lookup $pod.vault-internal on 10.96.0.10:53: no such host"

one-way-path:
  title: traffic passes in one direction only for {component}
  role: cause
  severity: major
  persistent: true
  leads-to: [timeout, peer-lost, sealed, chain-stands, webhook, pending, provider-away, dns, election, no-leader, lease, unhealthy]
  check:
    - nc -vz {address} 8201
    - talosctl -n {address} get kubespanpeerstatuses
  advice:
    do: open the path to {component} (port 8201 for Vault), or advertise an address that its peers can reach
    why: outbound connections work, so it looks healthy from its own side
  scenario: 'partition: [[us-east-1a], [us-east-1b]], direction: forward'
  injection:
    effect: partition us-east-1a us-east-1b --direction forward

mtu:
  title: large packets are dropped on {component}
  role: cause
  severity: major
  persistent: true
  leads-to: [timeout, peer-lost, sealed, chain-stands, webhook, pending, provider-away, dns, election, no-leader, lease, unhealthy]
  check:
    - ping -c 3 -M do -s 1400 {address}
    - talosctl get links -o yaml
  advice:
    do: lower the MTU of the pod interfaces to the path MTU
    why: oversized packets are dropped silently, so small requests work and large responses hang
  scenario: 'narrow: [us-east-1, dc-1]'
  injection:
    effect: mtu-blackhole us-east-1 dc-1

mesh-pair-down:
  title: '{component} have no working KubeSpan tunnel'
  role: cause
  severity: critical
  persistent: true
  leads-to: [timeout, peer-lost, sealed, chain-stands, webhook, pending, provider-away, dns, election, no-leader, lease, unhealthy, refused]
  check: talosctl -n {address} get kubespanpeerstatuses
  advice:
    do: check that UDP 51820 is open between them, and restrict machine.network.kubespan.filters.endpoints to reachable addresses
    why: KubeSpan tries each advertised endpoint in turn until a handshake succeeds
  scenario: 'partition: [[master-1], [worker-1]]'
  injection:
    effect: partition master-1 worker-1

mesh-down:
  title: all KubeSpan tunnels of {component} are down
  role: cause
  severity: critical
  persistent: true
  leads-to: [timeout, peer-lost, sealed, chain-stands, webhook, pending, provider-away, dns, election, no-leader, lease, unhealthy]
  check: talosctl -n {address} get kubespanpeerstatuses
  advice:
    do: check the firewall of {component} for UDP 51820
    why: every peer is unreachable from it, so the fault is close to this node
  scenario: 'partition: [[worker-1], [master-1, master-2, master-3, worker-2, worker-3]]'
  injection:
    effect: partition worker-1 us-east-1

timeout:
  title: '{component} cannot reach each other'
  role: intermediate
  severity: major
  leads-to: [timeout, peer-lost, sealed, chain-stands, webhook, pending, provider-away, dns, election, no-leader, lease, unhealthy]
  check: talosctl -n {address} get kubespanpeerstatuses
  advice:
    do: capture packets at both ends
    why: only a capture shows which direction is dropped
  scenario: 'partition: [[master-1], [worker-1]]'
  injection:
    effect: partition master-1 worker-1

nic-hang:
  title: a network adapter of {component} hangs
  kind: link
  role: cause
  severity: critical
  leads-to: [link, timeout, refused, peer-lost, dns, provider-away, lease, unhealthy, election, no-leader, config, mesh-down, mesh-pair-down, io-error]
  source: Linux 6.12, e1000e, igb, igc and net/sched/sch_generic.c
  signatures:
    - error: 'Detected (?:Hardware|Tx) Unit Hang|NETDEV WATCHDOG: .*timed out|Reset adapter unexpectedly|PCIe link lost|TX timeout (?:on queue|detected)'
      matches: 'May  2 03:04:05 node-1 kernel: igb 0000:03:00.0: Detected Tx Unit Hang'
      ignores: 'May  2 03:04:05 node-1 kernel: igb 0000:03:00.0 eth0: NIC Link is Up 1000 Mbps Full Duplex'
  check: talosctl -n {address} get links
  advice:
    do: disable segmentation offload (TSO and GSO) on the adapter, and update its driver and firmware
    why: the node is cut off until the driver resets the adapter
  scenario: 'partition: [[worker-1], [master-1, master-2, master-3, worker-2, worker-3]]'
  injection:
    effect: partition worker-1 us-east-1
    symptoms: inject-log nic-hang worker-1
    log:
      by: kernel
      source: "Linux 6.12 [S]"
      lines: |
        e1000e 0000:00:1f.6 eth0: Detected Hardware Unit Hang:

link-down:
  title: a network link of {component} went down
  kind: link
  role: intermediate
  severity: major
  during-boot: true
  leads-to: [timeout, peer-lost, dns, provider-away, lease, unhealthy, election, no-leader, config, mesh-down, mesh-pair-down, io-error]
  source: Linux 6.12, drivers/net/ethernet/intel, phy and bonding
  signatures:
    - program: [kernel]
      event: [link]
      error: '(?:(?P<link>[\w.-]+)\)?:? )?(?:(?:NIC )?Link (?:is )?Down|link status definitely down)'
      unless: 'SATA|pcie|\b(?:veth|lxc|cali)'
      matches: 'May  2 03:04:05 node-1 kernel: igc 0000:02:00.0 eth0: NIC Link is Down'
      ignores: 'May  2 03:04:05 node-1 kernel: ata2: SATA link down (SStatus 0 SControl 300)'
  recovery:
    - program: [kernel]
      event: [link]
      error: '(?:(?P<link>[\w.-]+)\)?:? )?(?:(?:NIC )?Link (?:is )?Up|link status definitely up)'
      matches: 'May  2 03:04:05 node-1 kernel: igc 0000:02:00.0 eth0: NIC Link is Up 1000 Mbps'
  check: talosctl -n {address} get links
  advice:
    do: check the cable, the switch port and the adapter's power saving settings
    why: no traffic passes while the link is down
  scenario: 'partition: [[worker-1], [master-1, master-2, master-3, worker-2, worker-3]]'
  injection:
    effect: partition worker-1 us-east-1
    symptoms: inject-log link-down worker-1
    log:
      by: kernel
      source: "Linux 6.12 [S]"
      lines: |
        igc 0000:02:00.0 eth0: NIC Link is Down

tls-mismatch:
  title: '{program} on {component} and its peer disagree about using TLS'
  kind: config
  role: cause
  severity: major
  leads-to: [peer-lost, sealed, unhealthy, pending, no-leader]
  source: Go, net/http
  signatures:
    - error: server gave HTTP response to HTTPS client
      matches: 'Put "https://vault-0:8200/v1/sys/health": http: server gave HTTP response to HTTPS client'
      ignores: 'http: TLS handshake error from 192.0.2.9:4100: EOF'
  check: kubectl get pods -A -o wide
  advice:
    do: use the same scheme, http or https, in the client's address and the server's listener
    why: a plain HTTP endpoint cannot complete a TLS handshake
  injection:
    symptoms: inject-log tls-mismatch worker-1
    log:
      by: kubelet
      source: "Go, net/http [S]"
      lines: |
        E$klog reflector.go:205] "Failed to watch" err="Get \"https://127.0.0.1:7445/api/v1/pods\": http: server gave HTTP response to HTTPS client"
