package mosaik

import (
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/transport"
)

func TestMDNSSwitch(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		env    string
		option bool
		want   bool
	}{
		{"", false, true}, {"on", false, true}, {"1", false, true}, {" True\r\n", false, true},
		{"off", false, false}, {"OFF\r", false, false}, {"\ufeff\"false\" ", false, false}, {"0", false, false}, {"no", false, false},
		{"", true, false}, {"on", true, false},
	} {
		for _, reach := range []transport.Reach{transport.ReachLAN, transport.ReachInternet} {
			cfg := node.Config{Reach: reach, WithoutDHT: true}
			if c.option {
				if err := WithoutMDNS()(&cfg); err != nil {
					t.Fatal(err)
				}
			}
			if err := applyMDNSEnv(&cfg, c.env); err != nil {
				t.Fatal(err)
			}
			if got := len(sources(&cfg)) > 0; got != c.want {
				t.Errorf("%s=%q, option %v, reach %v: mDNS is used: %v", MDNSEnv, c.env, c.option, reach, got)
			}
		}
	}
}

// A misspelled value must not leave mDNS on.
func TestMDNSEnvUnknown(t *testing.T) {
	t.Setenv(MDNSEnv, "of")
	net, err := New(t.Context(), t.Name())
	if err == nil {
		net.Close()
	}
	if err == nil || !strings.Contains(err.Error(), `MOSAIK_MDNS: unknown value "of": want on or off`) {
		t.Errorf("New returned %v", err)
	}
}
