# Linux 4.4 to 6.12 (mm/oom_kill.c, kernel/{watchdog,hung_task,panic}.c, block/blk-core.c, drivers/nvme/host, fs/ext4,
# fs/xfs), systemd 219 to 257, chrony 2 to 4, ntp 4.2 and ntpsec.
# Rows: [kind, level, pattern...]. The first match wins.

kernel:
  # Memory. One OOM kill logs up to four lines; only the "Killed process" line counts.
  - [oom-kill, critical,
     '^Memory (?P<limit>cgroup) out of memory: Killed process (?P<pid>\d+) \((?P<process>.*?)\)(?:,? %{PROCESS_MEMORY})?']
  - [oom-kill, critical,
     '^Out of memory[^:]*: Killed process (?P<pid>\d+) \((?P<process>.*?)\)(?:,? %{PROCESS_MEMORY})?']
  - [oom-kill, critical, '^Killed process (?P<pid>\d+) \((?P<process>.*?)\),? %{PROCESS_MEMORY}']
  - [overload, error, '^(?P<process>.+) invoked oom-killer: ']
  - [overload, error,
     '^oom-kill:constraint=(?P<constraint>\w+),.*task_memcg=(?P<cgroup>[^,]+),task=(?P<process>.*),pid=(?P<pid>\d+)']
  - [overload, error, '(?:(?P<limit>cgroup) )?[Oo]ut of memory: Kill process (?P<pid>\d+) \((?P<process>.*?)\) score']
  # Kernel and process crashes
  - [crash, critical, 'Kernel panic - not syncing: (?P<reason>.*)']
  - [crash, critical, 'BUG: (?:unable to handle|kernel NULL pointer)|Oops: |general protection fault, ']
  - [crash, error, '(?P<process>\S{1,64})\[(?P<pid>\d+)\]:? (?:segfault at|general protection|trap invalid opcode)']
  # CPU lockups and hung tasks
  - [stalled, critical, 'soft lockup - CPU#(?P<processor>\d+) stuck for (?P<took>\d+)s']
  - [stalled, critical, 'hard LOCKUP on cpu|detected (?:expedited )?stalls? on CPU|self-detected stall on CPU']
  - [stalled, error, 'task (?P<process>\S{1,64}):(?P<pid>\d+) blocked for more than (?P<took>\d+) seconds']
  # Disks and file systems
  - [slow-disk, error, 'nvme (?P<device>nvme\d+): I/O .*timeout, ']
  - [hardware, critical,
     'nvme (?P<device>nvme\d+): (?:controller is down|Device not ready|Removing after probe|Disabling device)']
  - [nospace, critical, '^critical space allocation error, dev (?P<device>[^,\s]+)']
  - [hardware, critical, '(?:I/O|critical \w+|protection) error, dev (?P<device>[^,\s]+), sector (?P<sector>\d+)']
  - [hardware, critical, 'Buffer I/O error on dev(?:ice)? (?P<device>[^,\s]+)']
  - [hardware, error, '^(?P<device>nvme\w+): .*, I/O Error \(']
  - [hardware, critical,
     '(?:EXT4-fs|BTRFS|XFS) ?(?:error|critical)? ?%{DEVICE}: .*(?:[Ee]rror|[Cc]orrupt|shut ?down|read-only)']
  - [hardware, critical, 'EXT4-fs error %{DEVICE}']
  - [hardware, critical, 'Aborting journal on device (?P<device>[^.\s]+)|Detected IO errors while flushing file data']
  - [hardware, error, '(?P<device>ata\d+)(?:\.\d+)?: (?:exception Emask|failed command|hard resetting link)']
  - [hardware, error,
     '\[(?P<device>sd\w+)\].* (?:FAILED Result|Medium Error|Hardware Error)|rejecting I/O to offline device']
  - [hardware, critical, 'md/raid.*Disk failure on (?P<device>\w+)']
  - [nospace, critical, 'device-mapper: thin: .*(?:out of (?:data|metadata) space|reached low water mark)']
  # Memory, CPU and bus errors
  - [hardware, warning, 'Corrected error|: Machine check events logged|EDAC \S+: \d+ CE|AER: (?:Multiple )?Corrected']
  - [hardware, critical, '\[Hardware Error\]|EDAC \S+: \d+ UE|Memory failure: 0x|AER: (?:Multiple )?Uncorrect']
  - [hardware, warning, 'temperature (?:is )?above threshold']
  # Network
  - [link, warning, '(?P<interface>[\w.@-]{1,32}):? (?:NIC |PHC |nic )?Link (?:is )?(?P<state>[Uu]p|[Dd]own|UP|DOWN)']
  - [link, warning, 'slave (?P<interface>[\w.@-]{1,32})\): link status definitely (?P<state>up|down)']
  - [link, error, 'NETDEV WATCHDOG: (?P<interface>\S+) .*timed out']
  - [overload, error, '(?P<table>nf_conntrack): table full|(?P<table_>neighbou?r) table overflow']
  # NFS and SMB mounts (net/sunrpc/clnt.c, fs/smb/client)
  - [timeout, error, 'nfs: server (?P<peer>\S+) not responding']
  - [timeout, error, 'CIFS: VFS: (?:\\\\)*(?P<peer>\S+) has not responded in \d+ seconds']
  - [overload, error, 'table full, dropping packet|Possible SYN flooding']
  - [mesh, warning, 'Handshake for peer \d+ \((?P<peer>[^)]+)\) did not complete after (?P<took>\d+) seconds']
  # Boots and clocks
  - [booted, notice, '^Linux version (?P<version>\S+) ']
  - [stopped, notice, '^reboot: (?:Restarting system|Power down|System halted)|sysrq: Resetting']
  - [clock, warning, 'Marking clocksource ''?(?P<source>[\w-]+)''? as unstable']

systemd:
  - [stopped, notice, '%{UNIT}[Mm]ain process exited, code=killed, status=(?P<signal>15)/TERM']
  - [killed, error, '%{UNIT}[Mm]ain process exited, code=killed, status=(?P<signal>\d+)/(?P<name>\w+)']
  - [crash, error, '%{UNIT}[Mm]ain process exited, code=dumped, status=(?P<signal>\d+)/(?P<name>\w+)']
  - [stopped, notice, '%{UNIT}[Mm]ain process exited, code=exited, status=0/']
  - [crash, error, '%{UNIT}[Mm]ain process exited, code=exited, status=(?P<status>\d+)/(?P<name>\w+)']
  - [crash, error, '%{UNIT}(?:Control|control) process exited, code=(?P<code>\w+),? status=(?P<status>\d+)']
  - [oom-kill, critical, '%{UNIT}A process of this unit has been killed by the OOM killer']
  - [stopped, error, '%{UNIT}Failed with result ''(?P<result>[\w-]+)''']
  - [state, warning, '%{UNIT}Scheduled restart job, restart counter is at (?P<restarts>\d+)']
  - [stopped, error, '%{UNIT}(?:Start request repeated too quickly|start request repeated too quickly)']
  - [stalled, error, '%{UNIT}Watchdog timeout']
  - [killed, warning, '%{UNIT}Killing process (?P<pid>\d+) \((?P<process>.*)\) with signal SIG(?:KILL|ABRT)']
  - [killed, warning, '%{UNIT}(?:State '')?(?P<phase>[\w-]+)''? timed out\. (?:Killing|Aborting)']
  - [timeout, error, '%{UNIT}.*(?:operation timed out|timed out)']
  - [started, '', '^Started (?!Session |User |.*\.(?:slice|timer)\b)(?P<unit>.+?)\.?$']
  - [stopped, '', '^Stopped (?!target |Session |User |.*\.(?:slice|timer|target)\b)(?P<unit>.+?)\.?$']
  - [crash, error, '^Failed to start (?P<unit>.+?)\.?$']
  - [stopped, error, '^Dependency failed for (?P<unit>.+?)\.?$']
  - [timeout, error, '^Timed out waiting for (?P<unit>.+?)\.?$']
  - [booted, notice, '^Startup finished in .*= (?P<took>\S.*?)\.?$']
  - [booted, notice, '^systemd (?P<version>\S+) running in system mode']
  - [clock-step, warning, '^Time has been changed']
  - [stopped, notice,
     '^Reached target .*(?:Reboot|Power.?Off|Shutdown|Halt)|^Shutting down\.|^Received SIG\w+ from PID']
  - [unhealthy, critical, 'emergency mode|Emergency Shell|^Freezing execution']

logind:
  - [stopped, notice, '^(?:System is (?:rebooting|powering down|halting)|The system will \w+(?: \w+)? now)']

network:
  - [link, error, '^(?P<interface>\S+): (?P<state>Lost) carrier']
  - [link, '', '^(?P<interface>\S+): (?:Link )?(?P<state>Gained carrier|UP|DOWN)']
  - [link, warning, 'device \((?P<interface>\S+)\): carrier: link (?P<state>connected|disconnected)']
  - [link, error, 'DHCP(?:v4|v6)? lease lost|lease lost']

oomd:
  - [killed, critical, '^Killed (?P<cgroup>/\S+) due to memory (?P<reason>pressure|used)']
  - [killed, critical, 'sending SIG(?P<signal>TERM|KILL) to process (?P<pid>\d+) uid \d+ \"(?P<process>[^\"]*)\"']

coredump:
  - [crash, error, '^Process (?P<pid>\d+) \((?P<process>.*?)\) of user \d+ (?:terminated abnormally|dumped core)']

ntp:
  # chrony
  - [clock-step, warning, '^System clock was stepped by (?P<step>%{SECONDS}) seconds']
  - [clock-step, warning, '^System clock was stepped for leap second']
  - [clock, warning, '^System clock wrong by (?P<offset>%{SECONDS}) seconds']
  - [clock, warning, '^System''s initial offset : (?P<offset>%{SECONDS}) seconds (?P<way>slow|fast) of true']
  - [clock-step, warning, '^(?P<way>Forward|Backward) time jump detected']
  - [clock, warning, '^Can''t synchronise: (?P<reason>.*)']
  # ntpd, ntpdate, sntp
  - [clock-step, warning, 'clock_step (?P<step>%{SECONDS}) s']
  - [clock, error, 'panic_stop (?P<offset>%{SECONDS}) s']
  - [clock-step, warning, '^(?:ntpd: )?time (?:re)?set (?P<step>%{SECONDS}) ?s']
  - [clock-step, warning, '^step time server (?P<server>\S+) offset (?P<step>%{SECONDS}) sec']
  - [clock, warning, 'no_sys_peer|no server suitable for synchronization|kernel reports TIME_ERROR']
  # systemd-timesyncd
  - [clock-step, notice, '^Initial clock synchronization to (?P<to>.+?)\.$']
  - [clock-step, warning, '^System clock time (?:unset or jumped|advanced).*recorded timestamp: (?P<to>.+)']
  - [clock-step, warning, '^System time changed\. Resyncing']
  - [timeout, warning, '^Timed out waiting for reply from (?P<server>\S+)']

journald:
  - [clock-step, warning, '^Time jumped (?P<way>backwards), rotating']

sudo:
  - [command, notice, '^ *(?P<actor>\S+) : .*\bCOMMAND=(?P<command>.*)']
