package front

import (
	"strings"
	"testing"
)

func TestPublicName(t *testing.T) {
	for names, want := range map[string]string{
		"localhost *.example.org tv.example.org": "tv.example.org", "localhost": "localhost", "*.example.org": "",
	} {
		if got := publicName(strings.Fields(names)); got != want {
			t.Errorf("%s: got %q, want %q", names, got, want)
		}
	}
}
