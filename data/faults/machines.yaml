# Faults of machines, clocks, certificates and processes. The format is described in docs/faults.md.

machine-lost:
  title: '{component} is down'
  kind: stopped
  role: intermediate
  severity: critical
  persistent: true
  leads-to: [peer-lost, sealed, instance, diskless, disruptive-rejoin, unclean-shutdown, mesh-down, election, no-leader, lease, unhealthy]
  check: talosctl -n {address} version
  advice:
    do: restore power or connectivity to {component}, then unseal its Vault pod if it has one
    why: a member counts towards its quorum even while it is down
    never: do not restart another control plane node in the meantime
  scenario: 'fail: master-2'
  injection:
    effect: kill master-2

machine-restarted:
  title: '{component} rebooted'
  kind: booted
  role: intermediate
  severity: minor
  leads-to: [peer-lost, sealed, instance, diskless, disruptive-rejoin, unclean-shutdown, mesh-down, election, no-leader, lease, unhealthy]
  check: talosctl -n {address} dmesg
  advice:
    do: find out why it rebooted, and unseal its Vault pod if it has one
    why: a Vault server with a Shamir seal stays sealed after a restart
  scenario: 'restart: master-2'
  injection:
    effect: restart master-2

machine-hangs:
  title: '{component} is unresponsive'
  kind: stalled
  role: intermediate
  severity: critical
  persistent: true
  leads-to: [peer-lost, sealed, instance, diskless, disruptive-rejoin, unclean-shutdown, mesh-down, election, no-leader, lease, unhealthy]
  check: talosctl -n {address} dmesg
  advice:
    do: check its console, then reboot it
    why: it is powered on but does not respond
  scenario: 'pause: master-2'
  injection:
    effect: pause master-2

place-lost:
  title: '{component} is down'
  kind: stopped
  role: intermediate
  severity: critical
  persistent: true
  leads-to: [peer-lost, sealed, instance, diskless, disruptive-rejoin, unclean-shutdown, mesh-down, election, no-leader, lease, unhealthy]
  check: aws ec2 describe-instance-status --include-all-instances
  advice:
    do: check the provider's status page, and keep quorum in the remaining zones and sites
    why: all machines in a zone or site fail together
    never: do not restart a control plane node elsewhere
  scenario: 'fail: us-east-1a'
  injection:
    effect: kill us-east-1a

full-disk:
  title: a disk of {component} is full or nearly full
  kind: nospace
  role: cause
  severity: critical
  persistent: true
  leads-to: [crash, chain-stands, audit-blocked, unhealthy, evicted, pending, corrupt, chain-behind]
  signatures:
    - error: no space left on device|disk quota exceeded
      unless: 'inotify|fsnotify|watch(?:er|ing)?\b.*no space|/sys/fs/cgroup|session key|keyring|\bbpf\b|semget|shared memory'
      fallback: true
      matches: 'write /var/lib/app/data.db: no space left on device'
      ignores:
        - 'inotify_add_watch /var/log: no space left on device'
        - 'mkdir /sys/fs/cgroup/memory/pod1: no space left on device'
    - not-program: [etcd, omni, prometheus]
      event: [nospace]
      level: error
      unless: no space left on device|disk quota exceeded|database space|(?-i:NOSPACE)
      fallback: true
      matches: 'May  2 03:04:05 node-1 kernel: critical space allocation error, dev sda, sector 64'
      ignores: 'E0502 03:04:05.000000 7 status.go:71] etcdserver: mvcc: database space exceeded'
    - fallback: true
      error: 'Low disk space\. Gracefully shutting down Geth'
      matches: 'Low disk space. Gracefully shutting down Geth to prevent database corruption.'
  check: talosctl -n {address} mounts
  advice:
    do: free space or enlarge the volume, then restart whatever stopped
    why: a program that cannot write exits or stalls, and may not resume by itself
    prevent: 'enlarge the volume before it fills: capacity planning forecasts the date, and MeshlabDiskFilling alerts if monitoring is on'
    never: do not delete database files by hand
  scenario: 'fail: etcd, machine: master-2'
  injection:
    effect: fill-disk master-2

volume-nearly-full:
  title: the volume {component} is nearly full
  kind: nospace
  role: intermediate
  severity: major
  persistent: true
  check: kubectl get pvc -A
  advice:
    do: enlarge the volume {component}, or prune its data
    why: a program that cannot write exits or stalls
    prevent: 'enlarge the volume before it fills: capacity planning forecasts the date, and MeshlabDiskFilling alerts if monitoring is on'
    never: do not delete database files by hand
  injection:
    effect: fill-disk master-2
    limitation: detection needs the kubelet's volume metrics

filesystem:
  title: a file system on {component} is corrupt
  kind: hardware
  role: intermediate
  severity: critical
  persistent: true
  leads-to: [crash, corrupt, diskless, unhealthy, peer-lost, chain-stands, election, no-leader, io-error]
  source: Linux 6.12, fs/xfs, fs/ext4 and fs/btrfs
  signatures:
    - operation: '\b(?:XFS|EXT4-fs|BTRFS) (?:\w+ )?\('
      error: corrupt(?:ion|ed| leaf| node| dinode)|xfs_repair|run (?:e2)?fsck|EXT4-fs error|CRC error
      unless: I/O error|recommended|Delete some EAs|directory leaf checksum
      matches: 'May  2 03:04:05 node-1 kernel: XFS (sda6): Corruption detected. Unmount and run xfs_repair'
      ignores:
        - 'May  2 03:04:05 node-1 kernel: EXT4-fs warning (device sda1): ext4_expand_extra_isize_ea:2800: Unable to expand inode 12. Delete some EAs or run e2fsck.'
        - 'May  2 03:04:05 node-1 kernel: XFS (sda6): Ending clean mount'
        - 'May  2 03:04:05 node-1 kernel: BTRFS info (device sda1): bdev /dev/sda1 errs: wr 0, rd 0, flush 0, corrupt 0, gen 0'
    - not-program: [kernel]
      error: ': structure needs cleaning'
      matches: 'error mounting /dev/sda6: structure needs cleaning'
  confirmation:
    - not-program: [kernel]
      error: ': input/output error'
      matches: 'write /var/lib/app/data.db: input/output error'
  check: talosctl -n {address} dmesg
  advice:
    do: back up what is readable, then check the unmounted file system with xfs_repair -n or fsck -n
    why: an unclean shutdown can corrupt a file system; repeated corruption points to the disk
    never: do not wipe it while it holds the only copy of any data
    destructive: repair it, or on Talos wipe the affected volume of {component} only
  injection:
    symptoms: inject-log filesystem worker-2
    log:
      by: kernel
      source: "Linux, fs/xfs/xfs_error.c, xfs_corruption_error [S]"
      lines: |
        XFS (nvme0n1p6): Corruption detected. Unmount and run xfs_repair

hardware:
  title: '{component} reports disk, memory or CPU errors'
  role: intermediate
  severity: critical
  persistent: true
  leads-to: [slow-disk, crash, corrupt, stalled, peer-lost, chain-stands, election, no-leader, lease, unhealthy, hardware, io-error]
  signatures:
    - event: [hardware]
      level: error
      unless: 'FilesystemIsReadOnly|ReadonlyFilesystem|filesystem_readonly|dev(?:ice)? loop\d|\((?:device )?(?:rbd|nbd|drbd|loop)\d'
      matches: 'May  2 03:04:05 node-1 kernel: critical medium error, dev nvme1n1, sector 81920 op 0x0:(READ)'
      ignores:
        - 'May  2 03:04:05 node-1 kernel: EDAC MC0: 1 CE memory read error'
        - 'E0502 03:04:05.000000 7 kubelet.go:1] open /etc/app.conf: read-only file system'
  confirmation:
    - not-program: [kernel]
      error: '(?:read|write|sync|open|mkdir|stat) /\S+: input/output error|SMART overall-health.*FAILED'
      unless: /dev/(?:pts|ptmx|tty|console)|/proc/|/sys/
      matches: 'write /var/lib/etcd/member/wal/0.wal: input/output error'
      ignores: 'read /dev/ptmx: input/output error'
  check: talosctl -n {address} dmesg
  advice:
    do: check the health of the reported device (SMART data, the BMC event log or the provider's status checks) and verify your backups
    why: a failing device can corrupt data, but cables and detached volumes cause the same errors
    never: do not copy its data to other nodes unchecked
    destructive: take {component} out of service and replace the failing part (on AWS, stop and start the instance)
  scenario: 'lose-disk: worker-1'
  injection:
    effect: lose-disk worker-1
    symptoms: inject-log hardware worker-1
    log:
      by: kernel
      source: "Linux, block/blk-mq.c, blk_print_req_error [S]"
      lines: |
        critical medium error, dev nvme1n1, sector 81920 op 0x0:(READ) flags 0x0 phys_seg 1 prio class 2

stalled:
  title: a CPU or task stalled on {component}
  role: intermediate
  severity: major
  leads-to: [slow-disk, peer-lost, timeout, crash, election, no-leader, lease, unhealthy]
  signatures:
    - event: [stalled]
      level: error
      matches: 'May  2 03:04:05 node-1 kernel: soft lockup - CPU#3 stuck for 22s! [etcd:7]'
      ignores: 'May  2 03:04:05 node-1 kernel: NMI watchdog: Enabled. Permanently consumes one hw-PMU counter.'
  check: talosctl -n {address} dmesg
  advice:
    do: check whether its host was overloaded or migrated it, and what the task was waiting for
    why: a stalled node sends no heartbeats, so its peers consider it down
  scenario: 'pause: etcd, machine: master-2, for: 20s'
  injection:
    effect: pause etcd --machine master-2
    symptoms: inject-log stalled master-2
    log:
      by: kernel
      source: "Linux 6.12 [S]"
      lines: |
        watchdog: BUG: soft lockup - CPU#3 stuck for 22s! [etcd:4211]

bolt-corrupt:
  title: 'the bbolt database of {program} on {component} is corrupt'
  kind: corrupt
  role: cause
  severity: critical
  persistent: true
  leads-to: [crash, unhealthy, refused]
  source: bbolt
  signatures:
    - fallback: true
      error: 'panic: (?:freepages: |invalid freelist page|page \d+ already freed|assertion failed: Page expected|invalid page type)'
      matches: 'panic: page 7 already freed'
      ignores: 'panic: page not found'
  check: talosctl -n {address} dmesg
  advice:
    do: 'find the program in the stack trace, copy its database file, and check the disk'
    why: 'bbolt panics on damaged pages, which can follow a power loss'
    never: 'do not delete the file unless the program can rebuild it'
  injection:
    symptoms: inject-log bolt-corrupt worker-3
    log:
      by: kubelet
      source: "bbolt [S]"
      lines: |
        panic: page 7 already freed

ended:
  title: '{program} on {component} exited with a fatal error'
  kind: crash
  role: symptom
  severity: major
  leads-to: [unhealthy, peer-lost, sealed, chain-stands, election, no-leader]
  signatures:
    - not-program: [kernel]
      event: [crash]
      level: critical
      fallback: true
      matches: 'panic: runtime error: index out of range [3] with length 3'
      ignores: 'Error: no such pod'
  check: talosctl -n {address} services
  advice:
    do: read the last log lines of the process that exited on {component}
    why: it may hit the same error after a restart
  scenario: 'restart: vault, machine: master-2'
  injection:
    effect: restart vault --machine master-2

disk-lost:
  title: the data disk of {component} is missing
  kind: hardware
  role: intermediate
  severity: critical
  persistent: true
  leads-to: [chain-stands, crash]
  check: talosctl -n {address} get disks
  advice:
    do: check whether the disk is still attached
    why: without the disk, its chain node has to resync
    destructive: replace the disk and let the chain node resync
  scenario: 'lose-disk: worker-1'
  injection:
    effect: pull-disk worker-1

process-lost:
  title: the {component} process is not running
  kind: crash
  role: intermediate
  severity: major
  persistent: true
  leads-to: [chain-stands, unhealthy]
  check: kubectl get pods -A -o wide
  advice:
    do: read its last log lines
    why: it may hit the same error after a restart
  scenario: 'fail: tron'
  injection:
    effect: kill tron --machine worker-3

clock-skew:
  title: the clock of {component} is skewed
  role: cause
  severity: major
  leads-to: [certificate, unhealthy, peer-lost]
  recovery:
    - error: 'adjusting time \(jump\) by'
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] adjusting time (jump) by 1m30s via 192.0.2.123'
      ignores: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] error adjusting time'
  check: talosctl -n {address} time
  advice:
    do: make sure that {component} reaches its time server and that all nodes use the same one
    why: certificates and leases depend on the clock
    never: 'do not reissue certificates: they are valid once the clocks agree'
  scenario: 'pause: kubelet, machine: worker-1'
  injection:
    symptoms: skew worker-1

small-skew:
  title: the clock of {component} is slightly skewed
  kind: clock-skew
  role: symptom
  severity: minor
  during-boot: true
  recovery:
    - error: 'adjusting time \(jump\) by'
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] adjusting time (jump) by 1m30s via 192.0.2.123'
      ignores: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] error adjusting time'
  check: talosctl -n {address} time
  advice:
    do: make sure that {component} reaches its time server
    why: a small skew is harmless but makes logs harder to compare
  injection:
    symptoms: skew worker-2 --seconds 3

not-yet-valid:
  title: the clock of {component} is behind that of a certificate's issuer
  kind: clock-skew
  role: cause
  severity: major
  during-boot: true
  leads-to: [certificate, unhealthy, peer-lost]
  recovery:
    - error: 'adjusting time \(jump\) by'
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] adjusting time (jump) by 1m30s via 192.0.2.123'
      ignores: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] error adjusting time'
  check: talosctl -n {address} time
  advice:
    do: synchronize {component} and the issuer with the same time server
    why: '{component} rejects the certificate as not yet valid'
    never: 'do not reissue it: it is valid once the clocks agree'
  scenario: 'fail: etcd, machine: master-2'
  injection:
    effect: member early master-2

clock-step:
  title: the clock of {component} jumped
  role: intermediate
  severity: minor
  during-boot: true
  leads-to: [certificate, lease, election, no-leader]
  check: talosctl -n {address} time
  advice:
    do: find out why the clock of {component} had drifted so far
    why: leases and certificates depend on the clock
  scenario: 'pause: kubelet, machine: worker-1'
  injection:
    symptoms: inject-log clock-step worker-1
    log:
      by: kernel
      source: "siderolabs/talos 1.12.0, internal/pkg/ntp/ntp.go [S]"
      lines: |
        [talos] adjusting time (jump) by 1m30s via 192.0.2.123, state TIME_OK, status STA_NANO

certificate:
  title: '{program} on {component} rejects a TLS certificate'
  role: intermediate
  severity: major
  leads-to: [peer-lost, election, no-leader, lease, unhealthy]
  signatures:
    - operation: rejected connection
      error: certificate specifies an incompatible key usage
      min-count: 3
      fallback: true
      matches: 'rejected connection from "192.0.2.7:4100" (error "x509: certificate specifies an incompatible key usage")'
    - error: 'x509: \w|bootstrap client certificate .*expired'
      unless: 'current time \S+ is before'
      fallback: true
      matches: 'x509: certificate specifies an incompatible key usage'
      ignores: 'x509: certificate has expired or is not yet valid: current time 2026-05-02T03:04:05Z is before 2026-05-02T04:00:00Z'
    - event: [certificate]
      unless: 'current time \S+ is before|remote error'
      fallback: true
      matches: 'E0502 03:04:05.000000 7 server.go:1] handshake failed: certificate has expired'
  check:
    - openssl s_client -showcerts -connect {host}:{port} </dev/null
    - talosctl -n {address} time
  advice:
    do: fix what the error names; if the certificate expired, renew it and check which others expire soon
    why: every connection that presents this certificate fails
  scenario: 'fail: etcd, machine: master-2'
  injection:
    effect: member expire master-2

certificate-name:
  title: '{program} on {component} rejects a certificate issued for other names'
  kind: certificate
  role: cause
  severity: major
  leads-to: [peer-lost, sealed, membership, election, no-leader, lease, unhealthy]
  signatures:
    - error: 'x509: (?:certificate is (?:valid for|not valid for any names)|cannot validate certificate for|certificate relies on legacy Common Name)|does not match any of DNSNames'
      unless: calling webhook
      matches: 'x509: certificate is valid for vault.example, not vault-0.vault-internal'
      ignores: 'x509: certificate signed by unknown authority'
  check:
    - openssl s_client -showcerts -connect {host}:{port} </dev/null
    - kubectl get pods -A -o wide
  advice:
    do: reissue the certificate with the requested name or address, or connect with a name that it lists
    why: the requested name must be among the subject alternative names
    never: do not disable TLS verification
  injection:
    effect: member misname master-2

certificate-shown:
  title: peers reject the certificate of {component}
  kind: certificate
  role: intermediate
  severity: major
  leads-to: [peer-lost, membership, election, no-leader, lease, unhealthy]
  check:
    - openssl s_client -showcerts -connect {host}:{port} </dev/null
    - talosctl -n {address} logs etcd
  advice:
    do: read the logs of the rejecting peers for the reason
    why: the TLS alert does not state why the certificate was rejected
  injection:
    effect: member disown master-2
    limitation: reported only when the peers' logs are missing

certificate-authority:
  title: '{program} on {component} rejects a certificate signed by an unknown authority'
  kind: certificate
  role: cause
  severity: major
  during-boot: true
  leads-to: [peer-lost, sealed, membership, election, no-leader, lease, unhealthy]
  signatures:
    - error: 'x509: certificate signed by unknown authority'
      unless: calling webhook
      matches: 'tls: failed to verify certificate: x509: certificate signed by unknown authority'
      ignores: 'x509: certificate specifies an incompatible key usage'
  check:
    - openssl s_client -showcerts -connect {host}:{port} </dev/null
    - kubectl get pods -A -o wide
  advice:
    do: add the CA certificate to {component}, or make the other side send its full chain
    why: the certificate does not chain to a CA that {component} trusts
    never: do not disable TLS verification
  injection:
    effect: member disown master-2

kernel-failed:
  title: the kernel of {component} crashed
  kind: crash
  role: cause
  severity: critical
  leads-to: [crash, unclean-shutdown, oom-kill, stalled, chain-stands, sealed, peer-lost, election, no-leader, lease, unhealthy]
  signatures:
    - program: [kernel]
      event: [crash]
      level: critical
      matches: 'May  2 03:04:05 node-1 kernel: Kernel panic - not syncing: Fatal exception in interrupt'
      ignores: 'May  2 03:04:05 node-1 kernel: web[41]: segfault at 0 ip 0 sp 0 error 4'
  check: talosctl -n {address} dmesg
  advice:
    do: search newer kernel release notes for the first error line and upgrade; if it is unknown, test the memory
    why: the crash is likely to recur
  scenario: 'fail: master-2'
  injection:
    effect: kill master-2
    symptoms: inject-log kernel-failed master-2
    log:
      by: kernel
      source: "Linux, kernel/panic.c [S]"
      lines: |
        Kernel panic - not syncing: Fatal exception in interrupt

oom-kill:
  title: '{component} ran out of memory and the kernel killed a process'
  role: cause
  severity: major
  leads-to: [crash, unclean-shutdown, chain-stands, sealed, peer-lost, election, no-leader, lease, unhealthy]
  check: talosctl -n {address} dmesg
  advice:
    do: find out what grew before the kill, then limit it, move it or add memory
    why: the process will be killed again under the same load
  scenario: 'restart: vault, machine: master-2'
  injection:
    effect: restart vault --machine master-2
    symptoms: inject-log oom-kill master-2
    log:
      by: kernel
      source: "Linux, mm/oom_kill.c, __oom_kill_process [S]"
      lines: |
        Out of memory: Killed process 4211 (vault) total-vm:7340032kB, anon-rss:6291456kB, file-rss:0kB, shmem-rss:0kB, UID:100 pgtables:12800kB oom_score_adj:999

container-oom:
  title: '{program} on {component} was killed at its memory limit'
  kind: oom-kill
  role: cause
  severity: major
  subject: pod
  leads-to: [crash, unclean-shutdown, chain-stands, sealed, peer-lost, election, no-leader, lease, unhealthy]
  check:
    - kubectl -n {namespace} describe pod {pod}
    - kubectl top pods -A --containers --sort-by=memory
  advice:
    do: raise the container's memory limit, or reduce its usage
    why: a limit applies however much memory the node has free
  scenario: 'restart: vault, machine: master-2'
  injection:
    effect: restart vault --machine master-2
    symptoms: inject-log container-oom master-2
    log:
      by: kernel
      source: "Linux, mm/oom_kill.c, __oom_kill_process [S]"
      lines: |
        Memory cgroup out of memory: Killed process 4211 (vault) total-vm:1340032kB, anon-rss:521456kB, file-rss:0kB, shmem-rss:0kB, UID:100 pgtables:1280kB oom_score_adj:999

crash:
  title: '{program} on {component} keeps restarting'
  role: intermediate
  severity: major
  during-boot: true
  leads-to: [unhealthy, peer-lost, sealed, election, no-leader, lease, refused]
  signatures:
    - error: '\.service: Scheduled restart job, restart counter is at (?P<restarts>[3-9]|\d\d+)\b'
      matches: 'May  2 03:04:05 node-1 systemd[1]: kubelet.service: Scheduled restart job, restart counter is at 14.'
      ignores: 'May  2 03:04:05 node-1 systemd[1]: kubelet.service: Scheduled restart job, restart counter is at 1.'
  recovery:
    - error: 'service\[(?P<service>[\w-]+)\]\(Running\): Health check successful'
      matches: 'user: warning: [2026-05-02T03:04:05.1Z]: [talos] service[cri](Running): Health check successful'
  check: talosctl -n {address} services
  advice:
    do: read the last lines it logged before exiting
    why: it hits the same error after every restart
  scenario: 'fail: etcd, machine: master-2'
  injection:
    effect: kill etcd --machine master-2

killed:
  title: a process on {component} was killed with SIGKILL
  role: intermediate
  severity: major
  leads-to: [unclean-shutdown, chain-stands, unhealthy, peer-lost, sealed, election, no-leader]
  check: kubectl get events -A --field-selector type=Warning
  advice:
    do: find out what sent the signal
    why: SIGKILL comes from outside the process
  injection:
    effect: restart tron --machine worker-3
    limitation: not detected, because emulated pods do not record when a container exited

limit:
  title: '{component} hit an operating system limit'
  role: cause
  severity: major
  persistent: true
  leads-to: [crash, chain-stands, unclean-shutdown]
  check: talosctl -n {address} read /proc/sys/vm/max_map_count
  advice:
    do: raise the limit and restart {component}
    why: the kernel can report a limit as a lack of memory even when memory is free
  injection:
    symptoms: inject-log limit worker-1
    log:
      by: solana
      source: "Agave, accounts-db/src/append_vec.rs [S]"
      lines: |
        [$nanos ERROR solana_accounts_db::append_vec] Failed to map the data file (size: 4194304): Cannot allocate memory (os error 12). Please increase sysctl vm.max_map_count or equivalent for your platform.

open-files:
  title: '{program} on {component} ran out of file descriptors or inotify watches'
  kind: limit
  role: cause
  severity: major
  leads-to: [crash, unhealthy, pending]
  signatures:
    - operation: 'inotify|fsnotify|watch(?:er|ing)?\b.*no space'
      error: no space left on device|watch limit reached
      matches: 'inotify_add_watch /var/log/pods: no space left on device'
      ignores: 'write /var/log/pods/0.log: no space left on device'
    - error: 'too many open files|VFS: file-max limit \d+ reached'
      matches: 'accept tcp [::]:8080: accept4: too many open files'
  check: talosctl -n {address} read /proc/sys/fs/inotify/max_user_watches
  advice:
    do: raise fs.inotify.max_user_instances and max_user_watches (machine.sysctls on Talos), or the open file limit of the process
    why: containers share the inotify limits, and the kernel reports exhausted watches as ENOSPC
  scenario: 'fail: tron, machine: worker-3'
  injection:
    effect: kill tron --machine worker-3
    symptoms: inject-log open-files worker-3
    log:
      by: kernel
      source: "Linux 6.12 [S]"
      lines: |
        VFS: file-max limit 65536 reached

connections-full:
  title: the conntrack or neighbour table of {component} is full
  kind: overload
  role: cause
  severity: major
  leads-to: [timeout, unhealthy, dns, lease, peer-lost, election, no-leader]
  signatures:
    - error: 'nf_conntrack: table full|neighbou?r table overflow'
      matches: 'May  2 03:04:05 node-1 kernel: nf_conntrack: table full, dropping packet'
      ignores: 'May  2 03:04:05 node-1 kernel: nf_conntrack version 0.5.0 (65536 buckets, 262144 max)'
  check: talosctl -n {address} read /proc/sys/net/netfilter/nf_conntrack_count
  advice:
    do: raise net.netfilter.nf_conntrack_max or net.ipv4.neigh.default.gc_thresh3, and find what fills the table
    why: new connections fail at random while established ones keep working
  scenario: 'degrade: [worker-1, us-east-1], loss: 30%'
  injection:
    effect: delay worker-1 us-east-1 0ms --loss 30%
    symptoms: inject-log connections-full worker-1
    log:
      by: kernel
      source: "Linux, net/netfilter/nf_conntrack_core.c [S]"
      lines: |
        nf_conntrack: nf_conntrack: table full, dropping packet

ports-used-up:
  title: '{component} ran out of ephemeral ports'
  kind: limit
  role: cause
  severity: major
  leads-to: [timeout, crash, lease, unhealthy]
  signatures:
    - error: 'dial (?:tcp|udp) [\d.]+:\d+: connect: cannot assign requested address'
      matches: 'dial tcp 192.0.2.9:443: connect: cannot assign requested address'
      ignores: 'dial tcp [::1]:443: connect: cannot assign requested address'
  check: talosctl -n {address} netstat
  advice:
    do: find what opens so many connections, or widen net.ipv4.ip_local_port_range
    why: each connection holds a port until a minute after it closes
  scenario: 'pause: kubelet, machine: worker-1'
  injection:
    effect: kill kubelet --machine worker-1
    symptoms: inject-log ports-used-up worker-1
    log:
      by: kubelet
      source: "kubernetes/component-helpers 0.34.1, apimachinery/lease/controller.go; Go 1.26, syscall, EADDRNOTAVAIL [S]"
      times: 5
      lines: |
        E$klog controller.go:195] "Failed to update lease" err="Put \"https://127.0.0.1:7445/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/$machine\": dial tcp 127.0.0.1:7445: connect: cannot assign requested address"

overload:
  title: '{component} is overloaded'
  kind: unhealthy
  role: intermediate
  severity: major
  during-boot: true
  leads-to: [timeout, election, no-leader, lease, unhealthy]
  signatures:
    - error: server has received too many requests|Too many requests, please try again
      component: kubernetes-api
      min-count: 3
      matches: E0502 03:04:05.000000 7 reflector.go:1] the server has received too many requests and has asked us to try again later
      ignores: registry.example returned 429 Too Many Requests
  check: kubectl get --raw /debug/api_priority_and_fairness/dump_priority_levels
  advice:
    do: find the clients that send the most requests
    why: overload delays or rejects requests from other clients too
  scenario: 'pause: kubernetes-api, machine: master-1, for: 5m'
  injection:
    symptoms: inject-log overload worker-1
    log:
      by: kubelet
      source: "kubernetes/component-helpers 0.34.1, apimachinery/lease/controller.go; apimachinery, pkg/api/errors/errors.go [S]"
      times: 5
      lines: |
        E$klog controller.go:195] "Failed to update lease" err="the server has received too many requests and has asked us to try again later"

throttled:
  title: '{component} is throttled at its CPU limit'
  role: cause
  severity: major
  leads-to: [slow, timeout, crash, election, no-leader, lease, unhealthy]
  check: kubectl top pods -A --containers
  advice:
    do: check what it is computing, and raise its CPU limit if the load is expected
    why: a throttled process pauses for the rest of each period, and its callers wait
  scenario: 'pause: kubernetes-api, machine: master-1, for: 5m'
  injection:
    effect: throttle etcd master-1
    limitation: detection needs Prometheus, which the emulated cluster lacks

resource-use-grows:
  title: '{component} uses far more resources than before'
  kind: overload
  role: symptom
  severity: major
  subject: pod
  leads-to: [slow, timeout, unhealthy, oom-kill]
  check:
    - kubectl -n {namespace} top pod {pod} --containers
    - kubectl get pods -A -o wide
  advice:
    do: compare the use of {component} with its limits, and check what changed in its load or version at that time
    why: at its limit, a container is throttled or OOM-killed
  injection:
    effect: throttle etcd master-1
    limitation: detection needs metrics or logs from before the fault

service-degrades:
  title: '{component} is slower or less reliable than before'
  kind: slow
  role: symptom
  severity: major
  subject: pod
  leads-to: [timeout, unhealthy]
  check:
    - kubectl -n {namespace} logs {pod} --all-containers --ignore-errors --tail=100
    - kubectl get pods -A -o wide
  advice:
    do: check the network, disk and servers of {component}, and what changed at that time
    why: it can pass its probes while its clients wait or fail
  injection:
    effect: delay worker-1 us-east-1 200ms
    limitation: detection needs metrics or logs from before the fault

progress-stops:
  title: 'the regular work of {component} has stopped or slowed'
  kind: unhealthy
  role: symptom
  severity: major
  subject: pod
  check:
    - kubectl -n {namespace} logs {pod} --all-containers --ignore-errors --tail=100
    - kubectl get pods -A -o wide
  advice:
    do: check whether {component} still receives work, and what it is waiting for
    why: a program that hangs or gets no requests often logs no error
  injection:
    effect: halt solana
    limitation: detection needs metrics or logs from before the fault

activity-changes:
  title: 'a series of {component} is higher or lower than before'
  kind: overload
  role: symptom
  severity: minor
  subject: pod
  state: none
  check:
    - kubectl -n {namespace} logs {pod} --all-containers --ignore-errors --tail=100
    - kubectl get pods -A -o wide
  advice:
    do: check whether a change in load or configuration explains it
    why: meshlab does not know what the series means, or whether the change is harmful
  injection:
    effect: halt solana
    limitation: detection needs metrics or logs from before the fault

instance-impaired:
  title: the instance of {component} is impaired
  kind: instance
  role: cause
  severity: critical
  persistent: true
  leads-to: [stopped, peer-lost, sealed, instance, diskless, disruptive-rejoin, unclean-shutdown, mesh-down, election, no-leader, lease, unhealthy]
  check: aws ec2 describe-instance-status --include-all-instances
  advice:
    do: check the status checks of {component}, and drain it
    why: a reboot keeps the instance on the same host
    never: do not wait for the scheduled event if it is an etcd or Vault member
    destructive: stop and start it to move it to another host, which erases its instance store volumes
  scenario: 'pause: master-2'
  injection:
    effect: pause master-2
    symptoms: inject-log instance-impaired master-2

terminated-by-asg:
  title: an Auto Scaling group terminated {component}
  role: cause
  severity: critical
  persistent: true
  leads-to: [stopped, peer-lost, sealed, instance, diskless, disruptive-rejoin, unclean-shutdown, mesh-down, election, no-leader, lease, unhealthy]
  check: aws autoscaling describe-scaling-activities
  advice:
    do: suspend AZRebalance, ReplaceUnhealthy and Terminate, and check whether {component} is still an etcd member
    why: the group treats members as interchangeable, but a new instance is not a member until it joins
    never: do not terminate another instance in the meantime
    destructive: remove {component} from etcd's members before a new one is added
    confirmed-by: etcd-member-down
  scenario:
    - 'fail: master-2, for: 5m'
    - 'lose-disk: master-2'
  injection:
    effect: kill master-2
    symptoms: inject-log terminated-by-asg master-2

terminated-by-person:
  title: a user stopped or terminated {component}
  role: cause
  severity: critical
  persistent: true
  leads-to: [stopped, peer-lost, sealed, instance, diskless, disruptive-rejoin, unclean-shutdown, mesh-down, election, no-leader, lease, unhealthy]
  check: aws cloudtrail lookup-events
  advice:
    do: start {component} if it was stopped
    why: its vote still counts towards quorum
    destructive: if it was terminated, remove it from etcd's members before a new one is added
    confirmed-by: etcd-member-down
  scenario: 'fail: master-2'
  injection:
    effect: stop master-2

terminated-by-aws:
  title: AWS stopped or terminated {component}
  role: cause
  severity: critical
  persistent: true
  leads-to: [stopped, peer-lost, sealed, instance, diskless, disruptive-rejoin, unclean-shutdown, mesh-down, election, no-leader, lease, unhealthy]
  check: aws ec2 describe-instance-status --include-all-instances
  advice:
    do: start {component} if it was stopped
    why: its vote still counts towards quorum
    destructive: if it was terminated, remove it from etcd's members before a new one is added
    confirmed-by: etcd-member-down
  scenario:
    - 'fail: master-2, for: 5m'
    - 'lose-disk: master-2'
  injection:
    effect: kill master-2
    limitation: reproduces the effect only, without the fault's log lines

no-instance:
  title: AWS cannot launch an instance for {component}
  kind: pending
  role: intermediate
  severity: major
  leads-to: [pending, unhealthy]
  check: aws autoscaling describe-scaling-activities
  advice:
    do: for capacity errors, allow another instance type or zone; for limits, raise the quota; for Client.InternalError or KMS errors, grant the Auto Scaling role kms:CreateGrant on the volume key
    why: the group retries and hits the same error
    never: do not terminate running instances to force a replacement
  scenario:
    - 'fail: master-2, for: 8h'
    - 'lose-disk: master-2, for: 8h'
  injection:
    effect: no-capacity us-east-1b

instance:
  title: the instance of {component} is not running
  role: intermediate
  severity: critical
  persistent: true
  leads-to: [peer-lost, sealed, instance, diskless, disruptive-rejoin, unclean-shutdown, mesh-down, election, no-leader, lease, unhealthy]
  check: aws cloudtrail lookup-events
  advice:
    do: start the instance, or launch a new one if it was terminated
    why: the evidence does not show who stopped it
  scenario: 'fail: master-2'
  injection:
    effect: kill master-2

network-volume:
  title: a network volume on {component} is failing
  kind: io-error
  role: cause
  severity: major
  leads-to: [io-error, hardware, stalled, crash, pending, unhealthy]
  source: Linux 6.12, block layer and libiscsi
  signatures:
    - error: 'error,? (?:on )?dev(?:ice)? (?:rbd|nbd|drbd)\d|connection\d+:\d+: ping timeout of|session recovery timed out after'
      matches: 'May  2 03:04:05 node-1 kernel: I/O error, dev rbd0, sector 64 op 0x1:(WRITE)'
      ignores: 'May  2 03:04:05 node-1 kernel: I/O error, dev nvme0n1, sector 64 op 0x1:(WRITE)'
  check: talosctl -n {address} dmesg
  advice:
    do: check the storage system (Ceph, Longhorn or iSCSI) and the network path to it
    why: errors on a network block device say nothing about the node's own disks
    never: do not replace local hardware
  injection:
    effect: pause tron --machine worker-3
    symptoms: inject-log network-volume worker-3
    log:
      by: kernel
      source: "Linux 6.12 [S]"
      lines: |
        I/O error, dev rbd0, sector 64 op 0x1:(WRITE) flags 0x0 phys_seg 1 prio class 0

io-error:
  title: file operations fail on {component}
  role: symptom
  severity: major
  during-boot: true
  leads-to: [crash, unhealthy, pending]
  source: 'errno(3): EIO, EROFS'
  signatures:
    - error: ': input/output error'
      unless: /dev/(?:pts|ptmx|tty|console)|/proc/|/sys/
      fallback: true
      matches: 'write /var/lib/app/data.db: input/output error'
      ignores: 'read /dev/ptmx: input/output error'
    - error: ': read-only file system'
      unless: /proc/|/sys/
      min-count: 3
      fallback: true
      matches: 'mkdir /var/lib/app: read-only file system'
      ignores: 'open /proc/sys/net/ipv4/ip_forward: read-only file system'
    - event: [hardware]
      level: error
      fallback: true
      matches: 'May  2 03:04:05 node-1 kernel: I/O error, dev loop3, sector 64 op 0x0:(READ)'
  check: talosctl -n {address} dmesg
  advice:
    do: look for device or file system errors in the kernel log, and check whether the path is meant to be writable
    why: read-only mounts and lost network volumes cause the same errors as a failing disk
    never: do not replace hardware on this evidence alone
  injection:
    effect: kill tron --machine worker-3
    symptoms: inject-log io-error worker-3
    log:
      by: kubelet
      source: "errno(3), EIO [R]"
      lines: |
        E$klog kubelet.go:2100] "Unable to make pod data directories for pod" err="mkdir /var/lib/kubelet/pods/5d1c: input/output error"

kernel-limit:
  title: '{component} ran out of process ids, cgroups or kernel keys'
  kind: limit
  role: cause
  severity: major
  leads-to: [crash, pending, unhealthy]
  source: fork(2), cgroups(7), keyrings(7)
  signatures:
    - error: 'fork(?:/exec \S+|: retry)?: resource temporarily unavailable|failed to create new OS thread|pthread_create failed|fork rejected by pids controller|mkdir /sys/fs/cgroup\S*: no space left|session key: disk quota exceeded'
      matches: 'fork/exec /usr/bin/runc: resource temporarily unavailable'
      ignores: 'read /dev/stdin: resource temporarily unavailable'
  check: talosctl -n {address} processes
  advice:
    do: find what leaks the resource in the quoted error, or raise its limit
    why: the kernel reports these limits as EAGAIN or ENOSPC even when disks and memory are free
  injection:
    effect: kill tron --machine worker-3
    symptoms: inject-log kernel-limit worker-3
    log:
      by: kernel
      source: "Linux 6.12 [S]"
      lines: |
        cgroup: fork rejected by pids controller in /kubepods/burstable/pod1

port-in-use:
  title: a port that {program} on {component} needs is already in use
  kind: config
  role: cause
  severity: major
  leads-to: [crash, unhealthy, refused]
  source: bind(2)
  signatures:
    - error: 'listen (?:tcp|udp)\d? \S+ bind: address already in use'
      matches: 'listen tcp 0.0.0.0:10250: bind: address already in use'
      ignores: listening on 0.0.0.0:10250
    - error: 'Address already in use \(os error 98\)|kind: AddrInUse|BindException: Address already in use'
      matches: 'java.net.BindException: Address already in use'
  check: talosctl -n {address} netstat --listening --programs
  advice:
    do: stop the other listener, or change the port
    why: host-network pods and services share the node's ports
  injection:
    effect: kill kubelet --machine worker-1
    symptoms: inject-log port-in-use worker-1
    log:
      by: kubelet
      source: "kubernetes/kubernetes 1.34.3 [S]"
      lines: |
        E$klog server.go:182] "Failed to listen and serve" err="listen tcp 0.0.0.0:10250: bind: address already in use"

overheating:
  title: '{component} is overheating'
  kind: hardware
  role: cause
  severity: major
  leads-to: [stalled, peer-lost, unhealthy, stopped, booted]
  source: Linux 6.12, drivers/thermal
  signatures:
    - error: 'critical temperature reached|HARDWARE PROTECTION \w+ \(Temperature too high'
      matches: 'May  2 03:04:05 node-1 kernel: thermal thermal_zone0: critical temperature reached (101 C), shutting down'
      ignores:
        - 'May  2 03:04:05 node-1 kernel: reboot: HARDWARE PROTECTION shutdown (Regulator HW failure? - no IC recovery)'
        - 'May  2 03:04:05 node-1 kernel: CPU0: Core temperature/speed normal'
  check: talosctl -n {address} dmesg
  advice:
    do: check its fans and airflow
    why: the kernel shuts the machine down at the critical temperature
  scenario: 'fail: master-2'
  injection:
    effect: kill master-2
    symptoms: inject-log overheating master-2
    log:
      by: kernel
      source: "Linux 6.12 [S]"
      lines: |
        thermal thermal_zone0: acpitz: critical temperature reached

heap-exhausted:
  title: '{program} on {component} cannot allocate memory'
  kind: crash
  role: cause
  severity: major
  leads-to: [crash, unhealthy, chain-stands]
  source: Go runtime, the JVM and V8
  signatures:
    - error: 'fatal error: (?:runtime: )?out of memory|java\.lang\.OutOfMemoryError: |JavaScript heap out of memory'
      matches: 'fatal error: runtime: out of memory'
      ignores: JAVA_OPTS=-XX:+HeapDumpOnOutOfMemoryError
  check: kubectl top pods -A --containers
  advice:
    do: raise its heap size or memory limit, or find what grew
    why: the language runtime failed an allocation, so the kernel logs no OOM kill
  injection:
    effect: restart vault --machine master-2
    symptoms: inject-log heap-exhausted master-2
    log:
      by: vault
      source: "the Go runtime [S]"
      lines: |
        fatal error: runtime: out of memory

disk-offline:
  title: 'a disk of {component} stopped responding, and the kernel could not reset it'
  kind: hardware
  role: cause
  severity: critical
  persistent: true
  leads-to: [slow-disk, hardware, io-error, corrupt, crash, stalled, peer-lost, chain-stands, election, no-leader, lease, unhealthy, timeout]
  source: Linux, drivers/nvme/host and drivers/scsi
  signatures:
    - error: 'nvme nvme\d+: (?:Device not ready; aborting (?:reset|init)|Disabling device after reset failure|Removing after probe failure)|Device offlined - not ready after error recovery|ata[\d.]+: reset failed, giving up'
      matches:
        - 'May  2 03:04:05 node-1 kernel: nvme nvme1: Disabling device after reset failure: -19'
        - 'May  2 03:04:05 node-1 kernel: ata3: reset failed, giving up'
      ignores: 'May  2 03:04:05 node-1 kernel: nvme nvme1: Shutdown timeout set to 8 seconds'
  check: talosctl -n {address} get disks
  advice:
    do: 'verify your backups, then check the device''s SMART data, firmware, power saving and connection'
    why: 'the device is offline, not slow; it may return after a power cycle'
    never: 'do not restart other members of a quorum meanwhile'
  injection:
    symptoms: inject-log disk-offline worker-3
    log:
      by: kernel
      source: "Linux, drivers/nvme/host and drivers/scsi [S]"
      lines: |
        nvme nvme1: Disabling device after reset failure: -19
