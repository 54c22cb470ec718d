// Package upgrade contains only tests. They build earlier releases from the git history, and run them as real processes
// beside the current source code, in private network namespaces. Those with an earlier release belong to the long tier.
package upgrade
