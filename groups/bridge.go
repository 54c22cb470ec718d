package groups

import (
	"context"
	"io"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/bridge"
	"github.com/mosaik-go/mosaik/internal/bridge/groupaccess"
	"github.com/mosaik-go/mosaik/internal/bridge/grouphealth"
	"github.com/mosaik-go/mosaik/internal/bridge/grouphistory"
	"github.com/mosaik-go/mosaik/internal/bridge/rollback"
)

func init() { bridge.Groups = hooks{} }

// hooks implements bridge.Groups, which documents the methods.
type hooks struct{}

func (hooks) WithHistoryRules(rules grouphistory.Rules) any {
	return Option(func(o *options) error {
		o.history = rules
		return nil
	})
}

func (hooks) Access(key any, signature id.ID, opts any) (groupaccess.Access, error) {
	k := key.(Key)
	o, err := applyOptions(k, opts.([]Option))
	if err != nil {
		return groupaccess.Access{}, err
	}
	secret, alternate := k.proofSecrets()
	return groupaccess.Access{
		Group:       o.groupID(k, signature),
		Secrets:     [2]id.ID{secret, alternate},
		Validators:  o.validators,
		Patience:    o.consensus.Patience,
		MergeOption: o.shared&core.PartMerge != 0,
	}, nil
}

func (hooks) Restore(ctx context.Context, store logstore.Store, group id.ID, r io.Reader) (rollback.Restored, error) {
	return restoreGroup(ctx, store, group, r)
}

func (hooks) Delay(group any) grouphealth.Delay { return handleOf(group).delay() }

func (hooks) AwaitFirstSync(ctx context.Context, group any) error {
	return handleOf(group).host.AwaitFirstSync(ctx)
}

func (hooks) IsFull(group any) bool { return handleOf(group).host.Full() }

func (hooks) MembersSupport(group any, version uint8) bool {
	return handleOf(group).host.MembersSupport(version)
}

func (hooks) AllowFormat10(ctx context.Context, group any) error {
	g := handleOf(group)
	return g.host.AllowFormat10(ctx, g.done)
}

func (hooks) Denials(group any) map[PeerID]string { return handleOf(group).denials() }

func (hooks) QuorumSilence(group any) (time.Duration, bool) {
	return handleOf(group).host.QuorumSilence()
}

func (hooks) AwaitHealthChange(ctx context.Context, group any, online, lagging bool) error {
	return handleOf(group).awaitHealthChange(ctx, online, lagging)
}

// handleOf returns the handle that a *Group embeds, whatever its type arguments are.
func handleOf(group any) *handle { return group.(interface{ untyped() *handle }).untyped() }

func (g *handle) untyped() *handle { return g }
