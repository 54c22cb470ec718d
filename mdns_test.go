package mosaik_test

import (
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

func TestMDNSSwitch(t *testing.T) {
	for _, c := range []struct {
		env    string
		option bool
		want   bool
	}{
		{"", false, true}, {"on", false, true}, {"1", false, true}, {" True\r\n", false, true},
		{"off", false, false}, {"OFF\r", false, false}, {"\ufeff\"false\" ", false, false}, {"0", false, false}, {"no", false, false},
		{"", true, false}, {"on", true, false},
	} {
		t.Setenv(mosaik.MDNSEnv, c.env)
		opts := []mosaik.Option{mosaik.WithoutDHT()}
		if c.option {
			opts = append(opts, mosaik.WithoutMDNS())
		}
		for _, reach := range []transport.Reach{transport.ReachLAN, transport.ReachInternet} {
			if got := len(sourceNames(t, reach, opts...)) > 0; got != c.want {
				t.Errorf("%s=%q, option %v, reach %v: mDNS is used: %v", mosaik.MDNSEnv, c.env, c.option, reach, got)
			}
		}
	}
}

// A misspelled value must not leave mDNS on.
func TestMDNSEnvUnknown(t *testing.T) {
	t.Setenv(mosaik.MDNSEnv, "of")
	net, err := mosaik.New(t.Context(), t.Name())
	if err == nil {
		net.Close()
	}
	if err == nil || !strings.Contains(err.Error(), `MOSAIK_MDNS: unknown value "of": want on or off`) {
		t.Errorf("New returned %v", err)
	}
}
