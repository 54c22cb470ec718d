package netflags

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/base/input"
)

// Access holds the flags for the ticket validators of a collection. A command needs them in addition to a ticket, because the
// validators are part of the collection's id.
type Access struct {
	current     []string
	CreatedWith []string // see collections.CreatedWith
}

// Add defines the flags.
func (f *Access) Add(cmd *cobra.Command) {
	cmd.Flags().StringArrayVar(&f.current, "require-ticket", nil,
		"`settings` of the collection's ticket validator, as configured in its programs, such as keys=ops.key.pub,audience=orders; "+
			"the names are the flags of \"mosaik ticket verify\"; may be repeated")
	cmd.Flags().StringArrayVar(&f.CreatedWith, "created-with-ticket", nil,
		"`settings` of the validator that the collection was created with, if it has changed since, or \"none\" if it had no validator; may be repeated")
}

// Options returns the collection options for the validators, and for the secrets in the environment.
func (f *Access) Options() ([]collections.Option, error) {
	secrets, err := collectionSecretsFromEnv()
	if err != nil {
		return nil, err
	}
	validators, err := requireTickets("require-ticket", f.current)
	if err != nil {
		return nil, err
	}
	opts := append(secrets.acceptedOptions(), validators...)
	switch {
	case len(f.CreatedWith) > 0:
		validators, err = requireTickets("created-with-ticket", slices.DeleteFunc(slices.Clone(f.CreatedWith), func(s string) bool { return input.Setting(s) == "none" }))
	case !secrets.rotated():
		return opts, nil
	}
	return append(opts, collections.CreatedWith(append(secrets.creationOptions(), validators...)...)), err
}

// requireTickets returns one RequireTicket option for each value of the named flag.
func requireTickets(flag string, values []string) (opts []collections.Option, err error) {
	for _, settings := range values {
		v, err := ParseValidator(settings)
		if err != nil {
			return nil, fmt.Errorf("--%s: %w", flag, err)
		}
		opts = append(opts, collections.RequireTicket(v))
	}
	return opts, nil
}
