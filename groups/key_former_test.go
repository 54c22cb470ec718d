package groups_test

import (
	"testing"

	"github.com/mosaik-go/mosaik/groups"
)

// A key keeps all its former keys, because a store may hold the group under any of them.
func TestManyFormerKeys(t *testing.T) {
	t.Parallel()
	const rotations = 20
	key := groups.RandomKey()
	for range rotations {
		key = groups.RandomKey().Formerly(key)
	}
	if own, derived := len(key.Former()), len(key.Derive("orders").Former()); own != rotations || derived != rotations {
		t.Errorf("the key has %d former keys and its subkey %d, want %d", own, derived, rotations)
	}
}
