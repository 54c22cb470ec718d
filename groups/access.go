package groups

import (
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/groupaccess"
)

func init() {
	groupaccess.Of = accessOf
	groupaccess.WithMergeGuard = func(mayMerge func() bool) any {
		return Option(func(o *options) error {
			o.mayMerge = mayMerge
			return nil
		})
	}
}

// accessOf implements groupaccess.Of.
func accessOf(key any, signature id.ID, opts any) (groupaccess.Access, error) {
	k := key.(Key)
	o, err := applyOptions(k, opts.([]Option))
	if err != nil {
		return groupaccess.Access{}, err
	}
	secret, alternate := k.proofSecrets()
	return groupaccess.Access{
		Group: o.groupID(k, signature), Secrets: [2]id.ID{secret, alternate}, Validators: o.validators, Patience: o.consensus.Patience,
	}, nil
}
