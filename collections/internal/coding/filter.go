package coding

import "github.com/mosaik-go/mosaik/collections/internal/replica"

// EncodeFilter returns the filter for a key or, if prefix is set, for the keys that start with it. ok is false if the
// argument cannot be encoded.
func (t *Types) EncodeFilter(key any, prefix bool) (f replica.KeyFilter, ok bool) {
	if prefix {
		f.Key, _, ok = t.EncodeRange(KeyRange{From: key, Prefix: true})
		return f, ok
	}
	encoded, err := t.EncodeKey(key)
	return replica.KeyFilter{Key: encoded, Exact: true}, err == nil
}
