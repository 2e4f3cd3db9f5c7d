# Talos 1.0 to 1.14 (internal/app/machined).
# Rows: [kind, level, pattern...]. The first match wins.

machined:
  # OOM controller
  - [killed, error, '^Sending SIGKILL to cgroup|^victim processes']
  - [overload, warning, '^OOM controller triggered|^no eligible cgroup to kill']
  # etcd management
  - [learner-stuck, error, '(?P<blocked>too many) learner members']
  - [learner-stuck, error, 'can only promote a learner|learner is not ready|failed promoting member']
  - [membership, notice, 'successfully (?P<promoted>promoted) etcd member']
  - [membership, warning, '^etcd is waiting to join the cluster']
  - [membership, error, 'member has been (?P<expelled>permanently) removed']
  - [membership, error, 'error adding member']
  - [membership, error, 're-configuration failed due to (?P<few>not enough started members)']
  - [leader-transfer, notice, '^moving leadership from']
  - [change, warning, '^recovering etcd from snapshot']
  # API requests
  - [change, notice,
     '^(?:bootstrap|reset|upgrade|apply config|debug container) request|^(?:reboot|shutdown|rollback) via',
     '|^reboot requested']
  - [change, warning, '^block device .* wiped|^wiping block device|^reverting failed upgrade']
  # Clocks
  - [clock-step, warning, '^adjusting time \(jump\) by (?P<offset>\S+) via (?P<server>[^,\s]+)']
  - [clock, '', '^adjusting time \(slew\) by (?P<offset>\S+) via (?P<server>[^,\s]+)']
  - [clock, warning, '^spike filter discarded|^error adjusting time|^time query error']
  - [timeout, warning, '^DHCP request/renew failed']
  # KubeSpan
  - [timeout, warning, '^hello failed|^failed refreshing discovery service|^discovery service returned']
  - [mesh, warning, '^peer address overlap|^conflict resolution removed all ranges']
  - [mesh, '', '^reconfigured wireguard link']
  # Machine status
  - [healthy, '', '^machine is running and ready']
  - [unhealthy, warning, '^machine is running, but not ready|^probe failed|^diagnostic (?!resolved)']
  - [healthy, '', '^diagnostic resolved|^probe succeeded']
  - [crash, error, '^(?:phase|task) \S+ \(\d+/\d+\): failed|^(?:upgrade|reset|reboot|shutdown) failed']
  - [started, notice, '^booting (?P<name>Talos\S*) (?P<version>v\S+)']
