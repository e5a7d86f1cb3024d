//go:build !race

package deploy

// raced is whether these tests run with the race detector.
const isRace = false
