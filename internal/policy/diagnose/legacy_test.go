package diagnose

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/status"
)

// field is a place in the status of an earlier release at which a message can appear.
type field struct {
	json string                         // the members of a status, with %q for the message
	code func(*status.Node) status.Code // returns the code of that message
}

var (
	group           = field{`"groups": [{"reason": %q}]`, func(n *status.Node) status.Code { return n.Groups[0].Code }}
	groupNote       = field{`"groups": [{"notes": [%q]}]`, func(n *status.Node) status.Code { return n.Groups[0].NoteCodes[0] }}
	nodeNote        = field{`"notes": [%q]`, func(n *status.Node) status.Code { return n.NoteCodes[0] }}
	stream          = field{`"streams": [{"reason": %q}]`, func(n *status.Node) status.Code { return n.Streams[0].Code }}
	streamRefusal   = field{`"streams": [{"refused": [%q]}]`, func(n *status.Node) status.Code { return n.Streams[0].RefusedCodes[0] }}
	function        = field{`"functions": [{"reason": %q}]`, func(n *status.Node) status.Code { return n.Functions[0].Code }}
	functionRefusal = field{`"functions": [{"refusals": %q}]`, func(n *status.Node) status.Code { return RefusalCodes(&n.Functions[0])[0] }}
)

// The messages are quoted from earlier releases. Do not update them when a message is reworded.
func TestInferCodesOfEarlierReleases(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		field   field
		want    status.Code
		message string
	}{
		// v0.2 and later.
		{group, status.CodeElection, "no leader: an election is under way among 2 of 3 voters"},
		{group, status.CodeElection, "elected, and waiting for a majority to confirm the new term"},
		{group, status.CodeQuorumLost, "no majority: 1 of 3 voters are here, 2 are needed; missing: db2 (0b00000000), not reachable, last seen 4s ago; the group continues when enough voters are back; if they are lost for good, call Recover"},
		{group, status.CodeRecovering, "no majority: 1 of 3 voters are here, 2 are needed; recovery in progress: writes are paused on the reachable members"},
		{group, status.CodeRecoveryBlocked, "no majority: 1 of 2 voters are here, 2 are needed; those cannot come back, so the group continues without them once all other members are here"},
		{group, status.CodeQuorumLost, "cannot join: the group has no majority: 1 of 2 voters are here, 2 are needed"},
		{group, status.CodeLeaderUnreachable, "the leader db1 (0a00000000) is not reachable from this node; it leads 1 peer that this node can reach"},
		{group, status.CodeTooFewMembers, "waiting for 2 of 3 expected members to see each other, 1 do"},
		{group, status.CodeBootstrapping, "no other member is here yet, and no group yet: one is founded after 3s of looking for it"},
		{group, status.CodeBootstrapBlocked, "no group founded, since there may be one already; bootstrap peer db1:4001 has not answered; start it, or take it out of the list; groups.FoundAlone() founds one all the same"},
		{group, status.CodeSecretMismatch, "no group founded, since there may be one already; peer db1 (0a00000000) of this network is refused: another network secret; all nodes need the same, or none"},
		{group, status.CodeOnlyObservers, "waiting for a member that is not an observer"},
		{group, status.CodeJoining, "joining: waiting for the leader to take this member in"},
		{group, status.CodeCatchingUp, "catching up with the leader's log"},
		{group, status.CodeTransferStalled, "fetching the state of the group; has got no further for 31s"},
		{group, status.CodeDiskStalled, "waiting for the disk of this member; the disk has confirmed no write for 4s"},
		{group, status.CodeReplaced, "the group takes no commands since command 7: another one has taken over its state, for a machine with another signature"},
		{group, status.CodeStateMachineFailed, "groups: the state machine panicked at command 7: oops"},
		{groupNote, status.CodeMerging, "merging into history 0700000000: commands wait"},
		{groupNote, status.CodeMergeBlocked, "orphaned: other histories of the group are in sight (0700000000), and this one cannot merge with them until it has a majority, or is recovered"},
		{groupNote, status.CodeStateMachineSlow, "the state machine has been applying command 7 for 12s"},
		{groupNote, status.CodeTransferStalled, "this member lags, and cannot get the state of the group: it has got no further for 31s"},
		{groupNote, status.CodeMembersOutdated, "the group does not take all commands of the newest program yet: db2 (0b00000000) runs an older program"},
		{nodeNote, status.CodeClockSkew, "the clock of peer db1 (0a00000000) is 2m ahead of this node's"},
		{nodeNote, status.CodeSecretMismatch, "1 peer of this network is refused: another network secret; all nodes need the same, or none"},
		{nodeNote, status.CodeNetworkMismatch, "db1:4001 is in another network: check the network's name on both nodes"},
		{nodeNote, status.CodeContactNotListening, "no node listens at db1:4001"},
		{nodeNote, status.CodeContactUnresponsive, "db1:4001 does not answer"},
		{nodeNote, status.CodeContactUnresolved, "the host name of db1:4001 cannot be looked up: check its spelling, and the DNS of this host"},
		{nodeNote, status.CodeAlone, "no sign of life from 2 peers, such as db1 (0a00000000), last seen 2026-01-02 15:04:05 UTC"},
		{stream, status.CodeNoConsumer, "no consumer is connected"},
		{stream, status.CodeBackpressure, "it waits for db2 (0b00000000), which has taken nothing for 4s"},
		{streamRefusal, status.CodeNotAllowed, "db1 (0a00000000): refused by the peer: not allowed: tickets: no valid ticket"},
		{streamRefusal, status.CodeSchemaMismatch, "db1 (0a00000000): refused by the peer: schema mismatch: int64, not string"},
		{function, status.CodeNoHandler, "no node serves the function"},
		{function, status.CodeHandlersBusy, "all handlers are busy or out of reach"},
		{group, status.CodeUnknown, "a message that no release has sent"},

		// v0.3 and later.
		{group, status.CodeIDChanged, "this node has the group from before its id changed, by another key or an earlier release: it continues when most voters are restarted like this one, so continue with the next; until then the others take commands; no majority: 1 of 3 voters are here, 2 are needed"},
		{nodeNote, status.CodeDHTUnreachable, "dht: no node of the DHT answers"},
		{functionRefusal, status.CodeNotAllowed, "db1 (0a00000000): refused here: not allowed: tickets: no valid ticket"},

		// Builds after v0.3.
		{group, status.CodeHistoryConflict, "cannot join: history conflict: the group was bootstrapped more than once (0700000000 on db1); give this node bootstrap peers of only one installation"},
		{nodeNote, status.CodeLANPeerUnreachable, "a node of this network announces itself on the LAN, but 10.0.0.9:4001 does not respond: if it still runs, a firewall blocks that port for TCP and UDP"},
	} {
		var n status.Node
		body := fmt.Sprintf(`{"id": %q, %s}`, strings.Repeat("0a", 32), fmt.Sprintf(c.field.json, c.message))
		if err := json.Unmarshal([]byte(body), &n); err != nil {
			t.Fatalf("%s: %v", body, err)
		}
		InferCodes(&n)
		if c.field.code(&n) != c.want {
			t.Errorf("%q has the code %q, want %q", c.message, c.field.code(&n), c.want)
		}
	}
}

// A code that a node has sent is kept, even if it is unknown or if the message matches a phrase.
func TestInferCodesKeepsSentCodes(t *testing.T) {
	t.Parallel()
	build := func() status.Node {
		return status.Node{
			Notes: []string{"the clock of peer db1 is wrong"}, NoteCodes: []status.Code{"added-by-a-later-release"},
			Groups:    []status.Group{{Reason: "an election is under way", Code: status.CodeQuorumLost}, {Online: true}},
			Streams:   []status.Stream{{Refused: []string{"not allowed"}, RefusedCodes: []status.Code{status.CodeNoKeys}}},
			Functions: []status.Function{{Refusals: "not allowed", RefusalCodes: "rejected"}},
		}
	}
	got := build()
	InferCodes(&got)
	if !reflect.DeepEqual(got, build()) {
		t.Errorf("InferCodes changed the status to %+v", got)
	}
}

// A peer may send lists of different lengths.
func TestInferCodesAlignsLists(t *testing.T) {
	t.Parallel()
	for _, sent := range [][]status.Code{{status.CodeAlone}, {status.CodeAlone, status.CodeUnknown, status.CodeClockSkew}} {
		n := status.Node{Notes: []string{"first", "second"}, NoteCodes: sent}
		want := []status.Code{status.CodeAlone, status.CodeUnknown}
		InferCodes(&n)
		if !reflect.DeepEqual(n.NoteCodes, want) {
			t.Errorf("the codes %q became %q, want %q", sent, n.NoteCodes, want)
		}
	}
}
