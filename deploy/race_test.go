//go:build e2e && race

package deploy

// isRace reports whether the tests run with the race detector.
const isRace = true
