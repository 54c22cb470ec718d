// Package netlab gives tests networks of their own on one Linux machine: a namespace for each host, links that can be
// cut and slowed down, and addresses that change. The tests run in a process whose network and mounts are private, see
// [Main].
package netlab
