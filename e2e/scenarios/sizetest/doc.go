// Package sizetest sends values of the maximum size through streams, groups and collections, also beside nodes with the lower limit
// of the previous release.
package sizetest
