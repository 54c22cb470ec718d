package main

import (
	"encoding/csv"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/input"
	"github.com/mosaik-go/mosaik/tickets"
	"github.com/mosaik-go/mosaik/tickets/jwt"
	"github.com/mosaik-go/mosaik/web"
)

// validatorFlags describe a ticket validator. Each corresponds to an option of [jwt.NewValidator].
type validatorFlags struct {
	claims                      claimFlags
	keys                        string
	fixedKeys, revoked, bindBy  []string
	leeway, maxAge, maxLifetime time.Duration
	allowNonExpiring            bool
}

func (f *validatorFlags) add(flags *pflag.FlagSet) {
	flags.StringVar(&f.keys, "keys", "", "`file` with the keys that verify tickets (jwt.KeyFile)")
	flags.StringArrayVar(&f.fixedKeys, "fixed-key", nil, "`file` with a key that programs pass to jwt.Keys; may be repeated")
	flags.StringArrayVar(&f.revoked, "revoked", nil, "`file` with the ids of revoked nodes and tickets; may be repeated")
	flags.StringArrayVar(&f.bindBy, "bind-by", nil, "`claim` that may contain the node id: aud or a private claim; may be repeated")
	f.claims.add(flags)
	flags.DurationVar(&f.leeway, "leeway", 0, "allowed clock skew")
	flags.DurationVar(&f.maxAge, "max-age", 0, "maximum time since the ticket was issued")
	flags.DurationVar(&f.maxLifetime, "max-lifetime", 0, "maximum validity period of the ticket")
	flags.BoolVar(&f.allowNonExpiring, "allow-non-expiring", false, "accept tickets that never expire")
}

func (f *validatorFlags) hasKeys() bool { return f.keys != "" || len(f.fixedKeys) > 0 }

func (f *validatorFlags) validator() (tickets.Validator, error) {
	opts, err := f.claims.options()
	if err != nil {
		return nil, err
	}
	opts = append(opts, jwt.Leeway(f.leeway))
	if f.keys != "" {
		opts = append(opts, jwt.KeyFile(f.keys))
	}
	for _, file := range f.fixedKeys {
		key, err := readSigningKey(file)
		if err != nil {
			return nil, err
		}
		opts = append(opts, jwt.Keys(key))
	}
	for _, file := range f.revoked {
		opts = append(opts, jwt.RevokedFile(file))
	}
	for _, claim := range f.bindBy {
		if claim == "aud" {
			opts = append(opts, jwt.BindByAudience())
		} else {
			opts = append(opts, jwt.BindByClaim(claim))
		}
	}
	if f.maxAge != 0 {
		opts = append(opts, jwt.MaxAge(f.maxAge))
	}
	if f.maxLifetime != 0 {
		opts = append(opts, jwt.MaxLifetime(f.maxLifetime))
	}
	if f.allowNonExpiring {
		opts = append(opts, jwt.AllowNonExpiring())
	}
	return jwt.NewValidator(opts...)
}

// parseValidator builds a validator from settings, a CSV record with the names and values of [validatorFlags], such as
// "keys=ops.key.pub,audience=orders".
func parseValidator(settings string) (tickets.Validator, error) {
	var f validatorFlags
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	f.add(flags)
	record := csv.NewReader(strings.NewReader(strings.ReplaceAll(input.Text(settings), "\n", ",")))
	record.LazyQuotes, record.TrimLeadingSpace = true, true
	fields, _ := record.Read() // with LazyQuotes, Read fails only on empty input
	for _, field := range fields {
		name, value, hasValue := strings.Cut(field, "=")
		name, value = strings.TrimLeft(strings.TrimSpace(name), "-"), strings.TrimSpace(value)
		flag := flags.Lookup(name)
		switch {
		case name == "" && !hasValue:
			continue
		case flag == nil:
			return nil, fmt.Errorf("unknown setting %q: want NAME=VALUE with the flags of \"mosaik ticket verify\", such as keys=ops.key.pub,audience=orders", name)
		case !hasValue:
			value = flag.NoOptDefVal
		case name != "claim": // keep the quotes of a claim, which make its value a JSON string
			value = input.Setting(value)
		}
		if value == "" {
			return nil, fmt.Errorf("%s has no value", name)
		}
		if err := flags.Set(name, value); err != nil {
			return nil, err
		}
	}
	if !f.hasKeys() {
		return nil, errors.New("keys=FILE is missing; specify the file with the keys that verify tickets")
	}
	return f.validator()
}

// accessFlags describe the ticket validators of a collection. A command needs them in addition to a ticket, because the
// validators are part of the collection's id.
type accessFlags struct {
	current []string
	created []string // see collections.CreatedWith
}

func (f *accessFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringArrayVar(&f.current, "require-ticket", nil,
		"`settings` of the collection's ticket validator, as configured in its programs, such as keys=ops.key.pub,audience=orders; "+
			"the names are the flags of \"mosaik ticket verify\"; may be repeated")
	cmd.Flags().StringArrayVar(&f.created, "created-with-ticket", nil,
		"`settings` of the validator that the collection was created with, if it has changed since, or \"none\" if it had no validator; may be repeated")
}

// options returns the collection options for the validators, and for the secrets in the environment.
func (f *accessFlags) options() ([]collections.Option, error) {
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
	case len(f.created) > 0:
		validators, err = requireTickets("created-with-ticket", slices.DeleteFunc(slices.Clone(f.created), func(s string) bool { return input.Setting(s) == "none" }))
	case !secrets.rotated():
		return opts, nil
	}
	return append(opts, collections.CreatedWith(append(secrets.creationOptions(), validators...)...)), err
}

// webOptions applies the validators and secrets to the run-time collections and to the given collections, each of which
// has the form KIND/NAME.
func (f *accessFlags) webOptions(names []string) (opts []web.Option, err error) {
	access, err := f.options()
	if err != nil {
		return nil, err
	}
	opts = append(opts, web.RuntimeCollections(access...))
	if len(access) == 0 && len(names) > 0 {
		return nil, errors.New("--collection requires --require-ticket or $" + collectionSecretEnv)
	}
	for _, arg := range names {
		kind, name, _ := strings.Cut(input.Setting(arg), "/")
		if name == "" || jsoncollection.KindOf(kind) == nil {
			return nil, fmt.Errorf("--collection: %q is not KIND/NAME, where KIND is one of %s", arg, strings.Join(jsoncollection.KindNames(), ", "))
		}
		opts = append(opts, web.Collection(kind, name, access...))
	}
	return opts, nil
}

// requireTickets returns one RequireTicket option for each value of the named flag.
func requireTickets(flag string, values []string) (opts []collections.Option, err error) {
	for _, settings := range values {
		v, err := parseValidator(settings)
		if err != nil {
			return nil, fmt.Errorf("--%s: %w", flag, err)
		}
		opts = append(opts, collections.RequireTicket(v))
	}
	return opts, nil
}
