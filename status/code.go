package status

// Code identifies the cause that a reason or a note describes. The messages are meant for people and may change between
// releases; the codes are stable, so programs should branch on them.
//
// Later releases may add codes, and a program must tolerate those that it does not know.
type Code string

// CodeUnknown is the code of a message that arrived without a code.
const CodeUnknown Code = "unknown"

// These codes explain why a group is offline on a member. See [Group.Code] and [Member.Code].
const (
	// CodeElection means that a leader election is in progress.
	CodeElection Code = "election"
	// CodeQuorumLost means that too few voters are reachable, and that the group waits for them.
	CodeQuorumLost Code = "quorum-lost"
	// CodeRecovering means that the group has lost its quorum and is recovering without an operator.
	CodeRecovering Code = "recovering"
	// CodeRecoveryBlocked means that too few voters can return for a quorum, and that the recovery needs all other members.
	CodeRecoveryBlocked Code = "recovery-blocked"
	// CodeLeaderUnreachable means that other members follow a leader that this member cannot reach.
	CodeLeaderUnreachable Code = "leader-unreachable"
	// CodeLogConflict means that a committed entry of this member differs from the leader's entry.
	CodeLogConflict Code = "log-conflict"
	// CodeDiskStalled means that the disk of this member, or the disks of too many voters, do not complete writes.
	CodeDiskStalled Code = "disk-stalled"
	// CodeMemberBlocked means that the member has handled no event for 3 s, usually because a call of its store blocks.
	CodeMemberBlocked Code = "member-blocked"
	// CodeJoining means that the member is starting, or is waiting for the leader to add it.
	CodeJoining Code = "joining"
	// CodeCatchingUp means that the member is receiving the log or a snapshot.
	CodeCatchingUp Code = "catching-up"
	// CodeBootstrapping means that the group has no history yet, and that its bootstrap is in progress.
	CodeBootstrapping Code = "bootstrapping"
	// CodeTooFewMembers means that a new group, or a group in memory, is waiting for enough of its expected members.
	CodeTooFewMembers Code = "too-few-members"
	// CodeMembersUnknown means that no reachable node has the group, and that a bootstrap needs a number of members or a list of all hosts.
	CodeMembersUnknown Code = "members-unknown"
	// CodeOnlyObservers means that no connected member may bootstrap the group, because all are observers.
	CodeOnlyObservers Code = "only-observers"
	// CodeBootstrapBlocked means that the member does not bootstrap the group, because it may exist on an unreachable peer.
	CodeBootstrapBlocked Code = "bootstrap-blocked"
	// CodeHistoryUnreachable means that the member does not bootstrap the group, because it knows of a history on disk whose
	// members are all unreachable.
	CodeHistoryUnreachable Code = "history-unreachable"
	// CodeRestoreBlocked means that the group does not start from a backup, because other nodes run it or the backups differ.
	CodeRestoreBlocked Code = "restore-blocked"
	// CodeBootstrapVoteHeld means that the member has voted for a bootstrap by a peer that has become unreachable.
	CodeBootstrapVoteHeld Code = "bootstrap-vote-held"
	// CodeInitialStateUnreadable means that the member cannot read the state with which the group is to be bootstrapped.
	CodeInitialStateUnreadable Code = "initial-state-unreadable"
	// CodeRemoved means that the member was removed from the group, and needs another member to rejoin it.
	CodeRemoved Code = "removed"
	// CodeUpgradePending means that a group that replaces another is waiting for more nodes with the new program.
	CodeUpgradePending Code = "upgrade-pending"
	// CodeIDChanged means that the group id has changed on this node, and that most voters still use the previous id.
	CodeIDChanged Code = "id-changed"
	// CodeReplaced means that another group has taken over the state. See [Group.Replaced].
	CodeReplaced Code = "replaced"
	// CodeClosed means that the group was closed on this node.
	CodeClosed Code = "closed"
	// CodeStateMachineFailed means that the state machine panicked or could not restore a snapshot.
	CodeStateMachineFailed Code = "state-machine-failed"
	// CodeStoreFailed means that the log store is corrupt, full or unreadable.
	CodeStoreFailed Code = "store-failed"
	// CodeGroupFailed means that the group has failed on this node for a reason that has no code of its own.
	CodeGroupFailed Code = "group-failed"
)

// These codes appear in the notes of a group. Some also explain why it is offline.
const (
	// CodeHistoryConflict means that the group has histories that merge only on request. See [Group.Conflicts].
	CodeHistoryConflict Code = "history-conflict"
	// CodeOlderHistory means that the member's history was bootstrapped without a seed host that holds an older history. The
	// member is online, but not ready.
	CodeOlderHistory Code = "older-history"
	// CodeMerging means that the member knows other histories of the group, and that they will merge.
	CodeMerging Code = "merging"
	// CodeMergeBlocked means that the member's history cannot merge with another, because it has no quorum, or because
	// the member cannot save a copy of the writes that the merge drops.
	CodeMergeBlocked Code = "merge-blocked"
	// CodeWritesDropped means that a merge has dropped acknowledged writes of the member's former history. The note has their
	// number and the path of a saved copy. It ends after 24 hours, or when a member in memory restarts.
	CodeWritesDropped Code = "writes-dropped"
	// CodeNoCandidate means that members have called groups.Group.Lead, but no voter is in that call now, so its function does not run.
	CodeNoCandidate Code = "no-candidate"
	// CodeTransferStalled means that the member needs a snapshot and cannot fetch it.
	CodeTransferStalled Code = "transfer-stalled"
	// CodeSnapshotFailed means that the member cannot write a snapshot, or cannot restore it.
	CodeSnapshotFailed Code = "snapshot-failed"
	// CodeStateDiverged means that the member's state differs from the states of other members.
	CodeStateDiverged Code = "state-diverged"
	// CodeMemberDiverged means that the last comparison of states found a fault on another member.
	CodeMemberDiverged Code = "member-diverged"
	// CodeStateMachineSlow means that a call of the state machine has been running for a long time.
	CodeStateMachineSlow Code = "state-machine-slow"
	// CodeOverloaded means that this node has rejected calls in the last minute, because they could not meet their deadlines.
	CodeOverloaded Code = "overloaded"
	// CodeLockGracePeriod means that a lock or a map grants no lease for one lease time, because it may have forgotten a holder.
	CodeLockGracePeriod Code = "lock-grace-period"
	// CodeMemberLagging means that this member is online but not ready, because it stays seconds behind its peers.
	CodeMemberLagging Code = "member-lagging"
	// CodeVotePending means that this new member is online but not ready, because the group needs its vote.
	CodeVotePending Code = "vote-pending"
	// CodeDiskSlow means that all recent writes of this node to its logs have taken at least 200 ms.
	CodeDiskSlow Code = "disk-slow"
	// CodeMembersOutdated means that some members do not know all commands of [Group.NextType].
	CodeMembersOutdated Code = "members-outdated"
	// CodeSettingsDiffer means that the member was started with settings other than the group's.
	CodeSettingsDiffer Code = "settings-differ"
	// CodeElectionTimeoutShort means that the member's election timeout is too short for the leader's heartbeat interval.
	CodeElectionTimeoutShort Code = "election-timeout-short"
	// CodeUnjoinedGroups means that the store holds groups that the node has not joined.
	CodeUnjoinedGroups Code = "unjoined-groups"
	// CodeNameReused means that another group has the same name but a different id.
	CodeNameReused Code = "name-reused"
	// CodeTimeBehind means that the group's time is more than a minute behind the node's clock.
	CodeTimeBehind Code = "time-behind"
	// CodeTimeAhead means that the group's time is more than a minute ahead of the node's clock.
	CodeTimeAhead Code = "time-ahead"
)

// These codes report that two nodes reject each other. They appear with nodes, groups, streams and functions.
const (
	// CodeSecretMismatch means that the nodes have different network secrets, or that a node lacks the secret.
	CodeSecretMismatch Code = "secret-mismatch"
	// CodeGroupSecretMismatch means that two members of a group have no group secret in common.
	CodeGroupSecretMismatch Code = "group-secret-mismatch"
	// CodeNetworkMismatch means that the peer belongs to another network.
	CodeNetworkMismatch Code = "network-mismatch"
	// CodeVersionMismatch means that the nodes run incompatible versions of mosaik or of the program.
	CodeVersionMismatch Code = "version-mismatch"
	// CodeSchemaMismatch means that the nodes use incompatible types for commands, items or calls.
	CodeSchemaMismatch Code = "schema-mismatch"
	// CodeNotAllowed means that a ticket validator or a requirement rejects one of the nodes.
	CodeNotAllowed Code = "not-allowed"
	// CodeDuplicateKey means that two nodes run with the same key.
	CodeDuplicateKey Code = "duplicate-key"
	// CodeRejected means that one of the nodes rejects the other for a reason that has no code of its own.
	CodeRejected Code = "rejected"
)

// These codes appear in the notes of a node. See [Node.NoteCodes]. A contact is an address that the node was given or
// has found.
const (
	// CodeContactUnresolved means that the host name of a contact cannot be resolved.
	CodeContactUnresolved Code = "contact-unresolved"
	// CodeContactNotListening means that the connection to a contact was refused.
	CodeContactNotListening Code = "contact-not-listening"
	// CodeContactUnresponsive means that a contact does not respond.
	CodeContactUnresponsive Code = "contact-unresponsive"
	// CodeContactWrongNode means that a node with an unexpected id listens at the address of a contact.
	CodeContactWrongNode Code = "contact-wrong-node"
	// CodeAlone means that the node has no peers, and that the peers it remembers do not respond.
	CodeAlone Code = "alone"
	// CodeLANPeerUnreachable means that an address announced on the LAN does not respond.
	CodeLANPeerUnreachable Code = "lan-peer-unreachable"
	// CodeDHTPeerUnreachable means that an address announced in the DHT does not respond.
	CodeDHTPeerUnreachable Code = "dht-peer-unreachable"
	// CodeMoreUnreachable means that more announced addresses do not respond than the notes list.
	CodeMoreUnreachable Code = "more-unreachable"
	// CodeDHTUnreachable means that no DHT node responds.
	CodeDHTUnreachable Code = "dht-unreachable"
	// CodeDHTUnresolved means that no DHT router resolves to a usable address.
	CodeDHTUnresolved Code = "dht-unresolved"
	// CodeDHTNotAnnounced means that no DHT node accepts the node's announcement.
	CodeDHTNotAnnounced Code = "dht-not-announced"
	// CodeRegistryUnusable means that the node cannot use the same-host registry.
	CodeRegistryUnusable Code = "registry-unusable"
	// CodeSourceFailed means that a discovery source, such as Multicast DNS, has failed for a reason that has no code of its own.
	CodeSourceFailed Code = "source-failed"
	// CodeSyncFailed means that the last synchronization of the catalog with a peer failed.
	CodeSyncFailed Code = "sync-failed"
	// CodeNoAddress means that the node does not know an address of its host.
	CodeNoAddress Code = "no-address"
	// CodeNoInbound means that a NAT or firewall blocks inbound connections, and that the node has no relay.
	CodeNoInbound Code = "no-inbound"
	// CodeRelayNearLimit means that the node relays for other nodes and uses at least 90% of a relay limit.
	CodeRelayNearLimit Code = "relay-near-limit"
	// CodeClockSkew means that the clock of a peer differs too much from the node's clock.
	CodeClockSkew Code = "clock-skew"
	// CodeValidatorWarning means that a ticket validator has reported a warning.
	CodeValidatorWarning Code = "validator-warning"
	// CodeTicketFile means that a ticket file cannot be read, holds no valid ticket, or holds a ticket that expires soon.
	CodeTicketFile Code = "ticket-file"
	// CodeTokenFile means that an HTTP server cannot use all or part of a file with tokens, token keys or revocations.
	CodeTokenFile Code = "token-file"
	// CodeCredentialExpiry means that a ticket or a TLS certificate of the node expires soon or has expired, or that a new
	// certificate cannot be used.
	CodeCredentialExpiry Code = "credential-expiry"
)

// These codes explain why a node has not reported its status. See [Peer.ProblemCode].
const (
	// CodeNotPolled means that the status has not been requested yet. It is not a fault.
	CodeNotPolled Code = "not-polled"
	// CodeUnreachable means that the node cannot be reached or did not respond in time. [Merge] also uses it for the
	// note that one responding node cannot reach another.
	CodeUnreachable Code = "unreachable"
	// CodeProcessExited means that the node's process is known to have exited.
	CodeProcessExited Code = "process-exited"
	// CodeShuttingDown means that the node is shutting down.
	CodeShuttingDown Code = "shutting-down"
	// CodeStatusUnsupported means that the node does not serve its status.
	CodeStatusUnsupported Code = "status-unsupported"
	// CodeStatusFailed means that a status request has failed, for example because of a malformed response.
	CodeStatusFailed Code = "status-failed"
)

// These codes appear in the notes that [Merge] adds.
const (
	// CodeStatusTruncated means that a node's response omits items. See [Node.Omitted].
	CodeStatusTruncated Code = "status-truncated"
	// CodeMemberUnlisted means that a member is connected to the group but is missing from the list of nodes.
	CodeMemberUnlisted Code = "member-unlisted"
	// CodeMemberGone means that a member is neither connected nor in the list of nodes.
	CodeMemberGone Code = "member-gone"
	// CodeMemberNotJoined means that a member's node runs but has not joined the group since it started.
	CodeMemberNotJoined Code = "member-not-joined"
	// CodeVotersMissing means that the group has fewer voters than [Group.VotersExpected].
	CodeVotersMissing Code = "voters-missing"
	// CodeStaleLeader means that a member still acts as the leader of an earlier term.
	CodeStaleLeader Code = "stale-leader"
	// CodeSplitBrain means that the group has several histories, whose members have not met or are merging.
	CodeSplitBrain Code = "split-brain"
)

// These codes explain why a stream or a function call is blocked. See [Stream.Code] and [Function.Code].
const (
	// CodeNoConsumer means that the producer has no consumer.
	CodeNoConsumer Code = "no-consumer"
	// CodeNoProducer means that the consumer has no producer.
	CodeNoProducer Code = "no-producer"
	// CodeConditionUnmet means that the connected peers do not satisfy the online condition.
	CodeConditionUnmet Code = "condition-unmet"
	// CodeItemTypeUnknown means that a JSON producer has no usable item type yet.
	CodeItemTypeUnknown Code = "item-type-unknown"
	// CodeBackpressure means that the producer is blocked by a slow consumer.
	CodeBackpressure Code = "backpressure"
	// CodeConsumerTooSlow means that the producer has disconnected a slow consumer.
	CodeConsumerTooSlow Code = "consumer-too-slow"
	// CodeConsumerLimit means that the producer has reached its maximum number of consumers.
	CodeConsumerLimit Code = "consumer-limit"
	// CodeNoKeys means that the consumer filters by key, but the stream has no keys.
	CodeNoKeys Code = "no-keys"
	// CodeDisconnected means that a subscription is being set up, or that its connection was lost.
	CodeDisconnected Code = "disconnected"
	// CodeNoHandler means that no node serves the function.
	CodeNoHandler Code = "no-handler"
	// CodeHandlersBusy means that all nodes that serve the function are busy or unreachable.
	CodeHandlersBusy Code = "handlers-busy"
	// CodeHandlerFailing means that a caller avoids a handler that fails or times out much more often than the others.
	CodeHandlerFailing Code = "handler-failing"
)

// CodeQueueNotDraining means that the ready jobs of a queue have waited for a long time, and that their number does not
// fall. It appears in the problems of the web page and its API, and in "mosaik status" while no worker holds a job.
const CodeQueueNotDraining Code = "queue-not-draining"

// CodeZoneHoldsQuorum means that the members of a group are in several zones, and that the loss of one zone can leave the
// group without a quorum. It appears in the notes of the group.
const CodeZoneHoldsQuorum Code = "zone-holds-quorum"

// CodeZoneMissing means that a member that could vote has no zone, while other members have one. It appears in that
// member's notes of the group.
const CodeZoneMissing Code = "zone-missing"

// CodeNoPreferredLeader means that no member joined with the tag or zone that was passed to groups.PreferLeader. It appears in the
// leader's notes of the group.
const CodeNoPreferredLeader Code = "no-preferred-leader"

// Codes of the notes about stores.
const (
	// CodeDefinitionsOffline means that a "mosaik node" process has stored the definitions of run-time collections, and that they
	// have not been online since it started. It appears in the notes of the node.
	CodeDefinitionsOffline Code = "definitions-offline"
	// CodeDefinitionsUnknown means that a "mosaik node" process has not reached a quorum, so it cannot tell whether run-time
	// collections exist. It appears in the notes of the node.
	CodeDefinitionsUnknown Code = "definitions-unknown"
	// CodeRestoreDiscarded means that a member has joined a history that did not start from the backup in its store. It appears
	// in the notes of the group until the member restarts.
	CodeRestoreDiscarded Code = "restore-discarded"
	// CodeRestoreUnused means that a node's store holds restored groups that no program has opened. It appears in the notes of the node.
	CodeRestoreUnused Code = "restore-unused"
	// CodeDiskFull means that the free space of a node's store is below its reserve. It appears in the notes of the node.
	CodeDiskFull Code = "disk-full"
	// CodeMemoryFull means that a node holds as much data as its memory limit allows. It appears in the notes of the node.
	CodeMemoryFull Code = "memory-full"
	// CodeDataDamaged means that entry files or snapshots of a member are damaged or missing. It appears in the notes of the
	// group.
	CodeDataDamaged Code = "data-damaged"
)

// Codes of the problems of jobs. They appear in the problems of the web page and its API.
const (
	// CodeDeadLetters means that a queue or a worker group has dead letters.
	CodeDeadLetters Code = "dead-letters"
	// CodeScheduleBlocked means that a queue cannot enqueue the due tick of a stored schedule.
	CodeScheduleBlocked Code = "schedule-blocked"
	// CodeResultsDropped means that a queue has removed results before their expiry because of its size limit.
	CodeResultsDropped Code = "results-dropped"
)

// Codes of the problems of a log's consumers. They appear in the problems of the web page and its API.
const (
	// CodeLogConsumerBehind means that retention is about to remove items that a cursor or a worker group has not processed,
	// or that such items fill a log that keeps them.
	CodeLogConsumerBehind Code = "log-consumer-behind"
	// CodeLogNearLimit means that a log without a size limit is close to or at the 1 GiB at which it rejects appends.
	CodeLogNearLimit Code = "log-near-limit"
	// CodeLogItemsLost means that retention has removed items that a cursor or a worker group had not processed, or
	// that a worker group has dropped dead letters.
	CodeLogItemsLost Code = "log-items-lost"
	// CodeLogWorkersLimited means that a worker group is close to or at a limit, has a key that is stopped at a dead
	// letter, or has items that lack their key.
	CodeLogWorkersLimited Code = "log-workers-limited"
)

// Codes of the notes of collections.
const (
	// CodeSourcesNearLimit means that a collection has at least three quarters of the sources that it can hold.
	CodeSourcesNearLimit Code = "sources-near-limit"
	// CodeDeadLettersDropped means that a queue has dropped dead letters because it had too many.
	CodeDeadLettersDropped Code = "dead-letters-dropped"
	// CodeQueueBlocked means that a bounded queue accepts no jobs, because it has more dead letters than its bound.
	CodeQueueBlocked Code = "queue-blocked"
	// CodeHandlerOverdue means that a handler in a worker pool of the node is still running after its timeout.
	CodeHandlerOverdue Code = "handler-overdue"
	// CodeOnlyDuplicates means that all writes of a cursor's reader on the node to some collection have been duplicates.
	CodeOnlyDuplicates Code = "only-duplicates"
)
