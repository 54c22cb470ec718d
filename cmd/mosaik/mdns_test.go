package main

import (
	"testing"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/netflags"
	"github.com/mosaik-go/mosaik/internal/node"
)

// TestNoMDNSFlag checks that every command with --reach also has --no-mdns, and that the flag takes effect.
func TestNoMDNSFlag(t *testing.T) {
	t.Parallel()
	var check func(*cobra.Command)
	check = func(cmd *cobra.Command) {
		if cmd.Flags().Lookup("reach") != nil && cmd.Flags().Lookup("no-mdns") == nil {
			t.Errorf("%s has no flag --no-mdns", cmd.CommandPath())
		}
		for _, sub := range cmd.Commands() {
			check(sub)
		}
	}
	check(rootCommand())

	var flags netflags.Network
	cmd := new(cobra.Command)
	flags.Add(cmd)
	if err := cmd.ParseFlags([]string{"--no-mdns"}); err != nil {
		t.Fatal(err)
	}
	opts, err := flags.Options()
	if err != nil {
		t.Fatal(err)
	}
	var cfg node.Config
	for _, o := range opts {
		if err := o(&cfg); err != nil {
			t.Fatal(err)
		}
	}
	if !cfg.WithoutMDNS {
		t.Error("--no-mdns has no effect")
	}
}
