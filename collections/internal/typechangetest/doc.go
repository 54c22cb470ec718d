// Package typechangetest tests that a change of a value type is exact or an error. It contains only tests.
package typechangetest
