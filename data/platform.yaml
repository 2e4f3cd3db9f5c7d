# Platform software: how to recognise it, and how it behaves when nodes fail, with its default settings.
# docs/platform.md explains the keys. The first profile that matches counts. Estimates are marked "estimate".
profiles:
  # Storage that is replicated on the cluster's own disks

  - name: longhorn
    drivers: ['*longhorn*']
    attachment: attached
    replicas: 3
    replicas-parameter: numberOfReplicas
    stored-on: [longhorn-manager, workers]
    spreads-over-zones: true
    usable-share: 0.7
    # Only an attached volume has a robustness. One that is attaching may be about to report a failed replica.
    # Source: longhorn-manager 007fd6241f42, k8s/pkg/apis/longhorn/v1beta2/volume.go.
    health-checks:
      - api-version: longhorn.io/v1beta2
        kind: Volume
        expr: status.state in ['detached', 'deleting'] || status.robustness == 'healthy'
        description: all replicas are healthy
        optional: true
    note: node-down-pod-deletion-policy is assumed to be do-nothing
    source: https://github.com/longhorn/website/blob/1081d3c8810e/content/docs/1.8.0/references/settings.md

  - name: longhorn-manager
    selectors: [app=longhorn-manager]
    names: [longhorn-manager]
    controllers: [daemonset]
    system: true
    source: https://github.com/longhorn/longhorn/blob/01f3f3d9acd1/chart/templates/daemonset-sa.yaml

  - name: longhorn-instance-manager
    images: [longhornio/longhorn-instance-manager, mirrored-longhornio-longhorn-instance-manager]
    selectors: [longhorn.io/component=instance-manager]
    names: ['instance-manager-*']
    budget-per-node: true
    spans-workloads: true
    system: true
    source: https://github.com/longhorn/longhorn-manager/blob/00d363153606/types/types.go

  - name: cephfs
    drivers: ['*cephfs*', '*ceph-filesystem*', '*nfs.csi.ceph.com']
    attachment: network
    replicas: 3
    min-replicas: half
    stored-on: [ceph-osd]
    raw-devices: true
    usable-share: 0.85
    needs: [ceph-mon, ceph-mds]
    source: https://github.com/ceph/ceph/blob/0113c11e0ae0/doc/rados/configuration/pool-pg-config-ref.rst

  - name: ceph-rbd
    drivers: ['*rbd*', '*ceph*', 'rook*', '*.rook.io*']
    attachment: attached
    replicas: 3
    min-replicas: half
    stored-on: [ceph-osd]
    raw-devices: true
    usable-share: 0.85
    needs: [ceph-mon]
    note: pools are assumed to be replicated across hosts, and recovery onto other hosts is not modelled
    source: https://github.com/ceph/ceph/blob/0113c11e0ae0/doc/rados/configuration/pool-pg-config-ref.rst

  - name: ceph-mon
    selectors: [app=rook-ceph-mon]
    names: ['rook-ceph-mon-[a-z]', 'rook-ceph-mon-[a-z][a-z]']
    spans-workloads: true
    quorum: majority
    system: true
    # Warnings that do not concern redundancy, such as an old crash, do not hold maintenance up. The status is
    # refreshed periodically, so one from before the last reboot proves nothing. Source: CephStatus in Rook's API.
    health-checks:
      - api-version: ceph.rook.io/v1
        kind: CephCluster
        expr: >-
          status.ceph.health == 'HEALTH_OK' || (status.ceph.health == 'HEALTH_WARN' &&
          !status.ceph.details.exists(code, code.matches('_DOWN$|_DEGRADED$|^PG_AVAILABILITY$')))
        description: no daemon is down and no data is degraded
        optional: true
      - api-version: ceph.rook.io/v1
        kind: CephCluster
        expr: timestamp(status.ceph.lastChecked) > lastNodeTransition
        description: Rook has checked Ceph since a node last came back
        optional: true
    note: Rook's replacement of a lost monitor is not modelled
    source: https://github.com/rook/rook/blob/072426a49595/Documentation/Storage-Configuration/Advanced/ceph-mon-health.md

  - name: ceph-osd
    selectors: [app=rook-ceph-osd]
    names: ['rook-ceph-osd-[0-9]*']
    budget-per-node: true
    spans-workloads: true
    system: true
    source: https://github.com/ceph/ceph/blob/0113c11e0ae0/doc/rados/configuration/mon-osd-interaction.rst

  - name: ceph-mds
    selectors: [app=rook-ceph-mds]
    names: ['rook-ceph-mds-*']
    spans-workloads: true
    system: true
    source: https://github.com/ceph/ceph/blob/049e90dff6cb/doc/cephfs/standby.rst

  - name: ceph-mgr
    selectors: [app=rook-ceph-mgr]
    names: ['rook-ceph-mgr-[a-z]']
    spans-workloads: true
    system: true
    source: https://github.com/rook/rook/blob/00432578a541/pkg/operator/ceph/cluster/mgr/mgr.go

  - name: ceph-node-agents
    selectors: ['app in (rook-ceph-crashcollector, rook-ceph-exporter)']
    names: ['rook-ceph-crashcollector-*', 'rook-ceph-exporter-*']
    spans-workloads: true
    system: true
    source: https://github.com/rook/rook/blob/10162f1589c1/pkg/operator/ceph/cluster/nodedaemon/add.go

  - name: replicated-block
    drivers: ['*mayastor*', '*linstor*', '*piraeus*', '*cstor*', '*jiva*', '*portworx*']
    attachment: attached
    note: the disk space and placement of its replicas are not modelled
    source: https://github.com/kubernetes/website/blob/06fb965bdd1b/content/en/docs/concepts/cluster-administration/node-shutdown.md

  # Other storage

  - name: nfs-provisioner
    drivers: ['*nfs-server-provisioner*', example.com/nfs]
    attachment: network
    needs: [nfs-server]
    source: https://github.com/kubernetes-sigs/nfs-ganesha-server-and-external-provisioner/blob/0ca9d25b3e73/charts/nfs-server-provisioner/README.md

  - name: nfs-server
    images: [nfs-provisioner]
    system: true
    source: https://github.com/kubernetes-sigs/nfs-ganesha-server-and-external-provisioner/blob/0ca9d25b3e73/deploy/kubernetes/deployment.yaml

  - name: nfs
    drivers: ['*nfs*']
    attachment: network
    note: the server is assumed never to fail; list it under `needs` if it runs in the cluster
    source: https://github.com/kubernetes-csi/csi-driver-nfs/blob/023b7f87280c/README.md

  - name: network-filesystem
    drivers: ['*smb*', '*cifs*', '*gluster*', 'efs*', '*[.-]efs*', 'fsx*', '*[.-]fsx*', '*azurefile*', 'file*', '*s3*',
              '*juicefs*', '*seaweed*', '*filestore*', 'manila*']
    attachment: network
    note: the server is assumed never to fail
    source: https://github.com/kubernetes-csi/docs/blob/00055c097df7/book/src/drivers.md

  - name: host-path
    drivers: ['*hostpath*', '*host-path*']
    attachment: local
    ignored-paths: [/, /boot*, /dev*, /etc*, /lib*, /proc*, /run*, /sys*, /tmp*, /usr*, /opt/cni*, /var/run*, /var/log*,
                    /var/lib/kubelet*, /var/lib/containerd*, /var/lib/docker*, '*.sock']
    source: https://github.com/kubernetes/website/blob/00e5f9d05965/content/en/docs/concepts/storage/volumes.md

  - name: block-storage
    drivers: ['*iscsi*', '*nvmeof*']
    attachment: attached
    source: https://github.com/kubernetes/website/blob/06fb965bdd1b/content/en/docs/concepts/cluster-administration/node-shutdown.md

  - name: local-disk
    drivers: ['local*', '*[./-]local', '*[./-]local[.-]*', '*localpv*', '*no-provisioner*', '*lvm*',
              '*zfs.csi*', '*openebs-zfs*', '*directpv*', '*rawfile*']
    attachment: local
    source: https://github.com/kubernetes/website/blob/00e5f9d05965/content/en/docs/concepts/storage/volumes.md

  - name: ebs
    drivers: [ebs, 'ebs[.-]*', '*[./-]ebs', '*[./-]ebs[.-]*', '*elasticblock*', 'gp[23]*']
    attachment: zonal
    source: https://github.com/kubernetes-sigs/aws-ebs-csi-driver/blob/23d5f6d5eff7/docs/faq.md

  - name: zonal-disk
    drivers: [pd, 'pd[.-]*', '*[./-]pd', '*[./-]pd[.-]*', '*gcepersistent*', '*disk.csi*', '*azuredisk*', '*azure-disk*',
              '*cinder*', '*proxmox*', '*blockvolume*']
    attachment: zonal
    source: https://github.com/kubernetes/website/blob/0189ae0f6bf2/content/en/docs/setup/best-practices/multiple-zones.md

  - name: hosted-block-storage
    drivers: ['*hetzner*', '*hcloud*', '*digitalocean*', '*linode*', '*vsphere*', '*synology*', '*truenas*', '*trident*']
    attachment: attached
    source: https://github.com/kubernetes/website/blob/06fb965bdd1b/content/en/docs/concepts/cluster-administration/node-shutdown.md

  # Databases with one primary

  - name: cloudnative-pg
    selectors: [cnpg.io/podRole=instance, 'cnpg.io/cluster, cnpg.io/instanceRole']
    images: [cloudnative-pg/postgresql, cloudnative-pg/postgis]
    controllers: [statefulset]
    failover: 10s  # estimate for the promotion alone
    switchover: 10s  # estimate
    operator: cloudnative-pg-operator
    leader-selector: cnpg.io/instanceRole=primary
    # A hibernated cluster has no pods. Source: ClusterStatus in CloudNativePG's api/v1.
    health-checks:
      - api-version: postgresql.cnpg.io/v1
        kind: Cluster
        expr: >-
          status.conditions.exists(c, c.type == 'cnpg.io/hibernation' && c.status == 'True') ||
          (status.readyInstances >= spec.instances && status.currentPrimary == status.targetPrimary)
        description: all instances are ready and no switchover is in progress
        optional: true
    note: available means that a primary accepts writes; replication is assumed to be asynchronous
    source: https://github.com/cloudnative-pg/cloudnative-pg/blob/03178b2140ac/docs/src/failover.md

  - name: cloudnative-pg-operator
    images: [cloudnative-pg/cloudnative-pg]
    names: [cnpg-controller-manager, cnpg-cloudnative-pg]
    controllers: [deployment]
    system: true
    source: https://github.com/cloudnative-pg/cloudnative-pg/blob/014189fb7266/docs/src/installation_upgrade.md

  - name: patroni
    images: ['spilo*']
    selectors: [application=spilo]
    controllers: [statefulset]
    failover: 30s
    switchover: 5s  # estimate
    leader-selector: spilo-role in (master, primary)
    note: by default the primary turns read-only while the Kubernetes API is down, which is not modelled
    source: https://github.com/patroni/patroni/blob/0a7a3e88fcfd/docs/dynamic_configuration.rst

  # Quorum stores

  - name: etcd
    images: [etcd]
    controllers: [statefulset]
    quorum: majority
    failover: 2s  # estimate: twice the election timeout
    source: https://github.com/etcd-io/website/blob/62f6953b6c00/content/en/docs/v3.6/op-guide/failures.md

  - name: zookeeper
    images: [zookeeper, cp-zookeeper]
    controllers: [statefulset]
    quorum: majority
    failover: 10s  # estimate: syncLimit times tickTime in the sample configuration
    source: https://github.com/apache/zookeeper/blob/022d308a5380/zookeeper-docs/src/main/resources/markdown/zookeeperAdmin.md

  - name: consul
    images: [consul, consul-enterprise]
    controllers: [statefulset]
    quorum: majority
    failover: 10s  # estimate: twice the heartbeat timeout
    source: https://github.com/hashicorp/consul/blob/25b6148aa8dc/website/content/docs/architecture/consensus.mdx

  - name: mongodb
    images: [mongo, mongodb, 'mongodb-*-server', percona-server-mongodb]
    controllers: [statefulset]
    quorum: majority
    failover: 12s
    source: https://www.mongodb.com/docs/manual/core/replica-set-elections.md

  - name: cockroachdb
    images: [cockroach]
    controllers: [statefulset]
    quorum: majority
    note: ranges are assumed to be replicated to every pod
    source: https://cockroachlabs.com/docs/v25.2/architecture/replication-layer

  - name: galera
    images: [mariadb-galera, percona-xtradb-cluster]
    controllers: [statefulset]
    quorum: majority
    source: https://mariadb.com/docs/galera-cluster/high-availability/understanding-quorum-monitoring-and-recovery.md

  - name: rabbitmq
    images: [rabbitmq]
    controllers: [statefulset]
    quorum: majority
    note: queues are assumed to be quorum queues on every pod
    source: https://github.com/rabbitmq/rabbitmq-website/blob/100ec9a5f825/docs/quorum-queues/index.md

  - name: nats
    images: [nats]
    controllers: [statefulset]
    quorum: majority
    note: JetStream is assumed to be in use
    source: https://github.com/nats-io/nats.docs/blob/0524c486f8f0/running-a-nats-service/configuration/clustering/jetstream_clustering/README.md

  - name: kafka
    images: [kafka, cp-kafka]
    controllers: [statefulset]
    quorum: majority
    note: every pod is assumed to be a controller and to hold every partition
    source: https://github.com/apache/kafka/blob/0909affb8525/docs/operations/kraft.md

  - name: elasticsearch
    images: [elasticsearch, opensearch]
    controllers: [statefulset]
    quorum: majority
    note: every pod is assumed to be master-eligible
    source: https://github.com/elastic/elasticsearch/blob/0b2b63ccd260/docs/reference/modules/discovery/quorums.asciidoc

  - name: prometheus
    images: [prometheus, alertmanager]
    selectors: ['app.kubernetes.io/name in (prometheus, alertmanager)']
    controllers: [statefulset]
    source: https://github.com/prometheus/docs/blob/39853c2a27eb/docs/introduction/faq.md

  - name: unknown-stateful
    quorum: majority
    note: >-
      the software is not recognised, so a majority of its pods is assumed to be needed, or as many as its disruption
      budget keeps; set `software: none` if any one pod can serve
    source: https://github.com/kubernetes/website/blob/0189ae0f6bf2/content/en/docs/tasks/run-application/configure-pdb.md

  # Cluster services

  - name: coredns
    images: [coredns]
    selectors: [k8s-app=kube-dns]
    names: [coredns]
    controllers: [deployment, daemonset]
    dependents: applications
    system: true
    note: applications are counted as down while name lookups fail
    source: https://github.com/kubernetes/kubernetes/blob/008b3652959c/cluster/addons/dns/coredns/coredns.yaml.base

  - name: kyverno
    images: [kyverno/kyverno]
    names: [kyverno-admission-controller]
    controllers: [deployment]
    dependents: new-pods
    system: true
    source: https://github.com/kyverno/website/blob/010ba3f2ba7d/content/en/docs/installation/_index.md
