// Package command tests the mosaik binary end to end: from shell scripts, with signals, and on hosts that are simulated
// with network namespaces.
package command
