// Package overloadtest tests groups and collections under more load than they can serve. It contains only tests.
//
// Its tests need the build tag alltests.
package overloadtest
