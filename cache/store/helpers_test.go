package store

import (
	"testing"
	"testing/synctest"
)

// A bubble is a test in made-up time, which passes only while nobody has anything to do.
type bubble struct{ *testing.T }

func inBubble(t *testing.T, f func(t bubble)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { f(bubble{t}) })
}
