package main

import "encoding/json"

// task is the input of a driver for one measurement.
type task struct {
	System   string          `json:"system"` // mosaik or jetstream
	URL      string          `json:"url"`
	Token    string          `json:"token"`
	Kind     kind            `json:"kind"`
	Source   string          `json:"source"`   // name of the log, stream or queue
	Consumer string          `json:"consumer"` // name of a new cursor, worker group or JetStream consumer
	Tasks    int             `json:"tasks"`    // number of concurrent appends or handlers
	Backlog  int             `json:"backlog"`  // number of items that can be consumed; zero for appends
	Item     json.RawMessage `json:"item"`     // value to append
	Warmup   float64         `json:"warmup"`   // in seconds
	Seconds  float64         `json:"seconds"`  // duration of the measurement, unless the backlog ends earlier
}

// result is the output of a driver. Only Total includes the items before and after the measured interval.
type result struct {
	Total, Items int
	Seconds, CPU float64
}

func (r result) rate() float64 { return float64(r.Items) / r.Seconds }

// cost returns the client's CPU time per item in microseconds.
func (r result) cost() float64 { return 1e6 * r.CPU / float64(r.Items) }
