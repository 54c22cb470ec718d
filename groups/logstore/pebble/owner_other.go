//go:build !unix

package pebble

func inheritOwner(string) {}
