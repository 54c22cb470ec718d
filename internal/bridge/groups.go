package bridge

import (
	"context"
	"io"
	"time"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/bridge/groupaccess"
	"github.com/mosaik-go/mosaik/internal/bridge/grouphealth"
	"github.com/mosaik-go/mosaik/internal/bridge/grouphistory"
	"github.com/mosaik-go/mosaik/internal/bridge/rollback"
)

// Package groups assigns these hooks, which need no open group.
var (
	// WithHistoryRules returns a groups.Option that sets the rules. It replaces all rules of an earlier such option.
	WithHistoryRules func(grouphistory.Rules) any

	// GroupAccess returns the access for a groups.Key, the signature of a state machine and a []groups.Option.
	GroupAccess func(key any, signature id.ID, opts any) (groupaccess.Access, error)

	// RestoreGroup is like groups.RestoreAll for the file of one group, which it reads from r. If group is zero, it
	// uses the group id in the backup. The leases in the backup of a collection stay valid unless r is a
	// [rollback.Reader].
	RestoreGroup func(ctx context.Context, store logstore.Store, group id.ID, r io.Reader) (rollback.Restored, error)
)

// Package groups assigns these hooks, which describe the member of a *groups.Group. They are safe for concurrent use.
var (
	// GroupDelay returns the current delay of the calls.
	GroupDelay func(group any) grouphealth.Delay

	// GroupIsFull reports whether the member lacks the disk space or the memory for commands that add data.
	GroupIsFull func(group any) bool

	// GroupDenials returns the peers that reject this node's ticket, with their reasons.
	GroupDenials func(group any) map[id.PeerID]string

	// QuorumSilence returns the time since the member was last in contact with the leader and a quorum, in both
	// directions. known is false if there was no such contact, or if the member is offline or does not vote. Each call
	// renews the contact in the background, at a cost that all groups of the node share.
	QuorumSilence func(group any) (_ time.Duration, known bool)

	// AwaitHealthChange waits until the fields Online and Lagging in the group's status differ from the arguments. It
	// returns the same errors as the methods of groups.When.
	AwaitHealthChange func(ctx context.Context, group any, online, lagging bool) error
)
