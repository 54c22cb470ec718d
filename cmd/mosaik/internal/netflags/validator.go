package netflags

import (
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/tickets"
	"github.com/mosaik-go/mosaik/tickets/jwt"
)

// Validator holds the flags that describe a ticket validator. Each corresponds to an option of [jwt.NewValidator].
type Validator struct {
	claims                      Claims
	keys                        string
	fixedKeys, revoked          []string
	BindBy                      []string // claims that may contain the node id
	leeway, maxAge, maxLifetime time.Duration
	allowNonExpiring            bool
}

// Add defines the flags.
func (f *Validator) Add(flags *pflag.FlagSet) {
	flags.StringVar(&f.keys, "keys", "", "PEM or JWK `file` with the keys that verify tickets (jwt.KeyFile)")
	flags.StringArrayVar(&f.fixedKeys, "fixed-key", nil, "PEM or JWK `file` with a key that programs pass to jwt.Keys; may be repeated")
	flags.StringArrayVar(&f.revoked, "revoked", nil, "`file` with the ids of revoked nodes and tickets; may be repeated")
	flags.StringArrayVar(&f.BindBy, "bind-by", nil, "`claim` that may contain the node id: aud or a private claim; may be repeated")
	f.claims.Add(flags)
	flags.DurationVar(&f.leeway, "leeway", 0, "allowed clock skew")
	flags.DurationVar(&f.maxAge, "max-age", 0, "maximum time since the ticket was issued")
	flags.DurationVar(&f.maxLifetime, "max-lifetime", 0, "maximum validity period of the ticket")
	flags.BoolVar(&f.allowNonExpiring, "allow-non-expiring", false, "accept tickets that never expire")
}

// HasKeys reports whether a flag names a file with keys.
func (f *Validator) HasKeys() bool { return f.keys != "" || len(f.fixedKeys) > 0 }

// Build returns the validator that the flags describe.
func (f *Validator) Build() (tickets.Validator, error) {
	opts, err := f.claims.Options()
	if err != nil {
		return nil, err
	}
	opts = append(opts, jwt.Leeway(f.leeway))
	if f.keys != "" {
		opts = append(opts, jwt.KeyFile(f.keys))
	}
	for _, file := range f.fixedKeys {
		key, err := ReadSigningKey(file)
		if err != nil {
			return nil, err
		}
		opts = append(opts, jwt.Keys(key))
	}
	for _, file := range f.revoked {
		opts = append(opts, jwt.RevokedFile(file))
	}
	for _, claim := range f.BindBy {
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

// ParseValidator builds a validator from settings, a CSV record with the names and values of [Validator], such as
// "keys=ops.key.pub,audience=orders".
func ParseValidator(settings string) (tickets.Validator, error) {
	var f Validator
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	f.Add(flags)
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
	if !f.HasKeys() {
		return nil, errors.New("keys=FILE is missing; specify the file with the keys that verify tickets")
	}
	return f.Build()
}

// Claims holds the claims that a token is issued with, or that a validator requires.
type Claims struct {
	Subject         string
	Audiences       []string
	issuers, claims []string
}

// Add defines the flags.
func (f *Claims) Add(flags *pflag.FlagSet) {
	flags.StringArrayVar(&f.issuers, "issuer", nil, "`name` of the issuer (iss)")
	flags.StringArrayVar(&f.Audiences, "audience", nil, "`name` of an intended audience (aud); may be repeated")
	flags.StringVar(&f.Subject, "subject", "", "`name` of the holder (sub), instead of the node id")
	flags.StringArrayVar(&f.claims, "claim", nil, "additional claim, as `NAME=VALUE`; the value is JSON or a plain string; may be repeated")
}

// Options returns an option for each claim.
func (f *Claims) Options() (opts []jwt.Option, err error) {
	if len(f.issuers) > 0 {
		opts = append(opts, jwt.Issuer(f.issuers...))
	}
	if len(f.Audiences) > 0 {
		opts = append(opts, jwt.Audience(f.Audiences...))
	}
	if f.Subject != "" {
		opts = append(opts, jwt.Subject(f.Subject))
	}
	for _, c := range f.claims {
		name, text, ok := strings.Cut(c, "=")
		if !ok || name == "" {
			return nil, fmt.Errorf("--claim: %q is not NAME=VALUE", c)
		}
		value := any(text)
		if json.Valid([]byte(text)) {
			value = json.RawMessage(text)
		}
		opts = append(opts, jwt.Claim(name, value))
	}
	return opts, nil
}

// ReadSigningKey reads a PEM or JWK file with one key that signs or verifies tickets.
func ReadSigningKey(path string) (jwt.Key, error) {
	text, err := input.ReadFile(path, MaxTokenBytes)
	if err != nil {
		return jwt.Key{}, err
	}
	key, err := jwt.ParseKey(text)
	if err != nil {
		return jwt.Key{}, fmt.Errorf("%s: %w", path, err)
	}
	return key, nil
}
