# Patch sets for comparison with `talosctl machineconfig patch`. Each is a list of patches for a control-plane node.
valid:
  file-modes:
    - |
      machine:
        files:
          - {path: /var/a, op: create, content: a, permissions: 0644}
          - {path: /var/b, op: create, content: "1.10", permissions: 0o600}
          - {path: /var/c, op: create, content: 1e3, permissions: 420}
  labels-that-look-like-other-types:
    - "machine: {nodeLabels: {a: 1.10, b: 010, c: yes, d: true, e: 0x1F, f: '', g: 2024-01-01, h: 1_000}}"
  later-patch-wins: ["machine: {sysctls: {vm.swappiness: 10, fs.file-max: 9}}", "machine: {sysctls: {vm.swappiness: 0}}"]
  empty-string-does-not-override: ["machine: {sysctls: {a.b: x}, install: {disk: ''}}", "machine: {sysctls: {a.b: ''}}"]
  null-does-not-override: ["machine: {kubelet: null, install: {disk: null}, certSANs: null}"]
  zero-does-not-override: ["machine: {features: {kubePrism: {port: 0}}}"]
  false-overrides: ["machine: {features: {diskQuotaSupport: false, hostDNS: {forwardKubeDNSToHost: false}}}"]
  lists-are-appended: ["machine: {certSANs: [a.example, b.example]}", "machine: {certSANs: [a.example]}"]
  empty-list-keeps-items: ["cluster: {apiServer: {certSANs: []}}"]
  subnets-are-replaced:
    - "cluster: {network: {podSubnets: [10.42.0.0/16, 'fd00:42::/56'], serviceSubnets: [10.43.0.0/16, 'fd00:43::/112']}}"
  audit-policy-is-replaced:
    - "cluster: {apiServer: {auditPolicy: {apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: None}]}}}"
  admission-plugins-merge-by-name:
    - |
      cluster:
        apiServer:
          admissionControl:
            - {name: PodSecurity, configuration: {defaults: {enforce: privileged}, exemptions: {namespaces: [rook]}}}
            - {name: EventRateLimit, configuration: {limits: [{type: Server, qps: 50}]}}
  interfaces-merge-by-name:
    - "machine: {network: {interfaces: [{interface: eth0, addresses: [10.0.0.2/24], mtu: 9000}, {interface: eth1, dhcp: true}]}}"
    - "machine: {network: {interfaces: [{interface: eth0, addresses: [10.0.1.2/24], vip: {ip: 10.0.0.9}}]}}"
  interfaces-merge-by-selector:
    - "machine: {network: {interfaces: [{deviceSelector: {driver: igb}, dhcp: true}]}}"
    - "machine: {network: {interfaces: [{deviceSelector: {driver: igb}, dhcp: false, mtu: 1400}, {deviceSelector: {driver: ice}, dhcp: true}]}}"
  vlans-merge-by-id:
    - "machine: {network: {interfaces: [{interface: eth0, vlans: [{vlanId: 10, addresses: [10.1.0.2/24]}]}]}}"
    - "machine: {network: {interfaces: [{interface: eth0, vlans: [{vlanId: 10, mtu: 1400}, {vlanId: 20, dhcp: true}]}]}}"
  v1alpha1-bond:
    - "machine: {network: {interfaces: [{interface: bond0, dhcp: true, bond: {interfaces: [eth0], mode: 802.3ad, miimon: 100}}]}}"
    - "machine: {network: {interfaces: [{interface: bond0, bond: {interfaces: [eth1], miimon: 0}}]}}"
  bond-documents:
    - "{apiVersion: v1alpha1, kind: BondConfig, name: bond0, links: [eno1], bondMode: active-backup, miimon: 100, updelay: 200}"
    - "{apiVersion: v1alpha1, kind: BondConfig, name: bond0, links: [eno2], updelay: 0, addresses: [{address: 10.0.0.2/24}]}"
  several-documents-in-one-patch:
    - |
      machine: {time: {servers: [ntp.example]}}
      ---
      {apiVersion: v1alpha1, kind: LinkConfig, name: eno1, mtu: 9000}
      ---
      ---
      {apiVersion: v1alpha1, kind: VLANConfig, name: eno1.7, parent: eno1, vlanID: 7}
      ---
      {apiVersion: v1alpha1, kind: Layer2VIPConfig, name: 10.0.0.9, link: eno1.7}
  documents-differ-by-name:
    - "{apiVersion: v1alpha1, kind: LinkConfig, name: eno1, mtu: 9000}"
    - "{apiVersion: v1alpha1, kind: LinkConfig, name: eno2, up: false}"
  firewall-rules-are-replaced:
    - "{apiVersion: v1alpha1, kind: NetworkRuleConfig, name: r, portSelector: {ports: [80], protocol: tcp}, ingress: [{subnet: 10.0.0.0/8}]}"
    - "{apiVersion: v1alpha1, kind: NetworkRuleConfig, name: r, portSelector: {ports: [443, 1000-2000]}, ingress: [{subnet: 192.168.0.0/16}]}"
  extension-files-merge-by-path:
    - "{apiVersion: v1alpha1, kind: ExtensionServiceConfig, name: nut, environment: [A=1], configFiles: [{mountPath: /a, content: one}]}"
    - "{apiVersion: v1alpha1, kind: ExtensionServiceConfig, name: nut, environment: [B=2], configFiles: [{mountPath: /a, content: two}, {mountPath: /b, content: b}]}"
  volume-loses-its-minimum-size-and-selector:
    - "{apiVersion: v1alpha1, kind: VolumeConfig, name: EPHEMERAL, provisioning: {diskSelector: {match: system_disk}, minSize: 3GiB, maxSize: 9GiB}}"
    - "{apiVersion: v1alpha1, kind: VolumeConfig, name: EPHEMERAL, provisioning: {grow: false}}"
  kubelet-config-merges-deeply:
    - "machine: {kubelet: {extraConfig: {maxPods: 200, serializeImagePulls: true, evictionHard: {memory.available: 1Gi}, allowedUnsafeSysctls: [a]}}}"
    - "machine: {kubelet: {extraConfig: {maxPods: 0, serializeImagePulls: false, evictionHard: {nodefs.available: 5%}, allowedUnsafeSysctls: [b]}}}"
  flags-are-overwritten:
    - "cluster: {apiServer: {extraArgs: {v: 2, enable-aggregator-routing: true}}}"
    - "cluster: {apiServer: {extraArgs: {v: 0}}}"
  anchors-and-merge-keys:
    - |
      cluster:
        scheduler: {extraArgs: &flags {bind-address: 0.0.0.0}}
        controllerManager: {extraArgs: {<<: *flags, v: 3}}
  block-scalars:
    - |
      cluster:
        proxy: {disabled: true}
        network: {cni: {name: none}}
        inlineManifests:
          - name: literal
            contents: |+
              kind: Namespace # é

              ---
              x: "${HOME}"

          - name: folded
            contents: >-
              a
              b
  disk-selector: ["machine: {install: {diskSelector: {size: '>= 100GB', model: 'WDC*'}}}", "machine: {install: {diskSelector: {type: ssd}}}"]
  disk-encryption:
    - "machine: {systemDiskEncryption: {state: {provider: luks2, keys: [{slot: 0, tpm: {}}, {slot: 1, static: {passphrase: 0123}}]}}}"
  delete-a-map-entry: ["machine: {nodeLabels: {node.kubernetes.io/exclude-from-external-load-balancers: {$patch: delete}, kept: x}}"]
  delete-a-field: ["cluster: {apiServer: {admissionControl: {$patch: delete}}}"]
  delete-an-unset-field: ["machine: {time: {$patch: delete}}"]
  delete-a-list-item: ["cluster: {apiServer: {admissionControl: [{name: PodSecurity, $patch: delete}]}}"]
  delete-an-item-and-add-it-again:
    - "machine: {network: {interfaces: [{interface: eth0, addresses: [10.0.0.2/24]}]}}"
    - "machine: {network: {interfaces: [{interface: eth0, dhcp: true}, {interface: eth0, $patch: delete}]}}"
  delete-a-document:
    - "{apiVersion: v1alpha1, kind: LinkConfig, name: eno1, mtu: 9000}"
    - "{apiVersion: v1alpha1, kind: LinkConfig, name: eno1, $patch: delete}"
  delete-a-field-of-a-document:
    - "{apiVersion: v1alpha1, kind: LinkConfig, name: eno1, mtu: 9000, up: true}"
    - "{apiVersion: v1alpha1, kind: LinkConfig, name: eno1, mtu: {$patch: delete}}"
rejected:
  rfc-6902: ["[{op: add, path: /machine/sysctls, value: {a: b}}]"]
  delete-a-missing-entry: ["machine: {nodeLabels: {missing: {$patch: delete}}}"]
  delete-below-a-missing-section: ["machine: {time: {servers: {$patch: delete}}}"]
  delete-a-missing-item: ["cluster: {apiServer: {admissionControl: [{name: Missing, $patch: delete}]}}"]
  delete-inside-an-item: ["cluster: {apiServer: {admissionControl: [{name: PodSecurity, configuration: {$patch: delete}}]}}"]
  mapping-for-a-list: ["machine: {certSANs: {a: b}}"]
