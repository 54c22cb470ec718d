// Package streamtag lets the producers of a stream recognize the consumer of "mosaik stream sub".
package streamtag

// Command is the tag of that command's node. Its output may be a pager that nobody reads, so a producer disconnects it after
// streams.DefaultStallTimeout, unless the producer has its own StallTimeout.
const Command = "mosaik-stream-sub"
