package mosaik_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
)

// A node has a default name. Peers learn a node's name and show it with its id.
func TestName(t *testing.T) {
	t.Parallel()
	a := openUnregistered(t, "names", mosaik.WithTags("matcher"))
	b := openUnregistered(t, "names", mosaik.WithName("prices-2"), mosaik.WithBootstrap(a.Addr()))
	if name := a.Discovery().Me().Name(); !strings.HasSuffix(name, "/"+strings.TrimSuffix(filepath.Base(os.Args[0]), ".exe")) || strings.HasPrefix(name, "/") {
		t.Errorf("the default name is %q, want host and program", name)
	}
	waitFor(t, time.Minute, "the nodes discover each other", func() bool { return a.Discovery().Catalog().Len() == 1 && b.Discovery().Catalog().Len() == 1 })
	want := "prices-2 (" + b.ID().Short() + ")"
	for _, n := range []*mosaik.Network{a, b} {
		if got := n.Discovery().Describe(b.ID()); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	seen, _ := b.Discovery().Catalog().Get(a.ID())
	if tag := seen.Tags()[0]; seen.NameOf(tag) != "matcher" {
		t.Errorf("the tag %v is called %q", tag, seen.NameOf(tag))
	}
	b.Close()
	waitFor(t, time.Minute, "b leaves", func() bool { return a.Discovery().Catalog().Len() == 0 })
	if got := a.Discovery().Describe(b.ID()); got != want {
		t.Errorf("after it has left: got %q, want %q", got, want)
	}

	for _, bad := range []string{"", "two\nlines", "\x1b[2J", strings.Repeat("n", 65), " "} {
		if net, err := mosaik.New(t.Context(), "names", mosaik.WithoutRegistry(), mosaik.WithName(bad)); err == nil {
			net.Close()
			t.Errorf("the name %q was accepted", bad)
		}
	}
}
