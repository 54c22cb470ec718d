// Package versionstest tests collections that programs with different versions of a type share. It contains only tests.
package versionstest
