// Package jsontest tests Go types in collections with JSON values.
package jsontest
