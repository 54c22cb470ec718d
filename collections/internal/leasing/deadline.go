// Package leasing implements the holder's side of the leases of locks, jobs and cursors: how long a lease is guaranteed
// ([Deadline]), when it is renewed ([Keep]), and the tokens with which other processes use it ([Credential]).
//
// Its tests are in package collections.
package leasing

import (
	"time"

	"github.com/mosaik-go/mosaik/internal/bridge/grouphealth"
	"github.com/mosaik-go/mosaik/internal/policy/timeouts"
)

// The group measures a lease from the time it applies the grant or renewal. The holder measures it from the earlier
// time at which it sent the request. The holder also subtracts a safety margin, because clocks drift and the group's
// time is corrected in steps.
const (
	driftMarginDivisor = 20 // the drift margin is 1/20 of the lease time
	clockStepMargin    = 15 * time.Millisecond
)

// Deadline returns the clock reading until which a lease of ttl is guaranteed, if it was requested at sentAt.
func Deadline(sentAt, ttl time.Duration) time.Duration {
	return sentAt + ttl - ttl/driftMarginDivisor - clockStepMargin
}

// A partitioned caller can be granted a lock without receiving the response. To keep the other callers from waiting a
// whole lease time in that case, the initial lease is short, and the holder soon renews it for the full time. A lease
// that is released before that renewal costs no extra command.
const (
	// initialLeaseDivisor makes the initial lease at least a quarter of the lease time.
	initialLeaseDivisor = 4
	// minInitialLease is the lower bound of the initial lease.
	minInitialLease = time.Second
	// firstRenewalDelay is the maximum time between the grant and the first renewal.
	firstRenewalDelay = 100 * time.Millisecond
)

// Initial returns the duration of the initial lease of a lock. It never exceeds the lease time.
func Initial(ttl time.Duration, delay grouphealth.Delay) time.Duration {
	return min(ttl, max(ttl/initialLeaseDivisor, minInitialLease, timeouts.InitialLease.ForDisk(delay.RoundTrip, delay.Sync)))
}

// MaxLeaseTime returns the longest lease time for which [Initial] can return the given duration.
func MaxLeaseTime(initial time.Duration) time.Duration { return initial * initialLeaseDivisor }
