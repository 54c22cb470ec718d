// Package readtest checks that the first reads of a new replica find existing data, and that they wait only for a limited time.
package readtest
