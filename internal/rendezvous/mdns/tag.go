package mdns

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base32"
	"strings"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/handshake"
)

// tagBytes is how much of the digest is in a tag.
const tagBytes = 10

// tagOf returns the label by which the nodes of a network find each other. It is computed from the network's
// name, and its secret if there is one. From a label both can only be guessed, the secret slowly, see [handshake.KeyOf].
func tagOf(network id.ID, secret string) string {
	key := network[:]
	if secret != "" {
		k := handshake.KeyOf(secret, network)
		key = k[:]
	}
	h := hmac.New(sha256.New, key)
	h.Write([]byte("mosaik lan v1"))
	return strings.ToLower(base32.StdEncoding.EncodeToString(h.Sum(nil)[:tagBytes]))
}
