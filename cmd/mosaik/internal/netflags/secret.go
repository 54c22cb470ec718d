package netflags

import (
	"cmp"
	"fmt"
	"os"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/base/input"
)

// These environment variables hold the secrets of the collections and locks that a command opens.
const (
	CollectionSecretEnv       = "MOSAIK_COLLECTION_SECRET"
	CollectionFormerSecretEnv = "MOSAIK_COLLECTION_FORMER_SECRET"
	CollectionFirstSecretEnv  = "MOSAIK_COLLECTION_FIRST_SECRET"
)

// noSecret is the variable value that means "no secret".
const noSecret = "none"

// collectionSecrets holds the values of the collection secret variables. An empty string means that the variable is not
// set.
type collectionSecrets struct {
	current string
	former  string // also accepted during a secret rotation
	first   string // the secret that the collection was created with; defaults to current
}

func collectionSecretsFromEnv() (collectionSecrets, error) {
	s := collectionSecrets{secretFromEnv(CollectionSecretEnv), secretFromEnv(CollectionFormerSecretEnv), secretFromEnv(CollectionFirstSecretEnv)}
	if _, set := os.LookupEnv(CollectionSecretEnv); s.current == "" && (set || s.rotated()) {
		return s, fmt.Errorf("$%s is empty: set it to the secret, or to %q", CollectionSecretEnv, noSecret)
	}
	if _, set := os.LookupEnv(CollectionFirstSecretEnv); set && s.first == "" { // the default would open another, empty collection
		return s, fmt.Errorf("$%s is empty: set it to the secret that the collections were created with, or to %q, or unset it", CollectionFirstSecretEnv, noSecret)
	}
	// A default for first would work during the rotation, but would open an empty collection once former is removed.
	if s.former != "" && s.first == "" {
		return s, fmt.Errorf("$%s requires $%s: set it to the secret that the collections were created with, or to %q, and keep it permanently",
			CollectionFormerSecretEnv, CollectionFirstSecretEnv, noSecret)
	}
	return s, nil
}

// secretFromEnv returns the value of the variable name. It does not normalize a real secret, because v0.2 derived the
// id of a stored collection from the exact string.
func secretFromEnv(name string) string {
	secret := os.Getenv(name)
	if clean := input.Setting(secret); clean == "" || clean == noSecret {
		return clean
	}
	return secret
}

// rotated reports whether the collection may have been created with a secret other than the current secret.
func (s collectionSecrets) rotated() bool { return s.former != "" || s.first != "" }

// creationOptions returns the option for the secret that the collection was created with.
func (s collectionSecrets) creationOptions() []collections.Option {
	return withSecret(cmp.Or(s.first, s.current))
}

// acceptedOptions returns the options for the secrets that members may currently use.
func (s collectionSecrets) acceptedOptions() []collections.Option {
	switch {
	case s.former == "" || s.former == s.current:
		return withSecret(s.current)
	case s.former == noSecret:
		return append(withSecret(s.current), collections.WithSecretOptional())
	case s.current == noSecret:
		return append(withSecret(s.former), collections.WithSecretOptional())
	default:
		return []collections.Option{collections.WithChangingSecret(s.former, s.current)}
	}
}

func withSecret(secret string) []collections.Option {
	if secret == "" || secret == noSecret {
		return nil
	}
	return []collections.Option{collections.WithSecret(secret)}
}
