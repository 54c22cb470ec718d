package pebble_test

import (
	"errors"
	"testing"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

// The store keeps the peer addresses of each network.
func TestAddressBook(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	one, two := id.Of("one"), id.Of("two")
	s := open(t, dir)
	book := s.(logstore.AddressBook)
	if data, err := book.LoadPeers(one); len(data) > 0 || err != nil {
		t.Errorf("a new store has %q, %v", data, err)
	}
	for network, text := range map[id.ID]string{one: "first", two: "second"} {
		for _, v := range []string{"old", text} {
			if err := book.SavePeers(network, []byte(v)); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if err := book.SavePeers(one, []byte("late")); !errors.Is(err, logstore.ErrClosed) {
		t.Errorf("after Close: %v", err)
	}
	s = open(t, dir)
	defer s.Close()
	for network, want := range map[id.ID]string{one: "first", two: "second"} {
		if data, err := s.(logstore.AddressBook).LoadPeers(network); string(data) != want || err != nil {
			t.Errorf("got %q, %v, want %q", data, err, want)
		}
	}
	if groups, err := s.(logstore.Lister).Groups(); len(groups) > 0 || err != nil {
		t.Errorf("groups %v, %v", groups, err)
	}
}
