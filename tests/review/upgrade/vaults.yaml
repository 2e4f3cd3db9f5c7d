openbao-audit-devices-by-configuration:
  to: openbao=2.4
  concerned: {workloads: {secrets: {role: vault, machines: [worker-1], image: "openbao/openbao:2.3.1", audit-devices: [file, socket]}}}
  sound: {workloads: {secrets: {role: vault, machines: [worker-1], image: "openbao/openbao:2.3.2", audit-devices: [file, socket]}}}
openbao-rekey-needs-a-login:
  to: openbao=2.5
  concerned: {workloads: {secrets: {role: vault, machines: [worker-1], image: "openbao/openbao:2.4.4", seal: shamir}}}
  sound: {workloads: {secrets: {role: vault, machines: [worker-1], image: "openbao/openbao:2.4.4", seal: awskms}}}
openbao-images-for-all-architectures:
  to: openbao=2.6
  concerned: {workloads: {secrets: {role: vault, machines: [worker-1], image: "openbao/openbao:2.5.5-arm64"}}}
  sound: {workloads: {secrets: {role: vault, machines: [worker-1], image: "openbao/openbao:2.5.5"}}}
openbao-kms-seal-is-a-plugin:
  to: openbao=2.7
  concerned: {workloads: {secrets: {role: vault, machines: [worker-1], image: "openbao/openbao:2.6.2", seal: awskms}}}
  sound: {workloads: {secrets: {role: vault, machines: [worker-1], image: "openbao/openbao:2.6.2", seal: shamir}}}
vault-wants-disable-mlock-said:
  to: vault=1.20
  concerned: {raft-groups: {vault: {engine: hashicorp, voters: [worker-1]}}, workloads: {secrets: {role: vault, group: vault, machines: [worker-1], image: "hashicorp/vault:1.19.5"}}}
  sound: {workloads: {secrets: {role: vault, machines: [worker-1], image: "hashicorp/vault:1.19.5"}}}
