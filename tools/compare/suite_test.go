package main

import "testing"

func TestParse(t *testing.T) {
	const out = "goos: linux\nBenchmarkPut/writers-4-4 \t 1200\t 80 ns/op\t 3 allocs/op\nBenchmarkGet is slow on this host\nPASS\n"
	got := parse(out, 4)
	if len(got) != 1 || got[0].name != "BenchmarkPut/writers-4" || got[0].operations != 1200 {
		t.Errorf("got %+v", got)
	}
}
