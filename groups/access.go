package groups

import (
	"github.com/mosaik-go/mosaik/groups/internal/host"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/groupaccess"
)

// SetMergeGuard implements groupaccess.WithMergeGuard.
func (o *options) SetMergeGuard(mayMerge func() bool) { o.mayMerge = mayMerge }

// SetDeletedHistories implements groupaccess.WithDeletedHistories.
func (o *options) SetDeletedHistories(deleted func(history string) bool) {
	o.deleted = func(h wire.HistoryID) bool { return deleted(host.HistoryName(h)) }
}

// Access implements groupaccess.Of.
func (*options) Access(k Key, signature id.ID, opts []Option) (groupaccess.Access, error) {
	o, err := applyOptions(k, opts)
	if err != nil {
		return groupaccess.Access{}, err
	}
	secret, alternate := k.proofSecrets()
	return groupaccess.Access{
		Group: o.groupID(k, signature), Secrets: [2]id.ID{secret, alternate}, Validators: o.validators, Patience: o.consensus.Patience,
	}, nil
}
