package cli

import (
	"slices"
	"testing"
)

func TestSuggest(t *testing.T) {
	known := []string{
		"origin", "origin.health-interval", "cache.dir", "cache.disk", "cache.timeout", "origin.timeout", "splitter.timeout",
		"front.timeout",
	}
	f := func(word string, want ...string) {
		t.Helper()
		if got := Suggest(word, known); !slices.Equal(got, want) {
			t.Errorf("nearest(%q) = %q, want %q", word, got, want)
		}
	}
	f("orgin", "origin")
	f("cacheDir", "cache.dir")
	f("disk", "cache.disk")
	f("Origin", "origin")
	f("timeout") // too many matches
	f("pigeon")
	f("x")
}
