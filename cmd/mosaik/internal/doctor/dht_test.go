package doctor

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"
)

func TestDHTResults(t *testing.T) {
	t.Parallel()
	var (
		own          = dhtEntry{addr: "/ip4/198.51.100.1/tcp/4001", err: context.DeadlineExceeded}
		local        = dhtEntry{addr: own.addr, responded: true}
		unresponsive = dhtEntry{addr: "/ip4/198.51.100.2/tcp/4001", err: context.DeadlineExceeded}
		member       = dhtEntry{addr: "/ip4/198.51.100.3/tcp/4001", responded: true}
		foreign      = dhtEntry{addr: "/ip4/198.51.100.4/tcp/4001", responded: true, err: errors.New("different network")}
	)
	hangs := fmt.Errorf("no router: %w", &net.DNSError{Name: "router.example", UnwrapErr: context.DeadlineExceeded, IsTimeout: true})
	for name, c := range map[string]struct {
		entries []dhtEntry
		err     error
		remote  bool
		state   State
		want    string // in the last result
	}{
		"an empty DHT":                  {nil, nil, false, OK, "8 of 9 DHT nodes"},
		"only this host is listed":      {[]dhtEntry{own}, nil, false, OK, "8 of 9 DHT nodes"},
		"the other host is blocked":     {[]dhtEntry{own, unresponsive}, nil, false, Problem, "reached: 198.51.100.2:4001 does not respond"},
		"only this host responds":       {[]dhtEntry{local, unresponsive}, nil, false, Problem, "198.51.100.2:4001 does not respond"},
		"only another network responds": {[]dhtEntry{foreign, unresponsive}, nil, false, Problem, "reached: 198.51.100.2:4001 does not respond"},
		"a given address works":         {[]dhtEntry{unresponsive}, nil, true, Warning, "198.51.100.2:4001 does not respond"},
		"a member responds":             {[]dhtEntry{unresponsive, member}, nil, true, OK, "8 of 9 DHT nodes"},
		"UDP is blocked":                {nil, context.DeadlineExceeded, false, Problem, "Allow outbound UDP"},
		"the name server hangs":         {nil, hangs, false, Problem, "Check the name server"},
	} {
		check := dhtCheck{c.err, 9, 8, []netip.Addr{netip.MustParseAddr("198.51.100.1")}, c.entries}
		results := check.results(c.remote)
		if r := results[len(results)-1]; r.State != c.state || !strings.Contains(r.Found+" "+r.Remedy, c.want) {
			t.Errorf("%s: got %v, want the state %s and %q", name, results, c.state, c.want)
		}
	}
}
