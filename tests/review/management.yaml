omni-kms-reboot:
  error: {orchestrator: {disk-encryption: true}}
  sound: {orchestrator: {disk-encryption: false}}
omni-is-the-only-door:
  info: {orchestrator: {}}
discovery-embedded:
  warning: {orchestrator: {}, discovery: {within: omni}}
  sound: {orchestrator: {}}
discovery-down-reboot:
  error: {overlay: {discovery: null}, discovery: null}
not-judged:
  info: {applications: {gitea: {machines: [worker-1]}}}
etcd-without-backups:
  warning: {raft-groups: {etcd: {backup-every: 0s}}}
  sound: {orchestrator: {backup-every: 1h}}
