// Package overloadtest tests groups and collections under more load than they can serve. It contains only tests.
package overloadtest
