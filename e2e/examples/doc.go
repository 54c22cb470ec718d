// Package examples runs each program in the examples directory and checks what it prints. Package database runs
// the example that is a separate module.
package examples
