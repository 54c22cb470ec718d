// Package restoretest has no code. Its test interrupts backups and restores at every step, and starts restored hosts in any
// order. Each run must end with the whole data, or with an error whose advice leads to the whole data.
package restoretest
