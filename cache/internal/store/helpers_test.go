package store

import (
	"testing"
	"testing/synctest"
)

// A bubble is a test that runs in a synctest bubble, with a fake clock.
type bubble struct{ *testing.T }

func inBubble(t *testing.T, f func(t bubble)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { f(bubble{t}) })
}
