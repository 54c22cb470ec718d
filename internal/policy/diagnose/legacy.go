package diagnose

import (
	"cmp"
	"strings"

	"github.com/mosaik-go/mosaik/status"
)

// The tables in this file quote the messages of releases that send no codes: v0.2, v0.3 and builds between v0.3 and the
// introduction of codes. Do not update the phrases when a message is reworded.

// InferCodes sets the missing codes in the status of a node of an earlier release, by searching its messages for known
// phrases. A message that matches no phrase gets [status.CodeUnknown]. Codes that the node has sent are kept.
func InferCodes(n *status.Node) {
	n.NoteCodes = nodeNotePhrases.inferAll(n.Notes, n.NoteCodes)
	for i := range n.Groups {
		g := &n.Groups[i]
		g.Code = groupReasonPhrases.infer(cmp.Or(g.Failed, g.Reason), g.Code)
		g.NoteCodes = groupNotePhrases.inferAll(g.Notes, g.NoteCodes)
		for j := range g.Members {
			m := &g.Members[j]
			m.Code = groupReasonPhrases.infer(m.Reason, m.Code)
		}
	}
	for i := range n.Streams {
		s := &n.Streams[i]
		s.Code = streamPhrases.infer(s.Reason, s.Code)
		s.RefusedCodes = streamPhrases.inferAll(s.Refused, s.RefusedCodes)
	}
	for i := range n.Functions {
		f := &n.Functions[i]
		f.Code = functionPhrases.infer(f.Reason, f.Code)
		if f.RefusalCodes == "" {
			var codes []string
			for line := range strings.Lines(f.Refusals) {
				codes = append(codes, string(functionPhrases.infer(line, "")))
			}
			f.RefusalCodes = strings.Join(codes, " ")
		}
	}
}

// phrases maps parts of messages to codes. The first match wins, so a cause precedes its consequences.
type phrases []struct {
	phrase string
	code   status.Code
}

// infer returns the code of a message. sent is the code that the node has sent, if any.
func (p phrases) infer(message string, sent status.Code) status.Code {
	if sent != "" || message == "" {
		return sent
	}
	for _, entry := range p {
		if strings.Contains(message, entry.phrase) {
			return entry.code
		}
	}
	return status.CodeUnknown
}

// inferAll returns exactly one code for each message.
func (p phrases) inferAll(messages []string, sent []status.Code) []status.Code {
	codes := sent[:min(len(sent), len(messages))]
	for _, message := range messages[len(codes):] {
		codes = append(codes, p.infer(message, ""))
	}
	return codes
}

// groupReasonPhrases matches the reasons of groups and members.
var groupReasonPhrases = phrases{
	{"history conflict", status.CodeHistoryConflict},
	{"an election is under way", status.CodeElection},
	{"waiting for a majority to confirm the new term", status.CodeElection},
	{"another network secret", status.CodeSecretMismatch},
	{"another node runs with this node's key", status.CodeDuplicateKey},
	{"the group's validators refuse", status.CodeNotAllowed},
	{"a ticket that passes", status.CodeNotAllowed},
	{"members need a secret in common", status.CodeGroupSecretMismatch},
	{"need the same type of commands", status.CodeSchemaMismatch},
	{"from before its id changed", status.CodeIDChanged},
	{"a later version of the program may have replaced this group", status.CodeVersionMismatch},
	{"is not reachable from this node", status.CodeLeaderUnreachable},
	{"contradicts the leader's", status.CodeLogConflict},
	{"recovery in progress", status.CodeRecovering},
	{"has yet to go through its log", status.CodeRecovering},
	{"the group soon continues without them", status.CodeRecovering},
	{"those cannot come back", status.CodeRecoveryBlocked},
	{"no majority: ", status.CodeQuorumLost},
	{"waiting for the disk of this member", status.CodeDiskStalled},
	{"confirm no writes", status.CodeDiskStalled},
	{"when the disk of this member works again", status.CodeDiskStalled},
	{"cannot read the state that the group is to begin with", status.CodeInitialStateUnreadable},
	{"expected members to see each other", status.CodeTooFewMembers},
	{"the group begins with a state that it was given", status.CodeTooFewMembers},
	{"since there may be one already", status.CodeBootstrapBlocked},
	{"bound by its vote", status.CodeBootstrapVoteHeld},
	{"removed from the group; waiting", status.CodeRemoved},
	{"until then the nodes with the earlier program take commands", status.CodeUpgradePending},
	{"another one has taken over its state", status.CodeReplaced},
	{"cannot join", status.CodeSchemaMismatch},
	{"the state machine's Restore has been", status.CodeStateMachineSlow},
	{"the state machine has been applying", status.CodeStateMachineSlow},
	{"has got no further", status.CodeTransferStalled},
	{"could not fetch the state", status.CodeTransferStalled},
	{"the state machine panicked", status.CodeStateMachineFailed},
	{"the store is corrupt", status.CodeStoreFailed},
	{"no space left", status.CodeStoreFailed},
	{"input/output error", status.CodeStoreFailed},
	{"the consensus engine", status.CodeGroupFailed},
	{"joining: waiting for the leader", status.CodeJoining},
	{"the group has just been joined", status.CodeJoining},
	{"catching up with the leader's log", status.CodeCatchingUp},
	{"fetching the state of the group", status.CodeCatchingUp},
	{"has fetched the state of the group", status.CodeCatchingUp},
	{"comparing the fetched state", status.CodeCatchingUp},
	{"is founded after", status.CodeBootstrapping},
	{"a vote on founding the group is under way", status.CodeBootstrapping},
	{"the group begins in a moment", status.CodeBootstrapping},
	{"that are here to found the group", status.CodeBootstrapping},
	{"waiting for a member that is not an observer", status.CodeOnlyObservers},
}

// groupNotePhrases matches the notes of groups. Earlier releases join all notes of a group into one message.
var groupNotePhrases = phrases{
	{"history conflict", status.CodeHistoryConflict},
	{"cannot get the state of the group", status.CodeTransferStalled},
	{"state may not be that of the group", status.CodeStateDiverged},
	{"cannot write out its state", status.CodeSnapshotFailed},
	{"the group's validators refuse", status.CodeNotAllowed},
	{"does not take all commands of the newest program yet", status.CodeMembersOutdated},
	{"the state machine", status.CodeStateMachineSlow},
	{"Configure changes it", status.CodeSettingsDiffer},
	{"is too short for the heartbeats", status.CodeElectionTimeoutShort},
	{"that this node has not joined", status.CodeUnjoinedGroups},
	{"found no existing data and starts empty", status.CodeNameReused},
	{"orphaned: other histories", status.CodeMergeBlocked},
	{"other histories of the group are in sight", status.CodeMerging},
	{"merging into history", status.CodeMerging},
	{"refused: another network secret", status.CodeSecretMismatch},
	{"another node runs with this node's key", status.CodeDuplicateKey},
}

// nodeNotePhrases matches the notes of nodes.
var nodeNotePhrases = phrases{
	{"ticket validator", status.CodeValidatorWarning},
	{"ticket file ", status.CodeTicketFile},
	{"the clock of peer", status.CodeClockSkew},
	{"another node runs with", status.CodeDuplicateKey},
	{"another network secret", status.CodeSecretMismatch},
	{"is in another network", status.CodeNetworkMismatch},
	{"announces itself on the LAN", status.CodeLANPeerUnreachable},
	{"the DHT lists a node", status.CodeDHTPeerUnreachable},
	{"other announced node", status.CodeMoreUnreachable},
	{"no node of the DHT answers", status.CodeDHTUnreachable},
	{"no router of the DHT resolves", status.CodeDHTUnresolved},
	{"no node of the DHT accepts", status.CodeDHTNotAnnounced},
	{"no node listens at", status.CodeContactNotListening},
	{"cannot be looked up", status.CodeContactUnresolved},
	{"another node answers at the address", status.CodeContactWrongNode},
	{"refuses this node", status.CodeRejected},
	{" is refused: ", status.CodeRejected},
	{"does not answer", status.CodeContactUnresponsive},
	{"the addresses of this machine are not known", status.CodeNoAddress},
	{"others cannot reach this node", status.CodeNoInbound},
	{"same-host registry not used", status.CodeRegistryUnusable},
	{"no sign of life from", status.CodeAlone},
	{"last comparison failed", status.CodeSyncFailed},
}

// streamPhrases matches the reasons of producers and consumers, and their rejected subscriptions.
var streamPhrases = phrases{
	{"no consumer is connected", status.CodeNoConsumer},
	{"no producer is connected", status.CodeNoProducer},
	{"its online condition is not met", status.CodeConditionUnmet},
	{"which has taken nothing for", status.CodeBackpressure},
	{"no program has said yet what the items are", status.CodeItemTypeUnknown},
	{"not allowed", status.CodeNotAllowed},
	{"schema mismatch", status.CodeSchemaMismatch},
	{"no capacity", status.CodeConsumerLimit},
	{"too slow", status.CodeConsumerTooSlow},
	{"no keys", status.CodeNoKeys},
	{"another network secret", status.CodeSecretMismatch},
	{"connection lost", status.CodeDisconnected},
}

// functionPhrases matches the reasons of callers, and the rejections of callers and handlers.
var functionPhrases = phrases{
	{"no node serves the function", status.CodeNoHandler},
	{"all handlers are busy or out of reach", status.CodeHandlersBusy},
	{"schema mismatch", status.CodeSchemaMismatch},
	{"ticket", status.CodeNotAllowed},
	{"is allowed", status.CodeNotAllowed},
	{"not allowed", status.CodeNotAllowed},
}
