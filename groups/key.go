package groups

import (
	"cmp"
	"slices"
	"sync"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/handshake"
	"github.com/mosaik-go/mosaik/internal/input"
	"github.com/mosaik-go/mosaik/tickets"
)

// Key is the secret that the members of a group share. Who has it can join; who has not can neither join nor learn what
// the members say to each other. The zero value is not a key. Keys that are made in the same way compare equal
// with ==.
//
// Members prove to each other that they know the key without showing it. A group's id is derived from its key by a
// one-way function and is public.
type Key struct {
	secret id.ID // what members prove to know

	// root is the secret that the group began with, from which its id comes; zero if that is secret. beside is another
	// secret that lets members in, zero if there is none. See Changed and Changing.
	root, beside id.ID

	// former is the secrets that the key had before, id.Size bytes each, the latest first. Nothing but the search for
	// stored data uses them: [Join] looks for the group under the ids that they give, see identity.go. Whatever changes
	// how a text becomes a key has to pass the old result to [Key.Formerly], so that stores made before still open. It is
	// a string so that keys can be compared.
	former string

	// typed is the secret that v0.2 derived from the same texts without normalizing them; zero if that is the same one.
	typed id.ID
}

// formerMost bounds the secrets that a key had before; the earliest are dropped.
const formerMost = 8

// RandomKey returns a new random key.
func RandomKey() Key { return Key{secret: id.Random()} }

// Formerly returns k for a group that had another key before: a node whose durable store has the group under old, or
// under a key that old had before, continues with what is there. It is otherwise the same key as k.
//
// Members meet only under the same key. So while nodes are restarted with the new one, one after the other, those that
// have it wait until they are a majority. Remove the old key from the program only when the node has no store from
// before.
func (k Key) Formerly(old Key) Key {
	if k.IsZero() {
		return k
	}
	for _, secret := range append([]id.ID{old.origin()}, old.formerSecrets()...) {
		if !secret.IsZero() && secret != k.origin() && !slices.Contains(k.formerSecrets(), secret) && len(k.former) < formerMost*id.Size {
			k.former += string(secret[:])
		}
	}
	return k
}

// FormerlySpelled is [Key.Formerly] for an old key that was derived from the same name before the name was normalized.
// Several spellings of a name were different groups then. If a node's store has the group of old and also the group of
// k or of another spelling, [Join] keeps them apart and uses old for this one. [KeyFrom], [OpenKey] and [Key.Derive] do this
// for the texts that they normalize.
func (k Key) FormerlySpelled(old Key) Key {
	if typed := cmp.Or(old.typed, old.origin()); !k.IsZero() && !typed.IsZero() && typed != k.origin() {
		k.typed = typed
	}
	return k.Formerly(old)
}

// Changing returns the key with which the members of a running group change their secret from that of k to that of next.
// The group keeps its id, its members and its data, and lets in who knows either of the two. Restart the nodes one after
// the other with it, and then once more with what [Key.Changed] returns:
//
//	old, next := groups.KeyFrom(oldText), groups.KeyFrom(newText)
//	groups.Join(net, old.Changing(next), newMachine) // on all nodes, then
//	groups.Join(net, old.Changed(next), newMachine)  // on all nodes, for as long as the group exists
//
// The group's id is derived from its first secret. For a later change, start from old.Changed(next), or pass the first
// key to [CreatedWith].
func (k Key) Changing(next Key) Key {
	changed := k.Changed(next)
	if !changed.IsZero() {
		changed.beside = k.secret
	}
	return changed
}

// Changed returns the key of the group of k once its members have changed their secret to that of next, see
// [Key.Changing]. Who knows only k is not let in any more. The program needs k still, since the group's id comes from it,
// but it is a secret no longer. If one of the two is the zero value, so is the result.
func (k Key) Changed(next Key) Key {
	if k.IsZero() || next.IsZero() {
		return Key{}
	}
	return Key{secret: next.secret, root: k.origin(), former: k.former, typed: k.typed}
}

// isChanging reports whether k accepts two secrets, see [Key.Changing].
func (k Key) isChanging() bool { return !k.beside.IsZero() && k.beside != k.secret }

// sameSecrets reports whether both keys accept the same secrets.
func (k Key) sameSecrets(other Key) bool {
	return k.secret == other.secret && cmp.Or(k.beside, k.secret) == cmp.Or(other.beside, other.secret)
}

// origin returns the secret from which the group's id comes.
func (k Key) origin() id.ID { return cmp.Or(k.root, k.secret) }

// Former returns the keys that k had before, see [Key.Formerly], the latest first.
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

// keys remembers what [KeyFrom] worked out, since it is slow on purpose. Keyed by the hash of the secret so that the
// text itself is not kept. Bounded: it is emptied when it has grown to keysMax.
var keys struct {
	sync.Mutex
	of map[id.ID]Key
}

const keysMax = 1024

// KeyFrom returns the key that a text stands for: the same text gives the same key everywhere. Group ids are public, so
// any peer can test guesses of the text against them; the derivation is slow (Argon2id, tens of milliseconds, once per
// text and process) to make that expensive, but a text that is easy to guess is still not a secret. Use [Key.Derive]
// for many groups under one text.
//
// White space and quotes around the text do not count, nor does what else editors and shells add, see docs/network.md. The
// empty text stands for no key: the zero value, which Join refuses.
func KeyFrom(secret string) Key {
	clean := input.Setting(secret)
	if clean == "" {
		return Key{}
	}
	k := keyFrom(clean)
	if clean != secret {
		k = k.FormerlySpelled(keyFrom(secret)) // which earlier versions made of it
	}
	return k
}

func keyFrom(secret string) Key {
	// The text is hashed with a fresh domain: id.Of would decode 64 hexadecimal digits.
	hashed := id.ID{}.Derive([]byte("groups.KeyFrom"), []byte(secret))
	keys.Lock()
	k, known := keys.of[hashed]
	keys.Unlock()
	if known {
		return k
	}
	k = Key{secret: handshake.StretchKey(hashed[:], []byte(argonSalt), argonPasses, argonMemory)}
	keys.Lock()
	defer keys.Unlock()
	if keys.of == nil || len(keys.of) >= keysMax {
		keys.of = make(map[id.ID]Key)
	}
	keys.of[hashed] = k
	return k
}

// Derive returns the key that belongs to a label under k, for a program with many groups and one secret:
//
//	secret := groups.KeyFrom(text)
//	orders, prices := secret.Derive("orders"), secret.Derive("prices")
//
// The same key and label give the same key everywhere, at the price of one hash. A derived key reveals neither k nor
// the keys of other labels, so a node that may join only some of the groups can be given their keys alone. Labels need
// not be secret. The zero value of k gives the zero value.
func (k Key) Derive(label string) Key {
	if k.IsZero() {
		return k
	}
	clean := input.Text(label)
	derived := k.derive(clean)
	for _, before := range append([]Key{k}, k.Former()...) {
		derived = derived.Formerly(before.derive(clean))
		derived = derived.Formerly(before.derive(label)) // with the label as it was given: earlier versions took it so
	}
	return derived.FormerlySpelled(Key{secret: cmp.Or(k.typed, k.origin())}.derive(label))
}

func (k Key) derive(label string) Key {
	of := func(secret id.ID) id.ID {
		if secret.IsZero() {
			return secret
		}
		return secret.Derive([]byte("groups.Key.Derive v1"), []byte(label))
	}
	return Key{secret: of(k.secret), root: of(k.root), beside: of(k.beside)}
}

// KeyOf returns the key of a group that is open to every peer whose ticket the validator accepts: it is derived from
// the validator's signature and therefore no secret if that is not. Use it with [RequireTicket] of the same validator.
func KeyOf(v tickets.Validator) Key {
	signature := v.Signature()
	return Key{secret: id.ID{}.Derive([]byte("groups.KeyOf"), signature[:])}
}

// OpenKey returns the key of a group that is open to every node of its network: it is derived from a name alone and no
// secret. What keeps others out is the secret of the network, or tickets, see [RequireTicket].
func OpenKey(name string) Key { return openKey(input.Text(name)).FormerlySpelled(openKey(name)) }

func openKey(name string) Key {
	return Key{secret: id.ID{}.Derive([]byte("groups.OpenKey"), []byte(name))}
}

// IsZero reports whether k is the zero value, which is not a key.
func (k Key) IsZero() bool { return k.secret.IsZero() }

// String returns a short public fingerprint, never the secret.
func (k Key) String() string {
	if k.IsZero() {
		return "no key"
	}
	return "key " + k.secret.Derive([]byte("groups.Key fingerprint")).Short()
}

// GoString keeps the secret out of %#v too.
func (k Key) GoString() string { return "groups.Key(" + k.String() + ")" }

// proofSecrets returns what members prove to know, and what also lets them in, zero if there is nothing.
func (k Key) proofSecrets() (secret, beside id.ID) {
	const purpose = "groups proof of key v1"
	if !k.beside.IsZero() {
		beside = k.beside.Derive([]byte(purpose))
	}
	return k.secret.Derive([]byte(purpose)), beside
}
