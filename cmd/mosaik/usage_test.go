package main

import (
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// TestNegativeValuesAreRejected checks the errors for a negative argument, which looks like a flag, and for negative
// flag values.
func TestNegativeValuesAreRejected(t *testing.T) {
	t.Parallel()
	for want, args := range map[string]string{
		"put -- before arguments": "map put net m k -5.5",
		"--ttl: -5s":              "map put net m k 1 --ttl -5s",
		"--count: -1":             "stream sub net s --count -1",
		"--wait: -1s":             "status net --wait -1s",
		"--history: -1":           "stream pub net s --history -1 --wait 1ms",
	} {
		if _, err := run(t, strings.Fields(args)...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", args, err)
		}
	}
}

// TestEmptyFlags checks that an unset shell variable cannot silently open a network to everyone or keep data only in
// memory.
func TestEmptyFlags(t *testing.T) {
	t.Parallel()
	const text = " is empty; omit the flag"
	for _, args := range [][]string{{"--data", ""}, {"--secret", "\n"}, {"--tag", "a", "--tag", ""}} {
		if _, err := run(t, append([]string{"node", "net"}, args...)...); err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("%q: %v", args, err)
		}
	}
	if _, err := run(t, "status", "no such network", "--secret", "", "--wait", "1ms"); err == nil || !strings.Contains(err.Error(), "--secret"+text) {
		t.Errorf("empty --secret for status: got %v", err)
	}
	// The first node of a network may have an empty peer list.
	if _, err := run(t, "status", "no such network", "--peer", "", "--wait", "1ms"); err == nil || !strings.Contains(err.Error(), "no node of network") {
		t.Errorf("empty --peer: got %v", err)
	}
}

// TestUnknownCommand checks that an unknown command is reported as such, even if it is followed by unknown flags.
func TestUnknownCommand(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"list get net l --wait 1s":  `unknown command "list"`,
		"stream read net --count 1": `unknown command "read": did you mean sub?`,
		"stauts net":                "did you mean status",
		"bogus":                     "unknown command \"bogus\"\n",
		"--wait 1s":                 "unknown flag: --wait",
	} {
		if _, err := run(t, strings.Fields(args)...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", args, err)
		}
	}
}

// TestHelpFits100Columns checks that the help of every command fits in 100 columns and does not show pflag's type
// names.
func TestHelpFits100Columns(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	var all func(*cobra.Command)
	all = func(cmd *cobra.Command) {
		text, err := run(t, append(strings.Fields(cmd.CommandPath())[1:], "--help")...)
		if err != nil {
			t.Errorf("%s: %v", cmd.CommandPath(), err)
		}
		if strings.Contains(text, "stringArray") {
			t.Errorf("%s shows a pflag type name", cmd.CommandPath())
		}
		for line := range strings.Lines(text) {
			if n := utf8.RuneCountInString(strings.TrimSuffix(line, "\n")); n > 100 {
				t.Errorf("%s: line has %d characters: %s", cmd.CommandPath(), n, line)
			}
		}
		for _, c := range cmd.Commands() {
			if !c.Hidden {
				all(c)
			}
		}
	}
	all(rootCommand())
}
