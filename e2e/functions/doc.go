// Package functions tests calls to handlers whose processes are killed, suspended and partitioned.
package functions
