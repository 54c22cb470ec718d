package diagnose

import "github.com/mosaik-go/mosaik/status"

// wait is the advice for conditions that need no operator.
var wait = Advice{Action: "Wait: this condition clears automatically.", Transient: true}

// replaceVoter is part of the advice for a node that has stopped.
const replaceVoter = "If a voter is permanently lost, start a new node, which replaces it in each group that has a quorum."

// resolveDeadLetters ends the advice for dead letters.
const resolveDeadLetters = "Fix the cause, and then retry or purge them."

// Templates of commands. The first one stands for the commands that recover the affected groups.
const (
	recoverTemplate    = `"mosaik recover NETWORK GROUP"`
	recoverAllTemplate = `"mosaik recover NETWORK --all"`
	queueDeadLetters   = `"mosaik queue jobs NETWORK NAME --state failed --json"`
	logDeadLetters     = `"mosaik log failed NETWORK NAME CONSUMER --json"`
)

// runDoctor is appended to the advice that has the field Connectivity.
const runDoctor = `Run "mosaik doctor NETWORK" on the affected hosts to check the connection.`

// unmetRequirement is the advice for a peer that a program has not selected.
var unmetRequirement = Advice{Action: `Compare the tags that the program requires with the tags of the nodes, which "mosaik peers NETWORK" shows.`}

// advice has an entry for every code of package status. A command may use only the placeholders that [Advice.Text] replaces. One
// that needs the directory of a store belongs into the node's reason or note.
var advice = map[status.Code]Advice{
	status.CodeUnknown: {
		Action:       "Check the log of the node.",
		Connectivity: true,
	},

	status.CodeElection: {
		Action: "Wait: a leader election takes one to three seconds. If it does not finish, the voters cannot reach each " +
			"other.",
		Transient: true, Connectivity: true,
	},
	status.CodeQuorumLost: {
		Action: "Restart the missing voters with their keys and data. If they are permanently lost, keep the other members running, " +
			`and run "mosaik recover NETWORK GROUP" on the host of one that has the data. The command reports what may be lost. ` +
			`For a stopped node with a store, see "mosaik store recover --help".`,
		Connectivity: true,
	},
	status.CodeRecovering: wait,
	status.CodeRecoveryBlocked: {
		Action: "Start the other members. The group continues when all of them are connected. " +
			`If they are permanently lost, run "mosaik recover NETWORK GROUP".`,
		Connectivity: true,
	},
	status.CodeLeaderUnreachable: {
		Action:       "Firewalls must allow TCP and UDP between this member and the leader.",
		Connectivity: true,
	},
	status.CodeLogConflict: {
		Action: "Stop the node, back up the group and delete its log with the commands in the reason, and start the node again.",
	},
	status.CodeDiskStalled: {
		Action: "Check the disk of the affected host: its free space, its load and the kernel log. Replace the host if " +
			"the disk does not recover.",
	},
	status.CodeMemberBlocked: {
		Action: "Check the disk of the affected host and the kernel log. If the disk works, a goroutine dump of the " +
			"process shows the blocked call.",
	},
	status.CodeJoining:       wait,
	status.CodeCatchingUp:    wait,
	status.CodeBootstrapping: wait,
	status.CodeTooFewMembers: {
		Action: "Start the missing members. The group starts when more than half of the expected members are connected, and a group in memory needs half of them at all times. " +
			"A StatefulSet needs podManagementPolicy: Parallel, because OrderedReady starts no further pod until the first one is ready.",
		Connectivity: true,
	},
	status.CodeMembersUnknown: {
		Action: "If the group runs on other hosts, start them or restore the connection. To create the group, set the number of " +
			"members with MOSAIK_MEMBERS or --members, or give each host the list of all hosts in MOSAIK_PEERS or --peer.",
		Connectivity: true,
	},
	status.CodeOnlyObservers: {
		Action: "Start a member that can vote. Observers do not bootstrap groups.",
	},
	status.CodeRestoreBlocked: {
		Action: "Follow the advice in the reason. If the backups differ, stop all hosts, including those that started empty, " +
			"move their data directories away, and restore the same backup on all hosts.",
	},
	status.CodeBootstrapBlocked: {
		Action: "Start the nodes that the reason names, open the group on them, or correct their settings. If they are permanently lost, " +
			`run "mosaik recover NETWORK GROUP", which starts the group empty. It never overrides a running node that has the group. ` +
			"Without a number of members, also remove the lost hosts from the lists of peers, and restart.",
		Connectivity: true,
	},
	status.CodeHistoryUnreachable: {
		Action: `Start a node that has the group's data, and recover it with "mosaik recover NETWORK GROUP" if it has no quorum. If ` +
			"the data is permanently lost, restore a backup, or stop the waiting nodes and delete the group from their stores with the command in the reason. " +
			"A waiting node without a store only needs a restart.",
		Connectivity: true,
	},
	status.CodeBootstrapVoteHeld: {
		Action: "Restart the node that the reason names. If it is permanently lost, leave the group on this node and join" +
			" it again.",
		Connectivity: true,
	},
	status.CodeInitialStateUnreadable: {
		Action: "Fix the error that the reason names. The member cannot read the backup or the previous group.",
	},
	status.CodeRemoved: {
		Action: "Start another member of the group, so that this node can rejoin it. If all members are running and are removed, " +
			"as after a rollback of all data directories, the reason names the command that continues from a store.",
		Connectivity: true,
	},
	status.CodeUpgradePending: {
		Action: "Restart the next node with the new program.",
	},
	status.CodeIDChanged: {
		Action: "Restart the next node with the same key and release as this node.",
	},
	status.CodeReplaced: {
		Action: "Restart the nodes that still use this group with the new program.",
	},
	status.CodeClosed: {
		Action: "Join the group again if the node still needs it.",
	},
	status.CodeStateMachineFailed: {
		Action: "Fix the state machine for the command or snapshot that the node's log names, and restart all nodes with " +
			"the fix. If the cause is local, such as a full disk, repair that host and restart only its node.",
	},
	status.CodeStoreFailed: {
		Action: "Free disk space or replace the disk, and restart the program. If the store is corrupt, move its " +
			"directory away and start with an empty directory. The other members then send the state.",
	},
	status.CodeDiskFull: {
		Action: "Enlarge the disk or remove other files from it, or delete data: trim logs, lower their limits, or delete " +
			"entries and collections. Writes resume without a restart.",
	},
	status.CodeMemoryFull: {
		Action: "If the note names a backup, let it finish or cancel it, and give the node more memory or free disk space before the next one. " +
			"Otherwise delete entries, jobs or collections, or start workers for the queues that grow. Writes resume without a restart. " +
			"To keep more data, restart the members one at a time with more memory and a higher --memory-limit. " +
			"If the data is well below the capacity, a restart alone frees the gaps that deleted values have left.",
	},
	status.CodeDataDamaged: {
		Action: "Check the disk and the kernel log of the host. If the note stays, back up the group, stop the node, and " +
			"remove the group with the command in the note. The other members then send the state.",
	},
	status.CodeZoneHoldsQuorum: {
		Action: "Run members that can vote in at least three zones, and set MOSAIK_ZONE or --zone on all of them. If some " +
			"members are on disk, each zone needs such a member. MaxVoters must be at least 3.",
	},
	status.CodeZoneMissing: {
		Action: "Set MOSAIK_ZONE or --zone on all members that can vote.",
	},
	status.CodeNoPreferredLeader: {
		Action: "Check the spelling of PreferLeader or --prefer-leader, or start a member with that tag or zone. " +
			"A node needs the tag before it joins the group.",
	},
	status.CodeNoCandidate: {
		Action: "Check why Lead has returned or why its function is stuck, and call Lead again on a member that votes.",
	},
	status.CodeGroupFailed: {
		Action: "Check the log of the node, and restart the node when the cause is fixed.",
	},

	status.CodeHistoryConflict: {
		Action: "Choose the history to keep, and run the command in the note on a host with a member. The note shows how many " +
			"writes the merge may drop, and whether it saves a copy of them. If the histories belong to separate installations, give each its own network name instead.",
	},
	status.CodeWritesDropped: {
		Action: "Repeat the missing writes. If the note names a saved copy, find them there, and then delete the copy on each host. " +
			"In memory, a program with its own state machine finds them in Group.Divergences until it restarts. " +
			"For mosaik.meta, check whether deleted run-time collections exist again. The note expires after 24 hours.",
	},
	status.CodeOlderHistory: {
		Action: "Stop the hosts that started empty, and move their data directories away. Recover the older history if it has " +
			"no quorum, and start those hosts again.",
	},
	status.CodeMerging: wait,
	status.CodeMergeBlocked: {
		Action: `Start the missing members of this history. If they are permanently lost, recover it with "mosaik recover NETWORK GROUP". ` +
			"If the member cannot save a copy, free disk space or move its earlier copies away instead.",
	},
	status.CodeTransferStalled: {
		Action: "Fix the error that the reason names, in this member's Restore or in the other members' Snapshot. If the " +
			"log is compacted before the fetch completes, raise the Retention option that the reason names.",
	},
	status.CodeSnapshotFailed: {
		Action: "Fix the error in the state machine's Snapshot or Restore, or repair the value that it names with a command. " +
			"The log may grow until then. Do not restart members that are in memory, because they may not get the state again.",
	},
	status.CodeStateDiverged: {
		Action: "Do not read from the member that has diverged. The state machine is not deterministic, or it encodes equal states " +
			"differently. Find the cause with machinetest.Check, and then repair the member; see docs/operate/divergence.md.",
	},
	status.CodeMemberDiverged: {
		Action: "Do not read from the members that the reason names. To repair them, see docs/operate/divergence.md.",
	},
	status.CodeMemberLagging: {
		Action: "Check the disk, the state machine or the link that the message names. Restart no other node until this one is ready.",
	},
	status.CodeVotePending: {
		Action: "Restart no other node until this one is ready.",
	},
	status.CodeDiskSlow: {
		Action: "Check the load of the disk, and whether its volume has run out of I/O credits.",
	},
	status.CodeStateMachineSlow: {
		Action: "Check the load of the host, and the state machine's Apply, Query, Snapshot and Restore. Apply must not " +
			"block. Restart the program if it hangs.",
	},
	status.CodeOverloaded: {
		Action: "Reduce the rate of calls, or spread them over more groups or lock keys.",
	},
	status.CodeLockGracePeriod: {
		Action: "Wait for the time that the note gives. Keep the collection on disk to avoid this wait after a restart.",
	},
	status.CodeMembersOutdated: {
		Action: "Restart the nodes that the reason names with the new program.",
	},
	status.CodeSettingsDiffer: {
		Action: "Change the group with Group.Configure, or start the node with the group's settings.",
	},
	status.CodeElectionTimeoutShort: {
		Action: "Start the node with an ElectionTimeout of more than two of the leader's heartbeat intervals.",
	},
	status.CodeDefinitionsOffline: {
		Action: "No action is needed if the nodes are still starting. Otherwise the status of map mosaik.meta shows why it is offline.",
	},
	status.CodeDefinitionsUnknown: {
		Action: `Start a majority of the "mosaik node" processes, and check that they can reach each other.`,
	},
	status.CodeRestoreDiscarded: {
		Action: "If the group has the right data, restart the node to clear the note. Otherwise stop all hosts, including those that " +
			"started empty, move their data directories away, and restore the same backup on all hosts.",
	},
	status.CodeRestoreUnused: {
		Action: `Open each group in a program, with a flag of "mosaik node", or as a run-time collection; see "mosaik collection create --help". ` +
			"If a group is not needed, stop the node and remove the group with the command in the note.",
	},
	status.CodeUnjoinedGroups: {
		Action: "No action is needed if the program is still starting. Otherwise stop the node and list the groups with " +
			"the command in the note.",
	},
	status.CodeTimeBehind: {
		Action: `Check this host's clock. If it is right, run "mosaik advance-time NETWORK" on it. With --yes, the command ` +
			"makes all data older by the difference. See docs/operate/clocks.md.",
	},
	status.CodeTimeAhead: {
		Action: "Check this host's clock. If it is right, the group's time is wrong and cannot be set back: copy the " +
			"data to a new group. See docs/operate/clocks.md.",
	},
	status.CodeNameReused: {
		Action: "If the group's secret or ticket validators were changed, pass the original values to CreatedWith. " +
			"If its signature was changed, declare a Predecessor. Give an unrelated group another name.",
	},

	status.CodeSecretMismatch: {
		Action: "Set the same MOSAIK_SECRET for all nodes and commands. To add or change the secret of a running network, " +
			"see docs/operate/secret-rotation.md.",
	},
	status.CodeGroupSecretMismatch: {
		Action: "Give all members the same group secret. To change it, first restart all nodes with both the old and the " +
			"new secret.",
	},
	status.CodeNetworkMismatch: {
		Action: "Use the same network name on both nodes; names must match exactly. If the peer's host runs several " +
			"networks, give the port of the right network.",
	},
	status.CodeVersionMismatch: {
		Action: "Run the same version of the program on all nodes. If the releases of mosaik are too far apart, back up data in memory, " +
			"stop all nodes, and start them with the later release.",
	},
	status.CodeSchemaMismatch: {
		Action: "Run the same version of the program on all nodes, or use types that are versions of each other.",
	},
	status.CodeNotAllowed: {
		Action: `Give the node a valid ticket, or restore the issuer's key in the key file. ` +
			`With your files and audience, "mosaik ticket inspect node.jwt --keys ops.key.pub --audience orders" shows why a ticket is rejected.`,
	},
	status.CodeDuplicateKey: {
		Action: "Stop the node that was started from a copy of the other node's directory, and give it its own directory.",
	},
	status.CodeRejected: {
		Action: "Check the logs of both nodes. docs/reference/network.md lists the reasons for a rejection.",
	},

	status.CodeContactUnresolved: {
		Action: "Check the spelling of the host name, and the name server of this host (/etc/resolv.conf).",
	},
	status.CodeContactNotListening: {
		Action: "Start the node at that address, with MOSAIK_REACH=lan if it is on another host, or remove the address " +
			"from the list of peers.",
	},
	status.CodeContactUnresponsive: {
		Action: "Start the node at that address, or remove the address from the list of peers. Firewalls must allow TCP " +
			"and UDP to its port.",
		Connectivity: true,
	},
	status.CodeContactWrongNode: {
		Action: "Correct the address or the id in the list of peers.",
	},
	status.CodeAlone: {
		Action:       "Start the other nodes. Firewalls must allow TCP and UDP to their ports.",
		Connectivity: true,
	},
	status.CodeLANPeerUnreachable: {
		Action: "Open that port for TCP and UDP in the firewall of that host. The firewall allows Multicast DNS but " +
			"blocks the node.",
	},
	status.CodeDHTPeerUnreachable: {
		Action: "Start the node at that address, and open its port for TCP and UDP in the firewall, or forward it in the " +
			"NAT router. One node that all others can dial is enough. The DHT keeps the address of a stopped node for" +
			" about an hour.",
	},
	status.CodeMoreUnreachable: {
		Action:       "Firewalls must allow TCP and UDP to the ports of the nodes.",
		Connectivity: true,
	},
	status.CodeDHTUnreachable: {
		Action: "Allow outbound UDP to any address and its responses, or give the address of another node: " +
			"MOSAIK_PEERS=host:4001.",
	},
	status.CodeDHTUnresolved: {
		Action: "Check the name server of this host (/etc/resolv.conf) and that firewalls allow UDP. Alternatively, give " +
			"the IP address of a DHT node in MOSAIK_DHT_ROUTERS, or the address of another node in MOSAIK_PEERS.",
	},
	status.CodeDHTNotAnnounced: {
		Action: `Run "mosaik dht NETWORK" on the host, or give its address to the other nodes in MOSAIK_PEERS.`,
	},
	status.CodeRegistryUnusable: {
		Action: "Restrict the directory to its owner (chmod 700), or set MOSAIK_REGISTRY to another directory for all " +
			"programs.",
	},
	status.CodeSourceFailed: {
		Action: "Fix the error that the reason names, or give the address of another node in MOSAIK_PEERS.",
	},
	status.CodeSyncFailed: wait,
	status.CodeNoAddress: {
		Action: "Set the node's address with mosaik.WithAdvertise or --advertise.",
	},
	status.CodeNoInbound: {
		Action: "Open the node's port for TCP and UDP in the firewall or router, or start a node that all others can " +
			"reach. That node acts as a relay.",
	},
	status.CodeRelayNearLimit: {
		Action: "Start more nodes that all others can reach, or open the ports of the busiest nodes behind a NAT.",
	},
	status.CodeClockSkew: {
		Action: "Synchronize the clocks of both hosts with an NTP service, such as chronyd or systemd-timesyncd.",
	},
	status.CodeValidatorWarning: {
		Action: "Correct the option or the file that the reason names. See docs/operate/tickets.md.",
	},
	status.CodeCredentialExpiry: {
		Action: "Write a new ticket or certificate to its file. No restart is needed. If you have done so, the node's log says why it is not used.",
	},
	status.CodeTokenFile: {
		Action: "Correct the file that the reason names. The server reloads it. See docs/operate/http-access.md.",
	},
	status.CodeTicketFile: {
		Action: "Write a valid ticket for this node to the file, and make the file readable for the program.",
	},

	status.CodeNotPolled: wait,
	status.CodeUnreachable: {
		Action:       "Check that the host and the program are running. Firewalls must allow TCP and UDP to the node's port.",
		Connectivity: true,
	},
	status.CodeProcessExited: {
		Action: "Restart the program with its key and data. " + replaceVoter + " Peers forget a node that is in no group after a few minutes.",
	},
	status.CodeShuttingDown: wait,
	status.CodeStatusUnsupported: {
		Action: "No action is required: the node is a command, or is starting or stopping.",
	},
	status.CodeStatusFailed: {
		Action:       "Check the log of that node.",
		Connectivity: true,
	},

	status.CodeStatusTruncated: {
		Action: "Call Network.Status in that node's program to see its full status.",
	},
	status.CodeMemberUnlisted: {
		Action:    "Wait for discovery to list the member.",
		Transient: true, Connectivity: true,
	},
	status.CodeMemberGone: {
		Action: "Restart the member with its key and data. " + replaceVoter,
	},
	status.CodeMemberNotJoined: {
		Action: "Join the group in that node's program, or remove the member with Group.RemoveMember.",
	},
	status.CodeVotersMissing: {
		Action: "Start more members. A member that was removed joins as a new member. To keep the group smaller, lower " +
			"ExpectMembers with Group.Configure. New and restarted nodes join a run-time collection only while map mosaik.meta is online.",
	},
	status.CodeStaleLeader: wait,
	status.CodeSplitBrain: {
		Action:    "Connect the members of the histories. A history without writes then joins the other, and two with writes report a conflict.",
		Transient: true,
	},

	status.CodeNoConsumer: {
		Action: "Start a consumer. To drop items while there is no consumer, create the producer with " +
			"OnlineWhen(AtLeast(0)).",
	},
	status.CodeNoProducer: {
		Action: `Start a node that produces the stream. If such a node is running, compare the stream names with ` +
			`"mosaik streams NETWORK". A stream without a name follows the name of its item type. If the stream is not needed, stop its consumers.`,
	},
	status.CodeConditionUnmet: {
		Action: "Start more nodes at the other end of the stream, or change the OnlineWhen condition.",
	},
	status.CodeItemTypeUnknown: {
		Action: "Start a Go program that produces or consumes the stream, or fix the type error that the reason names.",
	},
	status.CodeBackpressure: {
		Action: "Make the consumer faster, or stop it. For live data, create the producer with OnLag(streams.KeepLatest) or " +
			"OnLag(streams.DropOldest), which do not wait. With StallTimeout, it disconnects a consumer that consumes nothing.",
	},
	status.CodeConsumerTooSlow: {
		Action: "Make the consumer faster.",
	},
	status.CodeConsumerLimit: {
		Action: "Raise the producer's MaxConsumers, or stop consumers that are not needed.",
	},
	status.CodeNoKeys: {
		Action: "Produce the stream with WithKey, or consume it without Keys.",
	},
	status.CodeDisconnected: {
		Action:       "Check that the peer is running. The subscription is retried automatically.",
		Connectivity: true,
	},
	status.CodeNoHandler: {
		Action: "Start a node that serves the function.",
	},
	status.CodeHandlerFailing: {
		Action: "Check the log and the dependencies of that node. Callers use it again when it recovers.",
	},
	status.CodeHandlersBusy: {
		Action: "Start more nodes that serve the function, or raise its Concurrency.",
	},

	status.CodeQueueNotDraining: {
		Action: `Start workers, or raise their concurrency. If workers are running, "mosaik queue jobs NETWORK NAME" shows whether ` +
			"their jobs fail or hang, and whether jobs of higher priority keep them busy.",
	},
	status.CodeDeadLetters: {
		Action: "Read their errors with " + queueDeadLetters + ", or for a log with " + logDeadLetters + ". " + resolveDeadLetters,
	},
	status.CodeScheduleBlocked: {
		Action: `In "mosaik queue schedules NETWORK NAME", their next tick is in the past. Start workers, remove jobs, resolve dead letters, or raise the queue's bound or quota.` +
			` If it shows an unknown time zone, install that zone and restart the node.`,
	},
	status.CodeResultsDropped: {
		Action: `Return smaller results, keep them for a shorter time, or raise the limit. "mosaik queue policy NETWORK NAME" shows it, ` +
			"and changes it with --max-result-bytes.",
	},
	status.CodeLogConsumerBehind: {
		Action: `Start the consumer, make it faster, or raise the limits. "mosaik log retention NETWORK NAME" shows them, and changes them with ` +
			`--keep-bytes and --keep-for. If the consumer is no longer needed, delete it with "mosaik log forget NETWORK NAME --cursor CONSUMER". ` +
			"In a log that keeps unread items, also resolve its dead letters.",
	},
	status.CodeLogNearLimit: {
		Action: "Set the size beyond which the log removes its oldest items, with KeepBytes or --keep-bytes; 0 keeps all items. Or trim the log.",
	},
	status.CodeLogItemsLost: {
		Action: `The consumer will not receive these items. To accept the loss, move the consumer with "mosaik log seek NETWORK NAME POSITION --cursor CONSUMER". ` +
			"A worker group then loses its claimed items and dead letters, and repeats the items that it has completed after that offset. " +
			"To prevent further losses, raise the log's retention, or MaxFailed if dead letters were dropped.",
	},
	status.CodeLogWorkersLimited: {
		Action: `Find out why the oldest item fails or hangs, resolve the dead letters that "mosaik log failed NETWORK NAME CONSUMER" lists, ` +
			"and check that the items have the field of OrderBy.",
	},
	status.CodeSourcesNearLimit: {
		Action: `List the sources with "mosaik KIND sources NETWORK NAME", and delete the sources of finished producers; see "mosaik KIND delete-source --help".`,
	},
	status.CodeHandlerOverdue: {
		Action: "The node's log names the jobs. Make the handler return when its context is done, and restart the program to release them.",
	},
	status.CodeOnlyDuplicates: {
		Action: "This is expected after a crash or a seek. To rebuild the target, delete the source in it and seek again.",
	},
	status.CodeQueueBlocked: {
		Action: `Fix the cause of the failures and run "mosaik queue retry-failed NETWORK NAME", or remove the dead letters with "mosaik queue purge-failed NETWORK NAME".`,
	},
	status.CodeDeadLettersDropped: {
		Action: `Retry or purge dead letters earlier, or raise the limit. "mosaik queue policy NETWORK NAME" shows it, and changes it with --max-failed.`,
	},
}

// notes has an entry for the codes that nodes report in notes. The kinds are part of the web API and must not change.
var notes = map[status.Code]Note{
	status.CodeValidatorWarning:    {"validator", Warn, "a ticket validator on {who} needs attention"},
	status.CodeTicketFile:          {OtherKind, Info, "{who} cannot use a ticket file"},
	status.CodeTokenFile:           {"validator", Warn, "a file for the HTTP tokens of {who} needs attention"},
	status.CodeCredentialExpiry:    {"credential", Warn, "a ticket or certificate of {who} must be renewed"},
	status.CodeDiskFull:            {"disk-full", Error, "the disk of {who} is full"},
	status.CodeMemoryFull:          {"memory-full", Error, "the memory of {who} is full"},
	status.CodeClockSkew:           {"clock", Warn, "the clocks of nodes differ"},
	status.CodeDuplicateKey:        {"duplicate", Error, "two nodes run with the same key, according to {who}"},
	status.CodeSecretMismatch:      {"secret", Warn, "{who} and other nodes have different network secrets"},
	status.CodeNetworkMismatch:     {"contact", Warn, "{who} has the address of a node in another network"},
	status.CodeVersionMismatch:     {"contact", Warn, "{who} and another node run incompatible versions"},
	status.CodeRejected:            {"contact", Warn, "{who} and another node reject each other"},
	status.CodeContactNotListening: {"contact", Warn, "{who} finds no node at a configured address"},
	status.CodeContactUnresolved:   {"contact", Warn, "{who} cannot resolve a configured host name"},
	status.CodeContactWrongNode:    {"contact", Warn, "{who} finds an unexpected node at the address of a peer"},
	status.CodeContactUnresponsive: {"contact", Warn, "{who} gets no response from a configured address"},
	status.CodeLANPeerUnreachable:  {"unreachable", Warn, "{who} cannot reach a node on the LAN"},
	status.CodeDHTPeerUnreachable:  {"unreachable", Warn, "{who} cannot reach a node that the DHT lists"},
	status.CodeMoreUnreachable:     {"unreachable", Info, "{who} cannot reach more announced nodes"},
	status.CodeDHTUnreachable:      {"dht", Warn, "{who} cannot use the DHT"},
	status.CodeDHTUnresolved:       {"dht", Warn, "{who} cannot resolve the DHT routers"},
	status.CodeDHTNotAnnounced:     {"dht", Warn, "{who} is not announced in the DHT"},
	status.CodeSourceFailed:        {OtherKind, Info, "a discovery source has failed on {who}"},
	status.CodeNoAddress:           {"address", Warn, "other nodes cannot connect to {who}"},
	status.CodeNoInbound:           {"address", Warn, "other nodes cannot connect to {who}"},
	status.CodeRegistryUnusable:    {"registry", Warn, "{who} cannot discover nodes on its own host"},
	status.CodeRelayNearLimit:      {OtherKind, Warn, "the relay on {who} is near a limit"},
	status.CodeAlone:               {"alone", Warn, "{who} finds no other node"},
	status.CodeSyncFailed:          {"comparison", Info, "{who} could not synchronize its catalog"},

	status.CodeHistoryConflict:      {"history-conflict", Error, "{group} has histories that do not merge"},
	status.CodeOlderHistory:         {"history-conflict", Error, "{who} has started {group} again beside an older history"},
	status.CodeWritesDropped:        {OtherKind, Warn, "a merge has dropped acknowledged writes of {group}"},
	status.CodeNoCandidate:          {OtherKind, Warn, "no member of {group} runs the function of Lead"},
	status.CodeTransferStalled:      {"member-stuck", Error, "{who} cannot fetch the state of {group}"},
	status.CodeStateDiverged:        {"state-differs", Error, "the state of {group} has diverged on {who}"},
	status.CodeMemberDiverged:       {OtherKind, Info, "another member of {group} has diverged, according to {who}"},
	status.CodeDataDamaged:          {"damage", Warn, "files of {group} are damaged on {who}"},
	status.CodeSnapshotFailed:       {"snapshot", Warn, "{who} cannot write a snapshot of {group}"},
	status.CodeNotAllowed:           {"ticket", Warn, "{group} rejects the ticket of {who}"},
	status.CodeMembersOutdated:      {"outdated", Info, "{group} is waiting for nodes to be upgraded"},
	status.CodeStateMachineSlow:     {"machine-slow", Warn, "the state machine of {group} is slow on {who}"},
	status.CodeOverloaded:           {OtherKind, Warn, "{who} rejects calls because of overload"},
	status.CodeLockGracePeriod:      {OtherKind, Info, "{group} is waiting for earlier leases to expire"},
	status.CodeMemberLagging:        {"member-behind", Warn, "{who} is behind in {group}"},
	status.CodeVotePending:          {OtherKind, Info, "{who} is waiting for a vote in {group}"},
	status.CodeDiskSlow:             {"disk-slow", Warn, "the disk of {who} is slow"},
	status.CodeSettingsDiffer:       {"settings", Info, "the settings of {who} differ from the settings of {group}"},
	status.CodeElectionTimeoutShort: {"settings", Info, "the ElectionTimeout of {who} is too short for {group}"},
	status.CodeUnjoinedGroups:       {"orphans", Info, "the store of {who} has groups that the node has not joined"},
	status.CodeRestoreUnused:        {"orphans", Warn, "the store of {who} has restored groups that no program has opened"},
	status.CodeRestoreDiscarded:     {OtherKind, Warn, "the backup of {group} was discarded on {who}"},
	status.CodeDefinitionsOffline:   {OtherKind, Warn, "the stored run-time collections are not open on {who}"},
	status.CodeDefinitionsUnknown:   {OtherKind, Warn, "the run-time collections are unavailable on {who}"},
	status.CodeNameReused:           {OtherKind, Info, "{who} knows another group with the name of {group}"},
	status.CodeTimeBehind:           {"clock", Warn, "the time of {group} is behind the clock of {who}"},
	status.CodeTimeAhead:            {"clock", Warn, "the time of {group} is ahead of the clock of {who}"},
	status.CodeMergeBlocked:         {"histories", Warn, "a history of {group} on {who} is waiting to be merged"},
	status.CodeMerging:              {"merging", Info, "{group} is merging with another history"},
	status.CodeZoneHoldsQuorum:      {"zones", Warn, "the quorum of {group} depends on one zone"},
	status.CodeZoneMissing:          {"zones", Warn, "{who} must state a zone for {group}"},
	status.CodeNoPreferredLeader:    {"settings", Info, "{group} has no member that is preferred as its leader"},
	status.CodeSourcesNearLimit:     {OtherKind, Warn, "{group} is close to its limit of sources"},
	status.CodeDeadLettersDropped:   {OtherKind, Info, "{group} has dropped dead letters"},
	status.CodeQueueBlocked:         {OtherKind, Error, "{group} is blocked by its dead letters"},
	status.CodeHandlerOverdue:       {OtherKind, Warn, "{who} has job handlers that ignore their timeout"},
	status.CodeOnlyDuplicates:       {OtherKind, Info, "{who} has a stage whose writes are all duplicates"},
}
