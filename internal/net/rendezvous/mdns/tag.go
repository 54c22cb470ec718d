package mdns

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base32"
	"strings"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/handshake"
)

// tagBytes is the number of digest bytes in a tag.
const tagBytes = 10

// tagOf returns the DNS label under which the nodes of a network find each other. It is a hash of the network id and
// the secret, if any. An observer can only guess the inputs, and guessing the secret is slow; see [handshake.KeyOf].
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
