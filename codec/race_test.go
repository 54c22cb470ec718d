//go:build race

package codec_test

// raceDetector is true if the race detector is enabled. Pools then drop items at random, so allocation counts are
// meaningless.
const raceDetector = true
