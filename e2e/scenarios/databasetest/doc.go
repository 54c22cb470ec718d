// Package databasetest tests groups whose state machine behaves like an embedded database: its methods take time, can fail on
// one host, and hold resources. It contains only tests, which run in virtual time.
package databasetest
