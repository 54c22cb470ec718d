package main

import (
	"os"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/netflags"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/testnet"
)

// TestCollectionSecretsFromEnvironment checks that the variables open the same collection as the equivalent options. It
// also covers the current secrets, because two handles on one node must agree on them if either uses CreatedWith.
func TestCollectionSecretsFromEnvironment(t *testing.T) {
	type options = []collections.Option
	a, b, optional := collections.WithSecret("a"), collections.WithSecret("b"), collections.WithSecretOptional()
	for _, c := range []struct {
		current, former, first string
		createdWithTicket      []string
		program                options // nil if the variables are invalid
	}{
		{current: "a\n", program: options{collections.CreatedWith(a), a}},
		{current: "none", program: options{collections.CreatedWith()}},
		{current: "b", former: "a", first: "a", program: options{collections.WithChangingSecret("a", "b")}},
		{current: "b", first: "a", program: options{collections.WithChangedSecret("a", "b")}},
		{current: "a", former: "b", first: "none", program: options{collections.CreatedWith(), collections.WithChangingSecret("b", "a")}},
		{current: "a", former: "'none'", first: "none", program: options{collections.CreatedWith(), a, optional}},
		{current: "none", former: "b", first: "b", program: options{collections.CreatedWith(b), b, optional}},
		{current: "a", createdWithTicket: []string{"none"}, program: options{a}},
		{current: " "},
		{current: "b", first: "\n"},
		{first: "a"},
		{current: "b", former: "a"},
	} {
		t.Setenv(netflags.CollectionSecretEnv, c.current)
		t.Setenv(netflags.CollectionFormerSecretEnv, c.former)
		t.Setenv(netflags.CollectionFirstSecretEnv, c.first)
		if c.current == "" {
			os.Unsetenv(netflags.CollectionSecretEnv)
		}
		if c.first == "" {
			os.Unsetenv(netflags.CollectionFirstSecretEnv)
		}
		command, err := (&netflags.Access{CreatedWith: c.createdWithTicket}).Options()
		if c.program == nil {
			if err == nil || !strings.Contains(err.Error(), "$MOSAIK_COLLECTION_") {
				t.Errorf("%+v: got %v", c, err)
			}
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		synctest.Test(t, func(t *testing.T) {
			node := testnet.Simulated(t, 1).Node(0)
			var handles [2]*collections.Map[string, string]
			for i, opts := range []options{c.program, command} {
				if handles[i], err = collections.NewMap[string, string](node, "m", opts...); err != nil {
					t.Fatalf("%+v: %v", c, err)
				}
				defer handles[i].Close()
			}
			if handles[0].Status().Group.Group != handles[1].Status().Group.Group {
				t.Errorf("%+v opens a different collection", c)
			}
		})
	}
}
