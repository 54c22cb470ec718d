package main

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// comparison is one bar. For times and sizes, the competitor is the numerator, so that a higher ratio is always better.
type comparison struct {
	workload, competitor   string
	numerator, denominator cell // the denominator is empty if the table has the ratio
}

// comparisons has the best competitor that was measured for each workload, with TLS if there is a choice.
var comparisons = []comparison{
	{"commands in memory, 1 caller", "hashicorp/raft", cell{"commands in memory, 1 |", 0, 2}, cell{}},
	{"commands in memory, 256 callers", "hashicorp/raft", cell{"commands in memory, 1 |", 2, 2}, cell{}},
	{"commands on disk, 1 caller", "etcd", cell{"commands on disk, 1 |", 0, 5}, cell{}},
	{"commands on disk, 256 callers", "dragonboat", cell{"commands on disk, 1 |", 2, 4}, cell{}},
	{"strong reads, 1 caller", "hashicorp/raft", cell{"strong reads, 1 |", 0, 2}, cell{}},
	{"strong reads, 16 callers", "hashicorp/raft", cell{"strong reads, 1 |", 1, 2}, cell{}},
	{"failover, leader killed", "dragonboat", cell{"failover, leader killed", 0, 3}, cell{"failover, leader killed", 0, 1}},
	{"failover, round trip of 80 ms", "etcd", cell{"failover, ms", 0, 3}, cell{"failover, ms", 0, 2}},
	{"map puts, 256 callers", "NATS", cell{"put, 256", 0, 1}, cell{"put, 256", 0, 3}},
	{"HTTP puts, 64 connections", "etcd", cell{"put, 64", 0, 3}, cell{}},
	{"HTTP puts of 40 KB, memory limit set", "NATS without syncs", cell{"4 maps", 0, 4}, cell{"4 maps", 3, 4}},
	{"memory of a group's member", "hashicorp/raft", cell{"resident memory per", 0, 2}, cell{"resident memory per", 0, 1}},
	{"memory with small maps, limit set", "NATS", cell{"4 maps", 3, 2}, cell{"4 maps", 0, 2}},
	{"memory with 200 MB, limit set", "NATS", cell{"200 MB in", 3, 2}, cell{"200 MB in", 0, 2}},
	{"jobs in Go", "River", cell{"mosaik, producers on the", 0, 1}, cell{"River", 0, 1}},
	{"jobs in Python", "Dramatiq", cell{"mosaik, Python | 32", 0, 2}, cell{"Dramatiq", 0, 2}},
	{"jobs in Node.js", "BullMQ", cell{"mosaik, Node.js", 0, 2}, cell{"BullMQ", 0, 2}},
	{"latency of a job's result in Node.js", "BullMQ", cell{"BullMQ", 0, 3}, cell{"mosaik, Node.js", 0, 3}},
	{"jobs, round trip of 80 ms", "JetStream", cell{"16 workers of a queue", 0, 2}, cell{"16 workers of a queue", 0, 4}},
	{"log appends of 1 KiB, 64 callers", "JetStream", cell{"append 1 KiB, 64", 0, 2}, cell{}},
	{"log appends of 1 KiB, 64 callers", "JetStream without syncs", cell{"append 1 KiB, 64", 0, 3}, cell{}},
	{"log replay of 1 KiB items", "JetStream without syncs", cell{"replay 1 KiB", 0, 3}, cell{}},
	{"log cursor, round trip of 80 ms", "JetStream", cell{"cursor with", 0, 2}, cell{"cursor with", 0, 4}},
	{"function calls, 50 callers", "NATS", cell{"callers | mosaik | NATS", 3, 1}, cell{"callers | mosaik | NATS", 3, 2}},
	{"stream of 100 B items, 16 consumers", "NATS", cell{"100 B struct, 16", 0, 1}, cell{"100 B struct, 16", 0, 5}},
	{"stream of 64 KiB items, 16 consumers", "NATS", cell{"64 KiB, 16", 0, 1}, cell{"64 KiB, 16", 0, 5}},
	{"the same over QUIC", "NATS", cell{"64 KiB, 16", 0, 2}, cell{"64 KiB, 16", 0, 5}},
	{"stream, round trip of 250 ms", "NATS", cell{"stream, Mbit/s", 1, 2}, cell{"stream, Mbit/s", 1, 4}},
}

func (c comparison) ratio(page string) (float64, error) {
	numerator, err := c.numerator.value(page)
	if c.denominator == (cell{}) {
		return numerator, err
	}
	denominator, denominatorErr := c.denominator.value(page)
	return numerator / denominator, errors.Join(err, denominatorErr)
}

// cell is a place in a Markdown table.
type cell struct {
	row    string // the start of a row; the first match counts
	below  int    // lines below that row
	column int    // from zero
}

var number = regexp.MustCompile(`\d[\d,.]*`)

// value returns the first number in the cell.
func (c cell) value(page string) (float64, error) {
	_, rest, found := strings.Cut(page, "\n| "+c.row)
	lines := strings.Split("| "+c.row+rest, "\n")
	if !found || c.below >= len(lines) {
		return 0, fmt.Errorf("the page has no row %q", c.row)
	}
	cells := strings.Split(lines[c.below], "|")[1:]
	if c.column >= len(cells) {
		return 0, fmt.Errorf("the row %q has no column %d", lines[c.below], c.column)
	}
	return strconv.ParseFloat(strings.ReplaceAll(number.FindString(cells[c.column]), ",", ""), 64)
}
