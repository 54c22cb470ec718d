// Package upgrade contains only tests. They build earlier releases from the git history, and run them as
// real processes on loopback together with the current source code. They belong to the long tier.
package upgrade
