// Package routinetest tests that a service with the settings of the manual keeps its writes through routine operations, and that
// its status names the way out where it needs an operator. It contains only tests.
package routinetest
