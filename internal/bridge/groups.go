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

// Groups has the hooks of package groups. They are safe for concurrent use.
var Groups interface {
	// WithHistoryRules returns a groups.Option that sets the rules. It replaces all rules of an earlier such option.
	WithHistoryRules(grouphistory.Rules) any

	// Access returns the access for a groups.Key, the signature of a state machine and a []groups.Option.
	Access(key any, signature id.ID, opts any) (groupaccess.Access, error)

	// Restore is like groups.RestoreAll for the file of one group, which it reads from r. If group is zero, it uses
	// the group id in the backup. The leases in the backup of a collection stay valid unless r is a [rollback.Reader].
	Restore(ctx context.Context, store logstore.Store, group id.ID, r io.Reader) (rollback.Restored, error)

	// The following hooks describe this node's member of a *groups.Group.

	// Delay returns the current delay of the calls.
	Delay(group any) grouphealth.Delay

	// AwaitFirstSync waits as the first weak query of a new member does. The weak queries of a collection do not wait by themselves.
	AwaitFirstSync(ctx context.Context, group any) error

	// IsFull reports whether the member lacks the disk space or the memory for commands that add data.
	IsFull(group any) bool

	// MembersSupport reports whether all other members are connected, and they and all peers that may join support a protocol version.
	MembersSupport(group any, version uint8) bool

	// AllowFormat10 permanently excludes the nodes of v0.15 from a collection's group. It waits until this member has applied that change.
	AllowFormat10(ctx context.Context, group any) error

	// Denials returns the peers that reject this node's ticket, with their reasons.
	Denials(group any) map[id.PeerID]string

	// QuorumSilence returns the time since the member was last in contact with the leader and a quorum, in both
	// directions. known is false if there was no such contact, or if the member is offline or does not vote. Each call
	// renews the contact in the background, at a cost that all groups of the node share.
	QuorumSilence(group any) (_ time.Duration, known bool)

	// AwaitHealthChange waits until the fields Online and Lagging in the group's status differ from the arguments. It
	// returns the same errors as the methods of groups.When.
	AwaitHealthChange(ctx context.Context, group any, online, lagging bool) error
}
