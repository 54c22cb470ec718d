package main

import (
	"cmp"
	"fmt"
	"os"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/input"
)

// The environment variables with the secrets of the collections and locks that a command opens.
const (
	collectionSecretEnv       = "MOSAIK_COLLECTION_SECRET"
	collectionFormerSecretEnv = "MOSAIK_COLLECTION_FORMER_SECRET"
	collectionFirstSecretEnv  = "MOSAIK_COLLECTION_FIRST_SECRET"
)

// noSecret is the value of these variables that stands for no secret.
const noSecret = "none"

// collectionSecrets are the values of these variables. An empty one is not set.
type collectionSecrets struct {
	current string
	former  string // is also accepted, while the secret is being changed
	first   string // the collection was created with it; the default is current
}

func collectionSecretsFromEnv() (collectionSecrets, error) {
	s := collectionSecrets{secretFromEnv(collectionSecretEnv), secretFromEnv(collectionFormerSecretEnv), secretFromEnv(collectionFirstSecretEnv)}
	if _, set := os.LookupEnv(collectionSecretEnv); s.current == "" && (set || s.changed()) {
		return s, fmt.Errorf("$%s is empty: set it to the secret, or to %q", collectionSecretEnv, noSecret)
	}
	if s.former != "" && s.first == "" { // A default would work now, and open an empty collection once former is removed.
		return s, fmt.Errorf("$%s needs $%s: set it to the secret that the collections were created with, or to %q, and keep it permanently",
			collectionFormerSecretEnv, collectionFirstSecretEnv, noSecret)
	}
	return s, nil
}

// secretFromEnv returns a secret as it was written, because v0.2 derived the id of a stored collection from that text.
func secretFromEnv(name string) string {
	secret := os.Getenv(name)
	if clean := input.Setting(secret); clean == "" || clean == noSecret {
		return clean
	}
	return secret
}

// changed reports whether the collection may have been created with another secret than the current one.
func (s collectionSecrets) changed() bool { return s.former != "" || s.first != "" }

// created returns the option for the secret that the collection was created with.
func (s collectionSecrets) created() []collections.Option {
	return withSecret(cmp.Or(s.first, s.current))
}

// accepted returns the options for the secrets that members can have now.
func (s collectionSecrets) accepted() []collections.Option {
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
