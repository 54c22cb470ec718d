// Package mergetest tests what recoveries and merges do to the data of whole nodes, in memory and on disk. It contains only tests.
package mergetest
