// Package database runs the program in examples/database through crashes and changes of its members, and compares the
// members' bbolt files.
package database
