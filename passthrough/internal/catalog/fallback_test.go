package catalog

import (
	"strings"
	"testing"
)

func TestFallbackOption(t *testing.T) {
	for origin, want := range map[string]string{
		"file:///www#fallback=/index.html":                 "",
		"file:///www#path=/app,strip,fallback=/index.html": "",
		"file:///www#path=/app,fallback=/app/index.html":   "",
		"file:///www#path=/app,fallback=/index.html":       "must be below the path, as in /app/index.html",
		"file:///www#fallback":                             "fallback",
		"file:///www#fallback=index.html":                  "as in /index.html",
		"file:///www#fallback=/app/":                       "as in /index.html",
		"file:///www#fallback=/../index.html":              "as in /index.html",
		"file:///www#fallback=/.git/index.html":            "hidden",
		"http://origin#fallback=/index.html":               "only for a local folder",
	} {
		_, err := ParseOrigins([]string{origin})
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: %v, want %q", origin, err, want)
		}
	}
}
