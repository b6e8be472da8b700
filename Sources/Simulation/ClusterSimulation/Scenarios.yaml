# The standard scenarios of martlet-sim. A number behind a workload is that of its clients, behind a fault the mean
# time in seconds between two of its kind. `martlet-sim list --keys` explains all names.

- name: calm
  about: Without faults every request is answered, and the members hold the same data.
  workloads: {registers: 5, bank: 2, lists: 2, watches: 6, locks: 3}

- name: crashes
  about: Processes and machines end at any moment, and come back with what their disks hold.
  workloads: {registers: 5, bank: 2, lists: 2, watches: 6}
  faults: {kill: 5, powerLoss: 4, powerLossAtSync: 4, restart: 9, blackout: 12, failedSync: 12}

- name: partitions
  about: Members are separated from each other in one or both directions, while all clients still reach them.
  workloads: {registers: 6, bank: 2, lists: 2, watches: 6, leaderMoves: 1}
  faults: {isolate: 4, deaf: 5, mute: 5, cutLink: 5}

- name: defaults
  about: The same with the timers and limits of a server without flags.
  settings: defaults
  workloads: {registers: 6, bank: 2, lists: 2, watches: 6, leaderMoves: 1}
  faults: {isolate: 4, deaf: 5, mute: 5, cutLink: 5}

- name: networks
  about: Messages are late, lost, duplicated and reordered, and processes stand still.
  workloads: {registers: 6, bank: 2, lists: 2, watches: 6, leaderMoves: 1}
  faults: {slowNetwork: 4, lossyNetwork: 4, pause: 4, cutLink: 9}

- name: disks
  about: Disks are slow, hang, fail and fill up.
  workloads: {registers: 5, bank: 2, lists: 2, watches: 6}
  faults: {slowDisk: 4, stalledDisk: 4, failedSync: 8, fullDisk: 6, powerLoss: 9, bitRot: 9}

- name: tails
  about: Disks and links are quick most of the time, and now and then a hundred times slower.
  settings: defaults
  workloads: {registers: 5, bank: 2, watches: 4, locks: 2}
  faults: {unevenDisk: 1.5, unevenNetwork: 3, kill: 12}

- name: sicknesses
  about: One member at a time has a slow, hanging or full disk, or little processor time, for up to two minutes.
  settings: defaults
  seconds: 150
  workloads: {sicknesses: 1, registers: 2, lists: 1, watches: 3}

- name: delays
  about: Disks or links of several members are slow together, by a tenth of an election timeout up to three.
  seconds: 24
  workloads: {delays: 1, registers: 2, lists: 1}

- name: space
  about: Disks are full again and again while the backend file grows and shrinks, and members restart.
  settings: dense
  workloads: {bulk: 1, registers: 3, watches: 3}
  faults:
    {slowDisk: 3, fullDisk: 1.5, failedSync: 3, restart: 3, isolate: 4, crashInRestore: 3, crashInStart: 2,
     crashInLogCut: 4, powerLoss: 4, bitRot: 5}
  faultLength: [0.02, 2]

- name: runaway
  about: A client fills a store that has a reserve, while members end, come back and are separated.
  workloads: {runaway: 1, registers: 2, locks: 2, leaderMoves: 1}
  faults: {kill: 7, restart: 7, powerLoss: 12, isolate: 9, slowDisk: 9}
  faultLength: [0.02, 2]

- name: tenants
  about: Tenants write against their limits and others come and go, while members end, come back and are separated.
  seconds: 15
  workloads: {tenants: 4, registers: 2, bank: 2, watches: 3, locks: 2, compactions: 1}
  faults: {kill: 9, restart: 9, powerLoss: 12, isolate: 9, slowDisk: 5, slowNetwork: 5}
  faultLength: [0.02, 2]

- name: flood
  about: Clients cause background work without a pause, and none of it falls behind.
  workloads: {flood: 1, registers: 2, watches: 1}

- name: elections
  about: Leaders end or are separated all the time, while disks are slow.
  workloads: {registers: 6, lists: 3, leaderMoves: 1}
  faults: {powerLoss: 3, shortReign: 0.7, slowDisk: 0.4, isolate: 3, blackout: 8}
  faultLength: [0.1, 2.5]

- name: reigns
  about: Each new leader loses its voice before it has replicated its log, while disks are slow.
  seconds: 12
  workloads: {registers: 6}
  faults: {mutedReign: 1, slowDisk: 0.7}
  faultLength: [2, 4]

- name: snapshots
  about: Members are behind so often that they need their leader's snapshots, and end while they put them into use.
  settings: dense
  workloads: {registers: 5, bank: 2, lists: 2, watches: 6, compactions: 1}
  faults: {isolate: 3, slowDisk: 4, stalledDisk: 3, powerLossAtSync: 4, kill: 6, lossyNetwork: 9}

- name: interruptions
  about: Processes end between two steps of the operations that have several.
  settings: dense
  workloads: {registers: 4, lists: 2, watches: 3, bulk: 1}
  faults: {crashInSnapshot: 5, crashInRestore: 2, crashInLogCut: 4, crashInReclaim: 4, crashInStart: 2, powerLoss: 6}
  faultLength: [0.02, 2]

- name: corruptions
  about: A member has a wrong value and takes the database of another one, while members end and are separated.
  workloads: {corruptions: 1, registers: 4, lists: 2, watches: 3}
  faults: {crashInRestore: 5, kill: 9, powerLoss: 9, isolate: 9, slowDisk: 5}

- name: leases
  about: Locks that are held by leases, while leaders change and clocks disagree.
  workloads: {locks: 8, registers: 2, leaderMoves: 1}
  faults: {isolate: 5, pause: 5, kill: 6, clockDrift: 3, clockJump: 5, slowNetwork: 7}
  faultLength: [0.5, 9]

- name: renewals
  about: Leases are renewed at the last moment, while the leader waits for its followers.
  workloads: {renewals: 12, registers: 2}
  faults: {slowNetwork: 4, deaf: 3, mute: 3, pause: 3, slowDisk: 5, clockDrift: 5, kill: 15}
  faultLength: [0.3, 2]

- name: holders
  about: Leaders that have been replaced still get renewals, and members have unequal election timeouts.
  seconds: 30
  workloads: {holders: 24, registers: 1}
  faults: {isolate: 6, deaf: 20, mute: 30, pause: 20, slowNetwork: 20, kill: 30, clockDrift: 10}
  faultLength: [1.5, 4]

- name: permissions
  about: An administrator grants and revokes a permission, while members are behind.
  workloads: {permissions: 6, registers: 3}
  faults: {isolate: 4, deaf: 5, slowDisk: 5, kill: 6}

- name: replacements
  about: Members are added, promoted and removed, while others are down.
  seconds: 30
  workloads: {replacements: 1, registers: 5, lists: 2, watches: 4}
  faults: {kill: 9, isolate: 9, powerLoss: 12, crashInMembershipChange: 4, crashInStart: 6, crashInRestore: 6}

- name: standbys
  about: Two learners serve all kinds of clients, while members end, stand still and are separated.
  seconds: 15
  workloads: {standbys: 2, registers: 5, bank: 1, watches: 3, locks: 3, leaderMoves: 1}
  faults: {isolate: 6, split: 5, cutLink: 6, deaf: 9, pause: 7, kill: 9, powerLoss: 12, slowNetwork: 7, slowDisk: 9}
  faultLength: [0.02, 2.5]

- name: rivals
  about: Several operators add voters at the same time at different members, while links are slow and leaders change.
  workloads: {rivals: 3, registers: 2, leaderMoves: 1}
  faults: {slowNetwork: 3, unevenNetwork: 5, lossyNetwork: 9, slowDisk: 5, pause: 9}
  faultLength: [0.02, 2]

- name: pairs
  about: One of two members is removed, and the other ends just then, while disks and links are slow.
  members: 2
  workloads: {pairs: 1, registers: 3, lists: 1}
  faults: {slowDisk: 3, slowNetwork: 5, lossyNetwork: 7, kill: 9, crashInMembershipChange: 5}
  faultLength: [0.02, 2]

- name: strangers
  about: Authentication is on, and clients without credentials call members that join, return, or are cut off.
  settings: dense
  seconds: 12
  workloads: {strangers: 3, replacements: 1, registers: 2}
  faults: {kill: 6, isolate: 5, powerLoss: 9, fullDisk: 9, slowDisk: 4, slowNetwork: 4}

- name: recoveries
  about: One member survives, forces a new cluster, and gets new peers.
  workloads: {recoveries: 1, replacements: 1, registers: 4, lists: 2, watches: 3}
  faults: {crashInStart: 2, crashInMembershipChange: 5, powerLoss: 9, slowDisk: 6}

- name: versions
  about: The cluster's version is lowered and raised, while members end and come back.
  seconds: 40
  workloads: {versionChanges: 1, registers: 5, bank: 2, locks: 2}
  faults: {kill: 7, isolate: 7, powerLoss: 9}

- name: upgrades
  about: A running cluster gets its identity, while members fail, are cut off, are replaced and go back to older releases.
  seconds: 30
  workloads: {upgrades: 1, replacements: 1, registers: 2, leaderMoves: 1}
  faults: {kill: 8, powerLoss: 8, powerLossAtSync: 8, isolate: 6, cutLink: 8, lossyNetwork: 8, slowDisk: 8, pause: 10}
  faultLength: [0.02, 2]

- name: priorities
  about: Members with priorities end again and again, and an operator moves the leadership against them.
  seconds: 30
  workloads: {priorities: 1, registers: 1, locks: 1, leaderMoves: 1}
  faults: {kill: 10, restart: 20, powerLoss: 20}
  faultLength: [0.02, 1]

- name: sites
  about: Faults of processes, links, disks and clocks in five members with priorities.
  members: 5
  workloads: {priorities: 1, registers: 2, lists: 1, locks: 2, leaderMoves: 1}
  faults:
    {kill: 20, powerLoss: 20, powerLossAtSync: 20, restart: 30, blackout: 60, shortReign: 20, pause: 20, isolate: 20,
     deaf: 20, mute: 20, cutLink: 20, slowNetwork: 20, lossyNetwork: 20, slowDisk: 20, stalledDisk: 20, failedSync: 30,
     fullDisk: 30, bitRot: 40, split: 20, clockDrift: 20, clockJump: 30, crashInSnapshot: 30, crashInRestore: 20,
     crashInLogCut: 30, crashInStart: 20, unevenDisk: 30, unevenNetwork: 30}
  faultLength: [0.02, 3]

- name: everything
  about: All faults in five members.
  members: 5
  workloads: {registers: 6, bank: 2, lists: 2, watches: 6, locks: 3, leaderMoves: 1, compactions: 1}
  faults:
    {kill: 8, powerLoss: 8, powerLossAtSync: 8, restart: 15, blackout: 20, pause: 9, isolate: 8, deaf: 9, mute: 9,
     cutLink: 9, slowNetwork: 9, lossyNetwork: 9, slowDisk: 9, stalledDisk: 9, failedSync: 15, fullDisk: 15, bitRot: 20,
     split: 9, clockDrift: 9, clockJump: 15, crashInSnapshot: 15, crashInRestore: 9, crashInLogCut: 15, crashInStart: 9,
     unevenDisk: 15, unevenNetwork: 15}
