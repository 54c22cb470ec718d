package groups

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/net/handshake"
	"github.com/mosaik-go/mosaik/tickets"
)

// Key is the secret that the members of a group share. A node needs the key to join the group and to read the messages
// between its members. The zero value is not a valid key. Keys that were constructed in the same way compare equal with
// ==.
//
// Members prove to each other that they know the key without revealing it. The group id is public, and is derived from
// the key by a one-way function.
type Key struct {
	// secret is the value that members prove knowledge of.
	secret id.ID

	// root is the group's first secret, from which its id is derived; zero means secret. alternate is a second secret
	// that is also accepted; zero means none. See Changed and Changing.
	root, alternate id.ID

	// former is the concatenation of the key's former secrets, id.Size bytes each, newest first. It is a string so that
	// Key is comparable. Join uses it only to find stored data under former group ids; see identity.go. Any change to
	// the derivation of keys must pass the old result to Formerly, so that existing stores still open.
	former string

	// unnormalized is the secret that v0.2 derived from the same strings without normalizing them. It is zero if
	// normalization makes no difference.
	unnormalized id.ID

	// derived is set in the keys from Derive, whose groups usually have the same name.
	derived bool

	// invalidLabel is a label of Derive that normalization would change, or empty. Every key that is built from such a key
	// inherits it, so that Join cannot miss the data that v0.15 has stored under the normalized label.
	invalidLabel string
}

// RandomKey returns a new random key.
func RandomKey() Key { return Key{secret: id.Random()} }

// Formerly returns a copy of k for a group that previously used the key old. If a node's durable store contains the
// group under old, or under a former key of old, the node continues with that data. In all other respects the result is
// the same key as k.
//
// Members connect only if they use the same key. During a rolling restart, the nodes with the new key therefore wait
// until they form a quorum. Keep the old key in the program for as long as the node has a store that was created with
// it.
func (k Key) Formerly(old Key) Key {
	if k.IsZero() {
		return k
	}
	k.invalidLabel = cmp.Or(k.invalidLabel, old.invalidLabel)
	for _, secret := range append([]id.ID{old.origin()}, old.formerSecrets()...) {
		if !secret.IsZero() && secret != k.origin() && !slices.Contains(k.formerSecrets(), secret) {
			k.former += string(secret[:])
		}
	}
	return k
}

// FormerlyUnnormalized is like [Key.Formerly] for an old key that was derived from the same name without normalization.
// Without normalization, different spellings of a name identify different groups. If a node's store contains the group
// of old and also the group of k or of another spelling, [Join] keeps the groups separate and uses old for this one.
// [KeyFrom] and [OpenKey] call FormerlyUnnormalized for the strings that they normalize.
func (k Key) FormerlyUnnormalized(old Key) Key {
	if unnormalized := cmp.Or(old.unnormalized, old.origin()); !k.IsZero() && !unnormalized.IsZero() && unnormalized != k.origin() {
		k.unnormalized = unnormalized
	}
	return k.Formerly(old)
}

// Changing returns the transitional key for rotating the secret of a running group from k to next. The group keeps its
// id, its members and its data, and accepts peers that know either secret. Do a rolling restart with this key, and then
// a second rolling restart with the key from [Key.Changed]:
//
//	old, next := groups.KeyFrom(oldSecret), groups.KeyFrom(newSecret)
//	groups.Join(net, old.Changing(next), newMachine) // on all nodes, then
//	groups.Join(net, old.Changed(next), newMachine)  // on all nodes, for as long as the group exists
//
// The group id is derived from the first secret. For a later rotation, start from old.Changed(next), or pass the first
// key to [CreatedWith].
func (k Key) Changing(next Key) Key {
	changed := k.Changed(next)
	if !changed.IsZero() {
		changed.alternate = k.secret
	}
	return changed
}

// Changed returns the key for the group of k after its secret has been rotated to next; see [Key.Changing]. Peers that
// know only k are rejected. The program still needs k, because the group id is derived from it, but k does not have to
// stay secret. If k or next is the zero value, so is the result.
func (k Key) Changed(next Key) Key {
	if k.IsZero() || next.IsZero() {
		return Key{}
	}
	return Key{
		secret: next.secret, root: k.origin(), former: k.former, unnormalized: k.unnormalized, derived: k.derived,
		invalidLabel: cmp.Or(k.invalidLabel, next.invalidLabel),
	}
}

// isChanging reports whether k accepts two secrets, see [Key.Changing].
func (k Key) isChanging() bool { return !k.alternate.IsZero() && k.alternate != k.secret }

// sameSecrets reports whether both keys accept the same secrets.
func (k Key) sameSecrets(other Key) bool {
	return k.secret == other.secret && cmp.Or(k.alternate, k.secret) == cmp.Or(other.alternate, other.secret)
}

// origin returns the secret from which the group id is derived.
func (k Key) origin() id.ID { return cmp.Or(k.root, k.secret) }

// Former returns the former keys of k, newest first. See [Key.Formerly].
func (k Key) Former() (out []Key) {
	for _, secret := range k.formerSecrets() {
		out = append(out, Key{secret: secret})
	}
	return out
}

func (k Key) formerSecrets() (out []id.ID) {
	for part := range slices.Chunk([]byte(k.former), id.Size) {
		out = append(out, id.ID(part))
	}
	return out
}

// Parameters of Argon2id (RFC 9106): 19 MiB and two passes, about 30 ms.
const (
	argonPasses = 2
	argonMemory = 19 << 10 // KiB
	argonSalt   = "mosaik-go 2026 groups.KeyFrom v1"
)

// keyCache caches the results of [KeyFrom], which is deliberately slow. It is indexed by a hash, so that the secret
// string is not retained. It is cleared when it reaches maxCachedKeys entries.
var keyCache struct {
	sync.Mutex
	of map[id.ID]Key
}

const maxCachedKeys = 1024

// KeyFrom derives a key from a secret string. The same string yields the same key on every node. Use [Key.Derive] to
// get keys for many groups from one secret.
//
// Group ids are public, so any peer can test guesses of the string against them. The derivation is deliberately slow to
// make that expensive (Argon2id, tens of milliseconds, once per string and process), but it does not protect a string
// that is easy to guess.
//
// Surrounding white space and quotes are ignored, as are other characters that editors and shells add; see
// docs/reference/network.md. The empty string yields the zero Key, which [Join] rejects.
func KeyFrom(secret string) Key {
	clean := input.Setting(secret)
	if clean == "" {
		return Key{}
	}
	k := keyFrom(clean)
	if clean != secret {
		k = k.FormerlyUnnormalized(keyFrom(secret)) // a store may have the group under the unnormalized key
	}
	return k
}

func keyFrom(secret string) Key {
	// Hash with a separate domain, because id.Of would decode a string of 64 hexadecimal digits.
	hashed := id.ID{}.Derive([]byte("groups.KeyFrom"), []byte(secret))
	keyCache.Lock()
	k, known := keyCache.of[hashed]
	keyCache.Unlock()
	if known {
		return k
	}
	k = Key{secret: handshake.StretchKey(hashed[:], []byte(argonSalt), argonPasses, argonMemory)}
	keyCache.Lock()
	defer keyCache.Unlock()
	if keyCache.of == nil || len(keyCache.of) >= maxCachedKeys {
		keyCache.of = make(map[id.ID]Key)
	}
	keyCache.of[hashed] = k
	return k
}

// Derive returns the subkey of k for a label. It lets a program use one secret for many groups:
//
//	secret := groups.KeyFrom(passphrase)
//	orders, prices := secret.Derive("orders"), secret.Derive("prices")
//
// The same key and label yield the same subkey on every node, at the cost of one hash. A subkey reveals neither k nor
// the subkeys of other labels, so a node can be given only the keys of the groups that it may join. Labels need not be
// secret. If k is the zero value, so is the result.
//
// Different labels never give the same group. [Join] rejects the subkey, and any key that is built from it, if the label
// is not normalized text as docs/reference/network.md defines it, for example if it ends with white space or a zero byte.
// Use [Key.DeriveBytes] for binary ids.
func (k Key) Derive(label string) Key {
	subkey := k.DeriveBytes([]byte(label))
	if !subkey.IsZero() && input.Text(label) != label {
		subkey.invalidLabel = cmp.Or(k.invalidLabel, label)
	}
	return subkey
}

// DeriveBytes is like [Key.Derive], but accepts any bytes as the label, such as a binary id. Both methods return the same
// subkey for a label that Derive accepts.
func (k Key) DeriveBytes(label []byte) Key {
	if k.IsZero() {
		return k
	}
	subkey := k.derive(label)
	subkey.derived, subkey.invalidLabel = true, k.invalidLabel
	for _, before := range k.Former() {
		subkey = subkey.Formerly(before.derive(label))
	}
	return subkey.FormerlyUnnormalized(Key{secret: cmp.Or(k.unnormalized, k.origin())}.derive(label))
}

// validate returns an error if Join must reject k.
func (k Key) validate() error {
	switch {
	case k.IsZero():
		return errors.New("the key is the zero value")
	case k.invalidLabel != "":
		return fmt.Errorf("the label %+q of Key.Derive is not normalized, so it could name the group of another label; "+
			"Derive(%+q) opens the existing data of that group, and DeriveBytes gives each binary id its own, new group",
			k.invalidLabel, input.Text(k.invalidLabel))
	default:
		return nil
	}
}

func (k Key) derive(label []byte) Key {
	deriveSecret := func(secret id.ID) id.ID {
		if secret.IsZero() {
			return secret
		}
		return secret.Derive([]byte("groups.Key.Derive v1"), label)
	}
	return Key{secret: deriveSecret(k.secret), root: deriveSecret(k.root), alternate: deriveSecret(k.alternate)}
}

// KeyOf returns the key of a group that is open to every peer with a ticket that v accepts. The key is derived from the
// validator's signature, so it is only as secret as that signature. Use it together with [RequireTicket] for the same
// validator.
func KeyOf(v tickets.Validator) Key {
	signature := v.Signature()
	return Key{secret: id.ID{}.Derive([]byte("groups.KeyOf"), signature[:])}
}

// OpenKey returns the key of a group that is open to every node of the network. The key is derived from the name alone
// and is not secret. Restrict access with the network secret or with [RequireTicket].
func OpenKey(name string) Key { return openKey(input.Text(name)).FormerlyUnnormalized(openKey(name)) }

func openKey(name string) Key {
	return Key{secret: id.ID{}.Derive([]byte("groups.OpenKey"), []byte(name))}
}

// IsZero reports whether k is the zero value, which is not a valid key.
func (k Key) IsZero() bool { return k.secret.IsZero() }

// String returns a short public fingerprint, never the secret.
func (k Key) String() string {
	if k.IsZero() {
		return "no key"
	}
	return "key " + k.secret.Derive([]byte("groups.Key fingerprint")).Short()
}

// GoString returns the fingerprint, so that the %#v verb does not print the secret.
func (k Key) GoString() string { return "groups.Key(" + k.String() + ")" }

// proofSecrets returns the secret that members prove knowledge of, and the alternate secret, which is zero if there is
// none.
func (k Key) proofSecrets() (secret, alternate id.ID) {
	const purpose = "groups proof of key v1"
	if !k.alternate.IsZero() {
		alternate = k.alternate.Derive([]byte(purpose))
	}
	return k.secret.Derive([]byte(purpose)), alternate
}
