// Package sizetest sends values of the maximum size through streams, groups and collections.
package sizetest
