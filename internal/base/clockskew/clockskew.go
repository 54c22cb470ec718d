// Package clockskew defines how far the clock of a token's issuer may be ahead of the local clock.
//
// Its tests are in the packages that import it.
package clockskew

import "time"

// Max is the allowance for the issue time of a token. Package discovery warns at the same skew.
const Max = 30 * time.Second

// NotBefore returns the allowance for the start of a token's validity. It is [Max] if the issuer meant the token to be
// valid immediately, and otherwise zero.
func NotBefore(start, issued time.Time) time.Duration {
	if start.After(issued) {
		return 0
	}
	return Max
}
