//go:build linux && amd64

package main

import (
	"slices"
	"testing"
	"time"

	"github.com/insomniacslk/dhcp/dhcpv4"
)

// leaseWithTimes returns the lease for an ACK whose options have the given values in seconds.
func leaseWithTimes(options map[dhcpv4.OptionCode]time.Duration) *lease {
	ack := new(dhcpv4.DHCPv4)
	for errno, seconds := range options {
		ack.UpdateOption(dhcpv4.Option{Code: errno, Value: dhcpv4.Duration(seconds * time.Second)})
	}
	return newLease(ack, time.Time{})
}

// The client renews at T1, retries at shrinking intervals, and stops when the lease expires.
func TestRenewalSchedule(t *testing.T) {
	t.Parallel()
	type options = map[dhcpv4.OptionCode]time.Duration
	duration, t1, t2 := dhcpv4.OptionIPAddressLeaseTime, dhcpv4.OptionRenewTimeValue, dhcpv4.OptionRebindingTimeValue
	for name, c := range map[string]struct {
		options options
		want    []time.Duration // ages in seconds
	}{
		"one hour":               {options{duration: 3600}, []time.Duration{1800, 2475, 2813, 2981, 3066, 3126, 3150, 3375, 3488, 3548, 3600}},
		"one minute":             {options{duration: 60}, []time.Duration{30, 53, 60}},
		"zero duration":          {options{duration: 0}, []time.Duration{30, 53, 60}},
		"explicit T1 and T2":     {options{duration: 200, t1: 50, t2: 90}, []time.Duration{50, 90, 150, 200}},
		"inconsistent T1 and T2": {options{duration: 60, t1: 50, t2: 40}, []time.Duration{30, 53, 60}},
	} {
		l := leaseWithTimes(c.options)
		var got []time.Duration
		for age := time.Duration(0); age < l.duration; {
			age = l.nextAttempt(age)
			got = append(got, age.Round(time.Second)/time.Second)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: attempts at %d seconds, want %d", name, got, c.want)
		}
	}
	if l := leaseWithTimes(nil); l.duration != defaultLease {
		t.Errorf("duration without the option = %v, want %v", l.duration, defaultLease)
	}
}

// FuzzLease checks that no reply crashes the init process or yields an inconsistent schedule.
func FuzzLease(f *testing.F) {
	for _, seconds := range []time.Duration{3600, 1<<32 - 1} { // The second value means an infinite lease.
		ack := leaseWithTimes(map[dhcpv4.OptionCode]time.Duration{dhcpv4.OptionIPAddressLeaseTime: seconds}).ack
		f.Add(ack.ToBytes())
	}
	f.Fuzz(func(t *testing.T, packet []byte) {
		ack, err := dhcpv4.FromBytes(packet)
		if err != nil {
			return
		}
		_, _, _ = ack.SubnetMask(), ack.Router(), ack.DNS()
		if l := newLease(ack, time.Time{}); l.renewAfter <= 0 || l.rebindAfter <= l.renewAfter || l.duration <= l.rebindAfter {
			t.Errorf("T1 = %v, T2 = %v, duration = %v, want increasing values", l.renewAfter, l.rebindAfter, l.duration)
		}
	})
}
