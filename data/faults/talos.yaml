# Faults of Talos. The format is described in docs/faults.md.

killed-by-oom-controller:
  title: the Talos OOM controller killed pods on {component}
  role: cause
  severity: major
  leads-to: [lease, unhealthy, crash]
  check: talosctl -n {address} get oomactions
  advice:
    do: raise or disable the trigger expression of OOMConfig, or upgrade Talos; look at disk I/O on {component}
    why: the controller acts on memory pressure, which heavy I/O raises even when memory is free
  scenario: 'restart: vault, machine: master-2'
  injection:
    effect: restart vault --machine master-2
    symptoms: inject-log killed-by-oom-controller master-2
    log:
      by: kernel
      source: "siderolabs/talos 1.12.0, internal/app/machined/pkg/controllers/runtime/oom.go [S]"
      lines: |
        [talos] Sending SIGKILL to cgroup {"controller": "runtime.OOMController", "cgroup": "/sys/fs/cgroup/kubepods/burstable/pod1"}

talos-away:
  title: '{component} is running but its Talos API is unreachable'
  kind: timeout
  role: cause
  severity: major
  persistent: true
  check:
    - nc -vz {address} 50000
    - omnictl get machinestatuslinks
  advice:
    do: check the SideroLink tunnel of {component} and any firewall in front of port 50000
    why: its pods respond through Kubernetes, but its etcd and disks cannot be inspected
    never: do not replace or reset {component}, or remove its member
  injection:
    effect: unlink worker-1

omni-link:
  title: Omni has no tunnel to {component}
  kind: peer-lost
  role: cause
  severity: major
  leads-to: [unhealthy, provider-away, timeout]
  signatures:
    - event: [peer-lost]
      error: '"component":\s*"siderolink"'
      component: a machine
      matches: '{"level":"error","ts":1777691045.1,"caller":"device/send.go:138","msg":"peer(AbCd…WxYz) - Failed to send handshake initiation: no known endpoint for peer","component":"siderolink"}'
      ignores: '{"level":"info","ts":1777691045.1,"caller":"siderolink/manager.go:1","msg":"started","component":"siderolink"}'
  check: omnictl get machinestatuslinks
  advice:
    do: check that the machine can reach Omni's SideroLink endpoint (UDP 50180, or 443 with gRPC tunnelling), then reboot it
    why: the machine initiates the tunnel, and its cluster runs without Omni
    never: do not remove the machine from its cluster
  injection:
    effect: unlink worker-1

omni-etcd-full:
  title: Omni's own etcd exceeded its database quota
  kind: limit
  role: cause
  severity: major
  state: none
  persistent: true
  leads-to: [provider-away]
  source: siderolabs/omni#499
  signatures:
    - operation: failed to run Omni
      error: database space exceeded
      component: omni
      matches: 'Error: failed to run Omni: failed to open state: etcdserver: mvcc: database space exceeded'
      ignores: 'E0502 03:04:05.000000 7 status.go:71] etcdserver: mvcc: database space exceeded'
    - program: [omni]
      error: database space exceeded|(?-i:NOSPACE)|exceeded backend quota
      # Omni also relays the errors of a cluster's API server and etcd.
      unless: kubernetes|manifest|EtcdAudit|EtcdMachine
      component: omni
      matches: '{"level":"warn","ts":1777691045.1,"caller":"etcdserver/server.go:1","msg":"alarm raised","alarm":"NOSPACE","component":"embedded_etcd"}'
      ignores: '{"level":"error","ts":1777691045.1,"caller":"omni/sync.go:1","msg":"manifest sync failed","error":"etcdserver: mvcc: database space exceeded","component":"omni_runtime"}'
  check: omnictl get sysversion
  advice:
    do: back up the etcd in which Omni stores its state, then compact and defragment it and disarm its alarm
    why: Omni cannot save changes; the clusters that it manages have their own etcd and keep running
    never: do not change the etcd of a managed cluster
  injection:
    symptoms: inject-log omni-etcd-full master-1
    limitation: the line goes to an API server's log, not to Omni's
    log:
      by: kube-apiserver
      source: "siderolabs/omni#499 [S]"
      lines: |
        Error: failed to run Omni: etcdserver: mvcc: database space exceeded

kubelet-serving-certificate:
  title: the kubelet on {component} has no serving certificate
  kind: certificate
  role: cause
  severity: major
  during-boot: true
  leads-to: [unhealthy, timeout]
  source: siderolabs/talos#6736; kubelet, kubelet.go
  signatures:
    - operation: :10250
      error: 'remote error: tls: internal error'
      min-count: 3
      matches: 'Get "https://192.0.2.7:10250/containerLogs/web": remote error: tls: internal error'
      ignores: 'Get "https://192.0.2.7:443/": remote error: tls: internal error'
    - error: no serving certificate available for the kubelet
      min-count: 3
      matches: 'http: TLS handshake error from 192.0.2.9:4100: no serving certificate available for the kubelet'
  recovery:
    - error: machine is running and ready
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] machine is running and ready'
    - error: 'diagnostic resolved.*kubelet-csr'
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] diagnostic resolved {"id": "kubelet-csr"}'
  check: kubectl get csr
  advice:
    do: verify and approve the pending kubelet-serving CSRs, and deploy an approver or turn off rotate-server-certificates
    why: Kubernetes does not approve serving CSRs automatically, and logs, exec and metrics fail without one
    never: do not approve requests from unknown nodes
  injection:
    symptoms: inject-log kubelet-serving-certificate worker-1
    log:
      by: kubelet
      times: 3
      source: "kubernetes/kubernetes 1.34.3 [S]"
      lines: |
        I$klog log.go:245] http: TLS handshake error from 192.0.2.9:4100: no serving certificate available for the kubelet

etcd-not-joined:
  title: etcd on {component} is waiting to be bootstrapped or to join
  kind: pending
  role: intermediate
  severity: critical
  during-boot: true
  leads-to: [refused, timeout, lease, unhealthy, crash]
  source: Talos, system/services/etcd.go
  signatures:
    - error: etcd is waiting to join the cluster|failed to build initial etcd cluster
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] etcd is waiting to join the cluster, if this node is the first node in the cluster, please run `talosctl bootstrap`'
      ignores: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] service[etcd](Waiting): Waiting for service "cri" to be "up"'
  recovery:
    - error: 'service\[etcd\]\(Running\)|bootstrap request received'
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] service[etcd](Running): Health check successful'
  check: talosctl -n {address} service etcd
  advice:
    do: for a new cluster, run talosctl bootstrap once on one node; otherwise check that {component} reaches the other control plane nodes on ports 2379 and 2380
    why: Talos starts etcd only after a bootstrap or a successful join
    never: do not bootstrap a cluster that already has data
  scenario: 'fail: etcd, machine: master-2'
  injection:
    effect: kill etcd --machine master-2
    symptoms: inject-log etcd-not-joined master-2
    log:
      by: kernel
      source: "siderolabs/talos 1.13.9 [S]"
      lines: |
        [talos] etcd is waiting to join the cluster, if this node is the first node in the cluster, please run `talosctl bootstrap`

machine-config:
  title: '{component} cannot load its machine configuration'
  kind: config
  role: cause
  severity: critical
  during-boot: true
  leads-to: [unhealthy, pending, refused, timeout]
  source: Talos, controllers/config/acquire.go
  signatures:
    - error: failed to (?:load|validate) config (?:via|from|acquired)|failed to validate on-disk config|error acquiring via platform|unknown keys found during decoding|failed to download config from
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] controller failed {"error": "failed to load config via platform metal: unknown keys found during decoding"}'
      ignores: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] downloading config'
  recovery:
    - error: machine config loaded successfully
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] machine config loaded successfully'
  check: talosctl -n {address} logs controller-runtime
  advice:
    do: fix the quoted error, check the file with talosctl validate, and apply it again
    why: Talos does not start its services without a valid configuration
  injection:
    effect: kill kubelet --machine worker-1
    symptoms: inject-log machine-config worker-1
    log:
      by: kernel
      source: "siderolabs/talos 1.13.9 [S]"
      lines: |
        [talos] controller failed {"component": "controller-runtime", "controller": "config.AcquireController", "error": "failed to load config via platform metal: unknown keys found during decoding"}

install-failed:
  title: the Talos installation or upgrade failed on {component}
  kind: install
  role: intermediate
  severity: critical
  persistent: true
  leads-to: [unhealthy, pending, refused]
  source: Talos, v1alpha1_controller.go and v1alpha1_validation.go
  signatures:
    - error: 'error running phase \d+ in (?:install|upgrade) sequence|specified install disk does not exist|no disks? matched the (?:expression|selector)'
      unless: failed to leave cluster
      fallback: true
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] error running phase 2 in install sequence: task 1/1: failed, task "upgrade" failed: exit code 1'
      ignores: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] install sequence: done: 31s'
    # The installer writes to the kernel log without the [talos] prefix, and exits after this line.
    - error: 'user: +warning: \[[^\]]+\]: Error: '
      fallback: true
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: Error: failed to mount the boot partition: no such device'
      ignores: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] retrying error: connection refused'
  recovery:
    - error: '(?:install|upgrade) sequence: done|machine is running and ready'
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] upgrade sequence: done: 41s'
  check: talosctl -n {address} get disks
  advice:
    do: read the quoted error; check the installer image, and that machine.install.disk names an existing disk of sufficient size
    why: the node stays in maintenance mode or on its old version
    never: do not upgrade further nodes until this one succeeds
  injection:
    symptoms: inject-log install-failed worker-1
    log:
      by: kernel
      source: "siderolabs/talos 1.13.9 [S]"
      lines: |
        [talos] error running phase 8 in upgrade sequence: task 1/1: failed, task "upgrade" failed: exit code 1

talos-volume:
  title: Talos cannot provision or unlock a volume on {component}
  kind: pending
  role: intermediate
  severity: critical
  during-boot: true
  leads-to: [unhealthy, pending, refused, service-fails]
  source: Talos, controllers/block and internal/pkg/encryption
  signatures:
    - operation: '"volume": "(?P<volume>[\w-]+)"'
      error: no disks matched (?:selector )?for volume|error opening encrypted volume|no handlers available to get encryption keys|encryption key rejected|filesystem type mismatch
      unless: KMS
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] volume status {"volume": "u-data", "phase": "failed", "error": "no disks matched selector for volume"}'
      ignores: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] volume status {"volume": "u-data", "phase": "provisioned -> ready"}'
    - error: 'no disks matched (?:selector )?for volume|error opening encrypted volume|no handlers available to get encryption keys|encryption key rejected|filesystem type mismatch'
      unless: KMS
      matches: 'error opening encrypted volume: encryption key rejected'
    - operation: '"volume": "(?P<volume>[\w-]+)"'
      unless: 'KMS'
      error: 'not enough space|error (?:formatting|growing|allocating partition|creating partition|reading GPT|evaluating (?:disk|volume) locator)|block dev type mismatch|multiple disks matched locator|filesystem not found on|volume is encrypted, but no encryption config|sealing policy digest does not match|failed to (?:unseal op|enroll the TPM2 key)'
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] volume status {"volume": "EPHEMERAL", "phase": "waiting -> failed", "error": "block dev type mismatch: xfs != luks"}'
  recovery:
    - error: 'volume status.*"volume": "(?P<volume>[\w-]+)", "phase": "\w+ -> ready"'
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] volume status {"volume": "u-data", "phase": "failed -> ready"}'
  check: talosctl -n {address} get volumestatus
  advice:
    do: check the volume's disk selector and free space or, if it is encrypted, its key provider (TPM, KMS or node id)
    why: services that need the volume wait for it
    never: 'do not wipe an encrypted volume: its data is intact if the key returns'
  injection:
    effect: kill tron --machine worker-3
    symptoms: inject-log talos-volume worker-3
    log:
      by: kernel
      source: "siderolabs/talos 1.13.9 [S]"
      lines: |
        [talos] volume status {"controller": "block.VolumeManagerController", "volume": "u-data", "phase": "waiting -> failed", "error": "no disks matched selector for volume"}

talos-network-config:
  title: Talos cannot apply a route, address or link on {component}
  kind: config
  role: intermediate
  severity: major
  during-boot: true
  leads-to: [timeout, dns, provider-away]
  source: Talos, controllers/network
  signatures:
    - operation: 'network\.(?:Route|Address|Link)SpecController'
      error: error (?:adding|creating|enslaving|setting)
      min-seconds: 120
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] controller failed {"controller": "network.RouteSpecController", "error": "error adding route: netlink receive: invalid argument"}'
      ignores: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] created route {"controller": "network.RouteSpecController"}'
  check: talosctl -n {address} get routes
  advice:
    do: compare machine.network with the node's links and addresses; a gateway must be inside a configured subnet
    why: the kernel rejects the setting, and Talos keeps retrying
  injection:
    effect: partition worker-1 us-east-1
    symptoms: inject-log talos-network-config worker-1
    log:
      by: kernel
      every: 10
      source: "siderolabs/talos 1.13.9 [S]"
      lines: |
        [talos] controller failed {"component": "controller-runtime", "controller": "network.RouteSpecController", "error": "error adding route: netlink receive: invalid argument"}

node-ip:
  title: no address of {component} matches the configured subnets
  kind: config
  role: symptom
  severity: critical
  during-boot: true
  leads-to: [unhealthy, pending, refused, lease]
  source: Talos, controllers/k8s/nodeip.go
  signatures:
    - error: no suitable node IP found|failed to validate nodeIP
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] no suitable node IP found, please make sure .machine.kubelet.nodeIP filters and pod/service subnets are set up correctly'
      ignores: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] node IP skipped, please use .machine.kubelet.nodeIP to provide explicit subnet for the node IP'
  recovery:
    - error: 'service\[kubelet\]\(Running\)'
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] service[kubelet](Running): Health check successful'
  check: talosctl -n {address} get addresses
  advice:
    do: correct kubelet.nodeIP.validSubnets or etcd.advertisedSubnets
    why: the kubelet and etcd wait for a matching address
  scenario: 'fail: kubelet, machine: worker-1'
  injection:
    effect: kill kubelet --machine worker-1
    symptoms: inject-log node-ip worker-1
    log:
      by: kernel
      source: "siderolabs/talos 1.13.9 [S]"
      lines: |
        [talos] no suitable node IP found, please make sure .machine.kubelet.nodeIP filters and pod/service subnets are set up correctly

subnet-overlap:
  title: the addresses of {component} overlap the pod or service subnet
  kind: config
  role: cause
  severity: major
  leads-to: [config, unhealthy, pending, timeout, refused]
  source: Talos, controllers/runtime/internal/diagnostics
  signatures:
    - error: host and Kubernetes pod/service CIDR addresses overlap
      unless: resolved
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] new diagnostic {"message": "host and Kubernetes pod/service CIDR addresses overlap"}'
      ignores: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] diagnostic resolved {"id": "address-overlap"}'
  recovery:
    - error: 'diagnostic resolved.*address-overlap'
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] diagnostic resolved {"id": "address-overlap"}'
  check: talosctl -n {address} get diagnostics
  advice:
    do: choose pod and service subnets outside the node network
    why: Talos ignores node addresses inside those subnets
  injection:
    effect: kill kubelet --machine worker-1
    symptoms: inject-log subnet-overlap worker-1
    log:
      by: kernel
      source: "siderolabs/talos 1.13.9 [S]"
      lines: |
        [talos] new diagnostic {"id": "address-overlap", "message": "host and Kubernetes pod/service CIDR addresses overlap"}

trustd-unreachable:
  title: '{component} cannot get its Talos API certificate signed'
  kind: certificate
  role: intermediate
  severity: major
  during-boot: true
  leads-to: [timeout, refused, unhealthy]
  source: Talos, controllers/secrets/api.go
  signatures:
    - error: failed to sign API server CSR
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] controller failed {"controller": "secrets.APIController", "error": "failed to sign API server CSR: i/o timeout"}'
      ignores: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] generated new certificates {"controller": "secrets.APIController"}'
  recovery:
    - error: 'service\[apid\]\(Running\)'
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] service[apid](Running): Health check successful'
  check: talosctl -n {address} logs controller-runtime
  advice:
    do: check that {component} reaches the control plane on TCP 50001 and has this cluster's machine token
    why: apid on a worker starts only after trustd signs its certificate
  injection:
    symptoms: inject-log trustd-unreachable worker-1
    log:
      by: kernel
      source: "siderolabs/talos 1.13.9 [S]"
      lines: |
        [talos] controller failed {"component": "controller-runtime", "controller": "secrets.APIController", "error": "failed to sign API server CSR: i/o timeout"}

kernel-module:
  title: a kernel module cannot be loaded on {component}
  kind: config
  role: intermediate
  severity: minor
  leads-to: [pending, crash]
  source: Talos, controllers/runtime/kernel_module_spec.go
  signatures:
    - operation: error loading module
      error: module not found|key was rejected|no such device
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] controller failed {"error": "error loading module zfs: module not found"}'
      ignores: 'May  2 03:04:05 node-1 kernel: loop: module loaded'
  check: talosctl -n {address} get extensions
  advice:
    do: install the system extension that provides the module for this Talos version, or remove it from machine.kernel.modules
    why: an upgrade with a different installer image drops extensions
  injection:
    symptoms: inject-log kernel-module worker-1
    log:
      by: kernel
      source: "siderolabs/talos 1.13.9 [S]"
      lines: |
        [talos] controller failed {"component": "controller-runtime", "controller": "runtime.KernelModuleSpecController", "error": "error loading module \"zfs\": module not found"}

kubespan-overlap:
  title: 'two KubeSpan peers of {component} announce the same address'
  kind: config
  role: cause
  severity: major
  leads-to: [mesh-pair-down, mesh-down, timeout, peer-lost, unhealthy, lease]
  source: Talos ad882317, controllers/kubespan/peer_spec.go
  signatures:
    - error: 'peer address overlap|conflict resolution removed all ranges'
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] peer address overlap {"controller": "kubespan.PeerSpecController"}'
      ignores: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] reconfigured wireguard link {"link": "kubespan", "peers": 4}'
  check: talosctl -n {address} get affiliates
  advice:
    do: 'give each node unique addresses; if one peer is the old identity of a reinstalled node, wait until discovery expires it'
    why: 'WireGuard routes an address to only one peer'
  injection:
    symptoms: inject-log kubespan-overlap worker-3
    log:
      by: kernel
      source: "Talos ad882317, controllers/kubespan/peer_spec.go [S]"
      lines: |
        [talos] peer address overlap {"component": "controller-runtime", "controller": "kubespan.PeerSpecController"}

talos-mount:
  title: 'Talos cannot configure or mount a volume on {component}'
  kind: pending
  role: cause
  severity: critical
  during-boot: true
  leads-to: [unhealthy, pending, refused, crash, service-fails]
  source: Talos ad882317, controllers/block
  signatures:
    - operation: 'controller failed.*"block\.\w+Controller'
      unless: 'no space left|structure needs cleaning|input/output error'
      error: 'failed to (?:mount|remount|create target path|chown|chmod|create symlink)|is not a (?:directory|symlink)|error (?:building|creating) .*volume|error converting encryption|unknown parent directory volume'
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] controller failed {"component": "controller-runtime", "controller": "block.MountController", "error": "failed to mount \"EPHEMERAL\": invalid argument"}'
      ignores: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] controller failed {"component": "controller-runtime", "controller": "block.MountController", "error": "context canceled"}'
  check: talosctl -n {address} get volumestatus
  advice:
    do: 'correct the volume or path in the quoted error'
    why: 'services wait until their volumes are mounted, and one failing mount holds up the others'
    never: 'do not wipe the volume before you know what it holds'
  injection:
    symptoms: inject-log talos-mount worker-3
    log:
      by: kernel
      source: "Talos ad882317, controllers/block [S]"
      lines: |
        [talos] controller failed {"component": "controller-runtime", "controller": "block.MountController", "error": "target path \"/var/log\" is not a directory"}

talos-setting:
  title: 'Talos cannot apply a setting of the machine configuration on {component}'
  kind: config
  role: cause
  severity: major
  during-boot: true
  leads-to: [unhealthy, pending, refused, crash, booted, service-fails]
  source: Talos ad882317, controllers/k8s, controllers/runtime and the boot sequence
  signatures:
    - operation: 'controller failed'
      error: 'error (?:merging arguments|creating kubelet configuration|generating configuration)|can.t be overridden|KernelParamSpecController.*(?:no such file|invalid argument)|CRIConfigPartsController.*toml'
      matches:
        - 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] controller failed {"component": "controller-runtime", "controller": "k8s.KubeletSpecController", "error": "error creating kubelet configuration: field \"port\" can''t be overridden"}'
        - 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] controller failed {"component": "controller-runtime", "controller": "runtime.KernelParamSpecController", "error": "open /proc/sys/net/core/typo: no such file or directory"}'
      ignores: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] controller failed {"component": "controller-runtime", "controller": "k8s.KubeletSpecController", "error": "error getting nodename"}'
    - error: 'create operation not allowed outside of /var|file must exist: .?"/'
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] task writeUserFiles (1/1): failed: create operation not allowed outside of /var: "/etc/a.conf"'
  check: talosctl -n {address} logs controller-runtime
  advice:
    do: 'correct or remove the quoted setting, and apply the machine configuration again'
    why: 'it passed validation, but fails on the machine'
    never: 'do not apply the same patch to other machines'
  injection:
    symptoms: inject-log talos-setting worker-3
    log:
      by: kernel
      source: "Talos ad882317, controllers/k8s, controllers/runtime and the boot sequence [S]"
      lines: |
        [talos] controller failed {"component": "controller-runtime", "controller": "k8s.KubeletSpecController", "error": "error creating kubelet configuration: field \"port\" can't be overridden"}

talos-manifest:
  title: 'Talos cannot download or apply a bootstrap manifest on {component}'
  kind: config
  role: cause
  severity: major
  during-boot: true
  leads-to: [unhealthy, pending, network-plugin]
  source: Talos ad882317, controllers/k8s/extra_manifest.go and manifest_apply.go
  signatures:
    - operation: 'controller failed.*k8s\.(?:ExtraManifest|ManifestApply)Controller'
      error: 'bad response code|no matches for kind|is invalid: |error converting|error loading JSON manifest'
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] controller failed {"component": "controller-runtime", "controller": "k8s.ExtraManifestController", "error": "error downloading \"https://example.com/cni.yaml\": bad response code: 404"}'
      ignores: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] controller failed {"component": "controller-runtime", "controller": "k8s.ManifestApplyController", "error": "error creating mapping for object: connection refused"}'
  check: talosctl -n {address} logs controller-runtime
  advice:
    do: 'correct the entry in cluster.extraManifests or cluster.inlineManifests'
    why: 'Talos retries until every manifest is applied, which may include the CNI'
  injection:
    symptoms: inject-log talos-manifest worker-3
    log:
      by: kernel
      source: "Talos ad882317, controllers/k8s/extra_manifest.go and manifest_apply.go [S]"
      lines: |
        [talos] controller failed {"component": "controller-runtime", "controller": "k8s.ExtraManifestController", "error": "error downloading: bad response code: 404"}

omni-join-token:
  title: 'Omni rejects the join token of {component}'
  kind: config
  role: cause
  severity: major
  leads-to: [peer-lost, provider-away, unhealthy]
  source: Omni b1ea5df2, internal/pkg/siderolink/provision.go
  signatures:
    - operation: 'siderolink\.ManagerController'
      error: 'invalid join token|code = PermissionDenied'
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] controller failed {"component": "controller-runtime", "controller": "siderolink.ManagerController", "error": "error provisioning: rpc error: code = PermissionDenied desc = invalid join token"}'
      ignores: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] controller failed {"component": "controller-runtime", "controller": "siderolink.ManagerController", "error": "error provisioning: rpc error: code = Unavailable"}'
  check: omnictl jointoken list
  advice:
    do: 'check whether the token has expired or was revoked, and give the machine a valid one'
    why: 'SideroLink is provisioned only with a valid token'
  injection:
    symptoms: inject-log omni-join-token worker-3
    log:
      by: kernel
      source: "Omni b1ea5df2, internal/pkg/siderolink/provision.go [S]"
      lines: |
        [talos] controller failed {"component": "controller-runtime", "controller": "siderolink.ManagerController", "error": "error provisioning: rpc error: code = PermissionDenied desc = invalid join token"}

talos-controller:
  title: 'a Talos controller keeps failing on {component}'
  kind: unhealthy
  role: intermediate
  severity: major
  during-boot: true
  leads-to: [unhealthy, pending, service-fails]
  source: Talos ad882317, controller runtime
  signatures:
    - unless: 'context canceled|connection refused|timeout|deadline exceeded|EOF'
      min-count: 5
      fallback: true
      error: 'controller failed.*"controller": "(?P<controller>(?:block|files|cri|secrets|config|hardware)\.\w+)"'
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] controller failed {"component": "controller-runtime", "controller": "files.EtcFileController", "error": "error updating: operation not permitted"}'
      ignores: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] controller failed {"component": "controller-runtime", "controller": "secrets.APIController", "error": "connection refused"}'
  check: talosctl -n {address} logs controller-runtime
  advice:
    do: 'read the error of the controller; it names the resource or setting'
    why: 'services wait for the volumes, files and certificates of these controllers'
  injection:
    symptoms: inject-log talos-controller worker-3
    log:
      by: kernel
      source: "Talos ad882317, controller runtime [S]"
      times: 5
      lines: |
        [talos] controller failed {"component": "controller-runtime", "controller": "files.EtcFileController", "error": "error updating: operation not permitted"}
