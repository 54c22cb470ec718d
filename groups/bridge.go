package groups

import (
	"context"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/bridge"
	"github.com/mosaik-go/mosaik/internal/bridge/groupaccess"
	"github.com/mosaik-go/mosaik/internal/bridge/grouphealth"
	"github.com/mosaik-go/mosaik/internal/bridge/grouphistory"
)

// Package bridge documents the hooks.
func init() {
	bridge.WithHistoryRules = func(rules grouphistory.Rules) any { return withHistoryRules(rules) }
	bridge.GroupAccess = func(key any, signature id.ID, opts any) (groupaccess.Access, error) {
		return accessOf(key.(Key), signature, opts.([]Option))
	}
	bridge.RestoreGroup = restoreGroup

	bridge.GroupDelay = func(group any) grouphealth.Delay { return handleOf(group).delay() }
	bridge.GroupIsFull = func(group any) bool { return handleOf(group).host.Full() }
	bridge.GroupDenials = func(group any) map[PeerID]string { return handleOf(group).denials() }
	bridge.QuorumSilence = func(group any) (time.Duration, bool) { return handleOf(group).host.QuorumSilence() }
	bridge.AwaitHealthChange = func(ctx context.Context, group any, online, lagging bool) error {
		return handleOf(group).awaitHealthChange(ctx, online, lagging)
	}
}

// handleOf returns the handle that a *Group embeds, whatever its type arguments are.
func handleOf(group any) *handle { return group.(interface{ untyped() *handle }).untyped() }

func (g *handle) untyped() *handle { return g }

func withHistoryRules(rules grouphistory.Rules) Option {
	return func(o *options) error {
		o.history = rules
		return nil
	}
}

// accessOf returns the access of the group that Join would open.
func accessOf(k Key, signature id.ID, opts []Option) (groupaccess.Access, error) {
	o, err := applyOptions(k, opts)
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
