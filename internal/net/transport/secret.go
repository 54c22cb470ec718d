package transport

import (
	"fmt"
	"unicode/utf8"
)

// MinSecretLen is the number of characters that a network secret needs beyond one host. Every peer that a node dials gets a
// proof, against which it can test guesses offline.
const MinSecretLen = 16

// SecretLen returns the number of characters in a secret, or the number of bytes if the secret is binary.
func SecretLen(secret string) int {
	if !utf8.ValidString(secret) {
		return len(secret)
	}
	return utf8.RuneCountInString(secret)
}

// IsShortSecret reports whether there is a secret, and it has fewer than [MinSecretLen] characters.
func IsShortSecret(secret string) bool { return secret != NoSecret && SecretLen(secret) < MinSecretLen }

// SecretError reports an address that a host with [Config.LoopbackOnly] does not dial.
type SecretError struct {
	Short bool // the host has a secret, but it is too short
}

func (e *SecretError) Error() string {
	if e.Short {
		return fmt.Sprintf("this node's network secret has fewer than %d characters, so it dials only loopback addresses: "+
			"set MOSAIK_SECRET to a longer secret, and MOSAIK_FORMER_SECRET to the short one while other nodes need it", MinSecretLen)
	}
	return "this node has no network secret, so it dials only loopback addresses: " +
		"set MOSAIK_SECRET to the secret of the network, or MOSAIK_OPEN=on if the network is open"
}
