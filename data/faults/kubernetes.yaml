# Faults of Kubernetes, the container runtime and CNI plugins. The format is described in docs/faults.md.

deleted-by-controller:
  title: a controller deleted the Node object of {component}
  role: cause
  severity: major
  persistent: true
  leads-to: [lease, unhealthy]
  recovery:
    - error: 'Successfully registered node|Node was previously registered'
      matches: 'Successfully registered node'
  check: kubectl get nodes
  advice:
    do: restart the kubelet on {component}
    why: a kubelet registers its node only at startup
    never: 'do not replace the machine: only its Node object is missing'
    commands: talosctl -n {address} service kubelet restart
  scenario: 'delete-node: worker-1'
  injection:
    effect: delete-node worker-1
    limitation: reproduces the effect only, without the fault's log lines

deleted:
  title: '{component} was deleted from Kubernetes'
  role: intermediate
  severity: major
  persistent: true
  leads-to: [lease, unhealthy]
  recovery:
    - error: 'Successfully registered node|Node was previously registered'
      matches: 'Successfully registered node'
  check: kubectl get nodes
  advice:
    do: restart the kubelet on {component}
    why: a kubelet registers its node only at startup
    commands: talosctl -n {address} service kubelet restart
  scenario: 'delete-node: worker-1'
  injection:
    effect: delete-node worker-1

unknown-client:
  title: the API server cannot authenticate {component}
  kind: unhealthy
  role: intermediate
  severity: major
  during-boot: true
  leads-to: [unhealthy, lease, pending]
  signatures:
    - event: [unhealthy, lease]
      error: ': Unauthorized\W*$|"err":"Unauthorized"|err="Unauthorized"|User \W*system:anonymous\W* cannot|asked for the client to provide credentials|must be logged in to the server'
      matches: 'E0502 03:04:05.000000 7 kubelet_node_status.go:94] Unable to register node: nodes is forbidden: User "system:anonymous" cannot create resource'
      ignores: 'E0502 03:04:05.000000 7 kubelet_node_status.go:94] Unable to register node: nodes is forbidden: User "ann" cannot create resource'
  recovery:
    - error: Successfully registered node|Node was previously registered
      matches: Successfully registered node
  check: kubectl get csr
  advice:
    do: read the reason in the API server log; after a CA rotation, reboot the node so that Talos discards the old kubelet certificate
    why: an unauthenticated client has no permissions
    never: do not grant more permissions to system:anonymous
  injection:
    symptoms: inject-log unknown-client worker-3
    log:
      by: kubelet
      source: "kubernetes/kubernetes 1.34.1, pkg/kubelet/kubelet_node_status.go; apiserver, pkg/endpoints/handlers/responsewriters/errors.go [S]"
      times: 3
      lines: |
        E$klog kubelet_node_status.go:113] "Unable to register node with API server, error getting existing node" err="nodes \"$machine\" is forbidden: User \"system:anonymous\" cannot get resource \"nodes\" in API group \"\" at the cluster scope" node="$machine"

client-fault:
  title: '{component} cannot connect to a healthy etcd'
  role: cause
  severity: critical
  persistent: true
  leads-to: [unhealthy, lease, crash, certificate]
  check: kubectl get --raw '/readyz?verbose'
  advice:
    do: bring back the unreachable etcd member, or remove it from the API servers' --etcd-servers
    why: etcd clients before 3.4 verify every member against the name of the first endpoint
    never: 'do not change etcd: it has quorum'
  injection:
    symptoms: inject-log client-fault master-1
    log:
      by: kube-apiserver
      source: "kubernetes/kubernetes#72102; apiserver, registry/generic/registry/storage_decorator.go [S]"
      lines: |
        F$klog storage_decorator.go:57] Unable to create storage backend: config (&{ /registry [https://10.20.1.11:2379 https://10.20.2.11:2379 https://10.20.3.11:2379] client.key client.crt ca.crt true 0xc0004bd440 <nil> 5m0s 1m0s}), err (context deadline exceeded)

kubelet-away:
  title: the kubelet on {component} is hung or not running
  kind: unhealthy
  role: cause
  severity: major
  persistent: true
  leads-to: [lease, unhealthy, pending]
  check: talosctl -n {address} service kubelet
  advice:
    do: restart the kubelet on {component} within 5 minutes
    why: its pods keep running but are not restarted; after 5 minutes they are evicted, and Vault pods come back sealed
    never: 'do not force-delete its pods: they are still running and may still write'
    commands: talosctl -n {address} service kubelet restart
  scenario: 'fail: kubelet, machine: worker-1'
  injection:
    effect: kill kubelet --machine worker-1

lease:
  title: the kubelet on {component} cannot renew its lease
  role: symptom
  severity: major
  during-boot: true
  leads-to: [unhealthy]
  check: talosctl -n {address} logs kubelet
  advice:
    do: check that the API server is healthy and reachable from {component}; if it is, restart the kubelet
    why: renewals fail when the API is slow or unreachable, and a dead connection can linger for 15 minutes
  injection:
    effect: partition worker-2 us-east-1
    symptoms: inject-log lease worker-2
    log:
      by: kubelet
      source: "kubernetes/component-helpers 0.34.1, apimachinery/lease/controller.go; Go 1.26, net/http/client.go [S]"
      every: 10
      lines: |
        E$klog controller.go:195] "Failed to update lease" err="Put \"https://127.0.0.1:7445/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/$machine?timeout=10s\": net/http: request canceled (Client.Timeout exceeded while awaiting headers)"

stale-connection:
  title: the kubelet on {component} keeps using a closed connection
  kind: lease
  role: cause
  severity: major
  leads-to: [unhealthy, lease]
  signatures:
    - error: 'use of closed network connection'
      program: [kubelet]
      event: [lease]
      min-count: 2
      max-gap: 120
      matches: 'E0502 03:04:05.000000 7 kubelet_node_status.go:402] Error updating node status, will retry: write tcp 192.0.2.7:41522->192.0.2.9:6443: use of closed network connection'
      ignores: 'E0502 03:04:05.000000 7 controller.go:195] Failed to update lease: context deadline exceeded'
  recovery:
    - error: 'Successfully registered node|Node was previously registered'
      matches: 'Successfully registered node'
  check: talosctl -n {address} logs kubelet
  advice:
    do: 'restart the kubelet on {component}, and upgrade Kubernetes: newer versions detect dead connections'
    why: its client does not open a new connection
    never: do not replace the machine or restart the API servers
    commands: talosctl -n {address} service kubelet restart
  scenario: 'pause: kubelet, machine: worker-1'
  injection:
    effect: kill kubelet --machine worker-1
    symptoms: inject-log stale-connection worker-1
    log:
      by: kubelet
      source: "kubernetes/component-helpers 0.34.1, apimachinery/lease/controller.go; Go 1.26, internal/poll/fd.go [S]"
      times: 5
      lines: |
        E$klog controller.go:195] "Failed to update lease" err="Put \"https://127.0.0.1:7445/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/$machine\": write tcp 127.0.0.1:41522->127.0.0.1:7445: use of closed network connection"

api-away:
  title: '{component} does not respond'
  kind: refused
  role: symptom
  severity: critical
  during-boot: true
  leads-to: [lease, unhealthy]
  signatures:
    - event: [lease]
      error: 'dial tcp \S+ (?:connect: )?(?:connection refused|i/o timeout|no route to host|network is unreachable)'
      component: kubernetes-api
      matches: 'E0502 03:04:05.000000 7 kubelet_node_status.go:4] Error updating node status, will retry: dial tcp 192.0.2.9:6443: connect: connection refused'
      ignores: 'E0502 03:04:05.000000 7 scraper.go:149] Failed to scrape node: dial tcp 192.0.2.9:10250: connect: connection refused'
  check: talosctl -n {address} containers -k
  advice:
    do: check that an API server is running behind that address, and read its last log lines
    why: nodes and pods keep running but cannot report their status
    never: 'do not delete the nodes: they recover with the API server'
  scenario: 'fail: kubernetes-api, machine: master-1'
  injection:
    effect: kill kubernetes-api --machine master-1

leads-no-more:
  title: '{program} on {component} cannot renew its leader election lease'
  kind: lease
  role: symptom
  severity: minor
  during-boot: true
  signatures:
    - not-program: [kubelet]
      event: [lease]
      level: error
      fallback: true
      matches: 'E0502 03:04:05.000000 7 leaderelection.go:283] failed to renew lease kube-system/kube-scheduler: timed out'
      ignores: 'E0502 03:04:05.000000 7 kubelet.go:187] failed to update lease, error: timed out'
  recovery:
    - error: successfully acquired lease
      matches: successfully acquired lease kube-system/kube-scheduler
  check: kubectl -n kube-system get leases
  advice:
    do: find out why the API server did not respond in time
    why: a controller exits when it loses its lease, and another replica takes over
  injection:
    symptoms: inject-log leads-no-more master-1
    log:
      by: kube-scheduler
      source: "kubernetes/kubernetes 1.34.1, cmd/kube-scheduler/app/server.go; client-go, tools/leaderelection/leaderelection.go [S]"
      lines: |
        I$klog leaderelection.go:285] failed to renew lease kube-system/kube-scheduler: context deadline exceeded
        E$klog server.go:242] "Leaderelection lost"

webhook:
  title: calls from {component} to an admission webhook fail
  role: intermediate
  severity: major
  during-boot: true
  leads-to: [lease, pending, timeout, unhealthy, crash]
  signatures:
    - error: 'failed calling (?:admission )?webhook \W*"(?P<webhook>[\w.-]+)|conversion webhook for .* failed'
      component: kubernetes-api
      matches: 'E0502 03:04:05.000000 7 dispatcher.go:142] failed calling webhook "check.example": Post "https://hook.example": EOF'
      ignores: admission webhook "check.example" denied the request
  check: kubectl get validatingwebhookconfigurations,mutatingwebhookconfigurations
  advice:
    do: restore the webhook's pods; if the webhook blocks them, exclude their namespace, kube-system and leases from its configuration
    why: the API server waits for the webhook before every matching write
    never: 'do not restart the control plane: its controllers wait for the same webhook'
  scenario: 'refuse-pods: kubernetes-api'
  injection:
    symptoms: inject-log webhook worker-1
    log:
      by: kubelet
      source: "kubernetes/component-helpers 0.34.1, apimachinery/lease/controller.go; apiserver, pkg/util/webhook/error.go [S]"
      times: 5
      lines: |
        E$klog controller.go:195] "Failed to update lease" err="Internal error occurred: failed calling webhook \"check.example.org\": context deadline exceeded"

runtime-hangs:
  title: the container runtime on {component} is unresponsive
  kind: unhealthy
  role: intermediate
  severity: major
  during-boot: true
  leads-to: [unhealthy, lease, pending]
  signatures:
    - error: 'pleg was last seen active \S+ ago|container runtime is down|failed to reserve (?:container|sandbox) name'
      matches: 'E0502 03:04:05.000000 7 kubelet.go:1778] PLEG is not healthy: pleg was last seen active 3m5s ago; threshold is 3m0s'
      ignores: 'E0502 03:04:05.000000 7 kubelet.go:1778] PLEG is not healthy: pleg has yet to be successful'
    - operation: '(?:Status|List\w+)(?: with filter)?(?: \S+)? from runtime service failed|PLEG: Ignoring events'
      error: deadline ?exceeded
      matches: 'E0502 03:04:05.000000 7 remote_runtime.go:278] ContainerStatus "0a1b" from runtime service failed: context deadline exceeded'
      ignores: 'E0502 03:04:05.000000 7 remote_runtime.go:278] RunPodSandbox from runtime service failed: context deadline exceeded'
    - error: 'runtime status check may not have completed'
      min-seconds: 180
      max-gap: 120
      matches: 'E0502 03:04:05.000000 7 kubelet.go:2406] "Skipping pod synchronization" err="container runtime status check may not have completed yet"'
  recovery:
    - error: '\bNodeReady\b|just became ready'
      matches: 'Recording NodeReady event message for node node-1'
  check: talosctl -n {address} logs cri
  advice:
    do: check what the runtime is waiting for (a dead network volume, a full or slow disk), then reboot {component}
    why: the kubelet depends on the runtime for the state of its pods
    never: 'do not force-delete its pods: they may still be running and writing'
  scenario: 'pause: kubelet, machine: worker-1'
  injection:
    effect: kill kubelet --machine worker-1
    symptoms: inject-log runtime-hangs worker-1
    log:
      by: kubelet
      source: "kubernetes/kubernetes 1.34.3 [S]"
      lines: |
        E$klog kubelet.go:2406] "Skipping pod synchronization" err="PLEG is not healthy: pleg was last seen active 3m5s ago; threshold is 3m0s"

network-plugin:
  title: the CNI plugin is missing or failing for {component}
  kind: pending
  role: intermediate
  severity: critical
  subject: pod
  during-boot: true
  leads-to: [pending, unhealthy, dns, sealed]
  source: containerd 2.2.10, go-cni 1.1.13, libcni 1.3.0, flannel at cdf76059 and its CNI plugin, calico/node
  signatures:
    - error: NetworkPluginNotReady|runtime network not ready|cni plugin not initialized|network plugin is not ready|cni config uninitialized
      matches: E0502 03:04:05.000000 7 kubelet.go:2855] "Container runtime network not ready" networkReady="NetworkReady=false"
      ignores: 'Container runtime status: NetworkReady=true'
    - error: '(?:error registering|failed to register) network|Failed to check br_netfilter|loadFlannelSubnetEnv failed|failed to load flannel .subnet\.env|failed to setup network for sandbox|failed to find plugin \S+ in path|already has an IP address different from|incompatible CNI versions|BIRD is not ready'
      matches: 'failed to register network: failed to acquire lease: pod cidr not assigned'
    - event: [pending]
      error: plugin type=|network ?plugin|to setup network|cni config
      unless: 'failed to destroy network|failed \(delete\)'
      matches: 'E0502 03:04:05.000000 7 pod_workers.go:1] Failed to create pod sandbox: networkPlugin cni failed to set up pod'
  recovery:
    - error: '\bNodeReady\b|kubelet is posting ready status|just became ready'
      matches: Recording NodeReady event message for node node-1
  check: kubectl -n kube-system get pods -o wide
  advice:
    do: check that a CNI plugin is installed, and read the log of its pod on the affected node
    why: without a CNI configuration, nodes stay NotReady and pods get no address
    never: 'do not delete running pods: their replacements would have no network'
  scenario: 'fail: kubelet, machine: worker-1'
  pod-scenario: 'refuse-pods: kubernetes-api'
  injection:
    effect: kill kubelet --machine worker-3
    symptoms: inject-log network-plugin worker-3
    log:
      by: kubelet
      source: "kubernetes/kubernetes 1.34.1, pkg/kubelet/kubelet.go; containerd 2.1.4, internal/cri/server/status.go [S]"
      times: 3
      lines: |
        E$klog kubelet.go:2855] "Container runtime network not ready" networkReady="NetworkReady=false reason:NetworkPluginNotReady message:Network plugin returns error: cni plugin not initialized"

addresses-used-up:
  title: no IP address is available for {component}
  kind: pending
  role: cause
  severity: major
  subject: pod
  leads-to: [pending]
  source: containernetworking/plugins at 3d27709f, amazon-vpc-cni-k8s, kube-controller-manager 1.34.3
  signatures:
    - error: no IP addresses available in|failed to allocate for range|failed to assign an IP address|InsufficientFreeAddressesInSubnet|InsufficientCidrBlocks|no remaining CIDRs left
      matches: 'plugin type="flannel" failed (add): failed to allocate for range 0: no IP addresses available in range set'
      ignores: 'plugin type="flannel" failed (add): no subnet'
    - event: [pending]
      error: '\bno (?:more |available )?(?:IPs?|addresses)\b|range is full|all IP addresses .*used'
      matches: 'E0502 03:04:05.000000 7 pod_workers.go:1] Failed to create pod sandbox: plugin type="cilium-cni" failed (add): range is full'
  recovery:
    - error: 'Observed pod startup duration'
      matches: 'I0502 03:04:05.000000 7 pod_startup_latency_tracker.go:104] "Observed pod startup duration" pod="shop/web-0"'
  check: kubectl get nodes -o custom-columns=NAME:.metadata.name,CIDR:.spec.podCIDR
  advice:
    do: release the addresses of deleted pods, or enlarge the range
    why: each node allocates from its own range
  scenario: 'refuse-pods: kubernetes-api'
  injection:
    symptoms: inject-log addresses-used-up worker-3
    log:
      by: events
      about: Pod
      source: "containernetworking/plugins 1.7.1, plugins/ipam/host-local; kubernetes/kubernetes 1.34.1, pkg/kubelet/kuberuntime/kuberuntime_manager.go [S]"
      lines: |
        FailedCreatePodSandBox: Failed to create pod sandbox: rpc error: code = Unknown desc = failed to setup network for sandbox "5d1c": plugin type="flannel" failed (add): failed to allocate for range 0: no IP addresses available in range set: 10.244.3.1-10.244.3.254

volume-held:
  title: a volume of {component} is still attached to another node
  kind: pending
  role: intermediate
  severity: major
  subject: pod
  leads-to: [pending, chain-stands, sealed]
  signatures:
    - error: Multi-Attach error
      matches: Multi-Attach error for volume "pvc-1" Volume is already used by pod(s) web-0
      ignores: AttachVolume.Attach succeeded for volume "pvc-1"
  recovery:
    - error: 'AttachVolume\.Attach succeeded'
      matches: 'AttachVolume.Attach succeeded for volume "pvc-1"'
  check: kubectl get volumeattachments
  advice:
    do: make sure that the old node is off, or wait six minutes for the volume to be detached
    why: a volume is detached from an unresponsive node only when it can no longer write
    never: 'do not force-detach it while the old node may be running: two writers corrupt the data'
    destructive: if it is off, taint it node.kubernetes.io/out-of-service to force the detach
    confirmed-by: any-node-down
  injection:
    symptoms: inject-log volume-held worker-3
    log:
      by: events
      about: Pod
      source: "kubernetes/kubernetes 1.34.1, pkg/controller/volume/attachdetach/reconciler/reconciler.go [S]"
      lines: |
        FailedAttachVolume: Multi-Attach error for volume "data-$pod" Volume is already exclusively attached to one node and can't be attached to another

volume:
  title: a volume of {component} cannot be mounted
  kind: pending
  role: intermediate
  severity: major
  subject: pod
  during-boot: true
  leads-to: [chain-stands, sealed]
  signatures:
    - event: [pending]
      error: AttachVolume|MountVolume|unable to (?:attach or )?mount
      fallback: true
      matches: 'E0502 03:04:05.000000 7 kubelet.go:1] MountVolume.SetUp failed for volume "data": not found'
      ignores: MountVolume.SetUp succeeded for volume "data"
  recovery:
    - error: 'Observed pod startup duration'
      matches: 'I0502 03:04:05.000000 7 pod_startup_latency_tracker.go:104] "Observed pod startup duration" pod="shop/web-0"'
  check:
    - kubectl -n {namespace} describe pod {pod}
    - kubectl get events -A --field-selector type=Warning
  advice:
    do: fix the mount error in the pod's events
    why: a container starts only when all its volumes are mounted
  injection:
    symptoms: inject-log volume worker-3
    log:
      by: events
      about: Pod
      source: "kubernetes/kubernetes 1.34.1, pkg/volume/util/operationexecutor/operation_generator.go [S]"
      lines: |
        FailedMount: MountVolume.NewMounter initialization failed for volume "data-$pod" : path "/var/mnt/data" does not exist

image:
  title: an image for {component} cannot be pulled
  kind: pending
  role: intermediate
  severity: major
  subject: pod
  during-boot: true
  leads-to: [unhealthy]
  signatures:
    - error: failed to pull (?:and unpack )?image|ImagePullBackOff|ErrImagePull|back-off pulling image
      unless: no space left|context canceled
      matches: 'Failed to pull image "registry.example/web:1": not found'
      ignores: Successfully pulled image "registry.example/web:1"
  recovery:
    - error: Successfully pulled image
      matches: Successfully pulled image "registry.example/web:1"
  check:
    - kubectl -n {namespace} describe pod {pod}
    - kubectl get events -A --field-selector type=Warning
  advice:
    do: check the image name, the pull credentials and that the node can reach the registry
    why: running containers are unaffected, but new ones cannot start
  injection:
    symptoms: inject-log image worker-3
    log:
      by: events
      about: Pod
      source: "kubernetes/kubernetes 1.34.1, pkg/kubelet/images/image_manager.go; containerd 2.1.4, internal/cri/server/images/image_pull.go [S]"
      lines: |
        Failed: Failed to pull image "registry.example.org/node:1": rpc error: code = NotFound desc = failed to pull and unpack image "registry.example.org/node:1": not found

pod-security:
  title: Pod Security admission rejects {component}
  kind: pending
  role: cause
  severity: major
  subject: pod
  leads-to: [unhealthy, pending]
  signatures:
    - error: violates PodSecurity
      matches: 'pods "web-0" is forbidden: violates PodSecurity "restricted:latest"'
      ignores: 'Warning: would violate PodSecurity "restricted:latest"'
  check: kubectl get namespaces -L pod-security.kubernetes.io/enforce
  advice:
    do: change the pod as the rejection asks, or restore the namespace's previous level
    why: the level applies only to new pods, so the error appears when one is recreated
    never: 'do not delete running pods in that namespace: they would not come back'
  scenario: 'refuse-pods: kubernetes-api'
  injection:
    effect: restrict worker-1

no-place:
  title: '{component} cannot be scheduled'
  kind: pending
  role: symptom
  severity: minor
  subject: pod
  during-boot: true
  leads-to: [unhealthy]
  signatures:
    - error: '\b0/\d+ nodes are available'
      matches: '0/3 nodes are available: 3 Insufficient cpu'
      ignores: Successfully assigned default/web-0 to node-1
  recovery:
    - error: 'Successfully assigned \S+ to|Successfully bound pod to node'
      matches: 'Successfully assigned shop/web-0 to node-1'
  check:
    - kubectl -n {namespace} describe pod {pod}
    - kubectl get events -A --field-selector type=Warning
  advice:
    do: check what each node lacks, and whether nodes are down
    why: the scheduler's event gives the reason for each node
  scenario: 'refuse-pods: kubernetes-api'
  injection:
    effect: cordon worker-3

runs-low:
  title: '{component} is under disk, memory or PID pressure'
  kind: overload
  role: intermediate
  severity: major
  leads-to: [evicted, pending, unhealthy, crash]
  signatures:
    - event: [overload]
      error: attempting to reclaim
      matches: 'E0502 03:04:05.000000 7 eviction_manager.go:1] eviction manager: attempting to reclaim memory'
      ignores: kubelet has no disk pressure
  recovery:
    - error: NodeHasNoDiskPressure|able to reduce resource pressure
      matches: 'Eviction manager: able to reduce resource pressure without evicting pods'
  check:
    - kubectl describe node {node}
    - kubectl describe nodes
  advice:
    do: find what is growing on the node, and move or limit it
    why: the kubelet deletes images first, then evicts pods, starting with those above their requests
  injection:
    symptoms: inject-log runs-low worker-3
    log:
      by: events
      about: Node
      source: "kubernetes/kubernetes 1.34.1, pkg/kubelet/eviction/eviction_manager.go [S]"
      lines: |
        EvictionThresholdMet: Attempting to reclaim ephemeral-storage

evicted:
  title: node pressure evicted or rejected {component}
  role: intermediate
  severity: major
  subject: pod
  leads-to: [pending, unhealthy, sealed, chain-stands]
  signatures:
    - event: [evicted]
      error: 'low on resource: |ha(?:d condition|s conditions): \[|to reclaim|eviction manager:'
      matches: 'E0502 03:04:05.000000 7 eviction_manager.go:340] eviction manager: must evict pod(s) to reclaim ephemeral-storage'
      ignores: 'E0502 03:04:05.000000 7 eviction_manager.go:292] Eviction manager: failed to get summary stats'
  check:
    - kubectl describe node {node}
    - kubectl describe nodes
  advice:
    do: find what fills the node's disk or memory, and set a limit on it
    why: the kubelet evicts pods to protect the node
    never: do not delete volumes to free space
  scenario: 'fail: tron, machine: worker-3'
  injection:
    effect: kill tron --machine worker-3
    symptoms: inject-log evicted worker-3
    log:
      by: events
      about: Pod
      source: "kubernetes/kubernetes 1.34.3 [S]"
      lines: |
        Evicted: The node was low on resource: ephemeral-storage.

ends-again:
  title: containers of {component} are in CrashLoopBackOff
  kind: crash
  role: symptom
  severity: minor
  subject: pod
  during-boot: true
  leads-to: [pending, unhealthy]
  signatures:
    - event: [crash]
      error: 'CrashLoopBackOff|\bBackOff\b'
      matches: 'E0502 03:04:05.000000 7 pod_workers.go:1] Error syncing pod: CrashLoopBackOff: "back-off 5m0s restarting failed container=web pod=web-0_shop(ab12)"'
      ignores: Back-off pulling image "web:1"
  check:
    - kubectl -n {namespace} logs {pod} --all-containers --ignore-errors --previous
    - kubectl logs {pod} --all-containers --ignore-errors --previous
    - kubectl get pods -A -o wide
  advice:
    do: read the log of the previous container
    why: it exits after every restart, and only its own log shows why
  scenario: 'fail: tron, machine: worker-3'
  injection:
    effect: kill tron --machine worker-3

probes-fail:
  title: probes of {component} fail
  kind: unhealthy
  role: symptom
  severity: minor
  subject: pod
  during-boot: true
  signatures:
    - event: [unhealthy]
      error: '"reason":\s*"Unhealthy"|Warning\s+Unhealthy'
      min-count: 10
      matches: '  Warning  Unhealthy  6m (x12 over 2d)  kubelet  Readiness probe failed: connection refused'
      ignores: Readiness probe succeeded
  check:
    - kubectl -n {namespace} describe pod {pod}
    - kubectl get events -A --field-selector type=Warning
  advice:
    do: read the probe's result in the pod's events, and the container's log at that time
    why: a failing liveness probe restarts the container
  injection:
    symptoms: inject-log probes-fail worker-3
    log:
      by: events
      about: Pod
      source: "kubernetes/kubernetes 1.34.1, pkg/kubelet/prober/prober.go, pkg/probe/http/http.go [S]"
      times: 12
      lines: |
        Unhealthy: Readiness probe failed: HTTP probe failed with statuscode: 503

unhealthy:
  title: health checks of {component} fail
  role: symptom
  severity: minor
  during-boot: true
  check:
    - talosctl -n {address} services
    - kubectl get --raw '/readyz?verbose'
  advice:
    do: find out which check fails, and on which node
    why: a failing check shows where to look but not the cause
  injection:
    effect: kill kubernetes-api --machine master-1
    symptoms: inject-log unhealthy master-1
    log:
      by: kernel
      source: "siderolabs/talos 1.12.0, internal/app/machined/pkg/system/service_runner.go and services/kubelet.go [S]"
      lines: |
        [talos] service[kubelet](Running): Health check failed: expected HTTP status OK, got 500 Internal Server Error

replicas-unavailable:
  title: '{component} has fewer ready pods than desired'
  kind: pending
  role: symptom
  severity: minor
  subject: pod
  during-boot: true
  check:
    - kubectl -n {namespace} get events --field-selector type=Warning
    - kubectl get events -A --field-selector type=Warning
  advice:
    do: read the events of the controller and of its pods
    why: a pod that a quota or an admission check rejects is never created, so only its controller reports the reason
  injection:
    effect: kill tron --machine worker-3

observation-gap:
  title: metrics of {component} are missing
  role: symptom
  severity: minor
  check: kubectl get pods -A -o wide
  advice:
    do: find out why its metrics were not scraped, and distrust alerts that began during the gap
    why: an alert expression can fire on missing data
  injection:
    effect: hide-metrics master-1
    limitation: needs a Prometheus that scrapes port 2381, and `incident collect --prometheus`

target-down:
  title: '{component} does not answer Prometheus'
  kind: unhealthy
  role: symptom
  severity: major
  persistent: true
  state: unreachable
  check: kubectl get pods -A -o wide
  advice:
    do: check whether {component} runs, and then the network policies between it and Prometheus
    why: a failed scrape does not show whether the program or the path to it has failed
  injection:
    effect: hide-metrics master-1
    limitation: needs a Prometheus that scrapes port 2381, and `incident collect --prometheus`

runtime-socket:
  title: the kubelet on {component} cannot connect to the container runtime socket
  kind: runtime
  role: cause
  severity: critical
  during-boot: true
  leads-to: [crash, unhealthy, lease, pending, refused, timeout]
  source: Kubernetes, cri-client, remote_runtime.go
  signatures:
    - operation: failed to run Kubelet|validate service connection|from runtime service failed|runtime sanity check failed
      error: '\.sock: connect: (?:no such file or directory|connection refused|permission denied)|unknown service runtime\.v1'
      matches: 'E0502 03:04:05.000000 7 run.go:72] failed to run Kubelet: dial unix /run/cri.sock: connect: no such file or directory'
      ignores: 'Registration of the crio container factory failed: dial unix /run/crio.sock: connect: no such file or directory'
  recovery:
    - error: 'Container runtime initialized|service\[kubelet\]\(Running\): Health check successful'
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] service[kubelet](Running): Health check successful'
  check: talosctl -n {address} service cri
  advice:
    do: check that containerd is running with its CRI plugin, and listens on the kubelet's runtime endpoint
    why: the kubelet exits at startup without a runtime
  scenario: 'fail: kubelet, machine: worker-1'
  injection:
    effect: kill kubelet --machine worker-1
    symptoms: inject-log runtime-socket worker-1
    log:
      by: kubelet
      source: "kubernetes/kubernetes 1.34.3 [S]"
      lines: |
        E$klog run.go:72] "command failed" err="failed to run Kubelet: validate service connection: dial unix /run/containerd/containerd.sock: connect: no such file or directory"

kubelet-config:
  title: the kubelet on {component} rejects its configuration or host settings
  kind: config
  role: cause
  severity: critical
  leads-to: [crash, unhealthy, lease, pending, refused, timeout]
  source: Kubernetes, cmd/kubelet and pkg/kubelet/cm
  signatures:
    - error: failed to (?:parse kubelet flag|load kubelet config file|validate kubelet (?:configuration|flags))|running with swap on is not supported|invalid kernel flag|cgroup driver.* is different from|could not restore state from checkpoint|invalid Node Allocatable configuration|configured to not run on a host using cgroup v1
      matches: 'E0502 03:04:05.000000 7 run.go:72] failed to run Kubelet: running with swap on is not supported, please disable swap'
      ignores: Flag --cgroup-driver has been deprecated
  recovery:
    - error: Successfully registered node|Node was previously registered
      matches: Successfully registered node
  check: talosctl -n {address} logs kubelet
  advice:
    do: correct the flag, configuration field or host setting in the quoted error
    why: the kubelet validates these at startup and exits
  scenario: 'fail: kubelet, machine: worker-1'
  injection:
    effect: kill kubelet --machine worker-1
    symptoms: inject-log kubelet-config worker-1
    log:
      by: kubelet
      source: "kubernetes/kubernetes 1.34.3 [S]"
      lines: |
        E$klog run.go:72] "command failed" err="failed to run Kubelet: running with swap on is not supported, please disable swap"

invalid-flag:
  title: '{program} on {component} is started with an invalid flag or feature gate'
  kind: config
  role: cause
  severity: major
  leads-to: [crash, unhealthy, lease, refused, peer-lost]
  source: spf13/pflag; Go, flag; Kubernetes, featuregate
  signatures:
    - error: 'error: unknown flag: -|flag provided but not defined: -|unrecognized feature gate: |cannot set feature gate'
      matches: 'Error: unknown flag: --insecure-port'
      ignores: 'FLAG: --feature-gates=""'
  check: kubectl get pods -A -o wide
  advice:
    do: remove or correct the quoted argument; on Talos, look in extraArgs
    why: flags and feature gates are removed between releases, and the program exits at startup
  injection:
    effect: kill kubernetes-api --machine master-1
    symptoms: inject-log invalid-flag master-1
    log:
      by: kube-apiserver
      source: "kubernetes/kubernetes 1.34.3 [S]"
      lines: |
        Error: unknown flag: --insecure-port

exec-failed:
  title: the executable of {component} cannot be started
  kind: exec
  role: cause
  severity: critical
  subject: pod
  leads-to: [crash, unhealthy, lease, refused, timeout, pending]
  source: runc, libcontainer; execve(2)
  signatures:
    - error: '\bexec (?:/|\./)[^\s:]*: (?:no such file or directory|exec format error|permission denied|operation not permitted)|exec user process caused|CPU does not support x86-64-v\d'
      unless: ExecSync|probe (?:failed|errored)|OCI runtime exec
      matches: 'exec /usr/bin/server: no such file or directory'
      ignores:
        - 'open /etc/server.conf: no such file or directory'
        - 'Liveness probe errored: exec /bin/check: no such file or directory'
    - operation: OCI runtime create failed
      error: 'exec: .*(?:executable file not found|no such file or directory|permission denied)'
      matches: 'OCI runtime create failed: unable to start container process: exec: "server": executable file not found in $PATH'
      ignores: 'OCI runtime exec failed: exec: "bash": executable file not found in $PATH'
  check:
    - kubectl -n {namespace} describe pod {pod}
    - kubectl get events -A --field-selector type=Warning
  advice:
    do: check the container's command, and that the image has the binary and its loader for this CPU architecture
    why: the kernel also reports a missing interpreter or dynamic loader as a missing file
  injection:
    effect: kill tron --machine worker-3
    symptoms: inject-log exec-failed worker-3
    log:
      by: events
      about: Pod
      source: "opencontainers/runc [R]"
      lines: |
        Failed: Error: OCI runtime create failed: unable to start container process: exec: "/opt/node": stat /opt/node: no such file or directory

container-create:
  title: a container of {component} cannot be created
  kind: pending
  role: intermediate
  severity: major
  subject: pod
  during-boot: true
  leads-to: [crash, unhealthy]
  source: kubelet, kuberuntime; containerd, internal/cri
  signatures:
    - error: 'CreateContainerConfigError|container has runAsNonRoot and image|OCI runtime create failed|no runtime for \S+ is configured'
      fallback: true
      matches: 'failed to get sandbox runtime: no runtime for "nvidia" is configured'
      ignores: Created container web
  recovery:
    - error: 'Observed pod startup duration'
      matches: 'I0502 03:04:05.000000 7 pod_startup_latency_tracker.go:104] "Observed pod startup duration" pod="shop/web-0"'
  check:
    - kubectl -n {namespace} describe pod {pod}
    - kubectl get events -A --field-selector type=Warning
  advice:
    do: fix the Secret, ConfigMap, security context or runtime class in the quoted error
    why: the kubelet retries until the container can be created
  injection:
    effect: kill tron --machine worker-3
    symptoms: inject-log container-create worker-3
    log:
      by: events
      about: Pod
      source: "kubernetes/kubernetes 1.34.3 [S]"
      lines: |
        Failed: Error: container has runAsNonRoot and image will run as root

image-store:
  title: containerd's image store on {component} is inconsistent
  kind: corrupt
  role: cause
  severity: major
  persistent: true
  leads-to: [pending, crash, unhealthy]
  source: containerd, core/snapshots and plugins/content
  signatures:
    - operation: failed to create (?:containerd container|snapshot)|error unpacking image|failed to recover state
      error: 'parent snapshot \S+ does not exist|missing parent|blob not found|content digest \S+ not found|failed to stat parent|failed to recover state'
      matches: 'failed to create containerd container: parent snapshot sha256:ab12 does not exist: not found'
      ignores: 'failed to create containerd container: context canceled'
  check: talosctl -n {address} logs cri
  advice:
    do: remove the affected image and pull it again
    why: an unclean shutdown or a full disk can leave missing layers
    never: do not delete files under /var/lib/containerd while it runs
  injection:
    effect: kill tron --machine worker-3
    symptoms: inject-log image-store worker-3
    log:
      by: kubelet
      source: "containerd 2.2.10 [S]"
      lines: |
        E$klog log.go:32] "CreateContainer in sandbox from runtime service failed" err="failed to create containerd container: parent snapshot sha256:ab12 does not exist: not found"

encryption-key:
  title: '{program} on {component} cannot decrypt stored secrets'
  kind: config
  role: cause
  severity: critical
  leads-to: [unhealthy, pending, crash, timeout]
  source: Kubernetes, apiserver, storage/value
  signatures:
    - operation: unable to transform key|failed to decrypt data
      error: no matching (?:prefix|key)|invalid padding|output array was not large enough|authentication failed
      component: kubernetes-api
      matches: 'unable to transform key "/registry/secrets/a/b": no matching prefix found'
      ignores: no matching key in ConfigMap
  check: kubectl get --raw '/readyz?verbose'
  advice:
    do: add the previous encryption key back (secretboxEncryptionSecret or aescbcEncryptionSecret on Talos), and keep a copy of the current one
    why: objects in etcd can be read only with the key that wrote them
    never: do not delete the unreadable secrets
  injection:
    symptoms: inject-log encryption-key master-1
    log:
      by: kube-apiserver
      source: "kubernetes/kubernetes 1.34.3 [S]"
      lines: |
        E$klog cacher.go:478] failed to list *core.Secret: unable to transform key "/registry/secrets/default/web": no matching prefix found

quota-exceeded:
  title: a ResourceQuota rejects {component}
  kind: pending
  role: cause
  severity: minor
  subject: pod
  leads-to: [pending, unhealthy]
  source: Kubernetes, admission/plugin/resourcequota
  signatures:
    - error: 'is forbidden: (?:exceeded|failed) quota'
      matches: 'pods "web-0" is forbidden: exceeded quota: compute, requested: cpu=2'
      ignores: 'quota admission added evaluator for: pods'
  check: kubectl get resourcequota -A
  advice:
    do: raise the quota or lower the requests
    why: a controller cannot create pods beyond its namespace's quota
  injection:
    effect: kill tron --machine worker-3
    symptoms: inject-log quota-exceeded worker-3
    log:
      by: events
      about: Pod
      source: "kubernetes/kubernetes 1.34.3 [S]"
      lines: |
        FailedCreate: pods "$pod" is forbidden: exceeded quota: compute, requested: cpu=2, used: cpu=8, limited: cpu=8

node-name:
  title: the kubelet on {component} has a certificate for another node name
  kind: config
  role: cause
  severity: major
  leads-to: [lease, unhealthy, pending]
  source: Kubernetes, NodeRestriction admission and the node authorizer
  signatures:
    - error: is not allowed to modify node|can only access node lease with the same name
      matches: 'nodes "node-2" is forbidden: node "node-1" is not allowed to modify node "node-2"'
      ignores: nodes "node-2" not found
  recovery:
    - error: 'Successfully registered node|Node was previously registered'
      matches: 'Successfully registered node'
  check: talosctl -n {address} get nodename
  advice:
    do: restore the previous hostname, and set it statically if DHCP assigns it
    why: a kubelet may change only the Node and Lease named in its certificate
  injection:
    effect: kill kubelet --machine worker-1
    symptoms: inject-log node-name worker-1
    log:
      by: kubelet
      source: "kubernetes/kubernetes 1.34.3 [S]"
      lines: |
        E$klog kubelet_node_status.go:107] "Unable to register node with API server" err="node \"$machine\" is not allowed to modify node \"talos-abc\""

proxy-rules:
  title: kube-proxy on {component} cannot program Service rules
  kind: config
  role: cause
  severity: major
  during-boot: true
  leads-to: [timeout, refused, dns, webhook, unhealthy]
  source: Kubernetes, pkg/proxy
  signatures:
    - error: Failed to execute iptables-restore|nftables sync failed|can't use the IPVS proxier
      min-count: 2
      matches: E0502 03:04:05.000000 7 proxier.go:1] "Failed to execute iptables-restore" err="exit status 2"
      ignores: Syncing iptables rules
  check: kubectl -n kube-system logs -l k8s-app=kube-proxy
  advice:
    do: check that the kernel has the netfilter modules for kube-proxy's mode
    why: Service addresses are stale or unreachable on this node until the rules load
  injection:
    symptoms: inject-log proxy-rules worker-1
    log:
      by: kube-proxy
      times: 2
      source: "kubernetes/kubernetes 1.34.3 [S]"
      lines: |
        E$klog proxier.go:1564] "Failed to execute iptables-restore" err="exit status 2"
