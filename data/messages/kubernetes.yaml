# containerd, Docker and CRI-O, and Kubernetes 1.13 to 1.36: the kubelet, client-go's leader election, controllers,
# the API server, the scheduler and cloud-provider.
# Rows: [kind, level, pattern...]. The first match wins.

runtime:
  - [oom-kill, critical, 'TaskOOM|OOMKilled']
  - [killed, warning, 'failed to exit within \d+s of (?:signal|kill)|^Kill container ']
  - [stopped, '', '^(?:Stop container|StopContainer for) ']
  - [started, '', '^(?:StartContainer for .* returns|Started container)']
  - [unhealthy, error, 'failed to (?P<runtime>reserve) (?:container|sandbox) name']
  - [pending, error, '(?:RunPodSandbox|PullImage|CreateContainer) .*failed']
  - [pending, error, 'failed to load cni|cni plugin not initialized|network is not ready']
  - [started, notice, '^(?:containerd successfully booted|Daemon has completed initialization|Starting up)']
  - [stopped, notice, '^(?:Daemon shutdown complete|Processing signal|Stop CRI service)']

components:
  # The API server exits because etcd is unavailable; captures the configured endpoints
  - [crash, critical, 'Unable to create storage backend: config \(&\{[^\[]{0,80}\[(?P<endpoints>[^\]]{1,2000})\]']
  # A controller removes an etcd member (Sidero's and Cluster API's kubeadm control plane providers)
  - [membership, warning, '[Rr]emov(?:ing|ed) .{0,40}\bmember\b']
  # The kubelet keeps using a closed connection (kubernetes/kubernetes#87615)
  - [lease, error, '(?:lease|node).{0,2000}: use of (?P<stale>closed) network connection']
  # Leases: controller leader election and node heartbeats
  - [lease, notice, '[Ss]uccessfully acquired lease(?: (?P<lease>[\w/.-]+))?']
  - [lease, error, '[Ff]ailed to renew lease(?: (?P<lease>[\w/.-]+))?']
  - [lease, critical, '[Ll]eader ?election lost|stopped leading']
  - [lease, error, '[Ff]ailed to (?:update|ensure|create) (?:node )?lease|[Ff]ailed to update (?:lock|lease)']
  - [lease, error, '[Ee]rror retrieving (?:resource|lease) lock']
  - [lease, error, '(?:Unable|Error|unable|error) (?:to update|updating) node status']
  # Nodes. After every start, the kubelet reports that PLEG has yet to be successful. That is not a fault.
  - [unhealthy, error, 'PLEG is not healthy: pleg was last seen active (?P<runtime>\S+) ago',
     '|[Cc]ontainer (?P<runtime_>runtime) is down',
     '|(?:Status|List\w+)(?: with filter)?(?: \S{1,80})? from (?P<runtime__>runtime) service failed.{0,200}',
     '[Dd]eadline ?[Ee]xceeded|PLEG: Ignoring events.{0,200}code = (?P<runtime___>DeadlineExceeded)']
  - [state, '', '^Recording (?P<event>\w+) event message for node (?P<node>\S+)']
  - [deleted, error, 'deleting node since it is no longer present in cloud provider: (?P<node>\S+)']
  - [state, error, '[Nn]odes? \"(?P<node>[^\"]+)\" not found|[Ee]rror getting (?:the current )?node']
  - [unhealthy, error, 'Node (?:(?P<node>\S+) )?is (?:unresponsive|NotReady)|Node became not ready']
  - [unhealthy, error, 'Node(?: (?P<node>\S+))? hasn''t been updated']
  - [unhealthy, critical, 'Entering master disruption mode|in new state.*Disruption']
  - [healthy, notice, 'Node is healthy again']
  - [change, notice, '[Ss]uccessfully registered node|previously registered']
  - [unhealthy, error,
     'PLEG is not healthy|[Ss]kipping pod synchronization|[Cc]ontainer runtime (?:is down|status check)']
  - [pending, error, '[Rr]untime (?P<network>network) not ready|(?P<network_>cni) plugin not initialized',
     '|(?P<network__>Network)PluginNotReady|(?P<network___>network) plugin is not ready']
  - [stopped, notice,
     'detected new shutdown event|Received termination, signaling|\[graceful-termination\] (?:shutdown|RunPre)']
  # The CNI plugin fails to start (flannel's main.go and subnet/kube)
  - [pending, error,
     '(?:[Ee]rror registering|failed to register) (?P<network>network)(?:.{0,60}node \"(?P<node>[^\"]+)\")?',
     '|Failed to check (?P<network_>br_netfilter)']
  # Evicted, killed and failing pods
  - [evicted, warning, 'Failed to (?P<refused>admit) pod (?P<name>[\w.-]+)_.*node has conditions']
  - [overload, warning, 'viction manager: attempting to reclaim']
  - [evicted, warning,
     'viction manager: pods? (?P<name>[\w.-]+)_.*evicted|viction manager: (?:must evict|pods? .*evicted)',
     '|TaintManager.* delet|Marking for deletion']
  - [oom-kill, critical, '[Ss]ys(?:tem)? (?:oom|OOM)|an OOM event']
  - [killed, error, 'failed (?P<probe>liveness|startup) probe, will be restarted']
  - [unhealthy, warning, '[Pp]robe(?: for .{1,200})? (?:failed|errored)|probe failed']
  - [crash, error, '(?P<reason>CrashLoopBackOff): .{0,200}? pod=(?P<name>[\w.-]+)_|(?P<reason_>CrashLoopBackOff)',
     '|back-off .{1,40} restarting failed']
  - [pending, error, 'ImagePullBackOff|ErrImagePull|PullImage from image service failed|[Ff]ailed to pull image']
  - [pending, error, 'PodSandbox.{0,40}(?:failed|[Ee]rror)|[Ff]ailed to create (?:pod )?sandbox']
  - [pending, error, 'MountVolume\.\w+ failed|AttachVolume\.\w+ failed|Unable to (?:attach or )?mount volumes']
  - [pending, warning, 'Unable to schedule pod|nodes are available: ']
  - [stopped, '', '[Kk]illing (?:unwanted )?container|ContainerDied']
  - [started, '', 'ContainerStarted']
  - [deleted, warning, '(?:force d|^D)eleting [Pp]od|Forced deletion of orphaned [Pp]od']
  # Control plane
  - [probe, info, 'TLS handshake error from (?P<by>\S{1,60}):\d+: (?:EOF|.{0,120}connection reset by peer)']
  - [unhealthy, error, '(?:health|live|ready)z check failed|\[-\]\S+ failed: reason withheld']
  - [started, notice, 'Serving securely on|Started kubelet|^Version: v(?P<version>\S+)|^Kubelet version']
  - [slow, warning, 'total time: (?P<took>\d+m?s)']
  - [certificate, critical, 'bootstrap client certificate .* expired']
