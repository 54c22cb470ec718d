// Package nodetest tests package jwt on nodes. As external tests of that package, these tests would make go test compile
// the groups and the collections a second time, because they import it.
package nodetest
